//! Checks the existing rows of a table against a foreign key, and then the rows that writers change until they enforce it.
//!
//! A changed child or a removed parent makes a key *suspect*. Changes arrive in any order, so a suspect whose parent is missing
//! stays until all changes up to one timestamp have arrived. It is a violation if a child still refers to it then.

use super::CHUNK_ROWS;
use super::children::Children;
use super::periods::Coverage;
use super::referential::{counterpart, no_parent, parent_key, parent_of, parents_wanted, same};
use super::writer::Writer;
use crate::execution::ExecContext;
use crate::pages::Pages;
use crate::table_code::TableCode;
use catalog::{ConstraintDescriptor, ForeignKey, TableDescriptor};
use core_domain::hash::{HashMap, HashSet};
use core_domain::{Key, ReadAt};
use datum::Datum;
use expr::Needs;
use parking_lot::Mutex;
use sql_base::Row;
use sql_base::memory::{Kept, row_bytes};
use sql_error::SqlResult;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Parents that are remembered: some ten megabytes.
const PARENTS_MET_MAX: usize = 100_000;

pub struct NewForeignKey {
    child: Arc<TableCode>,
    constraint: ConstraintDescriptor,
    key: ForeignKey,
    columns: Vec<usize>,
    parent: Arc<TableCode>,
    met: Mutex<MetParents>,
}

/// The parents that children have been seen to refer to.
#[derive(Default)]
struct MetParents {
    keys: HashSet<Key>,
    has_forgotten: bool,
    kept: Kept,
}

/// The keys of parents, each with the values that its children have.
#[derive(Default)]
pub struct Suspects {
    unchecked: BTreeMap<Key, Row>,
    missing: BTreeMap<Key, Row>,
    kept: Kept,
}

impl NewForeignKey {
    /// # Errors
    /// Only internal ones.
    pub fn new(
        child: Arc<TableCode>,
        constraint: &ConstraintDescriptor,
        key: &ForeignKey,
        ctx: &ExecContext,
    ) -> SqlResult<Self> {
        let (columns, parent) =
            (child.table.ordinals(key.columns.iter().copied()), parent_of(ctx, key)?);
        let (constraint, key) = (constraint.clone(), key.clone());
        Ok(Self { child, constraint, key, columns, parent, met: Mutex::default() })
    }

    pub fn child(&self) -> &Arc<TableCode> {
        &self.child
    }

    pub fn child_columns(&self) -> &[usize] {
        &self.columns
    }

    /// The referenced table, which may be partitioned.
    pub fn parent(&self) -> &TableDescriptor {
        &self.parent.table
    }

    /// The referenced columns in `leaf`, which is the parent or one of its partitions.
    pub fn parent_columns(&self, leaf: &TableDescriptor) -> Vec<usize> {
        let (parent, referenced) = (self.parent(), self.key.referenced_columns.iter().copied());
        let in_leaf = parent.ordinals_in(leaf);
        parent.ordinals(referenced).into_iter().map(|at| in_leaf[at]).collect()
    }

    /// Whether all children had their parents at one moment. Call it first, and once.
    ///
    /// # Errors
    /// 23503.
    pub async fn check_all(&self, ctx: &Arc<ExecContext>) -> SqlResult<()> {
        let (child, columns, now) = (&self.child, &self.columns, ctx.read_at_now().await?);
        let mut pages = Pages::of_columns(child, columns, now, ctx)?;
        // The rows are allocated once, for the longest page.
        let mut rows = Vec::<Row>::new();
        let needs = || Needs::columns(columns.iter().copied());
        while let Some(mut hits) = pages.next().await? {
            ctx.note_work(hits.left(), hits.bytes()).await?;
            while hits.prepare(child, None, ctx.values_at(now), needs).await? {
                let mut count = 0;
                while let Some(hit) = hits.take(child)? {
                    if count == rows.len() {
                        rows.push(vec![Datum::Null; child.width()]);
                    }
                    hit.decode(columns, &mut rows[count])?;
                    count += 1;
                }
                self.check_children(&rows[..count], now, ctx).await?;
            }
        }
        Ok(())
    }

    async fn check_children(
        &self,
        rows: &[Row],
        read_at: ReadAt,
        ctx: &Arc<ExecContext>,
    ) -> SqlResult<()> {
        let Self { child, constraint, key, parent, .. } = self;
        if key.has_period {
            let coverage = Coverage::new(ctx, child, constraint, key)?;
            return Box::pin(coverage.check_rows(rows, None)).await;
        }
        let writer = Writer::new(ctx, child.clone());
        let mut wanted = parents_wanted(&writer, constraint, key, parent, rows.iter().enumerate())?;
        self.met.lock().keep_new(&mut wanted)?;
        let mut wanted = Vec::from_iter(wanted.into_iter().map(|(key, (_, row))| (key, row)));
        wanted.sort_unstable_by(|(a, _), (b, _)| a.cmp(b));
        let (keys, rows): (Vec<Key>, Vec<&Row>) = wanted.into_iter().unzip();
        let there = ctx.txn.multi_get(&keys, read_at).await?;
        match there.iter().position(Option::is_none) {
            Some(at) => Err(no_parent(ctx, child, constraint, key, parent, rows[at])),
            None => Ok(()),
        }
    }

