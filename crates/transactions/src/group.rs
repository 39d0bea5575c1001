//! What evaluation needs of a replica. The replica, and the fake log of evaluation's tests.

use crate::request::RangeError;
use async_trait::async_trait;
use core_domain::version::Feature;
use core_domain::{LogSequenceNumber, RangeId, Timestamp};
use replication::{
    Applied, AtOnce, Command, Guest, Leadership, RangeDescriptor, Replica, ReplicaPlace, Result,
};
use std::ops::Range;
use std::sync::Arc;
use std::time::Instant;

#[async_trait]
pub trait Group: Send + Sync + 'static {
    fn range(&self) -> RangeId;
    /// As applied here.
    fn descriptor(&self) -> Arc<RangeDescriptor>;
    fn leadership(&self) -> Leadership;
    /// Entries up to here are applied here.
    fn applied_index(&self) -> LogSequenceNumber;
    /// Another value means that the replica's data may have been replaced in between, other than by its
    /// log; `None`: they are being replaced, or are gone, or the replica has been removed from its range.
    fn contents(&self) -> Option<u64>;
    /// Another replica that is believed to lead.
    fn leader(&self) -> Option<ReplicaPlace>;
    /// The latest term that it knows of.
    fn current_term(&self) -> u64 {
        self.leadership().term().unwrap_or_default()
    }
    async fn confirm_leadership(&self) -> Result<()>;
    /// Answers once the command is applied here.
    async fn propose(&self, command: Command) -> Result<Applied>;
    /// As `propose`, for a command whose keys are latched until the answer. It may be in the engine before it is durable (rule 13).
    async fn write_latched(&self, command: Command) -> Result<Applied> {
        self.propose(command).await
    }
    /// The same on this thread, which then waits for the disk.
    fn try_write_latched(&self, command: Command) -> AtOnce {
        AtOnce::Declined(command)
    }
    /// One is about to be proposed, as in other ranges: the log may wait for all of them.
    fn announce_entry(&self) {}
    /// When the latest fsync of its log entries ran.
    fn last_sync(&self) -> Option<Range<Instant>> {
        None
    }
    /// Nothing is closed for it at rest any more.
    fn rouse(&self) {}
    /// Up to where it is closed, if it rests.
    fn closed_at_rest(&self) -> Option<Timestamp> {
        None
    }
    /// While the guest is there, this stays the only replica, leads, and keeps its span. `None`: it is not so, or
    /// about to change.
    fn admit_guest(&self) -> Option<Guest> {
        None
    }
    /// Waits until those who are there now have left.
    async fn guests_gone(&self) {}
    /// It serves nothing, because it is being merged into its left neighbor.
    fn is_frozen(&self) -> bool {
        false
    }

    /// Whether the cluster version allows `feature`.
    fn allows(&self, _feature: Feature) -> bool {
        true
    }

    /// For good.
    fn is_stopped(&self) -> bool {
        false
    }
}

#[async_trait]
impl Group for Replica {
    fn range(&self) -> RangeId {
        Replica::range(self)
    }

    fn descriptor(&self) -> Arc<RangeDescriptor> {
        Replica::descriptor(self)
    }

    fn leadership(&self) -> Leadership {
        Replica::leadership(self)
    }

    fn applied_index(&self) -> LogSequenceNumber {
        Replica::applied_index(self)
    }

    fn contents(&self) -> Option<u64> {
        // The last replica of a range writes without raising its applied index, which a removed one may have reached.
        Replica::contents(self).filter(|_| self.descriptor().replica(self.id()).is_some())
    }

    fn leader(&self) -> Option<ReplicaPlace> {
        let own = self.id();
        Replica::leader(self).filter(|place| place.replica != own)
    }

    fn current_term(&self) -> u64 {
        Replica::current_term(self)
    }

    async fn confirm_leadership(&self) -> Result<()> {
        Replica::confirm_leadership(self).await
    }

    async fn propose(&self, command: Command) -> Result<Applied> {
        Replica::propose(self, &command).await
    }

    async fn write_latched(&self, command: Command) -> Result<Applied> {
        Replica::write_latched(self, command).await
    }

    fn try_write_latched(&self, command: Command) -> AtOnce {
        Replica::try_write_latched(self, command)
    }

    fn announce_entry(&self) {
        Replica::announce_entry(self);
    }

    fn last_sync(&self) -> Option<Range<Instant>> {
        Replica::last_sync(self)
    }

    fn rouse(&self) {
        Replica::rouse(self);
    }

    fn closed_at_rest(&self) -> Option<Timestamp> {
        Replica::closed_at_rest(self)
    }

    fn admit_guest(&self) -> Option<Guest> {
        Replica::admit_guest(self)
    }

    async fn guests_gone(&self) {
        Replica::guests_gone(self).await;
    }

    fn is_frozen(&self) -> bool {
        Replica::is_frozen(self)
    }

    fn allows(&self, feature: Feature) -> bool {
        Replica::allows(self, feature)
    }

    fn is_stopped(&self) -> bool {
        Replica::is_stopped(self)
    }
}

/// The refusal that sends the caller to `group`'s leader, if that is known.
pub(crate) fn not_leader(group: &dyn Group) -> RangeError {
    RangeError::NotLeader { range: group.range(), leader: group.leader() }
}
