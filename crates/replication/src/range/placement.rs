//! Which nodes hold a range, and how that changes.
//!
//! ```text
//! live nodes  1   2   3   4          what the leader does
//! replicas    V                      fewer than three nodes: one voter is enough
//! replicas    V   L   L              three nodes: two learners, which receive a snapshot
//! replicas    V   V   V              caught up: both become voters in one change
//! replicas    V   V  (V)  L          node 3 is gone: a learner elsewhere
//! replicas    V   V       V          caught up: it takes the lost voter's place
//! ```
//!
//! A newcomer is chosen where the fewest of the others are, by locality. A replica id is drawn by a
//! command of its own before it is used, so that none is used twice.

use crate::error::{ReplicationError, Result};
use crate::raft::network::{Envelope, Message, Reply};
use crate::raft::types::{Metrics, Place};
use crate::range::command::{Body, Command};
use crate::range::descriptor::{RangeDescriptor, ReplicaPlace, ReplicaRole};
use crate::range::replica::{Leadership, Replica, has_nearly_all};
use cluster::Peer;
use core_domain::{Generation, LogSequenceNumber, NodeId, NodeState, ReplicaId};
use openraft::{ChangeMembers, LogIdOptionExt, ServerState};
use std::collections::BTreeSet;
use std::time::Duration;

/// Voters of a range once that many nodes exist.
pub const VOTERS: usize = 3;
const ORDER_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a change waits until those who are gone by it have heard so: others may be silent.
const ORDER_PATIENCE: Duration = Duration::from_millis(500);
/// After these, the usual timeouts of elections decide.
const FIRST_CAMPAIGNS_MAX: u32 = 8;
const FIRST_CAMPAIGN_TIMEOUT: Duration = Duration::from_millis(60);

/// One step towards the wished-for replicas.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    Nothing,
    /// Make an empty replica on this node and let it catch up.
    AddLearner(NodeId, String),
    /// These become the voters; whoever is none of them goes.
    SetVoters(BTreeSet<ReplicaId>),
    /// Learners that nobody needs.
    RemoveLearners(BTreeSet<ReplicaId>),
}

/// Decides the next step. `live` are the nodes that keep what they have; of these, only those whose state
/// is `Live` get more. `has_caught_up` tells which learners could vote.
pub fn plan(
    descriptor: &RangeDescriptor,
    live: &[Peer],
    leader: ReplicaId,
    has_caught_up: impl Fn(ReplicaId) -> bool,
) -> Step {
    let is_live = |node: NodeId| live.iter().any(|peer| peer.node == node);
    let voters = descriptor.voters().collect::<Vec<_>>();
    // A node that may never get further than joining does not count, or one voter would become two.
    let could_hold =
        |peer: &&Peer| peer.state == NodeState::Live || descriptor.replica_on(peer.node).is_some();
    let holders = live.iter().filter(could_hold).count();
    let wanted = if holders >= VOTERS { VOTERS } else { voters.len().min(VOTERS) };
    let (kept, mut lost): (Vec<_>, Vec<_>) =
        voters.iter().copied().partition(|place| place.replica == leader || is_live(place.node));
    // One that is about to leave is better than one that is dead.
    lost.sort_by_key(|place| !has_caught_up(place.replica));
    let learners = descriptor
        .replicas
        .iter()
        .filter(|place| place.role == ReplicaRole::Learner)
        .collect::<Vec<_>>();
    let dead_learners = learners
        .iter()
        .filter(|place| !is_live(place.node))
        .map(|place| place.replica)
        .collect::<BTreeSet<_>>();
    if !dead_learners.is_empty() {
        return Step::RemoveLearners(dead_learners);
    }
    let missing = wanted.saturating_sub(kept.len());
    if missing > learners.len() {
        // A voter on a silent node stays until there is one to take its place.
        if let Some(spare) = farthest(descriptor, live) {
            return Step::AddLearner(spare.node, spare.address.clone());
        }
    }
    // One that is empty or silent would be a hole in every quorum.
    let ready = |place: &&&ReplicaPlace| {
        live.iter().any(|peer| peer.node == place.node && peer.state == NodeState::Live)
            && has_caught_up(place.replica)
    };
    let promoted = learners.iter().filter(ready).take(missing).map(|place| place.replica);
    let promoted = promoted.collect::<Vec<_>>();
    if promoted.len() < missing.min(learners.len()) {
        return Step::Nothing;
    }
    let mut target =
        kept.iter().map(|place| place.replica).chain(promoted).collect::<BTreeSet<_>>();
    if target.len() < wanted {
        target.extend(lost.iter().map(|place| place.replica).take(wanted - target.len()));
    }
    if target != voters.iter().map(|place| place.replica).collect() {
        return Step::SetVoters(target);
    }
    if learners.is_empty() {
        return Step::Nothing;
    }
    Step::RemoveLearners(learners.iter().map(|place| place.replica).collect())
}

