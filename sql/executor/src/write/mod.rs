//! The one way to change rows: INSERT, UPDATE, DELETE, MERGE, COPY FROM and foreign-key actions.
//!
//! ```text
//! find targets (targets.rs)  snapshot read or pinned keys ─▶ lock ─▶ newest version ─▶ look again
//! new rows (new_rows.rs)     defaults, SET
//! around a row (modifier/)   partition (routing.rs), triggers (triggers/), policies
//! each row (row.rs)          generated columns, NOT NULL, CHECK; its key and index entries
//! change them (writer.rs)    claim what must be unique (unique.rs) ─▶ put row and index entries
//!   ON CONFLICT (conflict.rs), UNIQUE … DEFERRABLE (postponed.rs, deferred_unique.rs)
//!   of published tables: into the change log (logging.rs); for subscriptions (replicated.rs)
//!   of tables that edge nodes copy: a mark for each deletion (deletions.rs)
//! provisional writes          which statements (provisional.rs) and triggers (trigger_reach.rs) can make them
//! large values                outside their rows (large_values.rs); those that a statement reads (needs.rs)
//! MERGE (merge.rs)           chooses between these steps for each row
//! afterwards (referential.rs) parents exist (parents.rs); children of changed parents follow
//!                            or at COMMIT, if their constraints say so (deferred.rs)
//! one row (single_row.rs)    row.rs without futures, if that is the whole write (footprint.rs) and no lock is contended
//! in WITH (crate::unseen)    what one part writes is hidden from the reads of the others
//! what is refused (violation.rs) in PostgreSQL's words, with COPY's line (lines.rs)
//! ```
//!
//! Locks are asked for in batches, one round for as many rows as a chunk holds. Everything is
//! buffered in the key-value transaction until its commit, so a failed statement leaves nothing.
//!
//! A statement does not see its own rows. Where it could come across them, what it inserts is read, and which rows
//! it changes is known by their keys, before its first write. That counts as memory of the relational engine's (53200).

mod actions;
mod children;
mod conflict;
pub mod deferred;
pub mod deferred_unique;
mod deletions;
pub mod exclusion;
mod footprint;
mod inverted;
mod key_changes;
pub mod large_values;
pub(crate) mod lines;
mod logging;
mod merge;
mod modifier;
mod needs;
pub mod new_foreign_key;
mod new_rows;
mod parents;
mod periods;
mod postponed;
pub mod provisional;
mod referential;
pub mod replicated;
mod routing;
mod row;
pub mod single_row;
pub(crate) mod targets;
mod trigger_reach;
mod triggers;
mod unique;
pub mod violation;
pub(crate) mod volatile;
mod writer;

use crate::deferred::Event;
use crate::execution::ExecContext;
use crate::row_subqueries::RowEvaluator;
use crate::table_code::TableCode;
use crate::{calls, projection, rows};
use core_domain::{Key, LockMode, LockedValue};
use datum::Datum;
use expr::Expr;
use futures::future::{BoxFuture, TryFutureExt};
use modifier::Stored;
use new_rows::NewRows;
use plan::{
    ConflictAction, InsertOp, MergeAction, OnConflict, TargetSource, UpdateOp, WriteOp, WritePlan,
};
use sql_base::Row;
use sql_base::memory::{Kept, row_bytes};
use sql_error::{SqlError, SqlResult};
use std::borrow::Cow;
use std::sync::Arc;
use syntax::schema::TriggerEvent;
use targets::Target;

pub use modifier::Modifier;
pub use referential::Effects;
pub use routing::admits;
pub use row::Rules;
pub use triggers::deferred::fire_deferred;
pub use triggers::fire_truncate;
pub use writer::{Change, Doomed, Writer};

/// Rows handled between two rounds of locks.
pub(crate) const CHUNK_ROWS: usize = 1000;

/// What a write did.
pub struct Written {
    pub count: u64,
    /// RETURNING.
    pub rows: Vec<Row>,
    /// Counts these.
    pub kept: Kept,
}

