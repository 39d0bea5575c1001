//! The calls between nodes for table locks.
//!
//! ```text
//! Announce   to all: when a claim changes, and twice a second while there is any
//! Greet      to all, once after a start: learns the claims in force
//! Waits      to all, by a waiter that looks for a deadlock
//! ```
//!
//! A node without claims and waiters makes no call. Nodes that gossip takes for dead, or that have
//! not answered for [`SILENCE_MAX`], are still told but not waited for.

use super::LockManager;
use super::claims::{Announcement, LEASE, Standing};
use super::deadlocks::WaitList;
use crate::client::Client;
use bytes::Bytes;
use core_domain::fail_points::FailPoint;
use core_domain::{ConsistencyLevel, NodeId};
use futures::future::join_all;
use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use sql_base::limits::Limits;
use sql_base::peer_messages::{decode, encode};
use sql_error::SqlResult;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout};

const RENEWAL_INTERVAL: Duration = Duration::from_millis(500);
const CALL_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a node that does not answer holds up a strong lock.
const SILENCE_MAX: Duration = Duration::from_secs(3);
/// How long after the start statements wait for the claims of other nodes.
const LEARNING_MAX: Duration = Duration::from_secs(2);
/// The same for causal and eventual sessions, which a node serves while it is cut off.
const WEAK_LEARNING_MAX: Duration = Duration::from_secs(1);
const LEARNING_INTERVAL: Duration = Duration::from_millis(25);

#[derive(Serialize, Deserialize)]
pub enum LockQuestion {
    /// Answered by the [`Standing`] of each claim.
    Announce { told: Announcement, catalog_version: u64 },
    /// Answered by a [`Greeting`].
    Greet(Announcement),
    /// Answered by a [`WaitList`].
    Waits,
}

#[derive(Serialize, Deserialize)]
struct Greeting {
    own: Announcement,
    /// The other nodes that have claims; `None` while the answering node is itself learning.
    claiming: Option<Vec<u64>>,
}

/// What this node knows of the others.
#[derive(Default)]
pub(super) struct Peers {
    known: Mutex<HashMap<u64, Peer>>,
    has_news: Arc<Notify>,
    is_learning: AtomicBool,
    learning_since: OnceLock<Instant>,
}

#[derive(Default)]
struct Peer {
    /// The last sequence number of this node's claims that it has answered.
    acknowledged: u64,
    /// Of the calls that have failed in a row: when the first was sent, and when the last failed.
    failures: Option<(Instant, Instant)>,
    /// Gossip may still take it for dead, or not know it.
    greeted: Option<Instant>,
}

impl Peer {
    fn is_silent(&self) -> bool {
        self.failures
            .is_some_and(|(first, last)| last >= first + SILENCE_MAX && last.elapsed() < LEASE)
    }

    fn has_just_started(&self) -> bool {
        self.greeted.is_some_and(|at| at.elapsed() < LEASE)
    }

    fn note_failure(&mut self, sent: Instant) {
        let recent = self.failures.filter(|(_, last)| last.elapsed() < LEASE);
        self.failures = Some((recent.map_or(sent, |(first, _)| first), Instant::now()));
    }
}

impl Peers {
    pub fn announce_soon(&self) {
        self.has_news.notify_one();
    }

    /// Whether the node has just started, and may not know all claims yet.
    pub fn is_learning(&self) -> bool {
        self.is_learning.load(Ordering::Acquire)
    }

    /// # Errors
    /// `limits` have ended the statement.
    pub async fn await_learning(&self, core: &dyn Client, limits: Limits) -> SqlResult<()> {
        let Some(since) = self.learning_since.get().filter(|_| self.is_learning()) else {
            return Ok(());
        };
        let is_strong = core.consistency() == ConsistencyLevel::Strong;
        let learnt = async {
            while self.is_learning() && (is_strong || since.elapsed() < WEAK_LEARNING_MAX) {
                sleep(LEARNING_INTERVAL).await;
            }
        };
        tokio::select! {
            biased;
            () = learnt => Ok(()),
            error = core.limit_reached(limits) => Err(error),
        }
    }
}

/// What the other nodes have answered to one announcement.
pub(super) struct Answers {
    standings: Vec<BTreeMap<u64, Standing>>,
    /// A node that must be waited for has not answered.
    pub is_incomplete: bool,
    /// A node was not waited for.
    has_left_out: bool,
}