    /// Notes the old and the new version of a child.
    ///
    /// # Errors
    /// 23503 if no parent can have its values; 53200.
    pub fn note_child(
        &self,
        [old, new]: [Option<&Row>; 2],
        suspects: &mut Suspects,
        ctx: &Arc<ExecContext>,
    ) -> SqlResult<()> {
        let Self { child, constraint, key, columns, parent, .. } = self;
        let is_changed = |new: &&Row| old.is_none_or(|old| !same(&child.table, columns, old, new));
        let Some(new) = new.filter(is_changed) else { return Ok(()) };
        let writer = Writer::new(ctx, child.clone());
        let mut wanted = parents_wanted(&writer, constraint, key, parent, [(0, new)].into_iter())?;
        for parent_key in wanted.keys() {
            let values = columns.iter().map(|at| new[*at].clone()).collect();
            suspects.unchecked.insert(parent_key.clone(), values);
        }
        self.met.lock().keep_new(&mut wanted)
    }

    /// Notes the old and the new version of a row of `leaf`, whose [referenced columns](Self::parent_columns) are `columns`.
    ///
    /// # Errors
    /// Those of a partition key's expressions.
    pub fn note_parent(
        &self,
        (leaf, columns): (&TableDescriptor, &[usize]),
        [old, new]: [Option<&Row>; 2],
        suspects: &mut Suspects,
        ctx: &ExecContext,
    ) -> SqlResult<()> {
        let is_gone = |old: &&Row| new.is_none_or(|new| !same(leaf, columns, old, new));
        let has_values = |old: &&Row| columns.iter().all(|at| !old[*at].is_null());
        let Some(old) = old.filter(is_gone).filter(has_values) else { return Ok(()) };
        let in_child = |(at, own): (&usize, &usize)| {
            counterpart(&old[*at], &leaf.columns[*at].ty, &self.child.table.columns[*own].ty, ctx)
        };
        let values = columns.iter().zip(&self.columns).map(in_child).collect::<Option<Row>>();
        let key = parent_key(ctx, &self.key, leaf, columns, &self.parent, old)?;
        suspects.unchecked.extend(key.zip(values));
        Ok(())
    }

    /// Forgets the new suspects whose parents exist. If such a parent is removed later, it is a suspect again.
    ///
    /// # Errors
    /// 53200, and those of the store.
    pub async fn sift(&self, suspects: &mut Suspects, ctx: &ExecContext) -> SqlResult<()> {
        for (key, values) in without_parents(std::mem::take(&mut suspects.unchecked), ctx).await? {
            suspects.kept.bytes(key.len() + row_bytes(&values))?;
            suspects.missing.insert(key, values);
        }
        Ok(())
    }

    /// Call it once all changes up to the timestamp of `ctx` are noted and sifted.
    ///
    /// # Errors
    /// 23503.
    pub async fn judge(&self, suspects: Suspects, ctx: &Arc<ExecContext>) -> SqlResult<()> {
        let Self { child, constraint, key, columns, parent, .. } = self;
        for (parent_key, values) in without_parents(suspects.missing, ctx).await? {
            if !self.met.lock().may_have(&parent_key) {
                continue;
            }
            let children = Children::new(child, columns, &values);
            if children.by_index(ctx.newest(), ctx)?.is_none() {
                // One scan serves all suspects. It must look again for the parents that were met earlier.
                let fresh = Self::new(child.clone(), constraint, key, ctx)?;
                return Box::pin(fresh.check_all(ctx)).await;
            }
            if let Some(orphan) = children.find(ctx).await?.first() {
                return Err(no_parent(ctx, child, constraint, key, parent, &orphan.row));
            }
        }
        Ok(())
    }
}

impl MetParents {
    /// Remembers the keys of `wanted`, and removes those from it that were known.
    fn keep_new<T>(&mut self, wanted: &mut HashMap<Key, T>) -> SqlResult<()> {
        wanted.retain(|key, _| !self.keys.contains(key));
        if self.keys.len() + wanted.len() > PARENTS_MET_MAX {
            *self = Self { has_forgotten: true, ..Self::default() };
        }
        self.kept.bytes(wanted.keys().map(|key| size_of::<Key>() + key.len()).sum())?;
        self.keys.extend(wanted.keys().cloned());
        Ok(())
    }

    fn may_have(&self, key: &Key) -> bool {
        self.has_forgotten || self.keys.contains(key)
    }
}

async fn without_parents(
    suspects: BTreeMap<Key, Row>,
    ctx: &ExecContext,
) -> SqlResult<Vec<(Key, Row)>> {
    let (mut missing, mut suspects) = (Vec::new(), suspects.into_iter().peekable());
    while suspects.peek().is_some() {
        ctx.check_cancel()?;
        let (keys, values): (Vec<Key>, Vec<Row>) = suspects.by_ref().take(CHUNK_ROWS).unzip();
        let parents = ctx.txn.multi_get(&keys, ctx.newest()).await?;
        let checked = keys.into_iter().zip(values).zip(parents);
        missing.extend(checked.filter(|(_, parent)| parent.is_none()).map(|(suspect, _)| suspect));
    }
    Ok(missing)
}
