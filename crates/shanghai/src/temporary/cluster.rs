//! Starts the nodes of a temporary cluster, and injects its faults.

use super::directory::Directory;
use super::process::{self, FREE_PORT, ReservedPort};
use super::relay::{self, Link};
use crate::temporary_member::Member;
use admin::http::local_address;
use anyhow::{Context, Result, bail, ensure};
use std::collections::{BTreeMap, HashMap};
use std::ffi::OsString;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::{Duration, Instant};
use tokio::io::AsyncReadExt;
use tokio::process::Child;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

/// For a start, and for each request.
pub(super) const TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(20);
const DELAY_MAX: Duration = Duration::from_secs(60);

pub struct Layout {
    pub nodes: Vec<Addresses>,
    /// More flags of `start`, for every node.
    pub arguments: Vec<OsString>,
}

/// Port 0 stands for a free one.
#[derive(Clone, Copy)]
pub struct Addresses {
    pub sql: SocketAddr,
    pub rpc: SocketAddr,
    pub http: SocketAddr,
}

impl Default for Addresses {
    fn default() -> Self {
        Self { sql: FREE_PORT, rpc: FREE_PORT, http: FREE_PORT }
    }
}

/// Its methods number the nodes from 1, as SQL does.
pub struct Cluster {
    nodes: Vec<Node>,
    /// By the ids of the calling and the called node.
    links: BTreeMap<(usize, usize), watch::Sender<Link>>,
    relays: JoinSet<std::io::Result<()>>,
    proxy: Option<Child>,
    arguments: Vec<OsString>,
    child_exits: Signal,
    directory: Directory,
}

pub struct Node {
    pub id: usize,
    pub log: PathBuf,
    sql: ReservedPort,
    rpc: ReservedPort,
    http: ReservedPort,
    member: Member,
    process: Option<Child>,
    is_paused: bool,
}

impl Node {
    pub fn sql_address(&self) -> SocketAddr {
        local_address(self.sql.address)
    }

    pub fn url(&self) -> String {
        format!("postgresql://shanghai@{}/shanghai", self.sql_address())
    }

    pub fn dashboard(&self) -> String {
        format!("http://{}/", local_address(self.http.address))
    }

    pub fn pid(&self) -> Option<u32> {
        self.process.as_ref()?.id()
    }

    /// Or paused.
    pub fn is_running(&self) -> bool {
        self.process.is_some()
    }

    /// A node prints nothing until it serves clients.
    async fn wait_until_ready(&mut self) -> Result<()> {
        let output = self.process.as_mut().and_then(|process| process.stdout.as_mut());
        let output = output.context("the node is not running")?;
        let failure = match timeout(TIMEOUT, output.read_u8()).await {
            Ok(Ok(_)) => return Ok(()),
            Ok(Err(_)) => "failed to start",
            Err(_) => "is not ready after a minute",
        };
        bail!("node {} {failure}\n{}", self.id, process::log_tail(&self.log))
    }

    /// The age of the newest snapshot that all its replicas can serve.
    async fn replica_lag(&self) -> Option<Duration> {
        let metrics = crate::status::get(&self.http.address.to_string(), "/metrics").await.ok()?;
        let mut lines = std::str::from_utf8(&metrics).ok()?.lines();
        let line = lines.find(|line| line.starts_with("shanghai_replica_lag_seconds"))?;
        Duration::try_from_secs_f64(line.rsplit(' ').next()?.parse().ok()?).ok()
    }
}

