//! AS OF SYSTEM TIME over the wire, where single rows are read the shortest way.

use crate::{node, soak};
use std::time::{Duration, Instant};
use testkit::psql;
use testkit::simple_client::BlockingClient;

#[test]
fn a_row_is_read_as_it_was() {
    let node = node();
    let run = |sql: &str| psql(&node.server(), sql).trim().to_owned();
    run("CREATE TABLE t (id int PRIMARY KEY, n int)");
    run("INSERT INTO t VALUES (1, 1), (2, 10)");
    // A transaction's number is an oracle timestamp.
    let then = run("SELECT txid_current()");
    run("UPDATE t SET n = n + 1");
    for _ in 0..3 {
        let past = format!("SELECT n FROM t AS OF SYSTEM TIME '{then}' WHERE id = 1");
        assert_eq!(run(&past), "1");
        let sum = format!("SELECT sum(n) FROM t AS OF SYSTEM TIME '{then}'");
        assert_eq!(run(&sum), "11");
        assert_eq!(run("SELECT n FROM t WHERE id = 1"), "2");
    }
    let prepared = format!(
        "PREPARE p(int) AS SELECT n FROM t AS OF SYSTEM TIME '{then}' WHERE id = $1; \
         EXECUTE p(1); EXECUTE p(2)"
    );
    let numbers: Vec<String> =
        run(&prepared).lines().filter(|l| l.parse::<i32>().is_ok()).map(str::to_owned).collect();
    assert_eq!(numbers, ["1", "10"]);
}

/// Those who look for the first job do not step over all that were there before.
#[test]
fn a_queue_stays_fast_after_many_rows_have_passed_through() {
    const BATCH: u32 = 25_000;
    let rows = if soak() { 1_000_000 } else { 100_000 };
    let node = node();
    let server = node.server();
    psql(&server, "CREATE TABLE job (id int PRIMARY KEY, what text)");
    for first in (0..rows).step_by(BATCH as usize) {
        let insert =
            format!("SELECT n, 'work' FROM generate_series({first}, {}) n", first + BATCH - 1);
        psql(&server, &format!("INSERT INTO job {insert}"));
        psql(&server, "DELETE FROM job");
    }
    let mut worker = BlockingClient::connect(&server, Duration::from_secs(10)).unwrap();
    psql(&server, "CREATE TABLE fresh (id int PRIMARY KEY, what text)");
    let mut poll = |table: &str, id: u32| {
        worker.query(&format!("INSERT INTO {table} VALUES ({id}, 'work')")).unwrap();
        let began = Instant::now();
        let poll = format!("SELECT id FROM {table} ORDER BY id LIMIT 1 FOR UPDATE SKIP LOCKED");
        assert_eq!(worker.query(&poll).unwrap()[0], id.to_string());
        let took = began.elapsed();
        worker.query(&format!("DELETE FROM {table} WHERE id = {id}")).unwrap();
        took
    };
    // In turns, so that a busy machine slows both alike.
    let (mut polls, mut fresh): (Vec<Duration>, Vec<Duration>) =
        (rows..rows + 51).map(|id| (poll("job", id), poll("fresh", id))).unzip();
    polls.sort();
    fresh.sort();
    println!("polls: {:?} at the median; of a fresh table: {:?}", polls[25], fresh[25]);
    let limit = Duration::from_millis(10);
    let limit = if soak() { limit } else { limit.max(3 * fresh[25]) };
    assert!(polls[25] < limit, "{polls:?}, of a fresh table: {fresh:?}");
}
