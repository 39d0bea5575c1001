//! The statements of one node: their bounds, and which of them must be saved.
//!
//! When a shard is full, it evicts a tenth of its statements: those that ran only once or twice, then those that ran longest ago.

use crate::statement::{Execution, Finding, StatementHistory};
use core_domain::hash::HashMap;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

const SHARDS: usize = 20;
/// 5,000 in all, as in `pg_stat_statements`.
const SHARD_STATEMENTS_MAX: usize = 250;
/// 8 MB in all.
const SHARD_BYTES_MAX: usize = (8 << 20) / SHARDS;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct StatementKey {
    pub role: u32,
    pub database: u32,
    pub id: i64,
}

impl StatementKey {
    /// Zero in `pattern` matches anything, as in `pg_stat_statements_reset`.
    pub fn matches(&self, pattern: &Self) -> bool {
        [0, self.role].contains(&pattern.role)
            && [0, self.database].contains(&pattern.database)
            && [0, self.id].contains(&pattern.id)
    }
}

/// Which statements a report has.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Selection {
    /// See [`StatementKey::matches`].
    Matching(StatementKey),
    /// Those with a pin, or with a plan that was found to be slower.
    Noteworthy,
}

/// Statements of one node.
#[derive(Serialize, Deserialize)]
pub struct Report(pub(crate) Vec<(StatementKey, StatementHistory)>);

/// What brings the disk up to date. `None` deletes the statement's record.
pub type Changes = Vec<(StatementKey, Option<StatementHistory>)>;

#[derive(Default)]
pub struct History([Mutex<Shard>; SHARDS]);

#[derive(Default)]
struct Shard {
    entries: HashMap<StatementKey, Entry>,
    bytes: usize,
    /// Evicted statements that the disk has.
    evicted: Vec<StatementKey>,
}

struct Entry {
    history: StatementHistory,
    is_on_disk: bool,
    unsaved: Unsaved,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Unsaved {
    Nothing,
    Times,
    /// A second plan, or a finding.
    News,
}

impl History {
    pub fn record(&self, key: StatementKey, text: &str, execution: &Execution<'_>) -> Vec<Finding> {
        let shard = &mut *self.shard(&key).lock();
        let entry = shard.entries.entry(key).or_insert_with(|| {
            let history = StatementHistory::new(text);
            Entry { history, is_on_disk: false, unsaved: Unsaved::Nothing }
        });
        let bytes = if entry.history.plans.is_empty() { 0 } else { entry.history.bytes() };
        let recorded = entry.history.record(execution);
        let is_news = !recorded.findings.is_empty() || (recorded.has_new_plan && bytes > 0);
        entry.unsaved = entry.unsaved.max(if is_news { Unsaved::News } else { Unsaved::Times });
        if recorded.has_new_plan {
            shard.bytes = shard.bytes - bytes + entry.history.bytes();
            shard.make_room(&key);
        }
        recorded.findings
    }

    /// Takes a record from the disk, before any statement runs.
    pub fn load(&self, key: StatementKey, history: StatementHistory) {
        let mut shard = self.shard(&key).lock();
        shard.bytes += history.bytes();
        let entry = Entry { history, is_on_disk: true, unsaved: Unsaved::Nothing };
        if let Some(replaced) = shard.entries.insert(key, entry) {
            shard.bytes -= replaced.history.bytes();
        }
        shard.make_room(&key);
    }

    /// Deletions come first. Statements of which only the times have changed are left for later, unless `has_times`.
    pub fn take_changes(&self, has_times: bool) -> Changes {
        let least = if has_times { Unsaved::Times } else { Unsaved::News };
        let mut changes = Changes::new();
        for shard in &self.0 {
            let mut shard = shard.lock();
            changes.extend(shard.evicted.drain(..).map(|key| (key, None)));
            for (key, entry) in shard.entries.iter_mut().filter(|(_, own)| own.unsaved >= least) {
                (entry.is_on_disk, entry.unsaved) = (true, Unsaved::Nothing);
                changes.push((*key, Some(entry.history.clone())));
            }
        }
        changes
    }

