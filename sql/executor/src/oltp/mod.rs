//! Point and short-range reads, straight on the key-value transaction.
//!
//! ```text
//! access (rows by key) ─▶ filter ─▶ lock, look again ─▶ offset, limit ─▶ project
//! ```
//!
//! Pages come from the store as the client takes rows. Statements that need more run on `rows`.
//!
//! `FOR UPDATE`: rows found at the statement's snapshot are locked, their newest versions read, and
//! the filter asked again (READ COMMITTED's second look; protocol.md, rule 6).

mod to_fetch;

pub use to_fetch::ToFetch;

use crate::access::{Cursor, Found};
use crate::execution::ExecContext;
use crate::hits::Hits;
use crate::large_values::has_externals;
use crate::projection::passes;
use crate::rows::compare_keys;
use crate::stored_row::{Picked, StoredRow};
use crate::stream::{RowSource, RowStream};
use crate::table_code::TableCode;
use crate::{calls, row_locks};
use async_trait::async_trait;
use core_domain::{LockMode, LockedValue, ReadAt};
use datum::Datum;
use expr::{EvalContext, Expr, Needs};
use plan::conditions::rejects_all;
use plan::{Access, OltpPlan, SortKey};
use sql_base::Row;
use sql_base::memory::{Computed, Kept, batch_bytes_max, row_bytes};
use sql_error::{SqlError, SqlResult};
use std::sync::Arc;

const FIRST_PAGE_ROWS_MAX: usize = 1000;

/// Runs the plan. Short results come ready; long ones as a stream.
pub async fn execute(plan: &OltpPlan, ctx: &Arc<ExecContext>) -> SqlResult<RowStream> {
    let eval = ctx.eval();
    let mut window = Window::of(plan, &eval)?;
    let Some(table) = &plan.table else {
        let rows = computed_rows(plan, &mut window, ctx).await?;
        return Ok(RowStream::ready(rows));
    };
    if window.is_over() || plan.filter.as_ref().is_some_and(|filter| rejects_all(filter, &eval)) {
        return Ok(RowStream::ready(Vec::new()));
    }
    let code = ctx.code(table)?;
    let mut cursor = Cursor::open(&plan.access, &code, ctx, ctx.read_at)?;
    cursor.count_for(plan);
    cursor.push_down_part(plan.filter.as_ref(), &plan.columns, ctx);
    // A unique value may stand for two rows then. Locking the old one is refused, wherever it comes.
    let has_twins = plan.lock.is_none() && cursor.may_meet_displaced(ctx);
    if has_twins && !plan.ties.is_empty() {
        let mut rows: Vec<Row> = Vec::new();
        let kept = Kept::new();
        while let Some(page) = cursor.next(ctx, &plan.columns, usize::MAX).await? {
            ctx.check_cancel()?;
            let page = filter(page, plan.filter.as_ref(), usize::MAX, ctx).await?;
            let before = rows.len();
            rows.extend(page.into_iter().map(|found| found.row));
            kept.rows_once(&rows[before..])?;
        }
        let rows = sort(rows, &plan.ties, &eval)?;
        let rows = window.cut(rows);
        return Ok(RowStream::ready(project_all(&plan.project, &rows, Row::as_slice, ctx).await?));
    }
    if plan.filter.is_none() && plan.lock.is_none() && cursor.scans_index() {
        cursor.skip(usize::try_from(std::mem::take(&mut window.skip)).unwrap_or(usize::MAX));
    }
    // The first page is read at once: most results end there.
    let first = match picked(plan) {
        None => page(plan, &code, &mut cursor, &mut window, ctx).await?,
        Some(ordinals) => {
            let hits = cursor
                .hits(ctx, window.wanted().min(FIRST_PAGE_ROWS_MAX))
                .await?
                .unwrap_or_default();
            cursor.report(ctx);
            ctx.check_cancel()?;
            if hits.has_external(&code, &ordinals) {
                cursor.unread(hits);
                Box::pin(page(plan, &code, &mut cursor, &mut window, ctx)).await?
            } else {
                let rows = stored_rows(hits, Picked { code: code.clone(), ordinals }, &mut window)?;
                if window.is_over() || cursor.is_at_end() {
                    return Ok(RowStream::stored(rows));
                }
                let rows = rows.iter().map(StoredRow::decode).collect::<SqlResult<_>>()?;
                Page { rows, rest: Vec::new(), more: true }
            }
        }
    };
    match first {
        Page { rows, rest, more: false } if rest.is_empty() => Ok(RowStream::ready(rows)),
        Page { rows, rest, more } => Ok(RowStream::pull(Box::new(Scan {
            plan: plan.clone(),
            code,
            cursor,
            window,
            ctx: ctx.clone(),
            ready: rows.into_iter(),
            rest,
            more,
        }))),
    }
}

