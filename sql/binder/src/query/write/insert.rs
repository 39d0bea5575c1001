//! INSERT.

use super::indirection::Part;
use super::policy::Action;
use super::scope::{Clause, Scope};
use super::target::Given;
use super::updatable::{Command, Target};
use super::{Binder, planned};
use catalog::{ColumnDescriptor, Privileges, TableDescriptor};
use datum::{ColumnType, SqlType};
use expr::Expr;
use plan::optimize::Plans;
use plan::{InsertOp, InsertSource, Plan, Planned, Tag, WriteOp, WritePlan};
use syntax::ast::{
    AssignedColumn, Expr as Ast, Indirection, Insert, InsertFrom, Overriding, Pos, Query, SetExpr,
    TableAlias,
};
use syntax::{PlanError, Result};

/// Where the values of a new row go.
pub(super) struct NewRow<'s> {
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

impl Binder<'_> {
    pub(crate) fn insert_statement(&mut self, insert: &Insert) -> Result<Planned> {
        let write = self.bind_insert(insert)?;
        Ok(self.write_planned(write, Tag("INSERT")))
    }

    pub(crate) fn write_planned(&mut self, write: WritePlan, tag: Tag) -> Planned {
        let columns = Self::returning_columns(write.returning.as_ref());
        let plan = self.after_what_comes_first(Plan::Write(Box::new(write)));
        Planned { columns, cacheable: true, ..planned(plan, tag) }
    }

    pub(crate) fn bind_insert(&mut self, insert: &Insert) -> Result<WritePlan> {
        let open = insert.with.as_ref().map(|with| self.open_with(with)).transpose()?;
        let target = self.write_target(&insert.table, Command::Insert)?;
        let columns = self.insert_columns(&insert.columns, &target)?;
        let new =
            NewRow { target: &target, columns, overriding: insert.overriding, pos: insert.pos };
        let mut source = self.insert_source(&insert.source, &new)?;
        let alias = insert.alias.clone().map(|name| TableAlias { name, columns: Vec::new() });
        let mut scope = match insert.on_conflict.is_some() || !insert.returning.items.is_empty() {
            true => self.target_scope(&target, &insert.table, alias.as_ref())?,
            false => Scope::default(),
        };
        let on_conflict = insert.on_conflict.as_ref();
        let mut on_conflict =
            on_conflict.map(|c| self.on_conflict(insert, c, &target, scope.clone())).transpose()?;
        let table = &target.table;
        let has_system_columns =
            !target.is_view() && target.instead.is_none() && !insert.returning.items.is_empty();
        let extras =
            self.inserted_system_columns(table, has_system_columns.then_some(&mut scope))?;
        let (mut returning, returns_columns) =
            self.returning(&insert.returning, (scope, 0), table, &extras)?;
        if let Some(mut open) = open {
            self.copy_into_clauses(&mut open, returning.as_mut(), on_conflict.as_mut())?;
            source = match source {
                InsertSource::Query { rel, plans, project } => {
                    let rel = Box::new(self.close_with(open, *rel)?);
                    InsertSource::Query { rel, plans, project }
                }
                values @ InsertSource::Values(_) => {
                    self.close_with(open, plan::one_row())?;
                    values
                }
            };
        }
        let clause = insert.on_conflict.as_ref();
        let is_read = returns_columns || clause.is_some_and(|clause| clause.target.is_some());
        let mut actions = vec![Action::Insert];
        actions.extend(
            clause.filter(|clause| clause.update.is_some()).map(|_| Action::ConflictUpdate),
        );
        self.close_target(&target)?;
        Ok(WritePlan {
            op: WriteOp::Insert(InsertOp { source, on_conflict }),
            checks: self.checks(table, None)?,
            view_checks: self.view_checks(&target)?,
            policies: self.policy_checks(target.policies.as_ref(), &actions, is_read)?,
            instead: target.instead.is_some(),
            generated: self.generated(table, None)?,
            returning,
            table: target.table,
        })
    }

    /// For [`NewRow::columns`].
    pub(super) fn insert_columns<'s>(
        &mut self,
        list: &'s [AssignedColumn],
        target: &Target,
    ) -> Result<Vec<(usize, &'s AssignedColumn)>> {
        syntax::limits::check_columns("target lists", list.len())?;
        let mut columns: Vec<(usize, &AssignedColumn)> = Vec::with_capacity(list.len());
        for written in list {
            let column = self.written_column(target, &written.name)?;
            let mut earlier = columns.iter().filter(|(other, _)| *other == column);
            if earlier.any(|(_, other)| other.path.is_empty() || written.path.is_empty()) {
                let message = format!("column \"{}\" specified more than once", written.name.name);
                return Err(self.error("42701", message, written.name.pos));
            }
            columns.push((column, written));
        }
        Ok(columns)
    }

    fn insert_source(&mut self, source: &InsertFrom, new: &NewRow<'_>) -> Result<InsertSource> {
        let InsertFrom::Query(query) = source else {
            return Ok(InsertSource::Values(vec![self.new_row(new, Vec::new())?]));
        };
        let Some(rows) = plain_values(query) else { return self.insert_query(query, new) };
        let clause = if rows.len() == 1 { Clause::InsertRow } else { Clause::InsertValues };
        self.push_level(Scope::default(), clause);
        let mut width = None;
        let bound: Result<Vec<_>> = rows
            .iter()
            .map(|row| {
                let values = self.given_row(row)?;
                if *width.get_or_insert(values.len()) != values.len() {
                    let pos = row.first().map_or(0, |e| e.pos);
                    return Err(self.error(
                        "42601",
                        "VALUES lists must all be the same length",
                        pos,
                    ));
                }
                self.checked_row(new, values)
            })
            .collect();
        let level = self.pop_level();
        if !level.sets.is_empty() {
            return self.row_with_sets(bound?.concat(), level);
        }
        match level.subqueries.is_empty() {
            true => Ok(InsertSource::Values(bound?)),
            false => self.rows_with_subqueries(bound?, level),
        }
    }

    fn insert_query(&mut self, query: &Query, new: &NewRow<'_>) -> Result<InsertSource> {
        let mut rel = self.query_keeping(query, true)?;
        self.check_width(new, rel.width(), |_| new.pos)?;
        // Literals without a type take the column's; the rest is converted row by row.
        let mut types: Vec<ColumnType> = rel.fields.iter().map(|field| field.ty.clone()).collect();
        for (at, ty) in types.iter_mut().enumerate().filter(|(_, ty)| ty.ty == SqlType::Unknown) {
            let (column, path) = new.destination(at);
            let column = &new.target.table.columns[new.target.ordinal(column)?];
            let part = Part { name: &column.name, path, pos: new.pos };
            *ty = ColumnType::plain(part.ty(&column.ty).map_or(SqlType::Text, |own| own.ty));
        }
        self.coerce_outputs(&mut rel, &types, "INSERT")?;
        let values = rel.fields.iter().enumerate();
        let values =
            values.map(|(at, field)| Given::Bound(Expr::column(at, field.ty.clone()), new.pos));
        self.push_level(Scope::default(), Clause::InsertValues);
        let project = self.new_row(new, values.collect());
        if !self.pop_level().subqueries.is_empty() {
            return Err(PlanError::unsupported(
                "a subquery in the column list of INSERT ... SELECT",
            ));
        }
        let rel = Box::new(crate::simplify::simplify(rel, self.resolver.ctx)?);
        Ok(InsertSource::Query { rel, plans: Plans::default(), project: project? })
    }

    /// The table's row for one list of VALUES, bound at the current level.
    pub(super) fn written_row(&mut self, new: &NewRow<'_>, values: &[Ast]) -> Result<Vec<Expr>> {
        let values = self.given_row(values)?;
        self.checked_row(new, values)
    }

    /// A list of VALUES with `x.*` expanded.
    pub(super) fn given_row<'s>(&mut self, list: &'s [Ast]) -> Result<Vec<Given<'s>>> {
        let mut values = Vec::with_capacity(list.len());
        for ast in list {
            match self.expand_star(ast)? {
                Some(fields) => {
                    values.extend(fields.into_iter().map(|field| Given::Bound(field, ast.pos)))
                }
                None => values.push(Given::Written(ast)),
            }
        }
        Ok(values)
    }

    fn checked_row(&mut self, new: &NewRow<'_>, values: Vec<Given<'_>>) -> Result<Vec<Expr>> {
        self.check_width(new, values.len(), |excess| values[excess].pos())?;
        self.new_row(new, values)
    }

    fn new_row(&mut self, new: &NewRow<'_>, values: Vec<Given<'_>>) -> Result<Vec<Expr>> {
        let table = &*new.target.table;
        let columns: Vec<usize> = (0..values.len()).map(|at| new.destination(at).0).collect();
        self.need_on_target(Privileges::INSERT, new.target, &columns);
        let mut row: Vec<Option<Expr>> = vec![None; table.columns.len()];
        for (at, given) in values.into_iter().enumerate() {
            let (column, path) = new.destination(at);
            let ordinal = new.target.ordinal(column)?;
            let (column, old) = (&table.columns[ordinal], row[ordinal].take());
            if old.is_some() && path.is_empty() {
                let message = format!("multiple assignments to same column \"{}\"", column.name);
                return Err(PlanError::syntax(message));
            }
            let is_overridden =
                new.overriding == Some(Overriding::User) && column.identity.is_some();
            row[ordinal] = Some(if is_overridden || given.is_default() && path.is_empty() {
                self.default_or_generated(table, ordinal)?
            } else {
                check_generated(column, new.overriding)?;
                let old = || old.unwrap_or_else(|| Expr::null(column.ty.clone()));
                self.assigned_value(column, path, old, given)?
            });
        }
        self.with_defaults(table, row)
    }

    fn default_or_generated(&mut self, table: &TableDescriptor, ordinal: usize) -> Result<Expr> {
        let column = &table.columns[ordinal];
        match column.generated {
            Some(_) => Ok(Expr::null(column.ty.clone())),
            None => self.default_expr(table, ordinal),
        }
    }

    /// A full row: the values given, defaults elsewhere.
    pub(crate) fn whole_row_of(
        &mut self,
        table: &TableDescriptor,
        given: &[usize],
        values: Vec<Expr>,
    ) -> Result<Vec<Expr>> {
        self.need_each(Privileges::INSERT, table.oid, given);
        let mut row: Vec<Option<Expr>> = vec![None; table.columns.len()];
        for (ordinal, value) in given.iter().zip(values) {
            row[*ordinal] = Some(value);
        }
        self.with_defaults(table, row)
    }

    fn with_defaults(
        &mut self,
        table: &TableDescriptor,
        row: Vec<Option<Expr>>,
    ) -> Result<Vec<Expr>> {
        row.into_iter()
            .enumerate()
            .map(|(ordinal, value)| match value {
                Some(value) => Ok(value),
                None => self.default_or_generated(table, ordinal),
            })
            .collect()
    }

    /// `pos_of`: the position of the value with a number.
    fn check_width(
        &self,
        new: &NewRow<'_>,
        given: usize,
        pos_of: impl Fn(usize) -> Pos,
    ) -> Result<()> {
        let columns = if new.columns.is_empty() { new.target.width() } else { new.columns.len() };
        if given > columns {
            let message = "INSERT has more expressions than target columns";
            return Err(self.error("42601", message, pos_of(columns)));
        }
        if let Some((_, unused)) = new.columns.get(given) {
            let message = "INSERT has more target columns than expressions";
            return Err(self.error("42601", message, unused.name.pos));
        }
        Ok(())
    }

    /// One row of VALUES that calls set-returning functions, and so stands for any number of rows.
    fn row_with_sets(
        &mut self,
        mut row: Vec<Expr>,
        level: super::scope::Level,
    ) -> Result<InsertSource> {
        let mut sets = level.sets;
        let mut exprs: Vec<&mut Expr> =
            row.iter_mut().chain(sets.iter_mut().flat_map(|set| &mut set.args)).collect();
        let input = self.with_subqueries(plan::one_row(), level.subqueries, &mut exprs)?;
        let rel =
            Box::new(super::set_calls::project_sets(input, (0..).zip(sets).collect(), &mut row));
        Ok(InsertSource::Query { rel, plans: Plans::default(), project: row })
    }

    /// VALUES whose expressions hold subqueries: rows come from the relational engine.
    fn rows_with_subqueries(
        &mut self,
        rows: Vec<Vec<Expr>>,
        level: super::scope::Level,
    ) -> Result<InsertSource> {
        self.levels.push(level);
        let result = self.rows_as_query(rows);
        self.pop_level();
        result
    }

    fn rows_as_query(&mut self, mut rows: Vec<Vec<Expr>>) -> Result<InsertSource> {
        let mut project: Vec<Expr> = match rows.first() {
            Some(row) => {
                row.iter().enumerate().map(|(i, e)| Expr::column(i, e.ty().clone())).collect()
            }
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
            return Err(PlanError::unsupported("INSERT of subqueries beside volatile defaults"));
        }
        let mut arms = Vec::with_capacity(rows.len());
        for mut row in rows {
            let mut parts: Vec<&mut Expr> = row.iter_mut().collect();
            let input = self.place_subqueries(plan::one_row(), &mut parts, &|e| Some(e.clone()))?;
            arms.push(super::select::project(input, row, &[]));
        }
        let rel = Box::new(plan::Rel::union_all(arms).unwrap_or_else(plan::one_row));
        Ok(InsertSource::Query { rel, plans: Plans::default(), project })
    }
}

fn check_generated(column: &ColumnDescriptor, overriding: Option<Overriding>) -> Result<()> {
    let message = || format!("cannot insert a non-DEFAULT value into column \"{}\"", column.name);
    if column.generated.is_some() {
        return Err(PlanError::new("428C9", message())
            .detail(format!("Column \"{}\" is a generated column.", column.name)));
    }
    let always = column.identity.as_ref().is_some_and(|i| i.always);
    if always && overriding.is_none() {
        return Err(PlanError::new("428C9", message())
            .detail(format!(
                "Column \"{}\" is an identity column defined as GENERATED ALWAYS.",
                column.name
            ))
            .hint("Use OVERRIDING SYSTEM VALUE to override."));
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
