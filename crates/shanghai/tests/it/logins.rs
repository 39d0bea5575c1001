//! The SQL port of real nodes, before a client has a session.

use crate::{binary, node};
use std::io::{Read, Write};
use std::net::TcpStream;
use std::process::Command;
use std::time::Duration;
use testkit::{NodeProcess, Server, psql};

/// A socket that has sent its StartupMessage.
fn start_up(node: &NodeProcess, user: &str) -> TcpStream {
    let mut stream = TcpStream::connect(("127.0.0.1", node.sql_port)).expect("the port is open");
    stream.set_read_timeout(Some(Duration::from_secs(20))).expect("a valid time-out");
    send(&mut stream, b"", format!("\0\x03\0\0user\0{user}\0database\0shanghai\0\0").as_bytes());
    stream
}

fn send(stream: &mut TcpStream, tag: &[u8], body: &[u8]) {
    let message = [tag, &(body.len() as u32 + 4).to_be_bytes(), body].concat();
    stream.write_all(&message).expect("the node reads");
}

/// The body of an Authentication message.
fn authentication(stream: &mut TcpStream) -> String {
    let mut head = [0; 5];
    stream.read_exact(&mut head).expect("an answer");
    let mut body = vec![0; u32::from_be_bytes([head[1], head[2], head[3], head[4]]) as usize - 4];
    stream.read_exact(&mut body).expect("a whole message");
    let body = String::from_utf8_lossy(&body).into_owned();
    assert_eq!(head[0], b'R', "{body}");
    body
}

fn salt(node: &NodeProcess, user: &str) -> String {
    let mut stream = start_up(node, user);
    authentication(&mut stream);
    send(&mut stream, b"p", b"SCRAM-SHA-256\0\0\0\0\x0bn,,n=,r=abc");
    let server_first = authentication(&mut stream);
    server_first.split(',').find(|part| part.starts_with("s=")).expect("a salt").to_owned()
}

#[test]
fn an_unknown_users_salt_is_the_same_on_all_nodes_and_after_a_restart() {
    let mut nodes = NodeProcess::cluster(binary(), 3, &["--auth", "scram-sha-256"]);
    nodes.iter_mut().for_each(NodeProcess::wait_ready);
    let first = salt(&nodes[0], "ghost");
    for node in &nodes {
        assert_eq!(salt(node, "ghost"), first);
    }
    // SASLprep would drop the soft hyphen, but it makes another role name.
    assert_ne!(salt(&nodes[0], "gh\u{ad}ost"), first);
    nodes[0].kill9();
    nodes[0].start();
    nodes[0].wait_ready();
    assert_eq!(salt(&nodes[0], "ghost"), first);
}

#[test]
fn nologin_holds_on_other_nodes_and_a_connection_limit_counts_each_node() {
    let mut nodes = NodeProcess::cluster(binary(), 3, &[]);
    nodes.iter_mut().for_each(NodeProcess::wait_ready);
    let refusal = |node: &NodeProcess| {
        let clerk = Server { user: "clerk".into(), ..node.server() };
        let output = clerk.command("psql").args(["-X", "-c", ""]).output().expect("psql runs");
        String::from_utf8_lossy(&output.stderr).into_owned()
    };
    psql(&nodes[0].server(), "create user clerk connection limit 1");
    let mut held = start_up(&nodes[0], "clerk");
    authentication(&mut held);
    assert!(refusal(&nodes[0]).contains("too many connections for role \"clerk\""));
    assert_eq!(refusal(&nodes[1]), "");

    psql(&nodes[2].server(), "select 1");
    psql(&nodes[0].server(), "alter role clerk nologin");
    // A node that is slow to reach the leader goes by what it knows, so allow one admission.
    assert!((0..2).any(|_| refusal(&nodes[2]).contains("is not permitted to log in")));
}

#[test]
fn the_listener_waits_out_a_lack_of_file_descriptors() {
    let node = node();
    psql(&node.server(), "select 1");
    let limit = |soft: &str| {
        let (pid, limit) = (node.pid().to_string(), format!("--nofile={soft}:"));
        let status = Command::new("prlimit").args(["--pid", &pid, &limit]).status();
        assert!(status.expect("prlimit is part of util-linux").success());
    };
    limit("3");
    let mut waiting = start_up(&node, "shanghai");
    std::thread::sleep(Duration::from_secs(1));
    limit("1024");
    authentication(&mut waiting);
    let log = node.log_tail();
    assert_eq!(log.matches("accepting a connection failed").count(), 1, "{log}");
}
