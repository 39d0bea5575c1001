//! Merges of neighboring ranges (rule 10), and what a store does when one is interrupted.
//!
//! ```text
//! right range   Freeze ─▶ every voter confirms it                        Thaw, if the merge can no longer be applied
//! left range                                     └─▶ Merge, at generation g     AbandonMerge: g + 1
//! ```
//!
//! The left range's log decides: the merge is applied under the generation that the freeze names, or never. One node
//! leads both ranges and proposes the steps (`replica/merge.rs`), and each replica applies them
//! (`machine/merge.rs`).
//!
//! If that node fails, the right range's next leader finds itself frozen and asks the other nodes for the outcome. The
//! left range's leader abandons the merge if it is still open. Any replica that has the left range's first key under a
//! later generation can then answer from its record of merges (`boundary.rs`).
//!
//! A replica that missed the end of its range asks in the same way, and is deleted. A frozen one stays as long as the
//! left replica on its node may still apply the merge.
//!
//! The merge does not wait for non-voters. One that meets it without the frozen replica beside it stops before that entry,
//! and is emptied (`repair.rs`). Its next snapshot replaces what is left of the right replica.

use crate::boundary::{self, Boundary, BoundaryCommand, Freeze};
use crate::descriptor::{RangeDescriptor, SYSTEM_RANGE};
use crate::error::{ReplicationError, Result, storage_error};
use crate::log::format::{self, Tag};
use crate::log::group::read_record;
use crate::machine::registry::{MERGED_TOMBSTONE, write_tombstone};
use crate::network::message::{Envelope, MergeOutcome, MergeQuestion, Message, Reply};
use crate::raft_types::Place;
use crate::replica::{Leadership, Replica};
use crate::snapshot;
use crate::store::Store;
use core_domain::{LogSequenceNumber, RangeId};
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Weak};
use std::time::Duration;
use storage::{Cf, WriteBatch};
use tokio::time::Instant;

/// How often a store looks for replicas that are frozen or make no progress.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
const ANSWER_TIMEOUT: Duration = Duration::from_secs(1);

impl Store {
    /// Whether this node has seen `range` merged into another.
    pub(crate) fn was_merged(&self, range: RangeId) -> bool {
        let tombstone = read_record(&**self.engine(), range, Tag::Tombstone);
        tombstone == Ok(Some(MERGED_TOMBSTONE))
    }

    /// Answers [`Message::MergeOutcome`].
    pub(crate) async fn answer_merge_question(&self, question: &MergeQuestion) -> Reply {
        match self.merge_outcome_here(question).await {
            Ok(Some(outcome)) => Reply::MergeOutcome(outcome),
            Ok(None) => Reply::Absent,
            Err(error) => Reply::Failed(error.to_string()),
        }
    }

    /// Stops what is left of a replica after another has taken over its data.
    pub(crate) async fn remove_merged(&self, range: RangeId) -> Result<()> {
        let _changing = self.changing.lock().await;
        if let Some(replica) = self.take_group(range) {
            replica.stop().await;
        }
        self.forget_replica(range);
        let written = self.writer().barrier().await;
        written.map_err(|error| ReplicationError::Storage(error.to_string()))?;
        // Again: the group may have written votes or entries until it stopped.
        let mut batch = WriteBatch::new();
        write_tombstone(&mut batch, range);
        self.engine().write(batch, false).map_err(storage_error)
    }

    /// Finds out whether the range of `replica` was merged away, and deletes or thaws the replica accordingly.
    async fn resolve_merge(self: &Arc<Self>, replica: &Replica) {
        let range = replica.range();
        if range == SYSTEM_RANGE {
            return;
        }
        // In this order: a thaw under this generation cannot end a later freeze.
        let descriptor = (*replica.descriptor()).clone();
        let freeze = replica.freeze().map(|freeze| (*freeze).clone());
        let leads = replica.leadership() != Leadership::Follower;
        let question = MergeQuestion { descriptor, freeze, abandons: leads };
        let resolved = match self.ask_merge_outcome(&question).await {
            Some(MergeOutcome::Merged) if !self.is_awaited(replica.freeze().as_deref()) => {
                tracing::info!(%range, "deleting a replica whose range was merged into another");
                self.remove_replica(range, replica.id()).await
            }
            Some(MergeOutcome::Abandoned) if leads => {
                tracing::info!(%range, "a merge was abandoned: the range serves again");
                let generation = question.descriptor.generation;
                replica.change_boundary(generation, 0, BoundaryCommand::Thaw).await
            }
            Some(MergeOutcome::Merged | MergeOutcome::Abandoned) | None => Ok(()),
        };
        if let Err(error) = resolved {
            tracing::info!(%range, %error, "failed to clean up after a merge: will retry");
        }
    }

    /// Deletes a replica that is out of service, if its range was merged away: no other is left to repair it from.
    async fn resolve_damaged(&self, range: RangeId) -> Result<()> {
        let engine = &**self.engine();
        let stored: Option<RangeDescriptor> = read_record(engine, range, Tag::Descriptor)?;
        let Some(descriptor) = stored.filter(|_| range != SYSTEM_RANGE) else { return Ok(()) };
        let freeze = Boundary::read(engine, &descriptor.span.start)?.freeze;
        let question = MergeQuestion { descriptor, freeze, abandons: false };
        if self.ask_merge_outcome(&question).await != Some(MergeOutcome::Merged)
            || self.is_awaited(question.freeze.as_ref())
        {
            return Ok(());
        }
        let _changing = self.changing.lock().await;
        if self.damaged().contains_key(&range) && self.around.registry.lock().begin_deletion(range)
        {
            let mut batch = WriteBatch::new();
            snapshot::delete_span(&mut batch, &question.descriptor.span);
            write_tombstone(&mut batch, range);
            engine.write(batch, true).map_err(storage_error)?;
            self.forget_replica(range);
        }
        Ok(())
    }