    pub fn report(&self, selection: &Selection) -> Report {
        let is_selected = |key: &StatementKey, history: &StatementHistory| match selection {
            Selection::Matching(pattern) => key.matches(pattern),
            Selection::Noteworthy => {
                history.pin.is_some() || history.plans.iter().any(|own| own.slower_than.is_some())
            }
        };
        let mut statements = Vec::new();
        for shard in &self.0 {
            let shard = shard.lock();
            let selected = shard.entries.iter().filter(|(key, own)| is_selected(key, &own.history));
            statements.extend(selected.map(|(key, entry)| (*key, entry.history.clone())));
        }
        Report(statements)
    }

    fn shard(&self, key: &StatementKey) -> &Mutex<Shard> {
        let mixed = key.id.cast_unsigned() ^ u64::from(key.role ^ key.database);
        &self.0[(mixed % SHARDS as u64) as usize]
    }
}

impl Shard {
    fn make_room(&mut self, spared: &StatementKey) {
        let is_within = |shard: &Self, percent: usize| {
            shard.entries.len() * 100 <= SHARD_STATEMENTS_MAX * percent
                && shard.bytes * 100 <= SHARD_BYTES_MAX * percent
        };
        if is_within(self, 100) {
            return;
        }
        let others = self.entries.iter().filter(|(key, _)| *key != spared);
        let mut order: Vec<_> = others.map(|(key, entry)| (entry.history.worth(), *key)).collect();
        order.sort_unstable_by_key(|(worth, key)| (*worth, key.id));
        for (_, key) in order {
            if is_within(self, 90) {
                break;
            }
            if let Some(entry) = self.entries.remove(&key) {
                self.bytes -= entry.history.bytes();
                self.evicted.extend(entry.is_on_disk.then_some(key));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::statement::tests::execution;

    const ALL: Selection = Selection::Matching(StatementKey { role: 0, database: 0, id: 0 });

    fn key(id: i64) -> StatementKey {
        StatementKey { role: 1, database: 1, id }
    }

    #[test]
    fn a_flood_of_statements_is_bounded_on_disk_too_and_spares_a_recurring_one() {
        for text in [String::new(), "x".repeat(2000)] {
            let (history, mut disk) = (History::default(), HashMap::default());
            (0..3).for_each(|at| drop(history.record(key(-1), "", &execution(1, 1, at))));
            for id in 1..=20_000 {
                history.record(key(id), &text, &execution(1, 1, id + 3));
                let changes = if id % 500 == 0 { history.take_changes(true) } else { Vec::new() };
                for (key, record) in changes {
                    match record {
                        Some(record) => disk.insert(key, record),
                        None => disk.remove(&key),
                    };
                }
            }
            let Report(kept) = history.report(&ALL);
            assert!(kept.len() <= 5000 && kept.len() == disk.len() && disk.contains_key(&key(-1)));
            assert!(kept.iter().map(|(_, own)| own.bytes()).sum::<usize>() <= 8 << 20);
        }
    }

    #[test]
    fn a_plan_is_compared_with_one_from_before_a_restart() {
        let (before, after) = (History::default(), History::default());
        (0..10).for_each(|at| drop(before.record(key(1), "", &execution(1, 1, at))));
        assert!(before.take_changes(false).is_empty());
        for (key, record) in before.take_changes(true) {
            let stored = core_domain::record::encode(&record.unwrap());
            after.load(key, core_domain::record::decode("a history", &stored).unwrap());
        }
        let findings = (10..20).flat_map(|at| after.record(key(1), "", &execution(2, 9, at)));
        assert_eq!(findings.count(), 1);
        assert_eq!(after.take_changes(false).len(), 1);
    }
}
