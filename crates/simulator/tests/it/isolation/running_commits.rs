//! Locks that lapse after COMMIT has begun: during a deferred trigger, or while the commit request is on
//! its way to the leader.
//!
//! A transaction on A takes a lock and writes a row to a log. One on B takes a conflicting lock and counts
//! the log's rows. If the first commits at all, it must do so before the second gets the lock, so the second
//! must count its row.

use super::cluster::{A, B, C, Cluster, Fault, Rival};
use super::numbered;
use simulator::script::{Pending, Site, apply, sleep, until};
use simulator::simulated_cluster;
use std::time::Duration;
use testkit::session::Answer;

/// The lock of the first transaction and that of the second. `#` stands for the pair's number.
const LOCKS: [(&str, &str); 7] = [
    ("LOCK t#", "LOCK t#"),
    ("LOCK t# IN SHARE MODE", "UPDATE t# SET n = 1"),
    ("SELECT 1", "LOCK log# IN SHARE MODE"),
    ("SELECT count(*) FROM t#", "TRUNCATE t#"),
    ("SELECT * FROM t# FOR UPDATE", "UPDATE t# SET n = 1"),
    ("SELECT pg_advisory_xact_lock(#)", "SELECT pg_advisory_xact_lock(#)"),
    ("SELECT pg_advisory_lock(#)", "SELECT pg_advisory_xact_lock(#)"),
];

/// The trigger waits until the table `gate` has a row.
const GATE: &str = "
    CREATE TABLE gate (id int PRIMARY KEY);
    CREATE FUNCTION await_gate() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
        WHILE NOT EXISTS (TABLE gate) LOOP PERFORM pg_sleep(1); END LOOP;
        RETURN NULL;
    END $$;";
const DEFERRED_TRIGGER: &str = "
    CREATE CONSTRAINT TRIGGER waits AFTER INSERT ON log# DEFERRABLE INITIALLY DEFERRED
        FOR EACH ROW EXECUTE FUNCTION await_gate();";

/// An advisory lock can be granted again only after its lease and the leader's grace period.
const PATIENCE: Duration = Duration::from_secs(10);

#[apply(simulated_cluster!)]
fn locks_that_lapse_in_a_deferred_trigger_during_a_pause_fail_the_commit(site: Site) {
    lapse_in_deferred_trigger(site, Fault::Pause);
}

#[apply(simulated_cluster!)]
fn locks_that_lapse_in_a_deferred_trigger_during_a_cut_fail_the_commit(site: Site) {
    lapse_in_deferred_trigger(site, Fault::Cut);
}

#[apply(simulated_cluster!)]
fn locks_that_a_leader_loses_during_a_deferred_trigger_fail_the_commit(site: Site) {
    lapse_in_deferred_trigger(site, Fault::LostLeader);
}

fn lapse_in_deferred_trigger(site: Site, fault: Fault) {
    let tables = for_each_pair(&format!("{} {DEFERRED_TRIGGER}", tables("PRIMARY KEY")));
    let mut cluster = Cluster::start(site, &format!("{GATE} {tables}"));
    let commits = start_commits(&mut cluster, |_| {});
    let committing = "SELECT pid FROM pg_stat_activity WHERE state = 'active' AND query = 'COMMIT'";
    let mut observer = cluster.session(A);
    until(|| {
        let ended = commits.iter().filter(|commit| commit.has_ended()).count();
        let begun = ended + observer.rows(committing).len();
        if begun >= LOCKS.len() { Ok(()) } else { Err(format!("{begun} commits have begun")) }
    });
    cluster.inject(fault);
    let rivals = cluster.rivals(PATIENCE, &counters());
    cluster.session(B).commit("INSERT INTO gate VALUES (1)");
    cluster.heal();
    assert_counted_if_committed(&cluster, commits, rivals);
}

/// The log has no key, so the writer holds no row lock at the leader that could expire.
#[apply(simulated_cluster!)]
fn a_delayed_commit_request_does_not_outlive_its_locks(site: Site) {
    delay_commit_requests(site, "");
}

#[apply(simulated_cluster!)]
fn a_delayed_commit_request_with_row_locks_does_not_outlive_its_other_locks(site: Site) {
    delay_commit_requests(site, "PRIMARY KEY");
}

/// A gets its commit timestamp from B. Its request to C is lost, and TCP repeats it after the heal.
fn delay_commit_requests(site: Site, key: &str) {
    let mut cluster = Cluster::start(site, &for_each_pair(&tables(key)));
    cluster.place_oracle(B);
    let commits = start_commits(&mut cluster, |cluster| cluster.cut(A, C));
    sleep(Duration::from_millis(300));
    cluster.inject(Fault::Cut);
    // The coordinator gives up on its request after ten seconds.
    let rivals = cluster.rivals(Duration::from_secs(3), &counters());
    cluster.heal();
    assert_counted_if_committed(&cluster, commits, rivals);
}

fn tables(key: &str) -> String {
    format!(
        "CREATE TABLE t# (id int PRIMARY KEY, n int); INSERT INTO t# VALUES (1, 0);
         CREATE TABLE log# (id int {key});"
    )
}

fn for_each_pair(sql: &str) -> String {
    (0..LOCKS.len()).map(|pair| numbered(sql, pair)).collect()
}

/// Opens the first transactions, calls `before_commit`, and sends their COMMITs.
fn start_commits(
    cluster: &mut Cluster,
    before_commit: impl FnOnce(&mut Cluster),
) -> Vec<Pending<Answer>> {
    let open = |(pair, (lock, _))| {
        cluster.open(&numbered(&format!("BEGIN; {lock}; INSERT INTO log# VALUES (1)"), pair))
    };
    // The advisory locks come first: they wait after the oracle has moved.
    let mut sessions: Vec<_> = LOCKS.into_iter().enumerate().rev().map(open).collect();
    sessions.reverse();
    before_commit(cluster);
    sessions.into_iter().map(|mut session| Pending::spawn(move || session.ask("COMMIT"))).collect()
}

fn counters() -> Vec<String> {
    let counter = |(pair, (_, lock))| {
        numbered(&format!("BEGIN; {lock}; SELECT 'counted ' || count(*) FROM log#; COMMIT"), pair)
    };
    LOCKS.into_iter().enumerate().map(counter).collect()
}

fn assert_counted_if_committed(
    cluster: &Cluster,
    commits: Vec<Pending<Answer>>,
    rivals: Vec<Rival>,
) {
    let answers: Vec<Answer> = commits.into_iter().map(Pending::join).collect();
    let mut both = Vec::new();
    for (pair, (answer, rival)) in answers.into_iter().zip(rivals).enumerate() {
        println!("{:?}: overtaken: {}; {answer:?}", LOCKS[pair], rival.overtook);
        let was_counted = rival.committed().iter().any(|line| line == "counted 1");
        let has_row = !cluster.session(B).rows(&numbered("TABLE log#", pair)).is_empty();
        match answer {
            Ok(_) => assert!(has_row, "{:?}: an acknowledged row is missing", LOCKS[pair]),
            Err(failure) if failure.is_retryable() => assert!(!has_row, "{failure:?} with a row"),
            // The outcome is unknown, or the session has ended with its advisory lock.
            Err(failure) => {
                assert!(["40003", "57P02"].contains(&&*failure.sqlstate), "{failure:?}")
            }
        }
        if has_row != was_counted {
            both.push(LOCKS[pair]);
        }
    }
    assert!(both.is_empty(), "the first committed after the second had its lock: {both:?}");
}
