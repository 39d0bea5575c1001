//! Inverted and vector indexes and exclusion constraints under concurrent writers, and how much a search reads.

use crate::consistency::{has_three_replicas, until};
use crate::{binary, node};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use testkit::simple_client::SimpleClient;
use testkit::{NodeProcess, Server, psql};
use tokio::sync::Barrier;
use tokio::task::JoinSet;

const ROUNDS: usize = 18;
const LEVELS: [&str; 3] = ["READ COMMITTED", "REPEATABLE READ", "SERIALIZABLE"];

fn cluster() -> Vec<NodeProcess> {
    let mut nodes = NodeProcess::cluster(binary(), 3, &[]);
    nodes.iter_mut().for_each(NodeProcess::wait_ready);
    has_three_replicas(&nodes[0].server());
    nodes
}

/// In each round, books an interval that overlaps those of the other clients. Returns how often that has succeeded.
async fn book(server: Server, number: usize, start: Arc<Barrier>) -> usize {
    let (mut client, mut booked) = (SimpleClient::connect(&server).await.unwrap(), 0);
    for round in 0..ROUNDS {
        let (level, timing) = (LEVELS[round % LEVELS.len()], ["IMMEDIATE", "DEFERRED"][round % 2]);
        let (id, first) = (1000 * number + round, 100 * round + 7 * number);
        let sql = format!(
            "BEGIN ISOLATION LEVEL {level}; SET CONSTRAINTS ALL {timing};
             INSERT INTO booking VALUES ({id}, 1, int4range({first}, {first} + 20)); COMMIT"
        );
        start.wait().await;
        let answer = loop {
            let answer = client.query(&sql).await.unwrap().join("\n");
            client.query("ROLLBACK").await.unwrap();
            if !answer.contains("ERROR 40001") {
                break answer;
            }
        };
        match answer.contains("ERROR") {
            true => assert!(answer.contains("ERROR 23P01"), "{answer}"),
            false => booked += 1,
        }
    }
    booked
}

