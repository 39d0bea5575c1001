//! The running components of one node.

use crate::status::{Cause, RosterReader};
use cluster::rivals::Rivals;
use cluster::{GrpcTransport, Membership};
use query::TxnCoordinator;
use replication::Store;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};
use transactions::Evaluator;

pub struct Node {
    pub store: Arc<Store>,
    pub evaluator: Arc<Evaluator>,
    pub coordinator: Arc<TxnCoordinator>,
    pub membership: Arc<Membership>,
    pub transport: Arc<GrpcTransport>,
    pub server: Arc<sql::Server>,
    pub data_dir: PathBuf,
    pub rivals: Arc<Rivals>,
    pub roster: RosterReader,
    /// What this node has to add to the cluster's health. It is called for every survey, and must not block.
    pub causes: fn(&Node) -> Vec<Cause>,
}

impl Node {
    pub fn id(&self) -> u64 {
        self.store.node().0
    }
}

/// Milliseconds since 1970.
pub(crate) fn now_ms() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_millis() as u64)
}
