//! pg_stat_statements on one node: an entry for each role, database and fingerprint.
//!
//! When a shard is full, the tenth of its entries that have lately taken the least time is evicted.

use super::milliseconds;
use super::times::{Distribution, Times};
use core_domain::ConsistencyLevel;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicI64, AtomicU64};
use std::time::Duration;
use system_tables::{StatementInfo, StatementsInfo};

pub use plan_history::StatementKey;

const SHARDS: usize = 20;
/// 5,000 in all, which is PostgreSQL's default.
const SHARD_ENTRIES_MAX: usize = 250;

/// One execution, or one part of a portal's.
pub(crate) struct Execution {
    pub planning: Option<Duration>,
    pub took: Duration,
    pub waited: Duration,
    pub rows: u64,
    pub retries: u64,
    pub served: Option<ConsistencyLevel>,
    pub has_failed: bool,
    /// If it fetches more rows of a portal that has been counted: the time of the earlier parts.
    pub earlier: Option<Duration>,
    pub was_traced: bool,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct Counts {
    planning: Times,
    execution: Times,
    distribution: Distribution,
    waited: Duration,
    rows: u64,
    retries: u64,
    errors: u64,
    error_time: Duration,
    served: [u64; 3],
}

struct Entry {
    text: Arc<str>,
    counts: Counts,
    /// Execution time, halved at each eviction in the shard.
    weight: Duration,
    /// Execution time since the last trace.
    untraced: Duration,
}

pub struct Statements {
    shards: [Mutex<core_domain::hash::HashMap<StatementKey, Entry>>; SHARDS],
    evictions: AtomicU64,
    reset_at: AtomicI64,
}

/// The entries of one node.
#[derive(Serialize, Deserialize)]
pub struct StatementsReport {
    entries: Vec<(StatementKey, Arc<str>, Counts)>,
    evictions: u64,
    reset_at: i64,
}

impl Statements {
    /// `now` is in microseconds since 1970.
    pub fn new(now: i64) -> Self {
        Self {
            shards: Default::default(),
            evictions: AtomicU64::new(0),
            reset_at: AtomicI64::new(now),
        }
    }

    fn shard(&self, key: &StatementKey) -> &Mutex<core_domain::hash::HashMap<StatementKey, Entry>> {
        let mixed = key.id.cast_unsigned() ^ u64::from(key.role ^ key.database);
        &self.shards[(mixed % SHARDS as u64) as usize]
    }

    /// Whether the statement is new, or has run for `interval` since it was last traced.
    pub(crate) fn is_due_for_trace(&self, key: &StatementKey, interval: Duration) -> bool {
        self.shard(key).lock().get(key).is_none_or(|entry| entry.untraced >= interval)
    }

    /// Returns the entry's weight.
    pub(crate) fn record(
        &self,
        key: StatementKey,
        text: &Arc<str>,
        execution: &Execution,
    ) -> Duration {
        let mut shard = self.shard(&key).lock();
        if shard.len() >= SHARD_ENTRIES_MAX && !shard.contains_key(&key) {
            evict(&mut shard);
            self.evictions.fetch_add(1, Relaxed);
        }
        let entry = shard.entry(key).or_insert_with(|| Entry {
            text: text.clone(),
            counts: Counts::default(),
            weight: Duration::ZERO,
            untraced: Duration::ZERO,
        });
        entry.counts.record(execution);
        entry.weight += execution.took;
        entry.untraced =
            execution.took + if execution.was_traced { Duration::ZERO } else { entry.untraced };
        entry.weight
    }

    pub fn reset(&self, pattern: &StatementKey, now: i64) {
        self.shards.iter().for_each(|shard| shard.lock().retain(|key, _| !key.matches(pattern)));
        if *pattern == (StatementKey { role: 0, database: 0, id: 0 }) {
            self.evictions.store(0, Relaxed);
            self.reset_at.store(now, Relaxed);
        }
    }

    /// The node's start or the last full reset, in microseconds since 1970.
    pub(crate) fn since(&self) -> i64 {
        self.reset_at.load(Relaxed)
    }

