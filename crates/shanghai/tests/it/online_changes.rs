//! A table is indexed, constrained and rewritten while three real nodes write it.

use crate::consistency::has_three_replicas;
use crate::{binary, soak};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};
use testkit::NodeProcess;
use testkit::random::Random;
use testkit::simple_client::SimpleClient;

struct Client(SimpleClient);

/// Three nodes with a table `t` in two ranges, in which `a` is `id % 100` and `u` is `id`.
async fn cluster(rows: u64) -> (Vec<NodeProcess>, Client) {
    let mut nodes = NodeProcess::cluster(binary(), 3, &[]);
    nodes.iter_mut().for_each(NodeProcess::wait_ready);
    has_three_replicas(&nodes[0].server());
    let mut client = Client::of(&nodes[1]).await;
    client.run("CREATE TABLE t (id int PRIMARY KEY, a int, u int)").await;
    client
        .run(&format!("INSERT INTO t SELECT i, i % 100, i FROM generate_series(1, {rows}) i"))
        .await;
    client.run(&format!("ALTER TABLE t SPLIT AT VALUES ({})", rows / 2)).await;
    (nodes, client)
}

impl Client {
    async fn of(node: &NodeProcess) -> Self {
        Self(SimpleClient::connect(&node.server()).await.expect("a connection"))
    }

    /// Its rows, one to a line.
    async fn run(&mut self, sql: &str) -> String {
        let mut lines = self.0.query(sql).await.expect("the node lives");
        let tag = lines.pop().unwrap_or_default();
        assert!(!tag.starts_with("ERROR") && !tag.starts_with("FATAL"), "{sql}: {tag}");
        lines.join("\n")
    }
}

#[derive(Default)]
struct Load {
    is_over: AtomicBool,
    transactions: [AtomicU64; 3],
}

/// Changes the rows whose id is `own` modulo three, so that no write has a reason to fail. Returns the longest wait.
async fn write(mut client: Client, own: u64, rows: u64, load: Arc<Load>) -> Duration {
    let (mut random, mut longest) = (Random::new(own + 1), Duration::ZERO);
    let mut fresh = 3 * rows + own;
    while !load.is_over.load(Ordering::Relaxed) {
        let is_block = random.below(3) == 0;
        let mut statements = Vec::new();
        for _ in 0..if is_block { 3 } else { 1 } {
            let (id, a) = (3 * random.below(rows / 3) + own, random.below(100));
            fresh += 3;
            statements.push(match random.below(7) {
                0 => format!("INSERT INTO t VALUES ({fresh}, {a}, {fresh})"),
                1 => format!("DELETE FROM t WHERE id = {id}"),
                2 => format!("UPDATE t SET u = {fresh} WHERE id = {id}"),
                3 => format!("UPDATE t SET id = {fresh} WHERE id = {id}"),
                4 => format!("INSERT INTO t VALUES ({id}, {a}, {fresh}) ON CONFLICT (id) DO UPDATE SET a = {a}"),
                5 => format!("UPDATE t SET a = {a} WHERE id BETWEEN {id} AND {id} + 30 AND id % 3 = {own}"),
                _ => format!("UPDATE t SET a = {a} WHERE id = {id}"),
            });
        }
        if is_block {
            statements.insert(0, "BEGIN".to_owned());
            statements.push("COMMIT".to_owned());
        }
        for sql in statements {
            let began = Instant::now();
            let both = [
                sql.replace("INTO t VALUES", "INTO t (id, a, u) VALUES"),
                sql.replace(" t ", " twin "),
            ];
            client.run(&both[..if sql.contains(" t ") { 2 } else { 1 }].join(";")).await;
            longest = longest.max(began.elapsed());
        }
        load.transactions[own as usize].fetch_add(1, Ordering::Relaxed);
    }
    longest
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn changes_under_load_fail_no_write_and_miss_no_row() {
    let rows = if soak() { 1_000_000 } else { 3000 };
    let (nodes, mut client) = cluster(rows).await;
    // A table that no change touches gets the same writes.
    client.run("CREATE TABLE twin (LIKE t INCLUDING ALL); INSERT INTO twin TABLE t").await;
    client.run("SET online_schema_change_min_size = 0").await;
    let (load, mut writers) = (Arc::new(Load::default()), Vec::new());
    for (node, own) in nodes.iter().zip(0..) {
        writers.push(tokio::spawn(write(Client::of(node).await, own, rows, load.clone())));
    }
    let counts = || load.transactions.each_ref().map(|count| count.load(Ordering::Relaxed));
    for change in [
        "CREATE INDEX CONCURRENTLY i ON t (a)",
        "ALTER TABLE t ADD UNIQUE (u)",
        "BEGIN; CREATE INDEX ON t ((a + u)) WHERE a < 50; ALTER TABLE t ALTER id TYPE bigint; COMMIT",
        "ALTER TABLE t ADD token uuid NOT NULL DEFAULT gen_random_uuid(), ADD CHECK (a < 100)",
        "DROP INDEX CONCURRENTLY i",
    ] {
        let before = counts();
        while counts().iter().zip(before).any(|(now, before)| *now == before) {
            assert!(!writers.iter().any(|writer| writer.is_finished()), "a write has failed");
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        client.run(change).await;
    }
    load.is_over.store(true, Ordering::Relaxed);
    for writer in writers {
        let longest = writer.await.expect("every write succeeds");
        println!("the longest write took {longest:?}");
        assert!(!soak() || longest < Duration::from_secs(1), "a write took {longest:?}");
    }
    client.run("REINDEX (CHECK) TABLE t").await;
    let differing = "SELECT count(*) FROM t FULL JOIN twin USING (id, a, u) WHERE t.id IS NULL OR twin.id IS NULL";
    assert_eq!(client.run(differing).await, "0");
    let jobs =
        "SELECT kind, status, min(progress), count(*) FROM shanghai.jobs GROUP BY 1, 2 ORDER BY 1";
    assert_eq!(client.run(jobs).await, "create index|succeeded|1|1\nschema change|succeeded|1|2");
}
