//! A statement is more than one physical plan: it may write, have WITH queries that write, run
//! subqueries first, or read one table without the optimizer. [`Part`] holds the plans of all these.

use super::entry::{Columns, Entry, Relationship};
use super::operators::{Described, Describer, reference, shared, width};
use super::scans::{index_name, table_columns};
use crate::execution::ExecContext;
use crate::rows;
use crate::write::targets::access_of;
use datum::keywords::quote_identifier;
use expr::Expr;
use plan::physical::{Estimate, Node, Op};
use plan::{
    Access, ConflictAction, CteId, InsertSource, OltpPlan, OnConflict, Plan, TargetSource,
    WithPart, WriteOp, WritePlan,
};
use sql_error::{SqlError, SqlResult};
use std::sync::Arc;

/// A `Plan` with the physical plans that it would run now.
pub(super) enum Part<'p> {
    Query(Arc<Node>),
    /// A read that bypasses the row executor, and the address under which it counts its keys.
    Direct(Arc<Node>, usize),
    Oltp(&'p OltpPlan, Box<Part<'p>>),
    Values(&'p [Vec<Expr>]),
    CurrentOf(&'p str),
    Write(&'p WritePlan, Box<Part<'p>>),
    WithWrites {
        writes: Vec<(CteId, Part<'p>)>,
        body: Box<Part<'p>>,
    },
    WithValues {
        first: usize,
        queries: Vec<Part<'p>>,
        body: Box<Part<'p>>,
    },
    Utility,
}

impl<'p> Part<'p> {
    pub fn of(plan: &'p Plan, ctx: &ExecContext) -> SqlResult<Self> {
        Ok(match plan {
            Plan::Query(query) => Part::Query(rows::plan(&query.rel, &query.plans, ctx)?),
            Plan::Oltp(oltp) => Part::Oltp(oltp, Box::new(Self::of_oltp(oltp, ctx)?)),
            Plan::Write(write) => Self::of_write(write, ctx)?,
            Plan::WithWrites { writes, body } => {
                let mut parts = Vec::new();
                for (id, part) in writes {
                    let part = match part {
                        WithPart::Write(write) => Self::of_write(write, ctx)?,
                        WithPart::Query { query, .. } => {
                            Part::Query(rows::plan(&query.rel, &query.plans, ctx)?)
                        }
                    };
                    parts.push((*id, part));
                }
                Part::WithWrites { writes: parts, body: Box::new(Self::of(body, ctx)?) }
            }
            Plan::WithValues { first, queries, body } => Part::WithValues {
                first: *first,
                queries: Self::all(queries, ctx)?,
                body: Box::new(Self::of(body, ctx)?),
            },
            _ => Part::Utility,
        })
    }

    pub fn all(plans: &'p [Plan], ctx: &ExecContext) -> SqlResult<Vec<Self>> {
        plans.iter().map(|plan| Self::of(plan, ctx)).collect()
    }

    fn of_oltp(plan: &'p OltpPlan, ctx: &ExecContext) -> SqlResult<Self> {
        match (&plan.access, &plan.table) {
            (Access::Values(rows), _) => Ok(Part::Values(rows)),
            (access, Some(table)) => {
                let node = rows::table_plan(table, access, plan.filter.as_ref(), ctx);
                Ok(Part::Direct(node, std::ptr::from_ref(plan).addr()))
            }
            (_, None) => Err(SqlError::internal("a read by key has no table")),
        }
    }

    fn of_write(plan: &'p WritePlan, ctx: &ExecContext) -> SqlResult<Self> {
        let source = match &plan.op {
            WriteOp::Insert(insert) => match &insert.source {
                InsertSource::Values(rows) => Part::Values(rows),
                InsertSource::Query { rel, plans, .. } => Part::Query(rows::plan(rel, plans, ctx)?),
            },
            WriteOp::Update(update) => Self::of_targets(plan, &update.source, ctx)?,
            WriteOp::Merge(merge) => Part::Query(rows::plan(&merge.rel, &merge.plans, ctx)?),
            WriteOp::Delete(delete) => Self::of_targets(plan, &delete.source, ctx)?,
        };
        Ok(Part::Write(plan, Box::new(source)))
    }

    fn of_targets(
        plan: &'p WritePlan,
        source: &'p TargetSource,
        ctx: &ExecContext,
    ) -> SqlResult<Self> {
        match source {
            TargetSource::Rel { rel, plans, .. } => Ok(Part::Query(rows::plan(rel, plans, ctx)?)),
            TargetSource::CurrentOf(cursor) => Ok(Part::CurrentOf(cursor)),
            TargetSource::Keys { .. } => {
                let (access, filter) = access_of(&plan.table, source, ctx)?
                    .ok_or_else(|| SqlError::internal("a write by key has no access path"))?;
                let node = rows::table_plan(&plan.table, &access, filter.as_deref(), ctx);
                Ok(Part::Direct(node, std::ptr::from_ref(source).addr()))
            }
        }
    }
}

impl Describer<'_> {
    pub fn part(&mut self, part: &Part<'_>) -> SqlResult<Entry> {
        Ok(match part {
            Part::Query(node) => self.query(node)?.entry,
            Part::Direct(node, owner) => self.direct(node, *owner)?.entry,
            Part::Values(rows) => self.constant_rows(rows).entry,
            Part::CurrentOf(cursor) => Entry::new("Tid Scan")
                .detail("TID Cond", format!("CURRENT OF {}", quote_identifier(cursor))),
            Part::Oltp(plan, source) => {
                match self.placed.get(&std::ptr::from_ref(*plan).addr()).cloned() {
                    Some(node) => self.query(&node)?.entry,
                    None => self.oltp(plan, source)?,
                }
            }
            Part::Write(plan, source) => self.write(plan, source)?,
            Part::WithWrites { writes, body } => {
                let mut entry = self.part(body)?;
                for (id, write) in writes {
                    // A plan has the name of such a query only where it reads its rows.
                    let name = match self.with_names.get(id) {
                        Some(name) => format!("CTE {name}"),
                        None => "CTE".to_owned(),
                    };
                    entry = entry.subplan(Relationship::InitPlan, name, self.part(write)?);
                }
                entry
            }
            Part::WithValues { first, queries, body } => {
                let mut entry = self.part(body)?;
                for (at, query) in queries.iter().enumerate() {
                    let parameter = first + at + 1;
                    let name = format!("InitPlan {} (returns ${parameter})", self.next_subplan());
                    entry = entry.subplan(Relationship::InitPlan, name, self.part(query)?);
                }
                entry
            }
            Part::Utility => Entry::new("Utility Statement"),
        })
    }

    fn direct(&mut self, node: &Node, owner: usize) -> SqlResult<Described> {
        let Op::Read(read) = &node.op else {
            return Err(SqlError::internal("the plan of a table is not a read"));
        };
        self.qualifies = self.verbose;
        let mut described = self.table(read, &[]);
        described.entry.estimate = Some(node.estimate);
        described.entry.width = width(&node.fields);
        described.entry.reads = self.profile.and_then(|profile| profile.of_direct(owner));
        Ok(described)
    }

    fn constant_rows(&mut self, rows: &[Vec<Expr>]) -> Described {
        let mut described = self.values(rows, &[]);
        described.entry.estimate =
            Some(Estimate { rows: rows.len() as f64, ..Estimate::default() });
        if self.verbose {
            described.entry.output.clone_from(&described.columns);
        }
        described
    }

    fn oltp(&mut self, plan: &OltpPlan, source: &Part<'_>) -> SqlResult<Entry> {
        let Described { mut entry, columns } = match source {
            Part::Direct(node, owner) => self.direct(node, *owner)?,
            Part::Values(rows) => {
                let mut described = self.constant_rows(rows);
                described.entry.filters = self.terms(plan.filter.as_ref(), &described.columns);
                described
            }
            _ => return Err(SqlError::internal("a read by key has a query as its source")),
        };
        entry.width = width(&plan.fields);
        if self.verbose {
            entry.output = shared(self.texts(&plan.project, &columns));
        }
        if plan.lock.is_some() {
            entry = Entry::above("LockRows", entry);
        }
        if plan.limit.is_some() || plan.offset.is_some() {
            entry = Entry::above("Limit", entry);
            let skipped = self.count(plan.offset.as_ref()).unwrap_or(0.0);
            let limit = self.count(plan.limit.as_ref()).unwrap_or(f64::INFINITY);
            entry.estimate = entry.estimate.map(|input| limited(input, skipped, limit));
        }
        Ok(entry)
    }

    /// The value of LIMIT or OFFSET, if computing it has no effect.
    fn count(&self, expr: Option<&Expr>) -> Option<f64> {
        let value = expr.filter(|expr| !expr.is_volatile())?.eval(&[], &self.ctx.eval()).ok()?;
        Some(value.as_i64()?.max(0) as f64)
    }

    fn write(&mut self, plan: &WritePlan, source: &Part<'_>) -> SqlResult<Entry> {
        let (operation, conflict) = match &plan.op {
            WriteOp::Insert(insert) => ("Insert", insert.on_conflict.as_ref()),
            WriteOp::Update(_) => ("Update", None),
            WriteOp::Delete(_) => ("Delete", None),
            WriteOp::Merge(_) => ("Merge", None),
        };
        let source = self.part(source)?;
        let name = plan.table.name.as_str();
        let title = format!("{operation} on {}", quote_identifier(name));
        let mut entry = Entry::titled("ModifyTable", title)
            .identified("Operation", operation)
            .identified("Relation Name", name)
            .identified("Alias", name);
        entry.estimate = source.estimate;
        if let Some(returning) = &plan.returning {
            entry.width = width(&returning.fields);
            if self.verbose {
                let mut columns = table_columns(&plan.table, Some(name));
                columns.truncate(plan.table.columns.len());
                columns.extend(extra_columns(&plan.op, &source.output));
                if let Some(start) = returning.versions_at {
                    columns.resize(start, Arc::from(""));
                    for version in ["old", "new"] {
                        let row = table_columns(&plan.table, Some(version)).into_iter();
                        columns.extend(row.take(plan.table.columns.len()).chain([version.into()]));
                    }
                }
                entry.output = shared(self.texts(&returning.exprs, &columns));
            }
        }
        if let Some(conflict) = conflict {
            entry = self.conflict(entry, plan, conflict);
        }
        Ok(entry.child(Relationship::Outer, source))
    }

    fn conflict(&self, entry: Entry, plan: &WritePlan, conflict: &OnConflict) -> Entry {
        let table = &*plan.table;
        let (resolution, filter) = match &conflict.action {
            ConflictAction::Nothing => ("NOTHING", None),
            ConflictAction::Update { filter, .. } => ("UPDATE", filter.as_ref()),
        };
        let mut columns = Vec::new();
        for qualifier in [table.name.as_str(), "excluded"] {
            let row = table_columns(table, Some(qualifier));
            columns.extend(row.into_iter().take(table.columns.len()));
        }
        let arbiters = conflict.arbiters.iter().flatten().map(|index| index_name(table, *index));
        entry
            .detail("Conflict Resolution", resolution)
            .list("Conflict Arbiter Indexes", arbiters.collect())
            .condition("Conflict Filter", &self.terms(filter, &columns))
    }
}

/// What RETURNING reads after the table's columns. `source`: the columns of what finds the rows.
fn extra_columns(op: &WriteOp, source: &[Arc<str>]) -> Columns {
    let targets = match op {
        WriteOp::Insert(_) => return ["xmax", "tableoid", "xmin"].map(Arc::from).into(),
        WriteOp::Merge(_) => return [&[Arc::from("MERGE_ACTION()")], source].concat(),
        WriteOp::Update(update) => &update.source,
        WriteOp::Delete(delete) => &delete.source,
    };
    match targets {
        TargetSource::Rel { key_width, .. } => {
            source.iter().skip(*key_width).cloned().map(reference).collect()
        }
        TargetSource::Keys { .. } | TargetSource::CurrentOf(_) => Vec::new(),
    }
}

fn limited(input: Estimate, skipped: f64, limit: f64) -> Estimate {
    let cost_of = |rows: f64| {
        input.startup + (input.total - input.startup) * (rows / input.rows.max(1.0)).min(1.0)
    };
    let rows = (input.rows - skipped).max(1.0).min(limit);
    Estimate { rows, startup: cost_of(skipped), total: cost_of(skipped + rows) }
}
