//! Finds the positions at which a pattern can end or start, in time linear in the text.
//!
//! The automata are stepped byte by byte here, and not by the library's search routines, since those
//! cannot be interrupted and report one position only.

use super::look_around::{Holding, marker_at};
use super::too_complex;
use expr::{Result, SessionFacts};
use regex_automata::hybrid::dfa::{Cache, DFA};
use regex_automata::nfa::thompson::{self, State, WhichCaptures};
use regex_automata::util::primitives::StateID;
use regex_automata::{Anchored, Input, MatchKind};
use regex_syntax::hir::Hir;
use sql_error::SqlError;
use std::cell::{Cell, OnceCell, RefCell};
use std::ops::Range;

const NFA_BYTES_MAX: usize = 10 << 20;
/// A byte of text costs at most one visit of each state. The session is asked for a cancel request
/// after as many bytes as may cost so many visits: some milliseconds.
const VISITS_PER_CHECK: usize = 1 << 20;

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Direction {
    /// From the start of a range; finds where matches end.
    Forward,
    /// From its end; finds where matches start.
    Backward,
}

/// The text that is searched, and the session that may cancel the search.
pub(super) struct Subject<'a> {
    pub text: &'a str,
    is_ascii: OnceCell<bool>,
    pub facts: &'a dyn SessionFacts,
    /// By the number of the look-around constraint.
    pub constraints: Vec<Holding>,
}

impl<'a> Subject<'a> {
    pub fn new(text: &'a str, facts: &'a dyn SessionFacts) -> Self {
        Self { text, is_ascii: OnceCell::new(), facts, constraints: Vec::new() }
    }
}

pub(super) struct Automaton {
    dfa: DFA,
    cache: RefCell<Cache>,
    direction: Direction,
    /// Of look-around constraints, which the DFA cannot step over.
    has_markers: bool,
    /// Counts on from one scan to the next, so that many short ones can be cancelled too.
    bytes_until_check: Cell<usize>,
}

impl Automaton {
    pub fn new(hir: &Hir, direction: Direction) -> Result<Self> {
        let config = thompson::Config::new()
            .reverse(direction == Direction::Backward)
            .which_captures(WhichCaptures::None)
            .nfa_size_limit(Some(NFA_BYTES_MAX));
        let nfa = thompson::Compiler::new().configure(config).build_from_hir(hir);
        let config = DFA::config()
            .match_kind(MatchKind::All)
            .unicode_word_boundary(true)
            .skip_cache_capacity_check(true);
        let dfa = DFA::builder().configure(config).build_from_nfa(nfa.map_err(|_| too_complex())?);
        let dfa = dfa.map_err(|_| too_complex())?;
        let cache = RefCell::new(dfa.create_cache());
        let has_markers = hir.properties().explicit_captures_len() > 0;
        Ok(Self { dfa, cache, direction, has_markers, bytes_until_check: Cell::new(0) })
    }

    pub fn memory_bytes(&self) -> usize {
        self.dfa.get_nfa().memory_usage() + self.cache.borrow().memory_usage()
    }

    /// All that [`Automaton::scan`] finds.
    pub fn positions(
        &self,
        subject: &Subject<'_>,
        range: Range<usize>,
        anchored: Anchored,
    ) -> Result<Positions> {
        let mut positions = Positions { start: range.start, words: Vec::new() };
        self.scan(subject, range, anchored, |at| {
            positions.insert(at);
            true
        })?;
        Ok(positions)
    }

    /// Calls `found` with each position, in the order of the scan, until it answers false. An
    /// `anchored` scan only finds matches that touch the side of `range` where it begins.
    ///
    /// # Errors
    /// 57014.
    pub fn scan(
        &self,
        subject: &Subject<'_>,
        range: Range<usize>,
        anchored: Anchored,
        mut found: impl FnMut(usize) -> bool,
    ) -> Result<()> {
        let input = Input::new(subject.text).range(range).anchored(anchored);
        let found = |at| !subject.text.is_char_boundary(at) || found(at);
        // The DFA cannot tell word boundaries beside other characters than ASCII.
        let has_boundaries = self.dfa.get_nfa().look_set_any().contains_word_unicode();
        let is_ascii = || *subject.is_ascii.get_or_init(|| subject.text.is_ascii());
        match self.has_markers || has_boundaries && !is_ascii() {
            true => self.run_nfa(&input, subject, found),
            false => self.run_dfa(&input, subject.facts, found),
        }
    }

