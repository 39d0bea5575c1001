//! UPDATE and DELETE.

use super::catalog_update::update_of_catalog;
use super::insert::{given_row, write_planned};
use super::returning::bind_returning;
use super::updatable::{
    Command, Target, close_target, need_on_target, needs_to_read, target_scope, view_checks,
    write_target, written_column,
};
use super::{Given, assigned_value, bind_checks, bind_generated, default_expr};
use crate::oltp::access_without_statistics;
use crate::query::condition::{Condition, all_of, restricted};
use crate::query::cte::{OpenWith, close_with, copy_into_clauses, is_volatile, open_with};
use crate::query::from::partitions::row_key_columns;
use crate::query::from::system_columns::{ScanUse, scanned};
use crate::query::from::{Source, bind_view, filter, from_after};
use crate::query::policy::{Action, policy_checks, visibility_checks, visible_rows};
use crate::query::scalar::bind_condition;
use crate::query::scalar::subquery::{compute_first, place_subqueries, row_query};
use crate::scope::{Clause, Presence, Scope};
use crate::simplify::simplify;
use crate::state::Binder;
use catalog::{ColumnDescriptor, Privileges, RowKey, TableDescriptor};
use expr::Expr;
use plan::optimize::{Choice, Plans};
use plan::{
    DeleteOp, Planned, PolicyChecks, Rel, RelNode, Returning, SourceId, Tag, TargetSource,
    UpdateOp, WriteOp, WritePlan, one_row,
};
use sql_error::SqlError;
use syntax::Result;
use syntax::ast::{
    Assignment, Delete, Expr as Ast, ExprKind, FromItem, Ident, ObjectName, ReturningClause,
    TableAlias, Update,
};
use syntax::schema::PolicyCommand;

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

pub(crate) fn update_statement(binder: &mut Binder<'_>, update: &Update) -> Result<Planned> {
    if let Some(planned) = update_of_catalog(binder, update)? {
        return Ok(planned);
    }
    let write = bind_update(binder, update)?;
    Ok(write_planned(binder, write, Tag("UPDATE")))
}

pub(crate) fn delete_statement(binder: &mut Binder<'_>, delete: &Delete) -> Result<Planned> {
    let write = bind_delete(binder, delete)?;
    Ok(write_planned(binder, write, Tag("DELETE")))
}

pub(crate) fn bind_update(binder: &mut Binder<'_>, update: &Update) -> Result<WritePlan> {
    let open = update.with.as_ref().map(|with| open_with(binder, with)).transpose()?;
    let target = write_target(binder, &update.table, Command::Update)?;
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
    let Found { mut source, set, mut returning, policies } =
        find_targets(binder, &target, &clauses)?;
    close_target_with(binder, open, &mut source, returning.as_mut())?;
    let assigned: Vec<usize> = set.iter().map(|(o, _)| *o).collect();
    close_target(binder, &target)?;
    let changes_key = assigns_key(binder, &table, &assigned);
    let generated = bind_generated(binder, &table, Some(&assigned))?;
    let mut touched = assigned;
    touched.extend(generated.iter().map(|(o, _)| *o));
    Ok(WritePlan {
        op: WriteOp::Update(UpdateOp { source, set, changes_key }),
        checks: bind_checks(binder, &table, Some(&touched))?,
        view_checks: view_checks(binder, &target)?,
        policies,
        generated,
        returning,
        table,
        instead: target.instead.is_some(),
    })
}

pub(crate) fn bind_delete(binder: &mut Binder<'_>, delete: &Delete) -> Result<WritePlan> {
    let open = delete.with.as_ref().map(|with| open_with(binder, with)).transpose()?;
    let target = write_target(binder, &delete.table, Command::Delete)?;
    let table = target.table.clone();
    need_on_target(binder, Privileges::DELETE, &target, &[]);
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
    let Found { mut source, mut returning, policies, .. } =
        find_targets(binder, &target, &clauses)?;
    close_target_with(binder, open, &mut source, returning.as_mut())?;
    close_target(binder, &target)?;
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
    binder: &mut Binder<'_>,
    open: Option<OpenWith>,
    source: &mut TargetSource,
    returning: Option<&mut Returning>,
) -> Result<()> {
    if let Some(mut open) = open {
        copy_into_clauses(binder, &mut open, returning, None)?;
        let rel = match source {
            TargetSource::Rel { rel, .. } => &mut **rel,
            TargetSource::Keys { .. } | TargetSource::CurrentOf(_) => &mut one_row(),
        };
        let body = std::mem::replace(rel, one_row());
        *rel = close_with(binder, open, body)?;
    }
    keep_partners_if_volatile(source);
    Ok(())
}

