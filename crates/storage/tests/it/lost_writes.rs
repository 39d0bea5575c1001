//! The engine notices a write-ahead log that has lost synced writes.

use std::fs;
use std::path::{Path, PathBuf};
use storage::{
    Cf, Engine, EngineReader, LogLoss, LossKind, RocksEngine, RocksOptions, StorageError,
    WriteBatch,
};

fn options() -> RocksOptions {
    RocksOptions { wal_bytes_max: 8 << 20, ..RocksOptions::default() }
}

fn put(engine: &RocksEngine, n: u32, bytes: usize) {
    let mut batch = WriteBatch::new();
    batch.put(Cf::Local, n.to_be_bytes().to_vec(), vec![7; bytes]);
    // Both ways to sync.
    engine.write(batch, n.is_multiple_of(2)).unwrap();
    if !n.is_multiple_of(2) {
        engine.sync_wal().unwrap();
    }
}

/// A directory whose only log holds `count` synced writes of `bytes` each, and that log.
fn written(count: u32, bytes: usize) -> (tempfile::TempDir, PathBuf) {
    let dir = tempfile::tempdir().unwrap();
    let engine = RocksEngine::open(dir.path(), &options()).unwrap();
    (0..count).for_each(|n| put(&engine, n, bytes));
    drop(engine);
    let log = logs(dir.path()).pop().unwrap();
    (dir, log)
}

fn logs(dir: &Path) -> Vec<PathBuf> {
    let files = fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    let mut logs: Vec<_> = files.filter(|file| file.extension() == Some("log".as_ref())).collect();
    logs.sort();
    logs
}

/// What an open would report. Changes nothing if there is a loss.
fn loss_in(dir: &Path) -> Option<LogLoss> {
    let mut found = None;
    let opened = RocksEngine::open_with(dir, &options(), |loss, _| {
        found = Some(loss.clone());
        Err(StorageError::Io("declined".into()))
    });
    assert_eq!(opened.is_ok(), found.is_none(), "{:?}", opened.err());
    found
}

#[test]
fn damage_anywhere_before_the_end_is_reported_until_the_file_is_put_back() {
    let (dir, log) = written(200, 500);
    let whole = fs::read(&log).unwrap();
    for at in (0..whole.len() - 1000).step_by(whole.len() / 7) {
        let mut flipped = whole.clone();
        flipped[at] ^= 4;
        let mut zeroed = whole.clone();
        zeroed[at..at + 512].fill(0);
        for damaged in [flipped, zeroed, whole[..at].to_vec()] {
            fs::write(&log, damaged).unwrap();
            let loss = loss_in(dir.path()).unwrap_or_else(|| panic!("unnoticed at byte {at}"));
            assert_eq!((loss.kind, loss.files), (LossKind::Damaged, vec![log.clone()]), "at {at}");
        }
    }
    fs::remove_file(&log).unwrap();
    let loss = loss_in(dir.path()).unwrap();
    assert_eq!((loss.kind, loss.files), (LossKind::Missing, vec![log.clone()]));
    fs::write(&log, whole).unwrap();
    let engine = RocksEngine::open(dir.path(), &options()).unwrap();
    assert!(engine.get(Cf::Local, &199u32.to_be_bytes()).unwrap().is_some());
}

#[test]
fn an_accepted_loss_is_reported_once_and_its_batch_is_kept() {
    let (dir, log) = written(50, 100);
    fs::remove_file(log).unwrap();
    let accept = |_: &LogLoss, _: &dyn EngineReader| {
        let mut batch = WriteBatch::new();
        batch.put(Cf::Local, "accepted", "yes");
        Ok::<_, StorageError>(batch)
    };
    drop(RocksEngine::open_with(dir.path(), &options(), accept).unwrap());
    let engine = RocksEngine::open(dir.path(), &options()).unwrap();
    assert!(engine.get(Cf::Local, b"accepted").unwrap().is_some());
}

#[test]
fn a_torn_end_is_told_from_damage_in_a_large_last_write() {
    let (dir, log) = written(2, 100_000);
    let whole = fs::read(&log).unwrap();
    fs::write(&log, &whole[..whole.len() - 50_000]).unwrap();
    assert_eq!(loss_in(dir.path()).unwrap().kind, LossKind::Damaged);
    fs::write(&log, &whole[..whole.len() - 5]).unwrap();
    assert_eq!(loss_in(dir.path()).unwrap().kind, LossKind::TornEnd);
    // The beginning of a record that was never synced.
    fs::write(&log, [&whole[..], &whole[..30]].concat()).unwrap();
    assert_eq!(loss_in(dir.path()), None);
}

#[test]
fn a_gap_between_intact_records_is_reported_and_nothing_beyond_it_is_kept() {
    // With its number, each write fills one of the log's blocks, and RocksDB skips a block of zeros.
    let (_measured, log) = written(0, 0);
    let opening = fs::metadata(log).unwrap().len() as usize;
    let (_measured, log) = written(1, 20_000);
    let overhead = fs::metadata(log).unwrap().len() as usize - opening - 20_000;
    const BLOCK: usize = 32 << 10;
    let dir = tempfile::tempdir().unwrap();
    let engine = RocksEngine::open(dir.path(), &options()).unwrap();
    put(&engine, 0, BLOCK - overhead - opening);
    (1..4).for_each(|n| put(&engine, 2 * n, BLOCK - overhead));
    drop(engine);
    let log = logs(dir.path()).pop().unwrap();
    let mut bytes = fs::read(&log).unwrap();
    assert_eq!(bytes.len(), 4 * BLOCK);
    bytes[BLOCK..2 * BLOCK].fill(0);
    fs::write(&log, bytes).unwrap();
    assert_eq!(loss_in(dir.path()).unwrap().kind, LossKind::Damaged);
    let accept = |_: &LogLoss, _: &dyn EngineReader| Ok::<_, StorageError>(WriteBatch::new());
    let engine = RocksEngine::open_with(dir.path(), &options(), accept).unwrap();
    assert_eq!(engine.get(Cf::Local, &6u32.to_be_bytes()).unwrap(), None);
    drop(engine);
    assert_eq!(loss_in(dir.path()), None);
}

#[test]
fn recycled_logs_raise_no_alarm_and_a_closed_store_needs_no_log() {
    let dir = tempfile::tempdir().unwrap();
    for round in 0..2 {
        let engine = RocksEngine::open(dir.path(), &options()).unwrap();
        for n in (0..5).rev() {
            engine.flush().unwrap();
            (0..=n).for_each(|key| put(&engine, key, 50_000));
        }
        if round == 1 {
            engine.close();
            put(&engine, 99, 10);
        }
    }
    logs(dir.path()).into_iter().for_each(|log| fs::remove_file(log).unwrap());
    let engine = RocksEngine::open(dir.path(), &options()).unwrap();
    assert!(engine.get(Cf::Local, &99u32.to_be_bytes()).unwrap().is_some());
}
