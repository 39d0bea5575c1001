//! Which keys were written lately, so that an incremental export, or the refresh of a cached column, visits only those.
//!
//! ```text
//! writes ─▶ pending, unsorted ─▶ seal ─▶ generations, each sorted      newest: single keys
//!                                                                      oldest: merged, neighbours joined into spans
//! ```
//!
//! The index lists every version whose timestamp is above its *floor*. It may list too much, never too little. It lives in
//! memory, so an export from below the floor reads its whole span: after a restart, or after a flood of writes that could
//! not be sealed in time. A key is listed before it is written.

mod filter;
mod span_log;

pub use filter::RecentWrites;

use crate::engine::{BatchOp, Cf};
use crate::error::StorageResult;
use crate::hidden::is_hidden;
use crate::keyspace::{
    behind_versions, decode_key, has_suffix, span_bounds, txn_timestamp, version_timestamp,
};
use core_domain::planted::{PlantedBug, is_planted};
use core_domain::{Span, Timestamp};
use filter::WriteFilter;
use parking_lot::Mutex;
use span_log::{SpanLog, shared_bytes};
use std::sync::Arc;

/// Pending spans are sealed in the background from this size on.
const SEAL_BYTES: usize = 1 << 20;
/// Beyond it, pending spans are forgotten and the floor rises.
const PENDING_BYTES_MAX: usize = 16 << 20;
/// Of all generations together. Beyond it the two oldest are merged.
const SEALED_BYTES_MAX: usize = 16 << 20;
const GENERATIONS_MAX: usize = 24;
/// The newest generations are merged while they are of like size and have no more spans than this together.
const SMALL_SPANS_MAX: usize = 4096;
/// A merge joins neighbours until no more spans are left.
const MERGED_SPANS_MAX: usize = 32_768;

#[derive(Default)]
pub struct ChangeIndex {
    pending: Mutex<Pending>,
    /// Oldest first. Locked before `pending`.
    generations: Mutex<Vec<Arc<Spans>>>,
    /// Of the committed versions and the status records. Written under the lock of `pending`.
    filter: WriteFilter,
}

#[derive(Default)]
struct Pending {
    spans: SpanLog,
    /// No version that was written before the engine was opened lies above it. `None` until it is known.
    opened_at: Option<Timestamp>,
    /// Versions at or below it may have been forgotten.
    floor: Timestamp,
    newest: Timestamp,
    /// Of the versions of large transactions, which the filter lacks.
    newest_part: Timestamp,
}

/// Spans of encoded keys, both bounds included. In a generation they ascend and do not overlap.
#[derive(Default)]
struct Spans {
    keys: Vec<u8>,
    entries: Vec<Entry>,
    /// Of all entries.
    newest: Timestamp,
    /// Some entry has more than one key.
    has_wide: bool,
}

/// The first key is `keys[start..middle]`, and the last `keys[middle..end]` unless that is empty.
#[derive(Clone, Copy)]
struct Entry {
    start: u32,
    middle: u32,
    end: u32,
    newest: Timestamp,
}

/// The listed spans with a version above some timestamp.
pub struct Changed {
    after: Timestamp,
    /// Each with the number of its spans that are passed.
    generations: Vec<(Arc<Spans>, usize)>,
}

impl ChangeIndex {
    /// Tells the index that `now` is above every version that the engine was opened with. Only the first call counts.
    pub fn start(&self, now: Timestamp) {
        self.pending.lock().opened_at.get_or_insert(now);
    }

    /// The highest timestamp of any version that was written since the engine was opened.
    pub fn newest(&self) -> Timestamp {
        self.pending.lock().newest
    }

