//! The hints that a node holds: who else has them, which are in their tables, and what readers see of them.
//!
//! ```text
//! hint 1/5   waits ─▶ drained at C ─▶ settled: every snapshot to come has it ─▶ forgotten
//!            on n2, n4
//! overlay    row 7: the latest value among those that wait, or that a snapshot lacks
//! ```
//!
//! What it does not do: talk to the disk or to other nodes (log.rs).

use crate::registry::UNKNOWN;
use core_domain::token::Dot;
use core_domain::{
    Hint, HintChange, Key, KvError, KvResult, NodeId, Span, TableId, Timestamp, WriteBuffer,
};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, HashMap, HashSet};
use std::ops::Bound;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Changes to one table that may wait at a node.
const TABLE_CHANGES_MAX: usize = 100_000;
/// Bytes of all that may wait there: it is in memory.
const WAITING_BYTES_MAX: u64 = 256 << 20;
/// A node that was silent for so long has its hints brought in by others.
pub(crate) const GRACE: Duration = Duration::from_secs(10);
/// How often nodes compare their hints.
pub(crate) const COMPARE_INTERVAL: Duration = Duration::from_millis(500);
/// Bytes of hints in one message, unless one is larger.
const MESSAGE_BYTES_MAX: u64 = 1 << 20;

/// What a node knows of hints that wait at another one.
#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Known {
    lacked: HashSet<Dot>,
    /// In their tables since then.
    drained: Vec<(Dot, Timestamp)>,
}

#[derive(Default)]
pub(crate) struct HeldHints {
    pub kept: BTreeMap<Dot, Kept>,
    /// The writes of all that waits, the latest on top; `None`: to be laid again.
    overlay: Option<Arc<WriteBuffer>>,
    /// What a snapshot lacks that has the hints drained until then, but not all that are drained.
    lacked: Option<(Timestamp, Arc<WriteBuffer>)>,
    /// How many of all that is kept change a key.
    pub keys: HashMap<Key, usize>,
    /// Changes of each table among what waits, and the bytes of all.
    counts: HashMap<TableId, usize>,
    waiting_bytes: u64,
    /// Of this node's present life.
    pub last_counter: u64,
    /// Of the latest hint.
    pub clock_ms: u64,
    /// What was forgotten is in its tables since then: snapshots of these must not be older.
    pub forgotten: HashMap<TableId, Timestamp>,
    /// The last counter of each life that is known to be drained, and since when: they are drained in order.
    last_drained: HashMap<(NodeId, u64), (u64, Timestamp)>,
}

pub(crate) struct Kept {
    pub hint: Arc<Hint>,
    pub drained: Option<Timestamp>,
    pub since: Instant,
    /// Found on the disk at the start: it may be in its tables already.
    is_old: bool,
    /// Every snapshot to come has it.
    pub settled: bool,
    /// Its writer does not know it. The writer has drained it before a restart, or lost it with a part of its disk. Only the
    /// progress counter tells which, so this node drains it.
    pub is_disowned: bool,
    /// Other nodes that have it.
    on: HashSet<NodeId>,
}

impl Kept {
    /// By now its writer has sent it to the others, and whoever drained it has said so.
    fn is_overdue(&self) -> bool {
        let patience = match self.is_old {
            true => GRACE,
            false => COMPARE_INTERVAL,
        };
        self.since.elapsed() > patience
    }
}

impl HeldHints {
    pub fn keep(&mut self, hints: Vec<Arc<Hint>>, is_old: bool) {
        for hint in hints {
            if self.kept.contains_key(&hint.dot) {
                continue;
            }
            let in_order = hint.written_ms > self.clock_ms;
            self.clock_ms = self.clock_ms.max(hint.written_ms);
            match &mut self.overlay {
                Some(overlay) if in_order => lay(Arc::make_mut(overlay), &hint),
                overlay => *overlay = None,
            }
            self.lacked = None;
            for change in &hint.changes {
                *self.keys.entry(change.key.clone()).or_default() += 1;
            }
            hint.tables().for_each(|table| *self.counts.entry(table).or_default() += 1);
            self.waiting_bytes += hint.bytes();
            let (dot, since, on) = (hint.dot, Instant::now(), HashSet::new());
            let kept =
                Kept { hint, drained: None, since, is_old, settled: false, is_disowned: false, on };
            self.kept.insert(dot, kept);
            // It may have come into its table while it was written to the disk here.
            if let Some(at) = self.drained_since(&dot) {
                self.note_drained(dot, at);
            }
        }
    }

