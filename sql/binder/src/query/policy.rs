//! Row-level security: which policies bind a statement, as filters and checks.
//!
//! ```text
//! SELECT * FROM notes WHERE id = 7 AND f(body)
//!
//! Filter id = 7 AND f(body)             the optimizer moves only `id = 7` through the barrier
//!   Barrier
//!     Filter owner = current_user       every restrictive policy, and any permissive one
//!       Scan notes
//! ```
//!
//! A table that a view reads gets the policies of the view's owner. A write that reads the table's columns also gets the
//! policies for SELECT. <https://www.postgresql.org/docs/15/sql-createpolicy.html>

use super::condition::{Condition, row_check};
use super::scalar::bind_condition;
use super::scalar::collation::collated;
use super::scalar::subquery::compute_operands_first;
use super::write::row_scope;
use crate::scope::Clause;
use crate::state::Binder;
use catalog::acl::PUBLIC;
use catalog::policy::{PolicyDescriptor, PolicyExpression};
use catalog::{Rights, TableDescriptor, ViewDescriptor};
use expr::Expr;
use plan::{PolicyChecks, RowCheck};
use sql_error::{SqlError, sqlstate};
use std::sync::Arc;
use syntax::Result;
use syntax::schema::PolicyCommand;

/// The policies of one table for one role.
pub(crate) struct Policies {
    table: Arc<TableDescriptor>,
    rights: Rights,
    /// The view that reads the table. The policies' subqueries need its privileges.
    view: Option<Arc<ViewDescriptor>>,
}

/// What a statement does to its target, as far as the writer must check it.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Action {
    Insert,
    Update,
    ConflictUpdate,
    MergeInsert,
    MergeUpdate,
    MergeDelete,
}

#[derive(Clone, Copy)]
enum Side {
    Using,
    WithCheck,
}

impl Policies {
    /// The permissive expressions, and the restrictive ones with their names. Without a permissive one no row passes,
    /// and the restrictive ones are left out.
    fn of(
        &self,
        command: PolicyCommand,
        side: Side,
    ) -> (Vec<&PolicyExpression>, Vec<(&str, &PolicyExpression)>) {
        let applies = |policy: &&PolicyDescriptor| {
            [command, PolicyCommand::All].contains(&policy.command)
                && policy.roles.iter().any(|role| *role == PUBLIC || self.rights.inherits(*role))
        };
        let (mut permissive, mut restrictive) = (Vec::new(), Vec::new());
        for policy in self.table.row_security.policies.iter().filter(applies) {
            let expression = match side {
                Side::Using => policy.using.as_ref(),
                Side::WithCheck => policy.with_check.as_ref().or(policy.using.as_ref()),
            };
            if policy.permissive {
                permissive.extend(expression);
            } else {
                restrictive.extend(expression.map(|own| (policy.name.as_str(), own)));
            }
        }
        if permissive.is_empty() {
            restrictive.clear();
        }
        (permissive, restrictive)
    }
}

/// `None` if row-level security does not bind the role that reads `table` here.
///
/// # Errors
/// 42501 if it does, and `row_security` is off.
pub(super) fn policies_of(
    binder: &Binder<'_>,
    table: &Arc<TableDescriptor>,
) -> Result<Option<Policies>> {
    let context = binder.context;
    if !table.row_security.enabled || binder.policies.is_off || !context.rights.is_enforced() {
        return Ok(None);
    }
    let rights = match binder.view.as_ref().filter(|view| !view.options.security_invoker) {
        Some(view) => Rights::of(view.owner, context.database, context.catalog),
        None => context.rights.clone(),
    };
    if !rights.is_bound_by_policies(table, context.catalog) {
        return Ok(None);
    }
    if !context.row_security {
        let message = format!(
            "query would be affected by row-level security policy for table \"{}\"",
            table.name
        );
        let error = SqlError::new(sqlstate::INSUFFICIENT_PRIVILEGE, message);
        let hint = "To disable the policy for the table's owner, use ALTER TABLE NO FORCE ROW LEVEL SECURITY.";
        return Err(if rights.inherits(table.owner) { error.with_hint(hint) } else { error });
    }
    Ok(Some(Policies { table: table.clone(), rights, view: binder.view.clone() }))
}

/// The view whose own text is being bound. A policy of one of its tables has its privileges, but not its names.
pub(super) fn view_of_text<'b>(binder: &'b Binder<'_>) -> Option<&'b Arc<ViewDescriptor>> {
    let around_policy = binder.policies.open.last().and_then(|(_, view)| *view);
    binder.view.as_ref().filter(|view| Some(view.oid) != around_policy)
}

/// The condition for the rows that all `commands` may see.
pub(super) fn visible_rows(
    binder: &mut Binder<'_>,
    policies: &Policies,
    commands: &[PolicyCommand],
) -> Result<Condition> {
    let mut groups = Vec::new();
    for command in commands {
        let (permissive, restrictive) = policies.of(*command, Side::Using);
        for group in restrictive.into_iter().map(|(_, own)| vec![own]).chain([permissive]) {
            if !groups.contains(&group) {
                groups.push(group);
            }
        }
    }
    policy_condition(binder, policies, |b| {
        let all = groups.iter().map(|group| any_policy(b, group)).collect::<Result<_>>()?;
        let mut expr = Expr::conjunction(all);
        compute_operands_first(b, &mut expr);
        Ok(expr)
    })
}

