use super::*;
use crate::engine::{Engine, WriteBatch};
use crate::keyspace::{encode_key, version_key};
use crate::mvcc::{Scan, encode_version, newest};
use crate::span_reader::SpanReader;
use crate::{CachedEngine, RocksEngine};
use core_domain::{Key, Span, Timestamp, TxnId};

fn key(n: u32) -> Key {
    Key::from([&b"one table"[..], &n.to_be_bytes()].concat())
}

fn groups(n: u32) -> Vec<u8> {
    encode_key(key(n).as_ref())
}

fn write(engine: &CachedEngine<RocksEngine>, n: u32, commit: u64, is_there: bool) {
    let mut batch = WriteBatch::new();
    let value = commit.to_be_bytes();
    let stored = encode_version(TxnId(commit), is_there.then_some(&value[..]));
    batch.put(Cf::Data, version_key(key(n).as_ref(), Timestamp(commit)), stored);
    engine.write(batch, false).unwrap();
}

fn open(dir: &tempfile::TempDir) -> CachedEngine<RocksEngine> {
    CachedEngine::open(dir.path())
}

type Rows = Vec<(Vec<u8>, Vec<u8>)>;

/// Up to `limit` rows, and how many versions the engine has stepped over for them.
fn read(
    engine: &dyn EngineReader,
    span: &Span,
    at: u64,
    reverse: bool,
    limit: usize,
) -> (Rows, u64) {
    let (spans, mut rows) = (std::slice::from_ref(span), Rows::new());
    let mut reader = SpanReader::new(engine, spans, Timestamp(at), reverse, &[], None);
    let take = |key: &[u8], value: &[u8]| {
        rows.push((key.to_vec(), value.to_vec()));
        rows.len() == limit
    };
    let last = reader.visit(span, take).unwrap();
    assert_eq!(last.map(|key| key.0.to_vec()), rows.get(limit - 1).map(|row| row.0.clone()));
    (rows, reader.finish().0)
}

#[test]
fn scans_of_hot_rows_stop_stepping_and_still_agree_with_the_engine() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(&dir);
    let mut state = 7u64;
    let mut random = |n: u32| {
        state =
            state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        ((state >> 33) % u64::from(n)) as u32
    };
    let mut without_steps = 0;
    for commit in 1..6000 {
        // New keys keep coming between the hot ones.
        let n = if random(30) == 0 { random(1000) } else { 10 * random(100) };
        write(&engine, n, commit, random(10) > 0);
        let (first, reverse, limit) = (random(600), random(2) == 0, 1 + random(200) as usize);
        let span = Span::new(key(first), key(first + 400));
        let at = commit.saturating_sub(u64::from(random(2) * random(500)));
        let (rows, steps) = read(&engine, &span, at, reverse, limit);
        let mut scan = Scan::new(&engine, &span, Timestamp(at), reverse);
        let expected = std::iter::from_fn(|| scan.next_row().unwrap()).take(limit);
        let expected: Rows =
            expected.map(|(key, row)| (key.0.to_vec(), row.value.unwrap().to_vec())).collect();
        assert_eq!(rows, expected, "after commit {commit}");
        without_steps += usize::from(steps == 0 && !rows.is_empty());
    }
    assert!(without_steps > 3000, "{without_steps}");
}

#[test]
fn a_hot_span_that_fills_with_deleted_rows_is_forgotten() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(&dir);
    let span = Span::new(key(0), key(10_000));
    (1..500).for_each(|commit| write(&engine, commit as u32 % 20, commit, true));
    let steps = || read(&engine, &span, 9000, false, 1000).1;
    assert_eq!(Vec::from_iter((0..=ADMIT_EVERY).map(|_| steps())).pop(), Some(0));
    (100..1000).for_each(|n| write(&engine, n, 600, false));
    steps();
    assert!(steps() > 900);
}

#[test]
fn ascending_inserts_find_their_keys_free_in_a_gap() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(&dir);
    let cache = engine.key_cache().unwrap();
    write(&engine, 500, 1, true);
    for n in 0..100 {
        assert_eq!(newest(&engine, &key(n)).unwrap(), None);
        write(&engine, n, 2, true);
        assert!(!cache.is_absent(&groups(n)));
        assert!(newest(&engine, &key(n)).unwrap().is_some());
    }
    assert!(cache.is_absent(&groups(100)) && cache.is_absent(&groups(499)));
    assert!(!cache.is_absent(&groups(500)) && !cache.is_absent(&groups(501)));
}

fn fill(cache: &KeyCache, meanwhile: impl Fn()) {
    let (start, end) = (groups(0), groups(1_000_000));
    for _ in 0..ADMIT_EVERY {
        let read = || {
            meanwhile();
            Ok(Some((end.as_slice().into(), Vec::new())))
        };
        cache.fill(&start..&end, false, read).unwrap();
    }
}

#[test]
fn a_fill_misses_no_write_beside_it() {
    let cache = KeyCache::default();
    let (first, second) = (groups(1), groups(2));
    let writing = cache.begin([&first[..]].into_iter());
    fill(&cache, || ());
    assert!(!cache.is_absent(&first));
    drop(writing);
    fill(&cache, || drop(cache.begin([&second[..]].into_iter())));
    assert!(!cache.is_absent(&second) && cache.is_absent(&groups(3)));
}

#[test]
fn a_span_that_outgrows_its_limit_is_forgotten() {
    let cache = KeyCache::default();
    fill(&cache, || ());
    let keys: Vec<Vec<u8>> = (0..=SPAN_KEYS_MAX as u32).map(groups).collect();
    cache.begin(keys[1..].iter().map(Vec::as_slice));
    assert!(cache.is_absent(&keys[0]) && cache.bytes() > SPAN_KEYS_MAX * KEY_BYTES);
    cache.begin(keys[..1].iter().map(Vec::as_slice));
    assert!(!cache.is_absent(&groups(900_000)));
    assert_eq!(cache.bytes(), 0);
}
