//! One round of a catch-up: every step gets the changes of its tables between two timestamps.
//!
//! Changes arrive in key order, not in the order of their commits. So a row may take a unique value before the row that had it
//! gives it up, or refer to a parent that is yet to come. A step puts such doubts off until the end of the round.

use super::changes::{Batch, RowChange, batch_rows};
use super::{index, rewrite};
use crate::row_test::RowTest;
use crate::steps::{Step, Work};
use core_domain::hash::HashSet;
use core_domain::{Key, TableId, Timestamp, Value};
use executor::execution::ExecContext;
use executor::table_code::TableCode;
use executor::write::new_foreign_key::{NewForeignKey, Suspects};
use executor::write::{exclusion, violation};
use expr::Needs;
use sql_base::Row;
use sql_base::limits::Limits;
use sql_base::memory::Kept;
use sql_error::{SqlError, SqlResult};
use std::collections::BTreeSet;
use std::sync::Arc;

pub(super) struct Round<'a>(Vec<(&'a Step, Follower)>);

/// One step's state in a round.
pub(super) struct Follower {
    /// Reads at the round's start.
    before: ExecContext,
    /// Reads at its end.
    pub ctx: Arc<ExecContext>,
    /// The tables that other transactions write. Only the change writes the others, and a job may have done that after the round's start.
    written: Arc<BTreeSet<TableId>>,
    /// Rows or entries whose keys were taken when they arrived.
    postponed: Vec<(Key, Value)>,
    /// The rows that an exclusion constraint has yet to check.
    unchecked: Vec<Key>,
    suspects: Suspects,
    kept: Kept,
}

impl<'a> Round<'a> {
    pub fn new(
        steps: &'a [Arc<Step>],
        written: &BTreeSet<TableId>,
        (from, to): (Timestamp, Timestamp),
        limits: Limits,
    ) -> Self {
        let written = Arc::new(written.clone());
        let follower = |step: &Step| {
            let ctx = step.ctx.with_limits(limits);
            let (postponed, unchecked, suspects, kept) = Default::default();
            let (before, ctx) = (ctx.fixed_at(from), Arc::new(ctx.fixed_at(to)));
            Follower { before, ctx, written: written.clone(), postponed, unchecked, suspects, kept }
        };
        Self(steps.iter().map(|step| (&**step, follower(step))).collect())
    }

    pub async fn apply(&mut self, batch: Batch) -> SqlResult<()> {
        self.apply_from(0, batch).await
    }

    /// Call it once all batches are applied.
    pub async fn finish(mut self) -> SqlResult<()> {
        for at in 0..self.0.len() {
            let step = self.0[at].0;
            for entries in std::mem::take(&mut self.0[at].1.postponed).chunks(batch_rows()) {
                let follower = &mut self.0[at].1;
                let code = match &step.work {
                    Work::Rewrite(rewriting) => &rewriting.to,
                    work => work.scanned(),
                };
                let written = follower.put_unique(entries.to_vec()).await?;
                if let Some((key, _)) = follower.postponed.first() {
                    return Err(violation::duplicate_in_new(code, key, &follower.ctx.types)?);
                }
                if let Work::Rewrite(_) = step.work {
                    let inserted = |(key, new)| RowChange { key, old: None, new: Some(new) };
                    let rows = written.into_iter().map(inserted).collect();
                    self.apply_from(at + 1, Batch { table: code.table.id, rows }).await?;
                }
                step.ctx.txn.spill().await?;
            }
            let Follower { ctx, unchecked, suspects, .. } = &mut self.0[at].1;
            match &step.work {
                Work::Index { code, id, .. } => {
                    exclusion::validate_rows(code, code.index(*id)?, unchecked, ctx).await?;
                }
                Work::ForeignKey(key) => key.judge(std::mem::take(suspects), ctx).await?,
                Work::Rewrite(_) | Work::IndexCheck { .. } | Work::Test(_) => {}
            }
        }
        Ok(())
    }

    /// Gives `batch` to the steps from `first` on. The changes of a rewritten table's copy go to the steps after the rewrite.
    async fn apply_from(&mut self, first: usize, batch: Batch) -> SqlResult<()> {
        let (mut batches, mut copies) = (vec![batch], Vec::new());
        for (step, follower) in &mut self.0[first..] {
            let mut produced = None;
            for batch in &batches {
                follower.ctx.check_cancel()?;
                let is_scanned = step.work.scanned().table.id == batch.table;
                match &step.work {
                    Work::Rewrite(rewriting) if is_scanned => {
                        produced = Some(rewrite::follow(rewriting, &batch.rows, follower).await?);
                    }
                    Work::Index { code, id, .. } if is_scanned => {
                        index::follow(code, code.index(*id)?, &batch.rows, follower).await?;
                    }
                    Work::Test(test) if is_scanned => follower.test(test, &batch.rows).await?,
                    Work::ForeignKey(key) => follower.follow_foreign_key(key, batch).await?,
                    _ => {}
                }
            }
            copies.extend(produced.is_some().then(|| (batches.len(), follower.ctx.clone())));
            batches.extend(produced);
        }
        // Only now, because later steps have read the large values of the replaced rows.
        for (at, ctx) in copies {
            rewrite::delete_old_values(&batches[at], &ctx)?;
        }
        match self.0.first() {
            Some((step, _)) => Ok(step.ctx.txn.spill().await?),
            None => Ok(()),
        }
    }
}

