//! The nodes that the proxy knows, and which of them should have its sessions.
//!
//! Sessions are spread evenly over the *preferred* nodes: those that are ready and about as near as the nearest. Any other
//! node, and one with more than its share, has a *surplus*, which its sessions take by moving when they are idle.

use parking_lot::Mutex;
use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use tokio::sync::Notify;
use tokio::sync::futures::Notified;

/// A node is near if its round trip is at most twice the shortest one, plus this.
const NEAR_MARGIN: Duration = Duration::from_millis(2);
/// A node's distance is the shortest of so many round trips.
const ROUND_TRIPS_KEPT: usize = 100;
/// Sessions that leave one node in a round of balancing.
const SURPLUS_MAX: usize = 16;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Health {
    Ready,
    #[default]
    Unknown,
    /// It answers, but does not reach the majority.
    Isolated,
    /// It takes no connections: it is starting, draining or dead. Connections that it has tell for themselves.
    Refusing,
    /// It has not answered for a moment.
    Silent,
    /// It has not answered for so long that even a transaction is given up for it.
    Lost,
}

pub(super) struct Node {
    pub address: String,
    is_seed: bool,
    sessions: AtomicUsize,
    surplus: AtomicUsize,
    view: Mutex<View>,
    wake: Notify,
}

#[derive(Default)]
struct View {
    health: Health,
    id: Option<u64>,
    round_trips: VecDeque<Duration>,
    /// The cluster names this address as a node's.
    is_listed: bool,
    is_watched: bool,
}

/// Counts a session at its node until it is dropped.
pub(super) struct Placement(pub Arc<Node>);

impl Drop for Placement {
    fn drop(&mut self) {
        self.0.sessions.fetch_sub(1, Ordering::Relaxed);
    }
}

impl Node {
    fn new(address: &str, is_seed: bool) -> Arc<Self> {
        let (sessions, surplus, view, wake) = Default::default();
        Arc::new(Self { address: address.to_owned(), is_seed, sessions, surplus, view, wake })
    }

    pub fn health(&self) -> Health {
        self.view.lock().health
    }

    pub fn is_ready(&self) -> bool {
        self.health() == Health::Ready
    }

    pub fn sessions(&self) -> usize {
        self.sessions.load(Ordering::Relaxed)
    }

    pub fn place(self: &Arc<Self>) -> Placement {
        self.sessions.fetch_add(1, Ordering::Relaxed);
        Placement(self.clone())
    }

    pub fn set_health(&self, health: Health) {
        let before = std::mem::replace(&mut self.view.lock().health, health);
        if before != health {
            tracing::info!(node = %self.address, ?health, "a node's health has changed");
        }
        // Each time, because whether a session leaves also depends on the other nodes.
        if matches!(health, Health::Isolated | Health::Silent | Health::Lost) {
            self.wake_sessions();
        }
    }

    pub fn note_pong(&self, id: u64, round_trip: Duration) {
        let mut view = self.view.lock();
        view.id = Some(id);
        view.round_trips.truncate(ROUND_TRIPS_KEPT - 1);
        view.round_trips.push_front(round_trip);
    }

    pub fn wake_sessions(&self) {
        self.wake.notify_waiters();
    }

    pub fn woken(&self) -> Notified<'_> {
        self.wake.notified()
    }

    pub async fn falls_silent(&self) {
        loop {
            let woken = self.woken();
            if self.health() >= Health::Silent {
                return;
            }
            woken.await;
        }
    }

    #[inline]
    pub fn has_surplus(&self) -> bool {
        self.surplus.load(Ordering::Relaxed) > 0
    }

    pub fn take_surplus(&self) -> bool {
        self.surplus
            .try_update(Ordering::Relaxed, Ordering::Relaxed, |left| left.checked_sub(1))
            .is_ok()
    }
}

pub(super) struct Nodes(Mutex<Vec<Arc<Node>>>);

impl Nodes {
    pub fn new(seeds: &[String]) -> Self {
        Self(Mutex::new(seeds.iter().map(|seed| Node::new(seed, true)).collect()))
    }

    pub fn all(&self) -> Vec<Arc<Node>> {
        self.0.lock().clone()
    }

    pub fn take_unwatched(&self) -> Vec<Arc<Node>> {
        let mut all = self.all();
        all.retain(|node| !std::mem::replace(&mut node.view.lock().is_watched, true));
        all
    }

    /// A node has named these as the cluster's.
    pub fn learn(&self, addresses: &[String]) {
        let mut all = self.0.lock();
        for address in addresses {
            if all.iter().all(|node| node.address != *address) {
                all.push(Node::new(address, false));
            }
        }
        for node in all.iter() {
            node.view.lock().is_listed = addresses.contains(&node.address);
        }
    }