impl Written {
    /// Counts a row, and adds what RETURNING answers for it. `extra` columns of other tables came with it. `old` may be
    /// left out if there is a `new` version and RETURNING does not read it.
    ///
    /// # Errors
    /// 44000 if a view WITH CHECK OPTION would not show it.
    async fn add(
        &mut self,
        plan: &WritePlan,
        [old, new]: [Option<&Row>; 2],
        extra: &[Datum],
        modifier: &Modifier<'_>,
    ) -> SqlResult<()> {
        let (ctx, width) = (modifier.ctx, plan.table.columns.len());
        let [old, new] = [old, new].map(|version| version.map(|row| &row[..width]));
        let row = new.or(old).unwrap_or_default();
        self.count += 1;
        if !plan.view_checks.is_empty()
            && new.is_some()
            && let Some(view) =
                Box::pin(RowEvaluator::new(plan, ctx).first_violated(&plan.view_checks, row))
                    .await?
        {
            return Err(violation::check_option(&modifier.root, &view.name, row, &ctx.types));
        }
        let Some(returning) = &plan.returning else { return Ok(()) };
        let mut row = joined(row, extra);
        if let Some(start) = returning.versions_at {
            let row = row.to_mut();
            row.resize(start, Datum::Null);
            for version in [old, new] {
                let end = row.len() + width + 1;
                row.extend(version.into_iter().flatten().cloned());
                row.extend(version.map(|_| Datum::Bool(true)));
                row.resize(end, Datum::Null);
            }
        }
        if let Some(subqueries) = &returning.subqueries {
            row = Box::pin(RowEvaluator::new(plan, ctx).extended(subqueries, &row)).await?.into();
        }
        let row = project(&returning.exprs, &row, ctx).await?;
        self.kept.bytes(row_bytes(&row))?;
        self.rows.push(row);
        Ok(())
    }
}

/// A part of a statement with writing WITH queries adds its effects to `postponed`, which the caller finishes.
///
/// The future's type is erased, because it is too deep for the compiler's check of `Send` in callers.
pub fn execute<'a>(
    plan: &'a WritePlan,
    ctx: &'a Arc<ExecContext>,
    postponed: Option<&'a mut Effects>,
) -> BoxFuture<'a, SqlResult<Written>> {
    debug_assert_eq!(postponed.is_some(), ctx.unseen.is_some());
    Box::pin(run(plan, ctx, postponed).map_err(|mut error| {
        if plan.policies.is_active && error.shown_columns.is_some() {
            error.detail = None;
        }
        error
    }))
}

async fn run(
    plan: &WritePlan,
    ctx: &Arc<ExecContext>,
    mut postponed: Option<&mut Effects>,
) -> SqlResult<Written> {
    let mut effects = postponed.as_deref_mut().map(std::mem::take).unwrap_or_default();
    let mut written = Written { count: 0, rows: Vec::new(), kept: Kept::new() };
    let operations = operations(plan);
    let mut modifier = Modifier::of_plan(plan, ctx, &operations, &mut effects)?;
    modifier.begin().await?;
    match &plan.op {
        WriteOp::Insert(op) => insert(plan, op, &mut modifier, &mut written).await?,
        WriteOp::Update(op) if plan.instead => {
            Box::pin(change_view(plan, &op.source, &modifier, &mut written)).await?
        }
        WriteOp::Delete(op) if plan.instead => {
            Box::pin(change_view(plan, &op.source, &modifier, &mut written)).await?
        }
        WriteOp::Update(op) => update(plan, op, &mut modifier, &mut written).await?,
        WriteOp::Delete(op) => delete(plan, &op.source, &mut modifier, &mut written).await?,
        WriteOp::Merge(op) => {
            Box::pin(merge::execute(plan, op, &mut modifier, &mut written)).await?
        }
    }
    modifier.end().await?;
    match postponed {
        Some(postponed) => *postponed = effects,
        None => effects.finish(ctx).await?,
    }
    Ok(written)
}

async fn insert<'a>(
    plan: &WritePlan,
    op: &'a InsertOp,
    modifier: &mut Modifier<'a>,
    written: &mut Written,
) -> SqlResult<()> {
    let ctx = modifier.ctx;
    let mut new = NewRows::open(&op.source, &plan.table, modifier.batch_rows(), ctx)?;
    let mut touched = conflict::Touched::default();
    let shows_extra = plan.returning.as_ref().is_some_and(|returning| {
        returning.exprs.iter().flat_map(Expr::columns).any(|at| at >= plan.table.columns.len())
    });
    while let Some(chunk) = new.next(ctx).await? {
        ctx.check_cancel()?;
        let rows = match op.on_conflict.as_ref().filter(|_| !plan.instead) {
            None => modifier.insert(chunk).await?,
            Some(clause) => {
                Box::pin(conflict::insert(plan, modifier, chunk, clause, &mut touched)).await?
            }
        };
        for Stored { row, leaf, row_id, was_updated, old } in rows {
            let xmax = if was_updated { (ctx.txn.id().0 as u32).max(1) } else { 0 };
            let row_id = row_id.map_or(Datum::Null, Datum::Int8);
            let extra = [Datum::Oid(xmax), Datum::Oid(leaf), own_xmin(ctx), row_id];
            let extra: &[Datum] = if shows_extra { &extra } else { &[] };
            written.add(plan, [old.as_ref(), Some(&row)], extra, modifier).await?;
        }
    }
    Ok(())
}

