//! The recorded statements that the viewer may learn from, with what they read and write.
//!
//! This is the one gate for privacy. A statement passes if the viewer may see its role's activity, and may read every row and column of
//! every table that it uses: its cost draws on the statistics of them all.

use crate::input::Recorded;
use crate::needs::{Need, needs_of};
use crate::planner::{Parsed, Planner, Priced};
use catalog::{Catalog, Oid, Rights, TableDescriptor};
use datum::{ColumnType, Datum, SqlType};
use expr::Expr;
use plan::{ConflictAction, CopyDirection, InsertSource, Plan, WriteOp, WritePlan};
use sql_base::memory::Kept;
use sql_error::{SqlError, SqlResult, sqlstate};
use std::cell::RefCell;
use std::collections::BTreeSet;
use std::sync::Arc;

/// The statements that have taken the most time are looked at, up to so many.
pub(crate) const STATEMENTS_MAX: usize = 1000;
/// Reading the workload may take this share of the time.
const TIME_SHARE: f64 = 0.25;
const NEEDS_MAX: usize = 100;
/// The memory of a syntax tree for each byte of its text, and that of a need.
const TREE_BYTES_PER_BYTE: usize = 50;
const NEED_BYTES: usize = 2048;
/// The first words of the statements that have plans.
const PLANNED: [&str; 9] =
    ["select", "with", "insert", "update", "delete", "merge", "table", "copy", "declare"];

#[derive(Default)]
pub(crate) struct Workload {
    pub statements: Vec<Statement>,
    /// How many had no example, and could not be planned from their normalized text.
    pub unplanned: usize,
    /// Some were left out for lack of time or room.
    pub is_cut: bool,
}

pub(crate) struct Statement {
    pub query_id: i64,
    pub calls: f64,
    pub parsed: Parsed,
    /// With the indexes that exist.
    pub current: Priced,
    /// Each with the table that would get the index. For a partition, that is the partitioned table that the statement names.
    pub needs: BTreeSet<(Oid, Need)>,
    pub writes: Vec<Write>,
}

/// What all calls of a statement have written to one table.
pub(crate) struct Write {
    pub table: Arc<TableDescriptor>,
    pub rows: f64,
    pub change: Change,
}

pub(crate) enum Change {
    /// With the values of a new row, by ordinal.
    Insert(Vec<Expr>),
    /// With the names of the assigned columns.
    Update(Vec<String>),
    /// DELETE, or MERGE.
    Any,
}

impl Workload {
    /// # Errors
    /// The asking statement is cancelled, or out of memory.
    pub fn read(
        recorded: &[Recorded],
        viewer: &Rights,
        planner: &Planner<'_>,
        memory: &Kept,
    ) -> SqlResult<Self> {
        let mut workload = Self::default();
        let seen = recorded.iter().filter(|own| viewer.sees_activity_of(own.author.rights.role()));
        for recorded in seen.filter(|own| own.calls > 0 && has_plan(&own.text)) {
            if workload.statements.len() == STATEMENTS_MAX || planner.budget.spent() >= TIME_SHARE {
                workload.is_cut = true;
                break;
            }
            let analyzed = analyze(recorded, viewer, planner);
            planner.budget.check()?;
            match analyzed {
                Ok(Some(statement)) => {
                    let tree_bytes = recorded.text.len() * TREE_BYTES_PER_BYTE;
                    memory.bytes(tree_bytes + statement.needs.len() * NEED_BYTES)?;
                    workload.statements.push(statement);
                }
                Err(error) if recorded.params.is_none() && !is_obsolete(&error) => {
                    workload.unplanned += 1;
                }
                Ok(None) | Err(_) => {}
            }
        }
        Ok(workload)
    }
}

/// Whether the viewer may read all of a table, directly or through a partitioned table above it.
pub(crate) fn may_read(viewer: &Rights, table: Oid, catalog: &Catalog) -> bool {
    let above = catalog.ancestors(table).map(|own| own.oid);
    above.chain([table]).any(|own| viewer.reads_table(Some(own), catalog))
}

/// The top of the table's tree of partitions.
pub(crate) fn root_of(table: Oid, catalog: &Catalog) -> Oid {
    catalog.ancestors(table).last().map_or(table, |root| root.oid)
}

fn has_plan(text: &str) -> bool {
    // An example may begin with a comment.
    let text = text.trim_start_matches(|c: char| c.is_whitespace() || c == '(');
    let word = text.split(|c: char| !c.is_ascii_alphabetic()).next().unwrap_or_default();
    word.is_empty() || PLANNED.iter().any(|own| own.eq_ignore_ascii_case(word))
}

/// Whether the statement names what is gone, what was temporary, or what its role may no longer use.
fn is_obsolete(error: &SqlError) -> bool {
    [
        sqlstate::UNDEFINED_TABLE,
        sqlstate::UNDEFINED_COLUMN,
        sqlstate::INVALID_SCHEMA_NAME,
        sqlstate::INSUFFICIENT_PRIVILEGE,
    ]
    .contains(&error.sqlstate.as_str())
}