    /// At the latest; also of a hint that never was here.
    fn drained_since(&self, dot: &Dot) -> Option<Timestamp> {
        let (last, at) = self.last_drained.get(&(dot.node, dot.incarnation))?;
        (dot.counter <= *last).then_some(*at)
    }

    /// Whether a copy of it would be of no use here.
    pub fn has_had(&self, dot: &Dot) -> bool {
        self.kept.contains_key(dot) || self.drained_since(dot).is_some()
    }

    pub fn note_drained(&mut self, dot: Dot, at: Timestamp) {
        let last = self.last_drained.entry((dot.node, dot.incarnation)).or_default();
        if dot.counter > last.0 {
            *last = (dot.counter, at);
        }
        // With it all that came before it in the same life, of which the word may have been lost.
        let first = Dot { counter: 0, ..dot };
        for (_, kept) in self.kept.range_mut(first..=dot).rev() {
            if kept.drained.is_some_and(|known| known <= at) {
                break;
            }
            (self.overlay, self.lacked) = (None, None);
            if kept.drained.replace(at).is_some() {
                continue;
            }
            self.waiting_bytes -= kept.hint.bytes();
            for table in kept.hint.tables() {
                if let Some(count) = self.counts.get_mut(&table) {
                    *count -= 1;
                }
            }
        }
    }

    pub fn forget(&mut self, dots: &[Dot]) {
        self.lacked = None;
        for kept in dots.iter().filter_map(|dot| self.kept.remove(dot)) {
            for table in kept.hint.tables() {
                let since = self.forgotten.entry(table).or_default();
                *since = (*since).max(kept.drained.unwrap_or_default());
            }
            for change in &kept.hint.changes {
                if let Some(count) = self.keys.get_mut(&change.key) {
                    *count -= 1;
                }
            }
        }
        self.keys.retain(|_, count| *count > 0);
        self.counts.retain(|_, count| *count > 0);
    }

    /// Snapshots of `spans` from here on have all that was forgotten. What is in no table has no hints.
    pub fn forgotten_in(&self, spans: &[Span]) -> Timestamp {
        let tables = spans.iter().filter_map(|span| span.start.table());
        tables.filter_map(|table| self.forgotten.get(&table).copied()).max().unwrap_or_default()
    }

    /// Of all that waits.
    fn overlay(&mut self) -> Arc<WriteBuffer> {
        if let Some(overlay) = &self.overlay {
            return overlay.clone();
        }
        let overlay = lay_all(self.waiting());
        self.overlay.insert(overlay).clone()
    }

    /// Of all that a snapshot at `at` lacks.
    pub fn overlay_at(&mut self, at: Timestamp) -> Arc<WriteBuffer> {
        let drained = || self.kept.values().filter_map(|kept| kept.drained);
        if drained().all(|drained| drained <= at) {
            return self.overlay();
        }
        let has = drained().filter(|drained| *drained <= at).max().unwrap_or_default();
        if let Some((_, known)) = self.lacked.as_ref().filter(|(until, _)| *until == has) {
            return known.clone();
        }
        let lacks = |kept: &&Kept| kept.drained.is_none_or(|drained| drained > at);
        let overlay = lay_all(self.kept.values().filter(lacks));
        self.lacked = Some((has, overlay.clone()));
        overlay
    }

    pub fn waiting(&self) -> impl Iterator<Item = &Kept> {
        self.kept.values().filter(|kept| kept.drained.is_none())
    }

    /// Who has written one of the keys since `changes` were worked out came first.
    pub fn check(&mut self, changes: &[HintChange]) -> KvResult<()> {
        let overlay = self.overlay();
        for change in changes {
            if let (Some(seen), Some(latest)) = (&change.seen, overlay.get(&change.key))
                && *latest != seen.value
            {
                return Err(KvError::Conflict { key: change.key.clone(), other: UNKNOWN });
            }
        }
        let count = |table: TableId| self.counts.get(&table).copied().unwrap_or_default();
        let mut tables = changes.iter().filter_map(|change| change.key.table());
        let full = tables.find(|table| count(*table) + changes.len() > TABLE_CHANGES_MAX);
        if let Some(table) = full {
            let what = format!("{TABLE_CHANGES_MAX} provisional changes of one table");
            return Err(KvError::HandOffFull { what, table: Some(table) });
        }
        if self.waiting_bytes + HintChange::bytes(changes) > WAITING_BYTES_MAX {
            let what = format!("{} MB of provisional writes", WAITING_BYTES_MAX >> 20);
            return Err(KvError::HandOffFull { what, table: None });
        }
        Ok(())
    }

