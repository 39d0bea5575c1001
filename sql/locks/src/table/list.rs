//! The table locks of one transaction, in the order of acquisition.
//!
//! Most transactions hold a few, which a search of the list finds fastest. One that creates many tables or uses many
//! partitions holds thousands, so the locks after the first few are also kept in a set.

use crate::prepared::TableLock;
use core_domain::hash::HashSet;
use std::ops::Deref;

const SEARCHED_MAX: usize = 16;

#[derive(Default)]
pub(super) struct LockList {
    all: Vec<TableLock>,
    /// Those from position [`SEARCHED_MAX`] on.
    later: HashSet<TableLock>,
}

impl LockList {
    pub fn contains(&self, lock: &TableLock) -> bool {
        self.all[..self.all.len().min(SEARCHED_MAX)].contains(lock) || self.later.contains(lock)
    }

    /// The list must not have `lock` yet.
    pub fn push(&mut self, lock: TableLock) {
        if self.all.len() >= SEARCHED_MAX {
            self.later.insert(lock);
        }
        self.all.push(lock);
    }

    /// Removes the locks from position `mark` on.
    pub fn drain_from(&mut self, mark: usize) -> impl Iterator<Item = TableLock> {
        for lock in self.all.iter().skip(mark.max(SEARCHED_MAX)) {
            self.later.remove(lock);
        }
        self.all.drain(mark..)
    }
}

impl Deref for LockList {
    type Target = [TableLock];

    fn deref(&self) -> &[TableLock] {
        &self.all
    }
}
