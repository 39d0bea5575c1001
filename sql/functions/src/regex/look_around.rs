//! Look-ahead and look-behind constraints, in time linear in the text.
//!
//! One scan of the whole text finds all positions at which a constraint holds: backwards for
//! `(?=ab)`, since those are where "ab" starts, and forwards for `(?<=ab)`. In the automaton of the
//! pattern around it, a constraint is a *marker*: three bytes that no UTF-8 text has. The NFA
//! simulation steps over a marker, without reading a byte, where its constraint holds.

use super::Regex;
use super::automaton::{Direction, Positions, Subject};
use super::tree::Node;
use expr::Result;
use regex_automata::Anchored;
use regex_automata::nfa::thompson::{NFA, State};
use regex_automata::util::primitives::StateID;
use regex_syntax::hir::{Capture, Hir};

/// A marker is this byte, the constraint's number, and this byte again: the same in both directions.
const MARKER_BYTE: u8 = 0xff;

pub(super) struct LookAround {
    pub pattern: Node,
    pub is_behind: bool,
    pub is_negated: bool,
}

/// Where a constraint holds in one text.
pub(super) struct Holding {
    matches: Positions,
    is_negated: bool,
}

impl Holding {
    pub fn at(&self, position: usize) -> bool {
        self.matches.contains(position) != self.is_negated
    }
}

/// Notes in `subject` where each constraint holds. Inner constraints come before those around them.
pub(super) fn evaluate(regex: &Regex, subject: &mut Subject<'_>) -> Result<()> {
    for LookAround { pattern, is_behind, is_negated } in &regex.look_arounds {
        let direction = if *is_behind { Direction::Forward } else { Direction::Backward };
        let automaton = regex.whole(pattern, direction)?;
        let matches = automaton.positions(subject, 0..subject.text.len(), Anchored::No)?;
        subject.constraints.push(Holding { matches, is_negated: *is_negated });
    }
    Ok(())
}

pub(super) fn marker(number: u8) -> Hir {
    // The group keeps the library from merging these bytes with the literals beside them.
    let sub = Box::new(Hir::literal([MARKER_BYTE, number, MARKER_BYTE]));
    Hir::capture(Capture { index: 1, name: None, sub })
}

/// If a marker begins at `state`: its constraint's number, and the state after it.
pub(super) fn marker_at(nfa: &NFA, state: &State) -> Option<(usize, StateID)> {
    let step = |state: &State| match state {
        State::ByteRange { trans } => Some((trans.start, trans.next)),
        _ => None,
    };
    let (_, second) = step(state).filter(|(byte, _)| *byte == MARKER_BYTE)?;
    let (number, third) = step(nfa.state(second))?;
    Some((number.into(), step(nfa.state(third))?.1))
}
