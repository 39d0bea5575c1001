//! A session's part in proving its table locks (`locks/table_proofs.rs`).
//!
//! ```text
//! statement   lock its tables ─▶ snapshot, current plan ─▶ no recorded lock in the way? ─▶ rely on the locks
//!                  ▲                                          │ wait for its holder
//!                  └──────────────────────────────────────────┘
//! COMMIT      no conflicting lock was recorded since
//! ```

use super::Session;
use crate::error::SqlResult;
use crate::exec::context::ExecContext;
use crate::locks::table_proofs::{Requester, TableCheck};
use crate::session::prepared::VersionedPlan;
use core_domain::{CommitCheck, ConsistencyLevel, IsolationLevel, KvTransaction, Timestamp};
use std::sync::Arc;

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
        } else if ctx.txn.guarantee().served != ConsistencyLevel::Strong {
            // Such a read may be stale anyway, and must not need the system range.
            if self.txn.isolation == IsolationLevel::Serializable {
                guards.rely(at);
            }
            return Ok(true);
        }
        if guards.try_rely(at) {
            return Ok(true);
        }
        Ok(Box::pin(self.rely_after_waiting(&*ctx.txn, at, true)).await?.is_none())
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
        match waited {
            None => guards.rely(at),
            Some(true) => self.reload_catalog().await.map(drop)?,
            Some(false) => {}
        }
        Ok(waited)
    }

    /// Has the commit verify the weak table locks. The result explains a failure.
    ///
    /// # Errors
    /// 40001 if the transaction has only read, and a lock had not held until its last snapshot.
    pub(super) async fn check_tables_at_commit(&self) -> SqlResult<Option<Arc<TableCheck>>> {
        let (Some(guards), Some(kv)) = (&self.txn.guards, &self.txn.kv) else { return Ok(None) };
        let Some(check) = guards.check(kv.id()).map(Arc::new) else { return Ok(None) };
        if kv.has_writes() || self.txn.has_locked_tables || guards.holds_more_than_reads() {
            kv.check_at_commit(check.clone());
            return Ok(Some(check));
        }
        // A reader commits at its last snapshot, so it needs no timestamp. With only one, there is nothing to prove.
        if !self.txn.isolation.keeps_snapshot()
            && self.effective.consistency == ConsistencyLevel::Strong
            && let Some(snapshot) = kv.statement().snapshot
            && check.began_before(snapshot)
            && let Err(error) = check.verify(snapshot).await
        {
            return Err(check.error().unwrap_or_else(|| error.into()));
        }
        Ok(None)
    }
}