    /// `None` until the index has been [started](Self::start).
    pub fn recent_writes(&self) -> Option<RecentWrites<'_>> {
        let pending = self.pending.lock();
        Some(self.filter.reader(pending.opened_at?, pending.newest_part, pending.newest))
    }

    /// Where versions above `after` may be, of those written before this call that are not above `upto`. `None`: anywhere.
    pub fn changed(&self, after: Timestamp, upto: Timestamp) -> Option<Changed> {
        let mut generations = self.generations.lock();
        let mut pending = self.pending.lock();
        if after < pending.opened_at?.max(pending.floor) {
            return None;
        }
        if pending.spans.oldest().is_some_and(|oldest| oldest <= upto) {
            let spans = std::mem::take(&mut pending.spans);
            drop(pending);
            seal(&mut generations, spans);
        }
        let later = generations.iter().filter(|spans| spans.newest > after);
        Some(Changed { after, generations: later.map(|spans| (spans.clone(), 0)).collect() })
    }

    pub(crate) fn note(&self, ops: &[BatchOp]) {
        let mut versions = ops
            .iter()
            .filter_map(|op| match op {
                BatchOp::Put { cf: Cf::Data, key, value } if has_suffix(key) => {
                    Some((op.row_key()?, version_timestamp(key), is_hidden(value)))
                }
                _ => None,
            })
            .peekable();
        let mut records = ops
            .iter()
            .filter_map(|op| match op {
                BatchOp::Put { cf: Cf::Txn, key, .. } if has_suffix(key) => Some(key),
                _ => None,
            })
            .peekable();
        if versions.peek().is_none() && records.peek().is_none() {
            return;
        }
        let mut pending = self.pending.lock();
        if !is_planted(PlantedBug::WriteFilterMissesRecords) {
            records.for_each(|key| self.filter.note(key, txn_timestamp(key)));
        }
        while let Some((first, at, is_part)) = versions.next() {
            // A part of a large transaction is sorted and has one timestamp. It is listed as one span.
            let mut last = first;
            while let Some((next, ..)) =
                versions.next_if(|next| is_part && next.2 && next.1 == at && next.0 > last)
            {
                last = next;
            }
            match is_part {
                true => pending.newest_part = pending.newest_part.max(at),
                false => self.filter.note(first, at),
            }
            pending.note(first, last, at);
        }
    }

    /// Versions at `at` are about to be written from the key `first` to `last`.
    pub(crate) fn note_span(&self, first: &[u8], last: &[u8], at: Timestamp) {
        let mut pending = self.pending.lock();
        pending.newest_part = pending.newest_part.max(at);
        pending.note(first, last, at);
    }

    /// Seals what is pending if it is much, and forgets the generations that lie below `threshold`.
    pub(crate) fn maintain(&self, threshold: Timestamp) {
        let mut generations = self.generations.lock();
        let outdated = generations.iter().take_while(|spans| spans.newest <= threshold).count();
        let forgotten = generations.drain(..outdated).map(|spans| spans.newest).max();
        let mut pending = self.pending.lock();
        pending.floor = pending.floor.max(forgotten.unwrap_or_default());
        if pending.spans.bytes() >= SEAL_BYTES {
            let spans = std::mem::take(&mut pending.spans);
            drop(pending);
            seal(&mut generations, spans);
        }
    }
}

impl Pending {
    fn note(&mut self, first: &[u8], last: &[u8], at: Timestamp) {
        self.newest = self.newest.max(at);
        if at > self.floor {
            self.spans.push(first, last, at);
        }
        if self.spans.bytes() > PENDING_BYTES_MAX {
            self.floor = self.floor.max(std::mem::take(&mut self.spans).newest());
        }
    }
}

