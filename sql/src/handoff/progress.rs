//! Which hints of an origin are in their tables, and which one may come next (rule 19).
//!
//! ```text
//! counters   1 ... 40 │ 41       42 43    44         45
//!            counted  │ locked   ahead    held back  ahead        counter 40, ahead {42 to 43, 45}
//! ```
//!
//! The counter passes a hint only after everything that comes before it, in any origin. Tokens and the overlay go by the counter
//! alone. A hint that was merged ahead is presented again in its turn, and is then only counted.
//!
//! ```text
//! value   1, postcard of the counter                      nothing is ahead
//!         2, postcard of the counter and a `DotSet`       from format 9; earlier releases refuse to read it
//! ```

use super::{decode, encode};
use core_domain::planted::{PlantedBug, is_planted};
use core_domain::record::with_postcard;
use core_domain::token::Dot;
use core_domain::{DotSet, Hint, Key, Origin, Value};
use sql_error::{SqlError, SqlResult, sqlstate};
use std::collections::BTreeMap;

const FORMAT_AHEAD: u8 = 2;
/// Runs of one origin's hints that are ahead. Every merge rewrites them, at about 12 bytes each.
const RUNS_MAX: usize = 4096;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Progress {
    /// The hints up to here are in their tables, and so is all that their writers had seen.
    pub counter: u64,
    /// Later ones that are in their tables too.
    ahead: DotSet,
}

/// The progress of the origins that a transaction's hints belong to or come after.
pub(super) struct Ledger {
    origins: BTreeMap<Origin, Progress>,
    /// The hints that are merged or may be passed. `None` if the order is strict.
    passable: Option<DotSet>,
}

/// What a transaction does with a hint.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// Nothing: the counter has passed it.
    WasCounted,
    MergeAndCount,
    /// It was merged ahead, and its turn has come.
    Count,
    MergeAhead,
    /// Nothing: it was merged ahead, and its turn has not come.
    WasAhead,
    Wait,
}

impl Progress {
    pub fn key(dot: Dot) -> Key {
        Key::system(&format!("handoff/progress/{:020}/{:020}", dot.node.0, dot.incarnation))
    }

    pub fn encode(&self) -> Value {
        if self.ahead.is_empty() {
            return encode(&self.counter);
        }
        with_postcard(vec![FORMAT_AHEAD], &(self.counter, &self.ahead)).into()
    }

    /// Nothing stored: nothing is merged.
    pub fn decode(stored: Option<&[u8]>) -> SqlResult<Self> {
        let (counter, ahead): (u64, DotSet) = match stored {
            None => return Ok(Self::default()),
            Some([FORMAT_AHEAD, rest @ ..]) => postcard::from_bytes(rest).map_err(|_| {
                SqlError::new(sqlstate::DATA_CORRUPTED, "a record of merge progress is damaged")
            })?,
            Some(stored) => (decode(stored)?, DotSet::default()),
        };
        Ok(Self { counter, ahead })
    }
}

impl Ledger {
    /// The hints to come share no key with those of `passed` that precede them and are not merged.
    pub fn new(origins: BTreeMap<Origin, Progress>, passed: Option<&DotSet>) -> Self {
        let mut passable = passed.cloned();
        if let Some(passable) = &mut passable {
            for (origin, progress) in &origins {
                passable.insert_through(Dot::new(*origin, progress.counter));
                passable.extend_with(&progress.ahead);
            }
        }
        Self { origins, passable }
    }

    /// Decides on the next hint, and records the step as done.
    pub fn advance(&mut self, hint: &Hint) -> Step {
        let (dot, step) = (hint.dot, self.step_for(hint));
        let own = self.origins.entry(dot.origin()).or_default();
        match step {
            Step::MergeAndCount | Step::Count => {
                own.counter = dot.counter;
                own.ahead.remove_through(dot);
            }
            Step::MergeAhead => own.ahead.insert(dot),
            Step::WasCounted | Step::WasAhead | Step::Wait => return step,
        }
        if let Some(passable) = &mut self.passable {
            passable.insert(dot);
        }
        step
    }

