//! The changes that this node has committed to each table since its last analysis, and which table is
//! due for the next one.
//!
//! A table is due after 50 rows plus a tenth of its rows have changed, as in PostgreSQL, or when the
//! planner has missed its statistics. Counts are in memory, and each node has its own.

use core_domain::{TableId, Timestamp};
use parking_lot::Mutex;
use std::collections::HashMap;
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::Instant;

const THRESHOLD_ROWS: f64 = 50.0;
const THRESHOLD_FRACTION: f64 = 0.1;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Changes {
    /// Inserted, updated or deleted.
    rows: u64,
    /// Inserted less deleted.
    growth: i64,
}

impl Changes {
    pub fn inserted(rows: usize) -> Self {
        Self { rows: rows as u64, growth: rows as i64 }
    }

    pub fn updated(rows: usize) -> Self {
        Self { rows: rows as u64, growth: 0 }
    }

    pub fn deleted(rows: usize) -> Self {
        Self { rows: rows as u64, growth: -(rows as i64) }
    }

    /// Inserted, updated and deleted rows, if this is made by one of the three functions above.
    pub fn by_kind(self) -> [u64; 3] {
        let (inserted, deleted) =
            (self.growth.max(0).unsigned_abs(), self.growth.min(0).unsigned_abs());
        [inserted, self.rows - inserted - deleted, deleted]
    }

    pub(super) fn add(&mut self, other: Self) {
        self.rows += other.rows;
        self.growth += other.growth;
    }
}

/// Each priority has its own background task, so that a new table does not wait for a large one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Priority {
    /// The table has no statistics, or has doubled since.
    Urgent,
    Routine,
}

impl Priority {
    /// The least time between two analyses of one table.
    fn interval(self) -> Duration {
        match self {
            Priority::Urgent => Duration::from_secs(1),
            Priority::Routine => Duration::from_secs(10),
        }
    }
}

/// What a background task should do next.
#[derive(Debug, PartialEq, Eq)]
pub enum Next {
    /// Analyze this table, then call [`Activity::finish`].
    Analyze(Claim),
    /// A table is due, but was analyzed too recently.
    Later,
    Nothing,
}

#[derive(Debug, PartialEq, Eq)]
pub struct Claim {
    pub table: TableId,
    /// What had been counted when the analysis began.
    changes: Changes,
    resets: u64,
}

#[derive(Default)]
pub struct Activity {
    tables: Mutex<HashMap<TableId, Table>>,
    /// The tables that statements are sampling, once for each statement.
    sampled: Mutex<Vec<TableId>>,
    /// By priority.
    wake: [Notify; 2],
}

/// While it lasts, the background tasks leave a table to the statement that samples it.
pub struct Sampling<'a> {
    activity: &'a Activity,
    table: TableId,
}

impl Drop for Sampling<'_> {
    fn drop(&mut self) {
        let mut sampled = self.activity.sampled.lock();
        if let Some(at) = sampled.iter().position(|table| *table == self.table) {
            sampled.swap_remove(at);
        }
    }
}

#[derive(Default)]
struct Table {
    changes: Changes,
    last_commit: Timestamp,
    /// How often `changes` was set to zero.
    resets: u64,
    is_planned_for: bool,
    /// Whether a background analysis has succeeded. It stores nothing for a new, empty table.
    was_analyzed: bool,
    last_attempt: Option<Instant>,
}

impl Table {
    /// `rows`: according to its statistics.
    fn priority(&self, rows: Option<f64>) -> Option<Priority> {
        let threshold = THRESHOLD_ROWS + THRESHOLD_FRACTION * rows.unwrap_or(0.0);
        let has_changed_enough = self.changes.rows as f64 > threshold;
        let is_missed = self.is_planned_for && (!self.was_analyzed || self.changes.rows > 0);
        match rows {
            None => (has_changed_enough || is_missed).then_some(Priority::Urgent),
            Some(_) if !has_changed_enough => None,
            Some(rows) if self.changes.growth as f64 > THRESHOLD_ROWS + rows => {
                Some(Priority::Urgent)
            }
            Some(_) => Some(Priority::Routine),
        }
    }
}

impl Activity {
    pub fn committed(&self, changes: impl IntoIterator<Item = (TableId, Changes)>, at: Timestamp) {
        let mut tables = self.tables.lock();
        for (id, changes) in changes {
            let table = tables.entry(id).or_default();
            table.changes.add(changes);
            table.last_commit = table.last_commit.max(at);
        }
        drop(tables);
        self.wake_all();
    }

    pub(super) fn planned_without_statistics(&self, id: TableId) {
        if !std::mem::replace(&mut self.tables.lock().entry(id).or_default().is_planned_for, true) {
            self.wake_all();
        }
    }

    /// Some node has analyzed the table. If a change came after the sample, the whole count stays.
    pub(super) fn analyzed(&self, id: TableId, sampled_at: Timestamp) {
        if let Some(table) = self.tables.lock().get_mut(&id)
            && table.last_commit <= sampled_at
        {
            table.changes = Changes::default();
            table.resets += 1;
        }
    }

