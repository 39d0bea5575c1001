//! The engine with encryption keys.

use encryption::{Keyring, Keys};
use std::path::Path;
use storage::{Cf, Engine, EngineReader, RocksEngine, RocksOptions, WriteBatch, file_keys};

fn keyring(keys: &[u8]) -> Keyring {
    Vec::from_iter(keys.iter().map(|key| format!("{key:02x}").repeat(32)))
        .join("\n")
        .parse()
        .unwrap()
}

fn open(dir: &Path, keys: &Keys) -> RocksEngine {
    RocksEngine::open(
        dir,
        &RocksOptions {
            keys: Some(keys.clone()),
            wal_bytes_max: 1 << 20,
            ..RocksOptions::default()
        },
    )
    .unwrap()
}

fn put(engine: &RocksEngine, number: u8, length: usize) {
    let mut batch = WriteBatch::new();
    batch.put(Cf::Lock, vec![number], vec![number; length]);
    engine.write(batch, true).unwrap();
}

/// Opens a copy of the files, as after a crash. The engine must not be compacting.
fn assert_recovers(dir: &Path, keys: &Keys, count: u8) {
    let copy = tempfile::tempdir().unwrap();
    for entry in std::fs::read_dir(dir).unwrap().map(Result::unwrap) {
        std::fs::copy(entry.path(), copy.path().join(entry.file_name())).ok();
    }
    let engine = open(copy.path(), keys);
    (0..count).for_each(|number| {
        assert_eq!(engine.get(Cf::Lock, &[number]).unwrap().unwrap()[0], number)
    });
}

#[test]
fn a_recycled_log_is_replayed_up_to_its_new_end() {
    let (dir, keys) = (tempfile::tempdir().unwrap(), Keys::new(keyring(&[1])));
    let engine = open(dir.path(), &keys);
    for number in 0..2 {
        put(&engine, number, 200_000);
        engine.flush().unwrap();
        assert_recovers(dir.path(), &keys, number + 1);
    }
    put(&engine, 2, 10);
    let logs =
        file_keys(dir.path()).unwrap().into_iter().filter(|file| file.name.ends_with(".log"));
    assert!(logs.max_by_key(|file| file.name.clone()).unwrap().bytes > 200_000);
    assert_recovers(dir.path(), &keys, 3);
}

#[test]
fn a_rotation_reaches_every_level_and_the_spare_logs() {
    let (dir, keys) = (tempfile::tempdir().unwrap(), Keys::default());
    let engine = open(dir.path(), &keys);
    for number in 0..10 {
        put(&engine, number, 50_000);
        engine.flush().unwrap();
    }
    for ring in [keyring(&[1]), keyring(&[2, 1])] {
        keys.replace(ring);
        for steps in std::iter::from_fn(|| engine.plan_rotation().unwrap()).take(200) {
            // A step fails while a compaction has its file.
            steps.iter().for_each(|step| drop(engine.rewrite(step)));
            std::thread::sleep(std::time::Duration::from_millis(50));
        }
    }
    drop(engine);
    assert!(file_keys(dir.path()).unwrap().iter().all(|file| file.key == keyring(&[2]).active()));
    assert_recovers(dir.path(), &Keys::new(keyring(&[2])), 10);
}

#[test]
fn a_damaged_header_is_damage_and_the_store_can_be_replaced() {
    let (dir, keys) = (tempfile::tempdir().unwrap(), Keys::new(keyring(&[1])));
    let engine = open(dir.path(), &keys);
    let mut batch = WriteBatch::new();
    batch.put(Cf::Raft, vec![1], vec![1; 100_000]);
    batch.put(Cf::Local, "name", "kept");
    engine.write(batch, true).unwrap();
    engine.close();
    drop(engine);
    let tables =
        file_keys(dir.path()).unwrap().into_iter().filter(|file| file.name.ends_with(".sst"));
    let path = dir.path().join(tables.max_by_key(|file| file.bytes).unwrap().name);
    let mut bytes = std::fs::read(&path).unwrap();
    bytes[10] ^= 1;
    std::fs::write(path, bytes).unwrap();
    let engine = open(dir.path(), &keys);
    assert!(engine.get(Cf::Raft, &[1]).is_err() && engine.is_damaged());
    engine.replace(&WriteBatch::new()).unwrap();
    assert_eq!(engine.get(Cf::Local, b"name").unwrap().unwrap(), "kept");
    assert!(engine.plan_rotation().unwrap().is_none());
}

#[test]
fn zeros_that_a_power_failure_leaves_after_the_logs_are_ignored() {
    let (dir, keys) = (tempfile::tempdir().unwrap(), Keys::new(keyring(&[1])));
    for number in 0..20 {
        put(&open(dir.path(), &keys), number, 10);
        for file in
            file_keys(dir.path()).unwrap().into_iter().filter(|file| !file.name.ends_with(".sst"))
        {
            let opened = std::fs::File::options().write(true).open(dir.path().join(file.name));
            opened.unwrap().set_len(file.bytes + 5000 * u64::from(number)).unwrap();
        }
    }
    assert_recovers(dir.path(), &keys, 20);
}
