//! A statement reads schema and rows as of one timestamp, at every consistency level.

use super::cluster::{A, B, C, Cluster, Fault};
use simulator::script::{Pending, Site, apply, sleep, until};
use simulator::simulated_cluster;
use std::cell::Cell;
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;
use testkit::session::Answer;

const PARTITIONED: &str = "
    CREATE TABLE p# (id int PRIMARY KEY, n int) PARTITION BY RANGE (id);
    CREATE TABLE p#_low PARTITION OF p# FOR VALUES FROM (0) TO (50);
    CREATE TABLE p#_high PARTITION OF p# FOR VALUES FROM (50) TO (100);
    INSERT INTO p# SELECT i, i % 50 FROM generate_series(0, 99) i";

#[apply(simulated_cluster!)]
fn an_old_snapshot_loses_no_rows_of_a_partition_that_has_changed(site: Site) {
    let cluster = Cluster::start(site, "");
    let changes = [
        "CREATE INDEX ON p#_low (n)",
        "TRUNCATE p#_low",
        "ALTER TABLE p# ALTER n TYPE bigint",
        "ALTER TABLE p# DETACH PARTITION p#_low; ALTER TABLE p#_low ALTER n TYPE bigint;
         ALTER TABLE p#_low ALTER n TYPE int;
         ALTER TABLE p# ATTACH PARTITION p#_low FOR VALUES FROM (0) TO (50)",
        "ALTER TABLE p# DETACH PARTITION p#_low",
        "DROP TABLE p#_low",
    ];
    let count = "SELECT count(*) FROM p# WHERE n = 7";
    let mut wrong = Vec::new();
    for (number, change) in changes.into_iter().enumerate() {
        let numbered = |sql: &str| super::numbered(sql, number);
        let mut changer = cluster.session(B);
        changer.commit(&numbered(PARTITIONED));
        changer.commit("SELECT count(*) FROM ping");
        let receipt = changer.rows("SHOW last_guarantee").concat();
        let before = receipt.split(' ').find_map(|field| field.strip_prefix("read_timestamp="));
        let before = before.expect("a receipt has a timestamp");
        let snapshot = |level| cluster.open(&format!("BEGIN ISOLATION LEVEL {level}; TABLE ping"));
        let readers = [
            (snapshot("REPEATABLE READ"), count.to_owned(), "2", "40001"),
            (snapshot("SERIALIZABLE"), count.to_owned(), "2", "40001"),
            (
                snapshot("SERIALIZABLE"),
                "UPDATE p# SET n = 7 WHERE n = 7; COMMIT".into(),
                "UPDATE 2",
                "40001",
            ),
            (
                cluster.session(A),
                format!("SELECT count(*) FROM p# AS OF SYSTEM TIME '{before}' WHERE n = 7"),
                "2",
                "0A000",
            ),
        ];
        changer.commit(&numbered(change));
        for (mut reader, sql, right, refusal) in readers {
            match reader.ask(&numbered(&sql)) {
                Ok(lines) if lines[0] == right => {}
                Err(failure) if failure.sqlstate == refusal || failure.is_retryable() => {}
                answer => wrong.push(format!("{sql} after {change}: {answer:?}")),
            }
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

/// Every state that `changes` commit gives `query` the answer `right`. Sessions on all nodes poll the
/// query at both weaker levels, while B commits the changes several times.
fn assert_weak_reads_see_committed_states(
    site: Site,
    changes: &[&str],
    query: &'static str,
    right: &str,
) {
    let cluster = Cluster::start(
        site,
        "CREATE TABLE t (id int PRIMARY KEY, v int NOT NULL);
         INSERT INTO t SELECT i, i FROM generate_series(1, 100) i",
    );
    let is_over = Rc::new(Cell::new(false));
    let mut readers = Vec::new();
    for (node, level) in [(A, "causal"), (B, "causal"), (C, "causal"), (A, "eventual")] {
        let mut session = cluster.session(node);
        session.commit(query);
        session.run(&format!("SET consistency = '{level}'"));
        session.until(query, right);
        let is_over = is_over.clone();
        readers.push(Pending::spawn(move || {
            let mut seen = BTreeSet::new();
            while !is_over.get() {
                seen.insert(session.rows(query).concat());
                sleep(Duration::from_millis(10));
            }
            (node, level, seen)
        }));
    }
    let mut changer = cluster.session(B);
    for change in changes.repeat(4) {
        changer.commit(change);
        // Longer than the interval at which leaders close timestamps.
        changer.run("SELECT pg_sleep(0.4)");
    }
    is_over.set(true);
    for (node, level, seen) in readers.into_iter().map(Pending::join) {
        assert_eq!(Vec::from_iter(seen), [right], "{level} reads on node {node}");
    }
}

#[apply(simulated_cluster!)]
fn weak_reads_never_see_a_replaced_table_empty(site: Site) {
    assert_weak_reads_see_committed_states(
        site,
        &[
            "CREATE TABLE t_new (id int PRIMARY KEY, v int NOT NULL)",
            "BEGIN; INSERT INTO t_new TABLE t; DROP TABLE t; ALTER TABLE t_new RENAME TO t; COMMIT",
        ],
        "SELECT count(*) FROM t",
        "100",
    );
}

#[apply(simulated_cluster!)]
fn weak_reads_never_see_nulls_in_a_column_that_was_filled_when_added(site: Site) {
    assert_weak_reads_see_committed_states(
        site,
        &["BEGIN; ALTER TABLE t DROP v; ALTER TABLE t ADD v int; UPDATE t SET v = id;
         ALTER TABLE t ALTER v SET NOT NULL; COMMIT"],
        "SELECT sum(v) FROM t",
        "5050",
    );
}

#[apply(simulated_cluster!)]
fn a_token_keeps_a_row_deleted_that_its_session_has_found_missing(site: Site) {
    let removals =
        [("deleted", "DELETE FROM deleted WHERE id = 1"), ("truncated", "TRUNCATE truncated")];
    let create = |table| {
        format!("CREATE TABLE {table} (id int PRIMARY KEY); INSERT INTO {table} VALUES (1);")
    };
    let mut cluster = Cluster::start(site, &removals.map(|(table, _)| create(table)).concat());
    let read = |table| format!("SELECT id FROM {table} WHERE id = 1");
    let causal = |cluster: &Cluster, node| {
        let mut session = cluster.session(node);
        session.run("SET consistency = 'causal'; SET causal_timeout = '1s'");
        session
    };
    for (table, _) in removals {
        causal(&cluster, A).until(&read(table), "1");
    }
    cluster.inject(Fault::Isolation);
    let mut wrong: Vec<(&str, &str, Answer)> = Vec::new();
    for (table, removal) in removals {
        cluster.session(C).commit(removal);
        for level in ["strong", "causal"] {
            let mut witness = cluster.session(B);
            witness.run(&format!("SET consistency = '{level}'"));
            until(|| witness.rows(&read(table)).first().map_or(Ok(()), |_| Err("the row stays")));
            let token = witness.rows("SHOW causal_token").concat().replace("(empty)", "");
            let mut moved = causal(&cluster, A);
            let set = moved.ask(&format!("SET causal_token = '{token}'"));
            match set.and_then(|_| moved.ask(&read(table))) {
                Ok(lines) if lines == ["SELECT 0"] => {}
                Err(failure) if failure.is_retryable() => {}
                answer => wrong.push((table, level, answer)),
            }
        }
    }
    assert!(wrong.is_empty(), "the row is back: {wrong:?}");
}
