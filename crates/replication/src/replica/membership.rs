//! The membership changes that bring a range to the nodes that the allocator has chosen.
//!
//! ```text
//! nodes       1   2   3   4          the leader is on node 1
//! replicas    V   V   V   L          target 1 2 4: a learner first, which receives a snapshot
//! replicas    V   V       V          caught up: it takes the place of node 3 in one joint change
//!
//! replicas    V   V   V   L          target 2 3 4
//! replicas    V   V   V   V          a leader cannot remove itself: it promotes the learner, and transfers its leadership
//! replicas        V   V   V          the next leader finishes
//! ```
//!
//! A replica id is allocated by a command of its own before it is used, so that none is used twice.
//!
//! Non-voters (`nonvoters.rs`) take no part in these steps, except that one on a node of the target makes room for a learner.

use crate::command::{Applied, Body, Command};
use crate::descriptor::{RangeDescriptor, ReplicaPlace, ReplicaRole};
use crate::error::{ReplicationError, Result};
use crate::network::message::{Envelope, Message, Reply};
use crate::raft_types::{Metrics, Place};
use crate::replica::{Leadership, Replica, has_nearly_all};
use cluster::Peer;
use core_domain::{Generation, LogSequenceNumber, NodeId, ReplicaId};
use openraft::{ChangeMembers, LogIdOptionExt, ServerState};
use std::collections::BTreeSet;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// Each step changes the descriptor, so this only stops a plan that turns in circles.
const STEPS_MAX: usize = 16;
/// While a learner catches up, how often to look whether its node is still up.
const LEARNER_CHECK_INTERVAL: Duration = Duration::from_millis(500);
const ORDER_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a change waits until those who are gone by it have heard so: others may be silent.
const ORDER_PATIENCE: Duration = Duration::from_millis(500);
/// How long a purge waits for a non-voter that still needs the entries.
const PURGE_PATIENCE: Duration = Duration::from_secs(1);
/// After these, the usual timeouts of elections decide.
const FIRST_CAMPAIGNS_MAX: u32 = 8;
const FIRST_CAMPAIGN_TIMEOUT: Duration = Duration::from_millis(60);

/// Tells whether a node answers now.
pub type IsUp<'a> = &'a (dyn Fn(NodeId) -> bool + Sync);

/// One step toward the target.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    Stop(Progress),
    /// Make an empty replica on this node and let it catch up.
    AddLearner(NodeId),
    /// These become the voters, and the other voters are removed.
    SetVoters(BTreeSet<ReplicaId>),
    RemoveLearners(BTreeSet<ReplicaId>),
}

/// How far a leader has brought its range.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Progress {
    Done,
    /// For a replica to catch up or to come back, or for another change to end.
    Waiting,
    /// Only the leader's own replica is left to remove. The voter on this node should lead, and do that.
    TransferTo(NodeId),
}

/// Decides the next step toward voters on exactly the nodes of `target`. `is_ready` tells whether a replica is up and
/// has nearly all of the log.
pub fn plan(
    descriptor: &RangeDescriptor,
    target: &[NodeId],
    leader: ReplicaId,
    is_ready: impl Fn(&ReplicaPlace) -> bool,
) -> Step {
    let is_learner = |place: &&ReplicaPlace| place.role == ReplicaRole::Learner;
    let is_ready = |place: &&ReplicaPlace| place.replica == leader || is_ready(place);
    let (wanted, unwanted): (Vec<_>, Vec<_>) =
        descriptor.awaited().partition(|place| target.contains(&place.node));
    let mut spare: BTreeSet<_> =
        unwanted.iter().copied().filter(is_learner).map(|place| place.replica).collect();
    // A non-voter is not promoted: its log may hold a merge that it cannot apply.
    let displaced = descriptor.nonvoters().filter(|place| target.contains(&place.node));
    spare.extend(displaced.map(|place| place.replica));
    if !spare.is_empty() {
        return Step::RemoveLearners(spare);
    }
    if let Some(node) = target.iter().find(|node| descriptor.replica_on(**node).is_none()) {
        return Step::AddLearner(*node);
    }
    let has_learners = wanted.iter().any(is_learner);
    if unwanted.is_empty() && !has_learners {
        return Step::Stop(Progress::Done);
    }
    // A voter that is empty or silent would be a hole in every quorum.
    let ready: Vec<&ReplicaPlace> = wanted.iter().copied().filter(is_ready).collect();
    if 2 * ready.len() <= wanted.len()
        || wanted.iter().any(|place| is_learner(place) && !is_ready(place))
    {
        return Step::Stop(Progress::Waiting);
    }
    let mut voters: BTreeSet<_> = wanted.iter().map(|place| place.replica).collect();
    let is_leader_leaving = voters.insert(leader);
    match ready.last() {
        // The newest replica: leaders then move to new nodes along with the replicas.
        Some(newest) if is_leader_leaving && !has_learners => {
            Step::Stop(Progress::TransferTo(newest.node))
        }
        _ => Step::SetVoters(voters),
    }
}

