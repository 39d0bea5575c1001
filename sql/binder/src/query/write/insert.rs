//! INSERT.

use super::indirection::Part;
use super::returning::bind_returning;
use super::updatable::{
    Command, Target, close_target, need_on_target, target_scope, view_checks, write_target,
    written_column,
};
use super::{
    Given, assigned_value, bind_checks, bind_generated, conflict, default_expr, returning_columns,
};
use crate::planned::{after_what_comes_first, planned};
use crate::query::condition::with_subqueries;
use crate::query::cte::{close_with, copy_into_clauses, open_with};
use crate::query::from::system_columns::inserted_system_columns;
use crate::query::policy::{Action, policy_checks};
use crate::query::scalar::subquery::place_subqueries;
use crate::query::scalar::variables::expand_star;
use crate::query::select::set_calls::project_sets;
use crate::query::{coerce_outputs, query_keeping, select};
use crate::scope::{Clause, Level, Scope};
use crate::simplify::simplify;
use crate::state::Binder;
use catalog::{ColumnDescriptor, Privileges, TableDescriptor};
use datum::{ColumnType, SqlType};
use expr::Expr;
use plan::optimize::Plans;
use plan::{InsertOp, InsertSource, Plan, Planned, Tag, WriteOp, WritePlan};
use sql_error::SqlError;
use syntax::Result;
use syntax::ast::{
    AssignedColumn, Expr as Ast, Indirection, Insert, InsertFrom, Overriding, Pos, Query, SetExpr,
    TableAlias,
};

/// Where the values of a new row go.
pub(crate) struct NewRow<'s> {
    pub target: &'s Target,
    /// The column list, with each column's position in the target. Empty: all columns in order.
    pub columns: Vec<(usize, &'s AssignedColumn)>,
    pub overriding: Option<Overriding>,
    pub pos: Pos,
}

impl NewRow<'_> {
    /// The target's column, and the part of it, for the value with this number.
    fn destination(&self, value: usize) -> (usize, &[Indirection]) {
        self.columns.get(value).map_or((value, &[]), |(column, written)| (*column, &written.path))
    }
}

pub(crate) fn insert_statement(binder: &mut Binder<'_>, insert: &Insert) -> Result<Planned> {
    let write = bind_insert(binder, insert)?;
    Ok(write_planned(binder, write, Tag("INSERT")))
}

pub(super) fn write_planned(binder: &mut Binder<'_>, write: WritePlan, tag: Tag) -> Planned {
    let columns = returning_columns(write.returning.as_ref());
    let plan = after_what_comes_first(binder, Plan::Write(Box::new(write)));
    Planned { columns, cacheable: true, ..planned(plan, tag) }
}

pub(crate) fn bind_insert(binder: &mut Binder<'_>, insert: &Insert) -> Result<WritePlan> {
    let open = insert.with.as_ref().map(|with| open_with(binder, with)).transpose()?;
    let target = write_target(binder, &insert.table, Command::Insert)?;
    let columns = insert_columns(binder, &insert.columns, &target)?;
    let new = NewRow { target: &target, columns, overriding: insert.overriding, pos: insert.pos };
    let mut source = insert_source(binder, &insert.source, &new)?;
    let alias = insert.alias.clone().map(|name| TableAlias { name, columns: Vec::new() });
    let mut scope = match insert.on_conflict.is_some() || !insert.returning.items.is_empty() {
        true => target_scope(binder, &target, &insert.table, alias.as_ref())?,
        false => Scope::default(),
    };
    let on_conflict = insert.on_conflict.as_ref();
    let mut on_conflict = on_conflict
        .map(|c| conflict::on_conflict(binder, insert, c, &target, scope.clone()))
        .transpose()?;
    let table = &target.table;
    let has_system_columns =
        !target.is_view() && target.instead.is_none() && !insert.returning.items.is_empty();
    let extras = inserted_system_columns(binder, table, has_system_columns.then_some(&mut scope))?;
    let (mut returning, returns_columns) =
        bind_returning(binder, &insert.returning, (scope, 0), table, &extras)?;
    if let Some(mut open) = open {
        copy_into_clauses(binder, &mut open, returning.as_mut(), on_conflict.as_mut())?;
        source = match source {
            InsertSource::Query { rel, plans, project } => {
                let rel = Box::new(close_with(binder, open, *rel)?);
                InsertSource::Query { rel, plans, project }
            }
            values @ InsertSource::Values(_) => {
                close_with(binder, open, plan::one_row())?;
                values
            }
        };
    }
    let clause = insert.on_conflict.as_ref();
    let is_read = returns_columns || clause.is_some_and(|clause| clause.target.is_some());
    let mut actions = vec![Action::Insert];
    actions.extend(clause.filter(|clause| clause.update.is_some()).map(|_| Action::ConflictUpdate));
    close_target(binder, &target)?;
    Ok(WritePlan {
        op: WriteOp::Insert(InsertOp { source, on_conflict }),
        checks: bind_checks(binder, table, None)?,
        view_checks: view_checks(binder, &target)?,
        policies: policy_checks(binder, target.policies.as_ref(), &actions, is_read)?,
        instead: target.instead.is_some(),
        generated: bind_generated(binder, table, None)?,
        returning,
        table: target.table,
    })
}

