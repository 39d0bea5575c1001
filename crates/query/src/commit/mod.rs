//! The commit protocols, on the side of the coordinator.
//!
//! ```text
//! phases.rs        one-phase and two-phase commit; unknown outcomes
//! async_commit.rs  several ranges in one round of consensus
//! bulk.rs          large transactions, which write ahead of their commit
//! checks.rs        what a transaction relies on outside its keys
//! outcome_wait.rs  how long a request with an unknown outcome is repeated
//! parts.rs         how a large transaction's writes are cut into log entries
//! prewrite.rs      the first phase, which may bring the commit timestamp
//! primary.rs       which range decides a transaction
//! validate.rs      SERIALIZABLE's check that no read has changed
//! release.rs       releases the locks of a transaction that has ended
//! ```
//!
//! A commit owns its writes and can outlive the transaction's handle, so nothing here knows that handle. `txn/commit.rs`
//! chooses the protocol.

pub(crate) mod async_commit;
pub(crate) mod bulk;
pub(crate) mod checks;
mod outcome_wait;
pub(crate) mod parts;
pub(crate) mod phases;
mod prewrite;
pub(crate) mod primary;
pub(crate) mod release;
pub(crate) mod validate;

use crate::intents::resolver::IntentResolver;
use crate::registry::TxnRegistry;
use crate::routing::sender::RangeSender;
use crate::timestamp::oracle_client::OracleClient;
use crate::waits::LockWaits;
use placement::NodePool;
use std::sync::Arc;

/// The parts of the node that a commit uses.
pub(crate) struct CommitContext {
    pub sender: Arc<RangeSender>,
    pub oracle: Arc<OracleClient>,
    pub resolver: Arc<IntentResolver>,
    pub registry: Arc<TxnRegistry>,
    pub waits: Arc<LockWaits>,
    /// Has the placement rules, by which the primary is chosen.
    pub pool: Arc<NodePool>,
}
