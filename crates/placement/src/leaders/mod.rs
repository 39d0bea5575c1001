//! Who should lead the ranges that are led here: looked at once a second.
//!
//! ```text
//! this node is slow, drains or is decommissioned ─▶ all go to nodes that are well
//! this node's disk is nearly full                ─▶ they go to nodes with room         (full_disks.rs)
//! the range's rule names other localities        ─▶ it goes there                     (leader_choice.rs)
//! another node asks for most of a range          ─▶ that one goes there               (attraction.rs)
//! this node leads more than others               ─▶ some that nobody attracts go      (spreading.rs)
//! this node serves far more requests than others ─▶ a busy one goes                   (leader_choice.rs)
//! ```
//!
//! A leader gives its range away with the locks, to a replica that has nearly all of the log. Nothing is
//! taken from a node that does not give: that is for Raft's elections, which `succession.rs` starts early.
//! The leaders of idle ranges quiesce (`quiescence.rs`).

pub(crate) mod attraction;
pub(crate) mod crashes;
mod leader_choice;
pub(crate) mod quiescence;
mod spreading;
pub(crate) mod succession;

use crate::coordinator::Coordinator;
use crate::leaders::attraction::{Attraction, Wishes};
use crate::leaders::leader_choice::LeaderChoice;
use crate::leaders::spreading::{Free, Habits, Heirs, gifts, share_out};
use crate::liveness::Vitals;
use crate::node::LocalNode;
use crate::pool::NodePool;
use crate::replicas::ReplicaMover;
use cluster::{Health, Probe};
use core_domain::{NodeId, NodeState, RangeId};
use futures::StreamExt;
use parking_lot::Mutex;
use replication::{Replica, SYSTEM_RANGE};
use std::sync::{Arc, Weak};
use transactions::Load;

/// Ranges that stand still for a moment at the same time.
const GIVEN_AT_ONCE_MAX: usize = 64;
/// Between two transfers for the sake of load, so that the nodes' reports show the first one.
const ROUNDS_PER_RELIEF: u32 = 15;
const GIVE_AGAIN_INTERVAL: std::time::Duration = std::time::Duration::from_millis(50);

/// Transfers the leaderships of this node to where they are better placed.
pub struct LeaderBalancer {
    node: Arc<LocalNode>,
    coordinator: Arc<dyn Coordinator>,
    pool: Arc<NodePool>,
    /// A pinned range keeps its leader.
    mover: Arc<ReplicaMover>,
    failing_probe: Mutex<Option<&'static str>>,
}

impl LeaderBalancer {
    pub(crate) fn new(
        node: Arc<LocalNode>,
        coordinator: Arc<dyn Coordinator>,
        pool: Arc<NodePool>,
        mover: Arc<ReplicaMover>,
    ) -> Self {
        Self { node, coordinator, pool, mover, failing_probe: Mutex::default() }
    }

    /// Lets the leaders of this node go to where they are better placed, until the balancer is dropped.
    /// `probes` tell whether this node is well enough to lead.
    pub fn place_leaders(self: &Arc<Self>, attraction: Attraction, probes: Vec<Box<dyn Probe>>) {
        tokio::spawn(watch(Arc::downgrade(self), attraction, Health::new(probes)));
    }

    /// The probe that makes this node give its leaderships away, if any does.
    pub fn failing_probe(&self) -> Option<&'static str> {
        *self.failing_probe.lock()
    }

    /// Before an orderly end, so that no request waits for an election. Ends when no other node could take
    /// any range that is led here; a follower that is behind is waited for.
    pub async fn give_leaders_away(&self) {
        loop {
            self.give_all_away().await;
            let heirs = self.heirs();
            let has_heir = |replica: &Arc<Replica>| {
                replica.descriptor().voters().any(|place| heirs.contains_key(&place.node))
            };
            if !self.node.store.led_here().iter().any(has_heir) {
                return;
            }
            tokio::time::sleep(GIVE_AGAIN_INTERVAL).await;
        }
    }
}