fn find_targets(binder: &mut Binder<'_>, target: &Target, clauses: &Clauses<'_>) -> Result<Found> {
    let (table, id) = (&target.table, binder.fresh_source());
    let mut rows = target_rows(binder, target, clauses)?;
    rows.rel.source = Some(id);
    let target_width = rows.rel.width();
    let Source { rel, scope } = from_after(binder, rows, clauses.others)?;
    binder.push_level(scope, Clause::UpdateSet);
    let bound = where_and_set(binder, target, clauses);
    let level = binder.pop_level();
    let (predicate, mut set) = bound?;

    // The writer's rows lack the hidden row id.
    let (width, hidden) = (table.columns.len(), usize::from(has_row_id(target)));
    let place = |at: usize| if at <= width { at } else { at - hidden };
    let reads_row_id = |expr: &Expr| hidden == 1 && expr.columns().contains(&width);
    if set.iter().any(|(_, value)| reads_row_id(value)) {
        return Err(SqlError::unsupported("system column ctid in this place"));
    }
    let has_xmin = target_width > width + hidden + usize::from(table.covers_others());
    let scope = placed_scope(level.scope.clone(), &place, reads_row_id);
    let (returning, returns_columns) = bind_returning(
        binder,
        clauses.returning,
        (scope, 0),
        table,
        &rel.fields[width + hidden..],
    )?;
    let is_read = returns_columns || level.has_read(target_width);
    let (conditions, policies) = restrictions(binder, target, clauses, is_read)?;
    let is_plain = clauses.others.is_empty()
        && level.subqueries.iter().all(|query| query.placed)
        && conditions.iter().all(Condition::is_plain)
        && target.instead.is_none()
        && !table.covers_others()
        && !has_xmin
        && !predicate.as_ref().is_some_and(reads_row_id);
    let source = match clauses.current_of {
        Some(cursor) if is_plain => TargetSource::CurrentOf(cursor.name.clone()),
        Some(_) => return Err(SqlError::unsupported("WHERE CURRENT OF with other tables")),
        None if is_plain => {
            let recheck = all_of(&conditions, predicate);
            let conjuncts = recheck.clone().map(Expr::into_conjuncts).unwrap_or_default();
            let Choice { access, filter, is_contested, .. } =
                access_without_statistics(table, conjuncts, &[], binder.context);
            let alias = clauses.alias.map_or(clauses.name.name(), |alias| &alias.name);
            let (label, plans) = (plan::Label::new(alias).into(), Plans::default());
            let is_contested = is_contested || binder.is_hinted;
            TargetSource::Keys { access, filter, recheck, is_contested, label, plans }
        }
        None => {
            let (rel, joined) = restricted_join(binder, rel, id, conditions)?;
            binder.levels.push(level);
            let rel = matching_rows(binder, rel, predicate, &mut set);
            binder.pop_level();
            for (_, value) in &mut set {
                value.map_columns(&place);
            }
            let (rel, key_width) = keyed(binder, rel?, target);
            let (rel, target) =
                (Box::new(simplify(rel, binder.resolver.ctx)?), (joined != id).then_some(id));
            let plans = Plans::default();
            TargetSource::Rel { rel, plans, key_width, joined, target, has_xmin }
        }
    };
    Ok(Found { source, set, returning, policies })
}

/// All rows of the target, under the names that the statement uses.
fn target_rows(binder: &mut Binder<'_>, target: &Target, clauses: &Clauses<'_>) -> Result<Source> {
    if clauses.current_of.is_some() && (target.is_view() || target.instead.is_some()) {
        return Err(SqlError::new("0A000", "WHERE CURRENT OF on a view is not implemented"));
    }
    if clauses.current_of.is_some() && target.table.covers_others() {
        let kind = if target.table.has_children() { "parent" } else { "partitioned" };
        return Err(SqlError::unsupported(format!("WHERE CURRENT OF on a {kind} table")));
    }
    let alias = clauses.alias.map(|a| TableAlias { name: a.clone(), columns: Vec::new() });
    let (usage, only) = match target.is_view() {
        true => (ScanUse::ChangeWithoutXmin, target.only),
        false => (ScanUse::Change, clauses.only),
    };
    let mut rows = match &target.instead {
        Some(view) => bind_view(binder, view, clauses.name, alias.as_ref())?,
        None => scanned(binder, &target.table, clauses.name, alias.as_ref(), usage, only)?,
    };
    if target.is_view() {
        rows.scope = target_scope(binder, target, clauses.name, alias.as_ref())?;
    }
    Ok(rows)
}

