//! CREATE and DROP INDEX CONCURRENTLY on three real nodes. The other tests of them run on simulated nodes.

mod load;
mod write_only;

use crate::binary;
use crate::consistency::has_three_replicas;
use std::io;
use std::time::{Duration, Instant};
use testkit::simple_client::SimpleClient;
use testkit::{NodeProcess, overtime};
use tokio::task::JoinHandle;

/// `indisready|indisvalid` of the index `i`.
const STATE: &str = "SELECT indisready, indisvalid FROM pg_index JOIN pg_class c ON c.oid = indexrelid WHERE relname = 'i'";
const LAST_JOB: &str = "SELECT status FROM shanghai.jobs ORDER BY job_id DESC LIMIT 1";

/// Filters that every row passes. The optimizer takes unknown bounds for narrow, and so uses an index.
const BY_A: &str = "a BETWEEN (SELECT 0) AND (SELECT 2000000000)";
const BY_U: &str = "u BETWEEN (SELECT 0) AND (SELECT 2000000000)";

struct Client(SimpleClient);

/// A statement that runs while the test goes on.
struct Running {
    answer: JoinHandle<io::Result<Vec<String>>>,
}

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

    async fn fails(&mut self, sql: &str, sqlstate: &str) {
        let answer = self.0.query(sql).await.expect("the node lives").join("\n");
        assert!(answer.contains(&format!("ERROR {sqlstate}")), "{sql}: {answer}");
    }

    /// Whether `sql` answers `rows` within `limit`.
    async fn answers(&mut self, sql: &str, rows: &str, limit: Duration) -> bool {
        let began = Instant::now();
        while began.elapsed() < limit {
            let lines = self.0.query(sql).await.expect("the node lives");
            if lines
                .split_last()
                .is_some_and(|(tag, lines)| tag.starts_with("SELECT") && lines.join("\n") == rows)
            {
                return true;
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        false
    }

    async fn until(&mut self, sql: &str, rows: &str) {
        assert!(self.answers(sql, rows, overtime::LIMIT).await, "{sql}: {:?}", self.run(sql).await);
    }

    /// Asserts that `filter` finds the same rows of `table` through `index` as without it.
    async fn agrees(&mut self, table: &str, index: &str, filter: &str) {
        self.run("BEGIN ISOLATION LEVEL REPEATABLE READ").await;
        let mut answers = Vec::new();
        for (filter, is_indexed) in
            [(filter.to_owned(), true), (format!("CASE WHEN {filter} THEN true END"), false)]
        {
            let sql = format!("SELECT id, a, u FROM {table} WHERE {filter}");
            let plan = self.run(&format!("EXPLAIN {sql}")).await;
            assert_eq!(plan.contains(&format!("using {index} ")), is_indexed, "{plan}");
            let mut rows: Vec<String> = self.run(&sql).await.lines().map(str::to_owned).collect();
            rows.sort_unstable();
            answers.push(rows);
        }
        self.run("COMMIT").await;
        let (indexed, all) = (answers[0].len(), answers[1].len());
        assert!(
            all > 0 && answers[0] == answers[1],
            "{indexed} rows through {index}, and {all} without it"
        );
    }
}

impl Running {
    async fn on(node: &NodeProcess, sql: &str) -> Self {
        let (Client(mut client), sql) = (Client::of(node).await, sql.to_owned());
        Self { answer: tokio::spawn(async move { client.query(&sql).await }) }
    }

    async fn ends_with(self, beginning: &str) {
        let answer =
            tokio::time::timeout(overtime::LIMIT, self.answer).await.expect("the statement ends");
        let answer = answer.unwrap().expect("the node lives").join("\n");
        assert!(answer.starts_with(beginning), "{answer}");
    }
}

/// An open transaction on `node` that holds `t` as a writer, and no row of it.
async fn open_writer(node: &NodeProcess) -> Client {
    let mut writer = Client::of(node).await;
    writer.run("BEGIN").await;
    writer.run("DELETE FROM t WHERE id < 0").await;
    writer
}

/// Ends `writer`, which holds a job back in its first state, and returns one that holds it back in `state`.
async fn advance(
    mut writer: Client,
    node: &NodeProcess,
    client: &mut Client,
    state: &str,
) -> Client {
    client.until(LAST_JOB, "running").await;
    for _ in 0..10 {
        // If the job has not begun to wait yet, it waits for this one in the first state too.
        let next = open_writer(node).await;
        std::mem::replace(&mut writer, next).run("COMMIT").await;
        if client.answers(STATE, state, Duration::from_secs(10)).await {
            return writer;
        }
    }
    panic!("the index never reaches the state {state}");
}
