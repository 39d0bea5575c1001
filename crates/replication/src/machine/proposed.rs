//! The compressed commands that this replica is proposing, so that it need not decompress them when it applies them.

use super::Machine;
use crate::command::Command;
use crate::error::Result;
use bytes::Bytes;
use parking_lot::Mutex;

/// Each with its encoding.
#[derive(Default)]
pub(super) struct Proposed(Mutex<Vec<(Bytes, Command)>>);

/// Forgets the command when the proposal ends.
pub(crate) struct Proposing {
    machine: Machine,
    encoded: Bytes,
}

impl Proposed {
    /// # Errors
    /// As [`Command::decode`].
    pub fn decode(&self, encoded: Bytes) -> Result<Command> {
        let known = Command::has_part(&encoded).then(|| self.take(|own| *own == encoded)).flatten();
        known.map_or_else(|| Command::decode(encoded), Ok)
    }

    fn take(&self, is_wanted: impl Fn(&Bytes) -> bool) -> Option<Command> {
        let mut all = self.0.lock();
        let at = all.iter().position(|(encoded, _)| is_wanted(encoded))?;
        Some(all.swap_remove(at).1)
    }
}

impl Machine {
    /// `encoded` must decode to `command`.
    pub(crate) fn expect(&self, encoded: &Bytes, command: &Command) -> Proposing {
        self.0.proposed.0.lock().push((encoded.clone(), command.clone()));
        Proposing { machine: self.clone(), encoded: encoded.clone() }
    }
}

impl Drop for Proposing {
    fn drop(&mut self) {
        self.machine.0.proposed.take(|own| own.as_ptr() == self.encoded.as_ptr());
    }
}
