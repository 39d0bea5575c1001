//! kill -9 under load: what was acknowledged is there, and no half transaction.

use crate::backups::{digest, fill, node_with};
use crate::consistency::{has_three_replicas, until};
use crate::encryption_at_rest::{KeyFile, await_rotation};
use crate::pgbench::assert_balanced;
use crate::{binary, node, soak};
use std::collections::BTreeSet;
use std::process::Stdio;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use testkit::simple_client::SimpleClient;
use testkit::{NodeProcess, psql};
use tokio_postgres::NoTls;

#[derive(Default)]
struct Round {
    has_commit: AtomicBool,
    is_over: AtomicBool,
}

/// Each writer commits pairs of rows (n, side) and remembers which n were acknowledged.
async fn writer(url: String, first: i64, step: i64, round: Arc<Round>) -> Vec<i64> {
    let mut acknowledged = Vec::new();
    let Ok((mut client, connection)) = tokio_postgres::connect(&url, NoTls).await else {
        return acknowledged;
    };
    tokio::spawn(connection);
    let mut n = first;
    while !round.is_over.load(Ordering::Relaxed) {
        let committed = async {
            let transaction = client.transaction().await?;
            transaction.execute("INSERT INTO pairs VALUES ($1, 'left')", &[&n]).await?;
            transaction.execute("INSERT INTO pairs VALUES ($1, 'right')", &[&n]).await?;
            transaction.commit().await
        };
        if committed.await.is_err() {
            break;
        }
        acknowledged.push(n);
        round.has_commit.store(true, Ordering::Relaxed);
        n += step;
    }
    acknowledged
}

