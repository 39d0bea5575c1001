//! The role that user code runs as, and what it can leave behind in another role's session.

mod attached;
mod captures;
mod merges;
mod places;

use crate::binary;
use crate::consistency::{ask, has_three_replicas, until};
use std::time::Duration;
use testkit::simple_client::BlockingClient;
use testkit::{NodeProcess, Server};

const ENFORCED: [&str; 2] = ["-c", "privileges=enforced"];

fn node() -> NodeProcess {
    let mut node = NodeProcess::new(binary(), Vec::new(), &ENFORCED);
    node.start();
    node.wait_ready();
    node
}

fn cluster() -> Vec<NodeProcess> {
    let mut nodes = NodeProcess::cluster(binary(), 3, &ENFORCED);
    nodes.iter_mut().for_each(NodeProcess::wait_ready);
    has_three_replicas(&nodes[0].server());
    nodes
}

fn login(server: &Server, user: &str) -> Server {
    Server { user: user.into(), ..server.clone() }
}

fn session(server: &Server) -> BlockingClient {
    BlockingClient::connect(server, Duration::from_secs(120)).unwrap()
}

/// Waits until an eventual session on the node of `server` can write to `table`.
fn wait_for_replica(server: &Server, table: &str) {
    let read =
        format!("SET consistency = eventual\nSELECT count(*) FROM {table}\nSHOW last_guarantee");
    until("the node has the table", server, &read, |got| got.contains("served=eventual"));
}

#[track_caller]
fn assert_denied(server: &Server, sql: &str) {
    let (answer, _) = ask(server, sql);
    assert!(answer.as_ref().is_err_and(|error| error.contains("42501")), "{sql}: {answer:?}");
}
