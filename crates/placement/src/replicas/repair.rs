//! Each leader keeps its ranges on the right nodes: it splits them where rules change, and repairs them.
//!
//! ```text
//! gossip, reports (pool/usage.rs), rules ─▶ the allocator ─▶ target ─▶ membership changes
//! ```
//!
//! A repair needs nothing but the range's own majority and the rules as last read. Moves that are not repairs are in
//! `rebalancing.rs`.

use crate::allocator::{Allocator, RangeFacts, Status, Usage};
use crate::boundaries::Boundaries;
use crate::pool::rule_of;
use crate::replicas::{ReplicaMover, nonvoters};
use cluster::Peer;
use core_domain::NodeId;
use core_domain::placement::{REPLICAS_DEFAULT, Rules};
use core_domain::services::Tracker;
use futures::StreamExt;
use parking_lot::Mutex;
use replication::{RangeDescriptor, Replica};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};
use tokio::task::JoinHandle;

const REPAIR_INTERVAL: Duration = Duration::from_secs(1);
/// Ranges that are repaired at the same time: one may have to wait for a node that is silent.
const REPAIRED_AT_ONCE: usize = 8;

pub(crate) async fn run(mover: Weak<ReplicaMover>, boundaries: Weak<Boundaries>, tracker: Tracker) {
    let mut of_nonvoters: Option<JoinHandle<()>> = None;
    loop {
        tokio::time::sleep(REPAIR_INTERVAL).await;
        let Some((mover, boundaries)) = mover.upgrade().zip(boundaries.upgrade()) else { return };
        if of_nonvoters.as_ref().is_none_or(JoinHandle::is_finished) {
            of_nonvoters = nonvoters::start_round(&mover);
        }
        let round = Round {
            mover: &mover,
            boundaries: &boundaries,
            nodes: Mutex::new(Nodes::new(&mover)),
            any: AtomicBool::new(false),
        };
        let repairs: Vec<_> =
            mover.node.store.led_here().into_iter().map(|replica| round.repair(replica)).collect();
        let mut repairs = futures::stream::iter(repairs).buffer_unordered(REPAIRED_AT_ONCE);
        while tracker.long_step(repairs.next()).await.is_some() {}
        mover.pool.is_repairing.store(round.any.load(Ordering::Relaxed), Ordering::Relaxed);
    }
}

/// One look at all ranges that are led here.
struct Round<'a> {
    mover: &'a ReplicaMover,
    boundaries: &'a Boundaries,
    nodes: Mutex<Nodes>,
    /// Some range has needed a repair.
    any: AtomicBool,
}

/// The nodes at one moment. Snapshots can make a round last for minutes, so it looks again now and then.
struct Nodes {
    at: Instant,
    peers: Arc<[Peer]>,
    allocator: Allocator,
}

impl Nodes {
    fn new(mover: &ReplicaMover) -> Self {
        let peers = mover.node.peers();
        let allocator = mover.pool.allocator(&peers, &mover.pool.reports());
        Self { at: Instant::now(), peers: peers.into(), allocator }
    }
}

impl Round<'_> {
    async fn repair(&self, replica: Arc<Replica>) {
        let (mover, descriptor) = (self.mover, replica.descriptor());
        let range = descriptor.range;
        let rules = mover.pool.tuning.get().and_then(|tuning| tuning.rules.get());
        let Some(rules) = rules.filter(|_| !mover.pins.contains(range)) else { return };
        let mut may_shrink = true;
        if let Some(boundary) = rules.boundary_within(&descriptor.span) {
            match self.boundaries.split_until_merged(boundary).await {
                Ok(()) => return,
                Err(error) => {
                    tracing::info!(%range, %error, "failed to split a range between two placement rules: will retry")
                }
            }
            may_shrink = false;
        }
        let (target, peers) = self.target(&replica.descriptor(), &rules, may_shrink);
        if let Err(error) = mover.bring_to(&replica, &target, &peers).await {
            tracing::info!(%range, %error, "failed to place a range's replicas: will retry");
        }
    }

    /// Without `may_shrink` no single rule holds for the range, and it only gets its lost voters replaced.
    fn target(
        &self,
        descriptor: &RangeDescriptor,
        rules: &Rules,
        may_shrink: bool,
    ) -> (Vec<NodeId>, Arc<[Peer]>) {
        let (mover, mut nodes) = (self.mover, self.nodes.lock());
        if nodes.at.elapsed() >= REPAIR_INTERVAL {
            *nodes = Nodes::new(mover);
        }
        let Nodes { peers, allocator, .. } = &mut *nodes;
        let range =
            RangeFacts::new(descriptor, mover.node.id(), mover.pool.usage_of(descriptor.range));
        let mut rule = rule_of(rules, descriptor, allocator.members());
        if !may_shrink {
            let stays = |node: &&NodeId| {
                allocator.node(**node).is_some_and(|facts| facts.status <= Status::Unavailable)
            };
            rule.replicas = range.voters.iter().filter(stays).count().max(REPLICAS_DEFAULT);
        }
        let target = allocator.repair(&range, &rule);
        let added = target.iter().filter(|node| !range.voters.contains(node));
        let removed = range.voters.iter().filter(|node| !target.contains(node));
        let changes = added
            .map(|node| (*node, range.usage))
            .chain(removed.map(|node| (*node, Usage::default() - range.usage)));
        for (node, change) in changes {
            allocator.add_usage(node, change);
            self.any.store(true, Ordering::Relaxed);
            mover.pool.is_repairing.store(true, Ordering::Relaxed);
        }
        (target, peers.clone())
    }
}
