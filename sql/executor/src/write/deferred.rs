//! What a transaction checks at its end, and the foreign keys among that. UNIQUE is in `deferred_unique.rs`.
//!
//! Until then a foreign key keeps nobody from anything: who refers to a parent does not lock it, nor children whoever
//! removes their parent.

use super::children::Children;
use super::parents::{self, Parent};
use super::periods::Coverage;
use super::referential::{parent_key, parent_of, row_with};
use super::triggers::deferred as triggers;
use super::triggers::deferred::DeferredTriggers;
use super::{CHUNK_ROWS, exclusion, violation};
use crate::context::ExecContext;
use crate::outcome::Row;
use crate::relational::{Kept, row_bytes};
use catalog::ConstraintDescriptor;
use catalog::keys::IndexEntry;
use core_domain::{Key, LockMode};
use sql_base::{SqlError, SqlResult};
use syntax::schema::TriggerConstraint;

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;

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
    pub exclusions: exclusion::Unchecked,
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
    pub fn put_off_entry(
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

    pub fn has_entry(&self, waits_at: &Key) -> bool {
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

/// Looks for the parents, by the schema as it is now, and keeps them there.
///
/// # Errors
/// 23503.
pub async fn check(
    ctx: &Arc<ExecContext>,
    (table, constraint): (u32, u32),
    references: Vec<Reference>,
) -> SqlResult<()> {
    let Some(table) = ctx.catalog.table(table) else { return Ok(()) };
    let Some((constraint, key)) =
        table.enforced_foreign_keys().find(|(known, _)| known.oid == constraint)
    else {
        return Ok(());
    };
    let child = ctx.code(table)?;
    if key.has_period {
        return Box::pin(Coverage::new(ctx, &child, constraint, key)?.check(references)).await;
    }
    let parent = parent_of(ctx, key)?;
    let columns = table.ordinals(key.columns.iter().copied());
    let row_of = |values: &Row| row_with(table, &columns, values);
    // Without a key: the parent's type, changed since, cannot hold the value.
    let mut wanted: Vec<(Option<Key>, Reference)> = Vec::with_capacity(references.len());
    for reference in references {
        let row = row_of(&reference.values);
        wanted.push((parent_key(ctx, key, table, &columns, &parent, &row)?, reference));
    }
    wanted.sort_by(|(a, _), (b, _)| a.cmp(b));
    for wanted in wanted.chunks(CHUNK_ROWS) {
        ctx.check_cancel()?;
        let keys: Vec<Key> = wanted.iter().filter_map(|(key, _)| key.clone()).collect();
        let mut there = parents::hold(ctx, &parent, &keys).await?.into_iter();
        for (parent_key, Reference { values, gone, .. }) in wanted {
            if parent_key.is_some() && there.next() == Some(Parent::Held) {
                continue;
            }
            let children = Children::new(&child, &columns, values);
            let found = children.find(ctx).await?;
            // Somebody may be about to delete or move them.
            if !found.is_empty()
                && !children.lock(found, LockMode::KeyShare, 1, ctx).await?.is_empty()
            {
                return Err(gone.clone().unwrap_or_else(|| {
                    let (name, row) = (&constraint.name, row_of(values));
                    violation::no_parent(&child, name, key, &parent.table, &row, &ctx.types)
                }));
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::relational::memory::QUERY_BYTES_DEFAULT;
    use datum::Datum;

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
