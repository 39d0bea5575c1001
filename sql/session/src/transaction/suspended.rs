//! Goes on with [suspended queries](executor::suspended), whose functions need the session.

use crate::prepared::VersionedPlan;
use crate::state::Session;
use core_domain::out_of_line;
use executor::parts::PART_ROWS_MAX;
use executor::stream::RowStream;
use executor::suspended::Suspended;
use sql_base::Row;
use sql_base::memory::Kept;
use sql_error::SqlResult;
use syntax::locks::TableLockMode;
use tokio::task::coop::unconstrained;

/// A transaction that has buffered more than this share of `transaction_memory` may soon write to disk. Its memory
/// also counts locks and the overhead of each write.
const LARGE_TRANSACTION_SHARE: u64 = 32;

impl Session {
    /// Call it before reading from a portal: its query may have to make up to `wanted` more rows.
    ///
    /// # Errors
    /// What the query meets; the session has noted it.
    pub async fn refill(&mut self, rows: &mut RowStream, wanted: usize) -> SqlResult<()> {
        let Some(query) = rows.awaited() else { return Ok(()) };
        let kept = Kept::new();
        let more = out_of_line(|| resume(self, &query, wanted.min(PART_ROWS_MAX), &kept)).await;
        // In a routine, an exception handler may catch the error.
        let more = if self.routines.is_nested() { more } else { self.noting(more) };
        more.map(|more| rows.refill(more, kept))
    }
}

/// The next `wanted` rows of `query`, counted in `kept`; fewer at the end.
pub(crate) async fn resume(
    session: &mut Session,
    query: &Suspended,
    wanted: usize,
    kept: &Kept,
) -> SqlResult<Vec<Row>> {
    finish_queries_if_large(session).await?;
    let limits = session.limits();
    run_suspended(session, query.next(wanted, limits, kept)).await
}

/// Before the transaction ends: makes the remaining rows of cursors WITH HOLD and of FOR loops. False if there are none.
pub(crate) async fn finish_held_queries(session: &mut Session) -> SqlResult<bool> {
    let mut has_finished = false;
    // The functions of one may close others, or open more.
    loop {
        let held = session.txn.suspended.waiting().find(Suspended::is_held);
        let Some(query) = held else { return Ok(has_finished) };
        finish_query(session, &query).await?;
        has_finished = true;
    }
}

/// Before a write or a fetch. Neither a query nor its stable functions can be kept from seeing writes that have gone
/// to disk, so it finishes first.
pub(super) async fn finish_queries_if_large(session: &mut Session) -> SqlResult<()> {
    let bytes_max = session.effective.transaction_memory / LARGE_TRANSACTION_SHARE;
    loop {
        let Some(query) = session.txn.finishable().next() else { return Ok(()) };
        if session.txn.kv.as_ref().is_none_or(|kv| kv.summary().buffered_bytes <= bytes_max) {
            return Ok(());
        }
        finish_query(session, &query).await?;
    }
}

/// Before `plan` runs: if it may write many rows, no suspended query should have to read its tables afterwards.
pub(crate) async fn read_before_writes(
    session: &mut Session,
    plan: &VersionedPlan,
) -> SqlResult<()> {
    let is_written = |table| {
        plan.point_write.is_none()
            && plan.shared_tables.contains(&(table, TableLockMode::RowExclusive))
    };
    while let Some(query) = session.txn.suspended.take_reader(is_written) {
        let limits = session.limits();
        let has_read = out_of_line(|| run_suspended(session, query.read_rest(limits))).await?;
        if !has_read && session.txn.finishable().any(|own| own.is(&query)) {
            finish_query(session, &query).await?;
        }
    }
    Ok(())
}

async fn finish_query(session: &mut Session, query: &Suspended) -> SqlResult<()> {
    let limits = session.limits();
    out_of_line(|| run_suspended(session, query.finish(limits))).await
}

async fn run_suspended<T>(
    session: &mut Session,
    work: impl Future<Output = SqlResult<T>>,
) -> SqlResult<T> {
    let (core, limits) = (session.core.clone(), session.limits());
    let result = tokio::select! {
        biased;
        result = session.lending(work) => result,
        error = unconstrained(core.limit_reached(limits)) => Err(error),
    };
    session.carry_out_setting_requests();
    session.renew_effective();
    result.map_err(|error| session.explain_conflict(error))
}
