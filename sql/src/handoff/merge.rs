//! Merges the rows of some hints, one hint after the other, in the open transaction of a session.
//!
//! ```text
//! hold the tables ─▶ map each row to its table's present form (mapping.rs) ─▶ lock it
//!   ─▶ decide (decide.rs) ─▶ write them all (rows.rs)
//! a row cannot be converted, may be hidden, or breaks a constraint ─▶ nothing of this hint, but a record of each row
//! a row's table was dropped or truncated ─▶ a record of that row, as if the hint had come just before
//! ```

use super::decide::{Change, Decision, Meeting};
use super::failures::{Attempt, Failures};
use super::locks::{Ahead, LOCK_TIMEOUT};
use super::mapping::{Mapping, Obstacle, hex, table_of};
use super::marks::{self, Marks};
use super::record::{ConflictRecord, Sides};
use super::rows::{RowChange, runs_user_code, write_rows};
use core_domain::token::Dot;
use core_domain::{
    Hint, HintChange, Key, KvTransaction, ReadAt, TableId, Timeline, Timestamp, Value,
};
use executor::execution::ExecContext;
use executor::write::Effects;
use session::Session;
use session::server::is_row;
use sql_base::limits::Limits;
use sql_error::{SqlError, SqlResult, sqlstate};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// How long the user code of one hint may run, and how much longer for each of its rows.
const CODE_TIMEOUT: Duration = Duration::from_secs(5);
const CODE_TIMEOUT_PER_ROW: Duration = Duration::from_millis(10);
/// Locking many rows takes time even if all are free.
const LOCK_TIMEOUT_PER_ROW: Duration = Duration::from_micros(200);
const HIDDEN: &str = "row-level security may hide the stored row from the writer";

/// What goes on record.
type Met = Vec<(ConflictRecord, Sides)>;

pub(super) struct Merge {
    /// `None`: none of the hints' tables is left.
    ctx: Option<Arc<ExecContext>>,
    mappings: BTreeMap<TableId, Mapping>,
    ahead: Ahead,
    marks: Marks,
    /// The transaction's first hint.
    first: Option<Dot>,
    /// As [`Batch::records_repeats`](super::batch::Batch::records_repeats).
    records_repeats: bool,
}

/// The rows of one hint.
#[derive(Default)]
struct Mapped {
    changes: Vec<Change>,
    /// Those that have no place in a table.
    stranded: Met,
    /// Why the others must not be written either.
    refusal: Option<String>,
}

impl Merge {
    /// Holds the tables of the hints against schema changes, as the statements themselves would, and locks their rows.
    pub async fn begin(
        session: &mut Session,
        kv: &dyn KvTransaction,
        hints: &[&Arc<Hint>],
        records_repeats: bool,
    ) -> SqlResult<Self> {
        let mut catalog = session.catalog().await?;
        let ids = storage_of(hints);
        let mut tables = BTreeMap::new();
        for id in &ids {
            if let Some(table) = table_of(kv, *id, ReadAt::Latest, &catalog).await? {
                tables.insert(table.oid, table);
            }
        }
        let mut ctx = None;
        for table in tables.values() {
            let code = session.server().shared.codes.get(table, &catalog)?;
            ctx = Some(session.hold_for_writes(&code).await?);
        }
        if let Some(ctx) = &ctx {
            catalog.clone_from(&ctx.catalog);
        }
        let (server, mut mappings) = (session.server().clone(), BTreeMap::new());
        for id in ids {
            mappings.insert(id, Mapping::load(kv, id, &catalog, &server).await?);
        }
        let (ahead, marks) = (Ahead::default(), Marks::default());
        let mut merge = Self {
            ctx,
            mappings,
            ahead,
            marks,
            first: hints.first().map(|hint| hint.dot),
            records_repeats,
        };
        // All at once and in key order, as most transactions lock theirs. The order of the hints would cause many deadlocks.
        let rows = merge.keys_of(hints);
        if !rows.is_empty() {
            let mut marked: Vec<Key> =
                rows.iter().map(|row| marks::key_of(row, &catalog)).collect();
            marked.sort_unstable();
            // One limit for all, because the locks that it has are already in the way of others.
            let timeout =
                LOCK_TIMEOUT + LOCK_TIMEOUT_PER_ROW * u32::try_from(rows.len()).unwrap_or(u32::MAX);
            let locking = async {
                merge.ahead.lock(kv, rows).await?;
                merge.ahead.lock(kv, marked).await
            };
            let locked = tokio::time::timeout(timeout, locking).await;
            locked.map_err(|_| {
                SqlError::new(sqlstate::LOCK_NOT_AVAILABLE, "others hold the rows")
            })??;
        }
        Ok(merge)
    }

