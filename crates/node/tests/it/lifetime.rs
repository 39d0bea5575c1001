//! A dropped node leaves nothing running, and its cluster goes on.

use async_trait::async_trait;
use bytes::Bytes;
use cluster::{Handler, MemoryNetwork, Transport, TransportError};
use core_domain::Randomness;
use node::{Config, Node, Parts};
use replication::RAFT_SERVICE;
use sql::{ConnectParams, Outcome, Server, SqlError};
use std::sync::Arc;
use std::time::{Duration, Instant};
use storage::{CachedEngine, CrashEngine};
use testkit::overtime;

/// Names in the in-memory network. Numeric hosts need no resolver.
const ADDRESSES: [&str; 3] = ["127.0.0.1:1", "127.0.0.1:2", "127.0.0.1:3"];
const PROBE_SERVICE: &str = "probe";

type MemoryEngine = Arc<CachedEngine<CrashEngine>>;

async fn start(
    network: &Arc<MemoryNetwork>,
    address: &str,
    engine: &MemoryEngine,
    seed: u64,
) -> Node {
    let config = Config { join: ADDRESSES.map(str::to_owned).to_vec(), ..Config::default() };
    let adjust = |parts: &mut Parts| parts.engine = engine.clone();
    Node::start_in_memory(network, address, Randomness::Seeded(seed), config, adjust).await.unwrap()
}

/// Runs an idempotent statement until it succeeds, and returns how many rows it has returned.
async fn count_rows(node: &Node, statement: &'static str) -> usize {
    let began = Instant::now();
    loop {
        match node.runtime().run(execute(node.components().server.clone(), statement)).await {
            Ok(rows) => return rows,
            Err(error) => assert!(began.elapsed() < overtime::LIMIT, "{statement}: {error}"),
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

async fn execute(server: Arc<Server>, statement: &'static str) -> Result<usize, SqlError> {
    let (user, database) = ("shanghai".to_owned(), "shanghai".to_owned());
    let mut session =
        server.connect(ConnectParams { user, database, ..ConnectParams::default() }).await?;
    let statements = session.split(statement)?;
    let prepared = session.plan(&statements[0]).await?;
    let mut count = 0;
    if let Outcome::Rows { mut rows, .. } = session.execute_simple(&prepared, Vec::new()).await? {
        while let Some(batch) = rows.next(1000).await? {
            count += batch.len();
        }
    }
    session.end_implicit().await?;
    Ok(count)
}

/// For each call, spawns a task that never ends and holds a reference to the token.
struct Spawner(Arc<()>);

#[async_trait]
impl Handler for Spawner {
    async fn handle(&self, payload: Bytes) -> Result<Bytes, String> {
        let token = self.0.clone();
        tokio::spawn(async move {
            let _token = token;
            std::future::pending::<()>().await;
        });
        Ok(payload)
    }
}

async fn call_probe(
    network: &Arc<MemoryNetwork>,
    from: &Node,
    address: &'static str,
) -> Result<Bytes, TransportError> {
    let caller = network.node("caller:1");
    let call =
        async move { caller.call(address, PROBE_SERVICE, Bytes::new(), overtime::LIMIT).await };
    from.runtime().run(call).await
}

#[tokio::test]
async fn a_dropped_node_leaves_no_task_and_the_others_go_on() {
    let network = Arc::<MemoryNetwork>::default();
    let engines = ADDRESSES.map(|_| Arc::new(CachedEngine::new(CrashEngine::new())));
    let (victim, second, third) = tokio::join!(
        start(&network, ADDRESSES[0], &engines[0], 1),
        start(&network, ADDRESSES[1], &engines[1], 2),
        start(&network, ADDRESSES[2], &engines[2], 3),
    );
    count_rows(&victim, "CREATE TABLE IF NOT EXISTS t (id int PRIMARY KEY)").await;
    count_rows(&victim, "INSERT INTO t VALUES (1) ON CONFLICT DO NOTHING").await;
    assert_eq!(count_rows(&second, "SELECT id FROM t").await, 1);

    // A task that a handler spawns belongs to the called node, not to the caller.
    let token = Arc::new(());
    network.node(ADDRESSES[0]).register(PROBE_SERVICE, Arc::new(Spawner(token.clone())));
    call_probe(&network, &second, ADDRESSES[0]).await.unwrap();
    assert_eq!(Arc::strong_count(&token), 3, "the test, the handler and its task");

    let tasks = victim.runtime().handle().metrics();
    assert!(tasks.num_alive_tasks() > 10, "{} tasks", tasks.num_alive_tasks());
    drop(victim);
    assert_eq!(tasks.num_alive_tasks(), 0);
    assert_eq!(Arc::strong_count(&token), 1);
    let own_tasks = tokio::runtime::Handle::current().metrics().num_alive_tasks();
    assert_eq!(own_tasks, 0, "a task has escaped to the test's runtime");
    let answer = call_probe(&network, &second, ADDRESSES[0]).await;
    assert!(matches!(answer, Err(TransportError::Unreachable { .. })), "{answer:?}");
    let raft_calls = network.calls(ADDRESSES[0], RAFT_SERVICE);
    // From here on the old engine fails every write, and a failed write to the Raft log ends the process.
    let recovered = Arc::new(CachedEngine::new(engines[0].inner().crash(1)));

    count_rows(&second, "INSERT INTO t VALUES (2) ON CONFLICT DO NOTHING").await;
    count_rows(&third, "INSERT INTO t VALUES (3) ON CONFLICT DO NOTHING").await;
    assert_eq!(count_rows(&second, "SELECT id FROM t").await, 3);
    assert_eq!(network.calls(ADDRESSES[0], RAFT_SERVICE), raft_calls);

    let restarted = start(&network, ADDRESSES[0], &recovered, 4).await;
    assert_eq!(count_rows(&restarted, "SELECT id FROM t").await, 3);
}
