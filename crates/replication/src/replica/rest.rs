//! A group that nobody uses rests: no ticks, so no heartbeats and no elections.
//!
//! ```text
//! leader     idle, and all replicas have everything ─▶ rests, ticking ──the others rest──▶ still ──asked──▶ awake
//! follower   named by its leader's node, and it is so here ─▶ still ──not named any more──▶ awake
//! ```
//!
//! Who names whom, and why each interleaving ends well, is told in `placement/src/leaders/quiescence.rs`. What is safe does
//! not depend on it: a replica at rest grants no vote that it would refuse awake, and nothing but ticks is off.

use super::{Leadership, Replica, Running};
use crate::descriptor::RangeDescriptor;
use crate::raft_types::{TypeConfig, VoteRequest};
use core_domain::{LogSequenceNumber, NodeId, RangeId, ReplicaId, Timestamp};
use openraft::LogIdOptionExt;
use openraft::async_runtime::WatchReceiver;
use openraft::type_config::TypeConfigExt;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::time::Instant;

/// A range at rest, as its leader's node names it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Resting {
    pub range: RangeId,
    pub leader: ReplicaId,
    pub term: u64,
    /// With this entry applied, a replica has everything.
    pub index: LogSequenceNumber,
    /// Drawn before the rest began. What its leader's node closes from then on is closed here, too.
    pub since: Timestamp,
}

/// What a node last said of all ranges that rest under its leaders. Their replicas share it.
pub struct Word {
    /// At the leaders' own node: the newest timestamp that may come to be closed.
    drawn: AtomicU64,
    closed: AtomicU64,
    heard: Mutex<Instant>,
}

impl Default for Word {
    fn default() -> Self {
        let (drawn, closed) = (AtomicU64::new(0), AtomicU64::new(0));
        Self { drawn, closed, heard: Mutex::new(Instant::now()) }
    }
}

impl Word {
    /// To be called before it is seen what rests, if `drawn` is to be closed for that.
    pub fn prepare(&self, drawn: Timestamp) {
        self.drawn.fetch_max(drawn.0, Ordering::AcqRel);
    }

    /// The node is there, and has closed them all up to `closed`.
    pub fn renew(&self, closed: Timestamp) {
        self.closed.fetch_max(closed.0, Ordering::AcqRel);
        *self.heard.lock() = Instant::now();
    }

    pub fn closed(&self) -> Timestamp {
        Timestamp(self.closed.load(Ordering::Acquire))
    }

    pub fn age(&self) -> Duration {
        self.heard.lock().elapsed()
    }
}

/// The other nodes with replicas of a range, and whether they were silent when its rest began.
pub type Others = Arc<[(NodeId, bool)]>;

pub(super) struct Rest {
    resting: Resting,
    word: Arc<Word>,
    role: Role,
}

enum Role {
    /// It ticks until all others rest.
    Leader {
        others: Others,
        is_still: bool,
    },
    Follower,
}

impl Rest {
    fn is_still(&self) -> bool {
        match self.role {
            Role::Leader { is_still, .. } => is_still,
            Role::Follower => true,
        }
    }

    fn closed(&self, applied: LogSequenceNumber) -> Option<Timestamp> {
        let closed = self.word.closed();
        // A later entry may be a merge, which adds keys that were not closed.
        (closed >= self.resting.since && applied == self.resting.index).then_some(closed)
    }
}

impl Replica {
    /// Nobody has used its range for a while, here or elsewhere.
    pub fn is_at_rest(&self) -> bool {
        self.rest.lock().is_some()
    }

    /// Up to where it is closed along with all that rests under its leader's node.
    pub fn closed_at_rest(&self) -> Option<Timestamp> {
        self.rest.lock().as_ref()?.closed(self.applied_index())
    }

    /// Anything that needs the group begins with this. Costs nothing where it is awake.
    pub fn rouse(&self) {
        self.end_rest(&mut self.rest.lock());
    }

