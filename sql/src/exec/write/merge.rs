//! MERGE: its query is read to the end, then the matched rows are locked and changed, and then the
//! new rows are inserted.
//!
//! Under READ COMMITTED a matched row may have changed or gone by the time it is locked. The query
//! then runs again on that row's newest version and its source row alone, and may choose another
//! WHEN clause, also one for rows that are not matched (PostgreSQL's manual, 13.2.1).

use super::postponed::Postponed;
use super::targets::{self, Target, row_key};
use super::unique::Occupied;
use super::{CHUNK_ROWS, Change, Effects, Rules, Writer};
use crate::error::{SqlError, SqlResult};
use crate::exec::oltp::project;
use crate::exec::outcome::Row;
use crate::exec::relational::{Kept, row_bytes};
use crate::exec::rows::{self, QueryContext};
use core_domain::{Key, LockMode};
use datum::Datum;
use planner::plan::SourceRows;
use planner::{MergeAction, MergeOp, WritePlan};
use std::collections::HashMap;

/// Returns the number of rows inserted, updated or deleted.
pub(super) async fn execute(
    plan: &WritePlan,
    op: &MergeOp,
    writer: &Writer<'_>,
    effects: &mut Effects,
) -> SqlResult<u64> {
    let mut merge = Merge {
        op,
        writer,
        rules: Rules { checks: &plan.checks, generated: &plan.generated },
        matched: HashMap::new(),
        unmatched: Vec::new(),
        mode: LockMode::NoKeyExclusive,
        postponed: Postponed::default(),
        count: 0,
        kept: Kept::new(),
    };
    let keys = merge.find().await?;
    let mut targets = targets::of_keys(plan, keys.clone(), merge.mode, &writer.code, writer.ctx);
    let kept = Kept::new();
    while let Some(chunk) = targets.next(&kept).await? {
        targets.note_changed(&merge.change(chunk, effects).await?)?;
        kept.give_back();
    }
    // What is left was deleted by others.
    for key in keys {
        if let Some(joined) = merge.matched.remove(&key) {
            merge.ask_again(&joined, None).await?;
        }
    }
    std::mem::take(&mut merge.postponed).put_rest(writer).await?;
    merge.insert(effects).await?;
    Ok(merge.count)
}

struct Merge<'a> {
    op: &'a MergeOp,
    writer: &'a Writer<'a>,
    rules: Rules<'a>,
    /// The query's rows whose action is UPDATE or DELETE, by the key of the target's row.
    matched: HashMap<Key, Row>,
    /// Those whose action is INSERT.
    unmatched: Vec<Row>,
    /// The strongest that the action of a row in `matched` needs.
    mode: LockMode,
    postponed: Postponed,
    count: u64,
    kept: Kept,
}

impl<'a> Merge<'a> {
    /// Runs the query. Returns the keys of `matched` in its order.
    async fn find(&mut self) -> SqlResult<Vec<Key>> {
        let (op, ctx) = (self.op, self.writer.ctx);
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
                        keys.push(self.note_matched(joined)?);
                    }
                }
                self.kept.bytes(bytes)?;
            }
        }
        Ok(keys)
    }

    fn note_matched(&mut self, joined: Row) -> SqlResult<Key> {
        let values: Row = self.op.key.iter().map(|at| joined[*at].clone()).collect();
        let key = row_key(&self.writer.code, &values)?;
        self.kept.bytes(3 * size_of::<Key>() + key.len())?;
        let is_written = self.writer.ctx.unseen.as_ref().is_some_and(|with| with.wrote(&key));
        if is_written || self.matched.insert(key.clone(), joined).is_some() {
            return Err(SqlError::new("21000", "MERGE command cannot affect row a second time")
                .with_hint(
                    "Ensure that not more than one source row matches any one target row.",
                ));
        }
        Ok(key)
    }

    fn action(&self, joined: &[Datum]) -> &'a MergeAction {
        let number = joined[self.op.choice].as_i64().and_then(|n| usize::try_from(n).ok());
        number.and_then(|number| self.op.actions.get(number)).unwrap_or(&MergeAction::Nothing)
    }

    /// Deletes and updates rows that are locked. Returns the new versions.
    async fn change(&mut self, chunk: Vec<Target>, effects: &mut Effects) -> SqlResult<Vec<Row>> {
        let (writer, ctx) = (self.writer, self.writer.ctx);
        let (mut deleted, mut changes, mut passed_over) = (Vec::new(), Vec::new(), Vec::new());
        for Target { key, old, lineage, has_changed, .. } in chunk {
            let Some(mut joined) = self.matched.remove(&key) else { continue };
            if has_changed {
                let Some(again) = self.ask_again(&joined, Some(&old)).await? else {
                    passed_over.push(key);
                    continue;
                };
                joined = again;
            }
            match self.action(&joined) {
                MergeAction::Delete => deleted.push((key, old)),
                MergeAction::Update { set, .. } => {
                    let (mut new, eval) = (old.clone(), ctx.eval());
                    for (ordinal, value) in set {
                        new[*ordinal] = value.eval(&joined, &eval)?;
                    }
                    changes.push(Change { key, old, lineage, new });
                }
                MergeAction::Nothing | MergeAction::Insert(_) => passed_over.push(key),
            }
        }
        if !passed_over.is_empty() {
            ctx.txn.only_hold(&passed_over).await?;
        }
        if self.mode != LockMode::Exclusive && !deleted.is_empty() {
            let keys: Vec<Key> = deleted.iter().map(|(key, _)| key.clone()).collect();
            ctx.txn.lock(&keys, LockMode::Exclusive, ctx.wait()).await?;
        }
        self.count += (deleted.len() + changes.len()) as u64;
        writer.delete(deleted, effects).await?;
        let (occupied, postponed) = (&mut Occupied::default(), Some(&mut self.postponed));
        let new = writer.update_among(changes, &self.rules, effects, occupied, postponed).await?;
        self.postponed.put_free(writer).await?;
        Ok(new)
    }

    /// Runs the query on the source row of `joined` and on the `newest` version of its target row.
    /// Returns the answer, unless that is to be inserted.
    async fn ask_again(
        &mut self,
        joined: &[Datum],
        newest: Option<&Row>,
    ) -> SqlResult<Option<Row>> {
        let MergeOp { rel, source, target, target_row, .. } = self.op;
        // A hidden row id follows the columns.
        let whole =
            |row: &Row| [row, &joined[target_row.start + row.len()..target_row.end]].concat();
        let rows = SourceRows::from([
            (*source, vec![joined[..target_row.start].to_vec()]),
            (*target, newest.map(whole).into_iter().collect()),
        ]);
        let context = QueryContext::new(self.writer.ctx.clone());
        match rows::collect(&rel.over_rows(&rows), &context).await?.pop() {
            Some(again) if matches!(self.action(&again), MergeAction::Insert(_)) => {
                self.unmatched.push(again);
                Ok(None)
            }
            again => Ok(again),
        }
    }

    async fn insert(&mut self, effects: &mut Effects) -> SqlResult<()> {
        let ctx = self.writer.ctx;
        for chunk in self.unmatched.chunks(CHUNK_ROWS) {
            ctx.check_cancel()?;
            let mut new = Vec::with_capacity(chunk.len());
            for joined in chunk {
                if let MergeAction::Insert(row) = self.action(joined) {
                    new.push(project(row, joined, &ctx.eval())?);
                }
            }
            self.count += self.writer.insert(new, &self.rules, effects).await?.len() as u64;
        }
        Ok(())
    }
}
