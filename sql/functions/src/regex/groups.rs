//! Where the groups of a match are.
//!
//! The text of a node is divided among its children, from the root down. `(a|ab)(c|bcd)` over "abcd":
//! the first part can end after "a" or "ab", the second can only start after "a", so that is the cut.
//! Where several cuts are possible, the left side gets the length that it prefers.

use super::automaton::{Automaton, Direction, Positions, Subject};
use super::tree::{Kind, Node, concatenated};
use super::{Groups, Piece, Regex};
use expr::Result;
use regex_automata::Anchored;
use sql_error::SqlError;
use std::ops::Range;
use std::rc::Rc;

/// Sets the groups within `node`, which has no back references and matches exactly `range`.
pub(super) fn divide(
    regex: &Regex,
    subject: &Subject<'_>,
    node: &Node,
    range: Range<usize>,
    groups: &mut Groups,
) -> Result<()> {
    Divider { regex, subject, groups }.divide(node, range)
}

struct Divider<'a> {
    regex: &'a Regex,
    subject: &'a Subject<'a>,
    groups: &'a mut Groups,
}

impl Divider<'_> {
    /// `node` is known to match exactly `range`.
    fn divide(&mut self, node: &Node, range: Range<usize>) -> Result<()> {
        if !node.has_groups {
            return Ok(());
        }
        match &node.kind {
            Kind::Leaf(_) | Kind::Reference { .. } => Ok(()),
            Kind::Group(number, child) => {
                self.groups[*number] = Some(range.clone());
                self.divide(child, range)
            }
            Kind::Sequence(parts) => self.divide_sequence(node, parts, range),
            Kind::Alternatives(branches) => {
                for branch in branches {
                    if self.matches(branch, &range)? {
                        return self.divide(branch, range);
                    }
                }
                Err(no_cut())
            }
            // The groups are those of the last repetition.
            Kind::Repeat { min: 0, max, child } => {
                match self.last_repetition(child, *max, range)? {
                    Some(last) => self.divide(child, last),
                    None => Ok(()),
                }
            }
            Kind::Repeat { min, max, child } => {
                let before =
                    self.repeated(child, min - 1, max.map(|n| n - 1), Direction::Forward)?;
                let last = || self.regex.whole(child, Direction::Backward);
                let cut = self.cut(&before, last, node.prefers_shortest(), &range)?;
                self.divide(child, cut..range.end)
            }
        }
    }

    fn divide_sequence(&mut self, node: &Node, parts: &[Node], range: Range<usize>) -> Result<()> {
        let needed = parts.iter().rposition(|part| part.has_groups).map_or(0, |last| last + 1);
        let mut start = range.start;
        for (index, part) in parts[..needed].iter().enumerate() {
            let end = match &parts[index + 1..] {
                [] => range.end,
                rest => {
                    let left = self.regex.whole(part, Direction::Forward)?;
                    let right = || {
                        let piece = Piece::PartsFrom(index + 1);
                        self.regex
                            .automaton(node, piece, Direction::Backward, || concatenated(rest))
                    };
                    self.cut(&left, right, part.prefers_shortest(), &(start..range.end))?
                }
            };
            self.divide(part, start..end)?;
            start = end;
        }
        Ok(())
    }

    /// Where `left` ends and `right`, a backward automaton, starts.
    fn cut(
        &self,
        left: &Automaton,
        right: impl FnOnce() -> Result<Rc<Automaton>>,
        shortest: bool,
        range: &Range<usize>,
    ) -> Result<usize> {
        let ends = left.positions(self.subject, range.clone(), Anchored::Yes)?;
        let first = ends.first_from(range.start).ok_or_else(no_cut)?;
        if ends.first_from(first + 1).is_none() {
            return Ok(first);
        }
        let mut cut = None;
        right()?.scan(self.subject, first..range.end, Anchored::Yes, |at| {
            if ends.contains(at) {
                cut = Some(at);
            }
            shortest || cut.is_none()
        })?;
        cut.ok_or_else(no_cut)
    }

    /// Of up to `max` repetitions, each as long or short as `child` prefers; `None` if there is none.
    fn last_repetition(
        &self,
        child: &Node,
        mut max: Option<u32>,
        mut range: Range<usize>,
    ) -> Result<Option<Range<usize>>> {
        if range.is_empty() {
            let repeats_once = !child.prefers_shortest() && self.matches(child, &range)?;
            return Ok(repeats_once.then_some(range));
        }
        let forward = self.regex.whole(child, Direction::Forward)?;
        let mut rest_starts: Option<Positions> = None;
        while max != Some(1) {
            max = max.map(|n| n - 1);
            let starts = match rest_starts.take() {
                Some(starts) if max.is_none() => starts,
                _ => {
                    let rest = self.repeated(child, 0, max, Direction::Backward)?;
                    rest.positions(self.subject, range.clone(), Anchored::Yes)?
                }
            };
            let mut cut = None;
            forward.scan(self.subject, range.clone(), Anchored::Yes, |at| {
                if at > range.start && starts.contains(at) {
                    cut = Some(at);
                }
                cut.is_none() || !child.prefers_shortest()
            })?;
            match cut.ok_or_else(no_cut)? {
                cut if cut == range.end => break,
                cut => range.start = cut,
            }
            rest_starts = Some(starts);
        }
        Ok(Some(range))
    }

    fn matches(&self, node: &Node, range: &Range<usize>) -> Result<bool> {
        let forward = self.regex.whole(node, Direction::Forward)?;
        Ok(forward.positions(self.subject, range.clone(), Anchored::Yes)?.contains(range.end))
    }

    fn repeated(
        &self,
        node: &Node,
        min: u32,
        max: Option<u32>,
        direction: Direction,
    ) -> Result<Rc<Automaton>> {
        self.regex.automaton(node, Piece::Repeated(min, max), direction, || node.repeated(min, max))
    }
}

fn no_cut() -> SqlError {
    SqlError::internal("a match of a regular expression cannot be divided among its parts")
}
