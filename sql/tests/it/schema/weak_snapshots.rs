//! Causal and eventual statements read schema and rows as of one timestamp, also with a token from another node.

use crate::harness::Client;
use crate::in_process_cluster::Cluster;
use core_domain::{ClusterId, NodeId};
use sql::{ConnectParams, Server, ServerConfig};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Long, so that a snapshot of the replicas is almost always older than a change that has just committed.
const CLOSE_INTERVAL: Duration = Duration::from_millis(400);

async fn start() -> (Cluster, Vec<Arc<Server>>) {
    let mut cluster = Cluster::start(&[1, 2, 3]).await;
    cluster.close_timestamps(CLOSE_INTERVAL);
    let serve = |node| {
        let config =
            ServerConfig { node: NodeId(node), ..ServerConfig::single(ClusterId(42), [7; 32]) };
        sql::start(cluster.kv(node), config)
    };
    let servers = (1..=3).map(serve).collect();
    (cluster, servers)
}

async fn connect(server: &Arc<Server>, sql: &str) -> Client {
    let params = ConnectParams { user: "shanghai".to_owned(), ..ConnectParams::default() };
    let mut client = Client::of(server.connect(params).await.unwrap());
    commit(&mut client, sql).await;
    client
}

async fn commit(client: &mut Client, sql: &str) -> String {
    let deadline = Instant::now() + testkit::overtime::LIMIT;
    loop {
        let answer = client.run(sql).await;
        if !answer.contains("ERROR") {
            return answer;
        }
        let may_pass = answer.contains("ERROR 40001") || answer.contains("ERROR 58030");
        assert!(may_pass && Instant::now() < deadline, "{sql}: {answer}");
    }
}

