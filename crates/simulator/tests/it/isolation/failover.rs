//! An open transaction outlives the node that leads its ranges and the system range.

use super::cluster::{B, Cluster, Fault};
use super::numbered;
use simulator::script::{Site, apply};
use simulator::simulated_cluster;

const TABLES: &str =
    "CREATE TABLE t# (id int PRIMARY KEY, n int UNIQUE); INSERT INTO t# VALUES (1, 0), (2, 2);
                      CREATE TABLE child# (id int PRIMARY KEY, parent int REFERENCES t#);";
const UPDATE: &str = "UPDATE t# SET n = 1 WHERE id = 1";
const UPDATE_AGAIN: &str = "UPDATE t# SET n = n + 10 WHERE id = 1";
const FIRST_ROW: &str = "SELECT n FROM t# WHERE id = 1";

/// How a transaction begins, how it goes on after the crash, and a query with its answer after the commit.
const TRANSACTIONS: [(&str, &str, &str, &str); 11] = [
    ("BEGIN; @", UPDATE_AGAIN, FIRST_ROW, "11"),
    ("BEGIN ISOLATION LEVEL REPEATABLE READ; @", UPDATE_AGAIN, FIRST_ROW, "11"),
    ("BEGIN ISOLATION LEVEL SERIALIZABLE; SELECT sum(n) FROM t#; @", UPDATE_AGAIN, FIRST_ROW, "11"),
    ("BEGIN; SELECT * FROM t# FOR UPDATE", "SELECT 1", FIRST_ROW, "0"),
    ("BEGIN; @; SAVEPOINT s; DELETE FROM t#", "ROLLBACK TO s", "SELECT sum(n) FROM t#", "3"),
    ("BEGIN; INSERT INTO child# VALUES (1, 1)", UPDATE, "SELECT count(*) FROM child#", "1"),
    ("BEGIN; LOCK t#", UPDATE, FIRST_ROW, "1"),
    (
        "BEGIN; ALTER TABLE t# ADD m int DEFAULT 7; CREATE INDEX ON t# (m); CREATE TABLE new# (id int)",
        UPDATE,
        "SELECT sum(n + m) FROM t# WHERE m = 7 AND NOT EXISTS (SELECT FROM new#)",
        "17",
    ),
    ("BEGIN; SELECT pg_advisory_xact_lock(#); @", UPDATE_AGAIN, FIRST_ROW, "11"),
    (
        "BEGIN; DECLARE c CURSOR FOR SELECT * FROM t# ORDER BY id FOR UPDATE; FETCH c",
        "FETCH c; DELETE FROM t# WHERE CURRENT OF c",
        "SELECT max(id) FROM t#",
        "1",
    ),
    (
        "BEGIN; @; SET LOCAL transaction_memory = '1MB'; INSERT INTO child# SELECT generate_series(1, 5000), 1",
        "UPDATE child# SET parent = 2 WHERE id <= 10",
        "SELECT sum(parent) FROM child#",
        "5010",
    ),
];

#[apply(simulated_cluster!)]
fn open_transactions_of_every_kind_commit_after_their_leader_is_killed(site: Site) {
    let setup: String = (0..TRANSACTIONS.len()).map(|run| numbered(TABLES, run)).collect();
    let mut cluster = Cluster::start(site, &setup);
    let open = |(run, (before, ..)): (usize, &(&str, _, _, _))| {
        cluster.open(&numbered(&before.replace('@', UPDATE), run))
    };
    let sessions: Vec<_> = TRANSACTIONS.iter().enumerate().map(open).collect();
    cluster.inject(Fault::LostLeader);
    cluster.heal();
    for (run, (mut session, (before, after, query, answer))) in
        sessions.into_iter().zip(TRANSACTIONS).enumerate()
    {
        session.run(&numbered(after, run));
        session.run("COMMIT");
        assert_eq!(cluster.session(B).rows(&numbered(query, run)), [answer], "{before}");
    }
}

#[apply(simulated_cluster!)]
fn a_row_stays_locked_while_its_leader_is_replaced(site: Site) {
    let mut cluster = Cluster::start(site, &numbered(TABLES, 0));
    let mut holder = cluster.open(&numbered(&format!("BEGIN; {UPDATE}"), 0));
    let rivals = cluster.during(Fault::LostLeader, &[numbered(UPDATE_AGAIN, 0)]);
    holder.run("COMMIT");
    for rival in rivals {
        assert!(!rival.overtook);
        rival.committed();
    }
    assert_eq!(cluster.session(B).rows(&numbered(FIRST_ROW, 0)), ["11"]);
}