    /// At the leader: lets the group rest if no replica lacks anything, those on silent nodes left out, and if
    /// `shut` can stop evaluation in a term; that answers the last entry applied. `since` was drawn before.
    pub fn begin_rest(
        &self,
        since: Timestamp,
        word: &Arc<Word>,
        is_silent: impl Fn(NodeId) -> bool,
        shut: impl FnOnce(u64) -> Option<LogSequenceNumber>,
    ) {
        let mut rest = self.rest.lock();
        let Leadership::Serving { term } = self.leadership() else { return };
        if rest.is_some() || self.mirror.changes.load(Ordering::Acquire) > 0 {
            return;
        }
        let others = {
            let (running, descriptor) = (self.running(), self.descriptor());
            let metrics = running.metrics.borrow_watched();
            let last = metrics.last_log_index;
            let matched = |replica| metrics.replication.as_ref()?.get(&replica)?.index();
            let is_changing = metrics.membership_config.membership().get_joint_config().len() > 1;
            match last.is_some() && metrics.last_applied.index() == last && !is_changing {
                true => {
                    let has_all = |replica| matched(replica) == last;
                    who_must_agree(&descriptor, self.id, has_all, is_silent)
                }
                false => None,
            }
        };
        if let Some(others) = others
            && let Some(index) = shut(term)
        {
            let resting = Resting { range: self.range, leader: self.id, term, index, since };
            let role = Role::Leader { others, is_still: false };
            *rest = Some(Rest { resting, word: word.clone(), role });
        }
    }

    /// While this replica leads a group at rest: what the others are told, and who they are.
    pub fn leads_at_rest(&self) -> Option<(Resting, Others)> {
        let mut rest = self.rest.lock();
        let Some(Rest { resting, role: Role::Leader { others, .. }, .. }) = &*rest else {
            return None;
        };
        if self.is_led_as(resting) {
            return Some((*resting, others.clone()));
        }
        self.end_rest(&mut rest);
        None
    }

    /// The others rest: this leader stops ticking, too.
    pub fn fall_still(&self, agreed: &Resting) {
        let mut rest = self.rest.lock();
        if let Some(Rest { resting, role: Role::Leader { is_still, .. }, .. }) = &mut *rest
            && resting == agreed
            && !std::mem::replace(is_still, true)
        {
            self.set_ticks(&self.running(), &rest);
        }
    }

    /// Its leader's node says that the group rests; if it is so here, this replica does.
    pub fn follow_to_rest(&self, resting: &Resting, word: &Arc<Word>) {
        let mut rest = self.rest.lock();
        // Of another leader, or another time.
        self.end_rest(&mut rest);
        if resting.leader != self.id
            && !self.is_rebuilding()
            && self.is_led_as(resting)
            && self.applied_index() >= resting.index
            && self.mirror.changes.load(Ordering::Acquire) == 0
        {
            *rest = Some(Rest { resting: *resting, word: word.clone(), role: Role::Follower });
            self.set_ticks(&self.running(), &rest);
        }
    }

    /// Whether it rests as it was told to, and has voted for nobody else.
    pub fn rests_as(&self, told: &Resting) -> bool {
        let mut rest = self.rest.lock();
        if rest.as_ref().is_none_or(|rest| rest.resting != *told) {
            return false;
        }
        let holds = self.is_led_as(told);
        if !holds {
            self.end_rest(&mut rest);
        }
        holds
    }

    /// Its leader's node does not say so any more.
    pub fn end_rest_as(&self, told: &Resting) {
        let mut rest = self.rest.lock();
        if rest.as_ref().is_some_and(|rest| rest.resting == *told) {
            self.end_rest(&mut rest);
        }
    }

    /// Whether a candidate is answered. A follower at rest takes its leader for alive while the leader's node is, as
    /// after a heartbeat; a leader at rest shows itself instead. A transfer is the leader's own wish.
    pub(crate) fn hears(&self, request: &VoteRequest) -> bool {
        if !self.hears_votes_of(request.vote.leader_id.node_id) {
            return false;
        }
        if request.leadership_transfer {
            return true;
        }
        let mut rest = self.rest.lock();
        match rest.as_ref().map(|rest| &rest.role) {
            None => true,
            Some(Role::Follower) => !self.is_vouched_for(&rest),
            Some(Role::Leader { .. }) => {
                self.end_rest(&mut rest);
                false
            }
        }
    }

    /// Whether a campaign would disturb a leader that is there.
    pub(super) fn trusts_its_leader(&self) -> bool {
        self.is_vouched_for(&self.rest.lock())
    }

    fn is_vouched_for(&self, rest: &Option<Rest>) -> bool {
        let follows = |rest: &&Rest| matches!(rest.role, Role::Follower);
        let rest = rest.as_ref().filter(follows);
        rest.is_some_and(|rest| rest.word.age() < self.tuning.election_timeout_max)
    }

    /// By the vote on the disk, which is written before anybody hears of it.
    fn is_led_as(&self, resting: &Resting) -> bool {
        let vote = self.running().log.vote().map(|vote| vote.leader_id);
        let leads = vote.is_some_and(|by| (by.term, by.node_id) == (resting.term, resting.leader));
        leads && !self.stopping.load(Ordering::Acquire)
    }

