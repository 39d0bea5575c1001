//! A transaction that writes to replicated ranges is not decided by a range with one replica.
//!
//! If that replica were lost during the commit, no node could tell the outcome, and the intents in the other ranges would block
//! their rows for good. So the primary key moves to a replicated range, and the commit takes two phases: the outcome of an
//! asynchronous one depends on every range.

use crate::commit::phases::{Commit, Part};
use core_domain::placement::Rules;
use core_domain::{Key, Span};
use replication::RangeDescriptor;
use std::cmp::Reverse;
use std::sync::atomic::Ordering;

/// How likely a key's range is to outlive a node. The rule counts first: a cached descriptor may name voters that are long
/// gone, and a range may lose its other voters during the commit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Redundancy {
    by_rule: bool,
    by_descriptor: bool,
}

impl Redundancy {
    pub fn of(key: &Key, range: &RangeDescriptor, rules: Option<&Rules>) -> Self {
        Self {
            by_rule: rules.is_none_or(|rules| rules.at(key).replicas > 1),
            by_descriptor: range.voters().nth(1).is_some(),
        }
    }
}

/// The primary of a large transaction that has written `spans`, each of which begins with a written key.
pub(crate) fn first_replicated<R: Ord>(spans: &[Span], redundancy: impl Fn(&Key) -> R) -> Key {
    let starts = spans.iter().map(|span| &span.start);
    let best = starts.min_by_key(|key| (!key.is_system(), Reverse(redundancy(key)), *key));
    best.cloned().unwrap_or_default()
}

impl Commit {
    /// Whether some of the ranges have one voter, or are to have one, and others more.
    pub(crate) fn is_partly_replicated(&self, parts: &[Part]) -> bool {
        let rules = self.context.pool.rules();
        let mut all = parts.iter().filter_map(|part| {
            let written = part.writes.first().map(|write| &write.key);
            let key = written.or(part.locked.first().map(|locked| &locked.key))?;
            Some(Redundancy::of(key, &part.descriptor, rules.as_deref()))
        });
        let first = all.next();
        all.any(|other| Some(other) != first)
    }

    /// Chooses the primary, unless a request has named it already, and brings its part to the front.
    pub(crate) fn place_primary(&mut self, parts: &mut [Part]) {
        if parts.len() < 2 || self.primary.is_system() {
            return;
        }
        let is_named = self.prewritten.load(Ordering::Relaxed) || self.sent.load(Ordering::Relaxed);
        let rules = self.context.pool.rules();
        let candidates = parts.iter().filter_map(|part| {
            let key = &part.writes.first()?.key;
            Some((Reverse(Redundancy::of(key, &part.descriptor, rules.as_deref())), key))
        });
        if !is_named && let Some((_, key)) = candidates.min() {
            self.primary = key.clone();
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
    use core_domain::placement::Rule;
    use core_domain::{NodeId, RangeId};

    #[test]
    fn the_rule_counts_for_more_than_an_outdated_descriptor() {
        let (single, kept) = (Key::group_start(1), Key::group_start(2));
        let mut rules = Rules::new(3);
        rules.set(Span::new(single.clone(), kept.clone()), Rule::anywhere(1));
        let of = |key: &Key, voters: u64| {
            let founders: Vec<_> = (1..=voters).map(|node| (NodeId(node), String::new())).collect();
            let range = RangeDescriptor::founding(RangeId(2), Span::all(), &founders);
            Redundancy::of(key, &range, Some(&rules))
        };
        assert!(of(&kept, 3) > of(&kept, 1));
        assert!(of(&kept, 1) > of(&single, 3));
        assert!(of(&single, 3) > of(&single, 1));
    }

    #[test]
    fn a_large_transaction_is_decided_in_a_replicated_range_if_it_wrote_to_one() {
        let key = |last: u8| Key::from([0x80, last].as_slice());
        let spans = [3, 1, 2].map(|last| Span::new(key(last), key(last).next()));
        assert_eq!(first_replicated(&spans, |start| *start != key(1)), key(2));
        assert_eq!(first_replicated(&spans, |_| true), key(1));
        assert_eq!(first_replicated(&spans, |_| false), key(1));
    }
}