/// `is_read`: the statement reads columns of its target.
pub(super) fn policy_checks(
    binder: &mut Binder<'_>,
    policies: Option<&Policies>,
    actions: &[Action],
    is_read: bool,
) -> Result<PolicyChecks> {
    let Some(policies) = policies else { return Ok(PolicyChecks::default()) };
    let does = |any: &[Action]| any.iter().any(|action| actions.contains(action));
    let mut checks = |is_due: bool, command, side, is_read: bool| -> Result<Vec<RowCheck>> {
        let mut all = Vec::new();
        if is_due {
            add_checks(binder, policies, command, side, &mut all)?;
        }
        if is_due && is_read {
            add_checks(binder, policies, PolicyCommand::Select, Side::Using, &mut all)?;
        }
        Ok(all)
    };
    let inserts = does(&[Action::Insert, Action::MergeInsert]);
    let meets_rows = does(&[Action::ConflictUpdate, Action::MergeUpdate]);
    let updates = meets_rows || does(&[Action::Update]);
    let insert_reads = is_read && does(&[Action::Insert]);
    Ok(PolicyChecks {
        is_active: true,
        insert: checks(inserts, PolicyCommand::Insert, Side::WithCheck, insert_reads)?,
        update: checks(updates, PolicyCommand::Update, Side::WithCheck, is_read)?,
        existing_update: checks(meets_rows, PolicyCommand::Update, Side::Using, insert_reads)?,
        existing_delete: checks(
            does(&[Action::MergeDelete]),
            PolicyCommand::Delete,
            Side::Using,
            false,
        )?,
        current_row: Vec::new(),
    })
}

/// [`visible_rows`] as checks, for WHERE CURRENT OF.
pub(super) fn visibility_checks(
    binder: &mut Binder<'_>,
    policies: &Policies,
    commands: &[PolicyCommand],
) -> Result<Vec<RowCheck>> {
    let mut checks = Vec::new();
    for command in commands {
        add_checks(binder, policies, *command, Side::Using, &mut checks)?;
    }
    Ok(checks)
}

fn add_checks(
    binder: &mut Binder<'_>,
    policies: &Policies,
    command: PolicyCommand,
    side: Side,
    checks: &mut Vec<RowCheck>,
) -> Result<()> {
    let (permissive, restrictive) = policies.of(command, side);
    let restrictive = restrictive.into_iter().map(|(name, own)| (name, vec![own]));
    for (name, group) in std::iter::once(("", permissive)).chain(restrictive) {
        let condition = policy_condition(binder, policies, |b| any_policy(b, &group))?;
        let check = row_check(binder, name, condition, &policies.table)?;
        if check.subqueries.is_some() || checks.iter().all(|known| known.expr != check.expr) {
            checks.push(check);
        }
    }
    Ok(())
}

fn any_policy(binder: &mut Binder<'_>, group: &[&PolicyExpression]) -> Result<Expr> {
    let mut branches = Vec::with_capacity(group.len());
    for expression in group {
        binder.resolver.grow(expression.sql.len() / 4)?;
        let ast = syntax::parse_expr(&expression.sql)?;
        branches.push(collated(binder, |b| bind_condition(b, &ast, "argument of POLICY"))?.0);
    }
    Ok(match branches.len() {
        0 | 1 => branches.pop().unwrap_or_else(|| Expr::bool(false)),
        _ => Expr::Or(branches),
    })
}

/// Runs `bind` with the table's row in scope. Reading that row needs no privilege.
///
/// # Errors
/// 42P17 if a policy reads its own table, and the policies for that read have subqueries again.
fn policy_condition<'a>(
    binder: &mut Binder<'a>,
    policies: &Policies,
    bind: impl FnOnce(&mut Binder<'a>) -> Result<Expr>,
) -> Result<Condition> {
    let table = &policies.table;
    let recursion = || {
        SqlError::new(
            sqlstate::INVALID_OBJECT_DEFINITION,
            format!("infinite recursion detected in policy for relation \"{}\"", table.name),
        )
    };
    let depth = binder.policies.open.iter().filter(|(oid, _)| *oid == table.oid).count();
    if depth > 1 {
        return Err(recursion());
    }
    let mut scope = row_scope(table, &table.name, 0);
    scope.tables[0].schema = binder.context.catalog.schema_name(table.schema).map(str::to_owned);
    for column in &mut scope.columns {
        column.origin = None;
    }
    binder.policies.open.push((table.oid, policies.view.as_ref().map(|view| view.oid)));
    let around =
        (std::mem::replace(&mut binder.view, policies.view.clone()), binder.locking.take());
    let bound = binder.apart(None, |b| {
        b.push_level(scope, Clause::Policy);
        let expr = bind(b)?;
        Ok(Condition { expr, subqueries: b.pop_level().subqueries, is_barrier: true })
    });
    (binder.view, binder.locking) = around;
    binder.policies.open.pop();
    match bound {
        Ok(condition) if depth > 0 && !condition.subqueries.is_empty() => Err(recursion()),
        bound => bound,
    }
}
