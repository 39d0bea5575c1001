//! Foreign keys with PERIOD: the parents with a child's other values must together cover its period.
//!
//! ```text
//! parents    [1,4) [4,6)    [8,9)
//! children      [2,5)               covered
//!                     [5,     9)    23503
//! ```
//!
//! A check locks all parents that overlap the child FOR KEY SHARE. So a transaction that removes or shortens one waits for the
//! child's transaction, and then checks each child that overlapped it. Both checks run at the end of the statement or of the
//! transaction, since a statement may split a parent. The only action is NO ACTION.

use super::children::Children;
use super::referential::{counterpart, needs_parent, parent_of, row_with};
use super::{Effects, violation};
use crate::access::Found;
use crate::deferred::Reference;
use crate::execution::ExecContext;
use crate::table_code::TableCode;
use catalog::{ConstraintDescriptor, ForeignKey, TableDescriptor};
use core_domain::LockMode;
use datum::{Datum, RangeSet, memcmp};
use sql_base::Row;
use sql_error::{SqlError, SqlResult};
use std::sync::Arc;

impl Effects {
    /// Notes the values of a new child in `table`, or of a parent that has gone, for [`Coverage::check`].
    pub(super) fn note_period(
        &mut self,
        ctx: &ExecContext,
        table: &TableDescriptor,
        constraint: &ConstraintDescriptor,
        key: &ForeignKey,
        reference: Reference,
    ) -> SqlResult<()> {
        if ctx.is_provisional {
            return Err(SqlError::unsupported(
                "a provisional write under a foreign key with PERIOD",
            ));
        }
        let mut identity = vec![u8::from(reference.gone.is_some())];
        for (at, value) in table.ordinals(key.columns.iter().copied()).iter().zip(&reference.values)
        {
            memcmp::encode(value, &table.columns[*at].ty.ty, false, false, &mut identity)?;
        }
        if self.waits(ctx, constraint) {
            ctx.host.deferred().lock().put_off(constraint.oid, identity.into(), reference)
        } else {
            self.periods.get_or_insert_default().put_off(constraint.oid, identity.into(), reference)
        }
    }
}

/// Checks one foreign key.
pub(super) struct Coverage<'a> {
    ctx: &'a ExecContext,
    constraint: &'a ConstraintDescriptor,
    key: &'a ForeignKey,
    child: &'a Arc<TableCode>,
    columns: Vec<usize>,
    parent: Arc<TableCode>,
    referenced: Vec<usize>,
}

impl<'a> Coverage<'a> {
    pub fn new(
        ctx: &'a ExecContext,
        child: &'a Arc<TableCode>,
        constraint: &'a ConstraintDescriptor,
        key: &'a ForeignKey,
    ) -> SqlResult<Self> {
        let parent = parent_of(ctx, key)?;
        let columns = child.table.ordinals(key.columns.iter().copied());
        let referenced = parent.table.ordinals(key.referenced_columns.iter().copied());
        Ok(Self { ctx, constraint, key, child, columns, parent, referenced })
    }

    /// # Errors
    /// 23503.
    pub async fn check(self, references: Vec<Reference>) -> SqlResult<()> {
        for Reference { values, gone, .. } in references {
            if gone.is_none() {
                self.require_covered(&values, None).await?;
                continue;
            }
            let children = Children::new(self.child, &self.columns, &values).overlapping();
            let rows =
                Vec::from_iter(children.find(self.ctx).await?.into_iter().map(|own| own.row));
            self.check_rows(&rows, gone.as_ref()).await?;
        }
        Ok(())
    }

    /// # Errors
    /// 23503, as `gone` words it if a parent's change is the cause.
    pub async fn check_rows(&self, children: &[Row], gone: Option<&SqlError>) -> SqlResult<()> {
        for row in children {
            if needs_parent(self.child, self.constraint, self.key, &self.columns, row)? {
                let values: Row = self.columns.iter().map(|at| row[*at].clone()).collect();
                self.require_covered(&values, gone).await?;
            }
        }
        Ok(())
    }

    /// Passes also if no child has these values any more.
    async fn require_covered(&self, values: &[Datum], gone: Option<&SqlError>) -> SqlResult<()> {
        let ctx = self.ctx;
        if self.lock_cover(values).await? {
            return Ok(());
        }
        let children = Children::new(self.child, &self.columns, values);
        let remaining =
            children.lock(children.find(ctx).await?, LockMode::KeyShare, 1, ctx).await?;
        let Some((Found { row, .. }, ..)) = remaining.first() else { return Ok(()) };
        Err(gone.cloned().unwrap_or_else(|| {
            let (name, parent) = (&self.constraint.name, &self.parent.table);
            violation::no_parent(self.child, name, self.key, parent, row, &ctx.types)
        }))
    }

    /// The table that stores the parents with these values. A partition key has only columns that are compared for equality.
    fn partition_with(&self, values: &[Datum]) -> SqlResult<Option<Arc<TableCode>>> {
        let (ctx, parent) = (self.ctx, &self.parent);
        if !parent.table.is_partitioned() {
            return Ok(Some(parent.clone()));
        }
        let row = row_with(&parent.table, &self.referenced, values);
        match parent.partition_tree(&ctx.catalog)?.route(&row, &ctx.eval())? {
            plan::Route::Leaf(leaf) => ctx.code(leaf).map(Some),
            plan::Route::Missing { .. } => Ok(None),
        }
    }

    /// Locks the parents that overlap a child's `values`, and returns whether they cover its period.
    async fn lock_cover(&self, values: &[Datum]) -> SqlResult<bool> {
        let (ctx, last) = (self.ctx, values.len() - 1);
        let converted = values.iter().enumerate().map(|(at, value)| {
            let from = &self.child.table.columns[self.columns[at]].ty;
            counterpart(value, from, &self.parent.table.columns[self.referenced[at]].ty, ctx)
        });
        let Some(sought) = converted.collect::<Option<Row>>() else { return Ok(false) };
        let Some(parent) = self.partition_with(&sought)? else { return Ok(false) };
        let ordinals = self.parent.table.ordinals_in(&parent.table);
        let referenced = Vec::from_iter(self.referenced.iter().map(|at| ordinals[*at]));
        let parents = Children::new(&parent, &referenced, &sought).overlapping();
        let mut held = 0;
        // A transaction that the lock waited for may have split a parent, so search until no new one appears.
        loop {
            ctx.check_cancel()?;
            let locked =
                parents.lock(parents.find(ctx).await?, LockMode::KeyShare, usize::MAX, ctx).await?;
            if locked.len() == held {
                return Ok(false);
            }
            let periods =
                locked.iter().filter_map(|(own, ..)| RangeSet::of(&own.row[referenced[last]]));
            if RangeSet::of(&sought[last]).is_some_and(|own| own.is_covered_by(periods)) {
                return Ok(true);
            }
            held = locked.len();
        }
    }
}
