//! The running components of one node.

use cluster::rivals::{Criteria, Rivals};
use cluster::{Membership, Transport};
use core_domain::ClusterId;
use node::identity::history_reader;
use node::{Components, Host};
use query::TxnCoordinator;
use replication::{RAFT_SERVICE, Store};
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};
use transactions::Evaluator;

pub struct Node {
    pub store: Arc<Store>,
    pub evaluator: Arc<Evaluator>,
    pub coordinator: Arc<TxnCoordinator>,
    pub membership: Arc<Membership>,
    pub transport: Arc<dyn Transport>,
    pub server: Arc<sql::Server>,
    pub host: Arc<dyn Host>,
    pub rivals: Arc<Rivals>,
    pub requires_passwords: bool,
    /// Only then are the process's figures those of the node.
    pub has_own_process: bool,
    /// The release and commit of the binary.
    pub build: &'static str,
}

/// How long another node takes to answer a heartbeat.
#[derive(Clone, Debug, serde::Serialize, serde::Deserialize)]
pub(crate) struct RoundTrip {
    pub to: u64,
    pub mean_ms: f32,
    /// Of about the last minute.
    pub min_ms: f32,
}

impl Node {
    /// Also starts to watch for a second cluster among the nodes of `join`, unless it is one of `ignored`.
    pub fn watch(started: &Components, join: Vec<String>, ignored: Vec<ClusterId>) -> Self {
        let (identity, history) =
            (started.identity.clone(), history_reader(started.store.engine()));
        let criteria = Criteria { identity, service: RAFT_SERVICE, join, history, ignored };
        Self {
            store: started.store.clone(),
            evaluator: started.evaluator.clone(),
            coordinator: started.coordinator.clone(),
            membership: started.membership.clone(),
            transport: started.transport.clone(),
            server: started.server.clone(),
            host: started.host.clone(),
            requires_passwords: started.requires_passwords,
            has_own_process: false,
            build: env!("CARGO_PKG_VERSION"),
            rivals: Rivals::watch(started.transport.clone(), criteria),
        }
    }

    /// To the nodes that answer.
    pub(crate) fn round_trips(&self) -> Vec<RoundTrip> {
        let heard = self.coordinator.placement().liveness().heard();
        let trips =
            heard.iter().filter(|(_, heard)| !heard.is_silent()).map(|(node, heard)| RoundTrip {
                to: node.0,
                mean_ms: heard.round_trip.as_secs_f32() * 1000.0,
                min_ms: heard.round_trip_min.as_secs_f32() * 1000.0,
            });
        trips.collect()
    }

    pub(crate) fn is_edge(&self) -> bool {
        self.server.kv.edge().is_some()
    }

    pub fn id(&self) -> u64 {
        self.store.node().0
    }
}

/// Milliseconds since 1970.
pub(crate) fn now_ms() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_millis() as u64)
}