fn seal(generations: &mut Vec<Arc<Spans>>, log: SpanLog) {
    let spans = log.expand();
    // Overlapping entries are joined. Beside the span of a load, each later write to one key would list that whole span.
    let mut keys: Vec<_> = spans.iter().collect();
    let wide: Vec<_> = keys.extract_if(.., |(first, last, _)| first != last).collect();
    for listed in [wide, keys].into_iter().filter(|listed| !listed.is_empty()) {
        let mut newer = Spans::sorted(listed, usize::MAX);
        // Every reload of the catalog seals a few keys. That must not merge the oldest generations each time.
        while let Some(at) = generations.iter().rposition(|own| own.has_wide == newer.has_wide)
            && generations[at].entries.len() <= 2 * newer.entries.len()
            && generations[at].entries.len() + newer.entries.len() <= SMALL_SPANS_MAX
        {
            let older = generations.remove(at);
            newer = Spans::sorted(older.iter().chain(newer.iter()).collect(), usize::MAX);
        }
        generations.push(Arc::new(newer));
    }
    let is_too_large = |all: &[Arc<Spans>]| {
        all.iter().map(|spans| spans.bytes()).sum::<usize>() > SEALED_BYTES_MAX
    };
    while generations.len() > GENERATIONS_MAX
        || (generations.len() > 1 && is_too_large(generations))
    {
        let both = generations[0].iter().chain(generations[1].iter()).collect();
        generations[1] = Arc::new(Spans::sorted(both, MERGED_SPANS_MAX));
        generations.remove(0);
    }
}

impl Changed {
    /// At most `count_max` disjoint spans of user keys in `span`, ascending, and the start of `span` for which they are complete.
    ///
    /// # Errors
    /// `Corruption` if a listed key is malformed.
    pub fn within(mut self, span: &Span, count_max: usize) -> StorageResult<(Vec<Span>, Span)> {
        let (mut from, mut found) = (span_bounds(span).0, Vec::<Span>::new());
        while let Some((first, last)) = self.next(&from) {
            let listed = Span::new(decode_key(first)?.0, decode_key(last)?.0.next());
            from = behind_versions(last);
            let Some(listed) = listed.intersect(span) else { break };
            if let Some(before) = found.last_mut().filter(|before| before.end >= listed.start) {
                before.end = listed.end;
            } else if found.len() < count_max {
                found.push(listed);
            } else {
                return Ok((found, Span::new(span.start.clone(), listed.start)));
            }
        }
        Ok((found, span.clone()))
    }

    /// The first and the last key of the span that begins first among those that end at or above `from`. `from` must not
    /// fall from one call to the next.
    pub(crate) fn next(&mut self, from: &[u8]) -> Option<(&[u8], &[u8])> {
        let after = self.after;
        let heads = self.generations.iter_mut().filter_map(|(spans, passed)| {
            if *passed == 0 {
                *passed = spans.entries.partition_point(|entry| spans.bounds(entry).1 < from);
            }
            let is_due = |entry: &Entry| entry.newest > after && spans.bounds(entry).1 >= from;
            *passed += spans.entries[*passed..].iter().take_while(|entry| !is_due(entry)).count();
            let spans: &Spans = spans;
            spans.entries.get(*passed).map(|entry| spans.bounds(entry))
        });
        heads.min()
    }
}

type Listed<'a> = (&'a [u8], &'a [u8], Timestamp);

impl Spans {
    fn with_capacity(count: usize, key_bytes: usize) -> Self {
        let (keys, entries) = (Vec::with_capacity(key_bytes), Vec::with_capacity(count));
        Self { keys, entries, ..Self::default() }
    }

    /// Sorts `listed`, joins the spans that overlap, and then the closest neighbours until `count_max` are left.
    fn sorted(mut listed: Vec<Listed<'_>>, count_max: usize) -> Self {
        // This sort merges the runs that are in order, as the keys of a commit are.
        listed.sort();
        listed.dedup_by(|next, kept| next.0 <= kept.1 && join(next, kept));
        if listed.len() > count_max {
            let mut closeness: Vec<usize> =
                listed.windows(2).map(|pair| shared_bits(pair[0].1, pair[1].0)).collect();
            let limit = *closeness.select_nth_unstable(count_max - 1).1;
            listed.dedup_by(|next, kept| shared_bits(kept.1, next.0) >= limit && join(next, kept));
        }
        let key_bytes = listed
            .iter()
            .map(|(first, last, _)| first.len() + if first == last { 0 } else { last.len() });
        let mut spans = Self::with_capacity(listed.len(), key_bytes.sum());
        listed.into_iter().for_each(|(first, last, newest)| spans.push(first, last, newest));
        spans
    }