impl Answers {
    pub fn is_blocked(&self, claim: u64) -> bool {
        self.standings.iter().any(|node| node.get(&claim) == Some(&Standing::Blocked))
    }

    pub fn is_from_all(&self) -> bool {
        !self.is_incomplete && !self.has_left_out
    }
}

impl LockManager {
    /// Asks the other nodes for the strong table locks in force. To be called once, before clients are
    /// served: their statements wait for the answers, for a few seconds at most.
    pub fn learn(self: &Arc<Self>) {
        // Every other node has joined an earlier one.
        let is_alone = self.node == NodeId(1) && self.nodes_to_greet().is_empty();
        if is_alone {
            return;
        }
        self.table_locks.peers.learning_since.get_or_init(Instant::now);
        self.table_locks.peers.is_learning.store(true, Ordering::Release);
        let manager = self.clone();
        tokio::spawn(async move {
            if timeout(LEARNING_MAX, manager.greet_all()).await.is_err() {
                tracing::info!(
                    target: "sql::locks::table_peers",
                    "serving without the table locks of nodes that do not answer"
                );
            }
            manager.table_locks.peers.is_learning.store(false, Ordering::Release);
        });
    }

    /// Announces and renews this node's claims, and ends those of silent nodes. It goes on while the node
    /// drains, because open transactions do.
    pub fn start(self: &Arc<Self>) {
        if let Ok(runtime) = tokio::runtime::Handle::try_current() {
            let has_news = self.table_locks.peers.has_news.clone();
            runtime.spawn(maintain(Arc::downgrade(self), has_news));
        }
    }

    /// Whether strong table locks are taken on other nodes, too.
    pub fn has_peers(&self) -> bool {
        !self.lock_peers().is_empty()
    }

    pub fn answer(&self, question: &LockQuestion) -> Bytes {
        let locks = &self.table_locks;
        match question {
            LockQuestion::Announce { told, catalog_version } => {
                // A renewal that finds this node cut off from the system range must not delay its sessions again.
                if locks.is_news(told) {
                    self.catalog.hear_of(*catalog_version);
                }
                encode(&locks.mirror(told, Instant::now()))
            }
            LockQuestion::Greet(told) => {
                locks.mirror(told, Instant::now());
                let started = Peer { greeted: Some(Instant::now()), ..Peer::default() };
                locks.peers.known.lock().insert(told.node, started);
                let claiming = (!locks.peers.is_learning()).then(|| locks.claiming_nodes());
                encode(&Greeting { own: self.announcement(), claiming })
            }
            LockQuestion::Waits => encode(&self.wait_list()),
        }
    }

    /// Tells the nodes that are waited for of this node's claims.
    pub(super) async fn announce_claims(&self) -> Answers {
        let (told, peers) = (self.announcement(), self.lock_peers());
        let awaited = peers.iter().filter(|(_, is_awaited)| **is_awaited);
        let awaited = awaited.filter(|_| !FailPoint::TableClaimMissed.is_hit());
        let answers = join_all(awaited.map(|(node, _)| self.announce_to(*node, &told))).await;
        Answers {
            is_incomplete: answers.iter().any(Option::is_none),
            has_left_out: answers.len() < peers.len(),
            standings: answers.into_iter().flatten().collect(),
        }
    }

    /// The waits on this node, and on those that answer.
    pub(super) async fn wait_list_of_all(&self) -> WaitList {
        let awaited = self.lock_peers().into_iter().filter(|(_, is_awaited)| *is_awaited);
        let asked = awaited.map(|(node, _)| self.ask_about_locks(node, LockQuestion::Waits));
        let answers: Vec<Option<WaitList>> = join_all(asked).await;
        let mut all = self.wait_list();
        answers.into_iter().flatten().for_each(|list| all.add(list));
        all
    }

    fn announcement(&self) -> Announcement {
        self.table_locks.own.lock().announcement(self.node.0, self.started_at)
    }

    /// The other nodes, and whether each is waited for.
    fn lock_peers(&self) -> BTreeMap<u64, bool> {
        let mut peers = self.cluster.members();
        for (node, peer) in self.table_locks.peers.known.lock().iter() {
            if peer.has_just_started() {
                peers.insert(*node, true);
            }
            if peer.is_silent() {
                peers.entry(*node).and_modify(|is_awaited| *is_awaited = false);
            }
        }
        peers
    }

