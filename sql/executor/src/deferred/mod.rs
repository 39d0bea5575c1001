//! The constraint checks and triggers that a transaction has put off until COMMIT or SET CONSTRAINTS.
//!
//! This is only the record of them, which follows savepoints. [`write`](crate::write) runs them.

mod exclusions;
mod triggers;

pub(crate) use exclusions::Unchecked;
pub(crate) use triggers::{DeferredEvent, Event};

use catalog::ConstraintDescriptor;
use catalog::keys::IndexEntry;
use core_domain::Key;
use sql_base::Row;
use sql_base::memory::{Kept, row_bytes};
use sql_error::{SqlError, SqlResult};
use std::collections::{BTreeMap, HashMap, HashSet};
use syntax::schema::TriggerConstraint;
use triggers::DeferredTriggers;

/// What SET CONSTRAINTS has said in a transaction: of all, and of some since.
#[derive(Clone, Default)]
pub struct Timing {
    all: Option<bool>,
    some: HashMap<u32, bool>,
}

/// Rows that refer to a parent, which has to be there in the end.
#[derive(Clone)]
pub struct Reference {
    /// The rows' table.
    pub table: u32,
    /// What they have in the constraint's columns.
    pub values: Row,
    /// What to say if the parent is gone; `None`: that there is none.
    pub gone: Option<SqlError>,
}

/// What a transaction has put off.
#[derive(Default)]
pub struct Deferred {
    pub timing: Timing,
    pub triggers: DeferredTriggers,
    pub exclusions: Unchecked,
    /// With the constraint and the parent's key, each once.
    references: Vec<((u32, Key), Reference)>,
    known: HashSet<(u32, Key)>,
    /// Entries of unique indexes: their table and constraint, the key at which each waits, and the
    /// entry. One may have been removed or moved since.
    entries: Vec<((u32, u32), Key, IndexEntry)>,
    waiting_keys: HashSet<Key>,
    kept: Kept,
}

/// What is put off at a savepoint.
pub struct Mark {
    timing: Timing,
    references: usize,
    entries: usize,
    triggers: triggers::Mark,
}

impl Timing {
    /// `None`: all constraints.
    pub fn set(&mut self, constraints: Option<&[u32]>, deferred: bool) {
        match constraints {
            Some(some) => self.some.extend(some.iter().map(|constraint| (*constraint, deferred))),
            None => *self = Self { all: Some(deferred), some: HashMap::new() },
        }
    }

    pub fn defers(&self, constraint: &ConstraintDescriptor) -> bool {
        constraint.deferrable && self.said(constraint.oid).unwrap_or(constraint.initially_deferred)
    }

    pub fn defers_trigger(&self, constraint: &TriggerConstraint) -> bool {
        constraint.deferrable && self.said(constraint.oid).unwrap_or(constraint.initially_deferred)
    }

    fn said(&self, constraint: u32) -> Option<bool> {
        self.some.get(&constraint).copied().or(self.all)
    }
}

impl Deferred {
    /// Of several references to one parent, the first tells what is wrong.
    ///
    /// # Errors
    /// 53200.
    pub fn put_off(&mut self, constraint: u32, parent: Key, reference: Reference) -> SqlResult<()> {
        let of = (constraint, parent);
        if self.known.contains(&of) {
            return Ok(());
        }
        // Before it counts as known: after a return to a savepoint it may be put off again.
        self.kept.bytes(of.1.len() + row_bytes(&reference.values))?;
        self.known.insert(of.clone());
        self.references.push((of, reference));
        Ok(())
    }

    /// # Errors
    /// 53200.
    pub(crate) fn put_off_entry(
        &mut self,
        of: (u32, u32),
        waits_at: Key,
        entry: IndexEntry,
    ) -> SqlResult<()> {
        if !self.has_entry(&waits_at) {
            self.kept.bytes(2 * (size_of::<IndexEntry>() + waits_at.len()))?;
            self.waiting_keys.insert(waits_at.clone());
            self.entries.push((of, waits_at, entry));
        }
        Ok(())
    }

    pub(crate) fn has_entry(&self, waits_at: &Key) -> bool {
        self.waiting_keys.contains(waits_at)
    }

    /// As [`Deferred::of`], for UNIQUE constraints and by table.
    pub fn entries_of(&self, constraints: Option<&[u32]>) -> BTreeMap<u32, Vec<IndexEntry>> {
        let mut found: BTreeMap<_, Vec<IndexEntry>> = BTreeMap::new();
        for ((table, constraint), _, entry) in &self.entries {
            if constraints.is_none_or(|some| some.contains(constraint)) {
                found.entry(*table).or_default().push(entry.clone());
            }
        }
        found
    }

    pub fn mark(&self) -> Mark {
        Mark {
            timing: self.timing.clone(),
            references: self.references.len(),
            entries: self.entries.len(),
            triggers: self.triggers.mark(),
        }
    }

    pub fn rollback_to(&mut self, mark: &Mark) {
        self.timing.clone_from(&mark.timing);
        self.triggers.rollback_to(&mark.triggers);
        for (undone, _) in self.references.drain(mark.references..) {
            self.known.remove(&undone);
        }
        for (_, undone, _) in self.entries.drain(mark.entries..) {
            self.waiting_keys.remove(&undone);
        }
    }

    pub fn is_empty(&self) -> bool {
        self.references.is_empty()
            && self.entries.is_empty()
            && self.triggers.is_empty()
            && self.exclusions.is_empty()
    }

    /// Whether deferred triggers hold rows of `table`, whose definition must then stay as it is.
    pub fn has_trigger_events(&self, table: u32) -> bool {
        self.triggers.has_events_of(table)
    }

    /// What was put off of `constraints` (`None`: of all), by the children's table and the constraint. It stays: what
    /// is right by now may be taken back with a savepoint.
    pub fn of(&self, constraints: Option<&[u32]>) -> BTreeMap<(u32, u32), Vec<Reference>> {
        let mut found: BTreeMap<_, Vec<Reference>> = BTreeMap::new();
        for ((constraint, _), reference) in &self.references {
            if constraints.is_none_or(|some| some.contains(constraint)) {
                let of_one = found.entry((reference.table, *constraint)).or_default();
                of_one.push(reference.clone());
            }
        }
        found
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use datum::Datum;
    use sql_base::memory::QUERY_BYTES_DEFAULT;

    #[test]
    fn what_memory_has_refused_can_be_put_off_after_a_return_to_a_savepoint() {
        let others = Kept::new();
        others.bytes(QUERY_BYTES_DEFAULT).unwrap();
        let mut deferred = Deferred::default();
        let put_off = |deferred: &mut Deferred| {
            let values = vec![Datum::text("v".repeat(10_000))];
            deferred.put_off(1, Key::from(&b"p"[..]), Reference { table: 2, values, gone: None })
        };
        let savepoint = deferred.mark();
        assert_eq!(put_off(&mut deferred).unwrap_err().sqlstate, "53200");
        deferred.rollback_to(&savepoint);
        drop(others);
        put_off(&mut deferred).unwrap();
        assert_eq!(deferred.of(None).len(), 1);
    }
}
