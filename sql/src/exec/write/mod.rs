//! The one way to change rows: INSERT, UPDATE, DELETE, MERGE, COPY FROM and foreign-key actions.
//!
//! ```text
//! find targets (targets.rs)  snapshot read or pinned keys ─▶ lock ─▶ newest version ─▶ look again
//! new rows (new_rows.rs)     defaults, SET, generated columns, NOT NULL, CHECK
//! change them (writer.rs)    claim what must be unique (unique.rs) ─▶ put row and index entries
//!   ON CONFLICT (conflict.rs), UNIQUE … DEFERRABLE (postponed.rs, deferred_unique.rs)
//! MERGE (merge.rs)           chooses between these steps for each row
//! afterwards (referential.rs) parents exist (parents.rs); children of changed parents follow
//!                            or at COMMIT, if their constraints say so (deferred.rs)
//! one row (single_row.rs)    the same steps without futures, if none of them has to wait
//! in WITH (unseen.rs)        what one part writes is hidden from the reads of the others
//! what is refused (violation.rs) in PostgreSQL's words, with COPY's line (lines.rs)
//! ```
//!
//! Locks are asked for in batches, one round for as many rows as a chunk holds. Everything is
//! buffered in the key-value transaction until its commit, so a failed statement leaves nothing.
//!
//! A statement does not see its own rows. Where it could come across them, what it inserts is read, and which rows
//! it changes is known by their keys, before its first write. That counts as memory of the relational engine's (53200).

mod conflict;
pub(crate) mod deferred;
pub(crate) mod deferred_unique;
mod key_changes;
pub(crate) mod lines;
mod merge;
mod new_rows;
mod parents;
mod postponed;
pub(crate) mod provisional;
mod referential;
pub(crate) mod single_row;
pub(crate) mod targets;
mod unique;
mod unseen;
pub(crate) mod violation;
mod writer;

use crate::error::{SqlError, SqlResult};
use crate::exec::context::ExecContext;
use crate::exec::oltp::project;
use crate::exec::outcome::Row;
use crate::exec::relational::{Kept, row_bytes};
use datum::Datum;
use expr::Expr;
use new_rows::NewRows;
use planner::{InsertOp, UpdateOp, WriteOp, WritePlan};
use postponed::Postponed;
use std::collections::HashSet;
use std::sync::Arc;
use unique::Occupied;

pub(crate) use referential::{Effects, check_old_rows};
pub(crate) use unseen::Unseen;
pub(crate) use writer::{Change, Rules, Writer};

/// Rows handled between two rounds of locks.
pub(crate) const CHUNK_ROWS: usize = 1000;

/// What a write did.
pub(crate) struct Written {
    pub count: u64,
    /// RETURNING.
    pub rows: Vec<Row>,
    /// Counts these.
    pub kept: Kept,
}

impl Written {
    /// Adds what RETURNING answers for a row, which `extra` columns of other tables came with.
    fn returning(
        &mut self,
        plan: &WritePlan,
        row: &[Datum],
        extra: &[Datum],
        ctx: &ExecContext,
    ) -> SqlResult<()> {
        let Some(returning) = &plan.returning else { return Ok(()) };
        let eval = ctx.eval();
        let row = if extra.is_empty() {
            project(&returning.exprs, row, &eval)?
        } else {
            let joined: Row = row.iter().chain(extra).cloned().collect();
            project(&returning.exprs, &joined, &eval)?
        };
        self.kept.bytes(row_bytes(&row))?;
        self.rows.push(row);
        Ok(())
    }
}

pub(crate) async fn execute(plan: &WritePlan, ctx: &Arc<ExecContext>) -> SqlResult<Written> {
    let code = ctx.code(&plan.table)?;
    let writer = Writer::new(ctx, code);
    let mut effects = Effects::default();
    let mut written = Written { count: 0, rows: Vec::new(), kept: Kept::new() };
    match &plan.op {
        WriteOp::Insert(op) => insert(plan, op, &writer, &mut effects, &mut written).await?,
        WriteOp::Update(op) => update(plan, op, &writer, &mut effects, &mut written).await?,
        WriteOp::Merge(op) => {
            written.count = Box::pin(merge::execute(plan, op, &writer, &mut effects)).await?;
        }
        WriteOp::Delete(op) => {
            let mut targets = targets::find(plan, &op.source, &writer.code, ctx).await?;
            let kept = Kept::new();
            while let Some(chunk) = targets.next(&kept).await? {
                let rows = chunk.iter().map(|t| (t.key.clone(), t.old.clone())).collect();
                writer.delete(rows, &mut effects).await?;
                written.count += chunk.len() as u64;
                for target in &chunk {
                    written.returning(plan, &target.old, &target.extra, ctx)?;
                }
                kept.give_back();
            }
        }
    }
    match &ctx.unseen {
        Some(statement) => statement.defer(effects)?,
        None => effects.finish(ctx).await?,
    }
    Ok(written)
}

