//! The life of a slot: its start, its one reader, and its end.

use super::*;
use pgstream::{Client, Mode};
use testkit::simple_client::BlockingClient;

const TABLE: &str = "create table t (id int primary key); create publication p for table t";
const START: &str =
    "START_REPLICATION SLOT s LOGICAL 0/0 (proto_version '1', publication_names 'p')";

fn node_with(settings: &[&str]) -> NodeProcess {
    let mut node = NodeProcess::new(
        binary(),
        Vec::new(),
        &Vec::from_iter(settings.iter().flat_map(|own| ["-c", own])),
    );
    node.start();
    node.wait_ready();
    psql(&node.server(), TABLE);
    node
}

async fn connect(server: &Server) -> pgstream::Result<Client> {
    Client::connect(&server.url().parse()?, Mode::Replication, None).await
}

#[tokio::test]
async fn the_first_slot_waits_for_writers_that_have_logged_nothing() {
    let node = node_with(&[]);
    let server = node.server();
    let (mut writer, mut creator) =
        (connect(&server).await.unwrap(), connect(&server).await.unwrap());
    writer.query("set search_path = public; begin; insert into t values (1); prepare transaction 'a'; begin; insert into t values (2)").await.unwrap();
    let finishing = async {
        for end in ["commit", "commit prepared 'a'"] {
            tokio::time::sleep(std::time::Duration::from_millis(700)).await;
            writer.query(end).await.unwrap();
        }
    };
    let (slot, ()) =
        tokio::join!(creator.row("CREATE_REPLICATION_SLOT s LOGICAL pgoutput"), finishing);
    psql(&server, "insert into t values (3)");
    refused(&server, &format!("select txid_current(); {}", create_slot("t")), "25001");
    let at_start = format!(
        "begin isolation level repeatable read; set transaction snapshot '{}'; table t",
        slot.unwrap().text(2)
    );
    assert_eq!(ask(&server, &at_start).unwrap(), "1\n2");
    assert_eq!(kinds(&server, "'p'"), "BRIC");
}

#[test]
fn a_paused_node_cannot_commit_what_a_new_slot_would_miss() {
    let nodes = three_nodes();
    psql(&nodes[0].server(), TABLE);
    psql(&nodes[0].server(), "create table keyless (a int); alter publication p add table keyless");
    let mut writer = BlockingClient::connect(&nodes[2].server(), overtime::LIMIT).unwrap();
    writer.query("begin; insert into keyless values (1)").unwrap();
    nodes[2].pause();
    until(&nodes[0].server(), &format!("select count(*) from ({}) slot", create_slot("s")), "1");
    nodes[2].resume();
    let answer = writer.query("commit").unwrap();
    assert!(answer[0].contains("40001"), "{answer:?}");
}

#[tokio::test]
async fn a_slot_has_one_reader_and_a_temporary_one_ends_with_its_session() {
    let node = node_with(&[]);
    let (mut first, mut second) =
        (connect(&node.server()).await.unwrap(), connect(&node.server()).await.unwrap());
    first
        .query("CREATE_REPLICATION_SLOT brief TEMPORARY LOGICAL pgoutput NOEXPORT_SNAPSHOT")
        .await
        .unwrap();
    first.query("CREATE_REPLICATION_SLOT s LOGICAL pgoutput").await.unwrap();
    first.query("SET wal_sender_timeout = '5s'").await.unwrap();
    first.start_copy(START).await.unwrap();
    assert_eq!(second.start_copy(START).await.unwrap_err().sqlstate, "55006");
    // The first never answers.
    second.query("DROP_REPLICATION_SLOT s WAIT").await.unwrap();
    until(&node.server(), "select count(*) from pg_replication_slots", "0");
}

#[test]
fn a_forgotten_slot_is_lost_after_a_warning_and_an_idle_one_is_not() {
    let node = node_with(&["slot_lag_max=16s", "gc_retention=1s", "health_stall_max=1s"]);
    let (server, idle) = (node.server(), node.server().with_database("postgres"));
    psql(&idle, &create_slot("idle"));
    psql(&server, &create_slot("s"));
    psql(&server, "insert into t values (1); drop table t");
    until_health(&node, "slot_lagging");
    let health = node.http("/health/cluster").unwrap().1;
    assert!(!health.contains("blocked by a slot's consumer"), "it has never had one: {health}");
    assert_eq!(kinds(&server, "'p'"), "BRIC");
    assert!(
        node.http("/metrics")
            .unwrap()
            .1
            .contains("shanghai_feed_lag_seconds{kind=\"slot\",database=\"shanghai\",name=\"s\"}")
    );
    until_health(&node, "slot_lost");
    assert_eq!(
        ask(&server, "select slot_name, wal_status from pg_replication_slots").unwrap(),
        "idle|reserved\ns|lost"
    );
    refused(&server, "select pg_replication_slot_advance('s', pg_current_wal_lsn())", "55000");
    psql(&server, "select pg_drop_replication_slot('s')");
}

