//! The round trip through an S3 server (moto), which is away for a while during each direction.

use super::{assert_has, await_job, digest, fill, moment, run, verify};
use crate::binary;
use crate::consistency::ask;
use std::net::{Shutdown, TcpListener, TcpStream};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, AtomicUsize, Ordering};
use std::time::Duration;
use testkit::node_process::{free_ports, send_signal};
use testkit::{NodeProcess, http, overtime};

const URL: &str = "s3://backups/prod";
const SECRET: &str = "a-secret-for-this-test";
const SIGCONT: i32 = 18;
const SIGSTOP: i32 = 19;
/// More than the client library repeats by itself.
const BROKEN_CONNECTIONS: usize = 7;

/// moto keeps its objects in memory, so it cannot be restarted. Nodes reach it through a relay, which breaks connections for it.
pub struct S3 {
    server: Child,
    pub relay_port: u16,
    /// Counts down to the next outage with each request, unless it is zero.
    requests_left: Arc<AtomicU32>,
    to_break: Arc<AtomicUsize>,
}

impl S3 {
    pub fn start() -> Self {
        let [port] = free_ports();
        let program = Path::new(&std::env::var_os("HOME").unwrap())
            .join(".cache/shanghai/s3/bin/moto_server");
        let mut command = Command::new(program);
        command
            .args(["-H", "127.0.0.1", "-p", &port.to_string()])
            .stdout(Stdio::null())
            .stderr(Stdio::null());
        let relay = TcpListener::bind("127.0.0.1:0").unwrap();
        let s3 = Self {
            server: command.spawn().expect("make setup-tests installs moto"),
            relay_port: relay.local_addr().unwrap().port(),
            requests_left: Arc::default(),
            to_break: Arc::default(),
        };
        overtime::blocking_until(|| TcpStream::connect(("127.0.0.1", port)).is_ok());
        assert_eq!(
            http::send(port, "PUT /backups", &[], "", overtime::LIMIT).unwrap().status(),
            200
        );
        let (requests_left, to_break) = (s3.requests_left.clone(), s3.to_break.clone());
        std::thread::spawn(move || {
            // moto closes the connection after each request.
            for client in relay.incoming().map(Result::unwrap) {
                if requests_left
                    .try_update(Ordering::SeqCst, Ordering::SeqCst, |left| left.checked_sub(1))
                    == Ok(1)
                {
                    to_break.store(BROKEN_CONNECTIONS, Ordering::SeqCst);
                }
                if to_break
                    .try_update(Ordering::SeqCst, Ordering::SeqCst, |left| left.checked_sub(1))
                    .is_err()
                    && let Ok(server) = TcpStream::connect(("127.0.0.1", port))
                {
                    copy(client.try_clone().unwrap(), server.try_clone().unwrap());
                    copy(server, client);
                }
            }
        });
        s3
    }

