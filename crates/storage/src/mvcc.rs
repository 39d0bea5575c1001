//! Versions of a key, and reading them at a timestamp.
//!
//! ```text
//! time
//!  40 │       b=Y             read at 35:  a → 1   b → (deleted)   c → 9
//!  30 │             b=∅       read at 45:  a → 1   b → Y           c → 9
//!  20 │ a=1                   scan at 35, either direction: a=1, c=9
//!  10 │       b=X       c=9
//!     └──────────────────── keys
//! ```
//!
//! A version's key is `keyspace::version_key(user key, commit)`, newest first. Its value:
//!
//! ```text
//! byte 0      format version, 1
//! byte 1      0: deletion, 1: value
//! bytes 2..10 start timestamp of the writing transaction, BE (protocol.md, rule 4)
//! bytes 10..  the value; nothing after a deletion
//! ```
//!
//! Kinds 2 and 3 are hidden versions (`hidden.rs`): readers ask their [`Fates`] about them.
//!
//! What it does not do: intents, locks, waiting. Those belong to the leader's evaluation.

use crate::engine::{Cf, EngineIterator, EngineReader, IterOptions};
use crate::error::{StorageError, StorageResult};
use crate::hidden::{Fate, Fates, decode_hidden, is_hidden};
use crate::keyspace::{SUFFIX, append_key, encoded_len, span_bounds, version_timestamp};
use crate::lookup::{Ascending, is_gap, is_many};
use crate::row_cache::{ABSENT, Candidate, PREFETCHED_KEYS, RowCache, Ticket};
use crate::span_cache::{ABSENT_KEY_COST, Fill};
use bytes::Bytes;
use core_domain::{Key, Span, Timestamp, TxnId, Value};

pub use crate::scan::Scan;

const FORMAT: u8 = 1;
const DELETION: u8 = 0;
const VALUE: u8 = 1;
const HEADER: usize = 10;

/// One committed version.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Version {
    pub commit: Timestamp,
    pub start: TxnId,
    /// `None`: a deletion.
    pub value: Option<Value>,
}

/// A [`Version`] whose value still lies in the engine.
#[derive(Clone, Copy)]
pub(crate) struct StoredVersion<'v> {
    pub commit: Timestamp,
    pub start: TxnId,
    pub value: Option<&'v [u8]>,
}

impl Version {
    pub(crate) fn borrowed(&self) -> StoredVersion<'_> {
        StoredVersion { commit: self.commit, start: self.start, value: self.value.as_deref() }
    }
}

impl StoredVersion<'_> {
    pub fn copied(self) -> Version {
        Version {
            commit: self.commit,
            start: self.start,
            value: self.value.map(Bytes::copy_from_slice),
        }
    }
}

/// The bytes stored under a version's key.
pub fn encode_version(start: TxnId, value: Option<&[u8]>) -> Vec<u8> {
    let mut out = Vec::with_capacity(HEADER + value.map_or(0, <[u8]>::len));
    out.push(FORMAT);
    out.push(if value.is_some() { VALUE } else { DELETION });
    out.extend_from_slice(&start.0.to_be_bytes());
    out.extend_from_slice(value.unwrap_or_default());
    out
}

/// The reverse of [`encode_version`].
///
/// # Errors
/// `Corruption` if the bytes are not of a known format.
pub fn decode_version(commit: Timestamp, stored: &[u8]) -> StorageResult<Version> {
    parse_version(commit, stored).map(StoredVersion::copied)
}

#[inline]
fn parse_version(commit: Timestamp, stored: &[u8]) -> StorageResult<StoredVersion<'_>> {
    match stored {
        [FORMAT, kind @ (DELETION | VALUE), rest @ ..] if rest.len() >= 8 => {
            let (start, value) = rest.split_at(8);
            Ok(StoredVersion {
                commit,
                start: TxnId(u64::from_be_bytes(start.try_into().expect("eight bytes"))),
                value: (*kind == VALUE).then_some(value),
            })
        }
        _ => Err(StorageError::Corruption(format!(
            "unknown version format, first bytes {:?}",
            &stored[..stored.len().min(HEADER)]
        ))),
    }
}

