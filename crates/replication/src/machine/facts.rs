//! Reports each applied log entry to a [simulation](core_domain::facts).

use super::{MachineState, Staged};
use crate::command::{Applied, Command};
use crate::descriptor::RangeDescriptor;
use crate::error::Result;
use crate::raft_types::Entry;
use core_domain::facts::Tap;
use openraft::EntryPayload;

pub static APPLIED_ENTRIES: Tap<fn(AppliedEntry<'_>)> = Tap::unobserved();

/// Every replica reports it, before a read can see its effects there, and perhaps again after a crash.
pub struct AppliedEntry<'a> {
    /// As it was before the entry.
    pub descriptor: &'a RangeDescriptor,
    pub index: u64,
    pub term: u64,
    /// `None` for Raft's own entries.
    pub command: Option<Command>,
    pub result: Applied,
}

impl MachineState {
    pub(super) fn stage_and_report(&self, staged: &mut Staged, entry: Entry) -> Result<Applied> {
        let Some(report) = APPLIED_ENTRIES.observer() else { return self.stage(staged, entry) };
        let descriptor = &*staged.state.descriptor.clone();
        let (index, term) = (entry.log_id.index, entry.log_id.leader_id.term);
        let command = match &entry.payload {
            EntryPayload::Normal(proposal) => Some(Command::decode(proposal.0.clone())?),
            EntryPayload::Blank | EntryPayload::Membership(_) => None,
        };
        let result = self.stage(staged, entry)?;
        report(AppliedEntry { descriptor, index, term, command, result });
        Ok(result)
    }
}
