//! Replays the `psql` code blocks of README and the getting-started page on real nodes, and compares
//! psql's output with what the page shows.
//!
//! ```text
//! $ psql -h 127.0.0.1 -p 5433 -U shanghai     opens a session; the port selects the node
//! shanghai=# SELECT 1;                        one line of input, followed by its output
//! $ kill -9 PID3                              kills the third node of the demo cluster
//! ```
//!
//! Blank lines, trailing spaces and the values in [`VARYING_FIELDS`] are not compared.

use crate::consistency::{has_three_replicas, replica_lag, until};
use crate::{binary, file, node};
use std::fs::{self, File};
use std::time::{Duration, Instant};
use testkit::NodeProcess;

/// The SQL port of `make run`.
const SINGLE_PORT: &str = "5433";
/// The SQL ports of `make demo`.
const DEMO_PORTS: [&str; 3] = ["5503", "5513", "5523"];
const PROMPTS: [&str; 2] = ["shanghai=# ", "shanghai=*# "];
/// The fields of `last_guarantee` that differ between runs.
const VARYING_FIELDS: [&str; 7] = [
    "read_timestamp",
    "staleness_ms",
    "replicas",
    "waited_ms",
    "redirects",
    "round_trips",
    "oracle_trips",
];
const SETTLE_TIMEOUT: Duration = Duration::from_secs(30);

#[test]
fn readme_shows_real_output() {
    replay("README.md");
}

#[test]
fn getting_started_shows_real_output() {
    replay("docs/tutorial/getting-started.md");
}

fn replay(page: &str) {
    let text = fs::read_to_string(file(page)).expect("the page is readable");
    let blocks = text.split("```psql").skip(1).filter_map(|rest| rest.split("```").next());
    let transcript: String = blocks.collect();
    let steps: Vec<&str> = transcript.split("\n$ ").skip(1).collect();
    assert!(steps.len() >= 3, "{page} has only {} commands", steps.len());

    let single = node();
    let mut demo = Demo::start();
    for step in steps {
        let (command, session) = step.split_once('\n').unwrap_or((step, ""));
        match command.split(' ').collect::<Vec<_>>()[..] {
            ["psql", "-h", "127.0.0.1", "-p", SINGLE_PORT, "-U", "shanghai"] => {
                check_session(&single, session);
            }
            ["psql", "-h", "127.0.0.1", "-p", port, "-U", "shanghai"] => {
                demo.session(port, session)
            }
            ["kill", "-9", pid] => demo.kill(pid),
            _ => panic!("{page} has a command that this test cannot run: {command}"),
        }
    }
}

/// Three nodes like those of `make demo`, on free ports.
struct Demo {
    nodes: Vec<NodeProcess>,
}

impl Demo {
    fn start() -> Self {
        // An election can outlast the default timeout on a busy machine.
        let mut nodes = NodeProcess::cluster(binary(), 3, &["--unavailable-timeout", "6s"]);
        nodes.iter_mut().for_each(NodeProcess::wait_ready);
        let server = nodes[0].server();
        has_three_replicas(&server);
        let live = "SELECT count(*) FROM shanghai.nodes WHERE state = 'live'";
        until("three live nodes", &server, live, |count| count == "3");
        Self { nodes }
    }

    fn session(&mut self, port: &str, session: &str) {
        let index = DEMO_PORTS.iter().position(|demo| *demo == port).expect("a port of the demo");
        let mut session = session.to_owned();
        for (shown, node) in DEMO_PORTS.iter().zip(&self.nodes) {
            // In the arguments of \connect, and in its reply.
            for before in ["127.0.0.1 ", "port \""] {
                let actual = format!("{before}{}", node.sql_port);
                session = session.replace(&format!("{before}{shown}"), &actual);
            }
        }
        check_session(&self.nodes[index], &session);

        // A person pauses between commands for long enough that the replicas catch up.
        let ended = Instant::now();
        if self.has_majority() {
            for node in self.running() {
                let caught_up = || replica_lag(node) < ended.elapsed().as_secs_f64() - 0.1;
                wait_until("the replicas catch up", caught_up);
            }
        }
    }

    fn kill(&mut self, pid: &str) {
        let number = pid.strip_prefix("PID").and_then(|number| number.parse::<usize>().ok());
        self.nodes[number.expect("PID1, PID2 or PID3") - 1].kill9();
        let has_majority = self.has_majority();
        for node in self.running() {
            let is_ready = || node.http("/ready").is_some_and(|(status, _)| status == 200);
            wait_until("readiness follows the majority", || is_ready() == has_majority);
        }
    }

    fn running(&mut self) -> Vec<&NodeProcess> {
        self.nodes.iter_mut().filter_map(|node| node.is_running().then_some(&*node)).collect()
    }

    fn has_majority(&mut self) -> bool {
        self.running().len() >= 2
    }
}

/// Feeds the session's input to psql, which echoes each line before its output.
fn check_session(node: &NodeProcess, session: &str) {
    let input = |line| PROMPTS.iter().find_map(|prompt| str::strip_prefix(line, prompt));
    let script: Vec<&str> = session.lines().filter_map(input).collect();
    assert!(!script.is_empty(), "a session without input:\n{session}");

    let dir = tempfile::tempdir().expect("a temporary directory");
    let (script_path, output_path) = (dir.path().join("script"), dir.path().join("output"));
    fs::write(&script_path, script.join("\n") + "\n").expect("the script is written");
    // One file for both streams keeps errors in their place.
    let output = File::create(&output_path).expect("the output file is created");
    let status = node
        .server()
        .command("psql")
        .args(["--no-psqlrc", "--echo-all"])
        .stdin(File::open(&script_path).expect("the script is readable"))
        .stderr(output.try_clone().expect("the file is shared"))
        .stdout(output)
        .status()
        .expect("psql is installed");
    let output = fs::read_to_string(&output_path).expect("the output is text");
    assert!(status.success(), "psql ended with {status}:\n{output}");

    let shown = normalize(session.lines().map(|line| input(line).unwrap_or(line)));
    let printed = normalize(output.lines());
    assert!(shown == printed, "the page shows:\n{shown}\n\npsql printed:\n{printed}");
}

fn normalize<'a>(lines: impl Iterator<Item = &'a str>) -> String {
    let without_value = |word: &'a str| match word.split_once('=') {
        Some((field, _)) if VARYING_FIELDS.contains(&field) => field,
        _ => word,
    };
    let lines = lines.map(str::trim_end).filter(|line| !line.is_empty());
    let lines = lines.map(|line| line.split(' ').map(without_value).collect::<Vec<_>>().join(" "));
    lines.collect::<Vec<_>>().join("\n")
}

fn wait_until(what: &str, condition: impl Fn() -> bool) {
    let deadline = Instant::now() + SETTLE_TIMEOUT;
    while !condition() {
        assert!(Instant::now() < deadline, "timed out waiting until {what}");
        std::thread::sleep(Duration::from_millis(100));
    }
}
