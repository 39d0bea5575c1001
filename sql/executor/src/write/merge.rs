//! MERGE: its query is read to the end, then the matched rows are locked and changed, and then the
//! new rows are inserted. If triggers or routines could tell, it keeps the order of the query instead.
//!
//! Under READ COMMITTED a matched row may have changed or gone by the time it is locked. The query
//! then runs again on that row's newest version and its source row alone, and may choose another
//! WHEN clause, also one for rows that are not matched (PostgreSQL's manual, 13.2.1).

use super::modifier::{Modifier, Stored};
use super::targets::{self, Target};

use super::{CHUNK_ROWS, Change, Doomed, Written, assign, needs, project};
use crate::deferred::Event;
use crate::execution::QueryContext;
use crate::partitions::locate;
use crate::rows;
use crate::table_code::{TableCode, row_key};
use core_domain::hash::HashMap;
use core_domain::{Key, LockMode, Unlock};
use datum::Datum;
use expr::Needs;
use plan::{MergeAction, MergeOp, SourceRows, WritePlan};
use sql_base::Row;
use sql_base::memory::{Kept, row_bytes};
use sql_error::{SqlError, SqlResult, sqlstate};
use std::sync::Arc;

pub(super) async fn execute<'a>(
    plan: &WritePlan,
    op: &'a MergeOp,
    modifier: &mut Modifier<'a>,
    written: &mut Written,
) -> SqlResult<()> {
    let keeps_order = modifier.batch_rows() == 1;
    let mut merge = Merge {
        plan,
        op,
        modifier,
        written,
        matched: HashMap::default(),
        unmatched: Vec::new(),
        inserted: 0,
        mode: LockMode::NoKeyExclusive,
        kept: Kept::new(),
    };
    if plan.instead {
        return merge.fire_instead().await;
    }
    let found = merge.find().await?;
    let together = |a: &(Key, usize), b: &(Key, usize)| !keeps_order || a.1 == b.1;
    let runs: Vec<_> = found.chunk_by(together).collect();
    for run in runs {
        if keeps_order {
            merge.insert(run[0].1).await?;
        }
        let keys = run.iter().map(|(key, _)| key.clone()).collect();
        let mut targets =
            targets::of_keys(plan, keys, merge.mode, &merge.modifier.root, merge.modifier.ctx);
        let kept = Kept::new();
        while let Some(chunk) = targets.next(merge.modifier, &kept).await? {
            for mut batch in merge.modifier.batches_of_locked(chunk, |target| &target.externals) {
                merge
                    .modifier
                    .ctx
                    .locked_values()
                    .fetch(&mut batch, || needs::of_plan(plan))
                    .await?;
                let new = merge.change(targets.leaf(), batch).await?;
                targets.note_changed(&new)?;
            }
            kept.give_back();
        }
    }
    // What is left was deleted by others.
    for (key, _) in &found {
        if let Some(joined) = merge.matched.remove(key) {
            merge.ask_again(&joined, None).await?;
        }
    }
    merge.modifier.put_postponed().await?;
    merge.insert(merge.unmatched.len()).await
}

struct Merge<'a, 'm> {
    plan: &'m WritePlan,
    op: &'a MergeOp,
    modifier: &'m mut Modifier<'a>,
    written: &'m mut Written,
    /// The query's rows whose action is UPDATE or DELETE, by the key of the target's row.
    matched: HashMap<Key, Row>,
    /// Those whose action is INSERT.
    unmatched: Vec<Row>,
    /// How many of them are done.
    inserted: usize,
    /// The strongest that the action of a row in `matched` needs.
    mode: LockMode,
    kept: Kept,
}

