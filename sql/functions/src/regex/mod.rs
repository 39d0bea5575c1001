//! PostgreSQL's advanced regular expressions, on the automata of `regex-automata`.
//!
//! Of the matches that start leftmost the longest counts, or the shortest if the pattern's first
//! quantifier is not greedy: `Mr|Mrs` finds "Mrs" in "Mrs Lee". An automaton only tells at which
//! positions a pattern can end, or, run backwards, start. A search is made of such scans:
//!
//! ```text
//! backwards over the whole text    where matches start
//! forwards from the first start    where that match ends
//! parts of the pattern within it   where its groups are (groups.rs)
//! ```
//!
//! Every scan asks the session for a cancel request as it goes. Look-around constraints are found by
//! scans of their own (look_around.rs). Only back references need backtracking (references.rs).
//! <https://www.postgresql.org/docs/15/functions-matching.html#POSIX-MATCHING-RULES>

mod automaton;
mod classes;
mod groups;
mod look_around;
mod references;
mod syntax;
mod tree;

use automaton::{Automaton, Direction, Positions, Subject};
use expr::{Ctype, Invocation, Result};
use look_around::LookAround;
use regex_automata::Anchored;
use regex_syntax::hir::Hir;
use sql_error::{SqlError, sqlstate};
use std::cell::RefCell;
use std::collections::HashMap;
use std::ops::Range;
use std::rc::Rc;
use tree::Node;

/// Patterns that a thread keeps compiled.
const CACHED_PATTERNS_MAX: usize = 32;
/// A thread drops its automata when they take more memory than this.
const CACHED_BYTES_MAX: usize = 32 << 20;

thread_local! {
    static CACHE: RefCell<Vec<Rc<Regex>>> = const { RefCell::new(Vec::new()) };
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Flags {
    pub ignore_case: bool,
    /// `n`, `p`: `.` and negated classes stop at newlines.
    pub newline_dot: bool,
    /// `n`, `w`: `^` and `$` match at newlines.
    pub newline_anchor: bool,
    /// `x`: blanks and comments in the pattern do not count.
    pub expanded: bool,
    /// `q`: the pattern is a plain string.
    pub literal: bool,
    /// `g`, where a function allows it.
    pub global: bool,
    /// `b`, `e`: one of POSIX's older syntaxes.
    pub posix_syntax: Option<char>,
}

impl Flags {
    /// The letters of a flags argument.
    pub fn parse(letters: &str) -> Result<Self> {
        let mut flags = Self::default();
        for letter in letters.chars() {
            flags.add(letter).map_err(|letter| {
                SqlError::invalid_parameter(format!(
                    "invalid regular expression option: \"{letter}\""
                ))
            })?;
        }
        Ok(flags)
    }

    fn add(&mut self, letter: char) -> Result<(), char> {
        match letter {
            'g' => self.global = true,
            'i' => self.ignore_case = true,
            'c' => self.ignore_case = false,
            'n' | 'm' | 's' | 'p' | 'w' => {
                self.newline_dot = matches!(letter, 'n' | 'm' | 'p');
                self.newline_anchor = matches!(letter, 'n' | 'm' | 'w');
            }
            'x' => self.expanded = true,
            't' => self.expanded = false,
            'q' => self.literal = true,
            'b' | 'e' => self.posix_syntax = Some(letter),
            other => return Err(other),
        }
        Ok(())
    }
}

/// The bytes of a match, then of each group; `None` for a group that took no part in it.
pub(crate) type Groups = Vec<Option<Range<usize>>>;

/// A pattern applied to one text.
pub(crate) struct Search<'a> {
    regex: Rc<Regex>,
    subject: Subject<'a>,
    /// The byte at which the next match may start.
    from: usize,
    starts: Option<Positions>,
    /// With back references: the groups of the last match, and how much backtracking is left.
    verified: Groups,
    attempts: usize,
}

impl<'a> Search<'a> {
    /// # Errors
    /// 2201B for a pattern that is invalid or too large, 0A000.
    pub fn new(text: &'a str, pattern: &str, flags: Flags, call: &Invocation<'a>) -> Result<Self> {
        let regex = Regex::cached(pattern, Flags { global: false, ..flags }, call.bound.ctype)?;
        let mut subject = Subject::new(text, call.ctx.facts);
        look_around::evaluate(&regex, &mut subject)?;
        let attempts = references::attempts_allowed(text);
        Ok(Self { regex, subject, from: 0, starts: None, verified: Groups::new(), attempts })
    }

    /// Leaves out matches that start before this byte. Anchors still see the whole text.
    pub fn starting_at(self, from: usize) -> Self {
        Self { from, ..self }
    }

    pub fn group_count(&self) -> usize {
        self.regex.group_count
    }

    pub fn is_match(mut self) -> Result<bool> {
        if self.regex.root.has_references {
            return Ok(self.next_match()?.is_some());
        }
        let mut found = false;
        let automaton = self.regex.whole(&self.regex.root, Direction::Forward)?;
        automaton.scan(&self.subject, 0..self.subject.text.len(), Anchored::No, |_| {
            found = true;
            false
        })?;
        Ok(found)
    }