async fn update(
    plan: &WritePlan,
    op: &UpdateOp,
    modifier: &mut Modifier<'_>,
    written: &mut Written,
) -> SqlResult<()> {
    let ctx = modifier.ctx;
    let mut targets = targets::find(plan, &op.source, &modifier.root, ctx).await?;
    let kept = Kept::new();
    while let Some(chunk) = targets.next(modifier, &kept).await? {
        for mut batch in modifier.batches_of_locked(chunk, |target| &target.externals) {
            ctx.locked_values().fetch(&mut batch, || needs::of_plan(plan)).await?;
            let mut changes = Vec::with_capacity(batch.len());
            let mut extras = Vec::with_capacity(batch.len());
            for target in batch {
                let input = joined(&target.old[..plan.table.columns.len()], &target.extra);
                let new = assign(&op.set, &target.old, &input, ctx).await?;
                let old = plan.returns_versions().then(|| target.old.clone());
                changes.push(Change {
                    key: target.key,
                    old: target.old,
                    lineage: target.lineage,
                    externals: target.externals,
                    new,
                });
                extras.push((old, target.extra));
            }
            let new = modifier.update(targets.leaf(), changes).await?;
            targets.note_changed(&new)?;
            for (stored, (old, mut extra)) in new.into_iter().zip(extras) {
                if plan.table.is_partitioned() {
                    extra[0] = Datum::Oid(stored.leaf);
                }
                if matches!(op.source, TargetSource::Rel { has_xmin: true, .. }) {
                    extra[usize::from(plan.table.covers_others())] = own_xmin(ctx);
                }
                written.add(plan, [old.as_ref(), Some(&stored.row)], &extra, modifier).await?;
            }
        }
        kept.give_back();
    }
    Ok(())
}

async fn delete(
    plan: &WritePlan,
    source: &TargetSource,
    modifier: &mut Modifier<'_>,
    written: &mut Written,
) -> SqlResult<()> {
    let mut targets = targets::find(plan, source, &modifier.root, modifier.ctx).await?;
    let kept = Kept::new();
    while let Some(chunk) = targets.next(modifier, &kept).await? {
        for mut batch in modifier.batches_of_locked(chunk, |target| &target.externals) {
            modifier.ctx.locked_values().fetch(&mut batch, || needs::of_plan(plan)).await?;
            let doomed = |Target { key, old, externals, .. }: &Target| Doomed {
                key: key.clone(),
                row: old.clone(),
                externals: externals.clone(),
            };
            let rows = batch.iter().map(doomed).collect();
            let count = modifier.delete(targets.leaf(), rows).await?;
            for target in &batch[..count] {
                written.add(plan, [Some(&target.old), None], &target.extra, modifier).await?;
            }
        }
        kept.give_back();
    }
    Ok(())
}

/// UPDATE or DELETE by INSTEAD OF triggers. The view's rows are not locked.
async fn change_view(
    plan: &WritePlan,
    source: &TargetSource,
    modifier: &Modifier<'_>,
    written: &mut Written,
) -> SqlResult<()> {
    let TargetSource::Rel { rel, plans, .. } = source else {
        return Err(SqlError::internal("a view's rows are not found by a query"));
    };
    let ctx = modifier.ctx;
    let mut found = rows::stream(&rows::plan(rel, plans, ctx)?, ctx).await?;
    while let Some(chunk) = found.next(CHUNK_ROWS).await? {
        for row in chunk {
            let (old, extra) = row.split_at(plan.table.columns.len());
            let new = match &plan.op {
                WriteOp::Update(op) => Some(assign(&op.set, old, &row, ctx).await?),
                WriteOp::Insert(_) | WriteOp::Delete(_) | WriteOp::Merge(_) => None,
            };
            let (old, is_update) = (old.to_vec(), new.is_some());
            if let Some(done) = modifier.fire_instead(Event::of_row(Some(old.clone()), new)).await?
            {
                let versions =
                    if is_update { [Some(&old), Some(&done.row)] } else { [Some(&done.row), None] };
                written.add(plan, versions, extra, modifier).await?;
            }
        }
    }
    Ok(())
}

