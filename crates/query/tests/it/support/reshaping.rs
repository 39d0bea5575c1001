//! Merges and replica moves, as tests ask for them.

use super::{Cluster, address};
use cluster::Peer;
use core_domain::{Key, NodeId, RangeId};
use replication::membership::Progress;
use replication::{Leadership, Replica};
use std::sync::Arc;
use std::time::{Duration, Instant};

pub const PATIENCE: Duration = Duration::from_secs(60);
const PAUSE: Duration = Duration::from_millis(20);

/// Waits until `holds`.
pub async fn until(what: &str, mut holds: impl FnMut() -> bool) {
    let started = Instant::now();
    while !holds() {
        assert!(started.elapsed() < PATIENCE, "never: {what}");
        tokio::time::sleep(PAUSE).await;
    }
}

impl Cluster {
    /// Merges the range that begins at `key` into its left neighbor, asking through node `via`.
    pub async fn merge(&self, via: u64, key: &Key) {
        let started = Instant::now();
        while self.kv(via).placement().merges.merge_at(key).await != Ok(true) {
            assert!(started.elapsed() < PATIENCE, "no merge at {key}");
            tokio::time::sleep(PAUSE).await;
        }
    }

    /// The replicas that lead, on the nodes that live.
    pub fn leaders(&self) -> Vec<Arc<Replica>> {
        let replicas = self.nodes.values().flat_map(|node| node.store.groups());
        replicas.filter(|replica| replica.leadership() != Leadership::Follower).collect()
    }

    /// Has `leader` take the steps toward voters on `nodes` that it can. Whether they are there.
    pub async fn step_toward(&self, leader: &Replica, nodes: &[u64]) -> bool {
        let peers: Vec<Peer> = self.members.lock().values().cloned().collect();
        self.nodes.values().for_each(|node| node.store.hear_of(&peers));
        let target: Vec<NodeId> = nodes.iter().copied().map(NodeId).collect();
        let is_up = |node: NodeId| !self.net.is_cut_off(&address(node.0));
        match leader.reconcile(&target, &peers, &is_up).await {
            Ok(Progress::TransferTo(node)) => {
                // The next step tries again.
                let _ = leader.transfer_to(node).await;
                false
            }
            progress => progress == Ok(Progress::Done),
        }
    }

    /// Moves the voters of `range` to `nodes`.
    pub async fn move_to(&self, range: RangeId, nodes: &[u64]) {
        let started = Instant::now();
        loop {
            for leader in self.leaders().iter().filter(|leader| leader.range() == range) {
                if self.step_toward(leader, nodes).await {
                    return;
                }
            }
            assert!(started.elapsed() < PATIENCE, "{range} did not move to {nodes:?}");
            tokio::time::sleep(PAUSE).await;
        }
    }
}