    fn run_dfa(
        &self,
        input: &Input<'_>,
        facts: &dyn SessionFacts,
        mut found: impl FnMut(usize) -> bool,
    ) -> Result<()> {
        let gave_up = || SqlError::internal("the automaton of a regular expression gave up");
        let cache = &mut *self.cache.borrow_mut();
        let start = match self.direction {
            Direction::Forward => self.dfa.start_state_forward(cache, input),
            Direction::Backward => self.dfa.start_state_reverse(cache, input),
        };
        let mut state = start.map_err(|_| gave_up())?;
        self.walk(input, facts, |at, byte| {
            // A match shows one byte late, when an anchor at its end has seen what follows.
            let next = match byte {
                Some(byte) => self.dfa.next_state(cache, state, byte),
                None => self.dfa.next_eoi_state(cache, state),
            };
            state = next.map_err(|_| gave_up())?;
            Ok(if state.is_match() { found(at) } else { !state.is_dead() })
        })
    }

    fn run_nfa(
        &self,
        input: &Input<'_>,
        subject: &Subject<'_>,
        mut found: impl FnMut(usize) -> bool,
    ) -> Result<()> {
        let nfa = self.dfa.get_nfa();
        let mut visited_at = vec![usize::MAX; nfa.states().len()];
        let mut pending = vec![match input.get_anchored() {
            Anchored::No => nfa.start_unanchored(),
            _ => nfa.start_anchored(),
        }];
        let mut after_byte: Vec<StateID> = Vec::new();
        self.walk(input, subject.facts, |at, byte| {
            let mut is_match = false;
            while let Some(id) = pending.pop() {
                if std::mem::replace(&mut visited_at[id.as_usize()], at) == at {
                    continue;
                }
                if let Some((number, next)) = marker_at(nfa, nfa.state(id)) {
                    pending.extend(subject.constraints[number].at(at).then_some(next));
                    continue;
                }
                match nfa.state(id) {
                    State::ByteRange { trans } => {
                        after_byte
                            .extend(byte.filter(|b| trans.matches_byte(*b)).map(|_| trans.next));
                    }
                    State::Sparse(all) => after_byte.extend(byte.and_then(|b| all.matches_byte(b))),
                    State::Dense(all) => after_byte.extend(byte.and_then(|b| all.matches_byte(b))),
                    State::Look { look, next } => {
                        let look = match self.direction {
                            Direction::Forward => *look,
                            Direction::Backward => look.reversed(),
                        };
                        if nfa.look_matcher().matches(look, input.haystack(), at) {
                            pending.push(*next);
                        }
                    }
                    State::Union { alternates } => pending.extend(alternates.iter()),
                    State::BinaryUnion { alt1, alt2 } => pending.extend([alt1, alt2]),
                    State::Capture { next, .. } => pending.push(*next),
                    State::Match { .. } => is_match = true,
                    State::Fail => {}
                }
            }
            std::mem::swap(&mut pending, &mut after_byte);
            Ok((!is_match || found(at)) && !pending.is_empty())
        })
    }

    /// Calls `step` with each position, both ends included, and the byte beyond it, until it answers false.
    fn walk(
        &self,
        input: &Input<'_>,
        facts: &dyn SessionFacts,
        mut step: impl FnMut(usize, Option<u8>) -> Result<bool>,
    ) -> Result<()> {
        let (bytes, start, end) = (input.haystack(), input.start(), input.end());
        let mut until_check = self.bytes_until_check.get();
        for distance in 0..end - start + 1 {
            if until_check == 0 {
                facts.check_cancel()?;
                until_check = VISITS_PER_CHECK.div_ceil(self.dfa.get_nfa().states().len());
            }
            until_check -= 1;
            let (at, beyond) = match self.direction {
                Direction::Forward => (start + distance, start + distance),
                Direction::Backward => (end - distance, (end - distance).wrapping_sub(1)),
            };
            if !step(at, bytes.get(beyond).copied())? {
                break;
            }
        }
        self.bytes_until_check.set(until_check);
        Ok(())
    }
}

/// A set of byte positions from `start` on, one bit each.
pub(super) struct Positions {
    start: usize,
    words: Vec<u64>,
}

impl Positions {
    pub fn contains(&self, at: usize) -> bool {
        let bit = at - self.start;
        self.words.get(bit / 64).is_some_and(|word| (word >> (bit % 64)) & 1 == 1)
    }

    pub fn first_from(&self, at: usize) -> Option<usize> {
        let bit = at - self.start;
        let mut index = bit / 64;
        let mut word = self.words.get(index)? & (u64::MAX << (bit % 64));
        while word == 0 {
            index += 1;
            word = *self.words.get(index)?;
        }
        Some(self.start + index * 64 + word.trailing_zeros() as usize)
    }

    fn insert(&mut self, at: usize) {
        let bit = at - self.start;
        if self.words.len() <= bit / 64 {
            self.words.resize(bit / 64 + 1, 0);
        }
        self.words[bit / 64] |= 1 << (bit % 64);
    }
}
