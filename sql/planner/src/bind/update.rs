//! UPDATE and DELETE.

use super::Binder;
use super::cte::is_volatile;
use super::from::{Source, filter};
use super::scope::{Clause, Scope};
use super::target::Given;
use super::updatable::{Command, Target};
use crate::ast::{
    Assignment, Delete, Expr as Ast, ExprKind, FromItem, Ident, ObjectName, TableAlias, Update,
};
use crate::error::{PlanError, Result};
use crate::optimize::{Choice, Plans, access_without_statistics};
use crate::plan::{
    DeleteOp, Field, Planned, Rel, RelNode, SourceId, Tag, TargetSource, UpdateOp, WriteOp,
    WritePlan,
};
use catalog::{ColumnDescriptor, Privileges, RowKey, TableDescriptor};
use datum::{ColumnType, SqlType};
use expr::Expr;

/// The rows to change, found and with what the other clauses need.
struct Found {
    source: TargetSource,
    /// Over [old row][extra columns].
    set: Vec<(usize, Expr)>,
    /// For RETURNING: [table row][extra columns].
    scope: Scope,
}

/// The clauses that UPDATE and DELETE share.
struct Clauses<'s> {
    name: &'s ObjectName,
    alias: Option<&'s Ident>,
    others: &'s [FromItem],
    filter: Option<&'s Ast>,
    current_of: Option<&'s Ident>,
    set: &'s [Assignment],
}

