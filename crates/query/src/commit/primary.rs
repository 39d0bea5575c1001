//! A transaction that writes to replicated ranges is not decided by a range with one replica.
//!
//! If that replica were lost during the commit, no node could tell the outcome, and the intents in the other ranges would block
//! their rows for good. So the primary key moves to a replicated range, and the commit takes two phases: the outcome of an
//! asynchronous one depends on every range.

use crate::commit::phases::{Commit, Part};
use std::sync::atomic::Ordering;

impl Part {
    fn is_replicated(&self) -> bool {
        self.descriptor.voters().nth(1).is_some()
    }
}

/// Whether some of the ranges have one voter, and others more.
pub(crate) fn is_partly_replicated(parts: &[Part]) -> bool {
    parts.windows(2).any(|pair| pair[0].is_replicated() != pair[1].is_replicated())
}

impl Commit {
    /// Chooses the primary, unless a request has named it already, and brings its part to the front.
    pub(crate) fn place_primary(&mut self, parts: &mut [Part]) {
        if parts.len() < 2 || self.primary.is_system() {
            return;
        }
        let is_named = self.prewritten.load(Ordering::Relaxed) || self.sent.load(Ordering::Relaxed);
        let mut replicated = parts.iter().filter(|part| part.is_replicated());
        if !is_named && let Some(write) = replicated.find_map(|part| part.writes.first()) {
            self.primary = write.key.clone();
        }
        let has_primary = |part: &Part| part.writes.iter().any(|write| write.key == self.primary);
        if let Some(at) = parts.iter().position(has_primary) {
            parts[..=at].rotate_right(1);
        }
    }
}
