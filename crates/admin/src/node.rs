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
            rivals: Rivals::watch(started.transport.clone(), criteria),
        }
    }

    pub fn id(&self) -> u64 {
        self.store.node().0
    }
}

/// Milliseconds since 1970.
pub(crate) fn now_ms() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_millis() as u64)
}