async fn watch(balancer: Weak<LeaderBalancer>, attraction: Attraction, mut health: Health) {
    let mut wishes = Wishes::default();
    let mut habits = Habits::default();
    let mut rounds = 0;
    loop {
        tokio::time::sleep(attraction.interval).await;
        let Some(balancer) = balancer.upgrade() else { return };
        let led = balancer.node.store.led_here();
        let is_slow = health.look();
        *balancer.failing_probe.lock() = health.failing_probe();
        let is_damaged = balancer.node.store.engine().is_damaged();
        let gives_all = is_slow || is_damaged || balancer.is_leaving();
        let is_full = balancer.node.evaluator.is_disk_nearly_full();
        balancer.node.liveness.update_vitals(|vitals| {
            let gives = vitals.gives && !gives_all && !is_full;
            *vitals = Vitals { led: led.len() as u32, gives, is_slow, is_full, is_damaged };
        });
        let unsound: Vec<_> = led
            .iter()
            .filter(|own| own.is_unsound())
            .map(|own| balancer.coordinator.evacuate(own.range()))
            .collect();
        futures::stream::iter(unsound).buffer_unordered(GIVEN_AT_ONCE_MAX).count().await;
        if gives_all {
            balancer.give_all_away().await;
            continue;
        }
        if is_full {
            let mut led = led;
            led.retain(|replica| balancer.node.liveness.has_room_elsewhere(&replica.descriptor()));
            balancer.give_away(&led, "this node's disk is nearly full").await;
            continue;
        }
        let load = |replica: &Arc<Replica>| {
            (replica.range(), balancer.node.evaluator.take_load(replica.range()))
        };
        let load: Vec<(RangeId, Load)> = led.iter().map(load).collect();
        habits.note(balancer.node.id(), &load);
        let (heirs, choice) = (balancer.heirs(), LeaderChoice::new(&balancer.node, &balancer.pool));
        balancer.follow_rules(&led, &heirs, &choice).await;
        for (replica, (range, load)) in led.iter().zip(&load) {
            let heir = wishes.heir(*range, load, &attraction);
            // One at a time: what stands still for a moment should not be everything.
            if let Some(heir) = heir.filter(|heir| heirs.contains_key(heir))
                && replica.has_caught_up(heir)
                && choice.permits(replica, heir)
                && !balancer.mover.pins.contains(*range)
            {
                balancer.give(*range, heir, "follow the workload").await;
            }
        }
        rounds += 1;
        if rounds % attraction.rounds.max(1) == 0 {
            balancer.spread(&led, &habits, &heirs, &choice).await;
        }
        if rounds % ROUNDS_PER_RELIEF == 0 {
            let free = balancer.free(&led, &habits, &heirs, &choice);
            let free: Vec<_> = free.into_iter().map(|free| (free.range, free.takers)).collect();
            if let Some((range, heir)) = choice.relief(&free) {
                balancer.give(range, heir, "balance load").await;
            }
        }
    }
}

impl LeaderBalancer {
    /// The other nodes that may lead more. Who never said how much it leads counts as full.
    fn heirs(&self) -> Heirs {
        let here = self.node.id();
        let live = |peer: &cluster::Peer| peer.node != here && peer.state == NodeState::Live;
        let others: Vec<NodeId> =
            self.node.peers().into_iter().filter(live).map(|peer| peer.node).collect();
        let is_leaving = self.is_leaving();
        let heard = self.node.liveness.heard();
        let heir = |node| match heard.get(&node) {
            None => Some((node, u32::MAX)),
            Some(heard) if heard.is_silent() || heard.vitals.is_damaged => None,
            // The last choice, and better than an election. A node that has just caught up counts as slow for a while.
            Some(heard) if heard.vitals.is_full || heard.vitals.is_slow => {
                is_leaving.then_some((node, u32::MAX))
            }
            Some(heard) => Some((node, heard.vitals.led)),
        };
        others.into_iter().filter_map(heir).collect()
    }

    /// This node has said that it goes.
    fn is_leaving(&self) -> bool {
        let here = self.node.peers().into_iter().find(|peer| peer.node == self.node.id());
        here.is_some_and(|peer| {
            matches!(peer.state, NodeState::Draining | NodeState::Decommissioned)
        })
    }

    async fn give_all_away(&self) {
        self.give_away(&self.node.store.led_here(), "this node is slow or leaving").await;
    }

