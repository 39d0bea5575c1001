//! The disk fails the n-th write, sync or rename of a real process. The process must end, and every commit that it has
//! acknowledged must be there after a restart. `shim.c` injects the failure.

use crate::{binary, file};
use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};
use storage::{Cf, Engine, EngineReader, RocksEngine, RocksOptions, StorageResult, WriteBatch};
use testkit::simple_client::BlockingClient;
use testkit::{NodeProcess, output_of, overtime, psql};

const INJECTED: &str = "injected a failed";
const EX_IOERR: i32 = 74;
/// Makes this program the writer of [`no_synced_batch_is_lost`], in the directory that it names.
const WRITER_DIRECTORY: &str = "FAILED_WRITES_DIRECTORY";
const WRITER_BATCHES: u32 = 400;

struct Shim(tempfile::TempDir);

impl Shim {
    fn compile() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let mut cc = Command::new("cc");
        cc.args(["-shared", "-fPIC", "-o"]).arg(dir.path().join("shim.so"));
        output_of(cc.arg(file("crates/shanghai/tests/it/failed_writes/shim.c"))).unwrap();
        Self(dir)
    }

    /// The arguments of `env` for a process whose call number `at` fails.
    fn variables(&self, call: &str, path: &str, spares: &str, at: u32) -> [String; 5] {
        [
            format!("LD_PRELOAD={}", self.0.path().join("shim.so").display()),
            format!("FAIL_CALL={call}"),
            format!("FAIL_PATH={path}"),
            format!("FAIL_SPARES={spares}"),
            format!("FAIL_AT={at}"),
        ]
    }
}

/// With so little memory, the writer causes many flushes, compactions and new log files.
fn open(dir: &Path) -> StorageResult<RocksEngine> {
    let options = RocksOptions { memtable_bytes_max: 8 << 20, ..RocksOptions::default() };
    RocksEngine::open(dir, &options)
}

fn put(cf: Cf, key: String, bytes: usize) -> WriteBatch {
    let mut batch = WriteBatch::new();
    batch.put(cf, key, vec![7; bytes]);
    batch
}

/// Prints the number of each batch once it is durable. Like a careless caller, it goes on after errors.
fn write_batches(dir: &Path) {
    let engine = open(dir).unwrap();
    std::thread::scope(|scope| {
        let committer = scope.spawn(|| {
            for number in 0..WRITER_BATCHES {
                let (batch, is_synced) = (put(Cf::Local, number.to_string(), 100), number % 2 == 0);
                let written = engine.write(batch, is_synced);
                if written.and_then(|()| if is_synced { Ok(()) } else { engine.sync_wal() }).is_ok()
                {
                    println!("\ndurable {number}");
                }
            }
        });
        // Larger than the log's buffer, so that these writes reach the disk on their own.
        for round in 0.. {
            let _ = engine.write(put(Cf::Lock, "filler".into(), 1100 << 10), false);
            if round % 4 == 3 {
                let _ = engine.flush().and_then(|()| engine.compact(Cf::Lock, b"a", b"z"));
            }
            if round >= 16 && committer.is_finished() {
                break;
            }
        }
    });
}