    fn environment(&self) -> [(&'static str, String); 3] {
        [
            ("AWS_ENDPOINT_URL", format!("http://127.0.0.1:{}", self.relay_port)),
            ("AWS_ACCESS_KEY_ID", "test".to_owned()),
            ("AWS_SECRET_ACCESS_KEY", SECRET.to_owned()),
        ]
    }

    fn node(&self) -> NodeProcess {
        let variables = self.environment().map(|(name, value)| format!("{name}={value}"));
        let mut node = NodeProcess::new(binary(), Vec::new(), &[]);
        node.start_with(&["env", "-i", &variables[0], &variables[1], &variables[2]], &[]);
        node.wait_ready();
        node
    }

    /// Runs a job. From its request number `request` on, connections break; after that the server stands still.
    fn interrupt(&self, node: &NodeProcess, statement: &str, request: u32) {
        self.requests_left.store(request, Ordering::SeqCst);
        let job = run(&node.server(), &format!("{statement} DETACHED"));
        node.wait_for_log("will retry");
        send_signal(self.server.id(), SIGSTOP);
        overtime::blocking_until(|| self.to_break.load(Ordering::SeqCst) == 0);
        std::thread::sleep(Duration::from_secs(3));
        await_job(&node.server(), &job, "running");
        send_signal(self.server.id(), SIGCONT);
        await_job(&node.server(), &job, "succeeded");
    }
}

fn copy(mut from: TcpStream, mut to: TcpStream) {
    std::thread::spawn(move || {
        std::io::copy(&mut from, &mut to).and_then(|_| to.shutdown(Shutdown::Write))
    });
}

impl Drop for S3 {
    fn drop(&mut self) {
        self.server.kill().unwrap();
        self.server.wait().unwrap();
    }
}

#[test]
fn the_round_trip_survives_a_server_that_is_away() {
    let s3 = S3::start();
    let source = s3.node();
    let server = source.server();
    assert_has(
        &ask(&server, "BACKUP INTO 's3://no-such-bucket/x'").0.unwrap_err(),
        &["58030", "NoSuchBucket"],
    );
    fill(&server, "t", 20_000);
    // Two listings and the system keys come first.
    s3.interrupt(&source, &format!("BACKUP INTO '{URL}'"), 4);
    run(&server, "UPDATE t SET text = 'new' WHERE id < 100");
    let (expected, then) = (run(&server, &digest("t")), moment(&server));
    run(&server, "DELETE FROM t");
    assert_has(&run(&server, &format!("BACKUP INTO '{URL}'")), &["incremental"]);
    assert_has(&verify(URL, &s3.environment()).unwrap(), &["backups: 2"]);

    let target = s3.node();
    // Three listings, two manifests and the system keys come first.
    s3.interrupt(&target, &format!("RESTORE CLUSTER FROM '{URL}' AS OF SYSTEM TIME '{then}'"), 7);
    assert_eq!(run(&target.server(), &digest("t")), expected);
    assert!(!source.log().contains(SECRET) && !target.log().contains(SECRET));

    for setting in [
        "backup_retention = '1s'",
        "backup_full_interval = '1s'",
        "backup_interval = '1s'",
        &format!("backup_destination = '{URL}'"),
    ] {
        run(&server, &format!("ALTER SYSTEM SET {setting}"));
    }
    source.wait_for_log("deleted backups beyond backup_retention");
    let too_old = format!("RESTORE TABLE t FROM '{URL}' AS OF SYSTEM TIME '{then}' AS u");
    assert_has(&ask(&server, &too_old).0.unwrap_err(), &["do not cover"]);
}

#[test]
fn keys_that_are_not_a_backups_are_ignored() {
    let s3 = S3::start();
    let node = s3.node();
    let server = node.server();
    let put_strays = |folder: &str| {
        for key in [
            "/x",
            "../x",
            "./x",
            "a%09b",
            "a%7Fb/x",
            "a%26b",
            "x/00000000000000000001-00000000000000000002.manifest",
        ] {
            let request = format!("PUT /backups/{folder}/{key}");
            let answer = http::send(s3.relay_port, &request, &[], "stray", overtime::LIMIT);
            assert_eq!(answer.unwrap().status(), 200, "{request}");
        }
    };
    put_strays("prod");
    fill(&server, "t", 10);
    assert_has(&run(&server, &format!("BACKUP INTO '{URL}'")), &["full"]);
    let request = "GET /backups?list-type=2&prefix=prod/0";
    let listing = http::send(s3.relay_port, request, &[], "", overtime::LIMIT).unwrap();
    let chain = listing.text().split("<Key>").nth(1).unwrap()[.."prod/".len() + 20].to_owned();
    put_strays(&chain);
    put_strays(&format!("{chain}/manifests"));
    assert_has(&run(&server, &format!("BACKUP INTO '{URL}'")), &["incremental"]);
    assert_eq!(run(&server, &format!("SHOW BACKUPS IN '{URL}'")).lines().count(), 1);
    assert_has(&verify(URL, &s3.environment()).unwrap(), &["backups: 2", "all files are sound"]);
    run(&server, &format!("RESTORE TABLE t FROM '{URL}' AS u"));
    assert_eq!(run(&server, &digest("u")), run(&server, &digest("t")));
}

#[test]
fn blanks_around_the_values_of_variables_are_ignored() {
    let s3 = S3::start();
    let node = s3.node();
    run(&node.server(), &format!("BACKUP INTO '{URL}'"));
    for (before, after) in [("", " "), (" ", ""), ("\t", "\r\n")] {
        let padded =
            s3.environment().map(|(name, value)| (name, format!("{before}{value}{after}")));
        assert_has(&verify(URL, &padded).unwrap(), &["all files are sound"]);
    }
}

/// Each case has keys, and an endpoint on loopback, so that no other server can be asked.
#[test]
fn a_bad_variable_is_named_in_an_error() {
    for (name, value) in [
        ("AWS_ENDPOINT_URL", "http://127.0.0.1:1/a b"),
        ("AWS_ACCESS_KEY_ID", "te\nst"),
        ("AWS_SESSION_TOKEN", "to\nken"),
        ("AWS_REGION", "eu\rcentral"),
        ("AWS_TIMEOUT", "soon"),
        ("AWS_VIRTUAL_HOSTED_STYLE_REQUEST", "perhaps"),
    ] {
        let environment = [
            ("AWS_ENDPOINT_URL", "http://127.0.0.1:1"),
            ("AWS_ACCESS_KEY_ID", "test"),
            ("AWS_SECRET_ACCESS_KEY", SECRET),
            (name, value),
        ];
        let refusal = verify(URL, &environment.map(|(name, value)| (name, value.to_owned())));
        let refusal = refusal.unwrap_err();
        assert!(refusal.contains(name) && !refusal.contains("panicked"), "{refusal}");
    }
}

#[test]
fn a_node_without_credentials_says_so() {
    let mut node = NodeProcess::new(binary(), Vec::new(), &[]);
    node.start_with(&["env", "-i", "AWS_ENDPOINT_URL=http://127.0.0.1:1"], &[]);
    node.wait_ready();
    assert_has(
        &ask(&node.server(), &format!("BACKUP INTO '{URL}'")).0.unwrap_err(),
        &["55000", "AWS_ACCESS_KEY_ID"],
    );
}
