//! One Shanghai node as a child process: started, killed, started again.

use crate::client::Server;
use crate::http;
use crate::network::{self, Network};
use std::ffi::OsStr;
use std::fs::File;
use std::net::{Ipv4Addr, TcpListener, UdpSocket};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};
use tempfile::TempDir;

const START_TIMEOUT: Duration = Duration::from_secs(30);

/// A node, its directory and its ports. The drop kills it, and fails the test if any of its tasks has panicked.
pub struct NodeProcess {
    binary: PathBuf,
    dir: TempDir,
    pub sql_port: u16,
    pub rpc_port: u16,
    pub http_port: u16,
    /// Where the others reach it; clients come by loopback.
    rpc_host: Ipv4Addr,
    join: Vec<String>,
    extra: Vec<String>,
    /// A configuration file, which gives the addresses in place of flags.
    config: Option<PathBuf>,
    child: Option<Child>,
}

impl NodeProcess {
    /// A node of its own cluster, started and ready.
    pub fn single(binary: &Path) -> Self {
        let mut node = Self::new(binary, Vec::new(), &[]);
        node.start();
        node.wait_ready();
        node
    }

    /// `count` nodes that join each other, started; not waited for.
    pub fn cluster(binary: &Path, count: usize, extra: &[&str]) -> Vec<Self> {
        let mut nodes: Vec<Self> =
            (0..count).map(|_| Self::new(binary, Vec::new(), extra)).collect();
        Self::start_together(&mut nodes);
        nodes
    }

    /// Starts new nodes that join each other; does not wait for them.
    pub fn start_together(nodes: &mut [Self]) {
        Self::introduce(nodes);
        nodes.iter_mut().for_each(Self::start);
    }

    /// They will join each other when they are started.
    pub fn introduce(nodes: &mut [Self]) {
        let join: Vec<String> = nodes.iter().map(Self::rpc_address).collect();
        nodes.iter_mut().for_each(|node| node.join.clone_from(&join));
    }

    /// A node inside each namespace of `network`, joined to each other; ready.
    pub fn cluster_on(network: &Network, binary: &Path) -> Vec<Self> {
        Self::cluster_on_with(network, binary, |_| Vec::new())
    }

    /// The same, with the additional flags that `flags` returns for each namespace.
    pub fn cluster_on_with(
        network: &Network,
        binary: &Path,
        flags: impl Fn(usize) -> Vec<String>,
    ) -> Vec<Self> {
        let new = |place| {
            let mut node = Self::new(binary, Vec::new(), &["--insecure"]);
            node.extra.extend(flags(place));
            node.rpc_host = network::address(place);
            node
        };
        let mut nodes: Vec<Self> = network.nodes().map(new).collect();
        Self::introduce(&mut nodes);
        for (node, place) in nodes.iter_mut().zip(network.nodes()) {
            network.inside(place, || node.start());
        }
        for (node, place) in nodes.iter_mut().zip(network.nodes()) {
            network.inside(place, || node.wait_ready());
        }
        nodes
    }

    /// A node that is not started yet. `join` are RPC ports on loopback.
    pub fn new(binary: &Path, join: Vec<u16>, extra: &[&str]) -> Self {
        let [sql_port, rpc_port, http_port] = free_ports();
        Self {
            binary: binary.into(),
            dir: tempfile::tempdir().expect("a temporary directory"),
            sql_port,
            rpc_port,
            http_port,
            rpc_host: Ipv4Addr::LOCALHOST,
            join: join.iter().map(|port| format!("127.0.0.1:{port}")).collect(),
            extra: extra.iter().map(ToString::to_string).collect(),
            config: None,
            child: None,
        }
    }

    /// A node for a namespace of its own, not started yet. `config` must keep the default ports.
    pub fn configured(binary: &Path, config: &Path) -> Self {
        let mut node = Self::new(binary, Vec::new(), &[]);
        [node.sql_port, node.rpc_port, node.http_port] = [5433, 5434, 5480];
        node.config = Some(config.into());
        node
    }

    pub fn start(&mut self) {
        self.start_with(&[], &[]);
    }

    /// Starts it once with more `flags`. `launcher` is a command that is given the node's command line
    /// as further arguments, and must replace itself with that.
    pub fn start_with(&mut self, launcher: &[&str], flags: &[&str]) {
        assert!(self.child.is_none(), "already running");
        let log = File::options()
            .create(true)
            .append(true)
            .open(self.log_path())
            .expect("the log file opens");
        let mut words = launcher.iter().map(OsStr::new).chain([self.binary.as_os_str()]);
        let mut command = Command::new(words.next().expect("the binary at least"));
        command.args(words).args(["start", "--data-dir"]).arg(self.data_dir());
        match &self.config {
            Some(config) => command.arg("--config").arg(config),
            None => command
                .args(["--sql-addr", &format!("127.0.0.1:{}", self.sql_port)])
                .args(["--rpc-addr", &self.rpc_address()])
                .args(["--http-addr", &format!("127.0.0.1:{}", self.http_port)]),
        };
        command
            .args(&self.extra)
            .args(flags)
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(log);
        if !self.join.is_empty() {
            command.args(["--join", &self.join.join(",")]);
        }
        self.child = Some(command.spawn().expect("the binary starts"));
    }

    /// Waits until `/ready` says so; panics with the end of the log if it never does.
    pub fn wait_ready(&mut self) {
        let deadline = Instant::now() + START_TIMEOUT;
        while Instant::now() < deadline {
            if self.http("/ready").is_some_and(|(status, _)| status == 200) {
                return;
            }
            if let Some(status) = self.child.as_mut().and_then(|c| c.try_wait().ok().flatten()) {
                panic!("the node ended at start: {status}\n{}", self.log_tail());
            }
            std::thread::sleep(Duration::from_millis(50));
        }
        panic!("not ready within {START_TIMEOUT:?}\n{}", self.log_tail());
    }

