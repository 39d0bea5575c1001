//! A transaction that writes to replicated ranges is not decided by a range with one replica.
//!
//! If that replica were lost during the commit, no node could tell the outcome, and the intents in the other ranges would block
//! their rows for good. So the primary key moves to a replicated range, and the commit takes two phases: the outcome of an
//! asynchronous one depends on every range.

use crate::commit::phases::{Commit, Part};
use core_domain::{Key, Span};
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

/// The primary of a large transaction that has written `spans`, each of which begins with a written key.
pub(crate) fn first_replicated(spans: &[Span], is_replicated: impl Fn(&Key) -> bool) -> Key {
    let starts = || spans.iter().map(|span| &span.start);
    let preferred = starts().filter(|key| key.is_system() || is_replicated(key)).min();
    preferred.or_else(|| starts().min()).cloned().unwrap_or_default()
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_large_transaction_is_decided_in_a_replicated_range_if_it_wrote_to_one() {
        let key = |last: u8| Key::from([0x80, last].as_slice());
        let spans = [3, 1, 2].map(|last| Span::new(key(last), key(last).next()));
        assert_eq!(first_replicated(&spans, |start| *start != key(1)), key(2));
        assert_eq!(first_replicated(&spans, |_| true), key(1));
        assert_eq!(first_replicated(&spans, |_| false), key(1));
    }
}
