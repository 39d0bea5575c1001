//! Elects a successor as soon as the lease of a crashed leader ends (rule 11).
//!
//! openraft refuses votes for the longest lease after any append. Each append names the lease that its leader relies on, which is
//! shorter as a rule. Once that has ended, an *early election* passes openraft's check as a leader transfer does.
//!
//! ```text
//! candidate   its lease has ended, and the leader's node refuses connections ─▶ EarlyPreVote ─▶ a majority agrees ─▶ EarlyVote
//! voter       EarlyPreVote   the same holds here, and the candidate's log is complete
//!             EarlyVote      its lease has ended
//! ```
//!
//! Only the leases keep this safe. The refused connections keep a slow leader from being deposed.

use super::Replica;
use crate::error::Result;
use crate::network::message::{Envelope, Message, Reply};
use crate::raft_types::{LogId, Place, TransferLeaderRequest, VoteRequest};
use core_domain::planted::{PlantedBug, is_planted};
use core_domain::probes::CodeProbe;
use core_domain::version::Feature;
use core_domain::{NodeId, ReplicaId};
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use openraft::async_runtime::WatchReceiver;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout};

/// A voter that has agreed to a candidate does not campaign for so long.
const DEFERENCE: Duration = Duration::from_millis(100);

/// What a replica has promised as a voter.
pub(super) struct Promise {
    /// The end of the leases that it has granted. Locked during an early vote, so no append is acknowledged in between.
    lease_ends: Mutex<Instant>,
    defers_until: parking_lot::Mutex<Instant>,
}

impl Promise {
    pub fn new() -> Self {
        let now = Instant::now();
        Self { lease_ends: Mutex::new(now), defers_until: now.into() }
    }

    fn has_ended(&self) -> bool {
        self.lease_ends.try_lock().is_ok_and(|ends| is_past(*ends))
    }
}

fn is_past(lease_ends: Instant) -> bool {
    lease_ends <= Instant::now() || is_planted(PlantedBug::SuspicionOverridesLeases)
}

impl Replica {
    /// Call it before Raft gets a message whose answer a leader counts as an acknowledgement. `None` is the longest lease.
    pub(crate) async fn grant_lease(&self, length: Option<Duration>) {
        let longest = self.tuning.election_timeout_max;
        // Awaiting a free lock may yield, which would reorder the appends of one frame.
        let mut ends = match self.promise.lease_ends.try_lock() {
            Ok(ends) => ends,
            Err(_) => self.promise.lease_ends.lock().await,
        };
        *ends = (*ends).max(Instant::now() + length.unwrap_or(longest));
    }

    /// Whether [`campaign_early`](Self::campaign_early) would ask the other voters now.
    pub fn may_campaign_early(&self) -> bool {
        self.allows(Feature::ShortLeases)
            && self.is_free_to_vote()
            && !self.is_electing()
            && *self.promise.defers_until.lock() <= Instant::now()
    }

    /// Campaigns if a majority finds that `crashed`, the last leader's node, refuses connections, and its lease has ended.
    ///
    /// # Errors
    /// The group has stopped.
    pub async fn campaign_early(&self, crashed: NodeId) -> Result<()> {
        let running = self.running();
        if !self.may_campaign_early() {
            return Ok(());
        }
        let state = running.raft.with_raft_state(|state| {
            (*state.vote_ref(), state.membership_state.effective().membership().clone())
        });
        let (vote, membership) = state.await.map_err(|fatal| self.stopped(fatal))?;
        let [voters] = &membership.get_joint_config()[..] else { return Ok(()) };
        if !voters.contains(&self.id) {
            return Ok(());
        }
        let others = membership.nodes().filter(|(id, _)| **id != self.id && voters.contains(id));
        let others = others.map(|(id, place)| (*id, place.clone())).collect();
        if !self.is_backed(crashed, others, voters.len() / 2).await || !self.may_campaign_early() {
            return Ok(());
        }
        let ends = self.promise.lease_ends.lock().await;
        if !is_past(*ends) {
            return Ok(());
        }
        self.rouse();
        CodeProbe::EarlyElection.reach();
        running.early_term.fetch_max(vote.leader_id.term + 1, Ordering::AcqRel);
        // Raft ignores it if the vote has changed meanwhile.
        let transfer = TransferLeaderRequest::new(vote, self.id, None);
        match timeout(DEFERENCE, running.raft.handle_transfer_leader(transfer)).await {
            Ok(Err(fatal)) => Err(self.stopped(fatal)),
            Ok(Ok(_)) | Err(_) => Ok(()),
        }
    }

    /// Whether `needed` of the `others` would vote for this replica.
    async fn is_backed(
        &self,
        crashed: NodeId,
        others: Vec<(ReplicaId, Place)>,
        needed: usize,
    ) -> bool {
        let last = self.last_entry();
        let ask = |(to, place): (ReplicaId, Place)| async move {
            let message = Message::EarlyPreVote { crashed, last };
            let envelope = Envelope { node: place.node, range: self.range, to, message };
            let (address, wait) = (self.peers.address_of(&place), self.tuning.election_timeout_min);
            matches!(
                self.peers.send_batched(&address, &envelope, true, wait).await,
                Ok(Reply::Done)
            )
        };
        let alive = others.into_iter().filter(|(_, place)| place.node != crashed);
        let answers: FuturesUnordered<_> = alive.map(ask).collect();
        answers.filter(|agrees| std::future::ready(*agrees)).take(needed).count().await == needed
    }

    pub(crate) fn answer_early_pre_vote(&self, crashed: NodeId, last: Option<LogId>) -> Reply {
        let agrees = self.peers.is_refusing(crashed)
            && self.leader().is_none_or(|leader| leader.node == crashed)
            && self.is_free_to_vote()
            && !self.is_electing()
            && last >= self.last_entry();
        if !agrees {
            return Reply::Absent;
        }
        *self.promise.defers_until.lock() = Instant::now() + DEFERENCE;
        Reply::Done
    }

    /// Must run to its end.
    pub(crate) async fn vote_early(&self, request: VoteRequest) -> Reply {
        let (running, mirror) = (self.running(), &self.mirror);
        let ends = self.promise.lease_ends.lock().await;
        if !is_past(*ends) || !self.hears_votes() || !self.may_lead() || self.is_leader() {
            return Reply::Absent;
        }
        // Raft would grant this vote also as a leader, which it may become at any moment.
        mirror.leaseless_until.store(u64::MAX, Ordering::SeqCst);
        let answer = running.raft.vote(request).await;
        let longest = self.tuning.election_timeout_max.as_nanos() as u64;
        mirror.leaseless_until.store(mirror.now() + longest, Ordering::SeqCst);
        answer.map_or_else(|error| Reply::Failed(error.to_string()), Reply::Vote)
    }

    /// Returns when the leader that this replica knows is on another node than `node`.
    pub async fn await_leader_other_than(&self, node: NodeId) {
        if self.peers.is_refusing(node) {
            // Awake ranges are elected first.
            self.rouse();
        }
        let mut metrics = self.running().metrics.clone();
        while self.leader().is_none_or(|leader| leader.node == node) {
            if metrics.changed().await.is_err() {
                return std::future::pending().await;
            }
        }
    }

    fn is_free_to_vote(&self) -> bool {
        self.promise.has_ended() && self.hears_votes() && self.may_lead() && !self.is_leader()
    }

    fn is_leader(&self) -> bool {
        self.running().metrics.borrow_watched().current_leader == Some(self.id)
    }

    fn last_entry(&self) -> Option<LogId> {
        let running = self.running();
        running.log.last().max(running.machine.applied())
    }
}
