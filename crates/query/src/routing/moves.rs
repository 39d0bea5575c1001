//! Ranges split, and leaderships handed over, at the node that leads.
//!
//! ```text
//! split      ask the leader ─▶ an entry in the range's log
//! transfer   ask the leader ─▶ its locks to the heir (`TakeOver`) ─▶ Raft's own transfer
//!                              silence or refusal: nothing is given up
//! ```

use crate::routing::range_service::{Envelope, Reply, encode};
use crate::routing::sender::{Miss, RangeSender, Target};
use core_domain::{Feature, Generation, Key, KvResult, NodeId, RangeId};
use replication::{Applied, Leadership, RangeDescriptor, ReplicaPlace, ReplicationError};
use std::sync::Arc;
use std::time::{Duration, Instant};
use transactions::{Group, RangeError, kv_error};

impl RangeSender {
    /// Makes the replica on `node` the leader of `range`; false if no live node knows of one there
    /// that votes.
    pub(crate) async fn transfer(self: &Arc<Self>, range: RangeId, node: NodeId) -> KvResult<bool> {
        let started = Instant::now();
        let mut attempt = 0;
        loop {
            let Some(descriptor) = self.describe(range).await else { return Ok(false) };
            let outcome = match self.target(&descriptor, None, attempt) {
                Some(Target::Here(_)) => {
                    // A task of its own: a caller that goes away must not leave it half done.
                    let sender = self.clone();
                    let transfer = async move { sender.transfer_here(range, node).await };
                    let failed = |_| RangeError::NotLeader { range, leader: None };
                    tokio::spawn(transfer).await.map_err(failed).and_then(|done| done)
                }
                Some(Target::There(place)) => self.transfer_there(&place, range, node).await,
                None => Err(RangeError::NotLeader { range, leader: None }),
            };
            match outcome {
                Ok(done) => return Ok(done),
                // Whoever leads by now is asked again; it may be the one on `node`.
                Err(error) if started.elapsed() >= self.tuning.unavailable_timeout.get() => {
                    return Err(kv_error(range, error));
                }
                Err(RangeError::NotLeader { leader, .. }) => {
                    self.cache.learn_leader(range, leader.as_ref());
                }
                Err(RangeError::NoQuorum { .. } | RangeError::OutcomeUnknown { .. }) => {}
                Err(error) => return Err(kv_error(range, error)),
            }
            attempt += 1;
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }

    async fn transfer_there(
        &self,
        place: &ReplicaPlace,
        range: RangeId,
        node: NodeId,
    ) -> Result<bool, RangeError> {
        let payload = encode(&Envelope::Transfer { range, node });
        match self.call(&place.address, payload, self.tuning.outcome_timeout).await {
            Ok(Reply::Transferred(outcome)) => outcome,
            Ok(_) | Err(_) => Err(RangeError::NotLeader { range, leader: None }),
        }
    }

    pub(crate) async fn transfer_here(
        &self,
        range: RangeId,
        node: NodeId,
    ) -> Result<bool, RangeError> {
        let Some(replica) = self.store.group(range) else {
            return Err(RangeError::NotLeader { range, leader: None });
        };
        let _turn = self.evaluator.transfer_turn(range).await;
        let has_successor = replica.leader().is_some_and(|place| place.replica != replica.id());
        if has_successor || replica.leadership() == Leadership::Follower {
            return Err(replica.not_leader().into());
        }
        let descriptor = replica.descriptor();
        let Some(heir) = descriptor.voters().find(|place| place.node == node).cloned() else {
            return Ok(false);
        };
        if heir.replica == replica.id() {
            return Ok(true);
        }
        if replica.is_behind_load(node).await {
            let reason = format!("{node} has not applied the range's log yet");
            return Err(RangeError::NoQuorum { range, reason });
        }
        let group: Arc<dyn Group> = replica.clone();
        let held = self.evaluator.hand_over(&group).await?;
        let handing = async {
            let serial = self.evaluator.copy_serial(range);
            let generation = descriptor.generation;
            let is_complete = self.evaluator.is_copy_complete(&*group, &descriptor, &held);
            let payload = encode(&match is_complete && self.can_reclaim() {
                true => Envelope::TakeOverComplete { range, generation, held, serial },
                false => Envelope::TakeOverInOrder { range, held, serial },
            });
            let address = self.liveness.where_now(heir).address;
            match self.call(&address, payload, self.tuning.call_timeout).await {
                Ok(Reply::TakenOver) => match replica.transfer_to(node).await {
                    Ok(()) => Ok(true),
                    // Its replica was removed meanwhile.
                    Err(ReplicationError::Refused(_)) => Ok(false),
                    Err(error) => Err(error.into()),
                },
                // Nobody is there to lead: nothing is given up.
                Ok(_) | Err(_) => {
                    let reason = format!("{node} does not answer");
                    Err(RangeError::NoQuorum { range, reason })
                }
            }
        };
        let outcome = handing.await;
        if !matches!(outcome, Ok(true)) {
            self.evaluator.resume(range);
        }
        outcome
    }

    /// A range known by its number.
    async fn describe(&self, range: RangeId) -> Option<Arc<RangeDescriptor>> {
        if let Some(replica) = self.store.filled_replica(range) {
            return Some(replica.descriptor());
        }
        self.look_up_range(range).await;
        self.cache.get(range)
    }

    /// Splits `descriptor`'s range at its leader, if it still has that generation. Without `owners`, the boundary is owned by its own key.
    pub(crate) async fn split(
        &self,
        descriptor: &RangeDescriptor,
        at: &Key,
        right: RangeId,
        owners: Option<Vec<Key>>,
    ) -> Result<(), RangeError> {
        let (range, generation) = (descriptor.range, descriptor.generation);
        let started = Instant::now();
        let mut attempt = 0;
        loop {
            let outcome = match self.target(descriptor, None, attempt) {
                Some(Target::Here(_)) => {
                    self.split_here(range, Some(generation), at.clone(), right, owners.clone())
                        .await
                }
                Some(Target::There(place)) => {
                    let at = at.clone();
                    let payload = encode(&match owners.clone() {
                        owners
                            if self.transport.cluster_version().allows(Feature::FencedSplits) =>
                        {
                            Envelope::SplitAtGeneration { range, generation, at, right, owners }
                        }
                        None => Envelope::Split { range, at, right },
                        Some(owners) => Envelope::SplitWithOwners { range, at, right, owners },
                    });
                    let timeout = self.tuning.outcome_timeout;
                    match self.call(&place.address, payload, timeout).await {
                        Ok(Reply::Split(outcome)) => outcome,
                        Ok(_) | Err(Miss::Maybe(_) | Miss::Moved(_)) => {
                            let reason = "no answer to a split".into();
                            Err(RangeError::OutcomeUnknown { range, reason })
                        }
                        Err(Miss::Not(_)) => Err(RangeError::NotLeader { range, leader: None }),
                    }
                }
                None => Err(RangeError::NotLeader { range, leader: None }),
            };
            match outcome {
                Err(RangeError::NotLeader { leader, .. })
                    if started.elapsed() < self.tuning.unavailable_timeout.get() =>
                {
                    self.cache.learn_leader(range, leader.as_ref());
                    // It may have moved to other nodes, or have been merged.
                    if leader.is_none()
                        && let Some(found) = self.relocate(descriptor).await
                    {
                        self.correct(range, Some(&found)).await;
                        return Err(RangeError::WrongRange { actual: Some((*found).clone()) });
                    }
                }
                Err(RangeError::NoQuorum { .. })
                    if started.elapsed() < self.tuning.unavailable_timeout.get() => {}
                Err(RangeError::WrongRange { actual }) => {
                    self.correct(range, actual.as_ref()).await;
                    return Err(RangeError::WrongRange { actual });
                }
                Ok(()) => {
                    self.correct(range, None).await;
                    return Ok(());
                }
                Err(other) => return Err(other),
            }
            attempt += 1;
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }

    /// A request may arrive twice, the second time after `right` was merged away. No replica of it could then be created, and its
    /// keys would be lost. `generation` rules that out. A node of the previous release sends none, and this node's records must do.
    pub(crate) async fn split_here(
        &self,
        range: RangeId,
        generation: Option<Generation>,
        at: Key,
        right: RangeId,
        owners: Option<Vec<Key>>,
    ) -> Result<(), RangeError> {
        let Some(replica) = self.store.group(range) else {
            return Err(RangeError::NotLeader { range, leader: None });
        };
        let descriptor = replica.descriptor();
        if !descriptor.span.contains(&at)
            || descriptor.span.start == at
            || generation.is_some_and(|own| own < descriptor.generation)
            || self.store.has_known(right)
        {
            return Err(RangeError::WrongRange { actual: Some((*descriptor).clone()) });
        }
        let generation = generation.unwrap_or(descriptor.generation);
        let applied = replica.split_at_generation(generation, at, right, owners).await?;
        match applied {
            Applied::Ok => Ok(()),
            Applied::StaleGeneration { .. } | Applied::StaleTerm => {
                Err(RangeError::WrongRange { actual: Some((*replica.descriptor()).clone()) })
            }
        }
    }
}