    pub fn sampling(&self, table: TableId) -> Sampling<'_> {
        self.sampled.lock().push(table);
        Sampling { activity: self, table }
    }

    pub(super) fn is_being_sampled(&self, table: TableId) -> bool {
        self.sampled.lock().contains(&table)
    }

    pub fn wake_all(&self) {
        self.wake.iter().for_each(Notify::notify_one);
    }

    /// Returns once a table may have become due.
    pub async fn woken(&self, priority: Priority) {
        self.wake[priority as usize].notified().await;
    }

    pub fn is_empty(&self) -> bool {
        self.tables.lock().is_empty()
    }

    pub fn retain(&self, exists: impl Fn(TableId) -> bool) {
        self.tables.lock().retain(|id, _| exists(*id));
    }

    /// Picks the due table that has waited longest. `rows` gives the row count in a table's statistics.
    pub fn next(
        &self,
        priority: Priority,
        now: Instant,
        is_enabled: impl Fn(TableId) -> bool,
        rows: impl Fn(TableId) -> Option<f64>,
    ) -> Next {
        let mut tables = self.tables.lock();
        let due = tables
            .iter_mut()
            .filter(|(id, table)| table.priority(rows(**id)) == Some(priority) && is_enabled(**id));
        let Some((id, table)) = due.min_by_key(|(id, table)| (table.last_attempt, **id)) else {
            return Next::Nothing;
        };
        if table.last_attempt.is_some_and(|at| now < at + priority.interval()) {
            return Next::Later;
        }
        table.last_attempt = Some(now);
        Next::Analyze(Claim { table: *id, changes: table.changes, resets: table.resets })
    }

    /// The claimed analysis has succeeded. Changes that came while it ran count toward the next one.
    pub fn finish(&self, claim: &Claim) {
        if let Some(table) = self.tables.lock().get_mut(&claim.table) {
            table.was_analyzed = true;
            if table.resets == claim.resets {
                table.changes.rows = table.changes.rows.saturating_sub(claim.changes.rows);
                table.changes.growth -= claim.changes.growth;
                table.resets += 1;
            }
        }
        self.wake_all();
    }
}

#[cfg(test)]
mod tests {
    use super::Priority::{Routine, Urgent};
    use super::*;

    const TABLE: TableId = TableId { group: 1, number: 1 };

    fn with(changes: Changes) -> Activity {
        let activity = Activity::default();
        activity.committed([(TABLE, changes)], Timestamp(10));
        activity
    }

    fn priority(activity: &Activity, rows: Option<f64>) -> Option<Priority> {
        activity.tables.lock()[&TABLE].priority(rows)
    }

    fn claim(activity: &Activity, rows: Option<f64>, now: Instant) -> Claim {
        match activity.next(priority(activity, rows).unwrap(), now, |_| true, |_| rows) {
            Next::Analyze(claim) => claim,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn a_table_is_due_after_fifty_rows_and_a_tenth_and_urgent_once_it_has_doubled() {
        for (changes, rows, expected) in [
            (Changes::inserted(50), None, None),
            (Changes::inserted(51), None, Some(Urgent)),
            (Changes::inserted(51), Some(0.0), Some(Urgent)),
            (Changes::updated(150), Some(1000.0), None),
            (Changes::deleted(151), Some(1000.0), Some(Routine)),
            (Changes::updated(5000), Some(1000.0), Some(Routine)),
            (Changes::inserted(1051), Some(1000.0), Some(Urgent)),
        ] {
            assert_eq!(priority(&with(changes), rows), expected, "{changes:?} of {rows:?}");
        }
    }

    #[test]
    fn an_empty_table_that_the_planner_asks_about_is_read_again_only_after_a_change() {
        let activity = Activity::default();
        activity.planned_without_statistics(TABLE);
        activity.finish(&claim(&activity, None, Instant::now()));
        activity.planned_without_statistics(TABLE);
        assert_eq!(priority(&activity, None), None);
        activity.committed([(TABLE, Changes::inserted(1))], Timestamp(10));
        assert_eq!(priority(&activity, None), Some(Urgent));
    }

    #[test]
    fn changes_during_an_analysis_count_toward_the_next_one_after_an_interval() {
        let (activity, now) = (with(Changes::updated(200)), Instant::now());
        let first = claim(&activity, Some(1000.0), now);
        activity.committed([(TABLE, Changes::updated(160))], Timestamp(30));
        activity.analyzed(TABLE, Timestamp(20));
        activity.finish(&first);
        assert_eq!(activity.next(Routine, now, |_| true, |_| Some(1000.0)), Next::Later);
        let second = claim(&activity, Some(1000.0), now + Routine.interval());
        assert_eq!(second.changes, Changes::updated(160));
    }

    #[test]
    fn an_analysis_elsewhere_clears_the_changes_that_it_has_seen() {
        let activity = with(Changes::updated(200));
        activity.analyzed(TABLE, Timestamp(10));
        assert_eq!(priority(&activity, Some(1000.0)), None);
    }
}