/// What `plan` may do to rows, in the order in which BEFORE statement triggers fire.
fn operations(plan: &WritePlan) -> Cow<'static, [TriggerEvent]> {
    use TriggerEvent::{Delete, Insert, Update};
    Cow::Borrowed(match &plan.op {
        WriteOp::Insert(InsertOp {
            on_conflict: Some(OnConflict { action: ConflictAction::Update { .. }, .. }),
            ..
        }) => &[Insert, Update],
        WriteOp::Insert(_) => &[Insert],
        WriteOp::Update(_) => &[Update],
        WriteOp::Delete(_) => &[Delete],
        WriteOp::Merge(merge) => {
            let has = |operation: &TriggerEvent| {
                merge.actions.iter().any(|action| match action {
                    MergeAction::Insert(_) => *operation == Insert,
                    MergeAction::Update { .. } => *operation == Update,
                    MergeAction::Delete => *operation == Delete,
                    MergeAction::Nothing => false,
                })
            };
            return [Insert, Update, Delete].into_iter().filter(has).collect();
        }
    })
}

/// The items of all SET clauses.
fn assignments(plan: &WritePlan) -> Vec<&(usize, Expr)> {
    match &plan.op {
        WriteOp::Update(UpdateOp { set, .. })
        | WriteOp::Insert(InsertOp {
            on_conflict: Some(OnConflict { action: ConflictAction::Update { set, .. }, .. }),
            ..
        }) => set.iter().collect(),
        WriteOp::Merge(merge) => {
            let sets = merge.actions.iter().filter_map(|action| match action {
                MergeAction::Update { set, .. } => Some(set),
                MergeAction::Insert(_) | MergeAction::Delete | MergeAction::Nothing => None,
            });
            sets.flatten().collect()
        }
        WriteOp::Insert(_) | WriteOp::Delete(_) => Vec::new(),
    }
}

/// `xmin` of the row at `key`, which the transaction has locked.
async fn stored_xmin(ctx: &ExecContext, code: &TableCode, key: &Key) -> SqlResult<u32> {
    let locked = ctx.txn.lock(std::slice::from_ref(key), LockMode::KeyShare, ctx.wait()).await?;
    if let [LockedValue::Locked { value: Some(value), .. }] = &locked[..]
        && let Datum::Oid(xmin) = code.view(value)?.xmin()?
    {
        return Ok(xmin);
    }
    Err(SqlError::internal("a locked row is gone"))
}

/// `xmin` of the rows that the statement writes.
fn own_xmin(ctx: &ExecContext) -> Datum {
    Datum::Oid(ctx.xmin())
}

fn joined<'r>(row: &'r [Datum], extra: &[Datum]) -> Cow<'r, [Datum]> {
    if extra.is_empty() { row.into() } else { [row, extra].concat().into() }
}

/// The old row with `set` applied; its expressions read `input`.
async fn assign(
    set: &[(usize, Expr)],
    old: &[Datum],
    input: &[Datum],
    ctx: &ExecContext,
) -> SqlResult<Row> {
    let (mut new, eval) = (old.to_vec(), ctx.eval());
    for (ordinal, expr) in set {
        new[*ordinal] = match ctx.calls_routines {
            true => Box::pin(ctx.evaluate(expr, input)).await?,
            false => expr.eval(input, &eval)?,
        };
    }
    Ok(new)
}

async fn project(exprs: &[Expr], row: &[Datum], ctx: &ExecContext) -> SqlResult<Row> {
    match ctx.calls_routines {
        true => Box::pin(calls::project(exprs, row, &ctx.eval(), ctx)).await,
        false => projection::project(exprs, row, &ctx.eval()),
    }
}

async fn holds(condition: Option<&Expr>, row: &[Datum], ctx: &ExecContext) -> SqlResult<bool> {
    match condition {
        Some(condition) if ctx.calls_routines => {
            Box::pin(calls::holds(condition, row, &ctx.eval(), ctx)).await
        }
        _ => projection::passes(condition, row, &ctx.eval()),
    }
}

pub fn lock_refused() -> SqlError {
    SqlError::internal("a lock was neither taken nor refused")
}