impl Replica {
    /// At the leader: takes steps until the range's voters are on the nodes of `target`, as far as it can now. `peers`
    /// tell where nodes listen.
    ///
    /// # Errors
    /// This replica does not lead, or a step has failed. The next call goes on from there.
    pub async fn reconcile(
        &self,
        target: &[NodeId],
        peers: &[Peer],
        is_up: IsUp<'_>,
    ) -> Result<Progress> {
        let Ok(_changing) = self.changing.try_lock() else { return Ok(Progress::Waiting) };
        self.restore_missing(ReplicaRole::is_awaited, peers, is_up).await;
        self.finish_joint_change().await?;
        if self.descriptor().has_learners() {
            self.forget_the_beginning().await?;
        }
        let span = self.descriptor().span.clone();
        for _ in 0..STEPS_MAX {
            if self.leadership() == Leadership::Follower {
                return Err(self.not_leader());
            }
            let descriptor = self.descriptor();
            // After a split or a merge, the target may be that of another rule.
            if descriptor.span != span {
                break;
            }
            let is_ready =
                |place: &ReplicaPlace| is_up(place.node) && self.has_caught_up(place.node);
            let step = plan(&descriptor, target, self.id(), is_ready);
            match step {
                Step::Stop(progress) => return Ok(progress),
                Step::AddLearner(node) => match peers.iter().find(|peer| peer.node == node) {
                    Some(peer) if is_up(node) => {
                        self.add_learner(node, &peer.address, is_up).await?
                    }
                    _ => break,
                },
                Step::SetVoters(voters) => self.set_voters(voters).await?,
                Step::RemoveLearners(learners) => self.remove_learners(learners).await?,
            }
        }
        Ok(Progress::Waiting)
    }

    /// At the leader: a node that was away during the split that made this range may have no replica
    /// of it, and gets none from the left half's log if that is purged.
    pub(super) async fn restore_missing(
        &self,
        is_concerned: fn(ReplicaRole) -> bool,
        peers: &[Peer],
        is_up: IsUp<'_>,
    ) {
        let is_gone = |place: &ReplicaPlace| self.peers().has_vanished(self.range(), place.replica);
        // A range quiesces only while no replica lacks anything, but a node may lose writes afterwards.
        if self.is_at_rest() && !self.descriptor().replicas.iter().any(is_gone) {
            return;
        }
        let running = self.running();
        let purged = running.log.purged().index();
        let replication = {
            use openraft::async_runtime::WatchReceiver;
            running.metrics.borrow_watched().replication.clone().unwrap_or_default()
        };
        let descriptor = self.descriptor();
        for place in &descriptor.replicas {
            if place.replica == self.id() || !is_concerned(place.role) {
                continue;
            }
            let matched = replication.get(&place.replica).and_then(|matched| matched.index());
            let peer = peers.iter().find(|peer| peer.node == place.node);
            let Some(peer) = peer.filter(|peer| is_up(peer.node)) else { continue };
            let has_vanished = self.peers().has_vanished(self.range(), place.replica);
            if has_vanished && let Err(error) = self.forget_the_beginning().await {
                tracing::info!(range = %self.range(), %error, "the log is not purged yet");
            } else if matched < purged || has_vanished {
                self.offer(&descriptor, place, &peer.address).await;
            }
        }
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

    /// Has `node` make an empty replica under a new id. It is no member yet. Call it after [`Replica::begin_change`].
    pub(super) async fn create_empty(&self, node: NodeId, address: &str) -> Result<ReplicaId> {
        self.refuse_frozen()?;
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
            Reply::Done => Ok(id),
            Reply::Failed(reason) => Err(ReplicationError::Refused(reason)),
            Reply::Absent => {
                let what = format!("another node answers at {address} than {node}");
                Err(ReplicationError::Refused(what))
            }
            _ => Err(ReplicationError::Damaged("an unexpected response".into())),
        }
    }

