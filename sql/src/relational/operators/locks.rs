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
//! No more rows are locked than are wanted, also through subqueries that pass them on one by one ([`Unlocked`]). A
//! cursor finds its rows when it is declared, and locks those that are fetched ([`ToLock`]).

use crate::context::ExecContext;
use crate::error::{SqlError, SqlResult};
use crate::oltp::passes;
use crate::outcome::Row;
use crate::relational::QueryContext;
use crate::relational::lower::Lowering;
use crate::row_locks;
use crate::table_code::TableCode;
use catalog::{Catalog, TableDescriptor};
use core_domain::{Key, LockMode, LockedValue};
use datum::Datum;
use expr::Expr;
use planner::RowLock;
use planner::plan::{Rel, RelNode, RowSource, SourceId, SourceRows};
use std::borrow::Cow;
use std::collections::HashMap;
use std::sync::Arc;

/// What has become of a row that was found.
#[derive(Clone, Default)]
struct Fate {
    /// It is not returned: deleted, or held by somebody for whom SKIP LOCKED does not wait.
    is_out: bool,
    /// The newest versions of what has changed in it.
    changed: HashMap<SourceId, Row>,
}

/// The rows that a query has found, and not locked yet.
pub struct Unlocked {
    /// What found them.
    input: Rel,
    sources: Vec<RowSource>,
    /// What becomes of a locked row, in this order.
    steps: Vec<Step>,
    rest: std::vec::IntoIter<Row>,
    /// What the transaction itself has written since is left out.
    found_at: Option<u64>,
    /// The last row that was answered, as `input` has it.
    last: Option<Row>,
}

enum Step {
    Project(Vec<Expr>),
    Filter(Expr),
}

impl Unlocked {
    /// Of a LockRows, with nothing found yet.
    pub fn new(input: &Rel, sources: &[RowSource]) -> Self {
        let (input, sources, rest) = (input.clone(), sources.to_vec(), Vec::new().into_iter());
        Self { input, sources, steps: Vec::new(), rest, found_at: None, last: None }
    }

    /// The same of `rel`. `None`: it does not pass on locked rows one by one.
    pub fn of(rel: &Rel) -> Option<Self> {
        let (mut unlocked, step) = match &rel.node {
            RelNode::LockRows { input, sources } => return Some(Self::new(input, sources)),
            RelNode::Limit { input, limit: None, offset: None, .. } => return Self::of(input),
            RelNode::Project { input, exprs } => (Self::of(input)?, Step::Project(exprs.clone())),
            RelNode::Filter { input, predicate } => {
                (Self::of(input)?, Step::Filter(predicate.clone()))
            }
            _ => return None,
        };
        unlocked.steps.push(step);
        Some(unlocked)
    }

    /// Finds the rows, and answers the first `wanted` that can be had, locked.
    ///
    /// # Errors
    /// What the query and the locks meet.
    pub async fn first(&mut self, lowering: &mut Lowering, wanted: usize) -> SqlResult<Vec<Row>> {
        self.rest = lowering.rows(&self.input).await?.into_iter();
        self.next(lowering, wanted).await
    }

    /// Fewer at the end.
    async fn next(&mut self, lowering: &mut Lowering, wanted: usize) -> SqlResult<Vec<Row>> {
        let mut answers = Vec::new();
        loop {
            // No more than are still wanted: of those, some may drop out.
            let left = wanted.saturating_sub(answers.len());
            let found: Vec<Row> = self.rest.by_ref().take(left).collect();
            if found.is_empty() {
                return Ok(answers);
            }
            for row in self.lock(lowering, found).await? {
                if let Some(answer) = self.answer(&row, &lowering.context)? {
                    answers.push(answer);
                    self.last = Some(row);
                }
            }
        }
    }