impl Cluster {
    pub(super) fn new(layout: Layout) -> Result<Self> {
        let directory = Directory::create(&std::env::temp_dir())?;
        let rpc_ports = layout.nodes.iter().map(|node| ReservedPort::new(node.rpc));
        let mut rpc_ports: Vec<ReservedPort> = rpc_ports.collect::<Result<_>>()?;
        // The nodes take their ids in this order.
        rpc_ports.sort_by_key(|port| port.address.to_string());
        let targets: Vec<SocketAddr> = rpc_ports.iter().map(|port| port.address).collect();
        let (mut nodes, mut links, mut relays) = (Vec::new(), BTreeMap::new(), JoinSet::new());
        for (id, (addresses, rpc)) in (1..).zip(layout.nodes.iter().zip(rpc_ports)) {
            let mut member = Member { relays: HashMap::new() };
            for (other, target) in (1..).zip(&targets).filter(|(other, _)| *other != id) {
                let (port, link) = (ReservedPort::new(FREE_PORT)?, watch::Sender::default());
                member.relays.insert(target.to_string(), port.address.to_string());
                relays.spawn(relay::run(port, *target, link.subscribe()));
                links.insert((id, other), link);
            }
            nodes.push(Node {
                id,
                log: directory.path().join(format!("node{id}.log")),
                sql: ReservedPort::new(addresses.sql)?,
                rpc,
                http: ReservedPort::new(addresses.http)?,
                member,
                process: None,
                is_paused: false,
            });
        }
        let (arguments, child_exits) = (layout.arguments, signal(SignalKind::child())?);
        Ok(Self { nodes, links, relays, proxy: None, arguments, child_exits, directory })
    }

    pub fn nodes(&self) -> &[Node] {
        &self.nodes
    }

    pub fn directory(&self) -> &Path {
        self.directory.path()
    }

    /// The end of each node's log.
    pub fn logs(&self) -> String {
        let tail = |node: &Node| format!("node {}:\n{}\n", node.id, process::log_tail(&node.log));
        self.nodes.iter().map(tail).collect()
    }

    /// Starts the nodes that are not running, and returns when all serve at every consistency level.
    ///
    /// # Errors
    /// A node fails, or takes more than a minute.
    pub async fn start(&mut self) -> Result<()> {
        self.note_exits();
        let stopped = self.nodes.iter().filter(|node| !node.is_running());
        let stopped: Vec<usize> = stopped.map(|node| node.id).collect();
        for id in &stopped {
            self.nodes[id - 1].process = Some(self.spawn_node(&self.nodes[id - 1])?);
        }
        self.note_exits();
        let starting = self.nodes.iter_mut().filter(|node| stopped.contains(&node.id));
        futures::future::try_join_all(starting.map(Node::wait_until_ready)).await?;
        self.catch_up().await
    }

    /// # Errors
    /// The process cannot be started.
    pub fn start_proxy(&mut self, address: SocketAddr) -> Result<()> {
        let nodes = Vec::from_iter(self.nodes.iter().map(|node| node.sql_address().to_string()));
        let mut proxy = process::own_binary(&self.directory().join("proxy.log"), self.directory())?;
        proxy.args(["proxy", "--nodes", &nodes.join(","), "--sql-addr", &address.to_string()]);
        self.proxy = Some(proxy.spawn().context("starting the proxy")?);
        Ok(())
    }

    pub(super) async fn kill(&mut self, id: usize) -> Result<()> {
        if let Some(process) = &mut self.node(id)?.process {
            process.kill().await?;
        }
        self.note_exits();
        Ok(())
    }

    pub(super) async fn pause(&mut self, id: usize) -> Result<()> {
        let node = self.node(id)?;
        let Some(process) = &node.process else { bail!("node {id} is not running") };
        process::send_signal(process, libc::SIGSTOP);
        node.is_paused = true;
        let began = Instant::now();
        while !process::has_stopped(process) {
            ensure!(began.elapsed() < TIMEOUT, "node {id} has not stopped after a minute");
            sleep(Duration::from_millis(1)).await;
        }
        Ok(())
    }

    /// Cuts the links between the nodes of `side` and all others.
    pub(super) fn partition(&mut self, side: &[usize]) -> Result<()> {
        side.iter().try_for_each(|id| self.node(*id).map(drop))?;
        let mut crossing =
            self.links.iter().filter(|((a, b), _)| side.contains(a) != side.contains(b)).peekable();
        ensure!(crossing.peek().is_some(), "a partition needs nodes on both sides");
        crossing.for_each(|(_, link)| link.send_modify(|link| link.is_cut = true));
        Ok(())
    }

    /// Sets the one-way delay of the links of one node, or of all.
    pub(super) fn delay(&mut self, delay: Duration, id: Option<usize>) -> Result<()> {
        id.map(|id| self.node(id)).transpose()?;
        ensure!(delay <= DELAY_MAX, "a delay can be {} ms at most", DELAY_MAX.as_millis());
        ensure!(!self.links.is_empty(), "one node has no links to delay");
        for ((a, b), link) in &self.links {
            if id.is_none_or(|id| id == *a || id == *b) {
                link.send_modify(|link| link.delay = delay);
            }
        }
        Ok(())
    }