    async fn give_away(&self, led: &[Arc<Replica>], why: &str) {
        let (heirs, choice) = (self.heirs(), LeaderChoice::new(&self.node, &self.pool));
        let led: Vec<_> = led
            .iter()
            .map(|replica| (replica.range(), choice.best_of(replica, takers(replica, &heirs))))
            .collect();
        self.give_each(share_out(&led, heirs), why).await;
    }

    /// Gives away the ranges whose rules want their leaders elsewhere.
    async fn follow_rules(&self, led: &[Arc<Replica>], heirs: &Heirs, choice: &LeaderChoice) {
        let mut misplaced = Vec::new();
        for replica in led {
            if !choice.suits(replica, self.node.id()) && !self.mover.pins.contains(replica.range())
            {
                let mut takers = takers(replica, heirs);
                takers.retain(|node| choice.suits(replica, *node));
                misplaced.push((replica.range(), takers));
            }
        }
        self.give_each(share_out(&misplaced, heirs.clone()), "placement rule").await;
    }

    /// The ranges that may be led elsewhere for the sake of balance.
    fn free(
        &self,
        led: &[Arc<Replica>],
        habits: &Habits,
        heirs: &Heirs,
        choice: &LeaderChoice,
    ) -> Vec<Free> {
        // New advisory locks wait for a while when the system range has moved.
        let is_free = |range: RangeId| {
            range != SYSTEM_RANGE && !habits.has_home(range) && !self.mover.pins.contains(range)
        };
        let free = led.iter().filter(|replica| is_free(replica.range())).map(|replica| {
            let mut takers = takers(replica, heirs);
            takers.retain(|node| choice.permits(replica, *node));
            Free { range: replica.range(), takers, is_at_rest: replica.is_at_rest() }
        });
        free.collect()
    }

    async fn give_each(&self, gifts: Vec<(RangeId, NodeId)>, why: &str) {
        let giving = gifts.into_iter().map(|(range, heir)| self.give(range, heir, why));
        futures::stream::iter(giving).buffer_unordered(GIVEN_AT_ONCE_MAX).collect::<Vec<_>>().await;
    }

    async fn give(&self, range: RangeId, heir: NodeId, why: &str) {
        assert_ne!(heir, self.node.id(), "rule 15: {range} is given to its own leader ({why})");
        match self.coordinator.transfer_here(range, heir).await {
            Ok(true) => tracing::info!(%range, %heir, why, "transferred leadership"),
            Ok(false) => {}
            Err(error) => {
                tracing::info!(%range, %heir, why, %error, "failed to transfer leadership")
            }
        }
    }

    /// Gives some ranges away if this node leads more than others, and it is its turn.
    async fn spread(
        &self,
        led: &[Arc<Replica>],
        habits: &Habits,
        heirs: &Heirs,
        choice: &LeaderChoice,
    ) {
        let count = led.len() as u32;
        let uneven = heirs.values().any(|theirs| theirs.saturating_add(2) <= count);
        let gifts = if uneven {
            let mut free = self.free(led, habits, heirs, choice);
            for Free { range, takers, .. } in &mut free {
                takers.retain(|node| !choice.would_overload(*range, *node));
            }
            gifts(count, free, heirs)
        } else {
            Vec::new()
        };
        // First the others hear that there is something to give: of several, one does.
        let announce =
            |vitals: &mut Vitals| std::mem::replace(&mut vitals.gives, !gifts.is_empty());
        let was_told = self.node.liveness.update_vitals(announce);
        if was_told && self.leads_most(count) {
            self.give_each(gifts, "balance leaders").await;
        }
    }

    /// Whether every other node that has something to give leads less.
    fn leads_most(&self, led: u32) -> bool {
        let heard = self.node.liveness.heard();
        let mut givers = heard
            .iter()
            .filter(|(_, heard)| heard.vitals.gives && !heard.is_silent())
            .map(|(node, heard)| (heard.vitals.led, *node));
        givers.all(|giver| giver < (led, self.node.id()))
    }
}

/// The nodes among `heirs` that could lead the replica's range now.
fn takers(replica: &Replica, heirs: &Heirs) -> Vec<NodeId> {
    let descriptor = replica.descriptor();
    let voters = descriptor.voters().map(|place| place.node);
    voters.filter(|node| heirs.contains_key(node) && replica.has_caught_up(*node)).collect()
}
