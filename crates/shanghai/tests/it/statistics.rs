//! Table statistics on real processes: they reach every node, and survive restarts.

use crate::binary;
use crate::consistency::{has_three_replicas, until};
use testkit::{NodeProcess, psql};

/// The row count and all of `pg_stats`, on one line.
const STATISTICS: &str = "SELECT reltuples, string_agg(s::text, ' ' ORDER BY attname) \
     FROM pg_stats s JOIN pg_class ON relname = tablename WHERE tablename = 't' GROUP BY 1";

#[test]
fn statistics_reach_every_node_and_survive_a_restart_of_all() {
    let mut nodes = NodeProcess::cluster(binary(), 3, &[]);
    nodes.iter_mut().for_each(NodeProcess::wait_ready);
    let first = nodes[0].server();
    psql(&first, "CREATE TABLE t (id int PRIMARY KEY, kind text, price numeric, at timestamptz)");
    psql(&first, "ALTER TABLE t SPLIT AT VALUES (100)");
    has_three_replicas(&first);
    psql(
        &first,
        "INSERT INTO t SELECT g, nullif(g % 4, 0), g / 8.0, to_timestamp(g % 120) \
         FROM generate_series(1, 300) g",
    );
    for node in &nodes {
        until("the automatic analysis arrives", &node.server(), STATISTICS, |found| {
            found.starts_with("300|(public,t,at,")
        });
    }

    let second = nodes[1].server();
    psql(
        &second,
        "BEGIN ISOLATION LEVEL SERIALIZABLE; DELETE FROM t WHERE id > 290; ANALYZE t; COMMIT",
    );
    let expected = psql(&second, STATISTICS).trim().to_owned();
    assert!(expected.starts_with("290|(public,t,at,"), "{expected}");
    for node in &nodes {
        until("the result of ANALYZE arrives", &node.server(), STATISTICS, |s| s == expected);
    }

    // No new analysis can stand in for the stored one.
    psql(&second, "ALTER TABLE t SET (autovacuum_enabled = false)");
    nodes.iter_mut().for_each(NodeProcess::kill9);
    nodes.iter_mut().for_each(NodeProcess::start);
    nodes.iter_mut().for_each(NodeProcess::wait_ready);
    for node in &nodes {
        until("the statistics are back", &node.server(), STATISTICS, |s| s == expected);
    }
}

#[test]
fn a_node_without_a_majority_keeps_its_statistics() {
    let mut nodes = NodeProcess::cluster(binary(), 3, &[]);
    nodes.iter_mut().for_each(NodeProcess::wait_ready);
    let server = nodes[0].server();
    psql(&server, "CREATE TABLE t AS SELECT generate_series(1, 20) AS id");
    psql(&server, "ANALYZE t");
    has_three_replicas(&server);
    let rows = "SET consistency = 'eventual'; SELECT reltuples FROM pg_class WHERE relname = 't'";
    let is_twenty = |found: &str| found.trim().ends_with("20");
    until("eventual reads see the table", &server, rows, is_twenty);
    nodes[1..].iter_mut().for_each(NodeProcess::kill9);
    let dead =
        "SET consistency = 'eventual'; SELECT count(*) FROM shanghai.nodes WHERE state = 'live'";
    until("it notices that it is alone", &server, dead, |found| found.trim().ends_with('1'));
    assert!(is_twenty(&psql(&server, rows)));
}
