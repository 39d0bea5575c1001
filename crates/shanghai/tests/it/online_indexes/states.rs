//! What other sessions can do while an index is not valid. An open transaction holds the job in each state.

use super::{BY_A, BY_U, Client, LAST_JOB, Running, STATE, advance, cluster, open_writer};
use crate::backups::Folder;
use testkit::output_of;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_build_waits_for_older_writers_of_its_table_and_fails_no_transaction() {
    let (nodes, mut client) = cluster(200).await;
    client.run("CREATE TABLE other (id int)").await;
    let (mut writer, mut stranger) = (Client::of(&nodes[2]).await, Client::of(&nodes[2]).await);
    writer.run("BEGIN; UPDATE t SET a = 1000 WHERE id = 1").await;
    stranger.run("BEGIN ISOLATION LEVEL REPEATABLE READ; INSERT INTO other VALUES (1)").await;
    let mut numbered = Client::of(&nodes[1]).await;
    numbered.run("BEGIN; SELECT txid_current() FROM t").await;
    let build = Running::on(&nodes[0], "CREATE INDEX CONCURRENTLY i ON t (a)").await;
    client.until(STATE, "f|f").await;
    client.run("UPDATE t SET a = 1001 WHERE id = 2").await;
    writer.run("INSERT INTO t VALUES (201, 1002, 201)").await;
    assert_eq!(client.run(STATE).await, "f|f");
    writer.run("COMMIT").await;
    build.ends_with("CREATE INDEX").await;
    assert_eq!(client.run(STATE).await, "t|t");

    // Its snapshot has no entries, and its id is older than the build.
    assert_eq!(stranger.run("SELECT count(*) FROM t WHERE a = 7").await, "2");
    stranger.run("INSERT INTO t VALUES (202, 1003, 202)").await;
    stranger.run("COMMIT").await;
    numbered.run("DELETE FROM t WHERE id = 3; COMMIT").await;
    assert_eq!(client.run("SELECT id FROM t WHERE a >= 1000 ORDER BY a").await, "1\n2\n201\n202");
    client.agrees("t", "i", BY_A).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_write_only_index_is_maintained_and_not_relied_on() {
    let (nodes, mut client) = cluster(200).await;
    client.run("INSERT INTO t VALUES (201, 0, 7), (202, 0, 8)").await;
    let writer = open_writer(&nodes[2]).await;
    let build = Running::on(&nodes[0], "CREATE UNIQUE INDEX CONCURRENTLY i ON t (u)").await;
    let mut writer = advance(writer, &nodes[2], &mut client, "t|f").await;

    assert_eq!(client.run("SELECT count(*) FROM t WHERE u = 7").await, "2");
    client.fails("INSERT INTO t VALUES (300, 0, 300) ON CONFLICT (u) DO NOTHING", "42P10").await;
    client.fails("DROP INDEX CONCURRENTLY i", "55006").await;
    client.run("CREATE TABLE copy (LIKE t INCLUDING INDEXES)").await;
    assert_eq!(
        client.run("SELECT indexname FROM pg_indexes WHERE tablename = 'copy'").await,
        "copy_pkey"
    );
    let (server, folder) = (nodes[1].server(), Folder::new());
    let dump =
        output_of(server.command_of(testkit::Major::V18, "pg_dump").arg("--schema-only")).unwrap();
    assert!(
        dump.contains("CREATE TABLE public.t") && !dump.contains("CREATE UNIQUE INDEX"),
        "{dump}"
    );

    // Rows beyond the last one get their entries from writers alone. Removing their duplicates must leave those.
    client.run("INSERT INTO t VALUES (301, 0, 9), (302, 0, 10)").await;
    client.fails("INSERT INTO t VALUES (303, 0, 9)", "23505").await;
    client.run("DELETE FROM t WHERE id IN (9, 201, 202)").await;
    client.run("UPDATE t SET u = 1010 WHERE id = 10").await;
    client.fails("INSERT INTO t VALUES (303, 0, 9)", "23505").await;
    client.fails("INSERT INTO t VALUES (303, 0, 10)", "23505").await;
    let copy = r"\copy t FROM PROGRAM 'echo 304,0,304' CSV";
    output_of(server.command("psql").args(["-X", "-c", copy])).unwrap();
    client.fails("INSERT INTO t VALUES (305, 0, 304)", "23505").await;
    folder.back_up(&server);
    let mut snapshot = Client::of(&nodes[2]).await;
    snapshot.run("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT count(*) FROM t").await;

    writer.run("COMMIT").await;
    build.ends_with("CREATE INDEX").await;
    client.agrees("t", "i", BY_U).await;
    assert_eq!(snapshot.run("SELECT id FROM t WHERE u = 100").await, "100");
    snapshot.run("INSERT INTO t VALUES (400, 0, 400) ON CONFLICT (u) DO NOTHING").await;
    snapshot.run("COMMIT").await;
    folder.run(&server, "RESTORE TABLE t FROM $url AS restored");
    assert_eq!(
        client.run("SELECT indexname FROM pg_indexes WHERE tablename = 'restored'").await,
        "restored_pkey"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_drop_hides_the_index_first_and_can_be_cancelled_until_writers_stop_adding_to_it() {
    let (nodes, mut client) = cluster(200).await;
    client.run("CREATE UNIQUE INDEX i ON t (u)").await;
    let mut reader = Client::of(&nodes[0]).await;
    reader.run("BEGIN").await;
    reader.run("DECLARE c CURSOR FOR SELECT id FROM t WHERE u IN (198, 199, 200) ORDER BY u").await;
    let writer = open_writer(&nodes[2]).await;

    let dropping = Running::on(&nodes[0], "DROP INDEX CONCURRENTLY i").await;
    client.until(STATE, "t|f").await;
    client.run("INSERT INTO t VALUES (201, 0, 201)").await;
    client.run(&format!("SELECT pg_cancel_backend({})", dropping.pid)).await;
    dropping.ends_with("ERROR 57014").await;
    client.until(LAST_JOB, "cancelled").await;
    assert_eq!(client.run(STATE).await, "t|t");
    client.agrees("t", "i", BY_U).await;

    let dropping = Running::on(&nodes[0], "DROP INDEX CONCURRENTLY i").await;
    let mut writer = advance(writer, &nodes[2], &mut client, "f|f").await;
    client.run("INSERT INTO t VALUES (202, 0, 5)").await;
    client.run("DELETE FROM t WHERE id = 199").await;
    assert_eq!(client.run("SELECT count(*) FROM t WHERE u = 5").await, "2");
    writer.run("COMMIT").await;
    dropping.ends_with("DROP INDEX").await;
    assert_eq!(client.run(STATE).await, "");
    assert_eq!(reader.run("FETCH ALL c").await, "198\n199\n200");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_serializable_read_through_a_dropped_index_cannot_commit_a_write_skew() {
    let (nodes, mut client) = cluster(200).await;
    client.run("CREATE INDEX i ON t (a); CREATE TABLE other (id int)").await;
    let (mut reader, count) = (Client::of(&nodes[2]).await, "SELECT count(*) FROM t WHERE a = 500");
    reader.run("BEGIN ISOLATION LEVEL SERIALIZABLE").await;
    assert_eq!(reader.run(count).await, "0");
    assert!(reader.run(&format!("EXPLAIN {count}")).await.contains("using i "));
    client.run("DROP INDEX CONCURRENTLY i").await;
    client.run("BEGIN ISOLATION LEVEL SERIALIZABLE; SELECT count(*) FROM other").await;
    client.run("INSERT INTO t VALUES (500, 500, 500); COMMIT").await;
    reader.run("INSERT INTO other VALUES (1)").await;
    reader.fails("COMMIT", "40001").await;
}
