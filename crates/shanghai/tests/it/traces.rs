//! Traces of statements: in `shanghai.last_trace`, and at a collector.

use crate::binary;
use crate::consistency::{ask, has_three_replicas, until};
use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use opentelemetry_proto::tonic::common::v1::any_value::Value;
use opentelemetry_proto::tonic::trace::v1::Span;
use prost::Message as _;
use std::collections::BTreeSet;
use std::io::{BufReader, Write};
use std::net::TcpListener;
use std::sync::mpsc;
use std::time::Duration;
use testkit::NodeProcess;
use testkit::http::Message;
use testkit::simple_client::BlockingClient;

const TIMEOUT: Duration = Duration::from_secs(30);
const TRACE_ID: u128 = 0x0af7_6519_16cd_43dd_8448_eb21_1c80_319c;
const PARENT_ID: u64 = 0xb7ad_6b71_6920_3331;

/// An OTLP/HTTP collector. Returns its endpoint, and the spans of each request.
fn collector() -> (String, mpsc::Receiver<Vec<Span>>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let endpoint = format!("http://{}", listener.local_addr().unwrap());
    let (sender, received) = mpsc::channel();
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let request = Message::read(&mut BufReader::new(&stream)).unwrap();
            assert!(request.first_line.starts_with("POST /v1/traces "), "{}", request.first_line);
            stream
                .write_all(b"HTTP/1.1 200 OK\r\nconnection: close\r\ncontent-length: 0\r\n\r\n")
                .unwrap();
            let request = ExportTraceServiceRequest::decode(&request.body[..]).unwrap();
            let scopes =
                request.resource_spans.into_iter().flat_map(|resource| resource.scope_spans);
            let _ = sender.send(scopes.flat_map(|scope| scope.spans).collect());
        }
    });
    (endpoint, received)
}

fn numbers<'a>(spans: impl IntoIterator<Item = &'a Span>, key: &str) -> BTreeSet<i64> {
    let attributes =
        spans.into_iter().flat_map(|span| &span.attributes).filter(|one| one.key == key);
    let number =
        |value: &Value| if let Value::IntValue(number) = value { Some(*number) } else { None };
    attributes.filter_map(|one| number(one.value.as_ref()?.value.as_ref()?)).collect()
}

/// Three nodes, and a table whose rows 1 and 2 are in ranges that other nodes than the first lead.
fn cluster_with_two_ranges(launcher: &[&str]) -> Vec<NodeProcess> {
    let mut nodes: Vec<_> = (0..3).map(|_| NodeProcess::new(binary(), Vec::new(), &[])).collect();
    NodeProcess::introduce(&mut nodes);
    nodes.iter_mut().for_each(|node| node.start_with(launcher, &[]));
    nodes.iter_mut().for_each(NodeProcess::wait_ready);
    let server = nodes[0].server();
    let create = "CREATE TABLE t (id int PRIMARY KEY, note text)\nINSERT INTO t VALUES (1, ''), (2, '')\n\
                  ALTER TABLE t SPLIT AT VALUES (1), (2)";
    ask(&server, create).0.unwrap();
    has_three_replicas(&server);
    let others = ask(
        &server,
        "SELECT string_agg(node_id::text, ' ') FROM shanghai.nodes WHERE NOT is_local",
    );
    let ranges = ask(
        &server,
        "SELECT string_agg(range_id::text, ' ') FROM shanghai.ranges WHERE table_name = 't'",
    );
    for (range, node) in ranges.0.unwrap().split(' ').zip(others.0.unwrap().split(' ')) {
        until(
            "the leader moves",
            &server,
            &format!("ALTER RANGE {range} TRANSFER LEADER TO {node}"),
            |_| true,
        );
    }
    nodes
}