    fn push(&mut self, first: &[u8], last: &[u8], newest: Timestamp) {
        let start = self.keys.len() as u32;
        self.keys.extend_from_slice(first);
        let middle = self.keys.len() as u32;
        if last != first {
            self.keys.extend_from_slice(last);
            self.has_wide = true;
        }
        self.entries.push(Entry { start, middle, end: self.keys.len() as u32, newest });
        self.newest = self.newest.max(newest);
    }

    fn bounds(&self, entry: &Entry) -> (&[u8], &[u8]) {
        let first = &self.keys[entry.start as usize..entry.middle as usize];
        let last = &self.keys[entry.middle as usize..entry.end as usize];
        (first, if last.is_empty() { first } else { last })
    }

    fn iter(&self) -> impl Iterator<Item = Listed<'_>> {
        self.entries.iter().map(|entry| {
            let (first, last) = self.bounds(entry);
            (first, last, entry.newest)
        })
    }

    fn bytes(&self) -> usize {
        self.keys.len() + self.entries.len() * size_of::<Entry>()
    }
}

/// Extends `kept` over `next`. Always true, for `dedup_by`.
fn join<'a>(next: &Listed<'a>, kept: &mut Listed<'a>) -> bool {
    *kept = (kept.0, kept.1.max(next.1), kept.2.max(next.2));
    true
}

