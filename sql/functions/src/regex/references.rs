//! Matches a pattern that has back references.
//!
//! The automata take a back reference for any text that its group could match, so they only name
//! candidates. Each candidate is divided among the nodes as in `groups.rs`, but a cut is taken back
//! if a reference does not repeat its group. `(a+)b\1` over "aaba" from 0: the automaton ends at 4,
//! the group gets "aa", the reference "a" differs, and the search goes on from 1.
//!
//! As in PostgreSQL, a part keeps the first division that fits it, and each repetition of a node
//! begins with the groups in it unset.

use super::automaton::{Direction, Subject};
use super::tree::{Kind, Node, concatenated};
use super::{Groups, Piece, Regex, groups, too_complex};
use expr::Result;
use regex_automata::Anchored;
use std::collections::HashSet;
use std::ops::Range;

/// Divisions that one search may try, and how many more for each byte of its text.
const ATTEMPTS_MAX: usize = 5_000_000;
const ATTEMPTS_PER_BYTE: usize = 100;
const ATTEMPTS_PER_CANCEL_CHECK: usize = 256;

pub(super) fn attempts_allowed(text: &str) -> usize {
    ATTEMPTS_MAX.saturating_add(text.len().saturating_mul(ATTEMPTS_PER_BYTE))
}

/// The groups of the match that starts at `start`, if there is one. The first is the match itself.
///
/// # Errors
/// 2201B when no `attempts` are left, 57014.
pub(super) fn match_at(
    regex: &Regex,
    subject: &Subject<'_>,
    start: usize,
    attempts: &mut usize,
) -> Result<Option<Groups>> {
    let groups = vec![None; regex.group_count + 1];
    let mut verifier = Verifier { regex, subject, groups, attempts };
    let mut ends = verifier.ends(&regex.root, start..subject.text.len())?;
    while let Some(end) = ends.pop() {
        if verifier.verify(&regex.root, start..end)? {
            verifier.groups[0] = Some(start..end);
            return Ok(Some(verifier.groups));
        }
    }
    Ok(None)
}

struct Verifier<'a> {
    regex: &'a Regex,
    subject: &'a Subject<'a>,
    groups: Groups,
    attempts: &'a mut usize,
}

