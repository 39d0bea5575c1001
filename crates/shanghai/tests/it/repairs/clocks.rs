//! Processes with wrong clocks, and what a time that a user names means.

use crate::backups::{Folder, assert_has, run};
use crate::consistency::{ask, until};
use crate::{binary, file};
use core_domain::Timestamp;
use core_domain::time::machine_micros;
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::process::Command;
use std::time::Duration;
use testkit::simple_client::BlockingClient;
use testkit::{NodeProcess, output_of, overtime};

const HOUR: i64 = 3600;

/// The wall clock of one node's machine. `skewed_clock.c` shifts it for that process alone.
struct SkewedClock {
    dir: tempfile::TempDir,
    offset: File,
}

impl SkewedClock {
    /// A clock that is right.
    fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let mut cc = Command::new("cc");
        cc.args(["-shared", "-fPIC", "-o"]).arg(dir.path().join("clock.so"));
        output_of(cc.arg(file("crates/shanghai/tests/it/repairs/skewed_clock.c"))).unwrap();
        let clock = Self { offset: File::create(dir.path().join("offset")).unwrap(), dir };
        clock.set_seconds(0);
        clock
    }

    /// Puts it ahead of the true time, or behind. A running node sees that at once.
    fn set_seconds(&self, seconds: i64) {
        self.offset.write_all_at(&(seconds * 1000).to_ne_bytes(), 0).unwrap();
    }

    /// For [`NodeProcess::start_with`].
    fn launcher(&self) -> Vec<String> {
        let dir = self.dir.path().display();
        let preload = format!("LD_PRELOAD={dir}/clock.so");
        vec!["env".to_owned(), preload, format!("CLOCK_OFFSET_FILE={dir}/offset")]
    }

    /// Starts `node` with this clock, and does not wait for it.
    fn start(&self, node: &mut NodeProcess) {
        self.start_with(node, &[]);
    }

    fn start_with(&self, node: &mut NodeProcess, flags: &[&str]) {
        let launcher = self.launcher();
        node.start_with(&launcher.iter().map(String::as_str).collect::<Vec<_>>(), flags);
    }

    /// Kills a single node, and starts it again with its clock off by `seconds`.
    fn restart(&self, node: &mut NodeProcess, seconds: i64, flags: &[&str]) {
        node.kill9();
        self.set_seconds(seconds);
        self.start_with(node, flags);
        node.wait_ready();
    }
}

fn single(flags: &[&str]) -> (NodeProcess, SkewedClock) {
    let (mut node, clock) = (NodeProcess::new(binary(), Vec::new(), &[]), SkewedClock::new());
    clock.start_with(&mut node, flags);
    node.wait_ready();
    run(&node.server(), "CREATE TABLE t (id int PRIMARY KEY)");
    (node, clock)
}

/// The number that `sql` answers, and by how many seconds `micros` of it lies outside the true time of the query.
fn measure(node: &NodeProcess, sql: &str, micros: fn(i64) -> i64) -> (i64, f64) {
    let mut measured = None;
    overtime::blocking_until(|| {
        measured =
            BlockingClient::connect(&node.server(), overtime::LIMIT).ok().and_then(|mut client| {
                let before = machine_micros();
                let value: i64 = client.query(sql).ok()?.first()?.parse().ok()?;
                let error = micros(value) - micros(value).clamp(before, machine_micros());
                Some((value, error as f64 / 1e6))
            });
        measured.is_some()
    });
    measured.expect(sql)
}

/// A transaction's id is a timestamp of the oracle.
fn draw(node: &NodeProcess) -> (i64, f64) {
    measure(node, "SELECT txid_current()", |id| Timestamp(id.cast_unsigned()).micros())
}

fn shown_error(node: &NodeProcess, function: &str) -> f64 {
    measure(node, &format!("SELECT (extract(epoch FROM {function}) * 1000000)::int8"), |time| time)
        .1
}

/// Inserts the row `id`, notes the time on `noter`, and inserts the next row once the manual's bound has passed.
fn note_between(writer: &NodeProcess, noter: &NodeProcess, id: u32) -> String {
    let insert = |id| {
        let sql = format!("INSERT INTO t VALUES ({id}) ON CONFLICT DO NOTHING");
        until("the row is inserted", &writer.server(), &sql, |_| true);
    };
    insert(id);
    let noted = run(&noter.server(), "SELECT now()");
    std::thread::sleep(core_domain::CLOCK_OFFSET_MAX);
    insert(id + 1);
    noted
}

fn newest_row_at(node: &NodeProcess, time: &str) -> Result<String, String> {
    ask(&node.server(), &format!("SELECT max(id) FROM t AS OF SYSTEM TIME '{time}'")).0
}

fn newest_restored_row(node: &NodeProcess, folder: &Folder, time: &str) -> Result<String, String> {
    let restore =
        format!("RESTORE TABLE t FROM '{}' AS OF SYSTEM TIME '{time}' AS restored", folder.url);
    ask(
        &node.server(),
        &format!("DROP TABLE IF EXISTS restored\n{restore}\nSELECT max(id) FROM restored"),
    )
    .0
}

