//! What jobs need of the node that they run on.

use core_domain::{DomainEvent, KvStore, NodeId};
use parking_lot::Mutex;
use settings::system::SystemSettings;
use std::collections::HashSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use tokio::sync::Notify;

pub trait JobHost: Send + Sync + 'static {
    fn jobs(&self) -> &Jobs;

    fn kv(&self) -> &dyn KvStore;

    fn node(&self) -> NodeId;

    /// Changes when the cluster is recovered from a lost majority.
    fn recovery(&self) -> u64;

    fn settings(&self) -> Arc<SystemSettings>;

    fn publish(&self, event: DomainEvent);

    /// How many statements the nodes that answer have run.
    fn statements_in_cluster(&self) -> impl Future<Output = u64> + Send;
}

/// What a node knows of jobs.
#[derive(Default)]
pub struct Jobs {
    is_started: AtomicBool,
    /// Ends the runner's pause.
    pub wake: Arc<Notify>,
    /// A job on this node has ended.
    pub ended: Notify,
    /// The jobs that sessions of this node run. The runner leaves them alone.
    pub(crate) attached: Mutex<HashSet<u64>>,
}

impl Jobs {
    /// True only for the first caller, which must spawn the runner.
    pub fn start(&self) -> bool {
        !self.is_started.swap(true, Ordering::AcqRel)
    }

    /// Makes the runner look for jobs at once.
    pub fn wake(&self) {
        self.wake.notify_one();
    }
}
