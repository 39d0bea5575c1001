//! Provisional transactions come into their tables once, whatever happens to whoever drains them; and the
//! checker names what comes of each bug that is put in by a switch.

use crate::in_process_cluster::{Cluster, address};
use core_domain::planted::{PlantedBug, plant};
use core_domain::{ClusterId, NodeId};
use datum::text;
use sql::{ConnectParams, Outcome as Answer, Server, ServerConfig, Session};
use std::sync::Arc;
use std::time::{Duration, Instant};
use testkit::check::hand_off::Outcome;

const CLOSE_INTERVAL: Duration = Duration::from_millis(300);
const SCHEMA: [&str; 4] = [
    "CREATE TABLE event (id int PRIMARY KEY) WITH (conflict_resolution = 'last_write_wins')",
    "CREATE TABLE total (id int PRIMARY KEY, n int) \
     WITH (conflict_resolution = 'merge_columns', merge.n = 'sum')",
    "CREATE TABLE lock (id int PRIMARY KEY, n int) WITH (conflict_resolution = 'last_write_wins')",
    "INSERT INTO total VALUES (1, 0)",
];

/// A node with SQL, which drains in its `life`.
async fn serve(cluster: &Cluster, node: u64, life: u64) -> Arc<Server> {
    let kv = cluster.kv(node);
    kv.take_provisional_writes(life).unwrap();
    let mut config = ServerConfig::single(ClusterId(42), [7; 32]);
    config.node = NodeId(node);
    let server = sql::start(kv, config);
    sql::drain_hand_off(&server);
    server
}

async fn connect(server: &Arc<Server>) -> Session {
    let user = "shanghai".to_owned();
    server.connect(ConnectParams { user, ..ConnectParams::default() }).await.unwrap()
}

/// The first column of the last statement's rows.
async fn run(session: &mut Session, statements: &[&str]) -> Vec<String> {
    let mut found = Vec::new();
    for sql in statements {
        for statement in session.split(sql).unwrap() {
            let prepared = session.plan(&statement).await.unwrap();
            found.clear();
            let answer = session.execute(&prepared, Vec::new()).await;
            if let Answer::Rows { columns, mut rows } =
                answer.unwrap_or_else(|error| panic!("{sql}: {error}"))
            {
                while let Some(batch) = rows.next(1000).await.unwrap() {
                    let shown = |row: &sql::Row| {
                        text::to_string(&row[0], &columns[0].ty.ty, &datum::TypeContext::default())
                    };
                    found.extend(batch.iter().map(shown));
                }
            }
        }
    }
    found
}

