//! Logical replication in both directions, with a real PostgreSQL at the other end.

mod connections;
mod expiry;
mod first_copy;
mod migrate;
mod prepared;
mod publisher;
mod slots;
mod standby;
mod subscriber;

use crate::{binary, file};
use pgstream::pgoutput::Message;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use testkit::{NodeProcess, Server, output_of, overtime, psql, psql_file};

/// Repeats some work on a thread, until it is stopped or dropped.
struct Background {
    stop: Arc<AtomicBool>,
    thread: Option<JoinHandle<()>>,
}

impl Background {
    fn repeat(mut work: impl FnMut() + Send + 'static) -> Self {
        let stop = Arc::new(AtomicBool::new(false));
        let is_stopped = stop.clone();
        let thread = std::thread::spawn(move || {
            while !is_stopped.load(Ordering::Relaxed) {
                work();
                std::thread::sleep(std::time::Duration::from_millis(50));
            }
        });
        Self { stop, thread: Some(thread) }
    }

    fn stop(mut self) {
        self.stop.store(true, Ordering::Relaxed);
        self.thread.take().unwrap().join().unwrap();
    }
}

impl Drop for Background {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
    }
}

fn three_nodes() -> Vec<NodeProcess> {
    let mut nodes = NodeProcess::cluster(binary(), 3, &[]);
    nodes.iter_mut().for_each(NodeProcess::wait_ready);
    nodes
}

fn url_of(nodes: &[NodeProcess]) -> String {
    let hosts = Vec::from_iter(nodes.iter().map(|node| format!("127.0.0.1:{}", node.sql_port)));
    format!("postgresql://shanghai@{}/shanghai", hosts.join(","))
}

fn run_file(server: &Server, name: &str) {
    let (_, errors) = psql_file(server, &file(&format!("tests/feeds/{name}.sql")), &[]);
    assert!(!errors.contains("ERROR"), "{errors}");
}

fn ask(server: &Server, sql: &str) -> Result<String, String> {
    output_of(server.psql().args(["-XAtq", "-v", "VERBOSITY=verbose", "-c", sql]))
}

#[track_caller]
fn refused(server: &Server, sql: &str, sqlstate: &str) -> String {
    let error = ask(server, sql).expect_err(sql);
    assert!(error.contains(sqlstate), "{sql}: {error}");
    error
}

#[track_caller]
fn until(server: &Server, sql: &str, expected: &str) {
    let mut last = Ok(String::new());
    overtime::blocking_until(|| {
        last = ask(server, sql);
        last.as_deref() == Ok(expected)
    });
    assert_eq!(
        last.as_deref(),
        Ok(expected),
        "{sql}; {:?}",
        ask(server, "TABLE shanghai.subscriptions")
    );
}

#[track_caller]
fn until_health(node: &NodeProcess, cause: &str) {
    let health = || node.http("/health/cluster").unwrap().1;
    overtime::blocking_until(|| health().contains(cause));
    assert!(health().contains(cause), "{}", health());
}

/// Until `to` has the rows of all tables of `from`.
#[track_caller]
fn converge(from: &Server, to: &Server) {
    for table in psql(from, "SELECT tablename FROM pg_tables WHERE schemaname = 'public'").lines() {
        let digest = format!(
            "SET datestyle = iso; SET intervalstyle = postgres; SET extra_float_digits = 1;
             SELECT count(*), md5(string_agg(t::text, '' ORDER BY t::text)) FROM {table} t"
        );
        until(to, &digest, &ask(from, &digest).unwrap());
    }
}

/// A session that fails the test at its first error.
fn session(server: &Server) -> impl FnMut(&str) + use<> {
    let mut client =
        testkit::simple_client::BlockingClient::connect(server, overtime::LIMIT).unwrap();
    move |sql: &str| {
        let answer = client.query(sql).unwrap();
        assert!(answer.iter().all(|line| !line.starts_with("ERROR")), "{sql}: {answer:?}");
    }
}

fn create_slot(name: &str) -> String {
    format!("SELECT lsn FROM pg_create_logical_replication_slot('{name}', 'pgoutput')")
}

/// The messages of the slot `s`, with their positions. `options` begin with the names of the publications.
fn peek(server: &Server, options: &str) -> Vec<(u64, Message)> {
    let sql = format!(
        "SELECT lsn - '0/0', data FROM pg_logical_slot_peek_binary_changes('s', NULL, NULL, 'proto_version', '1', 'publication_names', {options})"
    );
    let decode = |(at, data): (&str, &str)| {
        (at.parse().unwrap(), Message::decode(hex::decode(data).unwrap().into()).unwrap())
    };
    psql(server, &sql).lines().map(|line| decode(line.split_once("|\\x").unwrap())).collect()
}

/// The letters of those messages.
fn kinds(server: &Server, options: &str) -> String {
    peek(server, options).iter().map(|(_, message)| char::from(message.encode()[0])).collect()
}
