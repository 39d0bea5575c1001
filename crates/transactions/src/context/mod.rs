//! What the evaluation of every request needs from its range.
//!
//! ```text
//! leadership.rs  does this replica lead, before and after the evaluation?
//! lock_recovery.rs  restores the last leader's locks, and keeps the lock horizon
//! checks.rs      the checks that need no waiting: admission, latches, the lease
//! proposal.rs    from an evaluation to an applied log entry
//! decision.rs    changes the record of a large transaction
//! sweep.rs       removes the versions of one that was rolled back
//! timestamps.rs  timestamp allocation, and the schema epoch
//! thresholds.rs  refuses what is older than garbage collection allows
//! ```
//!
//! Each kind of request has a handler type in a module above, which dereferences to [`RangeContext`].

pub(crate) mod checks;
pub(crate) mod decision;
mod leadership;
mod lock_recovery;
pub(crate) mod proposal;
pub(crate) mod sweep;
mod thresholds;
mod timestamps;

use crate::group::{Group, not_leader};
use crate::node_state::NodeState;
use crate::request::RangeError;
use crate::state::gate::Gate;
use core_domain::LockMode;
use std::sync::Arc;
use std::time::Duration;
use storage::Engine;

/// One request's view of a range and its node.
#[derive(Clone, Copy)]
pub(crate) struct RangeContext<'a> {
    pub node: &'a Arc<NodeState>,
    pub group: &'a Arc<dyn Group>,
    pub gate: &'a Arc<Gate>,
    /// Leadership is confirmed by a majority, even while the lease holds.
    pub by_quorum: bool,
    /// The request is a commit that takes its locks late (rule 25), in these modes for its writes.
    pub late_locks: Option<&'a [LockMode]>,
}

impl<'a> RangeContext<'a> {
    pub fn new(node: &'a Arc<NodeState>, group: &'a Arc<dyn Group>, gate: &'a Arc<Gate>) -> Self {
        Self { node, group, gate, by_quorum: false, late_locks: None }
    }

    pub fn engine(&self) -> &dyn Engine {
        &*self.node.engine
    }

    /// Monotonic time.
    pub fn now(&self) -> Duration {
        self.node.clock.monotonic()
    }

    pub fn not_leader(&self) -> RangeError {
        not_leader(&**self.group)
    }
}