    /// The rest ends with the term that it began in.
    pub(super) fn end_void_rest(&self) {
        let mut rest = self.rest.lock();
        if rest.as_ref().is_some_and(|rest| !self.is_led_as(&rest.resting)) {
            self.end_rest(&mut rest);
        }
    }

    fn end_rest(&self, rest: &mut Option<Rest>) {
        let Some(ended) = rest.take() else { return };
        self.writer.count_unrest();
        let closed = ended.closed(self.applied_index()).unwrap_or_default();
        let drawn = Timestamp(ended.word.drawn.load(Ordering::Acquire));
        self.around.observer.rest_ended(self.range, ended.resting.index, closed, drawn);
        let running = self.running();
        running.pulse.note(TypeConfig::now());
        self.set_ticks(&running, rest);
        running.roused.notify_one();
    }

    /// A leader at rest has no lease to look after.
    pub(super) fn is_still(&self) -> bool {
        self.rest.lock().as_ref().is_some_and(Rest::is_still)
    }

    /// A tick costs about 10 µs, and a group of one replica needs none either.
    pub(super) fn set_ticks(&self, running: &Running, rest: &Option<Rest>) {
        let is_alone = self.mirror.is_alone.load(Ordering::Acquire)
            && self.mirror.changes.load(Ordering::Acquire) == 0;
        let is_still = rest.as_ref().is_some_and(Rest::is_still);
        running.raft.runtime_config().tick(!is_alone && !is_still);
    }
}

/// The other nodes with replicas, if the group may rest: whoever is not silent has all of the log, and together with
/// the leader these are a majority of the voters.
fn who_must_agree(
    descriptor: &RangeDescriptor,
    leader: ReplicaId,
    has_all: impl Fn(ReplicaId) -> bool,
    is_silent: impl Fn(NodeId) -> bool,
) -> Option<Others> {
    let others = descriptor.replicas.iter().filter(|place| place.replica != leader);
    let others: Vec<_> = others.map(|place| (place, is_silent(place.node))).collect();
    if others.iter().any(|(place, is_silent)| !is_silent && !has_all(place.replica)) {
        return None;
    }
    let agrees = |replica: ReplicaId| {
        replica == leader
            || others.iter().any(|(place, is_silent)| place.replica == replica && !is_silent)
    };
    let (voters, agreeing) = descriptor.voters().fold((0, 0), |(all, agreeing), place| {
        (all + 1, agreeing + usize::from(agrees(place.replica)))
    });
    let others = others.iter().map(|(place, is_silent)| (place.node, *is_silent));
    (2 * agreeing > voters).then(|| others.collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::descriptor::{ReplicaPlace, ReplicaRole};
    use core_domain::Span;

    /// Replica n lives on node n; the first one leads.
    fn agree(
        voters: u64,
        learners: u64,
        behind: &[u64],
        silent: &[u64],
    ) -> Option<Vec<(u64, bool)>> {
        let founders: Vec<_> = (1..=voters).map(|id| (NodeId(id), String::new())).collect();
        let mut descriptor = RangeDescriptor::founding(RangeId(7), Span::all(), &founders);
        descriptor.replicas.extend((voters + 1..=voters + learners).map(|id| ReplicaPlace {
            replica: ReplicaId(id),
            node: NodeId(id),
            address: String::new(),
            role: ReplicaRole::Learner,
        }));
        let has_all = |replica: ReplicaId| !behind.contains(&replica.0);
        let is_silent = |node: NodeId| silent.contains(&node.0);
        let others = who_must_agree(&descriptor, ReplicaId(1), has_all, is_silent)?;
        Some(others.iter().map(|(node, is_silent)| (node.0, *is_silent)).collect())
    }

    #[test]
    fn a_group_rests_once_a_majority_has_everything_and_nobody_else_needs_it() {
        assert_eq!(agree(3, 0, &[], &[]), Some(vec![(2, false), (3, false)]));
        assert_eq!(agree(3, 0, &[3], &[]), None, "it has yet to catch up");
        assert_eq!(agree(3, 0, &[3], &[3]), Some(vec![(2, false), (3, true)]), "it cannot");
        assert_eq!(agree(3, 0, &[], &[2, 3]), None, "the leader may be the one that is cut off");
        assert_eq!(agree(3, 1, &[4], &[]), None, "a learner is about to be needed");
        assert_eq!(agree(1, 1, &[], &[2]), Some(vec![(2, true)]));
        assert_eq!(agree(5, 0, &[], &[4, 5]).map(|others| others.len()), Some(4));
    }
}