    async fn announce_to(&self, node: u64, told: &Announcement) -> Option<BTreeMap<u64, Standing>> {
        let catalog_version = self.catalog.known_version().unwrap_or_default();
        let question = LockQuestion::Announce { told: told.clone(), catalog_version };
        let standings = self.ask_about_locks(node, question).await?;
        self.table_locks.own.lock().note_answer(node, &standings);
        let mut known = self.table_locks.peers.known.lock();
        let peer = known.entry(node).or_default();
        peer.acknowledged = peer.acknowledged.max(told.sequence);
        Some(standings)
    }

    async fn ask_about_locks<T: DeserializeOwned>(
        &self,
        node: u64,
        question: LockQuestion,
    ) -> Option<T> {
        let sent = Instant::now();
        let answer = self.cluster.ask(NodeId(node), question, CALL_TIMEOUT).await;
        let answer: Result<T, String> = answer.and_then(|answer| decode(&answer));
        let mut known = self.table_locks.peers.known.lock();
        let peer = known.entry(node).or_default();
        match &answer {
            Ok(_) => peer.failures = None,
            Err(reason) => {
                tracing::debug!(
                    target: "sql::locks::table_peers",
                    node, %reason, "a call about table locks failed"
                );
                peer.note_failure(sent);
            }
        }
        answer.ok()
    }

    /// Just after a start, gossip does not know all nodes yet, but the replicas here name some.
    fn nodes_to_greet(&self) -> BTreeSet<u64> {
        let mut nodes = self.cluster.unheard_replica_holders();
        nodes.extend(self.awaited_nodes());
        nodes
    }

    fn awaited_nodes(&self) -> BTreeSet<u64> {
        self.lock_peers()
            .into_iter()
            .filter_map(|(node, is_awaited)| is_awaited.then_some(node))
            .collect()
    }

    /// Returns when all nodes have answered. If one of them knows which nodes have claims, the live
    /// members and those nodes are enough.
    async fn greet_all(&self) {
        let mut answered = BTreeSet::new();
        let mut claiming: Option<BTreeSet<u64>> = None;
        loop {
            let mut needed = match &claiming {
                Some(claiming) => &self.awaited_nodes() | claiming,
                None => self.nodes_to_greet(),
            };
            needed.retain(|node| *node != self.node.0 && !answered.contains(node));
            if needed.is_empty() && !answered.is_empty() {
                return;
            }
            let greet = |node: &u64| {
                self.ask_about_locks::<Greeting>(*node, LockQuestion::Greet(self.announcement()))
            };
            let greetings = join_all(needed.iter().map(greet)).await;
            if greetings.iter().all(Option::is_none) {
                sleep(LEARNING_INTERVAL).await;
            }
            for (node, greeting) in needed.into_iter().zip(greetings) {
                let Some(greeting) = greeting else { continue };
                self.table_locks.mirror(&greeting.own, Instant::now());
                answered.insert(node);
                if let Some(nodes) = greeting.claiming {
                    claiming.get_or_insert_default().extend(nodes);
                }
            }
        }
    }
}

async fn maintain(manager: Weak<LockManager>, has_news: Arc<Notify>) {
    // By then a node that has missed the last release has let the claims lapse.
    let mut repeat_until = Instant::now();
    loop {
        let is_news = timeout(RENEWAL_INTERVAL, has_news.notified()).await.is_ok();
        let Some(manager) = manager.upgrade() else { return };
        let now = Instant::now();
        manager.table_locks.expire_mirrors(now);
        let told = Arc::new(manager.announcement());
        if is_news || !told.claims.is_empty() {
            repeat_until = now + LEASE;
        }
        if now >= repeat_until {
            continue;
        }
        for node in manager.lock_peers().into_keys() {
            let known = manager.table_locks.peers.known.lock();
            let is_current =
                known.get(&node).is_some_and(|peer| peer.acknowledged == told.sequence);
            if !is_current || !told.claims.is_empty() {
                let (manager, told) = (manager.clone(), told.clone());
                tokio::spawn(async move { manager.announce_to(node, &told).await });
            }
        }
    }
}