    /// From its next start on, other nodes have to look for it at another port.
    pub fn listen_elsewhere(&mut self) {
        [self.rpc_port] = free_ports();
    }

    /// Pulls the plug.
    pub fn kill9(&mut self) {
        let mut child = self.child.take().expect("running");
        child.kill().expect("SIGKILL is delivered");
        child.wait().expect("the child is reaped");
    }

    /// Stops it wherever it is; its connections stay open.
    pub fn pause(&self) {
        send_signal(self.pid(), libc::SIGSTOP);
    }

    pub fn resume(&self) {
        send_signal(self.pid(), libc::SIGCONT);
    }

    /// Asks to drain (SIGTERM) and waits for the end.
    pub fn terminate(&mut self, timeout: Duration) -> ExitStatus {
        send_signal(self.pid(), libc::SIGTERM);
        self.wait_for_exit(timeout)
    }

    /// Waits for the process to end by itself.
    pub fn wait_for_exit(&mut self, timeout: Duration) -> ExitStatus {
        let mut child = self.child.take().expect("running");
        let deadline = Instant::now() + timeout;
        loop {
            if let Some(status) = child.try_wait().expect("the child can be waited for") {
                return status;
            }
            if Instant::now() > deadline {
                let _ = child.kill();
                let _ = child.wait();
                panic!("still running after {timeout:?}\n{}", self.log_tail());
            }
            std::thread::sleep(Duration::from_millis(20));
        }
    }

    pub fn is_running(&mut self) -> bool {
        self.child.as_mut().is_some_and(|child| matches!(child.try_wait(), Ok(None)))
    }

    pub fn pid(&self) -> u32 {
        self.child.as_ref().expect("running").id()
    }

    fn rpc_address(&self) -> String {
        format!("{}:{}", self.rpc_host, self.rpc_port)
    }

    pub fn server(&self) -> Server {
        Server { port: self.sql_port, user: "shanghai".into(), database: "shanghai".into() }
    }

    pub fn data_dir(&self) -> PathBuf {
        self.dir.path().join("data")
    }

    /// Status and body of a GET on the HTTP port; `None` if nobody answers.
    pub fn http(&self, path: &str) -> Option<(u16, String)> {
        http::get(self.http_port, path)
    }

    /// The answer to `request`, such as `PUT /api/v1/settings/tracing`.
    ///
    /// # Panics
    /// The node does not answer.
    pub fn request(&self, request: &str, headers: &[(&str, &str)], body: &str) -> http::Message {
        http::send(self.http_port, request, headers, body, START_TIMEOUT).expect("the node answers")
    }

    /// One figure of `/metrics`; `name` has its labels, if any.
    ///
    /// # Panics
    /// Nobody answers, or it is not there.
    pub fn metric(&self, name: &str) -> f64 {
        let (_, metrics) = self.http("/metrics").expect("the node answers");
        let figure = metrics.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
        let figure = figure.and_then(|figure| figure.trim().parse().ok());
        figure.unwrap_or_else(|| panic!("{name} is no figure in:\n{metrics}"))
    }

    /// What it has logged in all its starts.
    pub fn log(&self) -> String {
        std::fs::read_to_string(self.log_path()).unwrap_or_default()
    }

    /// # Panics
    /// The log does not get `text` in time.
    pub fn wait_for_log(&self, text: &str) {
        let deadline = Instant::now() + START_TIMEOUT;
        while !self.log().contains(text) {
            assert!(Instant::now() < deadline, "never logged: {text}\n{}", self.log_tail());
            std::thread::sleep(Duration::from_millis(50));
        }
    }

    pub fn log_tail(&self) -> String {
        let log = self.log();
        let lines: Vec<&str> = log.lines().collect();
        lines[lines.len().saturating_sub(60)..].join("\n")
    }

    fn log_path(&self) -> PathBuf {
        self.dir.path().join("node.log")
    }
}

impl Drop for NodeProcess {
    fn drop(&mut self) {
        if let Some(mut child) = self.child.take() {
            let _ = child.kill();
            let _ = child.wait();
        }
        if std::thread::panicking() {
            eprintln!("--- log of the node on port {}\n{}", self.sql_port, self.log_tail());
        } else if let Some((_, panic)) = self.log().split_once("panicked at ") {
            panic!("the node on port {} panicked at {panic:.4000}", self.sql_port);
        }
    }
}

/// Sends a signal to a process that this test started.
pub fn send_signal(pid: u32, signal: i32) {
    #[allow(unsafe_code)]
    // SAFETY: kill(2) takes two integers and touches no memory of ours.
    let sent = unsafe { libc::kill(pid as libc::pid_t, signal) };
    assert_eq!(sent, 0, "signal {signal} to {pid}");
}

/// Unused TCP ports, below those of outgoing connections. Each is reserved until this process ends, by holding the UDP port of
/// the same number. So no other test takes the port of a node that is down.
pub fn free_ports<const N: usize>() -> [u16; N] {
    static GIVEN: AtomicU32 = AtomicU32::new(0);
    let begin = std::process::id().wrapping_mul(64);
    let next = || {
        let given = GIVEN.fetch_add(1, Ordering::Relaxed);
        10_000 + (begin.wrapping_add(given) % 22_000) as u16
    };
    let reserve = |port: &u16| {
        let address = (Ipv4Addr::LOCALHOST, *port);
        UdpSocket::bind(address).map(std::mem::forget).is_ok() && TcpListener::bind(address).is_ok()
    };
    std::array::from_fn(|_| std::iter::repeat_with(next).find(reserve).expect("some are free"))
}