/// Until the replicas of the client's node give this answer.
async fn until_served(client: &mut Client, sql: &str, answer: &str) {
    let deadline = Instant::now() + testkit::overtime::LIMIT;
    loop {
        let found = client.run(sql).await;
        if found == answer && !client.run("show last_guarantee").await.contains("served=strong") {
            return;
        }
        assert!(Instant::now() < deadline, "{sql}: {found}");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_definition_never_meets_an_older_snapshot() {
    let (_cluster, servers) = start().await;
    // Each change keeps the answer 1.
    let cases = [
        (
            "create view v as select n from t where n = 1",
            "update t set n = 2; create or replace view v as select n from t where n = 2",
            "select count(*) from v",
        ),
        (
            "create function f() returns int language sql immutable as 'select 1'",
            "update t set n = 2; create or replace function f() returns int language sql immutable as 'select 2'",
            "select count(*) from t where n = f()",
        ),
        (
            "create function f() returns int language plpgsql as 'begin return 1; end'",
            "update t set n = 2; create or replace function f() returns int language plpgsql as 'begin return 2; end'",
            "select count(*) from t where n = f()",
        ),
        (
            "create type e as enum ('1')",
            "update t set n = 2; alter type e rename value '1' to '2'",
            "select count(*) from t where n::text = enum_first(null::e)::text",
        ),
        (
            "alter table t enable row level security; create policy p on t using (n = 1)",
            "update t set n = 2; alter policy p on t using (n = 2)",
            "select count(*) from t",
        ),
        (
            "create table p (n int) partition by list (n); create table p1 partition of p for values in (1);
             create table p2 partition of p for values in (2); insert into p values (1)",
            "insert into p values (2); drop table p1",
            "select count(*) from p",
        ),
        (
            "create table u (n int); create table public.u (n int); insert into u values (1)",
            "insert into public.u values (1); drop table u",
            "select count(*) from u",
        ),
        (
            "create table u (id int primary key, n int)",
            "insert into u table t; alter table t rename to gone; alter table u rename to t",
            "select id from t where id = 1",
        ),
    ];
    let mut changer =
        connect(&servers[0], "create role reader; grant pg_read_all_data to reader").await;
    let mut readers = Vec::new();
    for (number, (setup, _, _)) in cases.iter().enumerate() {
        let path = format!("set search_path = s{number}, public");
        let table = "create table t (id int primary key, n int); insert into t values (1, 1)";
        commit(&mut changer, &format!("create schema s{number}; {path}; {table}; {setup}")).await;
        let level = ["causal", "eventual"][number % 2];
        readers.push(
            connect(&servers[0], &format!("{path}; set role reader; set consistency = {level}"))
                .await,
        );
    }
    let mut wrong = Vec::new();
    for (number, ((_, change, query), reader)) in cases.iter().zip(&mut readers).enumerate() {
        until_served(reader, query, "1\nSELECT 1").await;
        commit(&mut changer, &format!("set search_path = s{number}, public; {change}")).await;
        let answer = commit(reader, query).await;
        if answer != "1\nSELECT 1" {
            wrong.push(format!("{query} after {change}: {answer}"));
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_isolated_node_serves_what_it_has_and_refuses_a_token_that_has_seen_more() {
    let (cluster, servers) = start().await;
    // A leader on the third node would serve snapshots above what its replicas have closed.
    for range in [replication::SYSTEM_RANGE, crate::in_process_cluster::DATA_RANGE] {
        cluster.transfer(range, 1).await;
    }
    let removals = [
        ("truncate t0", "SELECT 0"),
        (
            "create table new (id int primary key); drop table t1; alter table new rename to t1",
            "SELECT 0",
        ),
        ("alter table t2 alter id type bigint using id + 1", "SELECT 0"),
        ("drop table t3", "ERROR 42P01"),
    ];
    let read = |number| format!("select id from t{number} where id = 1");
    let causal = "set consistency = causal; set causal_timeout = '200ms'";
    let mut changer = connect(&servers[0], "select 1").await;
    for number in 0..removals.len() {
        commit(
            &mut changer,
            &format!(
                "create table t{number} (id int primary key); insert into t{number} values (1)"
            ),
        )
        .await;
    }
    let mut isolated = Vec::new();
    for number in 0..removals.len() {
        let mut client = connect(&servers[2], causal).await;
        until_served(&mut client, &read(number), "1\nSELECT 1").await;
        isolated.push(client);
    }
    // Sessions that have seen nothing since.
    let mut witnesses = Vec::new();
    for _ in removals {
        witnesses.push(connect(&servers[0], "set consistency = strong").await);
    }
    cluster.net_cut(3);
    for (number, ((removal, seen), mut witness)) in removals.into_iter().zip(witnesses).enumerate()
    {
        commit(&mut changer, removal).await;
        let answer = witness.run(&read(number)).await;
        assert!(answer.starts_with(seen), "{removal}: {answer}");
        let token = witness.run("show causal_token").await;
        let token = token.lines().next().unwrap();
        let client = &mut isolated[number];
        assert_eq!(client.run(&read(number)).await, "1\nSELECT 1", "without the token");
        let answer = client.run(&format!("set causal_token = '{token}'; {}", read(number))).await;
        assert!(answer.contains("ERROR 58030"), "{removal}: {answer}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_causal_read_waits_for_a_catalog_that_is_slow_to_read() {
    let (cluster, servers) = start().await;
    for range in [replication::SYSTEM_RANGE, crate::in_process_cluster::DATA_RANGE] {
        cluster.transfer(range, 1).await;
    }
    let mut changer = connect(&servers[0], "create table t as select 0 n").await;
    let mut reader =
        connect(&servers[2], "set consistency = causal; set causal_timeout = '1min'").await;
    until_served(&mut reader, "select n from t", "0\nSELECT 1").await;
    let leader = crate::in_process_cluster::address(1);
    cluster.net.slow_down_service(&leader, "range", Duration::from_millis(150));
    for round in 1..=3 {
        commit(&mut changer, &format!("create table u{round} (); update t set n = {round}")).await;
        let token = changer.run("show causal_token").await;
        let token = token.lines().next().unwrap();
        commit(&mut reader, &format!("set causal_token = '{token}'")).await;
        assert_eq!(reader.run("select n from t").await, format!("{round}\nSELECT 1"));
    }
}

/// The first node has the oracle, so a new snapshot needs no other node. The table's leader closes nothing, so there is no old one.
#[tokio::test(flavor = "multi_thread")]
async fn a_provisional_write_that_lacks_a_fitting_catalog_heeds_its_timeout() {
    use core_domain::{TimestampOracle, TxnId};
    use transactions::{RangeRequest, Write};
    let cluster = Cluster::start_apart(&[1], &[1, 2, 3], query::SendTuning::default()).await;
    let kv = cluster.kv(1);
    kv.take_provisional_writes(1).unwrap();
    let config = ServerConfig { node: NodeId(1), ..ServerConfig::single(ClusterId(42), [7; 32]) };
    let server = sql::start(cluster.kv(1), config);
    let table =
        "create table t (id int primary key, n int) with (conflict_resolution = 'last_write_wins')";
    connect(&server, table).await;
    for replica in cluster.nodes[&1].store.groups() {
        let range = replica.descriptor().range;
        if range != replication::SYSTEM_RANGE {
            cluster.transfer(range, 2).await;
        }
    }
    kv.close_timestamps(CLOSE_INTERVAL);
    crate::harness::until("the node knows of others", async || !kv.replica_lag().is_zero()).await;
    let mut writer =
        connect(&server, "set consistency = eventual; set statement_timeout = 500").await;

    // A schema change has advanced the epoch, and stays undecided until it expires.
    let primary = catalog::persistence::version_key();
    let txn = TxnId(kv.now().await.unwrap().0);
    let writes = vec![Write { key: primary.clone(), value: None, seen: None }];
    let prewrite = RangeRequest::Prewrite { txn, primary: primary.clone(), writes, locked: vec![] };
    crate::in_process_cluster::execute(&cluster, &primary, prewrite).await.unwrap();
    cluster.nodes[&1].evaluator.hear_of_epoch(kv.now().await.unwrap());

    let began = Instant::now();
    let answer = writer.run("update t set n = 1").await;
    assert!(answer.starts_with("ERROR 57014"), "{answer}");
    assert!(began.elapsed() < Duration::from_secs(3), "{:?}", began.elapsed());
}
