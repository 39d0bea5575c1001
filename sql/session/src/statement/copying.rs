//! COPY FROM STDIN as the wire drives it.

use super::Session;
use super::transaction::Block;
use crate::session::prepared::{Prepared, VersionedPlan};
use bytes::Bytes;
use catalog::{Catalog, TableDescriptor};
use core_domain::Guarantee;
use executor::copy::{self, CopyIn};
use executor::statement::Outcome;
use futures::future::BoxFuture;
use plan::{CopyDirection, Plan};
use sql_base::{SqlError, SqlResult};
use std::sync::Arc;
use tokio::task::coop::unconstrained;

impl Session {
    pub(super) async fn begin_copy_in(
        &mut self,
        plan: &Arc<VersionedPlan>,
        prepared: &Arc<Prepared>,
    ) -> SqlResult<Outcome> {
        let alone = self.txn.block == Block::None;
        let (versioned, ctx) = self.hold_and_begin(plan, prepared, &Arc::from([])).await?;
        let Plan::Copy(plan) = &versioned.planned.plan else {
            return Err(SqlError::internal("COPY has become another statement"));
        };
        let is_new =
            matches!(&plan.direction, CopyDirection::From(from) if self.is_new(&from.table));
        let copy = copy::begin_in(plan, ctx, alone, is_new)?;
        Ok(Outcome::CopyIn(Box::new(copy)))
    }

    /// Whether the transaction has created, emptied or rewritten `table`: nobody else has ever written its keys.
    fn is_new(&self, table: &TableDescriptor) -> bool {
        let lacks =
            |known: Arc<Catalog>| known.table(table.oid).is_none_or(|old| old.id != table.id);
        self.txn.catalog.is_some()
            && self.txn.snapshot_catalog.clone().is_some_and(lacks)
            && self.server.catalog.known().is_some_and(lacks)
    }

    /// More data of a COPY FROM STDIN, cut anywhere.
    ///
    /// # Errors
    /// A bad line or row; the COPY is over and the session has noted it.
    pub fn copy_write<'a>(
        &'a mut self,
        copy: &'a mut CopyIn,
        chunk: Bytes,
    ) -> BoxFuture<'a, SqlResult<()>> {
        Box::pin(async move {
            let (limits, core) = (copy.state.ctx().limits, self.core.clone());
            let result = tokio::select! {
                biased;
                result = self.lending(copy.state.write(&chunk)) => result,
                error = unconstrained(limits.reached(&core)) => Err(error),
            };
            if let Err(error) = result {
                return Err(self.end_copy(copy, error).await);
            }
            Ok(())
        })
    }

    /// CopyDone: answers the tag.
    ///
    /// # Errors
    /// As `copy_write`, or the commit's.
    pub fn copy_finish(&mut self, mut copy: Box<CopyIn>) -> BoxFuture<'_, SqlResult<String>> {
        Box::pin(async move {
            let (limits, core) = (copy.state.ctx().limits, self.core.clone());
            let finished = tokio::select! {
                biased;
                finished = self.lending(copy.state.finish()) => finished,
                error = unconstrained(limits.reached(&core)) => Err(error),
            };
            let rows = match finished {
                Ok(rows) => rows,
                Err(error) => return Err(self.end_copy(&copy, error).await),
            };
            let asked = self.effective.consistency;
            *self.new_receipt() = Guarantee { asked, ..copy.state.ctx().txn.statement().guarantee };
            if copy.state.is_alone() {
                self.commit().await?;
            }
            Ok(format!("COPY {rows}"))
        })
    }

    /// CopyFail, or a lost connection: answers the error to send.
    pub async fn copy_fail(&mut self, copy: Box<CopyIn>, reason: &str) -> SqlError {
        let error = SqlError::new("57014", format!("COPY from stdin failed: {reason}"))
            .with_context(copy.state.context());
        self.end_copy(&copy, error).await
    }

    async fn end_copy(&mut self, copy: &CopyIn, error: SqlError) -> SqlError {
        if copy.state.is_alone() {
            self.abort().await;
        } else {
            self.note_failure();
        }
        error
    }
}
