//! Moves of replicas for the sake of locality, disks and balance. A leader makes one at a time.
//!
//! ```text
//! choose    by reports that are up to two seconds old
//! reserve   the source and the target: each takes part in one move at a time, and answers with its present usage
//! confirm   by that usage
//! move      add, then remove (pins.rs)
//! release
//! ```
//!
//! Many leaders may choose the same empty node. Only one gets it, and the next one sees the outcome, so they neither
//! overshoot nor undo each other's moves. Nothing moves while any node reports a repair.

use crate::allocator::{Allocator, Move, RangeFacts, Reason, Status};
use crate::pool::rule_of;
use crate::pool::usage::SURVEY_INTERVAL;
use crate::replicas::ReplicaMover;
use crate::replicas::pins::{PIN_CHECK_INTERVAL, PIN_DURATION, Request};
use core_domain::placement::Rule;
use core_domain::services::Tracker;
use core_domain::{NodeId, RangeId};
use replication::{Leadership, Replica};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

const REBALANCE_INTERVAL: Duration = Duration::from_secs(1);
/// After a move that was not made, as a rule because a node takes part in another.
const RETRY_PAUSE: Duration = Duration::from_millis(100);
const RENEWAL_INTERVAL: Duration = Duration::from_secs(3);
/// Enough for a large range at a slow pace.
const MOVE_TIMEOUT: Duration = Duration::from_secs(60 * 60);
/// How long the next leader may take to remove the replica of this one.
const REMOVAL_TIMEOUT: Duration = Duration::from_secs(5);
/// Until the target has measured its new replica.
const MEASURING_TIME: Duration = SURVEY_INTERVAL.saturating_mul(3);

const _: () =
    assert!(RENEWAL_INTERVAL.as_secs() + MEASURING_TIME.as_secs() < PIN_DURATION.as_secs());

pub(crate) async fn run(mover: Weak<ReplicaMover>, tracker: Tracker) {
    for round in 0u64.. {
        tokio::time::sleep(REBALANCE_INTERVAL).await;
        let Some(mover) = mover.upgrade() else { return };
        let Some(mut allocator) = mover.allocator_for_moves() else { continue };
        for replica in mover.node.store.led_here() {
            let Some((range, rule)) = mover.movable(&replica, &allocator) else { continue };
            if mover.pins.contains(range.range) {
                continue;
            }
            let Some(chosen) = allocator.rebalance(&range, &rule, round) else { continue };
            if !tracker.long_step(mover.make_move(&replica, &range, chosen)).await {
                tokio::time::sleep(RETRY_PAUSE).await;
            }
            match mover.allocator_for_moves() {
                Some(now) => allocator = now,
                None => break,
            }
        }
    }
}

impl ReplicaMover {
    /// `None` while nothing should move.
    fn allocator_for_moves(&self) -> Option<Allocator> {
        let peers = self.node.peers();
        if !self.pool.tuning.get()?.rebalances.get()
            || self.pool.rules().is_none()
            || peers.len() <= 1
        {
            return None;
        }
        let reports = self.pool.reports();
        let allocator = self.pool.allocator(&peers, &reports);
        let is_live =
            |node: &NodeId| allocator.node(*node).is_some_and(|facts| facts.status == Status::Live);
        let mut live = peers.iter().map(|peer| peer.node).filter(is_live);
        let is_calm =
            live.all(|node| reports.get(&node).is_some_and(|report| !report.is_repairing));
        is_calm.then_some(allocator)
    }

    /// The range and its rule, if it is led here, has a single rule, and none of its replicas lags.
    fn movable(&self, replica: &Replica, allocator: &Allocator) -> Option<(RangeFacts, Rule)> {
        let (descriptor, rules) = (replica.descriptor(), self.pool.rules()?);
        let range =
            RangeFacts::new(&descriptor, self.node.id(), self.pool.usage_of(descriptor.range));
        let is_movable = replica.leadership() != Leadership::Follower
            && rules.boundary_within(&descriptor.span).is_none()
            && range
                .voters
                .iter()
                .all(|node| *node == self.node.id() || replica.has_caught_up(*node));
        is_movable.then(|| (range, rule_of(&rules, &descriptor, allocator.members())))
    }

    /// Returns whether the replica has moved.
    async fn make_move(
        self: &Arc<Self>,
        replica: &Replica,
        range: &RangeFacts,
        chosen: Move,
    ) -> bool {
        let Move { from, to, reason } = chosen;
        let mut voters: Vec<NodeId> =
            range.voters.iter().map(|node| if *node == from { to } else { *node }).collect();
        voters.sort_unstable();
        // All leaders reserve in the same order, so that two do not keep each other out.
        let ends = [from.min(to), from.max(to)];
        let is_confirmed =
            self.reserve(range.range, &voters, ends).await && self.confirm(replica, range, &chosen);
        let has_moved = is_confirmed && self.await_move(replica, &voters, ends).await;
        if has_moved {
            tracing::info!(range = %range.range, %from, %to, ?reason, "moved a replica");
            if matches!(reason, Reason::Bytes | Reason::Writes) {
                tokio::time::sleep(MEASURING_TIME).await;
            }
        }
        self.pins.release(range.range, &voters);
        let release = Request::Release { range: range.range, voters };
        futures::future::join(self.ask_placement(from, &release), self.ask_placement(to, &release))
            .await;
        has_moved
    }

    /// Also renews the reservations.
    async fn reserve(
        self: &Arc<Self>,
        range: RangeId,
        voters: &[NodeId],
        ends: [NodeId; 2],
    ) -> bool {
        let request = Request::Reserve { range, voters: voters.to_vec() };
        self.ask_placement(ends[0], &request).await
            && self.ask_placement(ends[1], &request).await
            && self.pins.try_set(range, voters, false)
    }

    fn confirm(&self, replica: &Replica, before: &RangeFacts, chosen: &Move) -> bool {
        let Some(allocator) = self.allocator_for_moves() else { return false };
        let Some((range, rule)) = self.movable(replica, &allocator) else { return false };
        range.voters == before.voters && allocator.confirms(&range, &rule, chosen)
    }

    async fn await_move(
        self: &Arc<Self>,
        replica: &Replica,
        voters: &[NodeId],
        ends: [NodeId; 2],
    ) -> bool {
        let (range, is_source) = (replica.range(), !voters.contains(&self.node.id()));
        self.watch_pin(range);
        let began = Instant::now();
        let (mut renewed, mut led) = (began, began);
        while began.elapsed() < MOVE_TIMEOUT {
            tokio::time::sleep(PIN_CHECK_INTERVAL).await;
            let Some((_, is_done)) = self.pins.get(range).filter(|(pinned, _)| pinned == voters)
            else {
                return false;
            };
            if is_done || (is_source && self.node.store.group(range).is_none()) {
                return true;
            }
            if replica.leadership() != Leadership::Follower {
                led = Instant::now();
            } else if led.elapsed() > REMOVAL_TIMEOUT {
                return false;
            }
            // One lost answer should not waste a snapshot: a reservation outlasts several attempts.
            if renewed.elapsed() >= RENEWAL_INTERVAL && self.reserve(range, voters, ends).await {
                renewed = Instant::now();
            }
        }
        false
    }
}