    /// Writes the rows of one hint, or none of them, and returns its conflicts.
    pub async fn bring_in(
        &mut self,
        session: &mut Session,
        hint: &Hint,
        timeline: &Timeline,
        failures: &mut Failures,
    ) -> SqlResult<Met> {
        let Mapped { changes, stranded: mut met, mut refusal } = self.map_rows(hint)?;
        let Some(ctx) = self.ctx.clone() else { return Ok(met) };
        let mut meetings = Vec::with_capacity(changes.len());
        for change in changes {
            meetings
                .push(change.meet(&ctx, hint, &mut self.ahead, &mut self.marks, timeline).await?);
        }
        let lacks_defaults = meetings.iter().any(|meeting| meeting.change.lacks_defaults());
        let runs_user_code = lacks_defaults || has_user_code(&meetings, &ctx);
        let is_first = self.first == Some(hint.dot);
        let attempt = Attempt { dot: hint.dot, runs_user_code, is_first };
        let rows = u32::try_from(meetings.len()).unwrap_or(u32::MAX);
        let timeout = runs_user_code.then_some(CODE_TIMEOUT + CODE_TIMEOUT_PER_ROW * rows);
        let deadline = timeout.map(|timeout| tokio::time::Instant::now() + timeout);
        let ctx = Arc::new(ctx.with_limits(Limits { statement: deadline, ..ctx.limits }));
        if lacks_defaults {
            let filling = async { fill_all_defaults(&mut meetings, &ctx) };
            let filled = session.step(filling, timeout).await;
            refusal = refusal.or(refusal_of(filled, session, attempt, failures).await?);
        }
        let mut decisions = Vec::with_capacity(meetings.len());
        for mut meeting in meetings {
            if runs_user_code {
                meeting.locked = None;
            }
            decisions.push(meeting.decide(hint, &ctx.catalog)?);
        }
        if refusal.is_none() && decisions.iter().any(|decision| decision.is_hidden) {
            refusal = Some(HIDDEN.to_owned());
        }
        if refusal.is_none() {
            let rows: Vec<&RowChange> = decisions.iter().map(|decision| &decision.row).collect();
            let writing = write_rows(&ctx, &rows, Effects::without_actions());
            let written = session.step(writing, timeout).await;
            refusal = refusal_of(written, session, attempt, failures).await?;
        }
        for Decision { row, record, sides, is_conflict, is_repeated, .. } in decisions {
            if let Some(reason) = &refusal {
                met.push((record.refused(reason), sides));
                continue;
            }
            if (row.is_written() || row.deleted_at == Some(Timestamp::ZERO))
                && let Some(mark) = row.mark
            {
                self.marks.written.insert(row.key, mark);
            }
            if is_conflict && (self.records_repeats || !is_repeated) {
                met.push((record, sides));
            }
        }
        Ok(met)
    }

    /// The present keys of the hints' rows, sorted.
    fn keys_of(&self, hints: &[&Arc<Hint>]) -> Vec<Key> {
        let key = |(id, change): (TableId, &HintChange)| {
            let (target, ctx) = (self.mappings[&id].merges_into()?, self.ctx.as_ref()?);
            match target.rewritten_at() {
                Some(_) => Change::new(target, change, ctx).ok().map(|change| change.key),
                None => Some(change.key.clone()),
            }
        };
        let keys: BTreeSet<Key> =
            hints.iter().flat_map(|hint| rows_of(hint)).filter_map(key).collect();
        keys.into_iter().collect()
    }

