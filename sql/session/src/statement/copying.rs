//! COPY FROM STDIN as the wire drives it.

use crate::prepared::{Prepared, VersionedPlan};
use crate::server::Server;
use crate::state::Session;
use crate::state::transaction::{Block, Transaction};
use bytes::Bytes;
use catalog::{Catalog, TableDescriptor};
use core_domain::Guarantee;
use executor::copy::{self, CopyIn};
use executor::statement::Outcome;
use futures::future::BoxFuture;
use plan::{CopyDirection, Plan};
use sql_error::{SqlError, SqlResult};
use std::sync::Arc;
use tokio::task::coop::unconstrained;

impl Session {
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
                result = self.lending(copy.state.write(chunk)) => result,
                error = unconstrained(core.limit_reached(limits)) => Err(error),
            };
            if let Err(error) = result {
                return Err(end_copy(self, copy, error).await);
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
                error = unconstrained(core.limit_reached(limits)) => Err(error),
            };
            let rows = match finished {
                Ok(rows) => rows,
                Err(error) => return Err(end_copy(self, &copy, error).await),
            };
            let asked = self.effective.consistency;
            *self.meter.new_receipt() =
                Guarantee { asked, ..copy.state.ctx().txn.statement().guarantee };
            let tag = format!("COPY {rows}");
            if copy.state.is_alone() {
                self.reporter().expect_outcome(&Outcome::Complete { tag: tag.clone() });
                self.commit().await?;
            }
            Ok(tag)
        })
    }

    /// CopyFail, or a lost connection: answers the error to send.
    pub async fn copy_fail(&mut self, copy: Box<CopyIn>, reason: &str) -> SqlError {
        let error = SqlError::new("57014", format!("COPY from stdin failed: {reason}"))
            .with_context(copy.state.context());
        end_copy(self, &copy, error).await
    }
}

pub(super) async fn begin_copy_in(
    session: &mut Session,
    plan: &Arc<VersionedPlan>,
    prepared: &Arc<Prepared>,
) -> SqlResult<Outcome> {
    let alone = session.txn.block == Block::None;
    let (versioned, ctx) = session.hold_and_begin(plan, prepared, &Arc::from([])).await?;
    let Plan::Copy(plan) = &versioned.planned.plan else {
        return Err(SqlError::internal("COPY has become another statement"));
    };
    let is_new = matches!(&plan.direction, CopyDirection::From(from) if is_new(&session.txn, &session.server, &from.table));
    let copy = copy::begin_in(plan, ctx, alone, is_new)?;
    Ok(Outcome::CopyIn(Box::new(copy)))
}

/// Whether the transaction has created, emptied or rewritten `table`: nobody else has ever written its keys.
fn is_new(txn: &Transaction, server: &Server, table: &TableDescriptor) -> bool {
    let lacks = |known: Arc<Catalog>| known.table(table.oid).is_none_or(|old| old.id != table.id);
    txn.catalog.is_some()
        && txn.snapshot_catalog.clone().is_some_and(lacks)
        && server.catalog.known().is_some_and(lacks)
}

async fn end_copy(session: &mut Session, copy: &CopyIn, error: SqlError) -> SqlError {
    if copy.state.is_alone() {
        session.abort().await;
    } else {
        session.note_failure();
    }
    error
}
