//! Ranges merge after UNSPLIT and after DROP TABLE, and split by load, as SQL shows it.

use crate::consistency::{has_three_replicas, until};
use crate::{binary, node};
use testkit::{NodeProcess, Server, overtime, pgbench, psql};

const COUNT: &str = "SELECT count(*) FROM shanghai.ranges";

fn ranges(server: &Server) -> usize {
    psql(server, COUNT).trim().parse().expect("a number")
}

fn until_ranges(what: &str, server: &Server, count: usize) {
    until(what, server, COUNT, |now| now == count.to_string());
}

fn three_nodes() -> Vec<NodeProcess> {
    let mut nodes = NodeProcess::cluster(binary(), 3, &[]);
    nodes.iter_mut().for_each(NodeProcess::wait_ready);
    has_three_replicas(&nodes[0].server());
    nodes
}

#[test]
fn boundaries_made_by_hand_stay_until_they_are_unsplit() {
    let mut node = node();
    let server = node.server();
    psql(&server, "ALTER SYSTEM SET range_merge_delay = '200ms'");
    psql(&server, "CREATE TABLE t (id int PRIMARY KEY, a int); CREATE INDEX t_a ON t (a)");
    psql(&server, "INSERT INTO t SELECT g, g FROM generate_series(1, 40) g");
    let before = ranges(&server);
    psql(&server, "ALTER TABLE t SPLIT AT VALUES (10), (20), (30)");
    psql(&server, "ALTER INDEX t_a SPLIT AT VALUES (5), (15)");
    psql(&server, "ALTER TABLE t SPLIT APART");
    assert_eq!(ranges(&server), before + 7);

    // No range begins at 25.
    psql(&server, "ALTER TABLE t UNSPLIT AT VALUES (20), (25)");
    until_ranges("one boundary is gone", &server, before + 6);
    node.kill9();
    node.start();
    node.wait_ready();
    psql(&server, "ALTER INDEX t_a UNSPLIT ALL");
    until_ranges("the index's boundaries are gone", &server, before + 4);
    psql(&server, "ALTER TABLE t UNSPLIT ALL");
    until_ranges("all of the table's boundaries are gone", &server, before);
    assert_eq!(psql(&server, "SELECT count(*), sum(a) FROM t WHERE a > 0").trim(), "40|820");
}

#[test]
fn the_ranges_of_a_dropped_table_merge() {
    let nodes = three_nodes();
    let server = nodes[0].server();
    psql(&server, "ALTER SYSTEM SET gc_retention = '1s'");
    psql(&server, "ALTER SYSTEM SET undrop_retention = '1s'");
    for table in ["dropped", "kept"] {
        psql(&server, &format!("CREATE TABLE {table} (id int PRIMARY KEY)"));
        psql(&server, &format!("INSERT INTO {table} SELECT generate_series(1, 100)"));
    }
    let before = ranges(&server) + 2;
    psql(&server, "ALTER TABLE kept SPLIT APART");
    psql(&server, "ALTER TABLE dropped SPLIT AT VALUES (20), (40), (60), (80)");
    // The view shows this node's replicas, and a follower may not have applied the last split yet.
    until_ranges("all splits are applied", &server, before + 4);
    psql(&server, "DROP TABLE dropped");
    overtime::blocking_until(|| ranges(&server) == before);
    for node in &nodes {
        until_ranges("the empty ranges are merged", &node.server(), before);
        assert_eq!(psql(&node.server(), "SELECT count(*) FROM kept").trim(), "100");
    }
}

#[test]
fn a_range_that_is_hot_over_many_keys_splits_and_merges_only_when_it_is_cold() {
    let nodes = three_nodes();
    let server = nodes[0].server();
    psql(
        &server,
        "CREATE TABLE t AS SELECT generate_series(1, 1000) AS id; ALTER TABLE t ADD PRIMARY KEY (id)",
    );
    psql(&server, "ALTER SYSTEM SET range_requests_max = 30");
    psql(&server, "ALTER SYSTEM SET range_merge_delay = '3s'");
    let before = ranges(&server);
    let script = nodes[0].data_dir().with_extension("sql");
    std::fs::write(&script, "\\set id random(1, 1000)\nSELECT * FROM t WHERE id = :id;\n").unwrap();
    let read_for = |seconds| {
        pgbench(
            &server,
            &["-n", "-M", "prepared", "-R", "200", "-T", seconds, "-f", script.to_str().unwrap()],
        );
    };
    overtime::blocking_until(|| {
        read_for("4");
        ranges(&server) > before
    });
    assert!(ranges(&server) > before, "no split by load");
    read_for("8");
    assert!(nodes.iter().all(|node| !node.log().contains("merged two ranges")), "merged while hot");
    until_ranges("the cold halves are merged", &server, before);
}