    /// The latest hint of every life of a node, those included that some snapshots lack.
    pub fn latest(&self) -> Vec<Dot> {
        let mut latest = Vec::new();
        let mut rest = self.kept.range(..);
        while let Some((first, _)) = rest.next() {
            let end = Dot { counter: u64::MAX, ..*first };
            let of_life = self.kept.range(*first..=end);
            latest.extend(of_life.last().map(|(dot, _)| *dot));
            rest = self.kept.range((Bound::Excluded(end), Bound::Unbounded));
        }
        latest
    }

    /// What waits here and `node` lacks, the oldest first, as much as goes into one message.
    pub fn missing(&self, node: NodeId, only_overdue: bool) -> Vec<Arc<Hint>> {
        let lacks = |kept: &&Kept| {
            kept.hint.dot.node != node
                && !kept.on.contains(&node)
                && (!only_overdue || kept.is_overdue())
        };
        let mut missing: Vec<&Arc<Hint>> = self.waiting().filter(lacks).map(|k| &k.hint).collect();
        missing.sort_by_key(|hint| (hint.written_ms, hint.dot));
        let mut bytes = 0;
        let fits = |hint: &&Arc<Hint>| {
            let fits = bytes < MESSAGE_BYTES_MAX;
            bytes += hint.bytes();
            fits
        };
        missing.into_iter().take_while(fits).cloned().collect()
    }

    /// What waits here and `node` should be asked about: its own hints, and those that it may lack.
    pub fn doubtful(&self, node: NodeId) -> Vec<Dot> {
        let is_doubtful = |kept: &&Kept| {
            kept.hint.dot.node == node || (!kept.on.contains(&node) && kept.is_overdue())
        };
        self.waiting().filter(is_doubtful).map(|kept| kept.hint.dot).collect()
    }

    /// Of `dots`, which wait at another node.
    pub fn known(&self, dots: &[Dot]) -> Known {
        let mut known = Known::default();
        for dot in dots {
            let drained = match self.kept.get(dot) {
                Some(kept) => kept.drained,
                None => self.drained_since(dot),
            };
            if let Some(at) = drained {
                known.drained.push((*dot, at));
            } else if !self.has_had(dot) {
                known.lacked.insert(*dot);
            }
        }
        known
    }

    /// What `node` knows of `dots`.
    pub fn learn(&mut self, node: NodeId, dots: &[Dot], known: &Known) {
        for dot in dots {
            let Some(kept) = self.kept.get_mut(dot) else { continue };
            if known.lacked.contains(dot) {
                kept.is_disowned |= dot.node == node;
            } else {
                kept.on.insert(node);
            }
        }
        known.drained.iter().for_each(|(dot, at)| self.note_drained(*dot, *at));
    }
}

fn lay_all<'k>(kept: impl Iterator<Item = &'k Kept>) -> Arc<WriteBuffer> {
    let mut hints: Vec<&Arc<Hint>> = kept.map(|kept| &kept.hint).collect();
    hints.sort_by_key(|hint| (hint.written_ms, hint.dot));
    let mut overlay = WriteBuffer::default();
    hints.into_iter().for_each(|hint| lay(&mut overlay, hint));
    Arc::new(overlay)
}