#[test]
fn a_commit_over_two_ranges_is_one_trace_under_the_clients_parent() {
    let (endpoint, received) = collector();
    let nodes =
        cluster_with_two_ranges(&["env", &format!("OTEL_EXPORTER_OTLP_ENDPOINT={endpoint}")]);
    let server = nodes[0].server();
    let comment =
        |flags: u8| format!("/*traceparent='00-{TRACE_ID:032x}-{PARENT_ID:016x}-{flags:02x}'*/");
    ask(&server, &format!("SELECT 'not sampled' {}", comment(0))).0.unwrap();
    ask(&server, &format!("UPDATE t SET note = 'secret' WHERE id IN (1, 2) {}", comment(1)))
        .0
        .unwrap();

    let spans = received.recv_timeout(TIMEOUT).unwrap();
    assert!(spans.iter().all(|span| span.trace_id == TRACE_ID.to_be_bytes()), "{spans:#?}");
    let ids: BTreeSet<&[u8]> = spans.iter().map(|span| &span.span_id[..]).collect();
    let roots: Vec<&Span> =
        spans.iter().filter(|span| !ids.contains(&span.parent_span_id[..])).collect();
    assert_eq!((roots.len(), ids.len()), (1, spans.len()), "{spans:#?}");
    assert_eq!(
        (&*roots[0].name, &roots[0].parent_span_id[..]),
        ("UPDATE", &PARENT_ID.to_be_bytes()[..])
    );
    let named = |name: &'static str| spans.iter().filter(move |span| span.name == name);
    for name in ["plan", "timestamp oracle", "commit", "prewrite", "raft round"] {
        assert!(named(name).count() > 0, "no {name} in {spans:#?}");
    }
    assert_eq!(numbers(named("raft round"), "shanghai.range").len(), 2, "{spans:#?}");
    assert!(numbers(&spans, "shanghai.node").len() >= 2, "{spans:#?}");
    assert!(!format!("{spans:?}").contains("secret"));

    ask(&server, "SET trace_sample_rate = 1\nSELECT 1").0.unwrap();
    assert_eq!(received.recv_timeout(TIMEOUT).unwrap()[0].name, "SELECT");
}

#[test]
fn last_trace_shows_a_lock_wait_on_another_node() {
    let nodes = cluster_with_two_ranges(&[]);
    let connect = || BlockingClient::connect(&nodes[0].server(), TIMEOUT).unwrap();
    let (mut holder, mut session) = (connect(), connect());
    assert_eq!(session.query("SELECT * FROM shanghai.last_trace").unwrap(), ["SELECT 0"]);
    session.query("SET tracing = on").unwrap();
    holder.query("BEGIN; UPDATE t SET note = 'held' WHERE id = 2").unwrap();
    std::thread::scope(|threads| {
        threads.spawn(|| session.query("UPDATE t SET note = 'secret' WHERE id = 2").unwrap());
        let waiting = "SELECT count(*) FROM pg_stat_activity WHERE wait_event_type = 'Lock'";
        until("it waits", &nodes[0].server(), waiting, |count| count == "1");
        holder.query("COMMIT").unwrap();
    });
    let elsewhere = "SELECT name FROM shanghai.last_trace JOIN shanghai.nodes USING (node_id) WHERE NOT is_local";
    let names = session.query(elsewhere).unwrap();
    assert!(
        names.contains(&"lock wait".to_owned()) && names.contains(&"raft round".to_owned()),
        "{names:?}"
    );
    // Neither reading it nor switching it off replaces it.
    session.query("SET tracing = off").unwrap();
    let root =
        session.query("SELECT name, attributes FROM shanghai.last_trace WHERE depth = 0").unwrap();
    assert!(
        root[0].starts_with("UPDATE|") && root[0].contains("SET note = $1 WHERE id = $2"),
        "{root:?}"
    );
}

#[test]
fn the_trace_of_a_single_nodes_commit_reaches_the_fsync() {
    let node = crate::node();
    let path = "CREATE TABLE t (n int PRIMARY KEY)\nSET tracing = on\nINSERT INTO t VALUES (1)\n\
                SELECT string_agg(name, ' > ') FROM shanghai.last_trace WHERE name ~ 'INSERT|^commit|raft|fsync'";
    assert_eq!(ask(&node.server(), path).0.unwrap(), "INSERT > commit > raft round > fsync");
}
