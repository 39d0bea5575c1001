//! Table locks. [`LockManager`] has those of one node, and `TableGuards` those of one transaction.
//!
//! ```text
//! claims.rs     strong table locks, which every node mirrors
//! deadlocks.rs  cycles of waits through tables
//! list.rs       the locks of one transaction, in order
//! locks.rs      a node's table locks, and what one transaction holds
//! peers.rs      the calls between nodes for them
//! polite.rs     a wait for the locks of a schema change that does not stop the tables
//! proofs.rs     how a commit proves that its table locks have held
//! queue.rs      the holders and waiters of one table
//! records.rs    strong table locks in replicated state
//! request.rs    one wait for a table
//! ```

mod claims;
mod deadlocks;
mod list;
pub(crate) mod locks;
pub(crate) mod peers;
pub(crate) mod polite;
pub(crate) mod proofs;
pub(crate) mod queue;
mod records;
mod request;

use async_trait::async_trait;
use bytes::Bytes;
use catalog::Catalog;
use core_domain::{KvStore, NodeId, TxnId};
use locks::TableLocks;
use peers::LockQuestion;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use telemetry::metrics::Histogram;

/// The table locks of one node.
pub struct LockManager {
    kv: Arc<dyn KvStore>,
    node: NodeId,
    /// Microseconds since 1970. It tells this run of the node from earlier ones.
    started_at: i64,
    cluster: Box<dyn LockPeers>,
    catalog: Box<dyn KnownCatalog>,
    sessions: Arc<dyn LocalSessions>,
    wait_seconds: Histogram,
    table_locks: TableLocks,
}

impl LockManager {
    pub fn new(
        kv: Arc<dyn KvStore>,
        node: NodeId,
        started_at: i64,
        cluster: Box<dyn LockPeers>,
        catalog: Box<dyn KnownCatalog>,
        sessions: Arc<dyn LocalSessions>,
        wait_seconds: Histogram,
    ) -> Arc<Self> {
        let table_locks = TableLocks::default();
        Arc::new(Self {
            kv,
            node,
            started_at,
            cluster,
            catalog,
            sessions,
            wait_seconds,
            table_locks,
        })
    }

    #[inline]
    pub fn tables(&self) -> &TableLocks {
        &self.table_locks
    }
}

/// The other nodes, which mirror this node's strong locks.
#[async_trait]
pub trait LockPeers: Send + Sync {
    /// Each other member's id, and whether it may be alive.
    fn members(&self) -> BTreeMap<u64, bool>;

    /// Nodes that hold replicas, but have not been heard since this node started.
    fn unheard_replica_holders(&self) -> BTreeSet<u64>;

    /// Returns what [`LockManager::answer`] says on `node`.
    async fn ask(
        &self,
        node: NodeId,
        question: LockQuestion,
        timeout: Duration,
    ) -> Result<Bytes, String>;
}

/// The newest catalog that this node has loaded. No method waits.
pub trait KnownCatalog: Send + Sync {
    fn peek(&self) -> Option<Arc<Catalog>>;

    /// As `peek`, and may look for a newer one in the background.
    fn known(&self) -> Option<Arc<Catalog>>;

    fn known_version(&self) -> Option<u64>;

    /// Another node has reported this version.
    fn hear_of(&self, version: u64);
}

/// This node's sessions, as the deadlock detector sees them.
pub trait LocalSessions: Send + Sync {
    fn advisory_links(&self) -> Vec<(TxnId, TxnId)>;

    /// The session that runs `txn`.
    fn pid_of(&self, txn: TxnId) -> Option<i32>;
}