impl Follower {
    /// Reads the large values of the old rows of `table`.
    pub fn before(&self, table: &TableCode) -> &ExecContext {
        if self.written.contains(&table.table.id) { &self.before } else { &self.ctx }
    }

    /// The old and the new row, with these `columns`. `None` if both exist and agree in them.
    pub async fn versions(
        &self,
        code: &TableCode,
        change: &RowChange,
        (columns, needs): (&[usize], &Needs),
    ) -> SqlResult<Option<[Option<Row>; 2]>> {
        let decode = |stored: &Option<Value>| {
            stored.as_ref().map(|stored| code.decode(stored, columns)).transpose()
        };
        let (mut old, mut new) = (decode(&change.old)?, decode(&change.new)?);
        if let Some((old, new)) = old.as_ref().zip(new.as_ref())
            && columns.iter().all(|at| expr::is_identical(&old[*at], &new[*at]))
        {
            return Ok(None);
        }
        for (row, ctx) in [(&mut old, self.before(code)), (&mut new, &*self.ctx)] {
            if let Some(row) = row {
                ctx.values_at(ctx.newest()).fetch_row(row, || needs.clone()).await?;
            }
        }
        Ok(Some([old, new]))
    }

    /// Writes those of `entries` whose keys are free, and returns them. The others wait for the end of the round.
    pub async fn put_unique(&mut self, entries: Vec<(Key, Value)>) -> SqlResult<Vec<(Key, Value)>> {
        if entries.is_empty() {
            return Ok(entries);
        }
        let keys = Vec::from_iter(entries.iter().map(|(key, _)| key.clone()));
        let stored = self.ctx.txn.multi_get(&keys, self.ctx.newest()).await?;
        let (mut written, mut seen) = (Vec::new(), HashSet::default());
        for ((key, value), stored) in entries.into_iter().zip(stored) {
            if stored.is_none() && seen.insert(key.clone()) {
                self.ctx.txn.put(key.clone(), value.clone())?;
                written.push((key, value));
            } else {
                self.kept.bytes(size_of::<(Key, Value)>() + key.len() + value.len())?;
                self.postponed.push((key, value));
            }
        }
        Ok(written)
    }

    pub fn check_exclusion_later(&mut self, row: &Key) -> SqlResult<()> {
        self.kept.bytes(size_of::<Key>() + row.len())?;
        // A copy, so that it does not keep its whole page.
        self.unchecked.push(Key::from(row.as_slice()));
        Ok(())
    }

    /// Adds the row to an `error` that it has caused.
    pub async fn blame(&self, error: SqlError, code: &TableCode, stored: &[u8]) -> SqlError {
        let is_caused = ["22", "23"].iter().any(|class| error.sqlstate.starts_with(class));
        let row = code.decode_all(stored).ok().filter(|_| is_caused && error.detail.is_none());
        let Some(mut row) = row else { return error };
        match self.ctx.values_at(self.ctx.newest()).fetch_row(&mut row, Needs::all).await {
            Ok(()) => violation::with_row(error, code, &row, &self.ctx.types),
            Err(_) => error,
        }
    }

    async fn test(&self, test: &RowTest, changes: &[RowChange]) -> SqlResult<()> {
        let wanted = (&test.columns[..], &test.needs());
        for change in changes {
            if let Some(stored) = &change.new
                && let Some([_, Some(row)]) = self.versions(&test.code, change, wanted).await?
                && let Err(error) = test.test(&row, &self.ctx)
            {
                return Err(self.blame(error, &test.code, stored).await);
            }
        }
        Ok(())
    }

    async fn follow_foreign_key(&mut self, key: &NewForeignKey, batch: &Batch) -> SqlResult<()> {
        let (ctx, needs) = (self.ctx.clone(), Needs::all());
        if key.child().table.id == batch.table {
            for change in &batch.rows {
                let wanted = (key.child_columns(), &needs);
                if let Some(rows) = self.versions(key.child(), change, wanted).await? {
                    key.note_child(rows.each_ref().map(Option::as_ref), &mut self.suspects, &ctx)?;
                }
            }
        }
        let leaves = ctx.catalog.leaf_partitions(key.parent().oid);
        if let Some(leaf) = leaves.into_iter().find(|leaf| leaf.id == batch.table) {
            let (code, columns) = (ctx.code(leaf)?, key.parent_columns(leaf));
            for change in &batch.rows {
                if let Some(rows) = self.versions(&code, change, (&columns, &needs)).await? {
                    let rows = rows.each_ref().map(Option::as_ref);
                    key.note_parent((leaf, &columns), rows, &mut self.suspects, &ctx)?;
                }
            }
        }
        key.sift(&mut self.suspects, &ctx).await
    }
}
