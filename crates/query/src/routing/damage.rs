//! Requests that meet a damaged block at their leader are answered by another replica (rule 21).
//!
//! The leader transfers the range, locks included, and tells the sender to ask there. The store then replaces the replica.
//! A leader that refuses rows because its disk is full does the same, if the range has room elsewhere.

use crate::routing::sender::RangeSender;
use core_domain::{KvError, NodeId, RangeId};
use replication::{Leadership, RangeDescriptor};
use std::sync::Arc;
use transactions::{RangeError, RangeResponse};

type Answer = Result<RangeResponse, RangeError>;

impl RangeSender {
    /// `answer` is what the replica of `range` here has said.
    #[inline]
    pub(crate) async fn unless_damaged(&self, range: RangeId, answer: Answer) -> Answer {
        if let Err(RangeError::Kv(KvError::Corruption(_) | KvError::DiskFull(_))) = &answer
            && let Some(sender) = self.this.upgrade()
            // A task of its own: a caller that goes away must not leave the transfer half done.
            && tokio::spawn(sender.evacuate(range)).await.unwrap_or(false)
        {
            return Err(self
                .store
                .group(range)
                .map_or(RangeError::NotLeader { range, leader: None }, |own| {
                    own.not_leader().into()
                }));
        }
        answer
    }

    /// Transfers `range` if its replica here is unsound or has no room. Returns whether another replica answers for it, now or soon.
    pub(crate) async fn evacuate(self: Arc<Self>, range: RangeId) -> bool {
        let Some(replica) = self.store.group(range) else { return true };
        let is_full = self.evaluator.is_disk_nearly_full();
        self.liveness.update_vitals(|vitals| vitals.is_full = is_full);
        let is_unsound = replica.is_unsound();
        if !(is_unsound || is_full && self.liveness.has_room_elsewhere(&replica.descriptor())) {
            return false;
        }
        let is_damaged = self.store.engine().is_damaged();
        self.liveness.update_vitals(|vitals| vitals.is_damaged = is_damaged);
        let heirs: Vec<(bool, NodeId)> = {
            let (descriptor, heard) = (replica.descriptor(), self.liveness.heard());
            let sound = descriptor.voters().filter_map(|place| {
                let heard = heard
                    .get(&place.node)
                    .filter(|heard| !heard.is_silent() && !heard.vitals.is_damaged)?;
                let is_poor = heard.vitals.is_slow || heard.vitals.is_full;
                (is_unsound || !heard.vitals.is_full).then_some((is_poor, place.node))
            });
            sound.collect()
        };
        let heir = heirs.iter().filter(|(_, node)| replica.has_caught_up(*node)).min();
        // Many requests may meet the damage at once. One of them transfers.
        if let Some((_, heir)) = heir
            && replica.leadership() != Leadership::Follower
            && self.evacuating.lock().insert(range)
        {
            let transferred = self.transfer_here(range, *heir).await;
            self.evacuating.lock().remove(&range);
            tracing::warn!(%range, %heir, ?transferred, is_full, "a replica that is damaged or has no room transfers its leadership");
        }
        !heirs.is_empty() || (is_unsound && self.hears_no_other_voter(&replica.descriptor()))
    }

    /// A leader in that state is about to hear from one of them, or to lose its lease.
    fn hears_no_other_voter(&self, range: &RangeDescriptor) -> bool {
        let heard = self.liveness.heard();
        let is_silent = |node: NodeId| heard.get(&node).is_none_or(|heard| heard.is_silent());
        range.voters().count() > 1 && range.voters().all(|place| is_silent(place.node))
    }
}
