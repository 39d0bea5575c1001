//! Edge nodes as real processes: their flags, their credentials, and the example of a chain of shops.

use crate::{binary, consistency, file};
use std::io;
use std::net::{Ipv4Addr, Shutdown, TcpListener, TcpStream};
use std::process::Command;
use std::sync::{Arc, Mutex};
use std::time::Instant;
use testkit::node_process::free_ports;
use testkit::{NodeProcess, output_of, overtime, psql};

const AS_EDGE: &[&str] = &["--edge", "--locality", "kind=shop"];
const TOTAL: &str = "SELECT sum(n) FROM stock";
const SALE: &str = "UPDATE stock SET n = n - 1";

/// A role and its password.
type Login = (&'static str, &'static str);
const ADMINISTRATOR: Login = ("shanghai", "first-Kq7");
const TILL: Login = ("till", "till-Zr4");

#[test]
fn an_edge_with_a_secret_serves_logins_and_writes_alone_and_delivers_them() {
    let secret_file = tempfile::NamedTempFile::new().unwrap();
    let secret = output_of(Command::new(binary()).args(["secret", "new"])).unwrap();
    std::fs::write(secret_file.path(), secret).unwrap();
    let flags = ["--cluster-secret-file", secret_file.path().to_str().unwrap()];
    let mut centre = NodeProcess::new(binary(), Vec::new(), &flags);
    centre.start_with(&["env", &format!("SHANGHAI_INITIAL_PASSWORD={}", ADMINISTRATOR.1)], &[]);
    centre.wait_ready();
    let schema = format!(
        "CREATE TABLE stock (id int PRIMARY KEY, n int) WITH (nonvoter_localities = 'kind=shop',
           conflict_resolution = 'merge_columns', merge.n = 'sum');
         INSERT INTO stock VALUES (1, 100);
         CREATE USER till PASSWORD '{}';
         ALTER ROLE till SET consistency = 'eventual';
         GRANT SELECT, UPDATE ON stock TO till",
        TILL.1
    );
    ask(&centre, ADMINISTRATOR, &schema).unwrap();

    let link = Link::to(centre.rpc_port);
    let mut edge = NodeProcess::new(binary(), vec![link.port], &flags);
    edge.start_with(&[], AS_EDGE);
    // Until the edge node has its copy, the centre's node 1 serves the read.
    until(&edge, TILL, &format!("{TOTAL}; SHOW last_guarantee"), |receipt| {
        receipt.contains(" replicas=n") && !receipt.contains(" replicas=n1 ")
    });

    link.cut();
    ask(&edge, TILL, SALE).unwrap();
    edge.kill9();
    edge.start_with(&[], AS_EDGE);
    until(&edge, TILL, TOTAL, |total| total == "99");
    ask(&edge, TILL, SALE).unwrap();
    let refusal = ask(&edge, ("till", "wrong"), TOTAL).unwrap_err();
    assert!(refusal.contains("password authentication failed"), "{refusal}");
    let refusal = ask(&edge, TILL, "DELETE FROM stock").unwrap_err();
    assert!(refusal.contains("permission denied"), "{refusal}");
    let delivery = "UPDATE stock SET n = n + 10 RETURNING n";
    assert_eq!(ask(&centre, ADMINISTRATOR, delivery).unwrap(), "110");

    link.restore();
    until(&centre, ADMINISTRATOR, TOTAL, |total| total == "108");
    until(&edge, TILL, TOTAL, |total| total == "108");

    edge.kill9();
    assert_refused(&mut edge, &[], "that of an edge node: start it with --edge");
    centre.kill9();
    let join = format!("--join=127.0.0.1:{}", link.port);
    let flags = [AS_EDGE, &[join.as_str()]].concat();
    assert_refused(&mut centre, &flags, "that of an ordinary node, and --edge needs an empty one");
}

#[test]
fn an_edge_needs_a_join_list_and_a_locality() {
    let [unused_port] = free_ports();
    for (join, flags) in [(Vec::new(), AS_EDGE), (vec![unused_port], &AS_EDGE[..1])] {
        let mut edge = NodeProcess::new(binary(), join, &[]);
        assert_refused(&mut edge, flags, "--edge needs --join and --locality");
    }
}

