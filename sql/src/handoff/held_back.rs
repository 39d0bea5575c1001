//! Chooses the hints that may be merged ahead of one that waits for a lock (rule 19).
//!
//! ```text
//! hint    41: a b    42: c    43: b d      44: d        45: c e
//!         locked     ahead    held back    held back    ahead
//! ```
//!
//! A hint is held back if it shares a key, of a row or an index entry, with an earlier one that is. So the changes of each key
//! keep their order. A pass over the backlog goes on from round to round, and reads each hint once.

use core_domain::token::Dot;
use core_domain::{DotSet, Hint, Key};
use std::collections::HashMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::time::{Duration, Instant};

/// A pass ends when it has held back so many changes. This bounds its memory, and what the next pass reads again.
const CHANGES_MAX: usize = 200_000;
/// The least time between the starts of two passes. A hint that has failed in one is tried again in the next.
const PASS_INTERVAL: Duration = Duration::from_secs(10);

pub(super) struct HeldBack {
    /// The hints that are held back, and those of `ahead`.
    examined: DotSet,
    ahead: DotSet,
    /// By the hash of a key: when the first hint was written that holds it back. A collision only holds back more.
    keys: HashMap<u64, u64>,
    changes: usize,
    began: Instant,
    has_reached_end: bool,
}

impl HeldBack {
    /// `ahead`: the hints that are known to be merged.
    pub fn new(ahead: DotSet) -> Self {
        Self {
            examined: ahead.clone(),
            ahead,
            keys: HashMap::new(),
            changes: 0,
            began: Instant::now(),
            has_reached_end: false,
        }
    }

    pub fn begin_pass_if_due(&mut self, waiting: &DotSet) {
        if self.has_reached_end && self.began.elapsed() >= PASS_INTERVAL {
            *self = Self::new(self.ahead.within(waiting));
        }
    }

    /// Whether `hint` may pass those that are held back. Otherwise it joins them.
    pub fn admits(&mut self, hint: &Hint) -> bool {
        // A hint bears a later time than every hint that it comes after.
        let is_held =
            |key: &Key| self.keys.get(&hash(key)).is_some_and(|ms| *ms <= hint.written_ms);
        let is_free = !hint.changes.iter().any(|change| is_held(&change.key));
        if !is_free {
            self.hold(hint);
        }
        is_free
    }

    pub fn hold(&mut self, hint: &Hint) {
        if self.examined.contains(hint.dot) {
            return;
        }
        self.examined.insert(hint.dot);
        self.changes += hint.changes.len();
        for change in &hint.changes {
            let first_ms = self.keys.entry(hash(&change.key)).or_insert(hint.written_ms);
            *first_ms = hint.written_ms.min(*first_ms);
        }
    }

    pub fn note_ahead(&mut self, dots: &[Dot]) {
        for dot in dots {
            self.examined.insert(*dot);
            self.ahead.insert(*dot);
        }
    }

    /// The pass has nothing more to try for now. It still takes the hints that are written later.
    pub fn note_end(&mut self) {
        self.has_reached_end = true;
    }

    pub fn examined(&self) -> &DotSet {
        &self.examined
    }

    pub fn is_full(&self) -> bool {
        self.changes >= CHANGES_MAX
    }
}

fn hash(key: &Key) -> u64 {
    let mut hasher = DefaultHasher::new();
    key.hash(&mut hasher);
    hasher.finish()
}