impl Binder<'_> {
    pub(crate) fn update_statement(&mut self, update: &Update) -> Result<Planned> {
        let write = self.bind_update(update)?;
        Ok(self.write_planned(write, Tag("UPDATE")))
    }

    pub(crate) fn delete_statement(&mut self, delete: &Delete) -> Result<Planned> {
        let write = self.bind_delete(delete)?;
        Ok(self.write_planned(write, Tag("DELETE")))
    }

    pub(crate) fn bind_update(&mut self, update: &Update) -> Result<WritePlan> {
        let open = update.with.as_ref().map(|with| self.open_with(with)).transpose()?;
        let target = self.write_target(&update.table, Command::Update)?;
        let table = target.table.clone();
        let clauses = Clauses {
            name: &update.table,
            alias: update.alias.as_ref(),
            others: &update.from,
            filter: update.filter.as_ref(),
            current_of: update.current_of.as_ref(),
            set: &update.set,
        };
        let Found { mut source, set, scope } = self.found(&target, &clauses)?;
        self.close_target_with(open, &mut source)?;
        let assigned: Vec<usize> = set.iter().map(|(o, _)| *o).collect();
        let returning = self.returning(&update.returning, scope, &table)?;
        self.close_target(&target)?;
        let changes_key = changes_key(&table, &assigned);
        let generated = self.generated(&table, Some(&assigned))?;
        let mut touched = assigned;
        touched.extend(generated.iter().map(|(o, _)| *o));
        Ok(WritePlan {
            op: WriteOp::Update(UpdateOp { source, set, changes_key }),
            checks: self.checks(&table, Some(&touched))?,
            view_checks: target.checks()?,
            generated,
            returning,
            table,
        })
    }

    pub(crate) fn bind_delete(&mut self, delete: &Delete) -> Result<WritePlan> {
        let open = delete.with.as_ref().map(|with| self.open_with(with)).transpose()?;
        let target = self.write_target(&delete.table, Command::Delete)?;
        let table = target.table.clone();
        self.need_on_target(Privileges::DELETE, &target, &[]);
        let clauses = Clauses {
            name: &delete.table,
            alias: delete.alias.as_ref(),
            others: &delete.using,
            filter: delete.filter.as_ref(),
            current_of: delete.current_of.as_ref(),
            set: &[],
        };
        let Found { mut source, scope, .. } = self.found(&target, &clauses)?;
        self.close_target_with(open, &mut source)?;
        let returning = self.returning(&delete.returning, scope, &table)?;
        self.close_target(&target)?;
        Ok(WritePlan {
            op: WriteOp::Delete(DeleteOp { source }),
            checks: Vec::new(),
            view_checks: Vec::new(),
            generated: Vec::new(),
            returning,
            table,
        })
    }

    fn close_target_with(
        &mut self,
        open: Option<super::cte::OpenWith>,
        source: &mut TargetSource,
    ) -> Result<()> {
        if let Some(open) = open {
            let rel = match source {
                TargetSource::Rel { rel, .. } => &mut **rel,
                TargetSource::Keys { .. } | TargetSource::CurrentOf(_) => {
                    &mut super::from::one_row()
                }
            };
            let body = std::mem::replace(rel, super::from::one_row());
            *rel = self.close_with(open, body)?;
        }
        // Asked twice, they may answer others: all partners are kept from the first time.
        if let TargetSource::Rel { rel, target, .. } = source
            && (is_volatile(rel) || rel.locks_rows())
        {
            *target = None;
        }
        Ok(())
    }

    fn found(&mut self, written: &Target, clauses: &Clauses<'_>) -> Result<Found> {
        let table = &written.table;
        let alias = clauses.alias.map(|a| TableAlias { name: a.clone(), columns: Vec::new() });
        let mut target = self.stored(table, clauses.name, alias.as_ref(), true)?;
        if written.is_view() {
            if clauses.current_of.is_some() {
                return Err(PlanError::new(
                    "0A000",
                    "WHERE CURRENT OF on a view is not implemented",
                ));
            }
            target.scope = self.target_scope(written, clauses.name, alias.as_ref())?;
        }
        let id = self.fresh_source();
        target.rel.source = Some(id);
        let Source { mut rel, scope } = self.from_after(target, clauses.others)?;
        let joined = match clauses.others {
            [] => id,
            _ => self.fresh_source(),
        };
        rel.source = Some(joined);
        self.push_level(scope, Clause::UpdateSet);
        self.level().subqueries.clone_from(&written.subqueries);
        let target = (joined != id).then_some(id);
        let result = self.found_at_level(written, clauses, rel, joined, target);
        let level = self.pop_level();
        let (source, set) = result?;
        let mut scope = level.scope;
        let width = table.columns.len();
        let hidden = usize::from(table.row_key() == RowKey::Hidden);
        for column in &mut scope.columns {
            column.expr.map_columns(&|i| if i < width { i } else { i - hidden });
        }
        Ok(Found { source, set, scope })
    }

    fn found_at_level(
        &mut self,
        written: &Target,
        clauses: &Clauses<'_>,
        mut rel: Rel,
        joined: SourceId,
        target: Option<SourceId>,
    ) -> Result<(TargetSource, Vec<(usize, Expr)>)> {
        let mut predicate = match clauses.filter {
            Some(ast) => {
                Some(self.in_clause(Clause::Where, |b| b.condition(ast, "argument of WHERE"))?)
            }
            None => None,
        };
        predicate.iter_mut().for_each(|predicate| self.compute_first(predicate));
        let (table, predicate) = (&written.table, written.restrict(predicate));
        let mut set = self.assignments(clauses.set, written, 0)?;
        if clauses.others.is_empty() && self.level().subqueries.iter().all(|query| query.placed) {
            if let Some(cursor) = clauses.current_of {
                return Ok((TargetSource::CurrentOf(cursor.name.clone()), set));
            }
            let conjuncts = predicate.clone().map(Expr::into_conjuncts).unwrap_or_default();
            let Choice { access, filter, is_contested, .. } =
                access_without_statistics(table, conjuncts, &[]);
            return Ok((
                TargetSource::Keys { access, filter, recheck: predicate, is_contested },
                set,
            ));
        }
        if clauses.current_of.is_some() {
            return Err(PlanError::unsupported("WHERE CURRENT OF with other tables"));
        }
        let same = |e: &Expr| Some(e.clone());
        if let Some(mut predicate) = predicate {
            rel = self.place_subqueries(rel, &mut [&mut predicate], &same)?;
            rel = filter(rel, predicate);
        }
        let mut values: Vec<&mut Expr> = set.iter_mut().map(|(_, e)| e).collect();
        rel = self.place_subqueries(rel, &mut values, &same)?;

        // [row key][everything beyond the target's row]
        let width = table.columns.len();
        let hidden = usize::from(table.row_key() == RowKey::Hidden);
        let key: Vec<(usize, ColumnType)> = match hidden {
            1 => vec![(width, ColumnType::plain(SqlType::Int8))],
            _ => {
                let ordinals = table.row_key_ordinals().into_iter();
                ordinals.map(|o| (o, table.columns[o].ty.clone())).collect()
            }
        };
        let key_width = key.len();
        let extras = (width + hidden..rel.width()).map(|i| (i, rel.fields[i].ty.clone()));
        let wanted: Vec<(usize, ColumnType)> = key.into_iter().chain(extras).collect();
        let fields: Vec<Field> = wanted.iter().map(|(i, _)| rel.fields[*i].clone()).collect();
        let exprs = wanted.into_iter().map(|(i, ty)| Expr::column(i, ty)).collect();
        let rel = Rel::new(RelNode::Project { input: Box::new(rel), exprs }, fields);
        let rel = Box::new(crate::access::simplify(rel));

        let place = |i: usize| if i < width { i } else { i - hidden };
        for (_, value) in &mut set {
            value.map_columns(&place);
        }
        Ok((TargetSource::Rel { rel, plans: Plans::default(), key_width, joined, target }, set))
    }

    /// SET, bound at the current level, where the table's row begins at column `start`.
    pub(super) fn assignments(
        &mut self,
        list: &[Assignment],
        target: &Target,
        start: usize,
    ) -> Result<Vec<(usize, Expr)>> {
        let mut set: Vec<(usize, Expr)> = Vec::new();
        // Only parts of a column may be assigned side by side.
        let mut assigned_whole = Vec::new();
        for assignment in list {
            let columns = assignment.columns.iter().map(|c| self.written_column(target, &c.name));
            let columns = columns.collect::<Result<Vec<usize>>>()?;
            self.need_on_target(Privileges::UPDATE, target, &columns);
            let values = self.given_values(assignment)?;
            for ((written, column), given) in assignment.columns.iter().zip(columns).zip(values) {
                let (ordinal, is_whole) = (target.ordinal(column)?, written.path.is_empty());
                let column = &target.table.columns[ordinal];
                let earlier =
                    set.iter().position(|(o, _)| *o == ordinal).map(|at| set.remove(at).1);
                if earlier.is_some() && (is_whole || assigned_whole.contains(&ordinal)) {
                    let message =
                        format!("multiple assignments to same column \"{}\"", column.name);
                    return Err(self.error("42601", message, written.name.pos));
                }
                assigned_whole.extend(is_whole.then_some(ordinal));
                let value = if given.is_default() && is_whole {
                    self.default_expr(&target.table, ordinal)?
                } else {
                    self.check_assignable(column, &written.name)?;
                    let old = || {
                        earlier.unwrap_or_else(|| Expr::column(start + ordinal, column.ty.clone()))
                    };
                    self.assigned_value(column, &written.path, old, given)?
                };
                set.push((ordinal, value));
            }
        }
        Ok(set)
    }

    /// One for each column of `assignment`.
    fn given_values<'s>(&mut self, assignment: &'s Assignment) -> Result<Vec<Given<'s>>> {
        let (value, columns) = (&assignment.value, assignment.columns.len());
        match &value.kind {
            ExprKind::Row(fields) if assignment.multiple => {
                self.check_assigned(fields.len(), columns, value.pos)?;
                Ok(fields.iter().map(Given::Written).collect())
            }
            ExprKind::Scalar(query) if assignment.multiple => {
                let row = self.row_query(query, columns, value.pos)?;
                Ok(row.into_iter().map(|field| Given::Bound(field, value.pos)).collect())
            }
            _ if columns == 1 => Ok(vec![Given::Written(value)]),
            _ => {
                let message = "source for a multiple-column UPDATE item must be a sub-SELECT or ROW() expression";
                Err(self.error("0A000", message, value.pos))
            }
        }
    }

    fn check_assignable(&self, column: &ColumnDescriptor, name: &Ident) -> Result<()> {
        let kind = if column.identity.as_ref().is_some_and(|identity| identity.always) {
            "an identity column defined as GENERATED ALWAYS"
        } else if column.generated.is_some() {
            "a generated column"
        } else {
            return Ok(());
        };
        let message = format!("column \"{}\" can only be updated to DEFAULT", column.name);
        Err(self
            .error("428C9", message, name.pos)
            .detail(format!("Column \"{}\" is {kind}.", column.name)))
    }

    fn check_assigned(&self, values: usize, columns: usize, pos: u32) -> Result<()> {
        match values == columns {
            true => Ok(()),
            false => {
                Err(self.error("42601", "number of columns does not match number of values", pos))
            }
        }
    }
}

/// Whether an assignment may move the row or collide with another: row key and unique columns.
pub(crate) fn changes_key(table: &TableDescriptor, assigned: &[usize]) -> bool {
    let keys = table.key_ordinals();
    assigned.iter().any(|o| keys.contains(o))
}
