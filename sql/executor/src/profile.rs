//! What each operator of a plan did, for EXPLAIN ANALYZE.

use core_domain::NodeId;
use parking_lot::Mutex;
use plan::physical::Node;
use serde::{Deserialize, Serialize};
use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// Sums over all executions of one operator.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct Actual {
    pub loops: u64,
    pub rows: u64,
    /// Until the first row. Both times include the inputs'.
    pub startup: Duration,
    pub total: Duration,
    pub reads: ReadCounts,
}

/// What the read of a table did.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct ReadCounts {
    /// The index entries and rows that the store read.
    pub keys: u64,
    /// Requests to the store, and the calls to other nodes that they made.
    pub requests: u64,
    pub remote: u64,
    /// The rows that the filter removed.
    pub removed: u64,
    /// The rows that the column cache had, before the filter.
    pub cached: u64,
    /// The rows that runtime filters dropped in the column cache.
    pub screened: u64,
    /// The leaves of a vector index that were opened, and the entries of its queue.
    pub partitions: u64,
    pub queued: u64,
}

impl Actual {
    /// Adds what the same operator did on another node.
    pub fn add_parallel(&mut self, other: &Self) {
        self.loops += other.loops;
        self.rows += other.rows;
        self.startup += other.startup;
        self.total += other.total;
        self.reads += other.reads;
    }
}

impl std::ops::AddAssign for ReadCounts {
    fn add_assign(&mut self, other: Self) {
        self.keys += other.keys;
        self.requests += other.requests;
        self.remote += other.remote;
        self.removed += other.removed;
        self.cached += other.cached;
        self.screened += other.screened;
        self.partitions += other.partitions;
        self.queued += other.queued;
    }
}

/// Nodes are told apart by their address, so the plan must outlive the profile's use.
#[derive(Default)]
pub struct Profile {
    nodes: Mutex<HashMap<usize, Actual>>,
    /// The transaction's count of calls to other nodes when it was last looked at.
    remote_calls: AtomicU64,
    /// The distributed plans that have run, by the address of what each stood for.
    placed: Mutex<HashMap<usize, Arc<Node>>>,
    /// For each Gather: its workers, and how many runs had failed before.
    runs: Mutex<HashMap<usize, (Vec<NodeId>, usize)>>,
}

impl Profile {
    /// How many of the transaction's `total` calls to other nodes are new. Parallel readers each get a call once.
    pub fn claim_remote_calls(&self, total: u64) -> u64 {
        total.saturating_sub(self.remote_calls.fetch_max(total, Ordering::Relaxed))
    }

    /// `None` if the operator never ran.
    pub fn of(&self, node: &Arc<Node>) -> Option<Actual> {
        self.nodes.lock().get(&Arc::as_ptr(node).addr()).copied()
    }

    pub fn record(&self, node: &Arc<Node>, change: impl FnOnce(&mut Actual)) {
        change(self.nodes.lock().entry(Arc::as_ptr(node).addr()).or_default());
    }

    pub fn note_placed(&self, original: usize, placed: &Arc<Node>) {
        self.placed.lock().insert(original, placed.clone());
    }

    pub fn forget_placed(&self, original: usize) {
        self.placed.lock().remove(&original);
    }

    pub fn placed(&self) -> HashMap<usize, Arc<Node>> {
        self.placed.lock().clone()
    }

    pub fn note_run(&self, gather: &Arc<Node>, workers: Vec<NodeId>, failures: usize) {
        self.runs.lock().insert(Arc::as_ptr(gather).addr(), (workers, failures));
    }

    pub fn run_of(&self, gather: &Arc<Node>) -> Option<(Vec<NodeId>, usize)> {
        self.runs.lock().get(&Arc::as_ptr(gather).addr()).cloned()
    }

    /// Of a read that bypasses the row executor, by the address of the `OltpPlan` or `TargetSource` that asks for it.
    pub fn of_direct(&self, owner: usize) -> Option<Actual> {
        self.nodes.lock().get(&owner).copied()
    }

    pub fn record_direct(&self, owner: usize, change: impl FnOnce(&mut Actual)) {
        change(self.nodes.lock().entry(owner).or_default());
    }
}