/// `None` if it uses no table, or one that the viewer may not read.
fn analyze(
    recorded: &Recorded,
    viewer: &Rights,
    planner: &Planner<'_>,
) -> SqlResult<Option<Statement>> {
    let catalog = planner.database.catalog;
    let parsed = parse(recorded, planner)?;
    let planned = planner.bind(&parsed, catalog, None)?;
    let used = planned.uses.iter().map(|own| own.relation);
    let named = BTreeSet::from_iter(used.filter(|oid| catalog.table(*oid).is_some()));
    if named.is_empty() || !named.iter().all(|table| may_read(viewer, *table, catalog)) {
        return Ok(None);
    }
    let (needs, read) = (RefCell::new(BTreeSet::new()), RefCell::new(BTreeSet::new()));
    planner.listen(&planned.plan, &parsed.values, &|request, eval| {
        let own = request.table.oid;
        read.borrow_mut().insert(own);
        let above = catalog.ancestors(own).map(|table| table.oid).filter(|oid| named.contains(oid));
        let (table, mut needs) = (above.last().unwrap_or(own), needs.borrow_mut());
        if needs.len() < NEEDS_MAX {
            needs.extend(needs_of(request, catalog, eval).into_iter().map(|need| (table, need)));
        }
    })?;
    // The children of a parent table have privileges of their own.
    if !read.into_inner().into_iter().all(|table| may_read(viewer, table, catalog)) {
        return Ok(None);
    }
    let mut writes = Vec::new();
    // A statement that has run once is taken for a load or a migration, which will not come again.
    if recorded.calls > 1 {
        collect_writes(&planned.plan, recorded, &mut writes);
    }
    Ok(Some(Statement {
        query_id: recorded.query_id,
        calls: recorded.calls as f64,
        current: planner.price(&parsed, catalog)?,
        parsed,
        needs: needs.into_inner(),
        writes,
    }))
}

fn parse(recorded: &Recorded, planner: &Planner<'_>) -> SqlResult<Parsed> {
    let (mut param_types, mut values) = (Vec::new(), Vec::new());
    for (oid, text) in recorded.params.iter().flatten() {
        let defined = || Some(planner.database.catalog.column_type(*oid)?.ty);
        let ty = SqlType::from_oid(*oid).or_else(defined);
        let ty = ty.ok_or_else(|| SqlError::new(sqlstate::UNDEFINED_OBJECT, "a type is gone"))?;
        // A plain type has no domain, whose checks could call routines.
        let (plain, types) = (ColumnType::plain(ty.clone()), planner.database.types);
        let value = text.as_ref().map(|text| datum::text::parse(&plain, text, types));
        values.push(value.transpose()?.unwrap_or(Datum::Null));
        param_types.push(ty);
    }
    let syntax =
        planner.parse(&recorded.text).or_else(|error| match first_row(&recorded.text) {
            Some(shorter) => planner.parse(shorter),
            None => Err(error),
        })?;
    Ok(Parsed { syntax, author: recorded.author.clone(), param_types, values })
}

/// An INSERT up to the end of its first row. One with many rows is too long to be kept, or to be recorded in full.
fn first_row(text: &str) -> Option<&str> {
    let is_insert = text.get(..6)?.eq_ignore_ascii_case("insert");
    let ends_row = |at: &usize| {
        let rest = text[at + 1..].trim_start().strip_prefix(',');
        rest.is_some_and(|rest| rest.trim_start().starts_with('('))
    };
    let end = text.match_indices(')').map(|(at, _)| at).find(ends_row)?;
    is_insert.then(|| &text[..=end])
}

fn collect_writes(plan: &Plan, recorded: &Recorded, writes: &mut Vec<Write>) {
    let rows = recorded.rows as f64;
    match plan {
        Plan::Write(write) => writes.extend(writes_of(write, rows)),
        Plan::WithWrites { writes: parts, body } => {
            // Their rows are not recorded.
            let parts = parts.iter().filter_map(|(_, part)| part.as_write());
            writes.extend(parts.flat_map(|write| writes_of(write, recorded.calls as f64)));
            collect_writes(body, recorded, writes);
        }
        Plan::WithValues { body, .. } => collect_writes(body, recorded, writes),
        Plan::Copy(copy) if let CopyDirection::From(from) = &copy.direction => {
            let change = Change::Insert(from.project.clone());
            writes.push(Write { table: from.table.clone(), rows, change });
        }
        _ => {}
    }
}

fn writes_of(write: &WritePlan, rows: f64) -> Vec<Write> {
    let table = &write.table;
    let update = |set: &[(usize, Expr)]| {
        let assigned =
            set.iter().chain(&write.generated).filter_map(|(at, _)| table.columns.get(*at));
        Change::Update(assigned.map(|column| column.name.clone()).collect())
    };
    let of = |rows, change| Write { table: table.clone(), rows, change };
    match &write.op {
        WriteOp::Insert(insert) => {
            let new = Change::Insert(match &insert.source {
                InsertSource::Values(rows) => rows.last().cloned().unwrap_or_default(),
                InsertSource::Query { project, .. } => project.clone(),
            });
            match insert.on_conflict.as_ref().map(|own| &own.action) {
                // How many rows were new is not recorded.
                Some(ConflictAction::Update { set, .. }) => {
                    vec![of(rows / 2.0, new), of(rows / 2.0, update(set))]
                }
                Some(ConflictAction::Nothing) | None => vec![of(rows, new)],
            }
        }
        WriteOp::Update(own) => vec![of(rows, update(&own.set))],
        WriteOp::Delete(_) | WriteOp::Merge(_) => vec![of(rows, Change::Any)],
    }
}