#[tokio::test(flavor = "multi_thread")]
async fn one_of_the_conflicting_rows_from_three_nodes_commits() {
    let nodes = cluster();
    let server = nodes[0].server();
    psql(
        &server,
        "CREATE EXTENSION btree_gist;
         CREATE TABLE booking (id int PRIMARY KEY, room int, during int4range,
                               EXCLUDE USING gist (room WITH =, during WITH &&) DEFERRABLE)",
    );
    psql(&server, "ALTER TABLE booking SPLIT AT VALUES (1000), (2000)");
    let start = Arc::new(Barrier::new(nodes.len()));
    let clients: JoinSet<_> = nodes
        .iter()
        .enumerate()
        .map(|(number, node)| book(node.server(), number, start.clone()))
        .collect();
    assert_eq!(clients.join_all().await.into_iter().sum::<usize>(), ROUNDS);
    let rounds = psql(&server, "SELECT count(*), count(DISTINCT id % 1000) FROM booking");
    assert_eq!(rounds.trim(), format!("{ROUNDS}|{ROUNDS}"));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_inverted_index_built_beside_a_writer_agrees_with_its_table() {
    let nodes = cluster();
    let server = nodes[0].server();
    psql(&server, "CREATE TABLE t (id int PRIMARY KEY, tags int[])");
    psql(
        &server,
        "INSERT INTO t SELECT i, ARRAY[i % 5, 5 + i % 7] FROM generate_series(0, 1999) i",
    );
    let mut builder = SimpleClient::connect(&server).await.unwrap();
    let mut writer = SimpleClient::connect(&nodes[1].server()).await.unwrap();
    let is_built = AtomicBool::new(false);
    let build = async {
        let answer =
            builder.query("CREATE INDEX CONCURRENTLY ON t USING gin (tags)").await.unwrap();
        assert_eq!(answer, ["CREATE INDEX"]);
        is_built.store(true, Ordering::Relaxed);
    };
    let write = async {
        for step in (0..).take_while(|_| !is_built.load(Ordering::Relaxed)) {
            let sql =
                format!("UPDATE t SET tags[1] = {} WHERE id = {}", step % 3, step * 37 % 2000);
            let answer = writer.query(&sql).await.unwrap().join("\n");
            assert!(answer == "UPDATE 1" || answer.contains("40001"), "{answer}");
        }
    };
    tokio::join!(build, write);
    for tag in 0..6 {
        let sql = format!("SELECT count(*), sum(id) FROM t WHERE tags @> '{{{tag}}}'");
        assert!(psql(&server, &format!("EXPLAIN {sql}")).contains("Bitmap Index Scan"));
        let scanned =
            psql(&server, &format!("SELECT count(*), sum(id) FROM t WHERE {tag} = ANY (tags)"));
        assert_eq!(psql(&nodes[2].server(), &sql), scanned);
    }
}

#[test]
fn a_search_skips_most_entries_of_a_common_term() {
    let node = node();
    let server = node.server();
    psql(
        &server,
        "CREATE TABLE t (id int PRIMARY KEY, tags int[]);
         INSERT INTO t SELECT i, ARRAY[-1, i % 1000] FROM generate_series(1, 5000) i;
         CREATE INDEX ON t USING gin (tags)",
    );
    for search in ["'{-1, 500}'", "'{500, -1}'", "'{-1}' ORDER BY id LIMIT 5"] {
        let plan =
            psql(&server, &format!("EXPLAIN (ANALYZE) SELECT * FROM t WHERE tags @> {search}"));
        let keys = plan
            .split_once("keys=")
            .and_then(|(_, rest)| rest.split(' ').next()?.parse::<u32>().ok());
        assert!(plan.contains("rows=5 loops=1") && keys.is_some_and(|keys| keys < 150), "{plan}");
    }
}

#[test]
fn common_terms_are_probed_in_batches_and_find_what_a_scan_finds() {
    let node = node();
    let server = node.server();
    psql(
        &server,
        "CREATE TABLE t (id int PRIMARY KEY, words tsvector);
         INSERT INTO t SELECT i, concat_ws(' ',
             CASE WHEN i % 97 = 0 THEN 'rare' END, CASE WHEN i % 2 = 0 THEN 'half' END,
             CASE WHEN i % 3 > 0 THEN 'most' END, CASE WHEN i < 4000 OR i % 301 = 0 THEN 'early' END,
             CASE WHEN i > 6000 OR i % 89 = 0 THEN 'late' END)::tsvector
         FROM generate_series(1, 10000) i;
         CREATE INDEX ON t USING gin (words)",
    );
    let sum = |of: &str, query: &str| {
        format!("SELECT count(*), sum(id) FROM t WHERE {of} @@ '{query}'::tsquery")
    };
    let own_writes = "BEGIN; UPDATE t SET words = 'rare half' WHERE id % 501 = 0; DELETE FROM t WHERE id % 970 = 0;";
    for query in [
        "rare & half",
        "rare & half & most",
        "rare & !half",
        "rare & (half | early)",
        "early & late",
        "rar:* & most & !late",
    ] {
        let plan = psql(&server, &format!("EXPLAIN (ANALYZE) {}", sum("words", query)));
        let requests = plan
            .split_once("requests=")
            .and_then(|(_, rest)| rest.split_whitespace().next()?.parse::<u32>().ok());
        assert!(
            plan.contains("Bitmap Index Scan") && requests.is_some_and(|count| count < 40),
            "{plan}"
        );
        for before in ["BEGIN;", own_writes] {
            let [indexed, scanned] = ["words", "strip(words)"]
                .map(|of| psql(&server, &format!("{before} {}; ROLLBACK", sum(of, query))));
            assert_eq!(indexed, scanned, "{query} after {before}");
        }
    }
}

#[test]
fn a_vector_index_is_built_concurrently_restored_and_searched_without_a_majority() {
    let mut nodes = cluster();
    let (server, folder) = (nodes[0].server(), tempfile::tempdir().unwrap());
    psql(
        &server,
        "CREATE EXTENSION vector;
         CREATE TABLE t (id int PRIMARY KEY, v vector(2)) WITH (conflict_resolution = 'last_write_wins');
         INSERT INTO t SELECT n, ARRAY[n, 0] FROM generate_series(1, 1000) n",
    );
    psql(&server, "CREATE INDEX CONCURRENTLY ON t USING hnsw (v vector_l2_ops)");
    let nearest =
        |table| format!("SELECT ARRAY(SELECT id FROM {table} ORDER BY v <-> '[50.1,0]' LIMIT 3)");
    let await_drained = |table| {
        let explain = format!("EXPLAIN ANALYZE {}", nearest(table));
        until("the queue is empty", &server, "SELECT", |_| {
            psql(&server, &explain).contains("queued=0")
        })
    };
    await_drained("t");
    psql(&nodes[1].server(), "DELETE FROM t WHERE id = 51");
    psql(&server, &format!("BACKUP INTO 'file://{}'", folder.path().display()));
    psql(
        &server,
        &format!("RESTORE TABLE t FROM 'file://{}' AS restored", folder.path().display()),
    );
    await_drained("restored");
    assert_eq!(psql(&nodes[2].server(), &nearest("restored")).trim(), "{50,49,52}");

    let eventual = |sql: &str| format!("SET consistency = 'eventual'\n{sql}");
    until("the node serves the last schema", &server, &eventual(&nearest("restored")), |rows| {
        rows == "{50,49,52}"
    });
    nodes[1..].iter_mut().for_each(NodeProcess::kill9);
    // A leader that has yet to notice would wait for the others.
    std::thread::sleep(std::time::Duration::from_secs(2));
    let moved = eventual(&format!("UPDATE t SET v = '[50.1,0]' WHERE id = 900\n{}", nearest("t")));
    until("a provisional row is found", &server, &moved, |rows| rows == "{900,50,49}");
    nodes[1..].iter_mut().for_each(NodeProcess::start);
    until("it is merged", &server, &nearest("t"), |rows| rows == "{900,50,49}");
    await_drained("t");
    assert_eq!(psql(&server, &nearest("t")).trim(), "{900,50,49}");
}