    pub fn report(&self) -> StatementsReport {
        let mut entries = Vec::new();
        for shard in &self.shards {
            let shard = shard.lock();
            entries.extend(
                shard.iter().map(|(key, one)| (*key, one.text.clone(), one.counts.clone())),
            );
        }
        let (evictions, reset_at) = (self.evictions.load(Relaxed), self.reset_at.load(Relaxed));
        StatementsReport { entries, evictions, reset_at }
    }
}

fn evict(shard: &mut core_domain::hash::HashMap<StatementKey, Entry>) {
    let mut weights: Vec<_> = shard.iter().map(|(key, entry)| (entry.weight, *key)).collect();
    weights.sort_unstable_by_key(|(weight, _)| *weight);
    for (_, key) in &weights[..weights.len() / 10] {
        shard.remove(key);
    }
    shard.values_mut().for_each(|entry| entry.weight /= 2);
}

impl Counts {
    fn record(&mut self, execution: &Execution) {
        execution.planning.into_iter().for_each(|took| self.planning.record(took));
        self.retries += execution.retries;
        self.rows += execution.rows;
        self.waited += execution.waited;
        if execution.has_failed {
            self.errors += 1;
            self.error_time += execution.took;
        } else if let Some(earlier) = execution.earlier {
            // The statistics may have been reset since the first part.
            if self.execution.count > 0 {
                self.execution.lengthen(earlier, execution.took);
                self.distribution.lengthen(earlier, execution.took);
            }
        } else {
            self.execution.record(execution.took);
            self.distribution.record(execution.took);
            execution.served.into_iter().for_each(|level| self.served[level as usize] += 1);
        }
    }

    fn add(&mut self, other: &Self) {
        self.planning.add(&other.planning);
        self.execution.add(&other.execution);
        self.distribution.add(&other.distribution);
        self.waited += other.waited;
        self.rows += other.rows;
        self.retries += other.retries;
        self.errors += other.errors;
        self.error_time += other.error_time;
        self.served.iter_mut().zip(other.served).for_each(|(sum, count)| *sum += count);
    }
}

/// Adds up the reports of several nodes. The statements that took most time come first.
pub(crate) fn merge(reports: Vec<StatementsReport>) -> StatementsInfo {
    let mut info = StatementsInfo::default();
    let mut sums = core_domain::hash::HashMap::<StatementKey, (Arc<str>, Counts)>::default();
    for report in reports {
        info.evictions += report.evictions;
        info.reset_at = info.reset_at.max(report.reset_at);
        for (key, text, counts) in report.entries {
            sums.entry(key).or_insert_with(|| (text, Counts::default())).1.add(&counts);
        }
    }
    let statements = sums.into_iter().map(|(key, (text, counts))| {
        let execution = counts.execution.info();
        StatementInfo {
            role: key.role,
            database: key.database,
            id: key.id,
            text: text.to_string(),
            planning: counts.planning.info(),
            execution,
            p99_ms: counts.distribution.percentile_ms(0.99).min(execution.max_ms),
            wait_ms: milliseconds(counts.waited),
            rows: counts.rows,
            retries: counts.retries,
            errors: counts.errors,
            error_ms: milliseconds(counts.error_time),
            served: counts.served,
        }
    });
    info.statements = statements.collect();
    info.statements.sort_by(|a, b| b.total_ms().total_cmp(&a.total_ms()));
    info
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_of_shapes_is_bounded_and_spares_a_heavy_statement() {
        let statements = Statements::new(0);
        let run = |id, micros| {
            let execution = Execution {
                planning: None,
                took: Duration::from_micros(micros),
                waited: Duration::ZERO,
                rows: 0,
                retries: 0,
                served: None,
                has_failed: false,
                earlier: None,
                was_traced: false,
            };
            statements.record(StatementKey { role: 1, database: 1, id }, &"".into(), &execution);
        };
        run(-1, 1_000_000);
        (0..10_000).for_each(|id| run(id, 50));
        let info = merge(vec![statements.report()]);
        assert!(info.statements.len() <= 5000 && info.evictions > 0);
        assert_eq!(info.statements[0].id, -1);
    }
}