/// Runs the writer in a process of its own, once for each of `calls`.
fn assert_engine_stops(call: &str, path: &str, calls: impl Iterator<Item = u32>, shim: &Shim) {
    let mut injected = 0;
    for at in calls {
        let dir = tempfile::tempdir().unwrap();
        let engine_dir = dir.path().join("engine");
        let mut writer = Command::new("env");
        writer.args(shim.variables(call, path, "", at)).arg(std::env::current_exe().unwrap());
        writer.args(["--exact", "failed_writes::no_synced_batch_is_lost", "--nocapture"]);
        let output = writer.env(WRITER_DIRECTORY, &engine_dir).output().unwrap();
        let (printed, log) =
            (String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
        let durable: Vec<&str> =
            printed.lines().filter_map(|line| line.strip_prefix("durable ")).collect();
        let case = format!("{call} {at} of {path:?}: {}\n{log}", output.status);
        if log.contains(INJECTED) {
            injected += 1;
            let failed_to_open = durable.is_empty() && log.contains("Input/output error");
            assert!(output.status.code() == Some(EX_IOERR) || failed_to_open, "{case}");
        }
        let engine = open(&engine_dir).unwrap_or_else(|error| panic!("{error}: {case}"));
        for number in durable {
            assert!(
                engine.get(Cf::Local, number.as_bytes()).unwrap().is_some(),
                "{number}: {case}"
            );
        }
    }
    assert!(injected > 0, "no {call} of {path:?} was made");
}

#[test]
fn no_synced_batch_is_lost() {
    if let Some(dir) = std::env::var_os(WRITER_DIRECTORY) {
        return write_batches(dir.as_ref());
    }
    let (shim, step) = (Shim::compile(), if crate::soak() { 1 } else { 3 });
    for (call, path, last) in [
        ("write", ".log", 90),
        ("write", ".sst", 24),
        ("write", "MANIFEST", 36),
        ("write", "SYNCED", 9),
        ("sync", "", 90),
        ("sync", ".sst", 24),
        ("rename", "", 18),
    ] {
        assert_engine_stops(call, path, (1..=last).step_by(step), &shim);
    }
}

/// Inserts rows from `next` on, one commit each, until the node has ended.
fn insert_until_the_end(node: &mut NodeProcess, next: &mut u32, acknowledged: &mut BTreeSet<u32>) {
    let (deadline, mut client) = (Instant::now() + overtime::LIMIT, None);
    while node.is_running() {
        assert!(Instant::now() < deadline, "the node goes on:\n{}", node.log_tail());
        let Some(connected) = &mut client else {
            std::thread::sleep(Duration::from_millis(20));
            client = BlockingClient::connect(&node.server(), overtime::LIMIT).ok();
            continue;
        };
        *next += 1;
        match connected.query(&format!("INSERT INTO t VALUES ({next})")) {
            Ok(answer) if answer == ["INSERT 0 1"] => drop(acknowledged.insert(*next)),
            Ok(_) | Err(_) => client = None,
        }
    }
}

#[test]
fn a_node_ends_and_keeps_every_acknowledged_commit() {
    let (shim, mut node) = (Shim::compile(), NodeProcess::new(binary(), Vec::new(), &[]));
    let start_failing = |node: &mut NodeProcess, call, path, spares, at| {
        let variables = shim.variables(call, path, spares, at);
        let launcher: Vec<&str> =
            ["env"].into_iter().chain(variables.iter().map(String::as_str)).collect();
        // The garbage collector then has a new threshold to write in each round.
        node.start_with(&launcher, &["--gc-retention", "1s"]);
    };
    for call in ["write", "sync", "rename"] {
        start_failing(&mut node, call, "FORMAT", "", 1);
        assert_eq!(node.wait_for_exit(overtime::LIMIT).code(), Some(EX_IOERR), "{call}");
    }
    node.start();
    node.wait_ready();
    psql(&node.server(), "CREATE TABLE t (id int PRIMARY KEY)");
    node.kill9();

    let (mut next, mut acknowledged) = (0, BTreeSet::new());
    for (call, path, spares, at) in [
        ("write", ".log", "raft-log", 5),
        ("sync", ".log", "raft-log", 6),
        ("write", ".log", "", 60),
        ("sync", ".log", "", 70),
        ("write", "SYNCED", "", 80),
        ("sync", "SYNCED", "", 3),
        ("write", ".sst", "", 1),
        ("sync", "MANIFEST", "", 1),
        ("rename", "", "", 1),
    ] {
        let logged = node.log().len();
        start_failing(&mut node, call, path, spares, at);
        insert_until_the_end(&mut node, &mut next, &mut acknowledged);
        let (status, log) = (node.wait_for_exit(overtime::LIMIT), node.log().split_off(logged));
        let (_, after) = log.split_once(INJECTED).unwrap_or_else(|| panic!("{status}: {log}"));
        assert!(!status.success() && after.contains("Input/output error"), "{status}: {log}");
    }
    node.start();
    node.wait_ready();
    let rows = psql(&node.server(), "SELECT id FROM t");
    let stored: BTreeSet<u32> = rows.lines().map(|id| id.parse().unwrap()).collect();
    assert!(acknowledged.len() > 50, "{}", acknowledged.len());
    assert_eq!(acknowledged.difference(&stored).count(), 0);
}