/// The version under `commit` as a read at `at` sees it; `None`: it does not.
#[inline]
pub(crate) fn seen<'v>(
    fates: Option<&dyn Fates>,
    commit: Timestamp,
    stored: &'v [u8],
    at: Timestamp,
) -> StorageResult<Option<StoredVersion<'v>>> {
    if !is_hidden(stored) {
        return if commit <= at { parse_version(commit, stored).map(Some) } else { Ok(None) };
    }
    let (mark, value) = decode_hidden(stored)?;
    let commit = match fates.map_or(Fate::Unseen, |fates| fates.of(&mark)) {
        Fate::Own => commit,
        Fate::Committed(decided) if decided <= at => decided,
        Fate::Committed(_) | Fate::Unseen => return Ok(None),
    };
    Ok(Some(StoredVersion { commit, start: mark.start, value }))
}

/// The version under `commit`, if it is known for ever what became of it.
pub(crate) fn settled<'v>(
    fates: Option<&dyn Fates>,
    commit: Timestamp,
    stored: &'v [u8],
) -> StorageResult<Option<StoredVersion<'v>>> {
    if !is_hidden(stored) {
        return parse_version(commit, stored).map(Some);
    }
    let (mark, value) = decode_hidden(stored)?;
    let decided = fates.and_then(|fates| fates.committed(mark.start));
    Ok(decided.map(|commit| StoredVersion { commit, start: mark.start, value }))
}

/// Whether a version's stored bytes are those of a deletion.
pub(crate) fn is_deletion(stored: &[u8]) -> bool {
    stored.get(1) == Some(&DELETION)
}

/// Reads versions of single keys, from the moment of its creation or later.
pub struct PointReader<'a> {
    reader: &'a dyn EngineReader,
    cursor: PointCursor<'a>,
    target: Vec<u8>,
    fates: Option<&'a dyn Fates>,
    top: Timestamp,
    there_since: Option<Timestamp>,
    /// The last look at the engine passed over a version.
    passed: bool,
    cache_use: CacheUse,
    /// A statement's single key brings neighbors into the cache. The rows of a query do so only in a popular index.
    fills_neighbours: bool,
    /// Only one key will be read from the engine.
    is_single: bool,
    /// Taken before the cursor was made: through an older cursor an outdated version could be cached.
    ticket: Option<Ticket>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum CacheUse {
    None,
    /// Hits are used and nothing is added. The number counts the misses in a row, and many of them end its use.
    Read(usize),
    Fill,
}

