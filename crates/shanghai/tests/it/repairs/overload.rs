//! Busy is not broken: statements wait for slow leaders, and an overloaded node queues its work and keeps its leaderships.

use crate::binary;
use crate::consistency::{ask, has_three_replicas, until};
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{scope, sleep};
use std::time::{Duration, Instant};
use testkit::disk::{AMPLE_BYTES, Disk};
use testkit::simple_client::BlockingClient;
use testkit::{NodeProcess, Server, overtime, psql};

/// Longer than the two seconds of `unavailable_timeout`.
const STALL: Duration = Duration::from_secs(3);
const TIMED_OUT: &str = "ERROR 57014: canceling statement due to statement timeout";
const CANCELLED: &str = "ERROR 57014: canceling statement due to user request";

fn new_nodes() -> Vec<NodeProcess> {
    // A split would hold an election.
    let new = |_| NodeProcess::new(binary(), Vec::new(), &["--set", "range_requests_max=0"]);
    (0..3).map(new).collect()
}

/// Starts a cluster with the table `t`.
fn start(nodes: &mut [NodeProcess]) {
    NodeProcess::start_together(nodes);
    nodes.iter_mut().for_each(NodeProcess::wait_ready);
    let create =
        "CREATE TABLE IF NOT EXISTS t (id uuid PRIMARY KEY DEFAULT gen_random_uuid(), body text)";
    until("the table exists", &nodes[0].server(), create, |_| true);
    has_three_replicas(&nodes[0].server());
}

fn connect(server: &Server) -> BlockingClient {
    BlockingClient::connect(server, 2 * overtime::LIMIT).unwrap()
}

/// A session that does not wait for admission.
fn operator(server: &Server) -> BlockingClient {
    let mut session = connect(server);
    assert_eq!(session.query("SET admission_control = off").unwrap(), ["SET"]);
    session
}

fn eventually(what: &str, mut is_so: impl FnMut() -> bool) {
    let deadline = Instant::now() + overtime::LIMIT;
    while !is_so() {
        assert!(Instant::now() < deadline, "never: {what}");
        sleep(Duration::from_millis(10));
    }
}

/// Ends the load also when the test panics.
struct Stop<'a>(&'a AtomicBool);

impl Drop for Stop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// Has each session repeat `sql` while `meanwhile` runs. Returns the lines of all answers.
fn under_load(sessions: Vec<BlockingClient>, sql: &str, meanwhile: impl FnOnce()) -> Vec<String> {
    let is_over = &AtomicBool::new(false);
    scope(|scope| {
        let repeat = |mut session: BlockingClient| {
            scope.spawn(move || {
                let mut lines = Vec::new();
                while !is_over.load(Ordering::Relaxed) {
                    lines.extend(session.query(sql).unwrap());
                }
                lines
            })
        };
        let stop = Stop(is_over);
        let clients: Vec<_> = sessions.into_iter().map(repeat).collect();
        meanwhile();
        drop(stop);
        clients.into_iter().flat_map(|client| client.join().unwrap()).collect()
    })
}

fn sessions_on_each(nodes: &[NodeProcess], count: usize) -> Vec<BlockingClient> {
    nodes.iter().flat_map(|node| (0..count).map(|_| connect(&node.server()))).collect()
}

/// Every INSERT that runs beside `fault` succeeds, and is stored once.
fn assert_inserts_only_wait(nodes: &[NodeProcess], fault: impl FnOnce()) {
    let (server, count) = (nodes[0].server(), "SELECT count(*) FROM t");
    let lines = under_load(sessions_on_each(nodes, 4), "INSERT INTO t (body) VALUES ('x')", || {
        until("the load runs", &server, count, |rows| rows != "0");
        fault();
    });
    let errors: Vec<_> = lines.iter().filter(|line| *line != "INSERT 0 1").collect();
    assert!(errors.is_empty(), "{errors:#?}");
    assert_eq!(ask(&server, count).0, Ok(lines.len().to_string()));
}

#[test]
fn inserts_wait_while_the_whole_machine_stands_still() {
    let mut nodes = new_nodes();
    start(&mut nodes);
    assert_inserts_only_wait(&nodes, || {
        for first in 0..2 {
            nodes.iter().for_each(NodeProcess::pause);
            sleep(STALL);
            for node in nodes.iter().cycle().skip(first).take(3) {
                node.resume();
                sleep(Duration::from_millis(200));
            }
            sleep(Duration::from_secs(1));
        }
    });
}

#[test]
fn inserts_wait_while_every_disk_is_slow() {
    let mut nodes = new_nodes();
    let mount = |node: &NodeProcess| Disk::mount(&node.data_dir(), AMPLE_BYTES);
    let mut disks: Vec<Disk> = nodes.iter().map(mount).collect();
    start(&mut nodes);
    assert_inserts_only_wait(&nodes, || {
        disks.iter_mut().for_each(Disk::hang);
        sleep(2 * STALL);
        disks.iter_mut().for_each(Disk::recover);
    });
}

