//! Which rows of an UPDATE that assigns unique columns get other values there. Who writes a key as it was, as ORMs do,
//! is in nobody's way who refers to it.
//!
//! ```text
//! UPDATE t SET u = lower(u)      'a' ─▶ FOR NO KEY UPDATE      'B' ─▶ FOR UPDATE
//! ```
//!
//! The assignments are tried out on the rows that are found, before these are locked. Each change of the mode begins a
//! chunk, so a statement with many of these, or of over [`CHUNK_ROWS`] rows, has one mode for all.

use super::CHUNK_ROWS;
use super::referential::is_same;
use crate::table_code::TableCode;
use core_domain::hash::HashSet;
use core_domain::{Key, LockMode};
use datum::Datum;
use expr::{EvalContext, Expr};

const MODE_CHANGES_MAX: usize = 16;

pub(super) struct KeyChanges<'p> {
    /// To unique columns.
    assignments: Vec<&'p (usize, Expr)>,
    /// They change these rows, of the first chunk.
    changed: HashSet<Key>,
    /// From one row to the next, beginning with the weaker one.
    mode_changes: usize,
    tried: usize,
}

impl<'p> KeyChanges<'p> {
    /// `None`: `set` assigns no unique column, or cannot be tried out.
    pub fn of(set: &'p [(usize, Expr)], code: &TableCode) -> Option<Self> {
        let keys = code.table.key_ordinals();
        let assignments: Vec<_> =
            set.iter().filter(|(ordinal, _)| keys.contains(ordinal)).collect();
        let can_try = !assignments.is_empty()
            && !assignments.iter().any(|(_, e)| e.is_volatile() || e.calls_routine());
        can_try.then(|| Self {
            assignments,
            changed: HashSet::default(),
            mode_changes: 0,
            tried: 0,
        })
    }

    /// What [`try_on`](Self::try_on) looks at.
    pub fn columns(&self) -> impl Iterator<Item = usize> {
        self.assignments
            .iter()
            .flat_map(|(ordinal, expr)| [expr.columns(), vec![*ordinal]].concat())
    }

    /// `row`: as SET sees it.
    pub fn try_on(&mut self, key: &Key, row: &[Datum], code: &TableCode, eval: &EvalContext<'_>) {
        let changes = self.assignments.iter().any(|(ordinal, expr)| {
            let ty = &code.table.columns[*ordinal].ty.ty;
            !expr.eval(row, eval).is_ok_and(|new| is_same(ty, &row[*ordinal], &new))
        });
        self.mode_changes += usize::from(changes == self.mode_changes.is_multiple_of(2));
        self.tried += 1;
        if changes && self.tried <= CHUNK_ROWS {
            self.changed.insert(key.clone());
        }
    }

    /// When all rows have been tried.
    pub fn mode(&self, key: &Key) -> LockMode {
        let mode_changes_max = if self.tried > CHUNK_ROWS { 0 } else { MODE_CHANGES_MAX };
        match self.mode_changes > mode_changes_max || self.changed.contains(key) {
            true => LockMode::Exclusive,
            false => LockMode::NoKeyExclusive,
        }
    }
}