    /// The bytes of the next match, which does not overlap the one before.
    pub fn next_match(&mut self) -> Result<Option<Range<usize>>> {
        let (root, end_of_text) = (&self.regex.root, self.subject.text.len());
        if self.from > end_of_text {
            return Ok(None);
        }
        let starts = match &mut self.starts {
            Some(starts) => starts,
            unknown => {
                let backward = self.regex.whole(root, Direction::Backward)?;
                let rest = self.from..end_of_text;
                unknown.insert(backward.positions(&self.subject, rest, Anchored::No)?)
            }
        };
        while let Some(start) = starts.first_from(self.from) {
            self.from = start + 1;
            let mut end = start;
            if root.has_references {
                let found =
                    references::match_at(&self.regex, &self.subject, start, &mut self.attempts)?;
                let Some(groups) = found else { continue };
                end = groups[0].as_ref().map_or(start, |whole| whole.end);
                self.verified = groups;
            } else {
                let forward = self.regex.whole(root, Direction::Forward)?;
                forward.scan(&self.subject, start..end_of_text, Anchored::Yes, |at| {
                    end = at;
                    !root.prefers_shortest()
                })?;
            }
            self.from = self.from.max(end);
            return Ok(Some(start..end));
        }
        Ok(None)
    }

    /// Of the match that was `found` last.
    pub fn groups(&self, found: Range<usize>) -> Result<Groups> {
        if self.regex.root.has_references {
            return Ok(self.verified.clone());
        }
        let mut groups = vec![None; self.regex.group_count + 1];
        groups[0] = Some(found.clone());
        groups::divide(&self.regex, &self.subject, &self.regex.root, found, &mut groups)?;
        Ok(groups)
    }
}

struct Regex {
    pattern: String,
    flags: Flags,
    ctype: Ctype,
    root: Node,
    group_count: usize,
    look_arounds: Vec<LookAround>,
    /// Built when they are first needed; by the address of their node.
    automata: RefCell<HashMap<(*const Node, Piece, Direction), Rc<Automaton>>>,
}

/// What of a node an automaton matches.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum Piece {
    Whole,
    /// The parts of a sequence from this one on.
    PartsFrom(usize),
    /// So many repetitions of the node, at least and at most.
    Repeated(u32, Option<u32>),
}

impl Regex {
    fn cached(pattern: &str, flags: Flags, ctype: Ctype) -> Result<Rc<Self>> {
        CACHE.with_borrow_mut(|cache| {
            let is_it =
                |r: &&Rc<Self>| r.pattern == pattern && r.flags == flags && r.ctype == ctype;
            if let Some(regex) = cache.iter().rev().find(is_it) {
                return Ok(regex.clone());
            }
            let syntax::Parsed { root, group_count, look_arounds } =
                syntax::parse(pattern, flags, ctype)?;
            let (pattern, automata) = (pattern.to_owned(), RefCell::default());
            let regex =
                Rc::new(Self { pattern, flags, ctype, root, group_count, look_arounds, automata });
            if cache.len() == CACHED_PATTERNS_MAX {
                cache.remove(0);
            }
            cache.push(regex.clone());
            Ok(regex)
        })
    }

    fn whole(&self, node: &Node, direction: Direction) -> Result<Rc<Automaton>> {
        self.automaton(node, Piece::Whole, direction, || node.hir())
    }

    fn automaton(
        &self,
        node: &Node,
        piece: Piece,
        direction: Direction,
        hir: impl FnOnce() -> Hir,
    ) -> Result<Rc<Automaton>> {
        let key = (std::ptr::from_ref(node), piece, direction);
        if let Some(automaton) = self.automata.borrow().get(&key) {
            return Ok(automaton.clone());
        }
        CACHE.with_borrow_mut(|cache| {
            if cache.iter().map(|regex| regex.memory_bytes()).sum::<usize>() > CACHED_BYTES_MAX {
                cache.retain(|regex| std::ptr::eq(&**regex, self));
                self.automata.borrow_mut().clear();
            }
        });
        metering::reserve(metering::ALLOWANCE * node.memory_bytes);
        let automaton = Rc::new(Automaton::new(&hir(), direction)?);
        self.automata.borrow_mut().insert(key, automaton.clone());
        Ok(automaton)
    }

    fn memory_bytes(&self) -> usize {
        let automata = self.automata.borrow();
        let constraints = self.look_arounds.iter().map(|around| around.pattern.memory_bytes);
        self.root.memory_bytes
            + constraints.sum::<usize>()
            + automata.values().map(|a| a.memory_bytes()).sum::<usize>()
    }
}

fn invalid(reason: &str) -> SqlError {
    SqlError::new(
        sqlstate::INVALID_REGULAR_EXPRESSION,
        format!("invalid regular expression: {reason}"),
    )
}

fn too_complex() -> SqlError {
    invalid("regular expression is too complex")
}
