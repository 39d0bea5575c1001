//! Indexes are built and dropped while all three nodes write.

use super::{BY_A, BY_U, Client, cluster};
use crate::soak;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};
use testkit::random::Random;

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
            client.run(&sql).await;
            longest = longest.max(began.elapsed());
        }
        load.transactions[own as usize].fetch_add(1, Ordering::Relaxed);
    }
    longest
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn indexes_built_and_dropped_under_load_fail_no_write_and_miss_no_row() {
    let rows = if soak() { 1_000_000 } else { 3000 };
    let (nodes, mut client) = cluster(rows).await;
    if !soak() {
        client.run("ALTER SYSTEM SET job_time_share = 1").await;
    }
    let (load, mut writers) = (Arc::new(Load::default()), Vec::new());
    for (node, own) in nodes.iter().zip(0..) {
        writers.push(tokio::spawn(write(Client::of(node).await, own, rows, load.clone())));
    }
    let counts = || load.transactions.each_ref().map(|count| count.load(Ordering::Relaxed));
    for (create, filter) in [
        ("CREATE INDEX CONCURRENTLY i ON t (a)", BY_A),
        ("CREATE UNIQUE INDEX CONCURRENTLY i ON t (u)", BY_U),
        (
            "CREATE INDEX CONCURRENTLY i ON t ((a + u)) WHERE a < 50",
            "a + u BETWEEN 0 AND 2000000000 AND a < 50",
        ),
    ] {
        let (before, began) = (counts(), Instant::now());
        client.run(create).await;
        println!("{create}: {:?}; transactions {before:?} to {:?}", began.elapsed(), counts());
        assert!(
            counts().iter().zip(before).all(|(now, before)| *now > before),
            "a node wrote nothing"
        );
        client.agrees("t", "i", filter).await;
        client.run("DROP INDEX CONCURRENTLY i").await;
    }
    load.is_over.store(true, Ordering::Relaxed);
    for writer in writers {
        let longest = writer.await.expect("every write succeeds");
        println!("the longest write took {longest:?}");
        assert!(!soak() || longest < Duration::from_secs(1), "a write took {longest:?}");
    }
    let jobs =
        "SELECT kind, status, min(progress), count(*) FROM shanghai.jobs GROUP BY 1, 2 ORDER BY 1";
    assert_eq!(client.run(jobs).await, "create index|succeeded|1|3\ndrop index|succeeded|1|3");
}
