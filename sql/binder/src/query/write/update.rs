//! UPDATE and DELETE.

use super::Binder;
use super::condition::{Condition, all_of};
use super::cte::is_volatile;
use super::from::{Source, filter};
use super::policy::Action;
use super::scope::{Clause, Presence, Scope};
use super::system_columns::ScanUse;
use super::target::Given;
use super::updatable::{Command, Target};
use crate::oltp::access_without_statistics;
use catalog::{ColumnDescriptor, Privileges, RowKey, TableDescriptor};
use expr::Expr;
use plan::optimize::{Choice, Plans};
use plan::{
    DeleteOp, Planned, PolicyChecks, Rel, RelNode, Returning, SourceId, Tag, TargetSource,
    UpdateOp, WriteOp, WritePlan, one_row,
};
use syntax::ast::{
    Assignment, Delete, Expr as Ast, ExprKind, FromItem, Ident, ObjectName, ReturningClause,
    TableAlias, Update,
};
use syntax::schema::PolicyCommand;
use syntax::{PlanError, Result};

/// The rows to change, found and with what the other clauses need.
struct Found {
    source: TargetSource,
    /// Over [old row][extra columns].
    set: Vec<(usize, Expr)>,
    returning: Option<Returning>,
    policies: PolicyChecks,
}

/// The clauses that UPDATE and DELETE share.
struct Clauses<'s> {
    command: PolicyCommand,
    name: &'s ObjectName,
    only: bool,
    alias: Option<&'s Ident>,
    others: &'s [FromItem],
    filter: Option<&'s Ast>,
    current_of: Option<&'s Ident>,
    set: &'s [Assignment],
    returning: &'s ReturningClause,
}