/// The node for one more replica: it shares the least with those that have one.
fn farthest<'a>(descriptor: &RangeDescriptor, live: &'a [Peer]) -> Option<&'a Peer> {
    let (held, free): (Vec<_>, Vec<_>) =
        live.iter().partition(|peer| descriptor.replica_on(peer.node).is_some());
    let shared = |peer: &&Peer| -> usize {
        held.iter().map(|other| peer.locality.shared_tiers(&other.locality)).sum()
    };
    free.into_iter().filter(|peer| peer.state == NodeState::Live).min_by_key(shared)
}

impl Replica {
    /// At the leader: takes steps until the range has the replicas that `live` allows.
    pub async fn reconcile(&self, live: &[Peer]) -> Result<()> {
        let Ok(_changing) = self.changing.try_lock() else { return Ok(()) };
        self.restore_missing(live).await;
        self.finish_joint_change().await?;
        if self.descriptor().replicas.iter().any(|place| place.role == ReplicaRole::Learner) {
            self.forget_the_beginning().await?;
        }
        // Each step changes the descriptor; the bound only stops a plan that turns in circles.
        for _ in 0..4 * VOTERS {
            if self.leadership() == Leadership::Follower {
                return Err(self.not_leader());
            }
            let step = {
                use openraft::async_runtime::WatchReceiver;
                let running = self.running();
                let metrics = running.metrics.borrow_watched();
                plan(&self.descriptor(), live, self.id(), |id| has_nearly_all(&metrics, id))
            };
            match step {
                Step::Nothing => return Ok(()),
                Step::AddLearner(node, address) => self.add_learner(node, &address).await?,
                Step::SetVoters(voters) => self.set_voters(voters).await?,
                Step::RemoveLearners(learners) => self.remove_learners(learners).await?,
            }
        }
        Ok(())
    }

    /// At the leader: a node that was away during the split that made this range may have no replica
    /// of it, and gets none from the left half's log if that is purged.
    async fn restore_missing(&self, live: &[Peer]) {
        let running = self.running();
        let purged = running.log.purged().index();
        let replication = {
            use openraft::async_runtime::WatchReceiver;
            running.metrics.borrow_watched().replication.clone().unwrap_or_default()
        };
        let descriptor = self.descriptor();
        for place in descriptor.replicas.iter().filter(|place| place.replica != self.id()) {
            let matched = replication.get(&place.replica).and_then(|matched| matched.index());
            let Some(peer) = live.iter().find(|peer| peer.node == place.node) else { continue };
            let has_vanished = self.peers().has_vanished(self.range(), place.replica);
            if has_vanished && let Err(error) = self.forget_the_beginning().await {
                tracing::info!(range = %self.range(), %error, "the log is not purged yet");
            } else if matched < purged || has_vanished {
                self.offer(&descriptor, place, &peer.address).await;
            }
        }
    }

    /// At the leader: whether a follower is gone from its node, which has lost writes.
    pub(crate) fn lacks_a_follower(&self) -> bool {
        let has_vanished =
            |place: &ReplicaPlace| self.peers().has_vanished(self.range(), place.replica);
        self.descriptor().replicas.iter().any(has_vanished)
    }

    /// Without a leader: one of the members may have been away during the split, and its vote is what is missing. A
    /// node that has the replica, or ever had, is not changed by that.
    pub(crate) async fn offer_to_members(&self) {
        // Of a range with all of its log, the others may be about to found their replicas.
        if self.running().log.purged().is_none() {
            return;
        }
        let descriptor = self.descriptor();
        // One that waits for its first snapshot knows no members.
        for place in descriptor.replicas.iter().filter(|place| place.replica != self.id()) {
            let at = Place { node: place.node, address: place.address.clone() };
            self.offer(&descriptor, place, &self.peers().address_of(&at)).await;
        }
    }

