//! CREATE, ALTER and DROP POLICY.

use super::trigger::{missing, notice_if_missing};
use crate::bind::Binder;
use crate::bind::alter::{ddl, skip};
use crate::bind::deparse::{Tree, check_definition};
use crate::bind::scope::{Clause, Scope};
use catalog::acl::PUBLIC;
use catalog::definitions::{Context, Definition};
use catalog::policy::{PolicyDescriptor, PolicyExpression};
use catalog::{Oid, TableDescriptor};
use plan::{CommentTarget, DdlPlan, Planned, PolicyChange};
use syntax::ast::{NameOnTable, PolicyAction, RoleSpec, StoredText};
use syntax::{PlanError, Result};

impl Binder<'_> {
    pub(super) fn policy_statement(
        &mut self,
        on: &NameOnTable,
        action: &PolicyAction,
    ) -> Result<Planned> {
        if matches!(action, PolicyAction::Drop { if_exists: true })
            && let Some(notice) = notice_if_missing(on, "policy", self.existing_policy(on))?
        {
            return Ok(skip(notice, "DROP POLICY"));
        }
        let (table, name) = (self.target(&on.table)?, on.name.name.clone());
        let (change, tag) = match action {
            PolicyAction::Create { permissive, command, clauses } => {
                let policy = PolicyDescriptor {
                    oid: 0,
                    name,
                    command: *command,
                    permissive: *permissive,
                    roles: self
                        .policy_roles(clauses.roles.as_deref().unwrap_or(&[RoleSpec::Public]))?,
                    using: self.policy_expression(clauses.using.as_ref(), &table)?,
                    with_check: self.policy_expression(clauses.with_check.as_ref(), &table)?,
                };
                (PolicyChange::Create(policy), "CREATE POLICY")
            }
            PolicyAction::Alter(clauses) => {
                let change = PolicyChange::Alter {
                    name,
                    roles: clauses
                        .roles
                        .as_ref()
                        .map(|roles| self.policy_roles(roles))
                        .transpose()?,
                    using: self.policy_expression(clauses.using.as_ref(), &table)?,
                    with_check: self.policy_expression(clauses.with_check.as_ref(), &table)?,
                };
                (change, "ALTER POLICY")
            }
            PolicyAction::Rename(to) if to.name == name => {
                self.existing_policy(on)?;
                let message =
                    format!("policy \"{name}\" for table \"{}\" already exists", table.name);
                return Err(PlanError::new("42710", message));
            }
            PolicyAction::Rename(to) => {
                (PolicyChange::Rename { from: name, to: to.name.clone() }, "ALTER POLICY")
            }
            PolicyAction::Drop { .. } => (PolicyChange::Drop(name), "DROP POLICY"),
        };
        Ok(ddl(DdlPlan::Policy(table.oid, change), tag))
    }

    pub(super) fn existing_policy(&self, on: &NameOnTable) -> Result<CommentTarget> {
        let table = self.relation(&on.table)?.oid();
        let mut all = self
            .context
            .catalog
            .table(table)
            .into_iter()
            .flat_map(|own| &own.row_security.policies);
        let found = all.find(|own| own.name == on.name.name);
        Ok(CommentTarget::Policy { table, policy: found.ok_or_else(|| missing(on, "policy"))?.oid })
    }

    /// The table's row, under a name that follows when the table is renamed.
    pub(in crate::bind) fn policy_scope(&self, table: &TableDescriptor) -> Scope {
        let mut scope = Self::row_scope(table, &table.name, 0);
        scope.tables[0].schema = self.context.catalog.schema_name(table.schema).map(str::to_owned);
        scope
    }

    fn policy_roles(&mut self, roles: &[RoleSpec]) -> Result<Vec<Oid>> {
        if !roles.contains(&RoleSpec::Public) {
            return self.role_list(roles);
        }
        if roles.len() > 1 {
            self.ignored.push("ignoring specified roles other than PUBLIC".to_owned());
        }
        Ok(vec![PUBLIC])
    }

    fn policy_expression(
        &mut self,
        text: Option<&StoredText>,
        table: &TableDescriptor,
    ) -> Result<Option<PolicyExpression>> {
        let Some(text) = text else { return Ok(None) };
        self.uses.clear();
        self.push_level(self.policy_scope(table), Clause::Policy);
        let bound = self.noting(|b| b.expr(&text.expr));
        self.pop_level();
        let (bound, notes) = bound?;
        self.resolver.coerce_to_boolean(bound, "argument of POLICY")?;
        let sql = self.stored_form(Tree::Policy(&text.expr, table.oid), &notes)?;
        // The stored form fails to bind if it nests too deeply.
        let definition = Definition { sql: &sql, context: Context::Policy(table) };
        check_definition(self.context.catalog, self.context.database, definition).map_err(
            |error| PlanError::unsupported("this policy expression").detail(error.message),
        )?;
        Ok(Some(PolicyExpression { sql, dependencies: self.dependencies() }))
    }
}