impl Verifier<'_> {
    /// Whether `node`, whose automaton accepts `range`, really matches it. If so, its groups are set.
    fn verify(&mut self, node: &Node, range: Range<usize>) -> Result<bool> {
        self.spend(1)?;
        self.unset(node);
        if !node.has_references {
            groups::divide(self.regex, self.subject, node, range, &mut self.groups)?;
            return Ok(true);
        }
        let matches = match &node.kind {
            Kind::Leaf(_) => true,
            Kind::Reference { number, ignore_case, .. } => {
                self.repeats_group(*number, *ignore_case, range)
            }
            Kind::Group(number, child) => {
                let matches = self.verify(child, range.clone())?;
                self.groups[*number] = Some(range);
                matches
            }
            Kind::Alternatives(branches) => self.verify_any(branches, &range)?,
            Kind::Sequence(parts) => self.verify_sequence(node, parts, &range)?,
            Kind::Repeat { min, max, child } => self.verify_repeat(child, *min, *max, &range)?,
        };
        if !matches {
            self.unset(node);
        }
        Ok(matches)
    }

    fn verify_any(&mut self, branches: &[Node], range: &Range<usize>) -> Result<bool> {
        for branch in branches {
            if self.ends(branch, range.clone())?.contains(&range.end)
                && self.verify(branch, range.clone())?
            {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn verify_sequence(&mut self, node: &Node, parts: &[Node], all: &Range<usize>) -> Result<bool> {
        // For each part so far: where it starts, and the ends that are still to be tried.
        let mut tried = vec![(all.start, self.cuts(node, parts, 0, all.clone())?)];
        while let Some((start, ends)) = tried.last_mut() {
            let (start, Some(end)) = (*start, ends.pop()) else {
                tried.pop();
                continue;
            };
            if !self.verify(&parts[tried.len() - 1], start..end)? {
                continue;
            }
            if tried.len() == parts.len() {
                return Ok(true);
            }
            tried.push((end, self.cuts(node, parts, tried.len(), end..all.end)?));
        }
        Ok(false)
    }

    /// Where part `index` may end so that the parts after it may fill the rest of `range`.
    fn cuts(
        &mut self,
        node: &Node,
        parts: &[Node],
        index: usize,
        range: Range<usize>,
    ) -> Result<Vec<usize>> {
        let rest = &parts[index + 1..];
        if rest.is_empty() {
            return Ok(vec![range.end]);
        }
        let mut ends = self.ends(&parts[index], range.clone())?;
        let piece = Piece::PartsFrom(index + 1);
        let right =
            self.regex.automaton(node, piece, Direction::Backward, || concatenated(rest))?;
        let starts = right.positions(self.subject, range, Anchored::Yes)?;
        ends.retain(|end| starts.contains(*end));
        Ok(ends)
    }

    fn verify_repeat(
        &mut self,
        child: &Node,
        min: u32,
        max: Option<u32>,
        all: &Range<usize>,
    ) -> Result<bool> {
        if let Kind::Reference { number, .. } = child.kind
            && self.groups[number].is_none()
        {
            return Ok(false);
        }
        if all.is_empty() {
            // One empty repetition sets the groups in it, so it is preferred to none.
            let is_wanted = min > 0 || !child.prefers_shortest();
            let repeats_once = is_wanted
                && !self.ends(child, all.clone())?.is_empty()
                && self.verify(child, all.clone())?;
            return Ok(repeats_once || min == 0);
        }
        let (min, max) = (min as usize, max.map(|max| max as usize));
        // Without an upper bound, all counts from `min` on have the same future.
        let mut reached = HashSet::new();
        let mut tried = vec![(all.start, self.ends(child, all.clone())?)];
        while let Some((start, ends)) = tried.last_mut() {
            let (start, Some(end)) = (*start, ends.pop()) else {
                tried.pop();
                continue;
            };
            let count = tried.len();
            let state = (end, if max.is_some() { count } else { count.min(min) });
            let is_needless = end == start && count > min || reached.contains(&state);
            if is_needless || !self.verify(child, start..end)? {
                continue;
            }
            if end == all.end && count >= min {
                return Ok(true);
            }
            reached.insert(state);
            if max.is_none_or(|max| count < max) {
                tried.push((end, self.ends(child, end..all.end)?));
            }
        }
        Ok(false)
    }

    /// Where `node` may end if it starts with `range`; the end that it prefers comes last.
    fn ends(&mut self, node: &Node, range: Range<usize>) -> Result<Vec<usize>> {
        let mut ends = Vec::new();
        let forward = self.regex.whole(node, Direction::Forward)?;
        forward.scan(self.subject, range, Anchored::Yes, |at| {
            ends.push(at);
            true
        })?;
        // The lists of all repetitions are kept at once, so the limit bounds their memory, too.
        self.spend(ends.len() / 8)?;
        if node.prefers_shortest() {
            ends.reverse();
        }
        Ok(ends)
    }

    fn repeats_group(&self, number: usize, ignore_case: bool, range: Range<usize>) -> bool {
        let Some(group) = self.groups[number].clone() else { return false };
        let (group, text) = (&self.subject.text[group], &self.subject.text[range]);
        let lower = |c| self.regex.ctype.lower(c);
        group == text || ignore_case && group.chars().map(lower).eq(text.chars().map(lower))
    }

    fn unset(&mut self, node: &Node) {
        if let Kind::Group(number, _) = node.kind {
            self.groups[number] = None;
        }
        node.kind.children().iter().filter(|child| child.has_groups).for_each(|c| self.unset(c));
    }

    fn spend(&mut self, attempts: usize) -> Result<()> {
        *self.attempts = self.attempts.checked_sub(attempts).ok_or_else(|| {
            too_complex().with_detail("Its back references need too much backtracking.")
        })?;
        match self.attempts.is_multiple_of(ATTEMPTS_PER_CANCEL_CHECK) {
            true => self.subject.facts.check_cancel(),
            false => Ok(()),
        }
    }
}
