//! The running components of one node.

use cluster::{GrpcTransport, Membership};
use query::TxnCoordinator;
use replication::Store;
use replication::evaluate::Evaluator;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

pub struct Node {
    pub store: Arc<Store>,
    pub evaluator: Arc<Evaluator>,
    pub coordinator: Arc<TxnCoordinator>,
    pub membership: Arc<Membership>,
    pub transport: Arc<GrpcTransport>,
    pub server: Arc<sql::Server>,
    pub data_dir: PathBuf,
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
