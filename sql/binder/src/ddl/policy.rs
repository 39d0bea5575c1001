//! CREATE, ALTER and DROP POLICY.

use super::role::role_list;
use super::trigger::{missing, notice_if_missing};
use super::view::dependencies;
use crate::definitions::{check_definition, policy_scope, stored_form};
use crate::deparse::Tree;
use crate::planned::{ddl, skip};
use crate::query::scalar::bind_expr;
use crate::query::write::target_table;
use crate::scope::Clause;
use crate::state::Binder;
use catalog::acl::PUBLIC;
use catalog::definitions::{Context, Definition};
use catalog::policy::{PolicyDescriptor, PolicyExpression};
use catalog::{Oid, TableDescriptor};
use plan::{CommentTarget, DdlPlan, Planned, PolicyChange};
use sql_error::{SqlError, sqlstate};
use syntax::Result;
use syntax::ast::{NameOnTable, PolicyAction, RoleSpec, StoredText};

pub(super) fn policy_statement(
    binder: &mut Binder<'_>,
    on: &NameOnTable,
    action: &PolicyAction,
) -> Result<Planned> {
    if matches!(action, PolicyAction::Drop { if_exists: true })
        && let Some(notice) = notice_if_missing(on, "policy", existing_policy(binder, on))?
    {
        return Ok(skip(notice, "DROP POLICY"));
    }
    let (table, name) = (target_table(binder, &on.table)?, on.name.name.clone());
    let (change, tag) = match action {
        PolicyAction::Create { permissive, command, clauses } => {
            let policy = PolicyDescriptor {
                oid: 0,
                name,
                command: *command,
                permissive: *permissive,
                roles: policy_roles(
                    binder,
                    clauses.roles.as_deref().unwrap_or(&[RoleSpec::Public]),
                )?,
                using: policy_expression(binder, clauses.using.as_ref(), &table)?,
                with_check: policy_expression(binder, clauses.with_check.as_ref(), &table)?,
            };
            (PolicyChange::Create(policy), "CREATE POLICY")
        }
        PolicyAction::Alter(clauses) => {
            let change = PolicyChange::Alter {
                name,
                roles: clauses
                    .roles
                    .as_ref()
                    .map(|roles| policy_roles(binder, roles))
                    .transpose()?,
                using: policy_expression(binder, clauses.using.as_ref(), &table)?,
                with_check: policy_expression(binder, clauses.with_check.as_ref(), &table)?,
            };
            (change, "ALTER POLICY")
        }
        PolicyAction::Rename(to) if to.name == name => {
            existing_policy(binder, on)?;
            let message = format!("policy \"{name}\" for table \"{}\" already exists", table.name);
            return Err(SqlError::new(sqlstate::DUPLICATE_OBJECT, message));
        }
        PolicyAction::Rename(to) => {
            (PolicyChange::Rename { from: name, to: to.name.clone() }, "ALTER POLICY")
        }
        PolicyAction::Drop { .. } => (PolicyChange::Drop(name), "DROP POLICY"),
    };
    Ok(ddl(DdlPlan::Policy(table.oid, change), tag))
}

pub(super) fn existing_policy(binder: &Binder<'_>, on: &NameOnTable) -> Result<CommentTarget> {
    let table = binder.relation(&on.table)?.oid();
    let mut all =
        binder.context.catalog.table(table).into_iter().flat_map(|own| &own.row_security.policies);
    let found = all.find(|own| own.name == on.name.name);
    Ok(CommentTarget::Policy { table, policy: found.ok_or_else(|| missing(on, "policy"))?.oid })
}

fn policy_roles(binder: &mut Binder<'_>, roles: &[RoleSpec]) -> Result<Vec<Oid>> {
    if !roles.contains(&RoleSpec::Public) {
        return role_list(binder, roles);
    }
    if roles.len() > 1 {
        binder.found.ignored.push("ignoring specified roles other than PUBLIC".to_owned());
    }
    Ok(vec![PUBLIC])
}

fn policy_expression(
    binder: &mut Binder<'_>,
    text: Option<&StoredText>,
    table: &TableDescriptor,
) -> Result<Option<PolicyExpression>> {
    let Some(text) = text else { return Ok(None) };
    binder.found.uses.clear();
    binder.push_level(policy_scope(binder, table), Clause::Policy);
    let bound = binder.noting(|b| bind_expr(b, &text.expr));
    binder.pop_level();
    let (bound, notes) = bound?;
    binder.resolver.coerce_to_boolean(bound, "argument of POLICY")?;
    let sql = stored_form(binder, Tree::Policy(&text.expr, table.oid), &notes)?;
    // The stored form fails to bind if it nests too deeply.
    let definition = Definition { sql: &sql, context: Context::Policy(table) };
    check_definition(binder.context.catalog, binder.context.database, definition).map_err(
        |error| SqlError::unsupported("this policy expression").with_detail(error.message.clone()),
    )?;
    Ok(Some(PolicyExpression { sql, dependencies: dependencies(binder) }))
}