fn where_and_set(
    binder: &mut Binder<'_>,
    target: &Target,
    clauses: &Clauses<'_>,
) -> Result<(Option<Expr>, Vec<(usize, Expr)>)> {
    let bind =
        |ast| binder.in_clause(Clause::Where, |b| bind_condition(b, ast, "argument of WHERE"));
    let mut predicate = clauses.filter.map(bind).transpose()?;
    if let Some((ast, predicate)) = clauses.filter.zip(predicate.as_mut()) {
        crate::query::select::failing_constant::note_failing_constant(binder, ast, [&*predicate]);
        compute_first(binder, predicate);
    }
    Ok((predicate, bind_assignments(binder, clauses.set, target, 0)?))
}

/// The conditions of policies and views on the rows to change, the innermost first, and the policies' checks.
fn restrictions(
    binder: &mut Binder<'_>,
    target: &Target,
    clauses: &Clauses<'_>,
    is_read: bool,
) -> Result<(Vec<Condition>, PolicyChecks)> {
    let mut conditions = target.conditions();
    let action = (clauses.command == PolicyCommand::Update).then_some(Action::Update);
    // A lateral reference in FROM also reads the target.
    let is_read = is_read || !clauses.others.is_empty() && needs_to_read(binder, target);
    let mut checks = policy_checks(binder, target.policies.as_ref(), action.as_slice(), is_read)?;
    if let Some(policies) = &target.policies {
        let mut commands = vec![clauses.command];
        commands.extend(is_read.then_some(PolicyCommand::Select));
        match clauses.current_of {
            Some(_) => checks.current_row = visibility_checks(binder, policies, &commands)?,
            None => conditions.insert(0, visible_rows(binder, policies, &commands)?),
        }
    }
    Ok((conditions, checks))
}

/// Applies `conditions` to `rel`, which is the source `target` or a join that begins with it. Also returns the
/// source for which changed rows stand in.
fn restricted_join(
    binder: &mut Binder<'_>,
    mut rel: Rel,
    target: SourceId,
    conditions: Vec<Condition>,
) -> Result<(Rel, SourceId)> {
    if rel.source == Some(target) {
        return Ok((restricted(binder, rel, conditions)?, target));
    }
    // Barriers go below the joins, whose conditions must not see hidden rows. All conditions are tested above the
    // joins as well, where they meet the changed rows.
    if let Some(last) = conditions.iter().rposition(|condition| condition.is_barrier) {
        let mut first = &mut rel;
        while first.source != Some(target) {
            first = first.inputs_mut().swap_remove(0).0;
        }
        *first =
            restricted(binder, std::mem::replace(first, one_row()), conditions[..=last].to_vec())?;
    }
    let joined = binder.fresh_source();
    rel.source = Some(joined);
    let open = conditions.into_iter().map(|condition| Condition { is_barrier: false, ..condition });
    Ok((restricted(binder, rel, open)?, joined))
}

/// The rows of `rel` for which `predicate` holds, with the values of the subqueries in `set`.
fn matching_rows(
    binder: &mut Binder<'_>,
    mut rel: Rel,
    predicate: Option<Expr>,
    set: &mut [(usize, Expr)],
) -> Result<Rel> {
    let same = |e: &Expr| Some(e.clone());
    if let Some(mut predicate) = predicate {
        rel = place_subqueries(binder, rel, &mut [&mut predicate], &same)?;
        rel = filter(rel, predicate);
    }
    let mut values: Vec<&mut Expr> = set.iter_mut().map(|(_, e)| e).collect();
    place_subqueries(binder, rel, &mut values, &same)
}

/// The rows of `TargetSource::Rel`, and its `key_width`.
fn keyed(binder: &Binder<'_>, rel: Rel, target: &Target) -> (Rel, usize) {
    let (table, width) = (&target.table, target.table.columns.len());
    let (key, extras) = match table.row_key() {
        _ if target.instead.is_some() => (Vec::new(), 0),
        _ if table.covers_others() => ((0..=width).collect(), width + 1),
        RowKey::Hidden => (vec![width], width + 1),
        _ => (table.row_key_ordinals(), width),
    };
    let column = |at: usize| (Expr::column(at, rel.fields[at].ty.clone()), rel.fields[at].clone());
    let (mut exprs, fields): (Vec<Expr>, _) =
        key.iter().copied().chain(extras..rel.width()).map(column).unzip();
    if table.covers_others() {
        let needed = row_key_columns(binder, table);
        for at in (0..width).filter(|at| !needed.contains(at)) {
            exprs[at] = Expr::null(table.columns[at].ty.clone());
        }
    }
    (Rel::new(RelNode::Project { input: Box::new(rel), exprs }, fields), key.len())
}