impl Binder<'_> {
    pub(crate) fn update_statement(&mut self, update: &Update) -> Result<Planned> {
        if let Some(planned) = self.update_of_catalog(update)? {
            return Ok(planned);
        }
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
            command: PolicyCommand::Update,
            name: &update.table,
            only: update.only,
            alias: update.alias.as_ref(),
            others: &update.from,
            filter: update.filter.as_ref(),
            current_of: update.current_of.as_ref(),
            set: &update.set,
            returning: &update.returning,
        };
        let Found { mut source, set, mut returning, policies } = self.found(&target, &clauses)?;
        self.close_target_with(open, &mut source, returning.as_mut())?;
        let assigned: Vec<usize> = set.iter().map(|(o, _)| *o).collect();
        self.close_target(&target)?;
        let changes_key = self.assigns_key(&table, &assigned);
        let generated = self.generated(&table, Some(&assigned))?;
        let mut touched = assigned;
        touched.extend(generated.iter().map(|(o, _)| *o));
        Ok(WritePlan {
            op: WriteOp::Update(UpdateOp { source, set, changes_key }),
            checks: self.checks(&table, Some(&touched))?,
            view_checks: self.view_checks(&target)?,
            policies,
            generated,
            returning,
            table,
            instead: target.instead.is_some(),
        })
    }

    pub(crate) fn bind_delete(&mut self, delete: &Delete) -> Result<WritePlan> {
        let open = delete.with.as_ref().map(|with| self.open_with(with)).transpose()?;
        let target = self.write_target(&delete.table, Command::Delete)?;
        let table = target.table.clone();
        self.need_on_target(Privileges::DELETE, &target, &[]);
        let clauses = Clauses {
            command: PolicyCommand::Delete,
            name: &delete.table,
            only: delete.only,
            alias: delete.alias.as_ref(),
            others: &delete.using,
            filter: delete.filter.as_ref(),
            current_of: delete.current_of.as_ref(),
            set: &[],
            returning: &delete.returning,
        };
        let Found { mut source, mut returning, policies, .. } = self.found(&target, &clauses)?;
        self.close_target_with(open, &mut source, returning.as_mut())?;
        self.close_target(&target)?;
        Ok(WritePlan {
            op: WriteOp::Delete(DeleteOp { source }),
            checks: Vec::new(),
            view_checks: Vec::new(),
            policies,
            generated: Vec::new(),
            returning,
            table,
            instead: target.instead.is_some(),
        })
    }

    fn close_target_with(
        &mut self,
        open: Option<super::cte::OpenWith>,
        source: &mut TargetSource,
        returning: Option<&mut Returning>,
    ) -> Result<()> {
        if let Some(mut open) = open {
            self.copy_into_clauses(&mut open, returning, None)?;
            let rel = match source {
                TargetSource::Rel { rel, .. } => &mut **rel,
                TargetSource::Keys { .. } | TargetSource::CurrentOf(_) => &mut one_row(),
            };
            let body = std::mem::replace(rel, one_row());
            *rel = self.close_with(open, body)?;
        }
        keep_partners_if_volatile(source);
        Ok(())
    }

    fn found(&mut self, target: &Target, clauses: &Clauses<'_>) -> Result<Found> {
        let (table, id) = (&target.table, self.fresh_source());
        let mut rows = self.target_rows(target, clauses)?;
        rows.rel.source = Some(id);
        let target_width = rows.rel.width();
        let Source { rel, scope } = self.from_after(rows, clauses.others)?;
        self.push_level(scope, Clause::UpdateSet);
        let bound = self.where_and_set(target, clauses);
        let level = self.pop_level();
        let (predicate, mut set) = bound?;

        // The writer's rows lack the hidden row id.
        let (width, hidden) = (table.columns.len(), usize::from(has_row_id(target)));
        let place = |at: usize| if at <= width { at } else { at - hidden };
        let reads_row_id = |expr: &Expr| hidden == 1 && expr.columns().contains(&width);
        if set.iter().any(|(_, value)| reads_row_id(value)) {
            return Err(PlanError::unsupported("system column ctid in this place"));
        }
        let has_xmin = target_width > width + hidden && !table.covers_others();
        let scope = placed_scope(level.scope.clone(), &place, reads_row_id);
        let (returning, returns_columns) =
            self.returning(clauses.returning, (scope, 0), table, &rel.fields[width + hidden..])?;
        let is_read = returns_columns || level.has_read(target_width);
        let (conditions, policies) = self.restrictions(target, clauses, is_read)?;
        let is_plain = clauses.others.is_empty()
            && level.subqueries.iter().all(|query| query.placed)
            && conditions.iter().all(Condition::is_plain)
            && target.instead.is_none()
            && !table.covers_others()
            && !has_xmin
            && !predicate.as_ref().is_some_and(reads_row_id);
        let source = match clauses.current_of {
            Some(cursor) if is_plain => TargetSource::CurrentOf(cursor.name.clone()),
            Some(_) => return Err(PlanError::unsupported("WHERE CURRENT OF with other tables")),
            None if is_plain => {
                let recheck = all_of(&conditions, predicate);
                let conjuncts = recheck.clone().map(Expr::into_conjuncts).unwrap_or_default();
                let Choice { access, filter, is_contested, .. } =
                    access_without_statistics(table, conjuncts, &[], self.context);
                TargetSource::Keys { access, filter, recheck, is_contested }
            }
            None => {
                let (rel, joined) = self.restricted_join(rel, id, conditions)?;
                self.levels.push(level);
                let rel = self.matching_rows(rel, predicate, &mut set);
                self.pop_level();
                for (_, value) in &mut set {
                    value.map_columns(&place);
                }
                let (rel, key_width) = self.keyed(rel?, target);
                let (rel, target) = (
                    Box::new(crate::simplify::simplify(rel, self.resolver.ctx)?),
                    (joined != id).then_some(id),
                );
                let plans = Plans::default();
                TargetSource::Rel { rel, plans, key_width, joined, target, has_xmin }
            }
        };
        Ok(Found { source, set, returning, policies })
    }

    /// All rows of the target, under the names that the statement uses.
    fn target_rows(&mut self, target: &Target, clauses: &Clauses<'_>) -> Result<Source> {
        if clauses.current_of.is_some() && (target.is_view() || target.instead.is_some()) {
            return Err(PlanError::new("0A000", "WHERE CURRENT OF on a view is not implemented"));
        }
        if clauses.current_of.is_some() && target.table.covers_others() {
            let kind = if target.table.has_children() { "parent" } else { "partitioned" };
            return Err(PlanError::unsupported(format!("WHERE CURRENT OF on a {kind} table")));
        }
        let alias = clauses.alias.map(|a| TableAlias { name: a.clone(), columns: Vec::new() });
        let (usage, only) = match target.is_view() {
            true => (ScanUse::ChangeWithoutXmin, target.only),
            false => (ScanUse::Change, clauses.only),
        };
        let mut rows = match &target.instead {
            Some(view) => self.view(view, clauses.name, alias.as_ref())?,
            None => self.scanned(&target.table, clauses.name, alias.as_ref(), usage, only)?,
        };
        if target.is_view() {
            rows.scope = self.target_scope(target, clauses.name, alias.as_ref())?;
        }
        Ok(rows)
    }

    fn where_and_set(
        &mut self,
        target: &Target,
        clauses: &Clauses<'_>,
    ) -> Result<(Option<Expr>, Vec<(usize, Expr)>)> {
        let bind = |ast| self.in_clause(Clause::Where, |b| b.condition(ast, "argument of WHERE"));
        let mut predicate = clauses.filter.map(bind).transpose()?;
        if let Some(predicate) = &mut predicate {
            self.compute_first(predicate);
        }
        Ok((predicate, self.assignments(clauses.set, target, 0)?))
    }

    /// The conditions of policies and views on the rows to change, the innermost first, and the policies' checks.
    fn restrictions(
        &mut self,
        target: &Target,
        clauses: &Clauses<'_>,
        is_read: bool,
    ) -> Result<(Vec<Condition>, PolicyChecks)> {
        let mut conditions = target.conditions();
        let action = (clauses.command == PolicyCommand::Update).then_some(Action::Update);
        // A lateral reference in FROM also reads the target.
        let is_read = is_read || !clauses.others.is_empty() && self.needs_to_read(target);
        let mut checks =
            self.policy_checks(target.policies.as_ref(), action.as_slice(), is_read)?;
        if let Some(policies) = &target.policies {
            let mut commands = vec![clauses.command];
            commands.extend(is_read.then_some(PolicyCommand::Select));
            match clauses.current_of {
                Some(_) => checks.current_row = self.visibility_checks(policies, &commands)?,
                None => conditions.insert(0, self.visible_rows(policies, &commands)?),
            }
        }
        Ok((conditions, checks))
    }

    /// Applies `conditions` to `rel`, which is the source `target` or a join that begins with it. Also returns the
    /// source for which changed rows stand in.
    fn restricted_join(
        &mut self,
        mut rel: Rel,
        target: SourceId,
        conditions: Vec<Condition>,
    ) -> Result<(Rel, SourceId)> {
        if rel.source == Some(target) {
            return Ok((self.restricted(rel, conditions)?, target));
        }
        // Barriers go below the joins, whose conditions must not see hidden rows. All conditions are tested above the
        // joins as well, where they meet the changed rows.
        if let Some(last) = conditions.iter().rposition(|condition| condition.is_barrier) {
            let mut first = &mut rel;
            while first.source != Some(target) {
                first = first.inputs_mut().swap_remove(0).0;
            }
            *first =
                self.restricted(std::mem::replace(first, one_row()), conditions[..=last].to_vec())?;
        }
        let joined = self.fresh_source();
        rel.source = Some(joined);
        let open =
            conditions.into_iter().map(|condition| Condition { is_barrier: false, ..condition });
        Ok((self.restricted(rel, open)?, joined))
    }

    /// The rows of `rel` for which `predicate` holds, with the values of the subqueries in `set`.
    fn matching_rows(
        &mut self,
        mut rel: Rel,
        predicate: Option<Expr>,
        set: &mut [(usize, Expr)],
    ) -> Result<Rel> {
        let same = |e: &Expr| Some(e.clone());
        if let Some(mut predicate) = predicate {
            rel = self.place_subqueries(rel, &mut [&mut predicate], &same)?;
            rel = filter(rel, predicate);
        }
        let mut values: Vec<&mut Expr> = set.iter_mut().map(|(_, e)| e).collect();
        self.place_subqueries(rel, &mut values, &same)
    }

    /// The rows of `TargetSource::Rel`, and its `key_width`.
    fn keyed(&self, rel: Rel, target: &Target) -> (Rel, usize) {
        let (table, width) = (&target.table, target.table.columns.len());
        let (key, extras) = match table.row_key() {
            _ if target.instead.is_some() => (Vec::new(), 0),
            _ if table.covers_others() => ((0..=width).collect(), width + 1),
            RowKey::Hidden => (vec![width], width + 1),
            _ => (table.row_key_ordinals(), width),
        };
        let column =
            |at: usize| (Expr::column(at, rel.fields[at].ty.clone()), rel.fields[at].clone());
        let (mut exprs, fields): (Vec<Expr>, _) =
            key.iter().copied().chain(extras..rel.width()).map(column).unzip();
        if table.covers_others() {
            let needed = self.row_key_columns(table);
            for at in (0..width).filter(|at| !needed.contains(at)) {
                exprs[at] = Expr::null(table.columns[at].ty.clone());
            }
        }
        (Rel::new(RelNode::Project { input: Box::new(rel), exprs }, fields), key.len())
    }

    /// Whether an assignment may move the row or collide with another: row key, unique and partition key columns.
    pub(super) fn assigns_key(&self, table: &TableDescriptor, assigned: &[usize]) -> bool {
        self.context.catalog.table_tree(table.oid).into_iter().any(|own| {
            let mut keys = own.key_ordinals();
            keys.extend(own.ordinals(
                own.partition_key_parts().iter().flat_map(|part| part.columns().iter().copied()),
            ));
            let ordinals = table.ordinals_in(own);
            assigned.iter().any(|ordinal| keys.contains(&ordinals[*ordinal]))
        })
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
                let values = self.given_row(fields)?;
                self.check_assigned(values.len(), columns, value.pos)?;
                Ok(values)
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

/// `scope` over the writer's rows, in which `place` finds each column. It lacks the system columns that read the row id.
pub(super) fn placed_scope(
    mut scope: Scope,
    place: &impl Fn(usize) -> usize,
    reads_row_id: impl Fn(&Expr) -> bool,
) -> Scope {
    for table in &mut scope.tables {
        table.system.retain(|at| !reads_row_id(&scope.columns[*at].expr));
        if let Presence::Witness(at, _) = &mut table.presence {
            *at = place(*at);
        }
    }
    for column in &mut scope.columns {
        column.expr.map_columns(place);
    }
    scope
}

/// A volatile or locking query may give other rows when it runs again, so the writer keeps all from the first run.
pub(super) fn keep_partners_if_volatile(source: &mut TargetSource) {
    if let TargetSource::Rel { rel, target, .. } = source
        && (is_volatile(rel) || rel.locks_rows())
    {
        *target = None;
    }
}

/// Whether a hidden row id follows the target's columns in the query that finds its rows.
fn has_row_id(target: &Target) -> bool {
    target.instead.is_none()
        && (target.table.covers_others() || target.table.row_key() == RowKey::Hidden)
}