    async fn offer(&self, descriptor: &RangeDescriptor, place: &ReplicaPlace, address: &str) {
        let message = Message::Restore { descriptor: descriptor.clone() };
        let (node, range, to) = (place.node, self.range(), place.replica);
        let envelope = Envelope { node, range, to, message };
        match self.peers().send(address, &envelope, ORDER_TIMEOUT).await {
            Ok(Reply::Done) => self.peers().forget_vanished(range, to),
            Ok(Reply::Failed(reason)) => {
                tracing::info!(range = %self.range(), node = %place.node, reason, "not restored");
            }
            Ok(_) | Err(_) => {} // The next round tries again.
        }
    }

    async fn add_learner(&self, node: NodeId, address: &str) -> Result<()> {
        let change = self.begin_change().await;
        self.forget_the_beginning().await?;
        let (id, generation) = self.draw_replica_id(node).await?;
        let message = Message::Create { generation };
        let envelope = Envelope { node, range: self.range(), to: id, message };
        let reply = self
            .peers()
            .send(address, &envelope, ORDER_TIMEOUT)
            .await
            .map_err(|error| ReplicationError::Refused(error.to_string()))?;
        match reply {
            Reply::Done => {}
            Reply::Failed(reason) => return Err(ReplicationError::Refused(reason)),
            Reply::Absent => {
                let what = format!("another node answers at {address} than {node}");
                return Err(ReplicationError::Refused(what));
            }
            _ => return Err(ReplicationError::Damaged("an unexpected response".into())),
        }
        tracing::info!(range = %self.range(), replica = %id, %node, "adding a learner");
        let place = Place { node, address: address.to_owned() };
        let running = self.running();
        let added = async {
            let added = running.raft.add_learner(id, place, false).await;
            added.map_err(|error| self.write_error(error))?;
            // Who is the only voter still is, however long the snapshot takes.
            drop(change);
            // openraft would wait, too, but takes an empty replica of a short log for a full one.
            let is_over = |m: &Metrics| m.state != ServerState::Leader || has_nearly_all(m, id);
            let wait = running.raft.wait(None);
            let caught_up = wait.metrics(is_over, "a learner has caught up with the leader").await;
            caught_up.map_err(|error| self.stopped(error))
        };
        match tokio::time::timeout(self.tuning().catch_up_timeout, added).await {
            Ok(added) => added.map(|_| ()),
            Err(_) => Err(ReplicationError::NoQuorum {
                range: self.range(),
                reason: format!("replica {id} on {node} does not catch up"),
            }),
        }
    }

    /// A newcomer learns the descriptor from a snapshot: the log must not be complete.
    async fn forget_the_beginning(&self) -> Result<()> {
        match self.running().log.purged() {
            None => self.purge_log(self.applied_index()).await,
            Some(_) => Ok(()),
        }
    }

    /// Draws an id that was never used in this range, under a generation in which `node` has no member.
    async fn draw_replica_id(&self, node: NodeId) -> Result<(ReplicaId, Generation)> {
        let mut descriptor = (*self.descriptor()).clone();
        if descriptor.replica_on(node).is_some() {
            return Err(ReplicationError::Refused(format!("{node} has a replica by now")));
        }
        let id = descriptor.next_replica;
        descriptor.next_replica = ReplicaId(id.0 + 1);
        let generation = descriptor.generation;
        let body = Body::UpdateDescriptor(Box::new(descriptor));
        match self.propose(&Command { range: self.range(), generation, term: 0, body }).await? {
            crate::Applied::Ok => Ok((id, generation)),
            crate::Applied::StaleGeneration { .. } | crate::Applied::StaleTerm => {
                Err(ReplicationError::Refused("the descriptor changed meanwhile".into()))
            }
        }
    }

    async fn set_voters(&self, voters: BTreeSet<ReplicaId>) -> Result<()> {
        tracing::info!(range = %self.range(), ?voters, "changing a range's voters");
        self.change_members(ChangeMembers::ReplaceAllVoters(voters)).await
    }

    async fn remove_learners(&self, learners: BTreeSet<ReplicaId>) -> Result<()> {
        self.change_members(ChangeMembers::RemoveNodes(learners)).await
    }

    async fn change_members(&self, change: ChangeMembers<ReplicaId, Place>) -> Result<()> {
        let _change = self.begin_change().await;
        let before = self.descriptor();
        let running = self.running();
        let changed = running.raft.change_membership(change, false);
        // What is half done by then is left to the next round.
        let changed = tokio::time::timeout(self.tuning().propose_timeout, changed).await;
        let changed = changed.map_err(|_| self.unknown("no quorum answered in time"))?;
        changed.map_err(|error| self.write_error(error))?;
        self.destroy_those_gone(&before).await;
        Ok(())
    }