async fn insert(
    plan: &WritePlan,
    op: &InsertOp,
    writer: &Writer<'_>,
    effects: &mut Effects,
    written: &mut Written,
) -> SqlResult<()> {
    let ctx = writer.ctx;
    let rules = Rules { checks: &plan.checks, generated: &plan.generated };
    let mut new = NewRows::open(&op.source, &plan.table, ctx).await?;
    let mut touched = conflict::Touched::default();
    let returned = plan.returning.iter().flat_map(|returning| &returning.exprs);
    let shows_xmax = returned.flat_map(Expr::columns).any(|at| at == plan.table.columns.len());
    while let Some(chunk) = new.next(ctx).await? {
        ctx.check_cancel()?;
        let (rows, updated) = match &op.on_conflict {
            None => (writer.insert(chunk, &rules, effects).await?, HashSet::new()),
            Some(clause) => {
                conflict::insert(writer, chunk, &rules, clause, &mut touched, effects).await?
            }
        };
        written.count += rows.len() as u64;
        for (at, row) in rows.iter().enumerate() {
            check_views(plan, row, writer)?;
            let xmax = if updated.contains(&at) { (ctx.txn.id().0 as u32).max(1) } else { 0 };
            let extra = if shows_xmax { &[Datum::Oid(xmax)][..] } else { &[] };
            written.returning(plan, row, extra, ctx)?;
        }
    }
    Ok(())
}

async fn update(
    plan: &WritePlan,
    op: &UpdateOp,
    writer: &Writer<'_>,
    effects: &mut Effects,
    written: &mut Written,
) -> SqlResult<()> {
    let ctx = writer.ctx;
    let rules = Rules { checks: &plan.checks, generated: &plan.generated };
    let mut targets = targets::find(plan, &op.source, &writer.code, ctx).await?;
    let kept = Kept::new();
    let is_deferrable = writer.code.indexes.iter().any(|index| index.is_deferrable);
    let mut postponed = is_deferrable.then(Postponed::default);
    while let Some(chunk) = targets.next(&kept).await? {
        let mut changes = Vec::with_capacity(chunk.len());
        let mut extras = Vec::with_capacity(chunk.len());
        for target in chunk {
            let new = assign(&op.set, &target.old, &target.extra, ctx)?;
            changes.push(Change { key: target.key, old: target.old, lineage: target.lineage, new });
            extras.push(target.extra);
        }
        written.count += changes.len() as u64;
        let occupied = &mut Occupied::default();
        let new =
            writer.update_among(changes, &rules, effects, occupied, postponed.as_mut()).await?;
        if let Some(postponed) = &mut postponed {
            Box::pin(postponed.put_free(writer)).await?;
        }
        targets.note_changed(&new)?;
        for (row, extra) in new.iter().zip(&extras) {
            check_views(plan, row, writer)?;
            written.returning(plan, row, extra, ctx)?;
        }
        kept.give_back();
    }
    match postponed {
        Some(postponed) => Box::pin(postponed.put_rest(writer)).await,
        None => Ok(()),
    }
}

/// # Errors
/// 44000 if a view WITH CHECK OPTION would not show `row`.
fn check_views(plan: &WritePlan, row: &[Datum], writer: &Writer<'_>) -> SqlResult<()> {
    for check in &plan.view_checks {
        if !check.expr.holds(row, &writer.ctx.eval())? {
            return Err(violation::check_option(&writer.code, &check.name, row, &writer.ctx.types));
        }
    }
    Ok(())
}

/// The old row with `set` applied; its expressions see the old row and `extra`.
fn assign(
    set: &[(usize, Expr)],
    old: &[Datum],
    extra: &[Datum],
    ctx: &ExecContext,
) -> SqlResult<Row> {
    let eval = ctx.eval();
    let mut new = old.to_vec();
    if extra.is_empty() {
        for (ordinal, expr) in set {
            new[*ordinal] = expr.eval(old, &eval)?;
        }
    } else {
        let joined: Row = old.iter().chain(extra).cloned().collect();
        for (ordinal, expr) in set {
            new[*ordinal] = expr.eval(&joined, &eval)?;
        }
    }
    Ok(new)
}

pub(crate) fn lock_refused() -> SqlError {
    SqlError::internal("a lock was neither taken nor refused")
}
