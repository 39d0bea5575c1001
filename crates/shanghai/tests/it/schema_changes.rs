//! The schema changes at one node while others write and read: nobody follows the old one any more.

use crate::table_locks::await_waiters;
use crate::{binary, soak};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::{Duration, Instant};
use testkit::simple_client::SimpleClient;
use testkit::{NodeProcess, psql};

async fn connect(node: &NodeProcess) -> SimpleClient {
    SimpleClient::connect(&node.server()).await.expect("a connection")
}

/// Its rows.
async fn ask(client: &mut SimpleClient, sql: &str) -> Vec<String> {
    let mut lines = client.query(sql).await.expect("the node lives");
    let tag = lines.pop().unwrap_or_default();
    assert!(sql.starts_with(tag.split(' ').next().unwrap_or_default()), "{sql}: {tag}");
    lines
}

/// Writes the numbers from `first` on, each once, until told to stop; the last one.
async fn write(mut client: SimpleClient, first: u32, stop: Arc<AtomicBool>) -> u32 {
    let mut next = first;
    while !stop.load(Ordering::Relaxed) {
        ask(&mut client, &format!("INSERT INTO t VALUES ({next}, {next})")).await;
        next += 1;
    }
    next
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_index_misses_no_row_of_another_node() {
    let mut nodes = NodeProcess::cluster(binary(), 3, &[]);
    nodes.iter_mut().for_each(NodeProcess::wait_ready);
    let mut own = connect(&nodes[0]).await;
    ask(&mut own, "CREATE TABLE t (id int PRIMARY KEY, a int)").await;
    let stop = Arc::new(AtomicBool::new(false));
    let mut writers = Vec::new();
    for (node, first) in nodes[1..].iter().zip([0, 1_000_000]) {
        writers.push((first, tokio::spawn(write(connect(node).await, first, stop.clone()))));
    }
    for round in 0..if soak() { 100 } else { 8 } {
        ask(&mut own, &format!("CREATE INDEX i{round} ON t (a)")).await;
        // Whoever followed the old schema would do so now.
        tokio::time::sleep(Duration::from_millis(50)).await;
        let by_index = "SELECT count(*) FROM t WHERE a >= 0";
        let plan = ask(&mut own, &format!("EXPLAIN {by_index}")).await.concat();
        assert!(plan.contains(&format!("i{round}")), "{plan}");
        ask(&mut own, "BEGIN ISOLATION LEVEL REPEATABLE READ").await;
        let all = ask(&mut own, "SELECT count(*) FROM t").await;
        assert_eq!(ask(&mut own, by_index).await, all, "in round {round}");
        ask(&mut own, "COMMIT").await;
        ask(&mut own, &format!("DROP INDEX i{round}")).await;
    }
    stop.store(true, Ordering::Relaxed);
    let mut written = 0;
    for (first, writer) in writers {
        written += writer.await.expect("every insert succeeds") - first;
    }
    assert_eq!(ask(&mut own, "SELECT count(*) FROM t").await, [written.to_string()]);
}

/// Whoever changes a schema may want rows that others have locked before, or would lock while they wait.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_migration_that_writes_rows_ends_beside_writers_of_other_nodes() {
    let mut nodes = NodeProcess::cluster(binary(), 3, &[]);
    nodes.iter_mut().for_each(NodeProcess::wait_ready);
    let (mut own, mut holder) = (connect(&nodes[0]).await, connect(&nodes[1]).await);
    ask(&mut own, "CREATE TABLE t (id int PRIMARY KEY, a int)").await;
    ask(&mut own, "INSERT INTO t VALUES (1, 1), (2, 2)").await;
    ask(&mut holder, "BEGIN").await;
    ask(&mut holder, "UPDATE t SET a = 10 WHERE id = 1").await;
    // Otherwise the migration lets the late writer pass after a moment.
    ask(&mut own, "SET online_schema_changes = off").await;
    ask(&mut own, "BEGIN").await;
    let migrating = tokio::spawn(async move {
        ask(&mut own, "ALTER TABLE t ADD COLUMN b int").await;
        ask(&mut own, "UPDATE t SET b = a").await;
        ask(&mut own, "COMMIT").await;
    });
    let mut late = connect(&nodes[2]).await;
    await_waiters(&mut late, 1).await;
    let waiting =
        tokio::spawn(async move { late.query("UPDATE t SET a = a + 1 WHERE id = 2").await });
    await_waiters(&mut connect(&nodes[0]).await, 2).await;
    ask(&mut holder, "COMMIT").await;
    migrating.await.expect("the migration succeeds");
    assert_eq!(waiting.await.unwrap().expect("the node lives"), ["UPDATE 1"]);
    assert_eq!(ask(&mut holder, "SELECT a, b FROM t ORDER BY id").await, ["10|10", "3|2"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_truncated_table_is_empty_for_every_node_at_once() {
    let mut nodes = NodeProcess::cluster(binary(), 3, &[]);
    nodes.iter_mut().for_each(NodeProcess::wait_ready);
    let mut clients = Vec::new();
    for node in &nodes {
        clients.push(connect(node).await);
    }
    ask(&mut clients[0], "CREATE TABLE t (id int PRIMARY KEY, a int)").await;
    for round in 0..12 {
        let (one, other) = (round % 3, (round + 1) % 3);
        ask(&mut clients[one], "INSERT INTO t VALUES (1, 1)").await;
        assert_eq!(ask(&mut clients[other], "SELECT a FROM t WHERE id = 1").await, ["1"]);
        ask(&mut clients[one], "TRUNCATE t").await;
        assert_eq!(ask(&mut clients[other], "SELECT a FROM t WHERE id = 1").await, [""; 0]);
        assert_eq!(ask(&mut clients[other], "SELECT count(*) FROM t").await, ["0"]);
    }
}

/// Also by nodes that had no part in it.
/// One of two tables has a row at any time.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn who_reads_replicas_sees_a_truncation_with_the_rest_of_its_transaction() {
    let mut nodes = NodeProcess::cluster(binary(), 3, &[]);
    nodes.iter_mut().for_each(NodeProcess::wait_ready);
    let mut writer = connect(&nodes[0]).await;
    // At once: eventual readers may go back to any state that there was.
    let tables = "CREATE TABLE a (id int PRIMARY KEY); CREATE TABLE b (id int PRIMARY KEY)";
    for sql in ["BEGIN", tables, "INSERT INTO a VALUES (1)", "COMMIT"] {
        ask(&mut writer, sql).await;
    }
    let both = "SELECT (SELECT count(*) FROM a), (SELECT count(*) FROM b)";
    let mut causal = connect(&nodes[1]).await;
    ask(&mut causal, "SET consistency = 'causal'").await;
    let stop = Arc::new(AtomicBool::new(false));
    let mut eventual = connect(&nodes[2]).await;
    ask(&mut eventual, "SET consistency = 'eventual'").await;
    // Until the tables have come here.
    while eventual.query(both).await.expect("the node lives")[0] != "1|0" {}
    let changes = Arc::new(AtomicU32::new(0));
    let (stopped, changed) = (stop.clone(), changes.clone());
    let watching = tokio::spawn(async move {
        let mut before = vec!["1|0".to_owned()];
        while !stopped.load(Ordering::Relaxed) {
            let seen = ask(&mut eventual, both).await;
            assert!(seen == ["1|0"] || seen == ["0|1"], "{seen:?}");
            changed.fetch_add(u32::from(seen != before), Ordering::Relaxed);
            before = seen;
        }
    });
    let rounds = if soak() { 200 } else { 20 };
    // On a busy machine it may take more until the watcher has seen anything.
    for round in (0..10 * rounds).take_while(|round| {
        *round < rounds || (changes.load(Ordering::Relaxed) <= 2 && !watching.is_finished())
    }) {
        let (full, empty, expected) = match round % 2 {
            0 => ("a", "b", "0|1"),
            _ => ("b", "a", "1|0"),
        };
        ask(&mut writer, "BEGIN").await;
        ask(&mut writer, &format!("TRUNCATE {full}")).await;
        ask(&mut writer, &format!("INSERT INTO {empty} VALUES (1)")).await;
        ask(&mut writer, "COMMIT").await;
        let token = ask(&mut writer, "SHOW causal_token").await.concat();
        ask(&mut causal, &format!("SET causal_token = '{token}'")).await;
        assert_eq!(ask(&mut causal, both).await, [expected], "in round {round}");
    }
    stop.store(true, Ordering::Relaxed);
    watching.await.expect("no half of a transaction");
    assert!(changes.load(Ordering::Relaxed) > 2);
}

#[test]
fn the_disk_that_a_dropped_table_took_is_given_back_by_every_node() {
    let mut nodes = NodeProcess::cluster(binary(), 3, &["--gc-retention", "1s"]);
    nodes.iter_mut().for_each(NodeProcess::wait_ready);
    let megabytes = || -> Vec<i64> {
        let sum = "SELECT (sum(size_bytes) / 1048576)::int FROM shanghai.ranges";
        let taken = nodes.iter().map(|node| psql(&node.server(), sum));
        taken.map(|taken| taken.trim().parse().expect("a number")).collect()
    };
    let server = nodes[0].server();
    psql(&server, "ALTER SYSTEM SET undrop_retention = '1s'");
    psql(&server, "CREATE TABLE big (id int PRIMARY KEY, text text)");
    // More than memory tables hold, and hard to compress.
    let rows = "SELECT n, string_agg(md5(n::text || ',' || k::text), '') \
                FROM generate_series(1, 60000) s(n), generate_series(1, 32) u(k) GROUP BY n";
    psql(&server, &format!("INSERT INTO big {rows}"));
    let started = Instant::now();
    let until = |reached: &dyn Fn(i64) -> bool| {
        while !megabytes().into_iter().all(reached) {
            assert!(started.elapsed() < Duration::from_secs(150), "{:?} MB", megabytes());
            std::thread::sleep(Duration::from_millis(500));
        }
    };
    until(&|taken| taken >= 40);
    psql(&server, "DROP TABLE big");
    // What may stay in files that are shared with others.
    until(&|taken| taken < 32);
}
