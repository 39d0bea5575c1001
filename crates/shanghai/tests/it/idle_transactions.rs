//! Garbage collection passes an idle READ COMMITTED transaction, unless that can still read an old snapshot.

use crate::binary;
use crate::consistency::has_three_replicas;
use testkit::simple_client::BlockingClient;
use testkit::{NodeProcess, overtime, psql};

const FLAGS: [&str; 4] = ["--gc-retention", "1s", "--unavailable-timeout", "30s"];
const TABLES: &str = "
    CREATE TABLE t (id int PRIMARY KEY, n int); CREATE INDEX ON t (n);
    INSERT INTO t SELECT g, 0 FROM generate_series(1, 9) g;
    CREATE TABLE child (id serial, parent int REFERENCES t DEFERRABLE INITIALLY DEFERRED);
    CREATE TABLE wide (id int PRIMARY KEY, body text);
    CREATE TABLE altered (n int); CREATE TABLE other (n int)";

/// Returns the answer's lines, joined.
fn run(client: &mut BlockingClient, sql: &str) -> String {
    let answer = client.query(sql).unwrap().join(" ");
    assert!(!answer.contains("ERROR"), "{sql}: {answer}");
    answer
}

fn begin(node: &NodeProcess, sql: &str) -> BlockingClient {
    let mut client = BlockingClient::connect(&node.server(), overtime::LIMIT).unwrap();
    run(&mut client, &format!("BEGIN; {sql}"));
    client
}

fn now_ms(node: &NodeProcess) -> f64 {
    psql(&node.server(), "SELECT extract(epoch FROM now()) * 1000").trim().parse().unwrap()
}

fn threshold_ms(node: &NodeProcess) -> f64 {
    node.metric("shanghai_storage_gc_threshold_ms")
}

#[test]
fn idle_transactions_let_garbage_collection_pass_and_then_commit() {
    let nodes = NodeProcess::cluster(binary(), 3, &FLAGS);
    let server = nodes[0].server();
    has_three_replicas(&server);
    psql(&server, TABLES);
    psql(&server, "DELETE FROM t WHERE id = 9");
    let scripts = [
        ("SELECT count(*) FROM t; TABLE t", "COMMIT"),
        ("TABLE t", "LOCK other IN ROW SHARE MODE; UPDATE t SET n = 1 WHERE id = 1; COMMIT"),
        ("LOCK t IN ROW SHARE MODE", "LOCK other IN ROW SHARE MODE; COMMIT"),
        ("UPDATE t SET n = 2 WHERE id = 2", "COMMIT"),
        ("SELECT FROM t WHERE id = 3 FOR UPDATE", "UPDATE t SET n = 3 WHERE id = 3; COMMIT"),
        ("UPDATE t SET n = 4 WHERE id = 4", "PREPARE TRANSACTION 'p'"),
        (
            "UPDATE t SET n = 5 WHERE id = 5; SAVEPOINT s; DELETE FROM t WHERE id = 5",
            "ROLLBACK TO s; COMMIT",
        ),
        (
            "SET LOCAL consistency = causal; TABLE t",
            "TABLE t; UPDATE t SET n = 6 WHERE id = 6; COMMIT",
        ),
        ("INSERT INTO t VALUES (9, 9); NOTIFY c; SELECT pg_advisory_xact_lock(1)", "COMMIT"),
        ("INSERT INTO child (parent) VALUES (7)", "COMMIT"),
        ("DECLARE c CURSOR FOR SELECT random() FROM t; FETCH c; CLOSE c", "COMMIT"),
        ("ALTER TABLE altered ALTER n TYPE bigint; CREATE TABLE new AS TABLE t", "COMMIT"),
        (
            "INSERT INTO wide SELECT g, repeat('x', 2000) FROM generate_series(1, 1000) g",
            "DELETE FROM wide WHERE id = 1; COMMIT",
        ),
    ];
    let begun = scripts.iter().zip(nodes.iter().cycle());
    let clients: Vec<_> = begun.map(|((first, rest), node)| (begin(node, first), rest)).collect();
    // Each commit must then read the history of table locks.
    psql(&server, "ALTER TABLE other ADD a int");
    let began_ms = now_ms(&nodes[0]);
    let has_passed = || nodes.iter().all(|node| threshold_ms(node) > began_ms);
    overtime::blocking_until(has_passed);
    assert!(has_passed(), "garbage collection is held back");
    psql(&server, "ALTER TABLE other ADD b int");
    for (mut client, rest) in clients {
        run(&mut client, rest);
    }
    psql(&server, "COMMIT PREPARED 'p'");
    let outcome = "SELECT string_agg(n::text, '' ORDER BY id), (SELECT count(*) FROM wide),
        (SELECT count(*) FROM child), (SELECT count(*) FROM new) FROM t";
    assert_eq!(psql(&server, outcome).trim(), "123456009|999|1|8");
}

/// Each has a node of its own, because one snapshot would protect all the others.
#[test]
fn cursors_and_exported_snapshots_still_hold_back_garbage_collection() {
    let readers = [
        "DECLARE c CURSOR FOR SELECT n, random() FROM t; FETCH c",
        "DECLARE c CURSOR FOR SELECT n FROM t FOR UPDATE; FETCH c",
        "SELECT pg_export_snapshot()",
    ];
    let holds_back = |reader: &str| {
        let mut node = NodeProcess::new(binary(), Vec::new(), &FLAGS);
        node.start();
        node.wait_ready();
        psql(&node.server(), TABLES);
        let _client = begin(&node, reader);
        let began_ms = now_ms(&node);
        // The collector moves the threshold every ten seconds.
        std::thread::sleep(std::time::Duration::from_secs(22));
        assert!(threshold_ms(&node) <= began_ms, "{reader}");
    };
    std::thread::scope(|scope| {
        for reader in readers {
            scope.spawn(move || holds_back(reader));
        }
    });
}