#[track_caller]
fn assert_means(node: &NodeProcess, folder: &Folder, time: &str, id: u32) {
    assert_eq!(newest_row_at(node, time), Ok(id.to_string()), "as of {time}");
    assert_eq!(newest_restored_row(node, folder, time), Ok(id.to_string()), "restored to {time}");
}

#[test]
fn named_times_hold_after_a_single_nodes_clock_was_ahead() {
    let ((mut node, clock), folder) = (single(&[]), Folder::new());
    folder.back_up(&node.server());
    let before = note_between(&node, &node, 10);
    clock.restart(&mut node, HOUR, &[]);
    let meanwhile = note_between(&node, &node, 20);
    clock.restart(&mut node, 0, &[]);
    let after = note_between(&node, &node, 30);
    assert_eq!(newest_row_at(&node, &after), Ok("30".to_owned()));
    assert!(draw(&node).1 > 3000.0 && node.metric("shanghai_timestamp_lead_seconds") > 3000.0);

    folder.back_up(&node.server());
    let listed = folder.run(&node.server(), "SHOW BACKUPS IN $url");
    let end = listed.lines().last().unwrap().split('|').nth(1).unwrap().to_owned();
    assert_eq!(run(&node.server(), &format!("SELECT '{end}' BETWEEN '{after}' AND now()")), "t");
    for (time, id) in [(&before, 10), (&meanwhile, 20), (&after, 30), (&end, 31)] {
        assert_means(&node, &folder, time, id);
    }
    assert_eq!(newest_row_at(&node, "-1ms"), Ok("31".to_owned()));
    // The backup carries what another cluster needs to find the time.
    assert_eq!(newest_restored_row(&crate::node(), &folder, &after), Ok("30".to_owned()));
}

#[test]
fn a_time_that_the_clock_has_shown_twice_is_refused() {
    let ((node, clock), folder) = (single(&[]), Folder::new());
    folder.back_up(&node.server());
    let noted = note_between(&node, &node, 10);
    let age = run(&node.server(), &format!("SELECT ceil(extract(epoch FROM now() - '{noted}'))"));
    // The node must come to show a time before the noted one, and draw a timestamp then.
    let mut seconds: i64 = age.parse().unwrap();
    overtime::blocking_until(|| {
        seconds += 2;
        clock.set_seconds(-seconds);
        overtime::blocking_until(|| shown_error(&node, "now()") < -seconds as f64 + 1.0);
        run(&node.server(), &format!("SELECT txid_current() > 0 AND clock_timestamp() < '{noted}'"))
            == "t"
    });
    until("the time comes again", &node.server(), &format!("SELECT now() > '{noted}'"), |is| {
        is == "t"
    });
    folder.back_up(&node.server());
    for answer in [newest_row_at(&node, &noted), newest_restored_row(&node, &folder, &noted)] {
        let refusal = answer.unwrap_err();
        assert_has(&refusal, &["22023", "has shown it twice"]);
        let first = refusal.split("its number: ").nth(1).unwrap().split(' ').next().unwrap();
        assert_means(&node, &folder, first, 10);
    }
}

#[test]
fn times_of_a_store_that_format_7_left_ahead_are_refused() {
    testkit::Network::new(1).inside(0, || {
        let mut node = crate::formats::unpack(&file("tests/data/format-7.tar.xz"));
        let (clock, folder) = (SkewedClock::new(), Folder::new());
        // In 2020, which is before the directory was written.
        clock.set_seconds(1_600_000_000 - machine_micros() / 1_000_000);
        clock.start(&mut node);
        node.wait_ready();
        run(&node.server(), "CREATE TABLE t (id int PRIMARY KEY)");
        folder.back_up(&node.server());
        let unknown = "2020-09-13 12:26:00+00";
        let known = note_between(&node, &node, 20);
        folder.back_up(&node.server());
        for answer in [newest_row_at(&node, unknown), newest_restored_row(&node, &folder, unknown)]
        {
            assert_has(&answer.unwrap_err(), &["22023", "a wrong clock"]);
        }
        assert_means(&node, &folder, &known, 20);
    });
}

#[test]
fn a_clock_that_jumps_ahead_cuts_no_retention_short() {
    let flags =
        ["-c", "backup_interval=1s", "-c", "backup_full_interval=1s", "-c", "backup_retention=1h"];
    let ((mut node, clock), folder) = (single(&flags), Folder::new());
    let server = node.server();
    let chains = || folder.run(&server, "SHOW BACKUPS IN $url").lines().count();
    let await_chains = |count| {
        overtime::blocking_until(|| chains() >= count);
        assert!(chains() >= count, "chains were deleted, or none is added");
    };
    folder.run(&server, "ALTER SYSTEM SET backup_destination = $url");
    await_chains(1);
    let noted = note_between(&node, &node, 10);
    await_chains(3);
    let before = chains();
    clock.restart(&mut node, 48 * HOUR, &flags);
    await_chains(before + 2);
    let threshold = || node.metric("shanghai_storage_gc_threshold_ms");
    let unmoved = threshold();
    overtime::blocking_until(|| {
        std::thread::sleep(Duration::from_millis(200));
        threshold() > unmoved
    });
    assert!(threshold() > unmoved, "garbage collection never runs");
    assert_means(&node, &folder, &noted, 10);
}