#[test]
fn writes_slow_down_behind_compactions_and_wait_for_their_leader() {
    let mut nodes = new_nodes();
    start(&mut nodes);
    let server = nodes[0].server();
    // One file in level 0 is too many then, and every node has flushed at its start.
    psql(&server, "ALTER SYSTEM SET write_throttle_threshold = 0.01");
    let rate = |node: &NodeProcess| node.metric("shanghai_write_throttle_bytes_per_second");
    eventually("writes are slowed", || nodes.iter().all(|node| rate(node) == 262_144.0));
    // At that rate, the next write is due after 11.4 seconds: later than a call or a commit times out.
    psql(&server, &format!("INSERT INTO t (body) VALUES ({})", crate::incompressible(3_000_000)));
    let insert = "INSERT INTO t (body) VALUES ('small')";
    scope(|scope| {
        for mut session in sessions_on_each(&nodes, 1) {
            scope.spawn(move || assert_eq!(session.query(insert).unwrap(), ["INSERT 0 1"]));
        }
        assert!(ask(&server, "SELECT count(*) FROM t").0.is_ok());
    });
    let waited =
        nodes.iter().map(|node| node.metric("shanghai_write_throttle_wait_duration_seconds_count"));
    assert!(waited.sum::<f64>() >= 4.0);
    assert_eq!(ask(&server, "SELECT count(*) FROM t").0.as_deref(), Ok("4"));
}

#[test]
fn a_commit_that_is_slowed_down_can_be_cancelled_and_times_out() {
    let node = crate::node();
    let server = node.server();
    psql(&server, "CREATE TABLE t (body text)");
    psql(&server, "ALTER SYSTEM SET write_throttle_threshold = 0.01");
    let rate = || node.metric("shanghai_write_throttle_bytes_per_second");
    eventually("writes are slowed", || rate() > 0.0);
    let (mut session, mut other) = (connect(&server), connect(&server));
    let pid = session.query("SELECT pg_backend_pid()").unwrap().remove(0);
    let large = format!("INSERT INTO t VALUES ({})", crate::incompressible(3_000_000));
    let small = "INSERT INTO t VALUES ('x')";
    assert_eq!(session.query(&large).unwrap(), ["INSERT 0 1"]);
    let began = Instant::now();
    other.query("SET statement_timeout = 500").unwrap();
    assert_eq!(other.query(small).unwrap(), [TIMED_OUT]);
    scope(|scope| {
        let inserting = scope.spawn(|| session.query(small).unwrap());
        let waits = format!(
            "SELECT pg_cancel_backend(pid) FROM pg_stat_activity \
             WHERE pid = {pid} AND state = 'active' AND query = $${small}$$"
        );
        until("it is cancelled", &server, &waits, |cancelled| cancelled == "t");
        assert_eq!(inserting.join().unwrap(), [CANCELLED], "after {:?}", began.elapsed());
    });
    psql(&server, "ALTER SYSTEM RESET write_throttle_threshold");
    eventually("writes are not slowed", || rate() == 0.0);
    assert_eq!(session.query(small).unwrap(), ["INSERT 0 1"]);
    assert_eq!(ask(&server, "SELECT count(*) FROM t").0.as_deref(), Ok("2"));
}

#[test]
fn a_queued_statement_shows_itself_can_be_ended_and_is_not_kept_out_by_waiting_ones() {
    let node = crate::node();
    let server = node.server();
    psql(&server, "CREATE TABLE t (id int PRIMARY KEY, n int); INSERT INTO t VALUES (1, 0)");
    let (mut operator, mut holder) = (operator(&server), connect(&server));
    let (mut victim, mut impatient) = (connect(&server), connect(&server));
    let pid = victim.query("SELECT pg_backend_pid()").unwrap().remove(0);
    impatient.query("SET statement_timeout = 1").unwrap();
    holder.query("BEGIN; UPDATE t SET n = 1").unwrap();
    let cores = std::thread::available_parallelism().unwrap().get();
    let sessions = |count| sessions_on_each(std::slice::from_ref(&node), count);
    let (load, waiters) = (sessions((50 * cores).min(400)), sessions(40));
    let busy = "SELECT sum(g) FROM generate_series(1, 20000) g";
    let lines = under_load(load, busy, || {
        scope(|scope| {
            for mut waiter in waiters {
                let sql = "SELECT pg_sleep(0.1); UPDATE t SET n = n + 1";
                scope.spawn(move || {
                    assert_eq!(waiter.query(sql).unwrap().pop().unwrap(), "UPDATE 1")
                });
            }
            let mut holder = holder;
            let blocked = "SELECT count(*) FROM pg_stat_activity WHERE wait_event_type = 'Lock'";
            eventually("all wait for the row", || operator.query(blocked).unwrap()[0] == "40");
            // An empty query can only be ended while it waits for admission.
            eventually("a wait times out", || impatient.query("").unwrap() == [TIMED_OUT]);
            let cancel = format!(
                "SELECT pg_cancel_backend(pid) FROM pg_stat_activity \
                 WHERE pid = {pid} AND state = 'active' AND wait_event = 'Admission'"
            );
            under_load(vec![operator], &cancel, || {
                eventually("a wait is cancelled", || victim.query("").unwrap() == [CANCELLED]);
            });
            assert_eq!(holder.query("COMMIT").unwrap(), ["COMMIT"]);
        });
    });
    assert!(lines.iter().all(|line| line == "200010000" || line == "SELECT 1"), "{lines:?}");
    assert_eq!(ask(&server, "SELECT n FROM t").0.as_deref(), Ok("41"));
    assert!(node.metric("shanghai_admission_wait_duration_seconds_count{priority=\"new\"}") > 0.0);
}