    /// What is left of `found`, in the newest versions.
    async fn lock(&self, lowering: &mut Lowering, found: Vec<Row>) -> SqlResult<Vec<Row>> {
        let Self { input, sources, found_at, .. } = self;
        let exec = lowering.context.exec.clone();
        let mut fates = vec![Fate::default(); found.len()];
        for source in sources {
            if let (Some(table), Some(lock)) = (&source.table, source.lock) {
                let (in_order, found_at) = (is_sorted(input), *found_at);
                let source = Locked { source, table, lock, in_order, found_at };
                lock_source(&exec, &source, &found, &mut fates).await?;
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
            kept.extend(lowering.rows(&input.over_changed_rows(&old, &new, &[])).await?);
        }
        Ok(kept)
    }

    /// `None`: a condition does not let it pass.
    fn answer(&self, row: &Row, context: &QueryContext) -> SqlResult<Option<Row>> {
        let mut row = Cow::Borrowed(row);
        for step in &self.steps {
            match step {
                Step::Project(exprs) => row = Cow::Owned(super::values(exprs, &row, context)?),
                Step::Filter(test) if passes(Some(test), &row, &context.eval.borrow())? => {}
                Step::Filter(_) => return Ok(None),
            }
        }
        Ok(Some(row.into_owned()))
    }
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
    found_at: Option<u64>,
}

/// Locks what a source has given to the rows that were `found`.
async fn lock_source(
    exec: &ExecContext,
    Locked { source, table, lock, in_order, found_at }: &Locked<'_>,
    found: &[Row],
    fates: &mut [Fate],
) -> SqlResult<()> {
    let code = exec.server.codes.get(table, &exec.catalog)?;
    // A row may come by several times: one lock.
    let mut wanted: Vec<(Key, Vec<usize>)> = Vec::new();
    let mut places = HashMap::new();
    for (at, row) in found.iter().enumerate().filter(|(at, _)| !fates[*at].is_out) {
        if let Some(key) = key_of(&code, &row[source.columns.clone()])? {
            let place = *places.entry(key.clone()).or_insert(wanted.len());
            match wanted.get_mut(place) {
                Some((_, rows)) => rows.push(at),
                None => wanted.push((key, vec![at])),
            }
        }
    }
    if !in_order {
        wanted.sort_unstable();
    }
    let keys: Vec<Key> = wanted.iter().map(|(key, _)| key.clone()).collect();
    exec.refuse_displaced(&keys)?;
    let locked = row_locks::lock(exec, &code, &keys, *lock).await?;
    for ((key, rows), (locked, has_waited)) in wanted.into_iter().zip(locked) {
        let is_own = found_at.is_some_and(|found_at| exec.txn.has_written(&key, found_at));
        let newest = match locked {
            _ if is_own => None,
            LockedValue::Locked { committed_at, .. } if committed_at <= exec.snapshot => continue,
            LockedValue::Locked { value: Some(value), .. } => {
                let newest = code.decode_all(&value)?;
                let shown = &found[rows[0]][source.columns.clone()];
                if lock.mode == LockMode::KeyShare
                    && row_locks::keeps_snapshot(exec, table, has_waited, shown, &newest)
                {
                    continue;
                }
                Some(newest)
            }
            LockedValue::Locked { value: None, .. } | LockedValue::Skipped => None,
        };
        for at in rows {
            match &newest {
                None => fates[at].is_out = true,
                Some(newest) => {
                    let mut newest = newest.clone();
                    // A hidden row id stays what it is.
                    newest.extend_from_slice(&found[at][source.columns.clone()][newest.len()..]);
                    fates[at].changed.insert(source.id, newest);
                }
            }
        }
    }
    Ok(())
}

/// The key of a table's row; `None` on the empty side of an outer join.
fn key_of(code: &TableCode, row: &[Datum]) -> SqlResult<Option<Key>> {
    if row.iter().all(Datum::is_null) {
        return Ok(None);
    }
    if !code.row_keys.is_hidden() {
        return Ok(Some(code.row_keys.of_row(row)?));
    }
    match row.last() {
        Some(Datum::Int8(id)) => Ok(Some(code.row_keys.hidden(*id))),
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

/// What a cursor FOR UPDATE has found.
pub struct ToLock {
    lowering: Lowering,
    rows: Unlocked,
    fetched: usize,
}

impl ToLock {
    /// Finds the rows of `rel`. `None`, and nothing done: its locks are not the last that it does.
    ///
    /// # Errors
    /// What the query meets.
    pub async fn find(rel: &Rel, exec: &Arc<ExecContext>) -> SqlResult<Option<Self>> {
        let (ctes, body) = match &rel.node {
            RelNode::With { ctes, body } => (&ctes[..], &**body),
            _ => (&[][..], rel),
        };
        let Some(mut rows) = Unlocked::of(body) else { return Ok(None) };
        let mut lowering = Lowering::new(QueryContext::new(exec.clone()));
        for cte in ctes {
            lowering.define(cte).await?;
        }
        rows.first(&mut lowering, 0).await?;
        rows.found_at = Some(exec.txn.mark());
        Ok(Some(Self { lowering, rows, fetched: 0 }))
    }

    /// What it was found with.
    pub fn context(&self) -> &ExecContext {
        &self.lowering.context.exec
    }

    /// How many rows have been answered.
    pub fn fetched(&self) -> usize {
        self.fetched
    }

    /// The next `wanted` rows, locked; fewer at the end. `exec`: of [`context`](Self::context), with the limits of now.
    ///
    /// # Errors
    /// What the locks meet, and the query where it is asked again.
    pub async fn next(&mut self, exec: ExecContext, wanted: usize) -> SqlResult<Vec<Row>> {
        self.lowering.context = QueryContext::new(Arc::new(exec));
        let rows = self.rows.next(&mut self.lowering, wanted).await?;
        self.fetched += rows.len();
        if rows.len() < wanted {
            self.rows.last = None;
        }
        Ok(rows)
    }

    /// Whether `catalog` has the tables as they were.
    pub fn fits(&self, catalog: &Catalog) -> bool {
        let mut tables = self.rows.sources.iter().filter_map(|source| source.table.as_ref());
        tables.all(|table| catalog.table(table.oid) == Some(table))
    }

    /// WHERE CURRENT OF `cursor`, this one: the key of the row of `table` that it is on.
    ///
    /// # Errors
    /// 24000: it is on none, or does not say on which.
    pub fn current_key(&self, cursor: &str, table: &TableDescriptor) -> SqlResult<Key> {
        let refused = |what: String| SqlError::new("24000", format!("cursor \"{cursor}\" {what}"));
        let locked = self.rows.sources.iter().filter(|source| source.lock.is_some());
        let mut meant = locked.filter_map(|source| {
            let table = source.table.as_ref().filter(|own| own.oid == table.oid)?;
            Some((table, source.columns.clone()))
        });
        let (table, columns) = match (meant.next(), meant.next()) {
            (Some(only), None) => only,
            (first, _) => {
                let (has, references) = match first {
                    None => ("does not have a", "reference"),
                    Some(_) => ("has multiple", "references"),
                };
                let to = format!("FOR UPDATE/SHARE {references} to table \"{}\"", table.name);
                return Err(refused(format!("{has} {to}")));
            }
        };
        let exec = self.context();
        let code = exec.server.codes.get(table, &exec.catalog)?;
        let key = match &self.rows.last {
            Some(row) => key_of(&code, &row[columns])?,
            None => None,
        };
        key.ok_or_else(|| refused("is not positioned on a row".to_owned()))
    }
}