/// For [`NewRow::columns`].
pub(super) fn insert_columns<'s>(
    binder: &mut Binder<'_>,
    list: &'s [AssignedColumn],
    target: &Target,
) -> Result<Vec<(usize, &'s AssignedColumn)>> {
    syntax::limits::check_columns("target lists", list.len())?;
    let mut columns: Vec<(usize, &AssignedColumn)> = Vec::with_capacity(list.len());
    for written in list {
        let column = written_column(binder, target, &written.name)?;
        let mut earlier = columns.iter().filter(|(other, _)| *other == column);
        if earlier.any(|(_, other)| other.path.is_empty() || written.path.is_empty()) {
            let message = format!("column \"{}\" specified more than once", written.name.name);
            return Err(binder.error("42701", message, written.name.pos));
        }
        columns.push((column, written));
    }
    Ok(columns)
}

fn insert_source(
    binder: &mut Binder<'_>,
    source: &InsertFrom,
    new: &NewRow<'_>,
) -> Result<InsertSource> {
    let InsertFrom::Query(query) = source else {
        return Ok(InsertSource::Values(vec![new_row(binder, new, Vec::new())?]));
    };
    let Some(rows) = plain_values(query) else { return insert_query(binder, query, new) };
    let clause = if rows.len() == 1 { Clause::InsertRow } else { Clause::InsertValues };
    binder.push_level(Scope::default(), clause);
    let mut width = None;
    let bound: Result<Vec<_>> = rows
        .iter()
        .map(|row| {
            let values = given_row(binder, row)?;
            if *width.get_or_insert(values.len()) != values.len() {
                let pos = row.first().map_or(0, |e| e.pos);
                return Err(binder.error("42601", "VALUES lists must all be the same length", pos));
            }
            checked_row(binder, new, values)
        })
        .collect();
    let level = binder.pop_level();
    if !level.sets.is_empty() {
        return row_with_sets(binder, bound?.concat(), level);
    }
    match level.subqueries.is_empty() {
        true => Ok(InsertSource::Values(bound?)),
        false => rows_with_subqueries(binder, bound?, level),
    }
}

fn insert_query(binder: &mut Binder<'_>, query: &Query, new: &NewRow<'_>) -> Result<InsertSource> {
    let mut rel = query_keeping(binder, query, true)?;
    check_width(binder, new, rel.width(), |_| new.pos)?;
    // Literals without a type take the column's; the rest is converted row by row.
    let mut types: Vec<ColumnType> = rel.fields.iter().map(|field| field.ty.clone()).collect();
    for (at, ty) in types.iter_mut().enumerate().filter(|(_, ty)| ty.ty == SqlType::Unknown) {
        let (column, path) = new.destination(at);
        let column = &new.target.table.columns[new.target.ordinal(column)?];
        let part = Part { name: &column.name, path, pos: new.pos };
        *ty = ColumnType::plain(part.ty(&column.ty).map_or(SqlType::Text, |own| own.ty));
    }
    coerce_outputs(binder, &mut rel, &types, "INSERT")?;
    let values = rel.fields.iter().enumerate();
    let values =
        values.map(|(at, field)| Given::Bound(Expr::column(at, field.ty.clone()), new.pos));
    binder.push_level(Scope::default(), Clause::InsertValues);
    let project = new_row(binder, new, values.collect());
    if !binder.pop_level().subqueries.is_empty() {
        return Err(SqlError::unsupported("a subquery in the column list of INSERT ... SELECT"));
    }
    let rel = Box::new(simplify(rel, binder.resolver.ctx)?);
    Ok(InsertSource::Query { rel, plans: Plans::default(), project: project? })
}

