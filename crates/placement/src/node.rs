//! The parts of this node that placement and routing both work with.

use crate::liveness::Liveness;
use cluster::{Peer, Transport};
use core_domain::{Live, NodeId};
use replication::Store;
use std::sync::Arc;
use std::time::Duration;
use transactions::Evaluator;

pub struct LocalNode {
    pub store: Arc<Store>,
    pub evaluator: Arc<Evaluator>,
    pub transport: Arc<dyn Transport>,
    pub liveness: Arc<Liveness>,
    pub tuning: SendTuning,
}

core_domain::thread_safe!(LocalNode);

impl LocalNode {
    pub(crate) fn id(&self) -> NodeId {
        self.store.node()
    }

    pub(crate) fn peers(&self) -> Vec<Peer> {
        self.liveness.peers()
    }
}

/// Times and sizes; simulation shrinks them.
#[derive(Clone, Debug)]
pub struct SendTuning {
    /// How long a range may have no leader before its requests are refused.
    pub unavailable_timeout: Live<Duration>,
    /// How long one call may take, unless its node is known to be alive.
    pub call_timeout: Duration,
    /// How long a commit whose outcome is unknown is asked for again.
    pub outcome_timeout: Duration,
    /// A range that takes more on the disk is split.
    pub range_bytes_max: Live<u64>,
    /// A range with more requests in a second is split, if that helps. Zero turns that off.
    pub split_requests: Live<u64>,
    /// How long small neighbors must be cold before they merge. Zero turns merges off.
    pub merge_delay: Live<Duration>,
    /// How often sizes and loads are looked at.
    pub size_check_interval: Duration,
    /// A range that nobody has used for so long rests.
    pub rest_after: Duration,
}

impl Default for SendTuning {
    fn default() -> Self {
        Self {
            // As a rule an election is over by then.
            unavailable_timeout: Duration::from_secs(2).into(),
            call_timeout: Duration::from_secs(1),
            outcome_timeout: Duration::from_secs(10),
            range_bytes_max: (512 << 20).into(),
            split_requests: 2500.into(),
            merge_delay: Duration::from_secs(300).into(),
            size_check_interval: Duration::from_secs(5),
            rest_after: Duration::from_secs(5),
        }
    }
}