/// Elections that were no transfers for the sake of balance.
fn unplanned_elections(nodes: &[NodeProcess]) -> f64 {
    let of_node = |node: &NodeProcess| {
        let log = node.log();
        let planned =
            |line: &&str| line.contains("transferred leadership") && !line.contains("is slow");
        node.metric("shanghai_elections_total") - log.lines().filter(planned).count() as f64
    };
    nodes.iter().map(of_node).sum()
}

/// No node is suspected or loses a leadership while `load` runs.
fn assert_stays_healthy(nodes: &[NodeProcess], load: impl FnOnce()) {
    // A transfer is counted and logged at different moments, and the first ranges of a new cluster may still be electing.
    let mut before = f64::NAN;
    eventually("the elections have settled", || {
        sleep(Duration::from_millis(500));
        let now = unplanned_elections(nodes);
        std::mem::replace(&mut before, now) == now
    });
    let logged: Vec<usize> = nodes.iter().map(|node| node.log().len()).collect();
    load();
    eventually("there was no election", || unplanned_elections(nodes) <= before);
    for (node, from) in nodes.iter().zip(logged) {
        let log = &node.log()[from..];
        assert!(!log.contains("a probe fails") && !log.contains("a node is down"), "{log}");
    }
}

#[test]
fn an_overloaded_cluster_refuses_nothing_holds_no_election_and_finishes_its_jobs() {
    let mut nodes = new_nodes();
    start(&mut nodes);
    let server = nodes[0].server();
    psql(&server, "INSERT INTO t (body) SELECT g FROM generate_series(1, 500) g");
    psql(&server, "CREATE TABLE log (id uuid PRIMARY KEY DEFAULT gen_random_uuid(), n int)");
    psql(&server, "ALTER SYSTEM SET online_schema_change_min_size = 0");
    let backups = tempfile::tempdir().unwrap();
    let jobs = [
        format!("BACKUP INTO 'file://{}'", backups.path().display()),
        "CREATE INDEX CONCURRENTLY ON t (body)".to_owned(),
    ];
    let sql = "BEGIN; INSERT INTO log (n) VALUES (1); SELECT body FROM t LIMIT 1; COMMIT";
    let sessions = sessions_on_each(&nodes, 60);
    assert_stays_healthy(&nodes, || {
        let lines = under_load(sessions, sql, || {
            scope(|scope| {
                for (node, job) in nodes.iter().zip(&jobs) {
                    let server = node.server();
                    scope.spawn(move || psql(&server, job));
                }
                sleep(2 * STALL);
            });
        });
        let errors: Vec<_> = lines.iter().filter(|line| line.starts_with("ERROR")).collect();
        assert!(errors.is_empty() && !lines.is_empty(), "{errors:#?}");
    });
}

#[test]
fn hundreds_of_long_statements_do_not_cost_a_node_its_leaderships() {
    let mut nodes = new_nodes();
    start(&mut nodes);
    // It computes for minutes, and never waits.
    let endless = "SELECT repeat('a', 200000) LIKE '%' || repeat('a_', 50000) || 'b'";
    // With 70 each, three unoptimised nodes on two slow cores can miss their heartbeats.
    let mut sessions = sessions_on_each(&nodes, if crate::soak() { 70 } else { 20 });
    for session in &mut sessions {
        assert_eq!(session.query("SET statement_timeout = '5s'").unwrap(), ["SET"]);
    }
    assert_stays_healthy(&nodes, || {
        let lines = under_load(sessions, endless, || {
            sleep(STALL);
            psql(&nodes[0].server(), "INSERT INTO t (body) VALUES ('x')");
        });
        assert!(lines.iter().all(|line| line == TIMED_OUT), "{lines:?}");
    });
}
