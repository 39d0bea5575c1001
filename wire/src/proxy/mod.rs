//! `shanghai proxy`: one address for a cluster, behind which a session outlives its node. docs/design/proxy.md has the design.
//!
//! ```text
//! session.rs     one client's task: moves bytes, and the session when its node fails
//! login.rs       passes a login or a cancel request through
//! failover.rs    decides how a session goes on, and what its next node is told
//! relay.rs       follows the conversation, without I/O
//! record.rs      the client's messages since it was last idle
//! transcript.rs  a digest of what the client has seen since then
//! watch.rs       pings one node
//! nodes.rs       the known nodes, and which of them gets a session
//! link.rs        a connection to a node
//! ```
//!
//! Invariants, as absences: the proxy parses no SQL; it shows a client no report of a node; it repeats no request that may
//! have committed; it passes on nothing of a replay until that has matched all that the client has seen.

mod failover;
mod link;
mod login;
mod nodes;
mod record;
mod relay;
mod session;
mod transcript;
mod watch;

use crate::channel::Channel;
use crate::listeners::Listeners;
use crate::proxy_protocol::CancelKey;
use crate::serve::refuse;
use crate::startup::too_many_clients;
use nodes::{Node, Nodes};
use parking_lot::Mutex;
use pgstream::Dialer;
use sql::Sealed;
use std::collections::HashMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use telemetry::metrics::{self, IntCounter, IntCounterVec, MetricFamily};
use tls::ServerTls;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

const BALANCE_INTERVAL: Duration = Duration::from_millis(200);
/// How long open transactions may go on after the proxy was told to stop.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(20);

#[derive(Clone)]
pub struct ProxyConfig {
    /// The SQL addresses of some nodes, as `HOST:PORT`.
    pub seeds: Vec<String>,
    /// `None` answers SSLRequest with 'N'.
    pub tls: Option<Arc<ServerTls>>,
    /// A PEM file with the authority of the nodes' certificates.
    pub node_authority: Option<PathBuf>,
    /// With it, nodes believe what the proxy says of its clients.
    pub key: Option<String>,
    /// Allows unverified nodes on other machines, and clients from other machines without a password.
    pub is_insecure: bool,
    pub connections_max: usize,
    /// How long a session or a login waits for a node.
    pub failover_timeout: Duration,
    /// `None`: the operating system's sockets.
    pub dialer: Option<Dialer>,
}

impl ProxyConfig {
    pub fn new(seeds: Vec<String>) -> Self {
        Self {
            seeds,
            tls: None,
            node_authority: None,
            key: None,
            is_insecure: false,
            connections_max: 10_000,
            failover_timeout: Duration::from_secs(60),
            dialer: None,
        }
    }
}

pub struct Proxy {
    config: ProxyConfig,
    nodes: Nodes,
    /// From the last login.
    discovery_pass: Mutex<Option<Sealed>>,
    /// By the key that a client has: its session's node and key now.
    cancel_keys: Mutex<HashMap<CancelKey, (Arc<Node>, CancelKey)>>,
    stopping: CancellationToken,
    moves: IntCounterVec,
    closures: IntCounter,
}

impl Proxy {
    pub fn new(config: ProxyConfig) -> Arc<Self> {
        Arc::new(Self {
            nodes: Nodes::new(&config.seeds),
            config,
            discovery_pass: Mutex::default(),
            cancel_keys: Mutex::default(),
            stopping: CancellationToken::new(),
            moves: metrics::counter_by(
                "shanghai_proxy_moves_total",
                "Sessions that have moved to another node, by the cause and by what became of their transaction.",
                &["cause", "transaction"],
            ),
            closures: metrics::counter(
                "shanghai_proxy_closed_sessions_total",
                "Sessions that were closed because they could not move.",
            ),
        })
    }

    /// Serves clients until [`stop`](Self::stop), and returns when their sessions have ended.
    pub async fn serve(self: &Arc<Self>, listener: impl Into<Listeners>) {
        let (listener, mut clients) = (listener.into(), JoinSet::new());
        let mut upkeep = JoinSet::new();
        upkeep.spawn(self.clone().keep_up());
        loop {
            tokio::select! {
                biased;
                () = self.stopping.cancelled() => break,
                Some(_) = clients.join_next() => {}
                (stream, peer) = listener.accept() => match clients.len() < self.config.connections_max {
                    true => drop(clients.spawn(session::serve(self.clone(), stream, peer))),
                    // The message fits into the socket's buffer, so this does not wait.
                    false => refuse(Channel::new(stream), &too_many_clients()).await,
                },
            }
        }
        drop(listener);
        let all_ended = async { while clients.join_next().await.is_some() {} };
        let _ = tokio::time::timeout(DRAIN_TIMEOUT, all_ended).await;
    }

    /// Closes the port, and each session once it is between two transactions.
    pub fn stop(&self) {
        self.stopping.cancel();
        self.nodes.all().iter().for_each(|node| node.wake_sessions());
    }

    /// Whether a new client would get a node that reaches the majority.
    pub fn is_ready(&self) -> bool {
        !self.stopping.is_cancelled() && self.nodes.all().iter().any(|node| node.is_ready())
    }

    pub fn metrics(&self) -> Vec<MetricFamily> {
        let sessions = metrics::gauge_by(
            "shanghai_proxy_sessions",
            "Sessions, by the address of their node.",
            &["node"],
        );
        let ready = metrics::gauge_by(
            "shanghai_proxy_node_ready",
            "Whether a node answers and reaches the majority.",
            &["node"],
        );
        for node in self.nodes.all() {
            sessions.with_label_values(&[&node.address]).set(node.sessions() as i64);
            ready.with_label_values(&[&node.address]).set(node.is_ready().into());
        }
        metrics::collect(&[&sessions, &ready, &self.moves, &self.closures])
    }

    async fn keep_up(self: Arc<Self>) {
        let mut watchers = JoinSet::new();
        loop {
            for node in self.nodes.take_unwatched() {
                watchers.spawn(watch::watch(self.clone(), node));
            }
            while watchers.try_join_next().is_some() {}
            self.nodes.balance();
            tokio::time::sleep(BALANCE_INTERVAL).await;
        }
    }
}
