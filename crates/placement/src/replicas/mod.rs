//! Keeps each range's replicas on the right nodes. Every leader does this for its own ranges.
//!
//! ```text
//! repair.rs       replaces lost voters, and splits ranges where rules change
//! rebalancing.rs  moves replicas for locality, disks and balance
//! nonvoters.rs    keeps the replicas that do not vote
//! pins.rs         carries a range to chosen nodes, and keeps it there
//! full_disks.rs   ranges do without a node whose disk is full
//! log_purges.rs   frees the room of Raft logs early
//! ```

pub(crate) mod full_disks;
pub(crate) mod log_purges;
mod nonvoters;
pub(crate) mod pins;
pub(crate) mod rebalancing;
pub(crate) mod repair;

use crate::coordinator::Coordinator;
use crate::node::LocalNode;
use crate::pool::NodePool;
use crate::pool::usage::SURVEY_INTERVAL;
use crate::replicas::pins::{PLACEMENT_SERVICE, Pins, PlacementService, Request};
use cluster::Peer;
use core_domain::blocking::spawn_blocking;
use core_domain::{NodeId, NodeState};
use replication::Replica;
use replication::membership::Progress;
use std::sync::{Arc, Weak};
use std::time::Instant;
use transactions::RangeError;

/// Carries out the allocator's choices as membership changes.
pub(crate) struct ReplicaMover {
    node: Arc<LocalNode>,
    coordinator: Arc<dyn Coordinator>,
    pool: Arc<NodePool>,
    pub pins: Pins,
}

impl ReplicaMover {
    /// Answers other nodes' requests for reports and pins from now on.
    pub fn start(
        node: Arc<LocalNode>,
        coordinator: Arc<dyn Coordinator>,
        pool: Arc<NodePool>,
    ) -> Arc<Self> {
        let started = Arc::new(Self { node, coordinator, pool, pins: Pins::default() });
        let service = Arc::new(PlacementService(Arc::downgrade(&started)));
        started.node.transport.register(PLACEMENT_SERVICE, service);
        started
    }

    /// Takes the steps toward `target` that this leader can, and transfers the leadership if the rest needs another.
    pub(crate) async fn bring_to(
        &self,
        replica: &Replica,
        target: &[NodeId],
        peers: &[Peer],
    ) -> Result<Progress, RangeError> {
        let is_up = |node: NodeId| self.pool.is_up(node, peers);
        let progress = replica.reconcile(target, peers, &is_up).await?;
        if let Progress::TransferTo(node) = progress {
            self.coordinator.transfer_here(replica.range(), node).await?;
        }
        Ok(progress)
    }
}

/// Measures this node and asks the others for their reports, until the mover is dropped.
pub(crate) async fn survey(mover: Weak<ReplicaMover>) {
    let mut sampled = Instant::now();
    for round in 0u64.. {
        tokio::time::sleep(SURVEY_INTERVAL).await;
        let Some(mover) = mover.upgrade() else { return };
        let mut others = mover.node.peers();
        others.retain(|peer| peer.node != mover.node.id() && peer.state == NodeState::Live);
        if others.is_empty() {
            continue;
        }
        let seconds = std::mem::replace(&mut sampled, Instant::now()).elapsed().as_secs_f64();
        let own = mover.pool.clone();
        // After a panic, the samples from before stay.
        let _ = spawn_blocking(move || own.take_samples(round, seconds)).await;
        let request = Request::Report;
        let asked: Vec<_> = others
            .iter()
            .map(|peer| mover.ask_placement_at(peer.node, &peer.address, &request))
            .collect();
        futures::future::join_all(asked).await;
    }
}
