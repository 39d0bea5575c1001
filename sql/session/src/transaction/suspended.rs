//! Goes on with [suspended queries](executor::suspended), whose functions need the session.

use super::Session;
use super::prepared::VersionedPlan;
use core_domain::SavepointKind;
use executor::parts::PART_ROWS_MAX;
use executor::stream::RowStream;
use executor::suspended::Suspended;
use sql_base::memory::Kept;
use sql_base::{Row, SqlResult};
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
        self.finish_queries_if_large().await?;
        let limits = self.limits();
        self.run_suspended(query.next(wanted, limits, kept)).await
    }

    /// `query` belongs to `plan`, which has just begun.
    pub(super) fn keep_suspended(&mut self, query: &Suspended, plan: &VersionedPlan) {
        let acts = plan.calls_routines || plan.planned.acts_until_end;
        let began =
            self.txn.kv.as_ref().filter(|_| acts).map(|kv| kv.savepoint(SavepointKind::Position));
        self.txn.suspended.add(query, &plan.read_tables, began);
    }

    /// Before the transaction ends: makes the remaining rows of cursors WITH HOLD and of FOR loops. False if there are none.
    pub(super) async fn finish_held_queries(&mut self) -> SqlResult<bool> {
        let mut has_finished = false;
        // The functions of one may close others, or open more.
        loop {
            let held = self.txn.suspended.waiting().find(Suspended::is_held);
            let Some(query) = held else { return Ok(has_finished) };
            self.finish_query(&query).await?;
            has_finished = true;
        }
    }

    /// Before a write or a fetch. Neither a query nor its stable functions can be kept from seeing writes that have gone
    /// to disk, so it finishes first.
    pub(super) async fn finish_queries_if_large(&mut self) -> SqlResult<()> {
        let bytes_max = self.effective.transaction_memory / LARGE_TRANSACTION_SHARE;
        loop {
            let Some(query) = self.finishable().next() else { return Ok(()) };
            if self.txn.kv.as_ref().is_none_or(|kv| kv.summary().buffered_bytes <= bytes_max) {
                return Ok(());
            }
            self.finish_query(&query).await?;
        }
    }

    /// Before `plan` runs: if it may write many rows, no suspended query should have to read its tables afterwards.
    pub(super) async fn read_before_writes(&mut self, plan: &VersionedPlan) -> SqlResult<()> {
        let is_written = |table| {
            plan.point_write.is_none()
                && plan.shared_tables.contains(&(table, TableLockMode::RowExclusive))
        };
        while let Some(query) = self.txn.suspended.take_reader(is_written) {
            let limits = self.limits();
            let has_read = Box::pin(self.run_suspended(query.read_rest(limits))).await?;
            if !has_read && self.finishable().any(|own| own.is(&query)) {
                self.finish_query(&query).await?;
            }
        }
        Ok(())
    }

    fn finishable(&self) -> impl Iterator<Item = Suspended> {
        self.txn.suspended.finishable(self.txn.savepoints.last().and_then(|newest| newest.kv))
    }

    async fn finish_query(&mut self, query: &Suspended) -> SqlResult<()> {
        let limits = self.limits();
        Box::pin(self.run_suspended(query.finish(limits))).await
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