    fn map_rows(&self, hint: &Hint) -> SqlResult<Mapped> {
        let (mut mapped, mut keys) = (Mapped::default(), BTreeSet::new());
        for (id, change) in rows_of(hint) {
            let mapping = &self.mappings[&id];
            let (reason, refuses_all) = match mapping.merges_into().zip(self.ctx.as_ref()) {
                Some((target, ctx)) => match Change::new(target, change, ctx) {
                    Ok(own) if keys.insert(own.key.clone()) => {
                        mapped.changes.push(own);
                        continue;
                    }
                    Ok(_) => ("two rows have the same converted key".to_owned(), true),
                    Err(error) if mapping.layout.is_some() => (error.message.clone(), true),
                    Err(error) => return Err(error),
                },
                None => {
                    let obstacle = mapping.obstacle.unwrap_or(Obstacle::Dropped);
                    (obstacle.reason().to_owned(), obstacle == Obstacle::Recomputed)
                }
            };
            let (mut record, sides) = stranded(hint, change, mapping, &reason);
            // A deletion leaves nothing to decide where all rows have gone.
            record.is_open = change.value.is_some()
                || !matches!(mapping.obstacle, Some(Obstacle::Dropped | Obstacle::Truncated));
            mapped.stranded.push((record, sides));
            if refuses_all {
                mapped.refusal.get_or_insert(reason);
            }
        }
        Ok(mapped)
    }
}

/// Its changes of rows, each with its storage. The others are of index entries.
fn rows_of(hint: &Hint) -> impl Iterator<Item = (TableId, &HintChange)> {
    let rows = hint.changes.iter().filter(|change| is_row(&change.key));
    rows.filter_map(|change| Some((change.key.table()?, change)))
}

fn storage_of(hints: &[&Arc<Hint>]) -> BTreeSet<TableId> {
    hints.iter().flat_map(|hint| rows_of(hint)).map(|(id, _)| id).collect()
}

/// The record of a row that has no place in a table. Its key and its sides stay as they were written.
fn stranded(
    hint: &Hint,
    change: &HintChange,
    mapping: &Mapping,
    reason: &str,
) -> (ConflictRecord, Sides) {
    let before = change.seen.as_ref().and_then(|seen| seen.value.clone());
    let sides = Sides { before, ours: change.value.clone(), theirs: None };
    let layout = mapping.layout.as_ref();
    let text = |row: &Value| layout.map_or_else(|| hex(row), |layout| layout.text(row));
    let table = layout.map_or_else(|| change.key.to_string(), |layout| layout.name.clone());
    let rows = [sides.before.as_ref().map(text), sides.ours.as_ref().map(text)];
    (ConflictRecord::stranded(hint, &change.key, table, rows, reason), sides)
}

fn has_user_code(meetings: &[Meeting], ctx: &ExecContext) -> bool {
    let mut tables = meetings.chunk_by(|a, b| Arc::ptr_eq(&a.change.code, &b.change.code));
    tables.any(|rows| runs_user_code(&rows[0].change.code, ctx))
}

fn fill_all_defaults(meetings: &mut [Meeting], ctx: &Arc<ExecContext>) -> SqlResult<()> {
    meetings.iter_mut().try_for_each(|meeting| meeting.change.fill_defaults(ctx))
}

/// Undoes a step that has failed for good, and returns the reason.
///
/// # Errors
/// That of the step, if a later try may succeed.
async fn refusal_of(
    step: SqlResult<()>,
    session: &mut Session,
    attempt: Attempt,
    failures: &mut Failures,
) -> SqlResult<Option<String>> {
    match step {
        Ok(()) => Ok(None),
        Err(error) if failures.may_retry(attempt, &error) => Err(error),
        Err(error) => {
            session.undo_step().await?;
            Ok(Some(error.message.clone()))
        }
    }
}