    fn is_awaited(&self, freeze: Option<&Freeze>) -> bool {
        freeze.is_some_and(|freeze| self.around.registry.lock().awaits_merge(freeze))
    }

    /// The first answer of this node, or else of any other.
    async fn ask_merge_outcome(&self, question: &MergeQuestion) -> Option<MergeOutcome> {
        if let Ok(Some(outcome)) = self.merge_outcome_here(question).await {
            return Some(outcome);
        }
        let members = question.descriptor.replicas.iter();
        let members =
            members.map(|place| Place { node: place.node, address: place.address.clone() });
        let places = members.chain(self.peers().known_places());
        let mut addresses: BTreeMap<_, _> =
            places.map(|place| (place.node, place.address)).collect();
        addresses.remove(&self.node());
        let mut answers = FuturesUnordered::new();
        for (node, address) in addresses {
            let message = Message::MergeOutcome(Box::new(question.clone()));
            let envelope =
                Envelope { node, range: question.descriptor.range, to: 0.into(), message };
            answers
                .push(async move { self.peers().send(&address, &envelope, ANSWER_TIMEOUT).await });
        }
        while let Some(answer) = answers.next().await {
            if let Ok(Reply::MergeOutcome(outcome)) = answer {
                return Some(outcome);
            }
        }
        None
    }

    /// `None`: the replicas on this node cannot tell.
    async fn merge_outcome_here(&self, question: &MergeQuestion) -> Result<Option<MergeOutcome>> {
        let asking = &question.descriptor;
        let successor = self.group_at(&asking.span.start);
        if successor.is_some_and(|successor| successor.descriptor().supersedes(asking))
            || self.was_merged(asking.range)
        {
            return Ok(Some(MergeOutcome::Merged));
        }
        let Some(freeze) = &question.freeze else { return Ok(None) };
        let Some(left) = self.group_at(&freeze.left_start) else { return Ok(None) };
        if question.abandons
            && left.range() == freeze.left
            && left.leadership() != Leadership::Follower
            && left.descriptor().generation == freeze.left_generation
        {
            left.change_boundary(freeze.left_generation, 0, BoundaryCommand::AbandonMerge).await?;
        }
        self.recorded_outcome(&left, freeze, asking.range)
    }

    /// What `left`, which has the first key of the left range, has recorded about the merge of `right`.
    fn recorded_outcome(
        &self,
        left: &Replica,
        freeze: &Freeze,
        right: RangeId,
    ) -> Result<Option<MergeOutcome>> {
        // One view for all three: a missing record counts only if the replica is whole and past the merge.
        let view = self.engine().snapshot();
        let installing = view.get(Cf::Raft, &format::key(left.range(), Tag::Installing));
        let descriptor: Option<RangeDescriptor> =
            read_record(&*view, left.range(), Tag::Descriptor)?;
        let is_past = descriptor.is_some_and(|descriptor| {
            descriptor.generation > freeze.left_generation
                && descriptor.span.contains(&freeze.left_start)
        });
        if !is_past || installing.map_err(storage_error)?.is_some() || left.contents().is_none() {
            return Ok(None);
        }
        Ok(Some(match boundary::has_merged(&*view, &freeze.left_start, right)? {
            true => MergeOutcome::Merged,
            false => MergeOutcome::Abandoned,
        }))
    }
}

/// Resolves the merges that no leader is working on, and those that a replica has missed, until the store is dropped.
pub(crate) async fn resolve_interrupted(store: Weak<Store>) {
    let mut stalled: HashMap<RangeId, (LogSequenceNumber, Instant)> = HashMap::new();
    let mut damage_checked = Instant::now();
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        let Some(store) = store.upgrade() else { return };
        let (before, now) = (std::mem::take(&mut stalled), Instant::now());
        let mut doubtful = Vec::new();
        for replica in store.groups() {
            let Some(timeout) = stall_timeout(&replica) else { continue };
            let (range, applied) = (replica.range(), replica.applied_index());
            let known = before.get(&range).filter(|(index, _)| *index == applied);
            let since = known.map_or(now, |(_, since)| *since);
            if now - since >= timeout {
                doubtful.push(replica);
            } else {
                stalled.insert(range, (applied, since));
            }
        }
        let resolving: Vec<_> =
            doubtful.iter().map(|replica| store.resolve_merge(replica)).collect();
        futures::future::join_all(resolving).await;
        if now - damage_checked >= store.tuning().doubt_after {
            damage_checked = now;
            for range in store.damaged().into_keys() {
                if let Err(error) = store.resolve_damaged(range).await {
                    tracing::info!(%range, %error, "failed to find out whether a damaged range was merged");
                }
            }
        }
    }
}

/// How long `replica` may apply nothing before it asks whether its range was merged. `None`: it has no reason to.
fn stall_timeout(replica: &Replica) -> Option<Duration> {
    match (replica.is_frozen(), replica.leadership()) {
        _ if replica.is_stopped() => None,
        (true, _) if replica.is_moving() => None,
        // As a rule a follower sees its merge applied before the next check.
        (true, Leadership::Follower) => Some(CHECK_INTERVAL),
        (true, _) => Some(Duration::ZERO),
        (false, Leadership::Serving { .. }) => None,
        // Also a leader that was cut off: no replica is left to tell it of a later term.
        (false, _) => (!replica.is_at_rest()).then_some(replica.tuning().doubt_after),
    }
}
