//! What other sessions can do while an index is not valid. An open transaction holds the job in each state.

use super::{
    BY_A, BY_U, LAST_JOB, Running, STATE, advance, assert_agrees, cluster, open_writer, text,
};
use simulator::script::{Site, apply};
use simulator::simulated_cluster;

#[apply(simulated_cluster!)]
fn a_build_waits_for_older_writers_of_its_table_and_fails_no_transaction(site: Site) {
    let (nodes, mut client) = cluster(site, 200);
    client.run("CREATE TABLE other (id int)");
    let (mut writer, mut stranger) = (nodes[2].session(), nodes[2].session());
    writer.run("BEGIN; UPDATE t SET a = 1000 WHERE id = 1");
    stranger.run("BEGIN ISOLATION LEVEL REPEATABLE READ; INSERT INTO other VALUES (1)");
    let mut numbered = nodes[1].session();
    numbered.run("BEGIN; SELECT txid_current() FROM t");
    let build = Running::on(nodes[0], "CREATE INDEX CONCURRENTLY i ON t (a)");
    client.until(STATE, "f|f");
    client.run("UPDATE t SET a = 1001 WHERE id = 2");
    writer.run("INSERT INTO t VALUES (201, 1002, 201)");
    assert_eq!(text(&mut client, STATE), "f|f");
    writer.run("COMMIT");
    build.ends_with("CREATE INDEX");
    assert_eq!(text(&mut client, STATE), "t|t");

    // Its snapshot has no entries, and its id is older than the build.
    assert_eq!(text(&mut stranger, "SELECT count(*) FROM t WHERE a = 7"), "2");
    stranger.run("INSERT INTO t VALUES (202, 1003, 202)");
    stranger.run("COMMIT");
    numbered.run("DELETE FROM t WHERE id = 3; COMMIT");
    assert_eq!(text(&mut client, "SELECT id FROM t WHERE a >= 1000 ORDER BY a"), "1\n2\n201\n202");
    assert_agrees(&mut client, "t", "i", BY_A);
}

#[apply(simulated_cluster!)]
fn a_drop_hides_the_index_first_and_can_be_cancelled_until_writers_stop_adding_to_it(site: Site) {
    let (nodes, mut client) = cluster(site, 200);
    client.run("CREATE UNIQUE INDEX i ON t (u)");
    let mut reader = nodes[0].session();
    reader.run("BEGIN");
    reader.run("DECLARE c CURSOR FOR SELECT id FROM t WHERE u IN (198, 199, 200) ORDER BY u");
    let writer = open_writer(nodes[2]);

    let dropping = Running::on(nodes[0], "DROP INDEX CONCURRENTLY i");
    client.until(STATE, "t|f");
    client.run("INSERT INTO t VALUES (201, 0, 201)");
    client.run(&format!("SELECT pg_cancel_backend({})", dropping.pid));
    dropping.ends_with("57014");
    client.until(LAST_JOB, "cancelled");
    assert_eq!(text(&mut client, STATE), "t|t");
    assert_agrees(&mut client, "t", "i", BY_U);

    let dropping = Running::on(nodes[0], "DROP INDEX CONCURRENTLY i");
    let mut writer = advance(writer, nodes[2], &mut client, "f|f");
    client.run("INSERT INTO t VALUES (202, 0, 5)");
    client.run("DELETE FROM t WHERE id = 199");
    assert_eq!(text(&mut client, "SELECT count(*) FROM t WHERE u = 5"), "2");
    writer.run("COMMIT");
    dropping.ends_with("DROP INDEX");
    assert_eq!(text(&mut client, STATE), "");
    assert_eq!(text(&mut reader, "FETCH ALL c"), "198\n199\n200");
}

#[apply(simulated_cluster!)]
fn a_serializable_read_through_a_dropped_index_cannot_commit_a_write_skew(site: Site) {
    let (nodes, mut client) = cluster(site, 200);
    client.run("CREATE INDEX i ON t (a); CREATE TABLE other (id int)");
    let (mut reader, count) = (nodes[2].session(), "SELECT count(*) FROM t WHERE a = 500");
    reader.run("BEGIN ISOLATION LEVEL SERIALIZABLE");
    assert_eq!(text(&mut reader, count), "0");
    assert!(text(&mut reader, &format!("EXPLAIN {count}")).contains("using i "));
    client.run("DROP INDEX CONCURRENTLY i");
    client.run("BEGIN ISOLATION LEVEL SERIALIZABLE; SELECT count(*) FROM other");
    client.run("INSERT INTO t VALUES (500, 500, 500); COMMIT");
    reader.run("INSERT INTO other VALUES (1)");
    reader.fails("COMMIT", "40001");
}
