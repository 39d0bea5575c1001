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
//! Every scan asks the session for a cancel request as it goes. Back references and look-around
//! need more than a finite automaton and answer 0A000.
//! <https://www.postgresql.org/docs/15/functions-matching.html#POSIX-MATCHING-RULES>

mod automaton;
mod classes;
mod groups;
mod syntax;
mod tree;

use crate::ctype::Ctype;
use crate::error::{ExprError, Result};
use crate::registry::Invocation;
use automaton::{Automaton, Direction, Positions, Subject};
use regex_automata::Anchored;
use regex_syntax::hir::Hir;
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
                ExprError::invalid_parameter(format!(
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

/// A pattern applied to one text.
pub(crate) struct Search<'a> {
    regex: Rc<Regex>,
    subject: Subject<'a>,
    /// The byte at which the next match may start.
    from: usize,
    starts: Option<Positions>,
}

impl<'a> Search<'a> {
    /// # Errors
    /// 2201B for a pattern that is invalid or too large, 0A000.
    pub fn new(text: &'a str, pattern: &str, flags: Flags, call: &Invocation<'a>) -> Result<Self> {
        let regex = Regex::cached(pattern, Flags { global: false, ..flags }, call.bound.ctype)?;
        Ok(Self { regex, subject: Subject::new(text, call.ctx.facts), from: 0, starts: None })
    }

    /// Leaves out matches that start before this byte. Anchors still see the whole text.
    pub fn starting_at(self, from: usize) -> Self {
        Self { from, ..self }
    }

    pub fn group_count(&self) -> usize {
        self.regex.group_count
    }

    pub fn is_match(&self) -> Result<bool> {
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
        let Some(start) = starts.first_from(self.from) else { return Ok(None) };
        let mut end = start;
        let forward = self.regex.whole(root, Direction::Forward)?;
        forward.scan(&self.subject, start..end_of_text, Anchored::Yes, |at| {
            end = at;
            !root.prefers_shortest()
        })?;
        self.from = if end == start { end + 1 } else { end };
        Ok(Some(start..end))
    }

    /// The match itself, then each group; `None` for a group that took no part in it.
    pub fn groups(&self, found: Range<usize>) -> Result<Vec<Option<Range<usize>>>> {
        groups::locate(&self.regex, &self.subject, found)
    }
}

struct Regex {
    pattern: String,
    flags: Flags,
    ctype: Ctype,
    root: Node,
    group_count: usize,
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
            let (root, group_count) = syntax::parse(pattern, flags, ctype)?;
            let (pattern, automata) = (pattern.to_owned(), RefCell::default());
            let regex = Rc::new(Self { pattern, flags, ctype, root, group_count, automata });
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
        let automaton = Rc::new(Automaton::new(&hir(), direction)?);
        self.automata.borrow_mut().insert(key, automaton.clone());
        Ok(automaton)
    }

    fn memory_bytes(&self) -> usize {
        let automata = self.automata.borrow();
        self.root.memory_bytes + automata.values().map(|a| a.memory_bytes()).sum::<usize>()
    }
}

fn invalid(reason: &str) -> ExprError {
    ExprError::new("2201B", format!("invalid regular expression: {reason}"))
}

fn too_complex() -> ExprError {
    invalid("regular expression is too complex")
}