/// What `window` leaves of `hits`.
fn stored_rows(mut hits: Hits, picked: Picked, window: &mut Window) -> SqlResult<Vec<StoredRow>> {
    let picked = Arc::new(picked);
    window.skip -= hits.skip(usize::try_from(window.skip).unwrap_or(usize::MAX)) as u64;
    let mut rows = Vec::with_capacity(hits.left());
    while let Some(hit) = hits.take(&picked.code)? {
        rows.extend(hit.stored().map(|value| StoredRow { value, picked: picked.clone() }));
    }
    Ok(window.cut(rows))
}

/// The columns by ordinal, if the plan only picks some of each row of a span.
fn picked(plan: &OltpPlan) -> Option<Vec<usize>> {
    if !plan.access.is_by_row_key() || plan.filter.is_some() || plan.lock.is_some() {
        return None;
    }
    let ordinal = |expr: &Expr| match expr {
        Expr::Column { index, .. } => Some(*index),
        _ => None,
    };
    plan.project.iter().map(ordinal).collect()
}

/// What OFFSET and LIMIT leave.
struct Window {
    skip: u64,
    /// `None`: no limit.
    left: Option<u64>,
}

impl Window {
    fn of(plan: &OltpPlan, eval: &EvalContext<'_>) -> SqlResult<Self> {
        let count = |expr: &Option<Expr>, word: &str, state: &str| -> SqlResult<Option<u64>> {
            let Some(expr) = expr else { return Ok(None) };
            match expr.eval(&[], eval)?.as_i64() {
                None => Ok(None),
                Some(n) if n < 0 => {
                    Err(SqlError::new(state, format!("{word} must not be negative")))
                }
                Some(n) => Ok(Some(n as u64)),
            }
        };
        Ok(Self {
            skip: count(&plan.offset, "OFFSET", "2201X")?.unwrap_or(0),
            left: count(&plan.limit, "LIMIT", "2201W")?,
        })
    }

    fn is_over(&self) -> bool {
        self.left == Some(0)
    }

    /// How many more rows matter.
    fn wanted(&self) -> usize {
        match self.left {
            Some(left) => usize::try_from(left.saturating_add(self.skip)).unwrap_or(usize::MAX),
            None => usize::MAX,
        }
    }

    fn cut<T>(&mut self, mut rows: Vec<T>) -> Vec<T> {
        let skip = usize::try_from(self.skip).unwrap_or(usize::MAX).min(rows.len());
        if skip > 0 {
            rows.drain(..skip);
            self.skip -= skip as u64;
        }
        if let Some(left) = &mut self.left {
            rows.truncate(usize::try_from(*left).unwrap_or(usize::MAX));
            *left -= rows.len() as u64;
        }
        rows
    }
}

struct Page {
    rows: Vec<Row>,
    /// The rows after those, for which the select list is still to be computed.
    rest: Vec<Found>,
    more: bool,
}

