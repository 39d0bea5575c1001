use super::*;
use crate::engine::{Cf, Engine, WriteBatch};
use crate::hidden::{Fate, Mark, encode_hidden};
use crate::keyspace::{encode_key, version_key};
use crate::mvcc::{PointReader, Scan, encode_version, newest};
use crate::span_reader::SpanReader;
use crate::{CachedEngine, CrashEngine};
use core_domain::limits::Limit;
use core_domain::{Key, LockMode, Span, TableId, TxnId};

/// A thousand in each index.
fn key(n: u32) -> Key {
    let index = Key::index_prefix(TableId::new(1, 1), 255 + n / 1000);
    Key::from([index.as_slice(), &n.to_be_bytes()].concat())
}

fn groups(n: u32) -> Vec<u8> {
    encode_key(key(n).as_ref())
}

fn version(n: u32, commit: u64, value: Option<&[u8]>) -> WriteBatch {
    let mut batch = WriteBatch::new();
    let stored = encode_version(TxnId(commit), value);
    batch.put(Cf::Data, version_key(key(n).as_ref(), Timestamp(commit)), stored);
    batch
}

fn write(engine: &dyn Engine, n: u32, commit: u64, is_there: bool) {
    engine.write(version(n, commit, is_there.then_some(&commit.to_be_bytes())), false).unwrap();
}

struct Dice(u64);

impl Dice {
    fn below(&mut self, n: u32) -> u32 {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695);
        ((self.0 >> 33) % u64::from(n)) as u32
    }
}

/// The large transactions that began before this have committed. Their versions lie at their start timestamps.
struct CommittedBefore(u64);

impl Fates for CommittedBefore {
    fn of(&self, mark: &Mark) -> Fate {
        self.committed(mark.start).map_or(Fate::Unseen, Fate::Committed)
    }

    fn committed(&self, start: TxnId) -> Option<Timestamp> {
        (start.0 < self.0).then_some(Timestamp(start.0 + 1))
    }
}

type Rows = Vec<(Vec<u8>, Vec<u8>)>;

struct Read<'a> {
    spans: Vec<Span>,
    at: u64,
    reverse: bool,
    limit: usize,
    fates: Option<&'a dyn Fates>,
}

impl Read<'_> {
    fn of(keys: Range<u32>, at: u64) -> Self {
        let spans = vec![Span::new(key(keys.start), key(keys.end))];
        Self { spans, at, reverse: false, limit: usize::MAX, fates: None }
    }

    /// Its rows, and how many versions the engine has stepped over for them.
    fn cached(&self, engine: &dyn EngineReader) -> (Rows, u64) {
        let (at, mut rows) = (Timestamp(self.at), Rows::new());
        let mut reader = SpanReader::new(engine, &self.spans, at, self.reverse, &[], self.fates);
        for span in &self.spans {
            let take = |key: &[u8], value: &[u8]| {
                rows.push((key.to_vec(), value.to_vec()));
                rows.len() == self.limit
            };
            if let Some(last) = reader.visit(span, take).unwrap() {
                assert_eq!(last.as_slice(), rows[self.limit - 1].0);
                break;
            }
        }
        (rows, reader.finish().0)
    }

    fn uncached(&self, engine: &dyn EngineReader) -> Rows {
        let rows = self.spans.iter().flat_map(|span| {
            let mut scan =
                Scan::new(engine, span, Timestamp(self.at), self.reverse).with(self.fates);
            std::iter::from_fn(move || scan.next_row().unwrap())
        });
        rows.take(self.limit)
            .map(|(key, row)| (key.as_slice().to_vec(), row.value.unwrap().into()))
            .collect()
    }
}