#[test]
fn an_edge_joins_only_once_the_upgrade_is_finished() {
    let mut centre = NodeProcess::new(binary(), Vec::new(), &[]);
    centre.start_with(&[], &["--act-as-previous-release"]);
    centre.wait_ready();
    psql(&centre.server(), "CREATE TABLE t AS SELECT 7 AS n");
    psql(&centre.server(), "ALTER SYSTEM SET hold_cluster_version = on");
    assert!(centre.terminate(overtime::LIMIT).success());
    centre.start();
    centre.wait_ready();

    let mut edge = NodeProcess::new(binary(), vec![centre.rpc_port], AS_EDGE);
    edge.start();
    edge.wait_for_log("edge nodes need cluster version 9, and this cluster has version 8");
    psql(&centre.server(), "ALTER SYSTEM RESET hold_cluster_version");
    consistency::until("the edge node serves", &edge.server(), "TABLE t", |n| n == "7");
}

/// The example checks its own results.
#[test]
fn the_chain_of_shops_runs_and_leaves_nothing_behind() {
    let dir = tempfile::tempdir().unwrap();
    let mut example = Command::new(file("examples/shops/run.py"));
    let example = example.arg(binary()).env("TMPDIR", dir.path()).output().unwrap();
    let shown = String::from_utf8_lossy(&example.stdout);
    assert!(example.status.success(), "{shown}{}", String::from_utf8_lossy(&example.stderr));
    assert!(shown.contains("carp | 143"), "{shown}");

    assert_eq!(std::fs::read_dir(&dir).unwrap().count(), 0);
    for process in std::fs::read_dir("/proc").unwrap().flatten() {
        let command = std::fs::read_to_string(process.path().join("cmdline")).unwrap_or_default();
        assert!(!command.contains(dir.path().to_str().unwrap()), "{command} still runs");
    }
}

fn ask(node: &NodeProcess, (user, password): Login, sql: &str) -> Result<String, String> {
    let mut psql = node.server().psql();
    output_of(psql.env("PGUSER", user).env("PGPASSWORD", password).args(["-XAtqwc", sql]))
}

#[track_caller]
fn until(node: &NodeProcess, login: Login, sql: &str, is_so: impl Fn(&str) -> bool) {
    let started = Instant::now();
    loop {
        let answer = ask(node, login, sql);
        if answer.as_deref().is_ok_and(&is_so) {
            return;
        }
        assert!(started.elapsed() < overtime::LIMIT, "{sql} still answers {answer:?}");
        overtime::pause(started);
    }
}

#[track_caller]
fn assert_refused(node: &mut NodeProcess, flags: &[&str], message: &str) {
    node.start_with(&[], flags);
    assert_eq!(node.wait_for_exit(overtime::LIMIT).code(), Some(1));
    assert!(node.log().contains(message), "{}", node.log_tail());
}

/// Passes connections on to a port. An edge node dials only its `--join`, so this is its one way to the centre.
struct Link {
    port: u16,
    /// Both ends of each connection. `None` while the link is cut.
    ends: Arc<Mutex<Option<Vec<Arc<TcpStream>>>>>,
}

impl Link {
    fn to(target_port: u16) -> Self {
        let [port] = free_ports();
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port)).unwrap();
        let link = Self { port, ends: Arc::new(Mutex::new(Some(Vec::new()))) };
        let ends = link.ends.clone();
        std::thread::spawn(move || {
            for incoming in listener.incoming().flatten() {
                let mut ends = ends.lock().unwrap();
                if let Some(ends) = ends.as_mut()
                    && let Ok(outgoing) = TcpStream::connect((Ipv4Addr::LOCALHOST, target_port))
                {
                    let (incoming, outgoing) = (Arc::new(incoming), Arc::new(outgoing));
                    pass_on(incoming.clone(), outgoing.clone());
                    pass_on(outgoing.clone(), incoming.clone());
                    ends.extend([incoming, outgoing]);
                }
            }
        });
        link
    }

    fn cut(&self) {
        let ends = self.ends.lock().unwrap().take();
        for end in ends.unwrap_or_default() {
            let _ = end.shutdown(Shutdown::Both);
        }
    }

    fn restore(&self) {
        self.ends.lock().unwrap().get_or_insert_default();
    }
}

fn pass_on(source: Arc<TcpStream>, sink: Arc<TcpStream>) {
    std::thread::spawn(move || {
        let _ = sink.set_nodelay(true);
        let _ = io::copy(&mut &*source, &mut &*sink);
        let _ = sink.shutdown(Shutdown::Both);
    });
}