    pub fn progress(&self, origin: Origin) -> Option<&Progress> {
        self.origins.get(&origin)
    }

    fn step_for(&self, hint: &Hint) -> Step {
        if self.is_counted(hint.dot) {
            return Step::WasCounted;
        }
        let previous = Dot { counter: hint.dot.counter - 1, ..hint.dot };
        let ahead = self.progress(hint.dot.origin()).map(|own| &own.ahead);
        let is_merged = ahead.is_some_and(|ahead| ahead.contains(hint.dot));
        let is_next = if self.is_counted(previous) {
            hint.after.iter().all(|dot| self.is_counted(*dot))
        } else {
            is_planted(PlantedBug::GapsAreSkipped)
        };
        if is_next {
            return if is_merged { Step::Count } else { Step::MergeAndCount };
        }
        let Some(passable) = &self.passable else { return Step::Wait };
        if is_merged {
            return Step::WasAhead;
        }
        let has_room =
            ahead.is_none_or(|ahead| ahead.run_count() < RUNS_MAX || ahead.contains(previous));
        let may_pass = passable.contains_through(previous)
            && hint.after.iter().all(|dot| passable.contains_through(*dot));
        if has_room && may_pass { Step::MergeAhead } else { Step::Wait }
    }

    fn is_counted(&self, dot: Dot) -> bool {
        dot.counter <= self.progress(dot.origin()).map_or(0, |own| own.counter)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use core_domain::NodeId;

    fn dot(node: u64, counter: u64) -> Dot {
        Dot::new((NodeId(node), 1), counter)
    }

    fn hint(dot: Dot, after: &[Dot]) -> Hint {
        Hint { dot, written_ms: 0, after: after.to_vec(), changes: Vec::new() }
    }

    #[test]
    fn a_hint_that_is_merged_ahead_is_counted_only_in_its_turn() {
        let (first, second) = (hint(dot(1, 1), &[]), hint(dot(1, 2), &[]));
        let other = hint(dot(2, 1), &[second.dot]);
        let passed: DotSet = [first.dot].into_iter().collect();
        let mut ledger = Ledger::new(BTreeMap::new(), Some(&passed));
        let steps = [&other, &second, &other, &second].map(|hint| ledger.advance(hint));
        assert_eq!(steps, [Step::Wait, Step::MergeAhead, Step::MergeAhead, Step::WasAhead]);

        let mut ledger = Ledger::new(ledger.origins, None);
        let steps = [&other, &first, &second, &other, &second].map(|hint| ledger.advance(hint));
        let expected =
            [Step::Wait, Step::MergeAndCount, Step::Count, Step::Count, Step::WasCounted];
        assert_eq!(steps, expected);
        assert_eq!(ledger.origins[&first.dot.origin()].encode().to_vec(), [1, 2]);
    }

    #[test]
    fn the_runs_that_are_ahead_are_bounded_and_survive_their_encoding() {
        let last = 2 * RUNS_MAX as u64;
        let odd: DotSet = (1..=last + 1).step_by(2).map(|counter| dot(1, counter)).collect();
        let mut ledger = Ledger::new(BTreeMap::new(), Some(&odd));
        for counter in (2..=last).step_by(2) {
            assert_eq!(ledger.advance(&hint(dot(1, counter), &[])), Step::MergeAhead);
        }
        assert_eq!(ledger.advance(&hint(dot(1, last + 2), &[])), Step::Wait);
        let progress = &ledger.origins[&dot(1, 1).origin()];
        let stored = progress.encode();
        assert_eq!(Progress::decode(Some(&stored[..])).unwrap(), *progress);
        assert!(decode::<u64>(&stored).is_err(), "as the previous release reads it");
    }
}