/// The table's row for one list of VALUES, bound at the current level.
pub(super) fn written_row(
    binder: &mut Binder<'_>,
    new: &NewRow<'_>,
    values: &[Ast],
) -> Result<Vec<Expr>> {
    let values = given_row(binder, values)?;
    checked_row(binder, new, values)
}

/// A list of VALUES with `x.*` expanded.
pub(super) fn given_row<'s>(binder: &mut Binder<'_>, list: &'s [Ast]) -> Result<Vec<Given<'s>>> {
    let mut values = Vec::with_capacity(list.len());
    for ast in list {
        match expand_star(binder, ast)? {
            Some(fields) => {
                values.extend(fields.into_iter().map(|field| Given::Bound(field, ast.pos)))
            }
            None => values.push(Given::Written(ast)),
        }
    }
    Ok(values)
}

fn checked_row(
    binder: &mut Binder<'_>,
    new: &NewRow<'_>,
    values: Vec<Given<'_>>,
) -> Result<Vec<Expr>> {
    check_width(binder, new, values.len(), |excess| values[excess].pos())?;
    new_row(binder, new, values)
}

fn new_row(binder: &mut Binder<'_>, new: &NewRow<'_>, values: Vec<Given<'_>>) -> Result<Vec<Expr>> {
    let table = &*new.target.table;
    let columns: Vec<usize> = (0..values.len()).map(|at| new.destination(at).0).collect();
    need_on_target(binder, Privileges::INSERT, new.target, &columns);
    let mut row: Vec<Option<Expr>> = vec![None; table.columns.len()];
    for (at, given) in values.into_iter().enumerate() {
        let (column, path) = new.destination(at);
        let ordinal = new.target.ordinal(column)?;
        let (column, old) = (&table.columns[ordinal], row[ordinal].take());
        if old.is_some() && path.is_empty() {
            let message = format!("multiple assignments to same column \"{}\"", column.name);
            return Err(SqlError::syntax(message));
        }
        let identity = super::identity_of(binder, table, column);
        let is_overridden = new.overriding == Some(Overriding::User) && identity.is_some();
        row[ordinal] = Some(if is_overridden {
            default_or_generated(binder, table, ordinal)?
        } else if given.is_default() && path.is_empty() {
            from_view(binder, new, ordinal)?
                .map_or_else(|| default_or_generated(binder, table, ordinal), Ok)?
        } else {
            check_generated(column, identity.is_some_and(|own| own.always), new.overriding)?;
            let old = || old.unwrap_or_else(|| Expr::null(column.ty.clone()));
            assigned_value(binder, column, path, old, given)?
        });
    }
    for (ordinal, value) in
        row.iter_mut().enumerate().filter(|(_, own)| own.is_none() && new.target.is_view())
    {
        *value = from_view(binder, new, ordinal)?;
    }
    with_defaults(binder, table, row)
}

/// For the table, the default of a view is a value that the statement gives.
fn from_view(binder: &mut Binder<'_>, new: &NewRow<'_>, ordinal: usize) -> Result<Option<Expr>> {
    let Some(value) = super::updatable::view_default(binder, new.target, ordinal)? else {
        return Ok(None);
    };
    let (table, column) = (&new.target.table, &new.target.table.columns[ordinal]);
    let identity = super::identity_of(binder, table, column);
    if new.overriding == Some(Overriding::User) && identity.is_some() {
        return Ok(None);
    }
    check_generated(column, identity.is_some_and(|own| own.always), new.overriding)?;
    Ok(Some(value))
}

fn default_or_generated(
    binder: &mut Binder<'_>,
    table: &TableDescriptor,
    ordinal: usize,
) -> Result<Expr> {
    let column = &table.columns[ordinal];
    match column.generated {
        Some(_) => Ok(Expr::null(column.ty.clone())),
        None => default_expr(binder, table, ordinal),
    }
}

/// A full row: the values given, defaults elsewhere.
pub(crate) fn whole_row_of(
    binder: &mut Binder<'_>,
    table: &TableDescriptor,
    given: &[usize],
    values: Vec<Expr>,
) -> Result<Vec<Expr>> {
    binder.need_each(Privileges::INSERT, table.oid, given);
    let mut row: Vec<Option<Expr>> = vec![None; table.columns.len()];
    for (ordinal, value) in given.iter().zip(values) {
        row[*ordinal] = Some(value);
    }
    with_defaults(binder, table, row)
}

fn with_defaults(
    binder: &mut Binder<'_>,
    table: &TableDescriptor,
    row: Vec<Option<Expr>>,
) -> Result<Vec<Expr>> {
    row.into_iter()
        .enumerate()
        .map(|(ordinal, value)| match value {
            Some(value) => Ok(value),
            None => default_or_generated(binder, table, ordinal),
        })
        .collect()
}