fn shared_bits(a: &[u8], b: &[u8]) -> usize {
    let bytes = shared_bytes(a, b);
    8 * bytes + a.get(bytes).zip(b.get(bytes)).map_or(0, |(a, b)| (a ^ b).leading_zeros() as usize)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::keyspace::{encode_key, version_key};
    use crate::mvcc::encode_version;
    use core_domain::TxnId;

    fn write(index: &ChangeIndex, row: u32, at: u64) {
        let (key, value) = (
            version_key(&row.to_be_bytes(), Timestamp(at)).into(),
            encode_version(TxnId(1), None).into(),
        );
        index.note(&[BatchOp::Put { cf: Cf::Data, key, value }]);
    }

    fn lists(changed: &mut Changed, row: u32) -> bool {
        let key = encode_key(&row.to_be_bytes());
        changed.next(&key).is_some_and(|(first, _)| first <= key.as_slice())
    }

    #[test]
    fn a_key_is_unwritten_only_above_the_start_its_own_versions_and_every_part() {
        let index = ChangeIndex::default();
        let key = decode_key(&version_key(&1_u32.to_be_bytes(), Timestamp(1))).unwrap().0;
        let is_unwritten =
            |at| index.recent_writes().unwrap().is_unwritten_since(&key, Timestamp(at));
        assert!(index.recent_writes().is_none());
        index.start(Timestamp(50));
        assert_eq!([49, 50].map(is_unwritten), [false, true]);
        write(&index, 1, 70);
        write(&index, 1, 60);
        assert_eq!([69, 70].map(is_unwritten), [false, true]);
        index.note_span(b"y", b"z", Timestamp(90));
        assert_eq!([89, 90].map(is_unwritten), [false, true]);
    }

    #[test]
    fn a_record_is_lacking_only_if_its_transaction_is_new_and_it_was_not_written() {
        let (index, key) =
            (ChangeIndex::default(), |txn| crate::keyspace::txn_key(b"a", TxnId(txn)));
        let lacks = |txn| index.recent_writes().unwrap().lacks_record(&key(txn));
        index.start(Timestamp(50));
        assert_eq!([50, 51].map(lacks), [false, true]);
        index.note(&[BatchOp::Put { cf: Cf::Txn, key: key(51).into(), value: Vec::new().into() }]);
        assert_eq!([51, 52].map(lacks), [false, true]);
    }

    #[test]
    fn spans_of_user_keys_are_clipped_joined_and_paged() {
        let index = ChangeIndex::default();
        index.start(Timestamp(0));
        let key = |row: u32| core_domain::Key::from(&row.to_be_bytes()[..]);
        for (first, last) in [(1, 12), (20, 30), (25, 35), (40, 40), (48, 60), (70, 70)] {
            let [first, last] = [first, last].map(|row| encode_key(key(row).as_ref()));
            index.note_span(&first, &last, Timestamp(5));
            index.changed(Timestamp(0), Timestamp(5));
        }
        write(&index, 15, 4);
        let asked = Span::new(key(10), key(50));
        let within = |count_max| {
            index.changed(Timestamp(4), Timestamp(5)).unwrap().within(&asked, count_max).unwrap()
        };
        let upto = |first, last| Span::new(key(first), key(last).next());
        let all = [upto(10, 12), upto(20, 35), upto(40, 40), Span::new(key(48), key(50))];
        assert_eq!(within(9), (all.to_vec(), asked.clone()));
        assert_eq!(within(2), (all[..2].to_vec(), Span::new(key(10), key(40))));
    }

    #[test]
    fn a_write_into_a_loaded_span_lists_only_its_key() {
        let index = ChangeIndex::default();
        index.start(Timestamp(0));
        let [first, last] = [0u32, 100].map(|row| encode_key(&row.to_be_bytes()));
        index.note_span(&first, &last, Timestamp(1));
        for at in 2..10 {
            write(&index, 10 * at as u32, at);
            let mut changed = index.changed(Timestamp(at - 1), Timestamp(at)).unwrap();
            assert!(!lists(&mut changed, 5) && lists(&mut changed, 10 * at as u32));
            assert!(lists(&mut index.changed(Timestamp(0), Timestamp(at)).unwrap(), 5));
        }
    }

    #[test]
    fn nothing_is_known_of_the_time_before_the_start() {
        let index = ChangeIndex::default();
        assert!(index.changed(Timestamp(50), Timestamp(60)).is_none());
        index.start(Timestamp(50));
        assert!(index.changed(Timestamp(49), Timestamp(60)).is_none());
        assert!(index.changed(Timestamp(50), Timestamp(60)).is_some());
    }

    #[test]
    fn frequent_small_exports_leave_large_generations_alone() {
        let index = ChangeIndex::default();
        index.start(Timestamp(0));
        (0..10_000).for_each(|row| write(&index, 2 * row, 1));
        index.changed(Timestamp(0), Timestamp(1));
        let large = index.generations.lock()[0].clone();
        for at in 2..1000 {
            let row = 2 * at as u32 + 1;
            write(&index, row, at);
            let mut changed = index.changed(Timestamp(at - 1), Timestamp(at)).unwrap();
            assert_eq!(changed.generations.len(), 1);
            assert!(!lists(&mut changed, row - 2) && lists(&mut changed, row));
        }
        assert!(Arc::ptr_eq(&index.generations.lock()[0], &large));
    }

    #[test]
    fn merged_generations_stay_bounded_and_lose_no_key_while_the_newest_stay_exact() {
        let index = ChangeIndex::default();
        index.start(Timestamp(0));
        let row = |at: u64| (at as u32).wrapping_mul(2_654_435_761) & !1;
        const WRITES: u64 = 900_000;
        for at in 1..=WRITES {
            write(&index, row(at), at);
            if at % 40_000 == 0 {
                index.maintain(Timestamp(0));
            }
        }
        for (after, is_exact) in [(0, false), (WRITES - 1000, true)] {
            let mut changed = index.changed(Timestamp(after), Timestamp(WRITES)).unwrap();
            let mut rows: Vec<u32> = (after + 1..=WRITES).map(row).collect();
            rows.sort_unstable();
            rows.dedup();
            for row in rows {
                assert!(lists(&mut changed, row), "{row} after {after}");
                assert!(!is_exact || !lists(&mut changed, row + 1));
            }
        }
        assert!(
            index.generations.lock().iter().map(|spans| spans.bytes()).sum::<usize>()
                <= SEALED_BYTES_MAX
        );
        index.maintain(Timestamp(WRITES));
        assert!(index.changed(Timestamp(WRITES - 1), Timestamp(WRITES)).is_none());
    }
}