#[tokio::test(flavor = "multi_thread")]
async fn acknowledged_commits_survive_kill_9_and_none_is_half_there() {
    kill_under_load(&mut node(), |round, _| {
        // Different moments: some within the first commits, some later.
        Duration::from_millis(170 * (round % 7))
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn acknowledged_commits_survive_kill_9_during_key_rotations() {
    let keys = KeyFile::new(&[0]);
    let mut node = node_with(&keys.flags());
    fill(&node.server(), "filler", 20_000);
    let (filler, mut active) = (psql(&node.server(), &digest("filler")), 0);
    kill_under_load(&mut node, |round, node| {
        active += 1;
        assert!(keys.reload(&Vec::from_iter((0..=active).rev()), node));
        Duration::from_millis(3 << (2 * (round % 4)))
    })
    .await;
    await_rotation(&node.server(), active);
    assert!(keys.reload(&[active], &node));
    node.kill9();
    restart(&mut node);
    assert_eq!(psql(&node.server(), &digest("filler")), filler);
}

/// In each round, `begin` is called while writers commit, and returns the time until the kill.
async fn kill_under_load(
    node: &mut NodeProcess,
    mut begin: impl FnMut(u64, &NodeProcess) -> Duration,
) {
    psql(&node.server(), "CREATE TABLE pairs (n bigint, side text, PRIMARY KEY (n, side))");
    let rounds = if soak() { 20 } else { 4 };
    let mut acknowledged: BTreeSet<i64> = BTreeSet::new();
    let mut first = 0;
    for round in 0..rounds {
        let state = Arc::<Round>::default();
        let writers: Vec<_> = (0..8)
            .map(|w| tokio::spawn(writer(node.server().url(), first + w, 8, state.clone())))
            .collect();
        testkit::overtime::until(|| state.has_commit.load(Ordering::Relaxed)).await;
        tokio::time::sleep(begin(round, node)).await;
        node.kill9();
        state.is_over.store(true, Ordering::Relaxed);
        let before = acknowledged.len();
        for writer in writers {
            acknowledged.extend(writer.await.unwrap());
        }
        assert!(acknowledged.len() > before, "round {round} committed nothing");
        let started = Instant::now();
        restart(node);
        assert!(started.elapsed() < Duration::from_secs(10), "{:?}", started.elapsed());
        let halves =
            psql(&node.server(), "SELECT n FROM pairs GROUP BY n HAVING count(*) <> 2 ORDER BY n");
        assert_eq!(halves, "", "half transactions after round {round}");
        let present: BTreeSet<i64> = psql(&node.server(), "SELECT DISTINCT n FROM pairs")
            .lines()
            .map(|line| line.parse().unwrap())
            .collect();
        let lost: Vec<_> = acknowledged.difference(&present).collect();
        assert!(lost.is_empty(), "round {round} lost {lost:?}");
        first = present.last().copied().unwrap_or(0) + 8 - present.last().copied().unwrap_or(0) % 8;
    }
}

fn restart(node: &mut NodeProcess) {
    node.start();
    node.wait_ready();
}

#[test]
fn nobody_waits_for_transactions_that_a_crash_cut_off() {
    let mut node = node();
    let server = node.server();
    psql(&server, "CREATE TABLE sea (id int PRIMARY KEY, n int)");
    psql(&server, "INSERT INTO sea SELECT id, 0 FROM generate_series(1, 24) id");
    psql(&server, "ALTER TABLE sea SPLIT AT VALUES (9), (17)");
    let script = node.data_dir().with_file_name("across.sql");
    let across = "\\set a random(1, 8)\nBEGIN ISOLATION LEVEL SERIALIZABLE;\n\
                  UPDATE sea SET n = n + 1 WHERE id IN (:a, :a + 8, :a + 16);\nCOMMIT;\n";
    std::fs::write(&script, across).unwrap();
    for round in 0..3 {
        let mut load = server.command("pgbench");
        load.args(["-n", "-c", "8", "-T", "30", "--max-tries", "100", "-f"]).arg(&script);
        let mut load = load.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap();
        std::thread::sleep(Duration::from_millis(1000 + 150 * round));
        node.kill9();
        load.wait().unwrap();
        restart(&mut node);
        let started = Instant::now();
        psql(&server, "UPDATE sea SET n = n + 1");
        let took = started.elapsed();
        println!("after round {round}, all rows can be written after {took:?}");
        assert!(took < Duration::from_secs(4), "{took:?}");
        let sums =
            "SELECT count(DISTINCT s) FROM (SELECT sum(n) s FROM sea GROUP BY (id - 1) / 8) x";
        assert_eq!(psql(&server, sums).trim(), "1", "half a transaction");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn what_became_of_a_transaction_is_told_after_a_crash() {
    let mut node = node();
    let server = node.server();
    psql(&server, "CREATE TABLE t (id int)");
    let mut sessions = Vec::new();
    for last in ["COMMIT", "SELECT 1"] {
        let mut session = SimpleClient::connect(&server).await.unwrap();
        session.query("BEGIN").await.unwrap();
        let id = session.query("SELECT txid_current()").await.unwrap().swap_remove(0);
        session.query("INSERT INTO t VALUES (1)").await.unwrap();
        session.query(last).await.unwrap();
        sessions.push((id, session));
    }
    // One that has done nothing yet but ask for its id.
    let idle = &mut sessions[0].1;
    idle.query("BEGIN").await.unwrap();
    let id = idle.query("SELECT txid_current()").await.unwrap().swap_remove(0);
    let status = |id: &str| psql(&server, &format!("SELECT txid_status({id})")).trim().to_owned();
    assert_eq!(status(&id), "in progress");
    node.kill9();
    restart(&mut node);
    assert_eq!(status(&sessions[0].0), "committed");
    assert_eq!(status(&sessions[1].0), "aborted");
    assert_eq!(status(&id), "aborted");
}

#[tokio::test(flavor = "multi_thread")]
async fn in_a_cluster_it_is_told_when_all_nodes_are_there_again() {
    let mut nodes = NodeProcess::cluster(binary(), 3, &[]);
    nodes.iter_mut().for_each(NodeProcess::wait_ready);
    let server = nodes[0].server();
    psql(&server, "CREATE TABLE t (id int)");
    has_three_replicas(&server);
    let mut sessions = Vec::new();
    for (node, statement) in [(2, "INSERT INTO t VALUES (1)"), (2, "SELECT 1"), (0, "SELECT 1")] {
        let mut session = SimpleClient::connect(&nodes[node].server()).await.unwrap();
        session.query("BEGIN").await.unwrap();
        let id = session.query("SELECT txid_current()").await.unwrap().swap_remove(0);
        session.query(statement).await.unwrap();
        sessions.push((format!("SELECT txid_status({id})"), session));
    }
    let [written, idle, alive] = [0, 1, 2].map(|at| sessions[at].0.clone());
    for status in [&written, &idle, &alive] {
        assert_eq!(psql(&server, status).trim(), "in progress");
    }
    nodes[2].kill9();
    nodes[1].kill9();
    restart(&mut nodes[1]);
    std::thread::sleep(Duration::from_secs(6));
    // For all that is known, its node may be cut off and commit it later.
    assert_eq!(psql(&server, &idle).trim(), "");
    restart(&mut nodes[2]);
    for status in [&written, &idle] {
        until("its outcome is known", &server, status, |status| status == "aborted");
    }
    assert_eq!(psql(&server, &alive).trim(), "in progress");
}

#[test]
fn tpcb_balances_after_a_kill_in_the_middle() {
    let mut node = node();
    testkit::pgbench(&node.server(), &["-i", "-s", "1", "-q"]);
    let mut load = node
        .server()
        .command("pgbench")
        .args(["-c", "8", "-j", "2", "-T", "30", "-n", "-M", "prepared"])
        .stdout(std::process::Stdio::null())
        .stderr(std::process::Stdio::null())
        .spawn()
        .unwrap();
    let has_begun = "SELECT count(*) > 20 FROM pgbench_history";
    until("transactions commit", &node.server(), has_begun, |answer| answer == "t");
    node.kill9();
    load.wait().unwrap();
    restart(&mut node);
    assert_balanced(&node.server());
    let moved = psql(&node.server(), "SELECT count(*) > 0 FROM pgbench_history");
    assert_eq!(moved.trim(), "t");
}