/// Writes of every kind, between reads of every kind. Returns how many reads of 3,000 needed no cursor.
fn compare_with_the_engine(engine: &CachedEngine<impl Engine>, bytes_max: usize) -> usize {
    let (mut dice, mut hits) = (Dice(7), 0);
    for now in (100..).step_by(4).take(3000) {
        // New keys keep coming between the hot ones.
        let n = if dice.below(30) == 0 { dice.below(2000) } else { 800 + 2 * dice.below(200) };
        let value = vec![now as u8; [0, 8, 8, 40, 300, 3000][dice.below(6) as usize]];
        let mut batch = WriteBatch::new();
        match dice.below(200) {
            0 => batch.delete_range(Cf::Data, groups(n), groups(n + dice.below(100))),
            1..=3 => {
                let mark = Mark { start: TxnId(now), sequence: 0, mode: LockMode::Exclusive };
                let stored = encode_hidden(mark, Some(&value));
                batch.put(Cf::Data, version_key(key(n).as_ref(), Timestamp(now)), stored);
            }
            4..=6 => (n..n + 60).for_each(|n| batch.append(version(n, now, None))),
            7..=9 => (n..n + 300).for_each(|n| batch.append(version(n, now, Some(b"many")))),
            // As a snapshot of a range does, it writes a version below newer ones.
            10..=19 => batch = version(n, now - 2 - 4 * u64::from(dice.below(20)), Some(&value)),
            20..=79 => batch = version(n, now, None),
            _ => batch = version(n, now, Some(&value)),
        }
        engine.write(batch, false).unwrap();
        assert!(engine.span_cache().unwrap().bytes() <= bytes_max);

        let (mut first, reverse) = (700 + dice.below(400), dice.below(2) == 0);
        let mut next_span = |_| {
            let start = first + dice.below(20);
            first = start + 1 + dice.below(60);
            Span::new(key(start), key(first))
        };
        let mut spans: Vec<Span> = (0..=now % 3).map(&mut next_span).collect();
        if reverse {
            spans.reverse();
        }
        let at = now - u64::from(dice.below(4) / 3 * dice.below(100));
        let fates = CommittedBefore(now - 20);
        let limit = 1 + dice.below(100) as usize;
        let read = Read { spans, at, reverse, limit, fates: Some(&fates) };
        let (rows, steps) = read.cached(engine);
        assert_eq!(rows, read.uncached(engine.inner()), "at {at}, after {now}");
        hits += usize::from(steps == 0 && !rows.is_empty());

        let point = |reader| {
            let mut reader = PointReader::new(reader, 2).with(read.fates);
            reader.at(&key(first), Timestamp(at)).unwrap()
        };
        assert_eq!(point(engine), point(engine.inner()), "at {at}, after {now}");
    }
    hits
}

#[test]
fn reads_through_the_cache_are_those_of_the_engine() {
    let dir = tempfile::tempdir().unwrap();
    let hits = compare_with_the_engine(&CachedEngine::open(dir.path()), usize::MAX);
    assert!(hits > 1500, "{hits}");
}

#[test]
fn so_are_those_through_small_pages_that_do_not_fit() {
    Limit::CachePageKeys.shrink();
    let engine = CachedEngine::with_row_cache(CrashEngine::new(), 400 << 10);
    let hits = compare_with_the_engine(&engine, 100 << 10);
    assert!(hits > 20, "{hits}");
}

#[test]
fn the_head_of_a_queue_is_found_without_steps_and_takes_little_memory() {
    let engine = CachedEngine::new(CrashEngine::new());
    (0..300).for_each(|n| write(&engine, n, 1, true));
    let mut misses = 0;
    for n in 0..690 {
        let now = u64::from(n) + 2;
        write(&engine, n, now, false);
        write(&engine, n + 300, now, true);
        let (rows, steps) = Read { limit: 1, ..Read::of(0..999, now) }.cached(&engine);
        assert_eq!(rows[0].0, key(n + 1).as_slice());
        misses += usize::from(steps > 0);
    }
    assert!(misses < 30, "{misses}");
    assert!(engine.span_cache().unwrap().bytes() < 20 << 10);
    assert_eq!(Read::of(0..999, 1).cached(&engine).0.len(), 300);
}