    /// Returns whether `node` has left the cluster, and is now forgotten.
    pub fn forget_if_gone(&self, node: &Arc<Node>) -> bool {
        let mut all = self.0.lock();
        let is_listed = node.view.lock().is_listed;
        let is_gone = !node.is_seed
            && !is_listed
            && node.health() >= Health::Refusing
            && node.sessions() == 0;
        all.retain(|known| !is_gone || !Arc::ptr_eq(known, node));
        is_gone
    }

    /// One address for each. A seed may lead to any node, so the address that the cluster lists comes first.
    fn preferred(&self) -> Vec<Arc<Node>> {
        let mut ready = Vec::new();
        for node in self.all() {
            let view = node.view.lock();
            if let (Health::Ready, Some(distance)) = (view.health, view.round_trips.iter().min()) {
                ready.push(((view.id, !view.is_listed), *distance, node.clone()));
            }
        }
        ready.sort_by_key(|(identity, ..)| *identity);
        ready.dedup_by_key(|((id, _), ..)| *id);
        let nearest = ready.iter().map(|(_, distance, _)| *distance).min().unwrap_or_default();
        ready.retain(|(_, distance, _)| *distance <= 2 * nearest + NEAR_MARGIN);
        ready.into_iter().map(|(.., node)| node).collect()
    }

    /// The nodes that may answer, best first. `last` comes after all that are as healthy.
    pub fn candidates(&self, last: Option<&Arc<Node>>) -> Vec<Arc<Node>> {
        let (preferred, mut all) = (self.preferred(), self.all());
        all.retain(|node| node.health() < Health::Silent);
        all.sort_by_cached_key(|node| {
            let is = |other: &Arc<Node>| Arc::ptr_eq(node, other);
            (node.health(), last.is_some_and(is), !preferred.iter().any(is), node.sessions())
        });
        all
    }

    /// The preferred node with the fewest sessions, other than `node`.
    pub fn better_than(&self, node: &Arc<Node>) -> Option<Arc<Node>> {
        let others = self.preferred().into_iter().filter(|other| !Arc::ptr_eq(other, node));
        others.min_by_key(|other| other.sessions())
    }

    pub fn balance(&self) {
        let (preferred, all) = (self.preferred(), self.all());
        let sessions: usize = all.iter().map(|node| node.sessions()).sum();
        for node in &all {
            let share = match preferred.iter().any(|own| Arc::ptr_eq(own, node)) {
                true => sessions.div_ceil(preferred.len()),
                false if preferred.is_empty() || node.health() > Health::Isolated => usize::MAX,
                false => 0,
            };
            let surplus = node.sessions().saturating_sub(share).min(SURPLUS_MAX);
            node.surplus.store(surplus, Ordering::Relaxed);
            if surplus > 0 {
                node.wake_sessions();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ready(nodes: &Nodes, at: usize, id: u64, round_trip_ms: u64) -> Arc<Node> {
        let node = nodes.all()[at].clone();
        node.note_pong(id, Duration::from_millis(round_trip_ms));
        node.set_health(Health::Ready);
        node
    }

    #[test]
    fn sessions_spread_over_the_near_nodes_and_leave_far_ones_and_aliases() {
        let nodes = Nodes::new(&["balancer:1".to_owned()]);
        nodes.learn(&["a:1", "b:1", "far:1"].map(str::to_owned));
        let all = [(0, 1, 1), (1, 1, 1), (2, 2, 3), (3, 3, 40)]
            .map(|(at, id, ms)| ready(&nodes, at, id, ms));
        let _placed = [0, 1, 1, 1, 1, 3].map(|at| all[at].place());
        nodes.balance();
        assert_eq!(all.each_ref().map(|node| node.surplus.load(Ordering::Relaxed)), [1, 1, 0, 1]);
        assert_eq!(nodes.candidates(None)[0].address, "b:1");

        all[..3].iter().for_each(|node| node.set_health(Health::Silent));
        nodes.balance();
        assert!(!all[3].has_surplus(), "the far node is the nearest that is left");
        assert_eq!(nodes.candidates(None).len(), 1);
    }

    #[test]
    fn only_a_node_that_is_unlisted_and_down_is_forgotten() {
        let nodes = Nodes::new(&["seed:1".to_owned()]);
        nodes.learn(&["a:1", "b:1"].map(str::to_owned));
        nodes.learn(&["a:1".to_owned()]);
        let all = nodes.all();
        assert!(!nodes.forget_if_gone(&all[2]));
        all.iter().for_each(|node| node.set_health(Health::Refusing));
        assert_eq!(
            Vec::from_iter(all.iter().map(|node| nodes.forget_if_gone(node))),
            [false, false, true]
        );
        assert_eq!(nodes.all().len(), 2);
    }
}