enum PointCursor<'a> {
    /// Made when the cache of rows has no answer. Looks at the filters before each block.
    One(Option<Box<dyn EngineIterator + 'a>>),
    Many(Option<Ascending<'a>>),
}

impl<'a> PointReader<'a> {
    /// `count`: how many keys will be asked for, best in ascending order.
    pub fn new(reader: &'a dyn EngineReader, count: usize) -> Self {
        let cursor = match is_many(count) {
            true => PointCursor::Many(None),
            false => PointCursor::One(None),
        };
        Self {
            reader,
            cursor,
            target: Vec::new(),
            fates: None,
            top: Timestamp::ZERO,
            there_since: None,
            passed: false,
            cache_use: if is_many(count) { CacheUse::Read(0) } else { CacheUse::Fill },
            fills_neighbours: count == 1,
            is_single: count == 1,
            ticket: None,
        }
    }

    /// Uses the cache of rows for any number of keys. For queries, which tend to read the same rows again.
    pub fn cached(self) -> Self {
        Self { cache_use: CacheUse::Fill, fills_neighbours: false, ..self }
    }

    /// Adds nothing to the caches. For keys that are about to be written.
    pub fn without_fills(self) -> Self {
        Self { cache_use: CacheUse::Read(0), ..self }
    }

    /// Call it before reading `keys[at]`, if all `keys` are read in turn. Their lookups then wait for memory together.
    pub fn prefetch(&mut self, keys: &[Key], at: usize) {
        let is_due = at.is_multiple_of(PREFETCHED_KEYS) && at + 1 < keys.len();
        if is_due
            && self.cache_use != CacheUse::None
            && let Some(cache) = self.reader.row_cache()
        {
            cache.prefetch(keys[at..].iter().map(|key| {
                self.target.clear();
                append_key(&mut self.target, key.as_slice());
                cache.place(&self.target)
            }));
        }
    }

    /// Asks `fates` about hidden versions; without, none is seen.
    pub fn with(mut self, fates: Option<&'a dyn Fates>) -> Self {
        self.fates = fates;
        self
    }

    /// The highest timestamp under which the last read met a version, a hidden one included.
    pub fn top(&self) -> Timestamp {
        self.top
    }

    /// From when on, until the version that the last read found, the row is known to have been there
    /// without a gap. `None`: nobody has kept account.
    pub fn there_since(&self) -> Option<Timestamp> {
        self.there_since
    }

    /// The newest version of `key` committed at or before `at`, a deletion included.
    ///
    /// # Errors
    /// Of the disk, or `Corruption`.
    pub fn at(&mut self, key: &Key, at: Timestamp) -> StorageResult<Option<Version>> {
        self.target.clear();
        append_key(&mut self.target, key.as_ref());
        self.of_target(at)
    }

    /// The same for each of `keys`, which may come in any order. The row cache is asked first. The engine then gets the other keys
    /// in ascending order, in which its cursor steps to neighbors instead of seeking each.
    ///
    /// # Errors
    /// Of the disk, or `Corruption`.
    pub fn at_each(&mut self, keys: &[Key], at: Timestamp) -> StorageResult<Vec<Option<Version>>> {
        let mut found = vec![None; keys.len()];
        let mut missed: Vec<usize> = match self.row_cache().filter(|_| keys.len() > 1) {
            Some(cache) => self.take_cached(cache, keys, at, &mut found),
            None => (0..keys.len()).collect(),
        };
        missed.sort_unstable_by_key(|position| &keys[*position]);
        if !is_many(missed.len()) && matches!(self.cursor, PointCursor::Many(None)) {
            self.cursor = PointCursor::One(None);
        }
        self.is_single = missed.len() == 1;
        for position in missed {
            found[position] = self.at(&keys[position], at)?;
        }
        Ok(found)
    }

    /// Puts the versions that `cache` has into `found`, and returns the positions of the other keys.
    fn take_cached(
        &mut self,
        cache: &RowCache,
        keys: &[Key],
        at: Timestamp,
        found: &mut [Option<Version>],
    ) -> Vec<usize> {
        let (mut missed, buffer) = (Vec::new(), &mut self.target);
        for (first, keys) in (0_usize..).step_by(PREFETCHED_KEYS).zip(keys.chunks(PREFETCHED_KEYS))
        {
            buffer.clear();
            buffer.reserve(SUFFIX + keys.iter().map(|key| encoded_len(key.len())).sum::<usize>());
            let mut encoded = [(0, 0, (0, 0)); PREFETCHED_KEYS];
            for (key, own) in keys.iter().zip(&mut encoded) {
                let start = buffer.len();
                append_key(buffer, key.as_slice());
                *own = (start, buffer.len(), cache.place(&buffer[start..]));
            }
            let encoded = &encoded[..keys.len()];
            cache.prefetch(encoded.iter().map(|(_, _, place)| *place));
            for (position, &(start, end, place)) in (first..).zip(encoded) {
                match cache.get_at(place, &buffer[start..end]) {
                    Some((newest, _)) if newest.commit <= at => {
                        found[position] = (!is_absent(&newest)).then_some(newest);
                    }
                    Some(_) | None => missed.push(position),
                }
            }
        }
        missed
    }

    /// As [`at`](Self::at), for a key that is encoded already.
    pub(crate) fn of_groups(
        &mut self,
        groups: &[u8],
        at: Timestamp,
    ) -> StorageResult<Option<Version>> {
        self.target.clear();
        self.target.extend_from_slice(groups);
        self.of_target(at)
    }

    fn of_target(&mut self, at: Timestamp) -> StorageResult<Option<Version>> {
        self.there_since = None;
        match self.row_cache() {
            Some(cache) => self.at_through(cache, at),
            None => self.seek(at),
        }
    }

    /// `None` if this reader must not use it.
    fn row_cache(&self) -> Option<&'a RowCache> {
        self.reader.row_cache().filter(|_| self.cache_use != CacheUse::None && !self.has_own())
    }

    /// Of the row named by `target`.
    fn at_through(&mut self, cache: &RowCache, at: Timestamp) -> StorageResult<Option<Version>> {
        let place = cache.place(&self.target);
        if let Some((newest, there_since)) = cache.get_at(place, &self.target) {
            self.count_lookup(true);
            self.top = newest.commit;
            if newest.commit > at {
                return self.seek(at);
            }
            if is_absent(&newest) {
                return Ok(None);
            }
            self.there_since = Some(there_since);
            return Ok(Some(newest));
        }
        let spans = self.reader.span_cache();
        let mut listed = spans.and_then(|spans| spans.newest(&self.target));
        self.count_lookup(matches!(listed, Some(Some(_))));
        let is_final = |found: &Version| found.commit <= at && self.cache_use != CacheUse::Fill;
        if let Some(newest) = listed.take_if(|newest| newest.as_ref().is_none_or(is_final)) {
            self.top = newest.as_ref().map_or(Timestamp::ZERO, |newest| newest.commit);
            return Ok(newest);
        }
        if self.cache_use != CacheUse::Fill {
            return self.seek(at);
        }
        let is_first = self.ticket.is_none() && matches!(self.cursor, PointCursor::One(None));
        if is_first || (self.ticket.is_none() && matches!(self.cursor, PointCursor::Many(None))) {
            self.ticket =
                Some(if self.is_single { cache.ticket_for(place) } else { cache.ticket() });
            // What was read before the ticket may be outdated.
            listed = listed.and_then(|_| spans?.newest(&self.target));
        }
        let prefix = self.target.len();
        let newest = match listed.flatten() {
            Some(newest) => {
                (self.top, self.passed) = (newest.commit, false);
                Some(newest)
            }
            None => self.seek(Timestamp::MAX)?,
        };
        self.target.truncate(prefix);
        // Above what is kept lies nothing that may show later.
        if let (Some(newest), Some(ticket), false) = (&newest, &self.ticket, self.passed)
            && let Some(candidate) = Candidate::new(place, &self.target, newest.borrowed())
        {
            // Many keys do not evict rows: a large join would only churn the cache.
            let offered = cache.offer(ticket, candidate, is_first);
            if offered.invites_neighbours
                && ((self.fills_neighbours && is_first) || cache.is_popular(&self.target))
            {
                cache.fill_neighbours(self.reader, &self.target, self.fates)?;
            }
        }
        if let (None, Some(ticket), false, true) = (&newest, &self.ticket, self.passed, is_first) {
            cache.fill(ticket, &self.target, &ABSENT);
            if let Some(spans) = spans {
                spans.fill(self.reader, Fill::GapAt(&self.target), self.fates);
                spans.note_miss(ABSENT_KEY_COST);
            }
        }
        match newest {
            Some(newest) if newest.commit > at => self.seek(at),
            newest => Ok(newest),
        }
    }

    /// For many new or uncached keys, the cursor alone is quicker.
    fn count_lookup(&mut self, is_hit: bool) {
        if let CacheUse::Read(misses) = self.cache_use {
            self.cache_use = match misses + 1 {
                _ if is_hit => CacheUse::Read(0),
                misses if is_many(misses) => CacheUse::None,
                misses => CacheUse::Read(misses),
            };
        }
    }

    /// The newest version at or before `at` of the row named by `target`, asked of the engine.
    fn seek(&mut self, at: Timestamp) -> StorageResult<Option<Version>> {
        let prefix = self.target.len();
        self.top = Timestamp::ZERO;
        self.passed = false;
        let mut from = if self.has_own() { Timestamp::MAX } else { at };
        loop {
            self.target.truncate(prefix);
            self.target.extend_from_slice(&(!from.0).to_be_bytes());
            let found = match &mut self.cursor {
                PointCursor::Many(cursor) => cursor
                    .get_or_insert_with(|| Ascending::new(self.reader, Cf::Data))
                    .seek(&self.target)?,
                PointCursor::One(cursor) => {
                    let cursor = cursor.get_or_insert_with(|| {
                        let options = IterOptions { one_key: true, ..IterOptions::default() };
                        self.reader.iter(Cf::Data, options)
                    });
                    cursor.seek(&self.target);
                    if !cursor.valid() {
                        cursor.status()?;
                        return Ok(None);
                    }
                    Some((cursor.key(), cursor.value()))
                }
            };
            let Some((found, stored)) = found else { return Ok(None) };
            if found.len() != prefix + SUFFIX || found[..prefix] != self.target[..prefix] {
                return Ok(None);
            }
            let commit = version_timestamp(found);
            self.top = self.top.max(commit);
            let version = seen(self.fates, commit, stored, at)?.map(StoredVersion::copied);
            if version.is_some() || commit == Timestamp::ZERO {
                return Ok(version);
            }
            self.passed = true;
            from = commit.prev().min(at);
        }
    }

    fn has_own(&self) -> bool {
        self.fates.is_some_and(|fates| fates.has_own())
    }

    /// The newest version of `key`, a deletion included.
    ///
    /// # Errors
    /// Of the disk, or `Corruption`.
    pub fn newest(&mut self, key: &Key) -> StorageResult<Option<Version>> {
        self.at(key, Timestamp::MAX)
    }
}

