//! Closed timestamps and follower reads (rule 18), as `query` drives them.

use super::{Evaluator, facts};
use crate::context::RangeContext;
use crate::group::Group;
use crate::read::Reader;
use crate::read::closed::{try_get_applied, try_get_closed};
use crate::request::{RangeError, RangeRequest, RangeResponse};
use crate::state::closed::Closing;
use core_domain::{Key, KvError, KvResult, LogSequenceNumber, RangeId, Timestamp};
use std::sync::Arc;
use storage::mvcc::Version;

impl Evaluator {
    /// Closes the range at `drawn` or below. `None`: this replica does not hold the lease. The result counts on this node at
    /// once, and on the others when the caller has sent it there.
    ///
    /// # Errors
    /// The oracle or the disk failed.
    pub async fn close(
        &self,
        group: &Arc<dyn Group>,
        drawn: Timestamp,
    ) -> Result<Option<Closing>, RangeError> {
        let gate = self.node.gates.get(group.range());
        let range = RangeContext::new(&self.node, group, &gate);
        let closing = Reader(&range).close(drawn).await?;
        if let Some(closing) = closing {
            facts::report_closed(&**group, closing.at);
            gate.closed.lock().note(closing);
        }
        Ok(closing)
    }

    /// Proposes the delayed resolutions of intents now: they hold the closed timestamp back.
    pub fn hurry(&self, range: RangeId) {
        self.node.gates.get(range).pipeline.hurry.call();
    }

    /// Stops evaluating for a range that is led here in `term`, until the next request, so that it can quiesce. Returns its
    /// last entry. `None`: something is undecided, or the term has not begun to serve.
    pub fn shut(&self, group: &Arc<dyn Group>, term: u64) -> Option<LogSequenceNumber> {
        let gate = self.node.gates.get(group.range());
        Reader(&RangeContext::new(&self.node, group, &gate)).shut(term)
    }

    /// Takes a leader's update for a range with a replica here.
    pub fn note_closing(&self, closing: Closing) {
        self.node.gates.get(closing.range).closed.lock().note(closing);
    }

    /// The closed timestamp of the local replica. Zero: it serves no follower reads.
    pub fn closed(&self, group: &dyn Group) -> Timestamp {
        let closed = self.node.gates.closed(group);
        facts::report_closed(group, closed);
        closed
    }

    /// The closed timestamp once the local replica has applied the entries that its updates wait for.
    pub fn promised(&self, range: RangeId) -> Timestamp {
        self.node.gates.get(range).closed.lock().promised()
    }

    /// Whether the local replica lacks only the entries that are normally on their way to it.
    pub fn keeps_up(&self, group: &dyn Group) -> bool {
        let applied = group.applied_index();
        self.node.gates.get(group.range()).closed.lock().keeps_up(applied)
    }

    /// Syncs the closed timestamps of `groups`, all local replicas, for the next start. Blocks.
    ///
    /// # Errors
    /// Of the disk.
    pub fn save_closed<'g>(&self, groups: impl Iterator<Item = &'g dyn Group>) -> KvResult<()> {
        self.node.gates.save_closed(groups)
    }

    /// A closed timestamp at or below this may date from before the node's start.
    pub fn closed_before_start(&self) -> Timestamp {
        self.node.gates.closed_before_start()
    }

    /// Answers `Get` or `Scan` from the local replica, whether or not it leads.
    ///
    /// # Errors
    /// `NotClosed` if it cannot; `WrongRange`; of the disk.
    pub fn read_closed(
        &self,
        group: &Arc<dyn Group>,
        request: &RangeRequest,
    ) -> Result<RangeResponse, RangeError> {
        let gate = self.node.gates.get(group.range());
        let range = RangeContext::new(&self.node, group, &gate);
        match Reader(&range).read_closed(request) {
            Err(RangeError::Kv(KvError::Corruption(_))) if self.node.engine.is_damaged() => {
                Err(RangeError::NotClosed { range: group.range(), upto: Timestamp::ZERO })
            }
            answer => answer.inspect(|response| {
                facts::report_follower_read(&**group, || (request.clone(), response.clone()))
            }),
        }
    }

    /// The local replica's closed timestamp, and the version of `key` there. `None`: that timestamp is below `after`, or
    /// the read needs the ordinary path.
    pub fn try_get_closed(
        &self,
        group: &dyn Group,
        key: &Key,
        after: Timestamp,
    ) -> Option<(Timestamp, Option<Version>)> {
        try_get_closed(&self.node, group, key, after).inspect(|(at, version)| {
            facts::report_follower_read(group, || facts::point_read(key, *at, version.as_ref()))
        })
    }

    /// The newest version of `key` that the local replica has, which proves nothing. `None`: it cannot be read now.
    pub fn try_get_applied(&self, group: &dyn Group, key: &Key) -> Option<Option<Version>> {
        try_get_applied(&self.node, group, key)
    }
}
