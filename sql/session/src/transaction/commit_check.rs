//! A commit proves what its transaction relied on (rule 22). This module gathers the checks:
//!
//! ```text
//! tables, with their indexes, constraints, triggers and policies   `locks/table_proofs.rs`
//! what SERIALIZABLE has used: routines, types, relations           `used_definitions.rs`
//! sequences                                                        `sequence_values.rs`
//! advisory locks                                                   `locks/advisory.rs`
//! ```
//!
//! A table lock counts from the first statement that relies on it:
//!
//! ```text
//! statement   lock its tables ─▶ snapshot, current plan ─▶ no recorded lock in the way? ─▶ rely on the locks
//!                  ▲                                          │ wait for its holder
//!                  └──────────────────────────────────────────┘
//! COMMIT      no conflicting lock was recorded since
//! ```

use super::Session;
use crate::locks::table_proofs::{Requester, TableCheck};
use crate::session::prepared::VersionedPlan;
use catalog::Catalog;
use core_domain::planted::{PlantedBug, is_planted};
use core_domain::probes::CodeProbe;
use core_domain::{CommitCheck, ConsistencyLevel, IsolationLevel, KvTransaction, Timestamp};
use executor::execution::ExecContext;
use plan::Plan;
use sql_base::{SqlError, SqlResult};
use std::sync::Arc;
use std::sync::atomic::Ordering;

impl Session {
    /// For a statement that has begun with a current plan. Returns false if it has waited for a lock, and must begin again.
    ///
    /// # Errors
    /// What ends a lock wait.
    pub(super) async fn rely_on_tables(
        &mut self,
        plan: &VersionedPlan,
        ctx: &ExecContext,
    ) -> SqlResult<bool> {
        self.note_definitions(&plan.planned);
        let writes = matches!(plan.planned.plan, Plan::Write(_));
        self.core.statement_writes.store(writes, Ordering::Release);
        if self.has_unproved_locks(self.server.catalog.last_change()) {
            Box::pin(self.prove_tables(&*ctx.txn, self.schema_since(plan))).await?;
        }
        let Some(guards) = self.txn.guards.as_mut().filter(|guards| guards.has_unused()) else {
            return Ok(true);
        };
        if ctx.is_provisional || self.txn.as_of.is_some() {
            return Ok(true);
        }
        // A kept snapshot may be older than the catalog that the plan follows.
        let mut at = ctx.snapshot.max(self.txn.schema_at);
        if plan.planned.plan.writes() {
            at = at.max(Timestamp(ctx.txn.id().0));
        } else if ctx.txn.statement().guarantee.served != ConsistencyLevel::Strong {
            // Such a read may be stale anyway, and must not need the system range. The lock counts from the first write.
            return Ok(true);
        }
        if guards.try_rely(at) {
            return Ok(true);
        }
        Ok(Box::pin(self.rely_after_waiting(&*ctx.txn, at, true)).await?.is_none())
    }

    /// A statement is about to use a schema that changed at `changed`, after earlier statements. If that change missed
    /// one of their locks, the transaction must not see both schemas, even if it never writes.
    async fn prove_tables(&mut self, txn: &dyn KvTransaction, changed: Timestamp) -> SqlResult<()> {
        if self.has_unproved_locks(changed)
            && let Some(check) = self.table_check(txn)
        {
            check.verify(changed).await?;
            self.txn.tables_proved_at = changed;
        }
        Ok(())
    }

    /// Replaces a statement's `error` by 40001 if a schema change has missed one of the transaction's locks. The error may
    /// follow from that change, which the transaction should not have seen.
    pub(super) async fn blame_lost_table_lock(&mut self, error: &mut SqlError) {
        let changed = self.server.catalog.last_change();
        let is_transient =
            matches!(error.sqlstate.get(..2), Some("08" | "40" | "53" | "57" | "58"));
        if is_transient || !self.has_unproved_locks(changed) {
            return;
        }
        let Some(kv) = self.txn.kv.clone() else { return };
        let (core, limits) = (self.core.clone(), self.limits());
        let proved = tokio::select! {
            biased;
            proved = self.prove_tables(&*kv, changed) => proved,
            _ = limits.reached(&core) => return,
        };
        if let Some(lost) = proved.err().filter(|lost| lost.sqlstate == "40001") {
            *error = lost;
        }
    }