/// Whether an entry of the row cache stands for a key without any version.
fn is_absent(cached: &Version) -> bool {
    cached.commit == ABSENT.commit && cached.value.is_none()
}

/// Whether no key of `span` has any version, hidden ones and deletions included.
///
/// # Errors
/// Of the disk.
pub fn has_no_versions(reader: &dyn EngineReader, span: &Span) -> StorageResult<bool> {
    let (lower, upper) = span_bounds(span);
    is_gap(reader, lower, upper)
}

/// The newest version of `key` committed at or before `at`, a deletion included.
///
/// # Errors
/// Of the disk, or `Corruption`.
pub fn read_at(
    reader: &dyn EngineReader,
    key: &Key,
    at: Timestamp,
) -> StorageResult<Option<Version>> {
    PointReader::new(reader, 1).at(key, at)
}

/// The newest version of `key`, a deletion included.
///
/// # Errors
/// Of the disk, or `Corruption`.
pub fn newest(reader: &dyn EngineReader, key: &Key) -> StorageResult<Option<Version>> {
    PointReader::new(reader, 1).newest(key)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::{Engine, WriteBatch};
    use crate::keyspace::version_key;
    use crate::{CachedEngine, CrashEngine};
    use std::collections::BTreeMap;

    fn key(text: &str) -> Key {
        Key::from(text.as_bytes())
    }

    fn put(engine: &dyn Engine, user_key: &[u8], commit: u64, value: Option<&[u8]>) {
        let mut batch = WriteBatch::new();
        let stored = encode_version(TxnId(commit - 1), value);
        batch.put(Cf::Data, version_key(user_key, Timestamp(commit)), stored);
        engine.write(batch, false).unwrap();
    }

    fn both(test: impl Fn(&dyn Engine)) {
        test(&CrashEngine::new());
        test(&CachedEngine::new(CrashEngine::new()));
        let dir = tempfile::tempdir().unwrap();
        test(&CachedEngine::open(dir.path()));
    }

    fn rows(engine: &dyn Engine, span: &Span, at: u64, reverse: bool) -> Vec<(Vec<u8>, Vec<u8>)> {
        let mut scan = Scan::new(engine, span, Timestamp(at), reverse);
        let mut out = Vec::new();
        while let Some((key, version)) = scan.next_row().unwrap() {
            out.push((key.as_slice().to_vec(), version.value.unwrap().to_vec()));
        }
        let mut visited = Vec::new();
        let take = |key: &[u8], value: &[u8]| {
            visited.push((key.to_vec(), value.to_vec()));
            false
        };
        assert_eq!(Scan::new(engine, span, Timestamp(at), reverse).visit(take).unwrap(), None);
        assert_eq!(visited, out);
        out
    }

    #[test]
    fn version_values_have_their_documented_bytes() {
        assert_eq!(encode_version(TxnId(0x0102), None), [1, 0, 0, 0, 0, 0, 0, 0, 1, 2]);
        assert_eq!(
            encode_version(TxnId(0x0102), Some(b"xy")),
            [1, 1, 0, 0, 0, 0, 0, 0, 1, 2, b'x', b'y']
        );
        assert!(decode_version(Timestamp(1), &[2, 0, 0, 0, 0, 0, 0, 0, 1, 2]).is_err());
    }

    #[test]
    fn the_picture_at_the_top_of_this_file_is_true() {
        both(|engine| {
            put(engine, b"b", 10, Some(b"X"));
            put(engine, b"c", 10, Some(b"9"));
            put(engine, b"a", 20, Some(b"1"));
            put(engine, b"b", 30, None);
            put(engine, b"b", 40, Some(b"Y"));
            let value = |k: &str, at: u64| {
                let version = read_at(engine, &key(k), Timestamp(at)).unwrap();
                version.and_then(|v| v.value).map(|v| v.to_vec())
            };
            assert_eq!(value("a", 35), Some(b"1".to_vec()));
            assert_eq!(value("a", 19), None);
            assert_eq!(value("b", 35), None);
            assert_eq!(value("b", 29), Some(b"X".to_vec()));
            assert_eq!(value("b", 40), Some(b"Y".to_vec()));
            assert_eq!(value("bb", 50), None);
            let newest = newest(engine, &key("b")).unwrap().unwrap();
            assert_eq!((newest.commit, newest.start), (Timestamp(40), TxnId(39)));
            for reverse in [false, true] {
                let mut expected =
                    vec![(b"a".to_vec(), b"1".to_vec()), (b"c".to_vec(), b"9".to_vec())];
                if reverse {
                    expected.reverse();
                }
                assert_eq!(rows(engine, &Span::all(), 35, reverse), expected);
            }
        });
    }

    /// Many keys, prefixes of each other, with few and with many versions, against a model.
    #[test]
    fn scans_agree_with_a_model_in_both_directions() {
        both(|engine| {
            let mut model: BTreeMap<Vec<u8>, BTreeMap<u64, Option<Vec<u8>>>> = BTreeMap::new();
            let mut state = 7u64;
            let mut random = |n: u64| {
                state = state.wrapping_mul(6364136223846793005).wrapping_add(1442695040888963407);
                (state >> 33) % n
            };
            for commit in 1..1500 {
                let user_key = match random(3) {
                    0 => b"hot".to_vec(),
                    1 => vec![b'h'; random(20) as usize],
                    _ => random(50).to_be_bytes()[4..].to_vec(),
                };
                let value = (random(4) > 0).then(|| commit.to_string().into_bytes());
                put(engine, &user_key, commit + 1, value.as_deref());
                model.entry(user_key).or_default().insert(commit + 1, value);
            }
            for at in [0, 1, 2, 10, 400, 777, 1499, 1500, u64::MAX] {
                for (from, to) in [("", ""), ("h", "hot"), ("hhhh", ""), ("", "hhh"), ("x", "")] {
                    let span = Span::new(key(from), key(to));
                    let mut expected: Vec<_> = model
                        .iter()
                        .filter(|(k, _)| span.contains(&Key::from(k.as_slice())))
                        .filter_map(|(k, versions)| {
                            let (_, value) = versions.range(..=at).next_back()?;
                            Some((k.clone(), value.clone()?))
                        })
                        .collect();
                    assert_eq!(rows(engine, &span, at, false), expected, "{from}..{to} at {at}");
                    expected.reverse();
                    assert_eq!(rows(engine, &span, at, true), expected, "{from}..{to} at {at}");
                }
            }
        });
    }

    /// The later rounds meet cached rows, cached absences and rows that are too new.
    #[test]
    fn keys_in_any_order_have_the_versions_of_single_reads() {
        both(|engine| {
            let name = |n: u64| key(&format!("row {:03}", n * 37 % 101));
            for n in (0..101).filter(|n| n % 5 != 0) {
                put(engine, name(n).as_slice(), 10, Some(&n.to_be_bytes()[..]));
                if n % 3 == 0 {
                    put(engine, name(n).as_slice(), 20, (n % 2 == 0).then_some(&b"new"[..]));
                }
            }
            let uncached = engine.snapshot();
            for (count, at) in [(0, 30), (1, 30), (7, 30), (40, 15), (120, 30), (120, 15), (120, 5)]
            {
                let (keys, at) = ((0..count).map(name).collect::<Vec<_>>(), Timestamp(at));
                let expected: Vec<_> =
                    keys.iter().map(|key| read_at(&*uncached, key, at).unwrap()).collect();
                let found = PointReader::new(engine, keys.len()).cached().at_each(&keys, at);
                assert_eq!(found.unwrap(), expected, "{count} keys at {at}");
            }
        });
    }

    #[test]
    fn any_version_between_two_keys_is_noticed() {
        both(|engine| {
            put(engine, b"c", 10, None);
            let is_unused = |first, last| {
                has_no_versions(engine, &Span::new(key(first), key(last).next())).unwrap()
            };
            assert!(is_unused("a", "bz") && is_unused("ca", "d"));
            assert!(!is_unused("a", "c") && !is_unused("c", "d") && !is_unused("c", "c"));
        });
    }

    #[test]
    fn a_snapshot_is_pinned_to_its_moment() {
        both(|engine| {
            put(engine, b"a", 10, Some(b"old"));
            let snapshot = engine.snapshot();
            put(engine, b"a", 20, Some(b"new"));
            assert_eq!(newest(&*snapshot, &key("a")).unwrap().unwrap().commit, Timestamp(10));
            assert_eq!(newest(engine, &key("a")).unwrap().unwrap().commit, Timestamp(20));
        });
    }
}