/// `pos_of`: the position of the value with a number.
fn check_width(
    binder: &Binder<'_>,
    new: &NewRow<'_>,
    given: usize,
    pos_of: impl Fn(usize) -> Pos,
) -> Result<()> {
    let columns = if new.columns.is_empty() { new.target.width() } else { new.columns.len() };
    if given > columns {
        let message = "INSERT has more expressions than target columns";
        return Err(binder.error("42601", message, pos_of(columns)));
    }
    if let Some((_, unused)) = new.columns.get(given) {
        let message = "INSERT has more target columns than expressions";
        return Err(binder.error("42601", message, unused.name.pos));
    }
    Ok(())
}

/// One row of VALUES that calls set-returning functions, and so stands for any number of rows.
fn row_with_sets(
    binder: &mut Binder<'_>,
    mut row: Vec<Expr>,
    level: Level,
) -> Result<InsertSource> {
    let mut sets = level.sets;
    let mut exprs: Vec<&mut Expr> =
        row.iter_mut().chain(sets.iter_mut().flat_map(|set| &mut set.args)).collect();
    let input = with_subqueries(binder, plan::one_row(), level.subqueries, &mut exprs)?;
    let rel = Box::new(project_sets(input, (0..).zip(sets).collect(), &mut row));
    Ok(InsertSource::Query { rel, plans: Plans::default(), project: row })
}

/// VALUES whose expressions hold subqueries: rows come from the relational engine.
fn rows_with_subqueries(
    binder: &mut Binder<'_>,
    rows: Vec<Vec<Expr>>,
    level: Level,
) -> Result<InsertSource> {
    binder.levels.push(level);
    let result = rows_as_query(binder, rows);
    binder.pop_level();
    result
}

fn rows_as_query(binder: &mut Binder<'_>, mut rows: Vec<Vec<Expr>>) -> Result<InsertSource> {
    let mut project: Vec<Expr> = match rows.first() {
        Some(row) => row.iter().enumerate().map(|(i, e)| Expr::column(i, e.ty().clone())).collect(),
        None => Vec::new(),
    };
    for (i, column) in project.iter_mut().enumerate() {
        // A default that all rows have, `nextval` for one: computed as each row is inserted.
        let default = rows[0][i].clone();
        if default.is_volatile()
            && !default.any(&mut |e| matches!(e, Expr::Subquery { .. }))
            && rows.iter().all(|row| row[i] == default)
        {
            rows.iter_mut().for_each(|row| row[i] = Expr::null(default.ty().clone()));
            *column = default;
        }
    }
    if rows.iter().flatten().any(Expr::is_volatile) {
        return Err(SqlError::unsupported("INSERT of subqueries beside volatile defaults"));
    }
    let mut arms = Vec::with_capacity(rows.len());
    for mut row in rows {
        let mut parts: Vec<&mut Expr> = row.iter_mut().collect();
        let input = place_subqueries(binder, plan::one_row(), &mut parts, &|e| Some(e.clone()))?;
        arms.push(select::project(input, row, &[]));
    }
    let rel = Box::new(plan::Rel::union_all(arms).unwrap_or_else(plan::one_row));
    Ok(InsertSource::Query { rel, plans: Plans::default(), project })
}

/// `always`: it is an identity column that is GENERATED ALWAYS.
fn check_generated(
    column: &ColumnDescriptor,
    always: bool,
    overriding: Option<Overriding>,
) -> Result<()> {
    let message = || format!("cannot insert a non-DEFAULT value into column \"{}\"", column.name);
    if column.generated.is_some() {
        return Err(SqlError::new("428C9", message())
            .with_detail(format!("Column \"{}\" is a generated column.", column.name)));
    }
    if always && overriding.is_none() {
        return Err(SqlError::new("428C9", message())
            .with_detail(format!(
                "Column \"{}\" is an identity column defined as GENERATED ALWAYS.",
                column.name
            ))
            .with_hint("Use OVERRIDING SYSTEM VALUE to override."));
    }
    Ok(())
}

/// `VALUES (...), (...)` with nothing around it.
fn plain_values(query: &Query) -> Option<&[Vec<Ast>]> {
    let bare = query.with.is_none()
        && query.order.is_empty()
        && query.limit.is_none()
        && query.offset.is_none();
    match &query.body {
        SetExpr::Values(rows) if bare => Some(rows),
        _ => None,
    }
}