#[test]
fn ascending_inserts_find_their_keys_free_in_a_gap() {
    let engine = CachedEngine::new(CrashEngine::new());
    let cache = engine.span_cache().unwrap();
    write(&engine, 900, 1, true);
    for n in 0..800 {
        assert_eq!(newest(&engine, &key(n)).unwrap(), None);
        write(&engine, n, 2, true);
        assert!(newest(&engine, &key(n)).unwrap().is_some());
    }
    assert_eq!([800, 899].map(|n| cache.newest(&groups(n))), [Some(None), Some(None)]);
    assert_eq!([0, 900, 901].map(|n| cache.newest(&groups(n))), [None, None, None]);
}

#[test]
fn rows_that_are_too_long_for_a_page_get_none() {
    let engine = CachedEngine::new(CrashEngine::new());
    (0..50).for_each(|n| engine.write(version(n, 1, Some(&[0; 5000])), false).unwrap());
    for reverse in [false, true].repeat(50) {
        assert_eq!(Read { reverse, ..Read::of(0..50, 1) }.cached(&engine).0.len(), 50);
    }
    assert_eq!(engine.span_cache().unwrap().bytes(), 0);
}

/// A fill from key 0 whose cursor finds nothing.
fn fill_beside(cache: &SpanCache, meanwhile: impl FnOnce()) {
    cache.note_miss(1);
    let read = |_, gap: Range<&[u8]>| {
        meanwhile();
        (Some(Page::new(gap)), 0)
    };
    assert!(cache.fill_by(Fill::From(&groups(0)), read));
}

#[test]
fn no_reader_misses_a_write_beside_a_fill() {
    let cache = SpanCache::new(1 << 20);
    let [slow, quick] = [1, 2].map(|n| version(n, 10, Some(b"row")));
    let commit = |n| cache.newest(&groups(n)).map(|newest| newest.map(|own| own.commit.0));
    let is_hit = |at| {
        matches!(cache.first_page(&groups(0)..&groups(9), false, Timestamp(at)), Lookup::Hit(_))
    };
    let writing = cache.begin(slow.ops());
    fill_beside(&cache, || cache.begin(quick.ops()).succeed());
    assert_eq!([1, 2, 3].map(commit), [None, Some(Some(10)), Some(None)]);
    assert_eq!([9, 10].map(is_hit), [true, false]);
    writing.succeed();
    assert_eq!((commit(1), is_hit(10)), (Some(Some(10)), true));
}

#[test]
fn a_failed_write_drops_its_pages_and_ends_a_fill() {
    let (cache, batch) = (SpanCache::new(1 << 20), version(1, 10, Some(b"row")));
    fill_beside(&cache, || drop(cache.begin(batch.ops())));
    assert_eq!(cache.bytes(), 0);
    fill_beside(&cache, || ());
    assert_eq!(cache.newest(&groups(1)), Some(None));
    drop(cache.begin(batch.ops()));
    assert_eq!((cache.newest(&groups(1)), cache.bytes()), (None, 0));
}

/// Each commit moves one row, so every snapshot has the same number.
#[test]
fn readers_on_other_threads_see_whole_commits() {
    let dir = tempfile::tempdir().unwrap();
    let inner = crate::RocksEngine::open(dir.path(), &crate::RocksOptions::default()).unwrap();
    let (engine, applied) = (CachedEngine::with_row_cache(inner, 100 << 10), AtomicU64::new(1));
    let mut rows: Vec<u32> = (0..300).map(|row| 3 * row).collect();
    rows.iter().for_each(|n| write(&engine, *n, 1, true));
    std::thread::scope(|scope| {
        let writer = scope.spawn(|| {
            let mut dice = Dice(1);
            for now in 2..5000 {
                let row = &mut rows[dice.below(300) as usize];
                let mut batch = version(*row, now, None);
                *row = *row / 3 * 3 + (*row + 1) % 3;
                batch.append(version(*row, now, Some(b"moved")));
                engine.write(batch, false).unwrap();
                applied.store(now, Ordering::Release);
                std::thread::yield_now();
            }
        });
        for reverse in [false, true].into_iter().cycle() {
            let read = Read { reverse, ..Read::of(0..999, applied.load(Ordering::Acquire)) };
            assert_eq!(read.cached(&engine).0.len(), 300, "at {}", read.at);
            if writer.is_finished() {
                break;
            }
        }
    });
}
