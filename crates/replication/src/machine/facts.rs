//! Reports each applied log entry, and each write without one, to a [simulation](core_domain::facts).

use super::{MachineState, Staged};
use crate::command::{Applied, Command, EngineOp};
use crate::descriptor::RangeDescriptor;
use crate::error::Result;
use crate::raft_types::Entry;
use core_domain::facts::Tap;
use openraft::EntryPayload;
use std::sync::Arc;

pub static APPLIED_ENTRIES: Tap<fn(AppliedEntry<'_>)> = Tap::unobserved();
pub static UNLOGGED_WRITES: Tap<fn(UnloggedWrite)> = Tap::unobserved();

/// The engine's last batch. A crash may still lose it, and it is not reported again.
pub struct UnloggedWrite {
    pub descriptor: Arc<RangeDescriptor>,
    pub ops: Vec<EngineOp>,
}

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
