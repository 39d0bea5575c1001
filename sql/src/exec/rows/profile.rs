//! What each operator of a plan did, for EXPLAIN ANALYZE.

use parking_lot::Mutex;
use planner::physical::Node;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

/// Sums over all executions of one operator.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Actual {
    pub loops: u64,
    pub rows: u64,
    /// Until the first row. Both times include the inputs'.
    pub startup: Duration,
    pub total: Duration,
    /// Of a read: the index entries and rows that the store returned.
    pub keys: u64,
    /// Of a read: its requests to the store.
    pub requests: u64,
    /// Of a read: the rows that its filter removed.
    pub removed: u64,
}

/// Nodes are told apart by their address, so the plan must outlive the profile's use.
#[derive(Default)]
pub(crate) struct Profile(Mutex<HashMap<usize, Actual>>);

impl Profile {
    /// `None` if the operator never ran.
    pub fn of(&self, node: &Arc<Node>) -> Option<Actual> {
        self.0.lock().get(&Arc::as_ptr(node).addr()).copied()
    }

    pub fn record(&self, node: &Arc<Node>, change: impl FnOnce(&mut Actual)) {
        change(self.0.lock().entry(Arc::as_ptr(node).addr()).or_default());
    }

    /// Of a read that bypasses the row executor, by the address of the `OltpPlan` or `TargetSource` that asks for it.
    pub fn of_direct(&self, owner: usize) -> Option<Actual> {
        self.0.lock().get(&owner).copied()
    }

    pub fn record_direct(&self, owner: usize, change: impl FnOnce(&mut Actual)) {
        change(self.0.lock().entry(owner).or_default());
    }
}