    /// What remains to be proved of the weak locks, if there are any.
    pub(super) fn table_check(&self, txn: &dyn KvTransaction) -> Option<TableCheck> {
        Some(self.txn.guards.as_ref()?.check(txn.id())?.after(self.txn.idle.released_at()))
    }

    fn has_unproved_locks(&self, at: Timestamp) -> bool {
        at > self.txn.tables_proved_at
            && !is_planted(PlantedBug::OwnChangeProvesNothing)
            && self.txn.guards.as_ref().is_some_and(|guards| guards.relies_before(at))
    }

    /// `None` if no recorded lock is in the way, so that the transaction relies on its locks from `at` on. Otherwise whether
    /// it has waited for one.
    pub(super) async fn rely_after_waiting(
        &mut self,
        txn: &dyn KvTransaction,
        at: Timestamp,
        may_wait: bool,
    ) -> SqlResult<Option<bool>> {
        let limits = self.limits();
        if self.txn.guards.is_none() {
            return Ok(None);
        }
        let (server, core) = (self.server.clone(), self.core.clone());
        let requester = Requester { server: &server, txn, core: &core, limits, may_wait };
        let guards = self.txn.guards(&server, txn.id().0);
        let waited = guards.outwait_recorded(at, requester).await?;
        CodeProbe::RecordedLockAwaited.reach_if(waited.is_some());
        match waited {
            None => guards.rely(at),
            Some(true) => self.reload_catalog().await.map(drop)?,
            Some(false) => {}
        }
        Ok(waited)
    }

    /// What may wait or fail before the commit. Returns the catalog that the commit will store, if the schema changes.
    pub(super) async fn prepare_commit(&mut self) -> SqlResult<Option<Arc<Catalog>>> {
        if self.txn.has_locked_tables {
            Box::pin(self.confirm_table_locks()).await?;
        }
        if self.core.advisory.is_in_use() {
            Box::pin(self.core.advisory.prove()).await?;
        }
        match self.txn.catalog.is_some() {
            true => Box::pin(self.write_catalog()).await,
            false => Ok(None),
        }
    }

    /// The last step before the commit, when everything is written.
    ///
    /// # Errors
    /// 40001 from a check that needs no commit timestamp.
    pub(super) async fn add_commit_checks(&self) -> SqlResult<()> {
        let Some(kv) = self.txn.kv.as_deref() else { return Ok(()) };
        self.check_sequences_at_commit(kv);
        if is_planted(PlantedBug::TruncatedReadsAreValid)
            && self.txn.isolation == IsolationLevel::Serializable
        {
            return Ok(());
        }
        self.check_definitions_at_commit(kv)?;
        // A standalone query commits at its snapshot, for which the advisory locks are proved already.
        if self.core.advisory.is_in_use() && (kv.summary().has_writes || self.txn.is_explicit()) {
            self.core.advisory.check_at_commit(kv);
        }
        self.check_tables_at_commit(kv).await
    }

    async fn check_tables_at_commit(&self, kv: &dyn KvTransaction) -> SqlResult<()> {
        if is_planted(match self.txn.catalog {
            Some(_) => PlantedBug::OwnChangeProvesNothing,
            None => PlantedBug::TableLocksProveNothing,
        }) {
            return Ok(());
        }
        let Some(guards) = &self.txn.guards else { return Ok(()) };
        let Some(check) = self.table_check(kv) else { return Ok(()) };
        if kv.summary().has_writes || self.txn.has_locked_tables || guards.holds_more_than_reads() {
            kv.check_at_commit(Arc::new(check));
            return Ok(());
        }
        // A reader commits at its last snapshot, so it needs no timestamp. With only one, there is nothing to prove.
        if !self.txn.isolation.keeps_snapshot()
            && self.effective.consistency == ConsistencyLevel::Strong
            && let Some(snapshot) = kv.statement().snapshot
            && check.began_before(snapshot)
        {
            check.verify(snapshot).await?;
        }
        Ok(())
    }
}