async fn until(what: &str, session: &mut Session, sql: &str, wanted: &str) {
    let deadline = Instant::now() + Duration::from_secs(30);
    while run(session, &[sql]).await != [wanted] {
        assert!(Instant::now() < deadline, "never: {what}");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

/// Until the node answers by itself: what it writes is provisional from then on.
async fn until_near(session: &mut Session) {
    let deadline = Instant::now() + Duration::from_secs(30);
    loop {
        run(session, &["SELECT n FROM total"]).await;
        let receipt = run(session, &["SHOW last_guarantee"]).await;
        if receipt[0].contains("served=eventual") {
            return;
        }
        assert!(Instant::now() < deadline, "{receipt:?}");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

/// One provisional transaction.
async fn leave(session: &mut Session, event: u64) {
    let insert = format!("INSERT INTO event VALUES ({event})");
    run(session, &["BEGIN", &insert, "UPDATE total SET n = n + 1", "COMMIT"]).await;
}

async fn outcome(session: &mut Session, acknowledged: Vec<u64>) -> Outcome {
    let numbers = |found: Vec<String>| found.iter().map(|n| n.parse().unwrap()).collect();
    let on_record =
        "SELECT substr(ours, 4) FROM shanghai.conflicts WHERE table_name = 'public.event'";
    Outcome {
        acknowledged,
        in_table: numbers(run(session, &["SELECT id FROM event"]).await),
        on_record: numbers(run(session, &[on_record]).await),
        total: run(session, &["SELECT n FROM total"]).await[0].parse().unwrap(),
    }
}

/// Node 3 writes provisionally; nodes 1 and 2 lead.
async fn start() -> (Cluster, Arc<Server>, Arc<Server>) {
    let mut cluster = Cluster::start(&[1, 2, 3]).await;
    let (first, third) = (serve(&cluster, 1, 1).await, serve(&cluster, 3, 1).await);
    run(&mut connect(&first).await, &SCHEMA).await;
    cluster.close_timestamps(CLOSE_INTERVAL);
    let mut session = connect(&third).await;
    run(&mut session, &["SET consistency = 'eventual'"]).await;
    until_near(&mut session).await;
    (cluster, first, third)
}

/// The writer's node dies between the commit that drained its hint and its notice of that, and finds the
/// hint on its disk again.
async fn drained_again_after_a_restart() -> Vec<String> {
    let (mut cluster, first, third) = start().await;
    let mut writer = connect(&third).await;
    run(&mut writer, &["SET consistency = 'eventual'"]).await;
    leave(&mut writer, 1).await;
    let mut reader = connect(&first).await;
    until("it is drained", &mut reader, "SELECT count(*) FROM event", "1").await;
    drop((writer, third));
    cluster.kill(3, 1).await;
    cluster.restart(3).await;
    let third = serve(&cluster, 3, 2).await;
    let found = third.provisional_counts().0;
    assert_eq!(found, 1, "the hint is still on the disk");
    while third.provisional_counts().0 > 0 {
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    outcome(&mut reader, vec![1]).await.violations()
}

/// A row that the first hint needs is held for longer than the drain waits.
async fn the_first_is_held_up() -> Vec<String> {
    let (_cluster, first, third) = start().await;
    let (mut writer, mut holder) = (connect(&third).await, connect(&first).await);
    run(&mut holder, &["BEGIN", "INSERT INTO event VALUES (1)"]).await;
    run(&mut writer, &["SET consistency = 'eventual'"]).await;
    leave(&mut writer, 1).await;
    run(&mut writer, &["INSERT INTO event VALUES (2)"]).await;
    let mut reader = connect(&first).await;
    let second = "SELECT count(*) FROM event WHERE id = 2";
    until("the second is merged", &mut reader, second, "1").await;
    run(&mut holder, &["ROLLBACK"]).await;
    let pending = "SELECT count(*) FROM shanghai.provisional_writes";
    until("nothing waits", &mut connect(&third).await, pending, "0").await;
    let mut found = outcome(&mut reader, vec![1, 2]).await;
    // The second one left the total alone.
    found.total += 1;
    found.violations()
}

/// Two transactions, one after the other.
async fn two_in_a_row() -> Vec<String> {
    let (_cluster, first, third) = start().await;
    let mut writer = connect(&third).await;
    run(&mut writer, &["SET consistency = 'eventual'"]).await;
    leave(&mut writer, 1).await;
    leave(&mut writer, 2).await;
    let mut reader = connect(&third).await;
    let pending = "SELECT count(*) FROM shanghai.provisional_writes";
    until("nothing waits", &mut reader, pending, "0").await;
    outcome(&mut connect(&first).await, vec![1, 2]).await.violations()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_merge_holds_the_table_that_a_foreign_key_refers_to() {
    let (_cluster, first, third) = start().await;
    let (mut holder, mut writer) = (connect(&first).await, connect(&third).await);
    let child = "CREATE TABLE child (id int PRIMARY KEY, parent int REFERENCES parent)
                 WITH (conflict_resolution = 'last_write_wins')";
    let parent = "CREATE TABLE parent (id int PRIMARY KEY); INSERT INTO parent VALUES (1)";
    run(&mut writer, &[parent, child, "SET consistency = 'eventual'"]).await;
    until_near(&mut writer).await;
    until("the parent is here", &mut writer, "SELECT count(*) FROM parent", "1").await;
    run(&mut holder, &["BEGIN", "SELECT * FROM parent FOR UPDATE"]).await;
    run(&mut writer, &["INSERT INTO child VALUES (1, 1)"]).await;
    // The nodes of this test show only their own locks.
    let held = "SELECT count(*) FROM pg_locks WHERE relation = 'parent'::regclass AND mode = 'RowShareLock'";
    until("the merge holds the parent", &mut writer, held, "1").await;
    run(&mut holder, &["COMMIT"]).await;
    until("the row is merged", &mut holder, "SELECT count(*) FROM child", "1").await;
}

/// Half of the nodes is left, so that nothing is drained; the reader's was out of reach when the writer's
/// copied its hint.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_reader_is_brought_the_hint_that_its_node_has_missed() {
    let mut cluster = Cluster::start(&[1, 2, 3, 4]).await;
    let first = serve(&cluster, 1, 1).await;
    let (third, fourth) = (serve(&cluster, 3, 1).await, serve(&cluster, 4, 1).await);
    run(&mut connect(&first).await, &SCHEMA).await;
    cluster.close_timestamps(CLOSE_INTERVAL);
    let (mut writer, mut reader) = (connect(&third).await, connect(&fourth).await);
    for session in [&mut writer, &mut reader] {
        run(session, &["SET consistency = 'eventual'"]).await;
        until_near(session).await;
    }
    [1, 2].into_iter().for_each(|node| cluster.net_cut(node));
    cluster.net.cut_link(&address(3), &address(4));
    leave(&mut writer, 1).await;
    let count = "SELECT count(*) FROM event";
    assert_eq!(run(&mut writer, &[count]).await, ["1"]);
    assert_eq!(run(&mut reader, &[count]).await, ["0"]);
    assert_eq!(third.provisional_copies_repaired(), 0);

    cluster.net.heal_link(&address(3), &address(4));
    until("the hint is brought to the reader's node", &mut reader, count, "1").await;
    [1, 2].into_iter().for_each(|node| cluster.net.heal(&address(node)));
    for session in [&mut writer, &mut reader] {
        let pending = "SELECT count(*) FROM shanghai.provisional_writes";
        until("nothing waits", session, pending, "0").await;
    }
    assert!(third.provisional_copies_repaired() > 0);
    let found = outcome(&mut connect(&first).await, vec![1]).await;
    assert_eq!(found.in_table, [1]);
    assert_eq!(found.violations(), [""; 0]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_hint_that_is_found_again_is_not_drained_again() {
    assert_eq!(drained_again_after_a_restart().await, [""; 0]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_drain_without_its_progress_writes_twice() {
    plant(PlantedBug::DrainedWithoutProgress);
    let found = drained_again_after_a_restart().await;
    assert!(found.iter().any(|line| line == "transaction 1 is in 2 places"), "{found:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_write_that_is_passed_while_it_waits_for_a_lock_is_not_lost() {
    assert_eq!(the_first_is_held_up().await, [""; 0]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_gap_that_is_skipped_loses_a_write() {
    plant(PlantedBug::GapsAreSkipped);
    let found = the_first_is_held_up().await;
    let lost = "transaction 1 was acknowledged and is lost";
    assert!(found.iter().any(|line| line == lost), "{found:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_dot_that_is_used_twice_loses_a_write() {
    plant(PlantedBug::DotsAreReused);
    let found = two_in_a_row().await;
    let lost = "transaction 2 was acknowledged and is lost";
    assert!(found.iter().any(|line| line == lost), "{found:?}");
}
