//! A lock is held until the commit point, or the commit fails.

use super::cluster::{B, Cluster, Fault};
use super::numbered;
use simulator::script::{Pending, Site, apply, sleep};
use simulator::simulated_cluster;
use std::time::Duration;
use testkit::session::Session;

#[apply(simulated_cluster!)]
fn an_exclusion_constraint_holds_when_the_leader_is_lost(site: Site) {
    let mut cluster = Cluster::start(
        site,
        "CREATE TABLE keyed (id int PRIMARY KEY, r int4range, EXCLUDE USING gist (r WITH &&));
         CREATE TABLE heap (id int, r int4range, EXCLUDE USING gist (r WITH &&))",
    );
    let tables = ["keyed", "heap"];
    let open = tables.map(|t| cluster.open(&format!("BEGIN; INSERT INTO {t} VALUES (1, '[1,5)')")));
    let inserts = tables.map(|t| format!("INSERT INTO {t} VALUES (2, '[3,8)')"));
    let rivals = cluster.during(Fault::LostLeader, &inserts);
    for ((table, mut first), second) in tables.into_iter().zip(open).zip(rivals) {
        let committed = first.finish("COMMIT");
        let refusal = second.answer.join().err().map(|failure| failure.sqlstate);
        let rows = cluster.session(B).rows(&format!("SELECT r FROM {table}"));
        assert_eq!(rows, [if committed { "[1,5)" } else { "[3,8)" }], "{table}");
        assert_eq!(refusal.as_deref(), committed.then_some("23P01"), "{table}");
    }
}

/// Pairs of transactions whose locks conflict. If the second commits while the first is open, the first must
/// fail. Each pair runs twice: the first commits the moment that the fault ends, or once the nodes have
/// noticed.
fn assert_no_two_holders(site: Site, fault: Fault, pairs: &[(&str, &str)]) {
    let runs: Vec<_> = pairs.iter().chain(pairs).enumerate().collect();
    let tables = "CREATE TABLE t# (id int PRIMARY KEY, n int); INSERT INTO t# VALUES (1, 0);
                  CREATE TABLE log# (id int PRIMARY KEY);";
    let setup: String = (0..runs.len()).map(|run| numbered(tables, run)).collect();
    let mut cluster = Cluster::start(site, &setup);
    let (mut early, mut seconds) = (Vec::new(), Vec::new());
    for &(run, (first, second)) in &runs {
        early.push(cluster.open(&numbered(&format!("BEGIN; {first}"), run)));
        seconds.push(numbered(&format!("BEGIN; {second}; COMMIT"), run));
    }
    let late = early.split_off(pairs.len());
    cluster.inject(fault);
    let rivals = cluster.rivals(fault.patience(), &seconds);
    if fault == Fault::Isolation {
        // Long enough for both sides to stop asking each other.
        let mut observer = cluster.session(B);
        observer.until("SELECT count(*) FROM shanghai.nodes WHERE state = 'dead'", "1");
        sleep(Duration::from_secs(2));
    }
    let commit = |mut first: Session| Pending::spawn(move || first.finish("COMMIT"));
    cluster.reconnect();
    let mut commits: Vec<_> = early.into_iter().map(commit).collect();
    cluster.heal();
    commits.extend(late.into_iter().map(commit));
    let mut both = Vec::new();
    for ((run, commit), second) in runs.iter().zip(commits).zip(rivals) {
        if commit.join() && second.overtook {
            both.push(run);
        }
        second.committed();
    }
    assert!(both.is_empty(), "both holders committed: {both:?}");
}

const TABLE_LOCKS: [(&str, &str); 7] = [
    ("LOCK t#", "LOCK t#"),
    ("LOCK t#; INSERT INTO log# VALUES (1)", "LOCK t#; INSERT INTO log# VALUES (2)"),
    ("LOCK t# IN EXCLUSIVE MODE; INSERT INTO t# VALUES (2, 0)", "LOCK t# IN SHARE MODE"),
    (
        "LOCK t# IN SHARE UPDATE EXCLUSIVE MODE; INSERT INTO log# VALUES (1)",
        "LOCK t# IN SHARE UPDATE EXCLUSIVE MODE",
    ),
    ("LOCK t# IN SHARE MODE; INSERT INTO log# VALUES (1)", "INSERT INTO t# VALUES (2, 0)"),
    ("INSERT INTO t# VALUES (2, 0)", "LOCK t# IN SHARE MODE; SELECT count(*) FROM t#"),
    ("SELECT count(*) FROM t#; INSERT INTO log# VALUES (1)", "LOCK t#; UPDATE t# SET n = 1"),
];

#[apply(simulated_cluster!)]
fn conflicting_table_locks_do_not_both_commit_after_an_isolation(site: Site) {
    assert_no_two_holders(site, Fault::Isolation, &TABLE_LOCKS);
}

#[apply(simulated_cluster!)]
fn conflicting_table_locks_do_not_both_commit_after_a_cut(site: Site) {
    assert_no_two_holders(site, Fault::Cut, &TABLE_LOCKS);
}

const ROW_LOCKS: [(&str, &str); 6] = [
    ("SELECT * FROM t# WHERE id = 1 FOR UPDATE", "UPDATE t# SET n = 1"),
    ("SELECT * FROM t# FOR SHARE", "UPDATE t# SET n = 1"),
    ("SELECT * FROM t# FOR KEY SHARE", "DELETE FROM t#"),
    ("SELECT * FROM t# FOR UPDATE", "SELECT * FROM t# FOR UPDATE"),
    ("SELECT * FROM t# FOR UPDATE; INSERT INTO log# VALUES (1)", "SELECT * FROM t# FOR SHARE"),
    ("SELECT * FROM t# FOR UPDATE; NOTIFY done", "UPDATE t# SET n = 1"),
];

#[apply(simulated_cluster!)]
fn a_commit_fails_if_a_pause_has_cost_it_a_row_lock(site: Site) {
    assert_no_two_holders(site, Fault::Pause, &ROW_LOCKS);
}

#[apply(simulated_cluster!)]
fn conflicting_row_locks_do_not_both_commit_after_a_lost_leader(site: Site) {
    assert_no_two_holders(site, Fault::LostLeader, &ROW_LOCKS);
}
