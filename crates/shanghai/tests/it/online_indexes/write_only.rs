//! What sessions, dumps and backups see of an index that is not valid yet. An open transaction holds the job in that state.

use super::{BY_U, Client, Running, advance, cluster, open_writer};
use crate::backups::Folder;
use testkit::output_of;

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