fn lay(overlay: &mut WriteBuffer, hint: &Hint) {
    for change in &hint.changes {
        match &change.value {
            Some(value) => overlay.put(change.key.clone(), value.clone()),
            None => overlay.delete(change.key.clone()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;
    use core_domain::Seen;

    const TABLE: TableId = TableId { group: 1, number: 7 };

    fn key(row: u8) -> Key {
        Key::index_prefix(TABLE, u32::from(row))
    }

    fn change(row: u8, seen: Option<&'static str>, value: &'static str) -> HintChange {
        let found = |seen: &'static str| Some(Bytes::from_static(seen.as_bytes()));
        let seen = seen.map(|seen| Seen { value: found(seen), at: Timestamp(5) });
        HintChange { key: key(row), value: Some(Bytes::from_static(value.as_bytes())), seen }
    }

    fn dot(counter: u64) -> Dot {
        Dot { node: NodeId(3), incarnation: 1, counter }
    }

    /// Writes to row 1.
    fn hint(counter: u64, text: &'static str) -> Arc<Hint> {
        let changes = vec![change(1, None, text)];
        Arc::new(Hint { dot: dot(counter), written_ms: counter, after: vec![], changes })
    }

    /// Hint `counter` writes its text.
    fn log_of(counters: std::ops::RangeInclusive<u64>, texts: [&'static str; 3]) -> HeldHints {
        let mut log = HeldHints::default();
        for counter in counters {
            log.keep(vec![hint(counter, texts[counter as usize - 1])], false);
        }
        log
    }

    fn row_at(log: &mut HeldHints, at: u64) -> Option<Bytes> {
        log.overlay_at(Timestamp(at)).get(&key(1)).cloned().flatten()
    }

    #[test]
    fn a_snapshot_is_given_what_came_into_its_table_later_and_nothing_else() {
        let mut log = log_of(1..=3, ["one", "two", "three"]);
        log.note_drained(dot(1), Timestamp(10));
        log.note_drained(dot(2), Timestamp(20));
        log.note_drained(dot(3), Timestamp(30));
        assert_eq!(row_at(&mut log, 5).as_deref(), Some(&b"three"[..]));
        assert_eq!(row_at(&mut log, 25).as_deref(), Some(&b"three"[..]));
        assert_eq!(row_at(&mut log, 30), None, "the table has it, and perhaps a newer one");
        assert_eq!(row_at(&mut log, 25).as_deref(), Some(&b"three"[..]));
    }

    #[test]
    fn the_latest_of_each_life_stands_for_those_before_it() {
        let mut log = log_of(1..=3, ["one", "two", "three"]);
        let other = |node, counter| Dot { node: NodeId(node), incarnation: 2, counter };
        for dot in [other(3, 1), other(1, 7), other(1, 8)] {
            log.keep(vec![Arc::new(Hint { dot, ..(*hint(1, "one")).clone() })], false);
        }
        assert_eq!(log.latest(), [other(1, 8), dot(3), other(3, 1)]);
        assert_eq!(HeldHints::default().latest(), []);
    }

    #[test]
    fn a_copy_that_comes_after_its_hint_was_forgotten_is_not_taken_up() {
        let mut log = log_of(1..=3, ["one", "two", "three"]);
        log.note_drained(dot(1), Timestamp(10));
        log.note_drained(dot(2), Timestamp(20));
        log.forget(&[dot(1), dot(2)]);
        assert!(log.has_had(&dot(1)) && log.has_had(&dot(2)) && log.has_had(&dot(3)));
        assert!(!log.has_had(&dot(4)));
        assert!(!log.has_had(&Dot { incarnation: 2, ..dot(1) }), "a new life counts anew");
        assert!(log.keys.contains_key(&key(1)), "hint 3 still waits");
        let of = |table| Span::prefix(Key::table_prefix(table));
        assert_eq!(log.forgotten_in(&[of(TABLE)]), Timestamp(20));
        assert_eq!(log.forgotten_in(&[of(TableId { number: 8, ..TABLE })]), Timestamp::ZERO);
        assert_eq!(log.forgotten_in(&[Span::all()]), Timestamp::ZERO, "the catalog is read so");
    }

    #[test]
    fn a_change_of_what_somebody_else_has_changed_meanwhile_is_a_conflict() {
        let mut log = log_of(1..=2, ["one", "two", ""]);
        assert!(log.check(&[change(1, Some("two"), "new")]).is_ok());
        let late = log.check(&[change(1, Some("one"), "new")]);
        assert!(matches!(late, Err(KvError::Conflict { .. })), "{late:?}");
        assert!(log.check(&[change(2, Some("one"), "new")]).is_ok());
    }

    #[test]
    fn a_table_has_a_bounded_number_of_waiting_changes() {
        let mut log = log_of(1..=1, ["one", "", ""]);
        let many = vec![change(2, None, "x"); TABLE_CHANGES_MAX];
        assert!(log.check(&many[1..]).is_ok());
        let full = log.check(&many);
        let is_full = |table| matches!(full, Err(KvError::HandOffFull { table: Some(of), .. }) if of == table);
        assert!(is_full(TABLE), "{full:?}");
        log.note_drained(dot(1), Timestamp(10));
        assert!(log.check(&many).is_ok());
    }

    #[test]
    fn another_node_is_sent_what_it_lacks_in_the_order_of_writing() {
        let mut log = log_of(1..=3, ["one", "two", "three"]);
        let sent = |log: &HeldHints, node| {
            let missing = log.missing(NodeId(node), false);
            missing.iter().map(|hint| hint.dot.counter).collect::<Vec<_>>()
        };
        assert_eq!(sent(&log, 1), [1, 2, 3]);
        assert_eq!(sent(&log, 3), [0; 0], "it wrote them");
        assert!(log.missing(NodeId(1), true).is_empty(), "they have just been written");
        log.kept.get_mut(&dot(1)).unwrap().on.insert(NodeId(1));
        log.note_drained(dot(2), Timestamp(10));
        assert_eq!(sent(&log, 1), [3]);
    }

    #[test]
    fn a_copy_that_comes_after_the_word_that_it_is_drained_does_not_wait() {
        let mut log = HeldHints::default();
        log.note_drained(dot(2), Timestamp(20));
        assert!(log.has_had(&dot(1)) && log.has_had(&dot(2)) && !log.has_had(&dot(3)));
        // They were being written to the disk when the word came.
        log.keep(vec![hint(1, "one"), hint(2, "two")], false);
        assert_eq!(log.waiting().count(), 0);
        assert_eq!(row_at(&mut log, 10).as_deref(), Some(&b"two"[..]));
        assert_eq!(row_at(&mut log, 20), None, "the table has it, and perhaps a newer one");
    }

    #[test]
    fn the_word_that_a_hint_is_drained_is_also_of_those_before_it() {
        let mut log = log_of(1..=3, ["one", "two", "three"]);
        log.note_drained(dot(2), Timestamp(20));
        assert_eq!(log.waiting().map(|kept| kept.hint.dot.counter).collect::<Vec<_>>(), [3]);
        log.note_drained(dot(3), Timestamp(30));
        assert_eq!(row_at(&mut log, 30), None, "an old value would cover the table's");
        log.note_drained(dot(1), Timestamp(10));
        assert_eq!(log.kept[&dot(1)].drained, Some(Timestamp(10)), "what is known better");
        assert_eq!(log.counts.get(&TABLE), Some(&0));
    }

    /// Node 1 has all, node 2 the third and word of the first, node 3 wrote them.
    #[test]
    fn nodes_tell_each_other_what_they_lack_and_what_is_drained() {
        let mut full = log_of(1..=3, ["one", "two", "three"]);
        assert!(full.doubtful(NodeId(2)).is_empty(), "they have just been sent");
        assert_eq!(full.doubtful(NodeId(3)), [dot(1), dot(2), dot(3)], "it may have drained them");
        for kept in full.kept.values_mut() {
            kept.since -= 2 * COMPARE_INTERVAL;
        }
        let mut holed = log_of(3..=3, ["one", "two", "three"]);
        holed.note_drained(dot(1), Timestamp(10));

        let asked = full.doubtful(NodeId(2));
        let known = holed.known(&asked);
        let drained = vec![(dot(1), Timestamp(10))];
        assert_eq!(known, Known { lacked: HashSet::from([dot(2)]), drained });
        full.learn(NodeId(2), &asked, &known);
        let missing = full.missing(NodeId(2), true);
        assert_eq!(missing.iter().map(|hint| hint.dot).collect::<Vec<_>>(), [dot(2)]);
        holed.keep(missing, false);
        let known = holed.known(&full.doubtful(NodeId(2)));
        full.learn(NodeId(2), &[dot(2)], &known);
        assert!(full.doubtful(NodeId(2)).is_empty(), "nothing is asked twice");

        assert!(full.waiting().all(|kept| !kept.is_disowned));

        // Their writer may have lost them.
        let known = HeldHints::default().known(&[dot(2), dot(3)]);
        full.learn(NodeId(3), &[dot(2), dot(3)], &known);
        assert_eq!(full.waiting().filter(|kept| kept.is_disowned).count(), 2);
    }
}
