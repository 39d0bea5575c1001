//! Runs a statement again after a retryable error, as long as its client cannot tell.
//!
//! That holds for a statement outside a transaction block and for the first one of a block, until a row or a notice
//! has been sent or a procedure has ended a transaction. The statements of a routine run again only with their caller.

use super::point;
use crate::prepared::short_paths::PointPlan;
use crate::prepared::{Prepared, VersionedPlan};
use crate::session_core::{NoticeMark, SessionCore};
use crate::state::transaction::{Block, Transaction};
use crate::state::{Bets, Session};
use crate::transaction::lost_race;
use core_domain::out_of_line;
use datum::Datum;
use executor::statement::Outcome;
use locks::advisory::{SessionLocks, are_waited_for};
use sql_error::{SqlError, SqlResult, sqlstate};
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
    pub(crate) async fn run(
        &mut self,
        plan: &Arc<VersionedPlan>,
        prepared: &Arc<Prepared>,
        params: Vec<Datum>,
    ) -> SqlResult<Outcome> {
        if self.txn.block == Block::None
            && plan.point.as_ref().is_some_and(PointPlan::is_by_primary_key)
            && let Some(outcome) =
                out_of_line(|| point::await_point(self, prepared, &params)).await?
        {
            return Ok(outcome);
        }
        let params: Arc<[Datum]> = params.into();
        if self.routines.is_nested() {
            return self.attempt(plan, prepared, &params, false).await;
        }
        let alone = self.txn.block == Block::None;
        let start = (!alone && self.txn.is_untouched()).then(|| block_start(&self.txn, &self.core));
        let may_retry = alone || start.is_some();
        let (locked_before, notices) =
            (self.core.advisory.session_locks(), self.core.notice_mark());
        let mut attempt = 0;
        loop {
            attempt += 1;
            if attempt > 1 && start.is_some() {
                self.core.rewind_values();
            }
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
                || !out_of_line(|| may_pass(self, &error, &locked_before, notices)).await
            {
                return Err(error);
            }
            if let Some(start) = &start {
                out_of_line(|| return_to(self, start)).await;
            }
            out_of_line(|| back_off(self, &error, attempt)).await;
        }
    }
}

fn block_start(txn: &Transaction, core: &SessionCore) -> BlockStart {
    BlockStart {
        notifications: core.pending.lock().mark(),
        settings: core.settings.lock().mark(),
        constraints: core.deferred.lock().mark(),
        cursors: txn.cursors,
        analyses: core.uncommitted.lock().analyses.len(),
    }
}

async fn return_to(session: &mut Session, start: &BlockStart) {
    session.core.pending.lock().rollback_to(start.notifications);
    session.core.settings.lock().rollback_to(start.settings);
    session.core.deferred.lock().rollback_to(&start.constraints);
    session.portals.cursors.retain(|_, cursor| cursor.is_of_before(start.cursors));
    session.core.uncommitted.lock().analyses.truncate(start.analyses);
    lost_race::begin_block_again(session).await;
    session.txn.temporary = None;
    session.txn.large_objects = Default::default();
    session.txn.stream_failed = Arc::default();
    session.renew_effective();
}

/// Between one attempt and the next.
async fn back_off(session: &mut Session, error: &SqlError, attempt: u32) {
    tracing::debug!(target: "sql::session::retry", %error, attempt, "retrying a statement");
    let _span = telemetry::trace::span("retry");
    session.meter.retries += 1;
    session.server.monitor.metrics.retries.inc();
    session.meter.counters.lock().deadlocks +=
        u64::from(error.sqlstate == sqlstate::DEADLOCK_DETECTED);
    if attempt > 2 {
        tokio::time::sleep(Duration::from_millis(1 << attempt.min(6))).await;
    }
}

/// Whether another attempt may do without `error`. If so, the session's advisory locks are those of before again.
pub(super) async fn may_pass(
    session: &Session,
    error: &SqlError,
    locked_before: &SessionLocks,
    notices: NoticeMark,
) -> bool {
    if !error.retryable || session.routines.has_ended_transaction {
        return false;
    }
    // The session keeps these locks, so they would cause the same deadlock again.
    if error.sqlstate == sqlstate::DEADLOCK_DETECTED
        && are_waited_for(locked_before, &*session.server.kv).await
    {
        return false;
    }
    session.core.withdraw_notices(notices) && session.core.advisory.back_to(locked_before).await
}