    /// A leader that fell between the two phases of a change leaves the second to the next.
    async fn finish_joint_change(&self) -> Result<()> {
        let running = self.running();
        let configs = {
            use openraft::async_runtime::WatchReceiver;
            let metrics = running.metrics.borrow_watched();
            metrics.membership_config.membership().get_joint_config().clone()
        };
        match configs.as_slice() {
            [_, .., target] => self.set_voters(target.clone()).await,
            _ => Ok(()),
        }
    }

    async fn destroy_those_gone(&self, before: &RangeDescriptor) {
        let now = self.descriptor();
        let gone = before.replicas.iter().filter(|place| now.replica(place.replica).is_none());
        let told = gone.map(|gone| {
            let place = Place { node: gone.node, address: gone.address.clone() };
            let address = self.peers().address_of(&place);
            tokio::spawn(self.order_destroy(gone.replica, Place { address, ..place }))
        });
        let told = futures::future::join_all(told);
        // Who has not answered by then is still being told.
        let _ = tokio::time::timeout(ORDER_PATIENCE, told).await;
    }

    /// Tells a removed replica to go. It may be unreachable: then it is told when it campaigns.
    pub(crate) fn order_destroy(
        &self,
        gone: ReplicaId,
        place: Place,
    ) -> impl Future<Output = ()> + Send + use<> {
        let descriptor = self.descriptor();
        let replicas = descriptor.replicas.iter().map(|place| place.replica).collect();
        let message = Message::Destroy { generation: descriptor.generation, replicas };
        let range = self.range();
        let envelope = Envelope { node: place.node, range, to: gone, message };
        let peers = self.peers().clone();
        async move {
            if let Err(error) = peers.send(&place.address, &envelope, ORDER_TIMEOUT).await {
                tracing::info!(%range, replica = %gone, %error, "failed to tell a removed replica to delete itself");
            }
        }
    }

    /// Asks whoever leads the range whether this replica still belongs to it: it may know none of the present members.
    pub(crate) async fn ask_whether_it_belongs(&self) {
        let asked =
            self.peers().known_places().into_iter().filter(|place| place.node != self.node());
        let asked = asked.map(|place| async move {
            let (range, to) = (self.range(), self.id());
            let envelope = Envelope { node: place.node, range, to, message: Message::DoIBelong };
            // It is asked again.
            let _ = self.peers().send(&place.address, &envelope, ORDER_TIMEOUT).await;
        });
        futures::future::join_all(asked).await;
    }

    /// Forgets log entries up to `upto`, which are applied.
    pub(crate) async fn purge_log(&self, upto: LogSequenceNumber) -> Result<()> {
        let upto = upto.0;
        let running = self.running();
        let trigger = running.raft.trigger();
        trigger.snapshot().await.map_err(|fatal| self.stopped(fatal))?;
        let wait = || running.raft.wait(Some(ORDER_TIMEOUT));
        let built = wait().metrics(|m| m.snapshot.index() >= Some(upto), "snapshot").await;
        built.map_err(|error| self.stopped(error))?;
        trigger.purge_log(upto).await.map_err(|fatal| self.stopped(fatal))?;
        let purged = wait().metrics(|m| m.purged.index() >= Some(upto), "purged").await;
        purged.map(|_| ()).map_err(|error| self.stopped(error))
    }