#[tokio::test]
async fn a_consumer_that_has_stopped_is_a_stall_until_one_is_back() {
    let node = node_with(&["health_stall_max=3s"]);
    let server = node.server();
    psql(&server, &create_slot("s"));
    let stream = async || {
        let mut consumer = connect(&server).await.unwrap();
        consumer.start_copy(START).await.unwrap();
        consumer.frame().await.unwrap();
        consumer
    };
    psql(&server, "insert into t values (1)");
    drop(stream().await);
    until_health(&node, "blocked by a slot's consumer");
    // It confirms nothing, so the slot still lags.
    let _consumer = stream().await;
    let is_stalled = || node.metric("shanghai_service_stalled{service=\"slots\"}") > 0.0;
    overtime::blocking_until(|| !is_stalled());
    assert!(!is_stalled());
    assert!(node.metric("shanghai_service_waiting_seconds{service=\"slots\"}") > 10.0);
}

#[tokio::test]
async fn slots_and_publications_need_privileges() {
    let node = node_with(&["privileges=enforced"]);
    let (admin, ann) = (node.server(), Server { user: "ann".into(), ..node.server() });
    psql(
        &admin,
        "create role ann login; grant create on database shanghai to ann; grant all on t to ann",
    );
    psql(&admin, &create_slot("s"));
    assert_eq!(connect(&ann).await.err().unwrap().sqlstate, "42501");
    for sql in [
        &create_slot("own"),
        "select pg_drop_replication_slot('s')",
        "select pg_replication_slot_advance('s', '1/1')",
        "select pg_logical_slot_peek_binary_changes('s', null, null, 'a', 'b')",
        "create publication q for table t",
        "create publication q for all tables",
        "create publication q for tables in schema public",
        "alter publication p drop table t",
        "alter publication p owner to ann",
        "drop publication p",
        "alter table t replica identity full",
        "create subscription u connection 'password=a' publication p with (connect = false)",
    ] {
        refused(&ann, sql, "42501");
    }
    psql(&admin, "alter role ann replication");
    connect(&ann).await.unwrap().start_copy(START).await.unwrap();
}

#[tokio::test]
async fn a_restored_cluster_loses_its_older_slots_and_a_restored_table_warns() {
    let (original, node, folder) = (node_with(&[]), crate::node(), crate::backups::Folder::new());
    folder.run(&original.server(), "BACKUP INTO $url");
    let server = node.server();
    psql(&server, &format!("{}; {}", create_slot("s"), create_slot("idle")));
    let mut reader = connect(&server).await.unwrap();
    reader.start_copy(START).await.unwrap();
    folder.run(&server, "RESTORE CLUSTER FROM $url");
    assert_eq!(ask(&server, "select wal_status from pg_replication_slots").unwrap(), "lost\nlost");
    refused(&server, "select pg_replication_slot_advance('idle', pg_current_wal_lsn())", "55000");
    let ended = loop {
        if let Err(error) = reader.frame().await {
            break error;
        }
    };
    assert_eq!(ended.sqlstate, "55000");
    until_health(&node, "slot_lost");
    until(&server, "select pg_drop_replication_slot('s')", "");
    psql(&server, &create_slot("s"));
    psql(&server, "insert into t values (1)");
    assert_eq!(kinds(&server, "'p'"), "BRIC");

    psql(&server, "drop table t; create publication everything for all tables");
    let (_, warnings) = folder.run_with_warnings(&server, "RESTORE TABLE t FROM $url");
    assert!(warnings.contains("change feeds do not send the rows"), "{warnings}");
}

#[tokio::test]
async fn an_exported_snapshot_lasts_until_the_next_command_of_its_connection() {
    let node = node_with(&["gc_retention=1s"]);
    let server = node.server();
    psql(&server, "create table other as select 1 a");
    let import = |id: &str| {
        format!(
            "begin isolation level repeatable read; set transaction snapshot '{id}'; table other"
        )
    };
    let await_collection = |id: &str| {
        overtime::blocking_until(|| ask(&server, &import(id)).is_err());
        refused(&server, &import(id), "72000");
    };
    let earlier = ask(&server, "select pg_export_snapshot()").unwrap();
    let mut exporter = connect(&server).await.unwrap();
    let slot = exporter.row("CREATE_REPLICATION_SLOT s LOGICAL pgoutput").await.unwrap();
    psql(&server, "update other set a = 2");
    // Only the connection holds the snapshot from now on.
    psql(&server, "select pg_drop_replication_slot('s')");
    await_collection(&earlier);
    // Two more rounds of the collector.
    tokio::time::sleep(std::time::Duration::from_secs(4)).await;
    assert_eq!(ask(&server, &import(slot.text(2))).unwrap(), "1");
    exporter.query("IDENTIFY_SYSTEM").await.unwrap();
    await_collection(slot.text(2));
}
