//! Writes without a log entry, while this is the range's only replica.
//!
//! ```text
//! logged     entry ─▶ sync ─▶ Raft commits it ─▶ apply ─▶ answer
//! unlogged   apply ─▶ sync ─▶ answer
//! ```
//!
//! A log orders writes for other replicas, and replays them after a crash. Here there is no other replica, and the engine's own
//! write-ahead log replays them. The write is a [`Guest`], so the checks that apply would make still hold when it is written, and a
//! new replica begins with a snapshot that has it.

use super::{Guest, Leadership, Replica};
use crate::command::{Applied, Body, COMMAND_BYTES_MAX, Command, EngineOp};
use crate::error::Result;
use crate::log::group::GroupLog;
use crate::log::writer::Request;
use core_domain::probes::CodeProbe;
use core_domain::version::Feature;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// While the log writer has waited longer for the disk, writes use the log.
const ROUND_DELAY_MAX: Duration = Duration::from_millis(100);

/// The result of [`Replica::try_write_latched`].
pub enum AtOnce {
    Done(Result<Applied>),
    /// Nothing was done.
    Declined(Command),
}

impl Replica {
    /// As [`propose`](Self::propose), but the command may get no place in the log, and its effects may then be in the engine before
    /// they are durable. So the caller must keep readers and writers from its keys until the answer (protocol.md, rule 13).
    ///
    /// # Errors
    /// As for a proposal.
    pub async fn write_latched(&self, command: Command) -> Result<Applied> {
        match (self.admit_unlogged(&command), command) {
            (Some(_guest), Command { body: Body::Write { ops }, .. }) => {
                self.write_unlogged(ops).await
            }
            (guest, command) => {
                drop(guest);
                Box::pin(self.propose(&command)).await
            }
        }
    }

    /// The same without a future: this thread waits for the disk. Gives the command back if it needs the log, if the log writer
    /// is busy, or if the disk is slow.
    pub fn try_write_latched(&self, command: Command) -> AtOnce {
        let admitted =
            self.admit_unlogged(&command).and_then(|own| Some((own, self.writer.try_turn()?)));
        let (_guest, turn, ops) = match (admitted, command) {
            (Some((guest, turn)), Command { body: Body::Write { ops }, .. }) => (guest, turn, ops),
            (_, command) => return AtOnce::Declined(command),
        };
        CodeProbe::SessionSynced.reach();
        let _round = self.writer.round_seconds.start_timer();
        AtOnce::Done(self.apply_unlogged(ops).and_then(|log| match turn.sync(log) {
            true => Ok(Applied::Ok),
            false => Err(self.unknown("its disk has failed")),
        }))
    }

    /// Rises whenever this replica has written something, with or without a log entry.
    pub fn write_count(&self) -> u64 {
        self.applied_index().0 + self.unlogged_writes.load(Ordering::Acquire)
    }

    /// `None` also for a command that the log would refuse, because the log says why.
    fn admit_unlogged(&self, command: &Command) -> Option<Guest> {
        let guest = self.admit_guest()?;
        let is_current = self.leadership() == (Leadership::Serving { term: command.term })
            && self.descriptor().generation == command.generation
            && !self.is_frozen()
            && self.allows(Feature::UnloggedWrites);
        // It must not overtake an entry, such as one from before a restart of the Raft group.
        let running = self.running();
        let is_next = running.log.last() <= running.machine.applied();
        // An entry waits for a stalled disk without holding a thread.
        let is_prompt = self.writer.present_delay() < ROUND_DELAY_MAX;
        let is_valid = command.range == self.range
            && command.unreplicated_family().is_none()
            && command.encoded_bytes_estimate() <= COMMAND_BYTES_MAX;
        (is_current && is_next && is_prompt && is_valid).then_some(guest)
    }

    /// Returns the range's log, whose writer must sync next.
    fn apply_unlogged(&self, ops: Vec<EngineOp>) -> Result<Arc<GroupLog>> {
        CodeProbe::WriteSkippedLog.reach();
        self.rouse();
        let running = self.running();
        running.machine.write_unlogged(ops).map_err(|error| self.unknown(error))?;
        self.unlogged_writes.fetch_add(1, Ordering::AcqRel);
        Ok(running.log.clone())
    }

    async fn write_unlogged(&self, ops: Vec<EngineOp>) -> Result<Applied> {
        let _round = self.writer.round_seconds.start_timer();
        let log = self.apply_unlogged(ops)?;
        let synced = self.writer.carry_out(|done| Request::Unlogged { log, done });
        match tokio::time::timeout(super::STANDSTILL_MAX, synced).await {
            Ok(Ok(())) => Ok(Applied::Ok),
            Ok(Err(error)) => Err(self.unknown(error)),
            Err(_) => Err(self.unknown("its disk stores nothing")),
        }
    }
}