    /// The first leader of a split's right half. Its old leader here has stopped answering for that
    /// span, so nobody's lease is in the way. The others can vote once the split has reached them, a
    /// heartbeat later: until then it campaigns again. Not where it is alone: then it campaigned when
    /// it was started, and a second campaign would end the term that it won, and with it the locks.
    pub(crate) async fn lead_first_half(&self) -> Result<()> {
        if self.is_alone().await? {
            return Ok(());
        }
        if !self.may_lead() {
            self.observer().leadership_lost(self.range());
            return Ok(());
        }
        self.running().raft.runtime_config().elect(true);
        let mut leads = false;
        for campaign in 1..=FIRST_CAMPAIGNS_MAX {
            self.elect().await?;
            let running = self.running();
            // Longer each time: where votes are slow, a campaign must not end the one before it.
            let wait = running.raft.wait(Some(FIRST_CAMPAIGN_TIMEOUT * campaign));
            let another = |leader: ReplicaId| leader != self.id();
            let led = wait.metrics(
                |m| m.state == ServerState::Leader || m.current_leader.is_some_and(another),
                "the first leader of a new range",
            );
            if let Ok(metrics) = led.await {
                leads = metrics.state == ServerState::Leader;
                break;
            }
        }
        if !leads && self.leadership() == Leadership::Follower {
            // The locks of the left half were kept for this one, and so were their waiters.
            self.observer().leadership_lost(self.range());
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use core_domain::{RangeId, Span};

    fn nodes(ids: &[u64]) -> Vec<Peer> {
        ids.iter().map(|id| Peer::new(NodeId(*id), format!("host{id}:1"))).collect()
    }

    fn range(voters: &[u64], learners: &[u64]) -> RangeDescriptor {
        let holders = nodes(&[voters, learners].concat());
        let holders: Vec<_> = holders.into_iter().map(|peer| (peer.node, peer.address)).collect();
        let mut range = RangeDescriptor::founding(RangeId(1), Span::all(), &holders);
        for place in &mut range.replicas[voters.len()..] {
            place.role = ReplicaRole::Learner;
        }
        range
    }

    fn ids(raw: &[u64]) -> BTreeSet<ReplicaId> {
        raw.iter().map(|id| ReplicaId(*id)).collect()
    }

    /// At the first replica, with learners that have caught up.
    fn next(descriptor: &RangeDescriptor, live: &[Peer]) -> Step {
        plan(descriptor, live, ReplicaId(1), |_| true)
    }

    #[test]
    fn one_voter_becomes_three_in_one_change_once_three_nodes_live() {
        assert_eq!(next(&range(&[1], &[]), &nodes(&[1, 2])), Step::Nothing);
        let live = nodes(&[1, 2, 3]);
        let step = next(&range(&[1], &[]), &live);
        assert_eq!(step, Step::AddLearner(NodeId(2), "host2:1".into()));
        let step = next(&range(&[1], &[2]), &live);
        assert_eq!(step, Step::AddLearner(NodeId(3), "host3:1".into()));
        assert_eq!(next(&range(&[1], &[2, 3]), &live), Step::SetVoters(ids(&[1, 2, 3])));
        assert_eq!(next(&range(&[1, 2, 3], &[]), &live), Step::Nothing);
    }

    #[test]
    fn one_voter_never_becomes_two() {
        for state in [NodeState::Joining, NodeState::Suspect, NodeState::Draining] {
            let mut live = nodes(&[1, 2, 3]);
            live[2].state = state;
            assert_eq!(next(&range(&[1], &[]), &live), Step::Nothing, "{state:?}");
            assert_eq!(next(&range(&[1], &[2, 3]), &live), Step::Nothing, "{state:?}");
        }
        let live = nodes(&[1, 2, 3]);
        let step = plan(&range(&[1], &[2, 3]), &live, ReplicaId(1), |id| id == ReplicaId(2));
        assert_eq!(step, Step::Nothing, "one is still empty");
    }

    #[test]
    fn a_silent_voter_stays_until_another_can_take_its_place() {
        let voters = range(&[1, 2, 3], &[]);
        assert_eq!(next(&voters, &nodes(&[1, 2])), Step::Nothing);
        let live = nodes(&[1, 2, 4]);
        assert_eq!(next(&voters, &live), Step::AddLearner(NodeId(4), "host4:1".into()));
        let replaced = range(&[1, 2, 3], &[4]);
        assert_eq!(plan(&replaced, &live, ReplicaId(1), |_| false), Step::Nothing);
        assert_eq!(next(&replaced, &live), Step::SetVoters(ids(&[1, 2, 4])));
    }

    #[test]
    fn replicas_are_spread_over_zones_and_avoid_those_who_go() {
        let at = |id: u64, locality: &str, state| {
            let locality = locality.parse().unwrap();
            Peer { locality, state, ..Peer::new(NodeId(id), format!("host{id}:1")) }
        };
        let live = [
            at(1, "region=eu,zone=a", NodeState::Live),
            at(2, "region=eu,zone=a", NodeState::Live),
            at(3, "region=eu,zone=b", NodeState::Live),
            at(4, "region=us,zone=a", NodeState::Draining),
        ];
        let step = next(&range(&[1], &[]), &live);
        assert_eq!(step, Step::AddLearner(NodeId(3), "host3:1".into()));
        // A node that restarts keeps what it has.
        assert_eq!(next(&range(&[1, 3, 4], &[]), &live), Step::Nothing);
    }

    #[test]
    fn learners_that_nobody_needs_go() {
        let live = nodes(&[1, 2, 3, 4]);
        assert_eq!(next(&range(&[1, 2, 3], &[4]), &live), Step::RemoveLearners(ids(&[4])));
    }
}