/// Reads until there are rows or the end is reached.
async fn page(
    plan: &OltpPlan,
    code: &Arc<TableCode>,
    cursor: &mut Cursor,
    window: &mut Window,
    ctx: &Arc<ExecContext>,
) -> SqlResult<Page> {
    let eval = ctx.eval();
    loop {
        let hint = if plan.filter.is_some() { usize::MAX } else { window.wanted() };
        let needs = || Needs::of(&plan.filter);
        let Some(found) = cursor.next_for(ctx, &plan.columns, hint, needs).await? else {
            return Ok(Page { rows: Vec::new(), rest: Vec::new(), more: false });
        };
        ctx.check_cancel()?;
        let found = match plan.lock {
            // Only what is returned is locked.
            Some(_) if window.left.is_some() => {
                let mut kept = Vec::new();
                for one in found {
                    if kept.len() >= window.wanted() {
                        break;
                    }
                    if holds(plan.filter.as_ref(), &one.row, &eval, ctx).await? {
                        kept.extend(lock(vec![one], plan, code, cursor, ctx).await?);
                    }
                }
                kept
            }
            _ => {
                let found = filter(found, plan.filter.as_ref(), window.wanted(), ctx).await?;
                lock(found, plan, code, cursor, ctx).await?
            }
        };
        let mut rest = window.cut(found);
        let rows = project_batch(&plan.project, &mut rest, ctx).await?;
        let more = !cursor.is_at_end() && !window.is_over();
        if !rows.is_empty() || !more {
            return Ok(Page { rows, rest, more });
        }
    }
}

struct Scan {
    plan: OltpPlan,
    code: Arc<TableCode>,
    cursor: Cursor,
    window: Window,
    ctx: Arc<ExecContext>,
    ready: std::vec::IntoIter<Row>,
    /// As [`Page::rest`].
    rest: Vec<Found>,
    more: bool,
}

#[async_trait]
impl RowSource for Scan {
    async fn next(&mut self, rows_max: usize) -> SqlResult<Option<Vec<Row>>> {
        if self.ready.len() == 0 && !self.rest.is_empty() {
            let rows = project_batch(&self.plan.project, &mut self.rest, &self.ctx).await?;
            self.ready = rows.into_iter();
        } else if self.ready.len() == 0 && self.more {
            let Self { plan, code, cursor, window, ctx, .. } = self;
            let Page { rows, rest, more } = page(plan, code, cursor, window, ctx).await?;
            self.ready = rows.into_iter();
            (self.rest, self.more) = (rest, more);
        }
        let rows: Vec<Row> = match self.ready.len() <= rows_max {
            true => std::mem::take(&mut self.ready).collect(),
            false => self.ready.by_ref().take(rows_max).collect(),
        };
        Ok((!rows.is_empty()).then_some(rows))
    }
}

async fn computed_rows(
    plan: &OltpPlan,
    window: &mut Window,
    ctx: &ExecContext,
) -> SqlResult<Vec<Row>> {
    let Access::Values(exprs) = &plan.access else {
        return Err(SqlError::internal("a plan without a table reads one"));
    };
    let eval = ctx.eval();
    let mut rows = Vec::with_capacity(exprs.len());
    for exprs in exprs {
        if rows.len() >= window.wanted() {
            break;
        }
        let row = calls::project(exprs, &[], &eval, ctx).await?;
        if holds(plan.filter.as_ref(), &row, &eval, ctx).await? {
            rows.push(row);
        }
    }
    let rows = window.cut(rows);
    project_all(&plan.project, &rows, Row::as_slice, ctx).await
}

/// Takes the first of `found`, until the values that are computed for them fill a batch.
async fn project_batch(
    exprs: &[Expr],
    found: &mut Vec<Found>,
    ctx: &ExecContext,
) -> SqlResult<Vec<Row>> {
    let computes = exprs.iter().any(|expr| !matches!(expr, Expr::Column { .. }));
    let (mut out, mut bytes, eval) = (Vec::with_capacity(found.len()), 0, ctx.eval());
    let mut computed = Computed::default();
    let fetched = ctx.values_at(ctx.read_at).fetch_batch(found, || Needs::of(exprs)).await?;
    while bytes < batch_bytes_max()
        && let Some(next) = found[..fetched].get(out.len())
    {
        let row = calls::project(exprs, &next.row, &eval, ctx).await?;
        if computes {
            let own = row_bytes(&row);
            computed.bytes(own)?;
            bytes += own;
        }
        out.push(row);
    }
    found.drain(..out.len());
    Ok(out)
}