/// Whether an assignment may move the row or collide with another: row key, unique and partition key columns.
pub(super) fn assigns_key(
    binder: &Binder<'_>,
    table: &TableDescriptor,
    assigned: &[usize],
) -> bool {
    binder.context.catalog.table_tree(table.oid).into_iter().any(|own| {
        let mut keys = own.key_ordinals();
        keys.extend(own.ordinals(
            own.partition_key_parts().iter().flat_map(|part| part.columns().iter().copied()),
        ));
        let ordinals = table.ordinals_in(own);
        assigned.iter().any(|ordinal| keys.contains(&ordinals[*ordinal]))
    })
}

/// SET, bound at the current level, where the table's row begins at column `start`.
pub(super) fn bind_assignments(
    binder: &mut Binder<'_>,
    list: &[Assignment],
    target: &Target,
    start: usize,
) -> Result<Vec<(usize, Expr)>> {
    let mut set: Vec<(usize, Expr)> = Vec::new();
    // Only parts of a column may be assigned side by side.
    let mut assigned_whole = Vec::new();
    for assignment in list {
        let columns = assignment.columns.iter().map(|c| written_column(binder, target, &c.name));
        let columns = columns.collect::<Result<Vec<usize>>>()?;
        need_on_target(binder, Privileges::UPDATE, target, &columns);
        let values = given_values(binder, assignment)?;
        for ((written, column), given) in assignment.columns.iter().zip(columns).zip(values) {
            let (ordinal, is_whole) = (target.ordinal(column)?, written.path.is_empty());
            let column = &target.table.columns[ordinal];
            let earlier = set.iter().position(|(o, _)| *o == ordinal).map(|at| set.remove(at).1);
            if earlier.is_some() && (is_whole || assigned_whole.contains(&ordinal)) {
                let message = format!("multiple assignments to same column \"{}\"", column.name);
                return Err(binder.error("42601", message, written.name.pos));
            }
            assigned_whole.extend(is_whole.then_some(ordinal));
            let value = if given.is_default() && is_whole {
                if target.is_view() && column.generated.is_none() {
                    check_assignable(binder, &target.table, column, &written.name)?;
                    super::updatable::updated_default(binder, target, ordinal)?
                } else {
                    default_expr(binder, &target.table, ordinal)?
                }
            } else {
                check_assignable(binder, &target.table, column, &written.name)?;
                let old =
                    || earlier.unwrap_or_else(|| Expr::column(start + ordinal, column.ty.clone()));
                assigned_value(binder, column, &written.path, old, given)?
            };
            set.push((ordinal, value));
        }
    }
    Ok(set)
}

/// One for each column of `assignment`.
fn given_values<'s>(binder: &mut Binder<'_>, assignment: &'s Assignment) -> Result<Vec<Given<'s>>> {
    let (value, columns) = (&assignment.value, assignment.columns.len());
    match &value.kind {
        ExprKind::Row(fields) if assignment.multiple => {
            let values = given_row(binder, fields)?;
            check_assigned(binder, values.len(), columns, value.pos)?;
            Ok(values)
        }
        ExprKind::Scalar(query) if assignment.multiple => {
            let row = row_query(binder, query, columns, value.pos)?;
            Ok(row.into_iter().map(|field| Given::Bound(field, value.pos)).collect())
        }
        _ if columns == 1 => Ok(vec![Given::Written(value)]),
        _ => {
            let message =
                "source for a multiple-column UPDATE item must be a sub-SELECT or ROW() expression";
            Err(binder.error("0A000", message, value.pos))
        }
    }
}

fn check_assignable(
    binder: &Binder<'_>,
    table: &TableDescriptor,
    column: &ColumnDescriptor,
    name: &Ident,
) -> Result<()> {
    let kind = if super::identity_of(binder, table, column).is_some_and(|identity| identity.always)
    {
        "an identity column defined as GENERATED ALWAYS"
    } else if column.generated.is_some() {
        "a generated column"
    } else {
        return Ok(());
    };
    let message = format!("column \"{}\" can only be updated to DEFAULT", column.name);
    Err(binder
        .error("428C9", message, name.pos)
        .with_detail(format!("Column \"{}\" is {kind}.", column.name)))
}

fn check_assigned(binder: &Binder<'_>, values: usize, columns: usize, pos: u32) -> Result<()> {
    match values == columns {
        true => Ok(()),
        false => {
            Err(binder.error("42601", "number of columns does not match number of values", pos))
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
pub(crate) fn keep_partners_if_volatile(source: &mut TargetSource) {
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