impl<'a> Merge<'a, '_> {
    /// Runs the query. Returns the keys of `matched` in its order, each with the number of unmatched rows before it.
    async fn find(&mut self) -> SqlResult<Vec<(Key, usize)>> {
        let (op, ctx) = (self.op, self.modifier.ctx);
        let mut stream = rows::stream(&rows::plan(&op.rel, &op.plans, ctx)?, ctx).await?;
        let mut keys = Vec::new();
        while let Some(batch) = stream.next(CHUNK_ROWS).await? {
            for joined in batch {
                let bytes = row_bytes(&joined);
                match self.action(&joined) {
                    MergeAction::Nothing => continue,
                    MergeAction::Insert(_) => self.unmatched.push(joined),
                    action => {
                        if !matches!(action, MergeAction::Update { changes_key: false, .. }) {
                            self.mode = LockMode::Exclusive;
                        }
                        keys.push((self.note_matched(joined)?, self.unmatched.len()));
                    }
                }
                self.kept.bytes(bytes)?;
            }
        }
        Ok(keys)
    }

    /// For a view whose INSTEAD OF triggers do the writing. Its rows have no keys and are not locked.
    async fn fire_instead(&mut self) -> SqlResult<()> {
        let (op, ctx, view) = (self.op, self.modifier.ctx, self.plan.table.oid);
        let mut stream = rows::stream(&rows::plan(&op.rel, &op.plans, ctx)?, ctx).await?;
        while let Some(batch) = stream.next(CHUNK_ROWS).await? {
            for joined in batch {
                let old = joined[op.target_row.start..][..self.plan.table.columns.len()].to_vec();
                let (action, old, new) = match self.action(&joined) {
                    MergeAction::Nothing => continue,
                    MergeAction::Delete => ("DELETE", Some(old), None),
                    MergeAction::Update { set, .. } => {
                        let new = assign(set, &old, &joined, ctx).await?;
                        ("UPDATE", Some(old), Some(new))
                    }
                    MergeAction::Insert(row) => {
                        ("INSERT", None, Some(project(row, &joined, ctx).await?))
                    }
                };
                let has_new = new.is_some();
                if let Some(done) =
                    self.modifier.fire_instead(Event::of_row(old.clone(), new)).await?
                {
                    self.add(action, [old.as_ref(), has_new.then_some(&done.row)], view, joined)
                        .await?;
                }
            }
        }
        Ok(())
    }

    fn note_matched(&mut self, joined: Row) -> SqlResult<Key> {
        let values: Row = self.op.key.iter().map(|at| joined[*at].clone()).collect();
        let root = &self.modifier.root;
        let key = match self.op.partition {
            Some(_) => {
                locate(&root.table, &joined[self.op.target_row.start..], self.modifier.ctx)?.1
            }
            None => row_key(root, &values)?,
        };
        self.kept.bytes(3 * size_of::<Key>() + key.len())?;
        let is_written = self.modifier.ctx.unseen.as_ref().is_some_and(|with| with.wrote(&key));
        if is_written || self.matched.insert(key.clone(), joined).is_some() {
            return Err(SqlError::new(
                sqlstate::CARDINALITY_VIOLATION,
                "MERGE command cannot affect row a second time",
            )
            .with_hint("Ensure that not more than one source row matches any one target row."));
        }
        Ok(key)
    }

    fn action(&self, joined: &[Datum]) -> &'a MergeAction {
        let number = joined[self.op.choice].as_i64().and_then(|n| usize::try_from(n).ok());
        number.and_then(|number| self.op.actions.get(number)).unwrap_or(&MergeAction::Nothing)
    }

    /// Deletes and updates rows that are locked. Returns the new versions.
    async fn change(
        &mut self,
        leaf: &Arc<TableCode>,
        chunk: Vec<Target>,
    ) -> SqlResult<Vec<Stored>> {
        let ctx = self.modifier.ctx;
        let (mut deleted, mut changes, mut passed_over) = (Vec::new(), Vec::new(), Vec::new());
        // For RETURNING: the old row and the query's row of each deletion, and of each update.
        let (mut of_deleted, mut of_changes) = (Vec::new(), Vec::new());
        for Target { key, mut old, lineage, externals, has_changed, .. } in chunk {
            let Some(mut joined) = self.matched.remove(&key) else { continue };
            if has_changed {
                if let Some(at) = self.op.xmin {
                    let xmin = Box::pin(super::stored_xmin(ctx, leaf, &key)).await?;
                    targets::renew_xmin(&mut joined[at..=at], Datum::Oid(xmin))?;
                }
                ctx.locked_values().fetch_row(&mut old, Needs::all).await?;
                let Some(again) = self.ask_again(&joined, Some(&old)).await? else {
                    passed_over.push(key);
                    continue;
                };
                joined = again;
            }
            match self.action(&joined) {
                MergeAction::Delete => {
                    self.modifier
                        .check_existing(|policies| &policies.existing_delete, "target", &old)
                        .await?;
                    of_deleted.push((old.clone(), joined));
                    deleted.push(Doomed { key, row: old, externals });
                }
                MergeAction::Update { set, .. } => {
                    self.modifier
                        .check_existing(|policies| &policies.existing_update, "target", &old)
                        .await?;
                    let new = assign(set, &old, &joined, ctx).await?;
                    of_changes.push((self.plan.returns_versions().then(|| old.clone()), joined));
                    changes.push(Change { key, old, lineage, externals, new });
                }
                MergeAction::Nothing | MergeAction::Insert(_) => passed_over.push(key),
            }
        }
        if !passed_over.is_empty() {
            ctx.txn.unlock(&passed_over, Unlock::WriteAccess).await?;
        }
        if self.mode != LockMode::Exclusive && !deleted.is_empty() {
            let keys: Vec<Key> = deleted.iter().map(|own| own.key.clone()).collect();
            ctx.txn.lock(&keys, LockMode::Exclusive, ctx.wait()).await?;
        }
        let deleted = self.modifier.delete(leaf, deleted).await?;
        for (old, joined) in of_deleted.into_iter().take(deleted) {
            self.add("DELETE", [Some(&old), None], leaf.table.oid, joined).await?;
        }
        let new = self.modifier.update(leaf, changes).await?;
        for (stored, (old, joined)) in new.iter().zip(of_changes) {
            self.add("UPDATE", [old.as_ref(), Some(&stored.row)], stored.leaf, joined).await?;
        }
        Ok(new)
    }

    /// Counts a row that `leaf` stores, and adds what RETURNING answers for it.
    async fn add(
        &mut self,
        action: &str,
        versions: [Option<&Row>; 2],
        leaf: u32,
        mut joined: Row,
    ) -> SqlResult<()> {
        if self.plan.returning.is_some() {
            self.op.partition.into_iter().for_each(|at| joined[at] = Datum::Oid(leaf));
            if let (Some(at), Some(_)) = (self.op.xmin, versions[1]) {
                joined[at] = super::own_xmin(self.modifier.ctx);
            }
            joined.insert(0, Datum::text(action));
        }
        self.written.add(self.plan, versions, &joined, self.modifier).await
    }

    /// Runs the query on the source row of `joined` and on the `newest` version of its target row.
    /// Returns the answer that updates or deletes that row, if there is one.
    async fn ask_again(
        &mut self,
        joined: &[Datum],
        newest: Option<&Row>,
    ) -> SqlResult<Option<Row>> {
        let MergeOp { rel, source, target, target_row, .. } = self.op;
        // A hidden row id follows the columns.
        let width = self.modifier.root.width();
        let whole =
            |row: &Row| [&row[..width], &joined[target_row.start + width..target_row.end]].concat();
        let has_source = self.op.source_mark.is_none_or(|mark| !joined[mark].is_null());
        let rows = SourceRows::from([
            (*source, Vec::from_iter(has_source.then(|| joined[..target_row.start].to_vec()))),
            (*target, newest.map(whole).into_iter().collect()),
        ]);
        let context = QueryContext::new(self.modifier.ctx.clone());
        // If the two rows no longer match, each may get a clause of its own.
        let mut of_target = None;
        for again in rows::collect(&rel.over_rows(&rows), &context).await? {
            match self.action(&again) {
                MergeAction::Nothing => {}
                MergeAction::Insert(_) => self.unmatched.push(again),
                MergeAction::Delete | MergeAction::Update { .. } => of_target = Some(again),
            }
        }
        Ok(of_target)
    }

    /// Inserts the unmatched rows before position `end`.
    async fn insert(&mut self, end: usize) -> SqlResult<()> {
        let ctx = self.modifier.ctx;
        let start = std::mem::replace(&mut self.inserted, end);
        let rows = self.unmatched[start..end].iter_mut().map(std::mem::take).collect();
        for chunk in self.modifier.batches::<Row>(rows) {
            ctx.check_cancel()?;
            let mut new = Vec::with_capacity(chunk.len());
            for joined in &chunk {
                if let MergeAction::Insert(row) = self.action(joined) {
                    new.push(project(row, joined, ctx).await?);
                }
            }
            for (stored, joined) in self.modifier.insert(new).await?.into_iter().zip(chunk) {
                self.add("INSERT", [None, Some(&stored.row)], stored.leaf, joined).await?;
            }
        }
        Ok(())
    }
}