    async fn add_learner(&self, node: NodeId, address: &str, is_up: IsUp<'_>) -> Result<()> {
        let change = self.begin_change().await;
        let id = self.create_empty(node, address).await?;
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
        let gives_up = tokio::time::timeout(self.tuning().catch_up_timeout, async {
            while is_up(node) {
                tokio::time::sleep(LEARNER_CHECK_INTERVAL).await;
            }
        });
        tokio::select! {
            biased;
            added = added => added.map(|_| ()),
            _ = gives_up => Err(ReplicationError::NoQuorum {
                range: self.range(),
                reason: format!("replica {id} on {node} has not caught up yet"),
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
        self.update_descriptor(descriptor).await?;
        Ok((id, generation))
    }

    /// Refused unless the range still has the generation of `descriptor`.
    pub(super) async fn update_descriptor(&self, descriptor: RangeDescriptor) -> Result<()> {
        let generation = descriptor.generation;
        let body = Body::UpdateDescriptor(Box::new(descriptor));
        match self.propose(&Command { range: self.range(), generation, term: 0, body }).await? {
            Applied::Ok => Ok(()),
            Applied::StaleGeneration { .. } | Applied::StaleTerm => {
                Err(ReplicationError::Refused("the descriptor changed meanwhile".into()))
            }
        }
    }

    async fn set_voters(&self, voters: BTreeSet<ReplicaId>) -> Result<()> {
        // A transfer to a voter that is being removed would leave the range without a leader.
        let _moving = self.moving.lock().await;
        tracing::info!(range = %self.range(), ?voters, "changing a range's voters");
        self.change_members(ChangeMembers::ReplaceAllVoters(voters)).await
    }

    pub(super) async fn remove_learners(&self, learners: BTreeSet<ReplicaId>) -> Result<()> {
        self.change_members(ChangeMembers::RemoveNodes(learners)).await
    }

    async fn change_members(&self, change: ChangeMembers<ReplicaId, Place>) -> Result<()> {
        let _change = self.begin_change().await;
        self.refuse_frozen()?;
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
    ///
    /// # Errors
    /// The replica has stopped, or the purge takes too long.
    pub async fn purge_log(&self, upto: LogSequenceNumber) -> Result<()> {
        let upto = upto.0;
        let running = self.running();
        let trigger = running.raft.trigger();
        trigger.snapshot().await.map_err(|fatal| self.stopped(fatal))?;
        let wait = || running.raft.wait(Some(ORDER_TIMEOUT));
        let built = wait().metrics(|m| m.snapshot.index() >= Some(upto), "snapshot").await;
        built.map_err(|error| self.stopped(error))?;
        trigger.purge_log(upto).await.map_err(|fatal| self.stopped(fatal))?;
        let is_purged = |m: &Metrics| m.purged.index() >= Some(upto);
        if self.descriptor().nonvoters().next().is_some() {
            let briefly = running.raft.wait(Some(PURGE_PATIENCE));
            if briefly.metrics(is_purged, "purged").await.is_err() {
                running.log.overdue_end.fetch_max(upto + 1, Ordering::Relaxed);
            }
        }
        let purged = wait().metrics(is_purged, "purged").await;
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
