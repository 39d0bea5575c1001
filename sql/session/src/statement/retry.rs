//! Runs a statement again after a retryable error, as long as its client cannot tell.
//!
//! That holds for a statement outside a transaction block and for the first one of a block, until a row or a notice
//! has been sent or a procedure has ended a transaction. The statements of a routine run again only with their caller.

use super::Session;
use super::core::NoticeMark;
use super::prepared::{Prepared, VersionedPlan};
use super::recent::Bets;
use super::transaction::Block;
use crate::locks::advisory::{SessionLocks, are_waited_for};
use datum::Datum;
use executor::statement::Outcome;
use sql_base::{SqlError, SqlResult};
use std::sync::Arc;
use std::time::Duration;

const ATTEMPTS_MAX: u32 = 20;

/// The state of a block before its first statement.
struct BlockStart {
    notifications: usize,
    settings: usize,
    constraints: executor::deferred::Mark,
    cursors: usize,
    analyses: usize,
}

impl Session {
    /// Runs a statement that reads or writes, again if it may and must.
    pub(super) async fn run(
        &mut self,
        plan: &Arc<VersionedPlan>,
        prepared: &Arc<Prepared>,
        params: Vec<Datum>,
    ) -> SqlResult<Outcome> {
        if self.txn.block == Block::None
            && plan.point.is_some()
            && let Some(outcome) = Box::pin(self.await_point(prepared, &params)).await?
        {
            return Ok(outcome);
        }
        let params: Arc<[Datum]> = params.into();
        if self.is_nested() {
            return self.attempt(plan, prepared, &params, false).await;
        }
        let alone = self.txn.block == Block::None;
        let start = (!alone && self.is_untouched()).then(|| self.block_start());
        let may_retry = alone || start.is_some();
        let (locked_before, notices) =
            (self.core.advisory.session_locks(), self.core.notice_mark());
        let mut attempt = 0;
        loop {
            attempt += 1;
            (self.routines.served, self.routines.has_ended_transaction) = (None, false);
            self.bets = Bets { are_allowed: attempt == 1, ..Bets::default() };
            let result = self.attempt(plan, prepared, &params, alone).await;
            let bets = std::mem::take(&mut self.bets);
            if let Some(write) = plan.point_write.as_ref().filter(|_| bets.has_guessed) {
                write.note_guess(result.as_ref().is_err_and(|error| error.retryable));
            }
            let error = match result {
                Err(_) if bets.is_outdated => continue,
                Err(error) if may_retry => error,
                result => return result,
            };
            if alone {
                self.abort().await;
            }
            if attempt == ATTEMPTS_MAX
                || !Box::pin(self.may_pass(&error, &locked_before, notices)).await
            {
                return Err(error);
            }
            if let Some(start) = &start {
                self.return_to(start).await;
            }
            self.back_off(&error, attempt).await;
        }
    }

    fn block_start(&self) -> BlockStart {
        BlockStart {
            notifications: self.core.pending.lock().mark(),
            settings: self.core.settings.lock().mark(),
            constraints: self.core.deferred.lock().mark(),
            cursors: self.txn.cursors,
            analyses: self.core.uncommitted.lock().analyses.len(),
        }
    }

    async fn return_to(&mut self, start: &BlockStart) {
        self.core.pending.lock().rollback_to(start.notifications);
        self.core.settings.lock().rollback_to(start.settings);
        self.core.deferred.lock().rollback_to(&start.constraints);
        self.cursors.retain(|_, cursor| cursor.is_of_before(start.cursors));
        self.core.uncommitted.lock().analyses.truncate(start.analyses);
        self.begin_block_again().await;
        self.txn.temporary = None;
        self.txn.stream_failed = Arc::default();
        self.renew_effective();
    }

    /// Between one attempt and the next.
    async fn back_off(&mut self, error: &SqlError, attempt: u32) {
        tracing::debug!(target: "sql::session::retry", %error, attempt, "retrying a statement");
        let _span = telemetry::trace::span("retry");
        self.retries += 1;
        self.server.monitor.metrics.retries.inc();
        self.counters.lock().deadlocks += u64::from(error.sqlstate == "40P01");
        if attempt > 2 {
            tokio::time::sleep(Duration::from_millis(1 << attempt.min(6))).await;
        }
    }

    /// Whether another attempt may do without `error`. If so, the session's advisory locks are those of before again.
    pub(super) async fn may_pass(
        &self,
        error: &SqlError,
        locked_before: &SessionLocks,
        notices: NoticeMark,
    ) -> bool {
        if !error.retryable || self.routines.has_ended_transaction {
            return false;
        }
        // The session keeps these locks, so they would cause the same deadlock again.
        if error.sqlstate == "40P01" && are_waited_for(locked_before, &*self.server.kv).await {
            return false;
        }
        self.core.withdraw_notices(notices) && self.core.advisory.back_to(locked_before).await
    }
}
