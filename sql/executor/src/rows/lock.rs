//! FOR UPDATE and its kin over a relational query.
//!
//! The rows that the query finds are locked. Where one of them has changed since the statement's
//! snapshot, READ COMMITTED looks again (PostgreSQL's manual, 13.2.1): the query runs over the newest
//! version of that row, beside the same rows of the other tables as before, and nothing else.
//!
//! ```text
//! SELECT t.id, n, m FROM t JOIN u ON t.id = u.id WHERE n < 50 FOR UPDATE OF t
//! found 1|10|100     t's row has n = 11 by now     t = (1, 11), u = (1, 100)     ─▶ 1|11|100
//! found 2|20|200     t's row has n = 90 by now     t = (2, 90), u = (2, 200)     ─▶ no row; it stays locked
//! ```
//!
//! Under REPEATABLE READ a changed row is a conflict, raised by the lock itself.
//!
//! No more rows are locked than are wanted (`Demand`).

use super::to_lock::SelectList;
use crate::execution::{ALL, Batch, Demand, ExecContext, Input, Operator, Pending, QueryContext};
use crate::partitions::{locate, reordered};
use crate::table_code::TableCode;
use crate::{displaced, row_locks};
use async_trait::async_trait;
use catalog::TableDescriptor;
use core_domain::{Key, LockMode, LockedValue, ReadAt};
use datum::Datum;
use expr::{Expr, Needs};
use parking_lot::Mutex;
use plan::{Rel, RelNode, RowLock, RowSource, SourceId, SourceRows, physical};
use sql_base::Row;
use sql_base::memory::Kept;
use sql_error::{SqlError, SqlResult};
use std::collections::HashMap;
use std::sync::Arc;

pub(super) struct Lock {
    input: Input,
    plan: Arc<physical::Lock>,
    demand: Demand,
    /// In a cursor, and in a statement whose WITH queries write: all rows are found before the first is locked.
    pending: Option<Arc<Mutex<Pending>>>,
    /// In a cursor: what is computed only for the rows that are fetched.
    select_list: Option<SelectList>,
    kept: Kept,
}

impl Lock {
    pub fn new(plan: &Arc<physical::Lock>, demand: Demand) -> Self {
        let input = Input::open(&plan.input, Demand::All);
        Self {
            input,
            plan: plan.clone(),
            demand,
            pending: None,
            select_list: None,
            kept: Kept::new(),
        }
    }
}

#[async_trait]
impl Operator for Lock {
    async fn next(&mut self, context: &QueryContext, wanted: usize) -> Batch {
        let wanted = if self.demand == Demand::All { ALL } else { wanted };
        if context.cursor.is_some() || context.exec.unseen.is_some() {
            self.find(context).await?;
        }
        let mut found = match &self.pending {
            Some(pending) => pending.lock().take(wanted),
            None => self.input.first(context, wanted, &self.kept).await?,
        };
        if found.is_empty() {
            return Ok(None);
        }
        if let Some(select_list) = &self.select_list {
            select_list.complete(&mut found, context).await?;
        }
        let locked = lock(&self.plan, found, context).await?;
        if let (Some(pending), Some(last)) = (&self.pending, locked.last()) {
            pending.lock().last = Some(last.clone());
        }
        Ok(Some(locked))
    }

    async fn find(&mut self, context: &QueryContext) -> SqlResult<()> {
        if self.pending.is_none() {
            self.select_list =
                context.cursor.as_ref().and_then(|_| SelectList::of(&self.plan.input));
            let found = match &self.select_list {
                Some(select_list) => select_list.find(context, &self.kept).await?,
                None => self.input.collect(context, &self.kept).await?,
            };
            watch(&context.exec, &self.plan.sources, &found)?;
            let pending = Arc::new(Mutex::new(Pending::new(&self.plan, found)));
            context.cursor.iter().for_each(|cursor| cursor.add(&pending));
            self.pending = Some(pending);
        }
        Ok(())
    }
}

