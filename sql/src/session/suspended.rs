//! Goes on with [suspended queries](crate::exec::suspended), whose functions need the session.

use super::Session;
use crate::error::SqlResult;
use crate::exec::outcome::{Row, RowStream};
use crate::exec::parts::PART_ROWS_MAX;
use crate::exec::relational::Kept;
use crate::exec::suspended::Suspended;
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
        let more = Box::pin(self.resume(&query, wanted.min(PART_ROWS_MAX), &kept)).await;
        // In a routine, an exception handler may catch the error.
        let more = if self.is_nested() { more } else { self.noting(more) };
        more.map(|more| rows.refill(more, kept))
    }

    /// The next `wanted` rows of `query`, counted in `kept`; fewer at the end.
    pub(super) async fn resume(
        &mut self,
        query: &Suspended,
        wanted: usize,
        kept: &Kept,
    ) -> SqlResult<Vec<Row>> {
        let limits = self.limits();
        self.run_suspended(query.next(wanted, limits, kept)).await
    }

    /// Before the transaction ends: makes the remaining rows of cursors WITH HOLD and of FOR loops.
    pub(super) async fn finish_held_queries(&mut self) -> SqlResult<()> {
        self.finish_queries(Suspended::is_held).await
    }

    /// Before a write. A query cannot be kept from seeing writes that have gone to disk, so it finishes first.
    pub(super) async fn finish_queries_if_large(&mut self) -> SqlResult<()> {
        let bytes_max = self.effective.transaction_memory / LARGE_TRANSACTION_SHARE;
        let is_large = self.txn.suspended.waiting().next().is_some()
            && self.txn.kv.as_ref().is_some_and(|kv| kv.buffered_bytes() > bytes_max);
        if is_large { Box::pin(self.finish_queries(|_| true)).await } else { Ok(()) }
    }

    async fn finish_queries(&mut self, is_due: fn(&Suspended) -> bool) -> SqlResult<()> {
        // The functions of one may close others, or open more.
        loop {
            let Some(query) = self.txn.suspended.waiting().find(is_due) else { return Ok(()) };
            let limits = self.limits();
            Box::pin(self.run_suspended(query.finish(limits))).await?;
        }
    }

    async fn run_suspended<T>(&mut self, work: impl Future<Output = SqlResult<T>>) -> SqlResult<T> {
        let (core, limits) = (self.core.clone(), self.limits());
        let result = tokio::select! {
            biased;
            result = self.lending(work) => result,
            error = unconstrained(limits.reached(&core)) => Err(error),
        };
        self.carry_out_setting_requests();
        self.renew_effective();
        result.map_err(|error| self.explain_conflict(error))
    }
}
