//! Work on tables that no statement of a client names: merges of provisional writes, and deferred constraint checks.
//!
//! Such work needs no privilege of the session. Its expressions run as the table's owner.

use crate::prepared::{Statement, VersionedPlan};
use crate::state::Session;
use crate::state::transaction::Block;
use crate::transaction::constraints;
use core_domain::time::cluster_micros;
use core_domain::{KvTransaction, StatementMode};
use executor::execution::ExecContext;
use executor::table_code::TableCode;
use futures::future::BoxFuture;
use settings::Effective;
use sql_error::{SqlError, SqlResult};
use std::sync::Arc;
use std::time::Duration;

impl Session {
    /// Begins a writing transaction that the server runs for itself.
    pub async fn begin_internal(&mut self) -> SqlResult<Arc<dyn KvTransaction>> {
        self.start_transaction(cluster_micros());
        let kv = self.txn.open(&self.server).await?;
        kv.begin_statement(StatementMode::Write).await?;
        Ok(kv)
    }

    /// Holds the table, and the tables at the other end of its foreign keys in both directions.
    pub async fn hold_for_writes(&mut self, code: &TableCode) -> SqlResult<Arc<ExecContext>> {
        let name = code.quoted_name();
        let ctx = self.begin_as_owner(code, &format!("DELETE FROM ONLY {name}")).await?;
        let table = ctx.catalog.table(code.table.oid);
        match table.is_some_and(|table| table.foreign_keys().next().is_some()) {
            true => self.begin_as_owner(code, &format!("INSERT INTO {name} DEFAULT VALUES")).await,
            false => Ok(ctx),
        }
    }

    /// As [`begin_like`](Self::begin_like), for a statement on the table of `code`.
    pub(crate) async fn begin_as_owner(
        &mut self,
        code: &TableCode,
        sql: &str,
    ) -> SqlResult<Arc<ExecContext>> {
        let ctx = self.begin_unchecked(sql).await?.1;
        let table = ctx.catalog.table(code.table.oid).unwrap_or(&code.table);
        Ok(ctx.acting_for(ctx.owner_of(table)))
    }

    /// Begins a statement as `sql` would, which is not run, and holds the tables that it would hold.
    pub(crate) async fn begin_like(&mut self, sql: &str) -> SqlResult<Arc<ExecContext>> {
        Ok(plan_and_begin(self, sql).await?.1)
    }

    /// The same without privilege checks.
    pub async fn begin_unchecked(
        &mut self,
        sql: &str,
    ) -> SqlResult<(Arc<VersionedPlan>, Arc<ExecContext>)> {
        // Only the planner reads this copy. Routines take their role from the session's settings.
        let mut unchecked = Effective::clone(&self.effective);
        unchecked.identity.actor.is_enforced = false;
        let own = std::mem::replace(&mut self.effective, Arc::new(unchecked));
        let begun = plan_and_begin(self, sql).await;
        self.effective = own;
        begun
    }

    /// Runs `work`, which may call routines, and then all that it has deferred, for at most `timeout`: it cannot fail the
    /// commit later. After an error, [`undo_step`](Self::undo_step) lets the transaction go on without it.
    pub async fn step(
        &mut self,
        work: impl Future<Output = SqlResult<()>>,
        timeout: Option<Duration>,
    ) -> SqlResult<()> {
        self.txn.savepoints.clear();
        self.push_savepoint("");
        self.lending(work).await?;
        let limited = Effective { statement_timeout: timeout, ..Effective::clone(&self.effective) };
        let own = std::mem::replace(&mut self.effective, Arc::new(limited));
        let checked = constraints::check_deferred(self, None).await;
        self.effective = own;
        checked?;
        if self.txn.catalog.is_some() {
            // The next steps have been planned already.
            return Err(SqlError::unsupported("a schema change in a function that a merge calls"));
        }
        self.txn.savepoints.clear();
        Ok(())
    }

    pub async fn undo_step(&mut self) -> SqlResult<()> {
        self.rollback_to_savepoint(0).await?;
        self.txn.savepoints.clear();
        Ok(())
    }

    /// Returns the open transaction, if there is one. The publisher has checked deferrable constraints only later, too.
    pub async fn begin_replicated(&mut self) -> SqlResult<Arc<dyn KvTransaction>> {
        if let Some(txn) = &self.txn.kv {
            return Ok(txn.clone());
        }
        self.refuse_if_shut_down()?;
        self.follow_system_settings();
        let txn = self.begin_internal().await?;
        self.txn.go_by(&self.core, txn.id());
        // A retry begins a block again only before its first snapshot.
        (self.txn.block, self.txn.snapshot_catalog) =
            (Block::Explicit, Some(self.catalog().await?));
        self.core.in_transaction.store(true, std::sync::atomic::Ordering::Release);
        self.core.deferred.lock().timing.set(None, true);
        Ok(txn)
    }

    pub fn commit_replicated(&mut self) -> BoxFuture<'_, SqlResult<()>> {
        // No client reads the notices of triggers.
        self.take_notices();
        Box::pin(self.commit())
    }
}

/// The future's type is erased, because it is too deep for the compiler's check of `Send` in callers.
fn plan_and_begin<'a>(
    session: &'a mut Session,
    sql: &'a str,
) -> BoxFuture<'a, SqlResult<(Arc<VersionedPlan>, Arc<ExecContext>)>> {
    Box::pin(async move {
        let parsed = Arc::new(syntax::parse_one(sql, catalog::TABLE_OPTIONS)?);
        let statement = Statement { text: parsed.text.clone(), offset: 0, parsed };
        let prepared = session.plan_cached(&statement, &[]).await?;
        session.hold_and_begin(&prepared.plan(), &prepared, &Arc::from([])).await
    })
}