/// Puts the values of the outer rows into the query, so that it can run by itself.
fn bind_outer(query: &mut Rel, plan: &physical::Lock, context: &QueryContext) -> SqlResult<()> {
    let values = super::keys::values(plan.outer.iter().map(|(_, value)| value), &[], context)?;
    query.walk_exprs_mut(0, &mut |expr, inside| {
        expr.transform(&mut |part| {
            if let Expr::OuterColumn { depth, index, ty } = part
                && let Some(depth) = depth.checked_sub(inside)
                && let Some(at) = plan.outer.iter().position(|(place, _)| *place == (depth, *index))
            {
                *part = Expr::Const(values[at].clone(), ty.clone());
            }
        });
    });
    Ok(())
}

/// What has become of a row that was found.
#[derive(Clone, Default)]
struct Fate {
    /// It is not returned: deleted, or held by somebody for whom SKIP LOCKED does not wait.
    is_out: bool,
    /// The newest versions of what has changed in it.
    changed: HashMap<SourceId, Row>,
}

/// Locks rows that the plan's input has `found`; answers what is left of them, in the newest versions.
async fn lock(
    plan: &physical::Lock,
    found: Vec<Row>,
    context: &QueryContext,
) -> SqlResult<Vec<Row>> {
    let (exec, input, sources) = (&context.exec, &plan.query, &plan.sources);
    let mut fates = vec![Fate::default(); found.len()];
    for source in sources {
        if let (Some(table), Some(lock)) = (&source.table, source.lock) {
            let source = Locked { source, table, lock, in_order: is_sorted(input) };
            lock_source(exec, &source, &found, &mut fates).await?;
        }
    }
    let mut kept = Vec::with_capacity(found.len());
    for (row, fate) in found.into_iter().zip(fates).filter(|(_, fate)| !fate.is_out) {
        if fate.changed.is_empty() {
            kept.push(row);
            continue;
        }
        let old = rows_of(sources, &row, &HashMap::new());
        let new = rows_of(sources, &row, &fate.changed);
        let mut again = input.over_changed_rows(&old, &new, &[]);
        bind_outer(&mut again, plan, context)?;
        kept.extend(super::collect(&again, context).await?);
    }
    Ok(kept)
}

/// As [`ExecContext::watch`], of all that is to be locked of the rows that were `found`.
pub(super) fn watch(exec: &ExecContext, sources: &[RowSource], found: &[Row]) -> SqlResult<()> {
    if !exec.is_for_later() {
        return Ok(());
    }
    for source in sources {
        let (Some(table), Some(_)) = (&source.table, source.lock) else { continue };
        let code = exec.code(table)?;
        for row in found {
            if let Some((_, key)) = key_of(&code, &row[source.columns.clone()], exec)? {
                exec.watch(&key);
            }
        }
    }
    Ok(())
}

/// Whether the query says in which order its rows come.
fn is_sorted(input: &Rel) -> bool {
    match &input.node {
        RelNode::Sort { .. } => true,
        RelNode::Project { input, .. }
        | RelNode::Filter { input, .. }
        | RelNode::Limit { input, .. } => is_sorted(input),
        _ => false,
    }
}

struct Locked<'a> {
    source: &'a RowSource,
    table: &'a Arc<TableDescriptor>,
    lock: RowLock,
    /// As the rows come. Else in key order, so that two queries over the same rows cannot wait for each other.
    in_order: bool,
}

/// A stored row to lock.
struct Wanted {
    code: Arc<TableCode>,
    key: Key,
    /// The found rows that it is a part of.
    rows: Vec<usize>,
}

