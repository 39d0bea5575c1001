//! Sizes of tables and the last numbers of sequences, as each node of a cluster tells them.

use crate::{binary, node};
use testkit::{NodeProcess, Server, psql};

fn size(server: &Server, call: &str) -> i64 {
    psql(server, &format!("SELECT {call}")).trim().parse().expect("a number")
}

#[test]
fn every_node_tells_sizes_that_follow_the_data() {
    let mut nodes = NodeProcess::cluster(binary(), 3, &[]);
    nodes.iter_mut().for_each(NodeProcess::wait_ready);
    let first = nodes[0].server();
    psql(&first, "CREATE TABLE t (id serial PRIMARY KEY, body text)");
    psql(&first, "ALTER TABLE t SPLIT AT VALUES (150)");
    for (statement, rows) in [
        ("INSERT INTO t (body) SELECT repeat('x', 1000) FROM generate_series(1, 100)", 100),
        ("INSERT INTO t (body) SELECT repeat('x', 1000) FROM generate_series(1, 200)", 300),
        ("DELETE FROM t WHERE id > 50", 50),
    ] {
        psql(&first, statement);
        for node in &nodes {
            for call in ["pg_relation_size('t')", "pg_database_size(current_database())"] {
                let bytes = size(&node.server(), call);
                assert!(
                    (rows * 1000..rows * 1100).contains(&bytes),
                    "{call}: {bytes} for {rows} rows"
                );
            }
            assert!(size(&node.server(), "last_value FROM pg_sequences") >= rows);
        }
    }
}

#[test]
fn a_large_table_is_sized_in_memory_and_in_files() {
    const MB: i64 = 1 << 20;
    let mut node = node();
    psql(&node.server(), "CREATE TABLE t (id int PRIMARY KEY, body text)");
    // A megabyte that does not compress much, in each row.
    let body = "SELECT string_agg(md5(n::text), '') FROM generate_series(1, 32768) n";
    psql(
        &node.server(),
        &format!("INSERT INTO t SELECT g, ({body}) FROM generate_series(1, 40) g"),
    );
    let fresh = size(&node.server(), "pg_total_relation_size('t')");
    assert!((20 * MB..50 * MB).contains(&fresh), "{fresh}");
    // After a restart the rows are in files, and only the first of them are read.
    node.terminate(std::time::Duration::from_secs(60));
    node.start();
    node.wait_ready();
    let stored = size(&node.server(), "pg_total_relation_size('t')");
    assert!((20 * MB..50 * MB).contains(&stored), "{stored}");
}