    pub(super) async fn heal(&mut self) -> Result<()> {
        for link in self.links.values() {
            link.send_modify(|link| (link.is_cut, link.delay) = (false, Duration::ZERO));
        }
        for node in &mut self.nodes {
            node.process.iter().for_each(|process| process::send_signal(process, libc::SIGCONT));
            node.is_paused = false;
        }
        self.start().await
    }

    /// Returns when the replicas of each node of the majority have all that was committed before the call.
    pub(super) async fn catch_up(&mut self) -> Result<()> {
        // A lone node has no other replicas to follow.
        if self.nodes.len() == 1 {
            return Ok(());
        }
        let began = Instant::now();
        let follow = async |node: &Node| {
            loop {
                let elapsed = began.elapsed();
                match node.replica_lag().await {
                    Some(lag) if lag < elapsed => return Ok(()),
                    _ if elapsed < TIMEOUT => sleep(POLL_INTERVAL).await,
                    _ => bail!(
                        "node {} has not caught up after a minute\n{}",
                        node.id,
                        process::log_tail(&node.log)
                    ),
                }
            }
        };
        futures::future::try_join_all(self.majority()?.into_iter().map(follow)).await.map(drop)
    }

    /// The nodes that run and reach more than half of all.
    pub(super) fn majority(&mut self) -> Result<Vec<&Node>> {
        self.note_exits();
        if let Some(ended) = self.relays.try_join_next() {
            ended?.context("a relay between two nodes has failed")?;
        }
        let active = || self.nodes.iter().filter(|node| node.is_running() && !node.is_paused);
        let is_cut = |a: &Node, b: &Node| {
            self.links.get(&(a.id, b.id)).is_some_and(|link| link.borrow().is_cut)
        };
        let reached = |node: &Node| active().filter(|other| !is_cut(node, other)).count();
        let majority = Vec::from_iter(active().filter(|node| 2 * reached(node) > self.nodes.len()));
        ensure!(!majority.is_empty(), "no majority of the nodes is connected: heal the cluster");
        Ok(majority)
    }

    /// Returns when a child process may have ended. Cancel-safe.
    pub(super) async fn next_exit(&mut self) {
        self.child_exits.recv().await;
        self.note_exits();
    }

    pub(super) async fn stop(mut self) {
        let nodes = self.nodes.iter_mut().filter_map(|node| node.process.as_mut());
        // It fails only for a process that has ended.
        futures::future::join_all(nodes.chain(&mut self.proxy).map(Child::kill)).await;
    }

    fn node(&mut self, id: usize) -> Result<&mut Node> {
        self.note_exits();
        let count = self.nodes.len();
        let node = self.nodes.iter_mut().find(|node| node.id == id);
        node.with_context(|| format!("there is no node {id}: the nodes are 1 to {count}"))
    }

    /// A node may also crash, or be killed from outside.
    fn note_exits(&mut self) {
        for node in &mut self.nodes {
            if node.process.take_if(|process| !matches!(process.try_wait(), Ok(None))).is_some() {
                node.is_paused = false;
            }
        }
        for ((_, target), link) in &self.links {
            let is_dead = !self.nodes[target - 1].is_running();
            link.send_if_modified(|link| {
                std::mem::replace(&mut link.is_target_dead, is_dead) != is_dead
            });
        }
    }

    fn spawn_node(&self, node: &Node) -> Result<Child> {
        let mut command = process::own_binary(&node.log, self.directory())?;
        command.args(["start", "--member", &serde_json::to_string(&node.member)?]);
        command.arg("--data-dir").arg(node.log.with_extension(""));
        let ports = [("sql", &node.sql), ("rpc", &node.rpc), ("http", &node.http)];
        command.args(ports.map(|(name, port)| format!("--{name}-addr={}", port.address)));
        if self.nodes.len() > 1 {
            command.args(self.nodes.iter().map(|node| format!("--join={}", node.rpc.address)));
        }
        command.args(&self.arguments).stdout(Stdio::piped()).spawn().context("starting a node")
    }
}