/// The stored rows that a source has given to those that were `found`, each once, in the order in which to lock them.
fn wanted_rows(
    exec: &ExecContext,
    Locked { source, table, in_order, .. }: &Locked<'_>,
    found: &[Row],
    fates: &[Fate],
) -> SqlResult<Vec<Wanted>> {
    let code = exec.code(table)?;
    let mut wanted: Vec<Wanted> = Vec::new();
    let mut places = HashMap::new();
    for (at, row) in found.iter().enumerate().filter(|(at, _)| !fates[*at].is_out) {
        let row = &row[source.columns.clone()];
        let Some((code, key)) = key_of(&code, row, exec)? else { continue };
        // Without a child's further columns, its row cannot be told from the one that it has displaced.
        if exec.is_displaced(&key)
            && (code.width() > table.columns.len()
                || exec.is_displaced_row(&code, &key, &reordered(row, table, &code.table))?)
        {
            return Err(displaced::changed(&key).into());
        }
        let place = *places.entry(key.clone()).or_insert(wanted.len());
        match wanted.get_mut(place) {
            Some(known) => known.rows.push(at),
            None => wanted.push(Wanted { code, key, rows: vec![at] }),
        }
    }
    if !in_order {
        wanted.sort_unstable_by(|a, b| a.key.cmp(&b.key));
    }
    Ok(wanted)
}

/// Locks what a source has given to the rows that were `found`.
async fn lock_source(
    exec: &ExecContext,
    source: &Locked<'_>,
    found: &[Row],
    fates: &mut [Fate],
) -> SqlResult<()> {
    let wanted = wanted_rows(exec, source, found, fates)?;
    let Locked { source, table, lock, .. } = source;
    let runs: Vec<&[Wanted]> =
        wanted.chunk_by(|a, b| a.code.table.oid == b.code.table.oid).collect();
    let mut locked = Vec::with_capacity(wanted.len());
    for run in runs {
        let keys: Vec<Key> = run.iter().map(|row| row.key.clone()).collect();
        locked.extend(row_locks::lock(exec, &run[0].code, &keys, *lock).await?);
    }
    for (Wanted { code, key, rows }, locked) in wanted.into_iter().zip(locked) {
        let newest = match locked {
            _ if exec.is_written_since(&key) => None,
            LockedValue::Locked { committed_at, .. } if committed_at <= exec.snapshot => continue,
            LockedValue::Locked { value: Some(value), .. } => {
                if lock.mode == LockMode::KeyShare
                    && row_locks::keeps_snapshot(exec, &code, &key, &value).await?
                {
                    continue;
                }
                let mut row = code.decode_all(&value)?;
                exec.values_at(ReadAt::Latest).fetch_row(&mut row, Needs::all).await?;
                Some(reordered(&row, &code.table, table))
            }
            LockedValue::Locked { value: None, .. } | LockedValue::Skipped => None,
        };
        for at in rows {
            match &newest {
                None => fates[at].is_out = true,
                Some(newest) => {
                    let mut newest = newest.clone();
                    // The hidden row id and the partition stay the same.
                    newest.extend_from_slice(&found[at][source.columns.clone()][newest.len()..]);
                    fates[at].changed.insert(source.id, newest);
                }
            }
        }
    }
    Ok(())
}

/// The table or partition that stores a row, and its key; `None` on the empty side of an outer join.
pub(super) fn key_of(
    code: &Arc<TableCode>,
    row: &[Datum],
    exec: &ExecContext,
) -> SqlResult<Option<(Arc<TableCode>, Key)>> {
    if row.iter().all(Datum::is_null) {
        return Ok(None);
    }
    if code.table.covers_others() {
        return locate(&code.table, row, exec).map(Some);
    }
    if !code.row_keys.is_hidden() {
        return Ok(Some((code.clone(), code.row_keys.of_row(row)?)));
    }
    match row.last() {
        Some(Datum::Int8(id)) => Ok(Some((code.clone(), code.row_keys.hidden(*id)))),
        _ => Err(SqlError::internal("a hidden row id is not an int8")),
    }
}

/// The rows that `row` was made of, `changed` ones in their newest version.
fn rows_of(sources: &[RowSource], row: &[Datum], changed: &HashMap<SourceId, Row>) -> SourceRows {
    let rows = sources.iter().map(|source| {
        let values = match changed.get(&source.id) {
            Some(newest) => newest.as_slice(),
            None => &row[source.columns.clone()],
        };
        // An outer join had nothing there.
        let is_empty = values.iter().all(Datum::is_null);
        (source.id, if is_empty { Vec::new() } else { vec![values.to_vec()] })
    });
    rows.collect()
}