/// # Errors
/// Those of the expressions; 53200 if their values are too large together.
async fn project_all<T>(
    exprs: &[Expr],
    rows: &[T],
    columns: fn(&T) -> &[Datum],
    ctx: &ExecContext,
) -> SqlResult<Vec<Row>> {
    let computes = exprs.iter().any(|expr| !matches!(expr, Expr::Column { .. }));
    let mut computed = Computed::default();
    let (mut out, eval) = (Vec::with_capacity(rows.len()), ctx.eval());
    for row in rows {
        let row = calls::project(exprs, columns(row), &eval, ctx).await?;
        if computes {
            computed.bytes(row_bytes(&row))?;
        }
        out.push(row);
    }
    Ok(out)
}

/// As [`passes`], but it holds no thread while a routine waits.
async fn holds(
    filter: Option<&Expr>,
    row: &[Datum],
    eval: &EvalContext<'_>,
    ctx: &ExecContext,
) -> SqlResult<bool> {
    match filter {
        Some(filter) if ctx.calls_routines => Box::pin(calls::holds(filter, row, eval, ctx)).await,
        _ => passes(filter, row, eval),
    }
}

/// No more are asked than it takes to find `enough`: the filter may take advisory locks.
async fn filter(
    found: Vec<Found>,
    filter: Option<&Expr>,
    enough: usize,
    ctx: &ExecContext,
) -> SqlResult<Vec<Found>> {
    let Some(filter) = filter else { return Ok(found) };
    let (mut kept, eval) = (Vec::with_capacity(found.len()), ctx.eval());
    for found in found {
        if kept.len() >= enough {
            break;
        }
        if holds(Some(filter), &found.row, &eval, ctx).await? {
            kept.push(found);
        }
    }
    Ok(kept)
}

/// FOR UPDATE and its kin: the newest versions of those rows that still qualify.
async fn lock(
    found: Vec<Found>,
    plan: &OltpPlan,
    code: &Arc<TableCode>,
    cursor: &Cursor,
    ctx: &ExecContext,
) -> SqlResult<Vec<Found>> {
    let Some(wanted) = plan.lock else { return Ok(found) };
    if found.is_empty() {
        return Ok(found);
    }
    let eval = ctx.eval();
    let keys = found.iter().map(Found::key_to_lock).collect::<Result<Vec<_>, _>>()?;
    let locked = row_locks::lock(ctx, code, &keys, wanted).await?;
    let (mut kept, memory) = (Vec::with_capacity(found.len()), Kept::new());
    for (found, locked) in found.into_iter().zip(locked) {
        let LockedValue::Locked { value: Some(value), committed_at, .. } = locked else { continue };
        if wanted.mode == LockMode::KeyShare
            && committed_at > ctx.snapshot
            && row_locks::keeps_snapshot(ctx, code, &found.key, &value).await?
        {
            kept.push(found);
            continue;
        }
        let mut row = code.decode_all(&value)?;
        let needs = || {
            cursor
                .needs_to_admit()
                .and(&plan.filter)
                .and_columns(plan.project.iter().flat_map(Expr::columns))
        };
        if has_externals(&row) {
            ctx.values_at(ReadAt::Latest).fetch_row(&mut row, needs).await?;
            memory.bytes(row_bytes(&row))?;
        }
        // A volatile filter is not asked twice about one version of a row.
        let filter =
            plan.filter.as_ref().filter(|own| committed_at > ctx.snapshot || !own.is_volatile());
        // The access's own conditions are not in `filter`.
        if cursor.admits(&found.key, &row, &eval)? && passes(filter, &row, &eval)? {
            kept.push(Found::new(found.key, row));
        }
    }
    Ok(kept)
}

/// Sorts rows, stable.
fn sort(rows: Vec<Row>, keys: &[SortKey], eval: &EvalContext<'_>) -> SqlResult<Vec<Row>> {
    if keys.is_empty() || rows.len() < 2 {
        return Ok(rows);
    }
    let mut keyed = Vec::with_capacity(rows.len());
    for row in rows {
        let mut values = Vec::with_capacity(keys.len());
        for key in keys {
            values.push(key.expr.eval(&row, eval)?);
        }
        keyed.push((values, row));
    }
    eval.sort(&mut keyed, |(a, _), (b, _)| compare_keys(keys, a, b))?;
    Ok(keyed.into_iter().map(|(_, row)| row).collect())
}
