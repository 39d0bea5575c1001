//! Chooses the role for user code that a statement runs although its author did not ask for that code.
//!
//! docs/design/security.md lists all such places.

use super::ExecContext;
use catalog::trigger::TriggerDescriptor;
use catalog::{Oid, Rights, TableDescriptor, privileges};
use settings::{Delegate, Restriction, restricted};
use sql_error::{SqlError, SqlResult, sqlstate};
use std::sync::Arc;

impl ExecContext {
    /// The role that its expressions run as.
    pub fn role(&self) -> Oid {
        self.host.rights().role()
    }

    /// Whether `role` can do everything anyway, so that its code need not be kept from other roles' privileges.
    pub fn is_all_powerful(&self, role: Oid) -> bool {
        !self.are_privileges_enforced()
            || self.catalog.role(role).is_some_and(|role| role.superuser)
    }

    /// For a schema change that evaluates the expressions of `table` over its rows.
    ///
    /// A partition has expressions of its ancestors, and the owner of an ancestor can add more. So the role is no
    /// stronger than any of these owners, nor than the role that changes the schema.
    pub fn maintaining(&self, table: Oid) -> Arc<Self> {
        let own = self.catalog.table(table);
        let owners = own.into_iter().chain(self.catalog.ancestors(table)).map(|own| own.owner);
        self.maintaining_for(owners, own.map(|own| own.schema))
    }

    /// The same for code that one of `owners` has chosen, for an object in `schema`.
    pub fn maintaining_for(
        &self,
        owners: impl IntoIterator<Item = Oid>,
        schema: Option<Oid>,
    ) -> Arc<Self> {
        let role = self.weakest(owners.into_iter().chain([self.role()]));
        self.acting_for(Delegate { role, restriction: Restriction::Full, schema })
    }

    /// For writes to `table` and checks of its rows that no statement of a client names.
    pub fn owner_of(&self, table: &TableDescriptor) -> Delegate {
        let role = match table.is_partitioned() || table.parent().is_some() {
            true => {
                let below = self.catalog.partition_tree(table.oid).into_iter();
                self.weakest(below.chain(self.catalog.ancestors(table.oid)).map(|own| own.owner))
            }
            false => table.owner,
        };
        let role = self.weakened_by_domains(role, table);
        Delegate { role, restriction: Restriction::AllowsDeferral, schema: Some(table.schema) }
    }

    /// The owner of a domain can attach checks and defaults to other roles' columns. An internal session runs those
    /// that may have effects with no more privileges than that owner has.
    pub fn weakened_by_domains(&self, role: Oid, table: &TableDescriptor) -> Oid {
        let (effective, catalog) = (self.host.effective(), &self.catalog);
        if !effective.identity.is_confined() {
            return role;
        }
        let foreign = catalog.types_in_columns(table).into_iter().filter(|ty| {
            let Some(domain) = ty.domain() else { return false };
            let mut texts = domain.checks.iter().map(|check| &check.sql).chain(&domain.default);
            !effective.identity.trusts(role, ty.owner, self.database, catalog)
                && texts
                    .any(|sql| binder::may_have_effects(catalog, self.database, sql, &domain.base))
        });
        self.weakest(foreign.map(|ty| ty.owner).chain([role]))
    }

    /// The context for the condition or the function of a trigger, unless that is this one.
    ///
    /// The TRIGGER privilege must not give a role the privileges that a cascade or a job takes from the table's owner.
    ///
    /// # Errors
    /// 42501 in an internal session, for a trigger that a role without its privileges has attached.
    pub(crate) fn for_trigger(
        &self,
        table: &TableDescriptor,
        trigger: &TriggerDescriptor,
    ) -> SqlResult<Option<Arc<Self>>> {
        // Arguments are code where the function builds statements from them.
        let function = trigger.function.routine().and_then(|oid| self.catalog.routine(oid));
        let may_run_arguments = !trigger.arguments.is_empty()
            && self.host.effective().identity.is_confined()
            && function.is_some_and(|own| {
                !own.security_definer
                    && own
                        .body
                        .split(|c: char| !c.is_alphanumeric() && c != '_')
                        .any(|word| word.eq_ignore_ascii_case("execute"))
            });
        self.for_trigger_code(table, trigger, may_run_arguments)
    }

    /// [`for_trigger`](Self::for_trigger), unless the condition needs no privileges.
    pub(crate) fn for_trigger_condition(
        &self,
        table: &TableDescriptor,
        trigger: &TriggerDescriptor,
        condition: &expr::Expr,
    ) -> SqlResult<Option<Arc<Self>>> {
        let has_effects = condition.calls_routine()
            || condition.is_volatile()
            || condition.any(&mut may_check_domain);
        if !has_effects && condition.volatility() == expr::Volatility::Immutable {
            return Ok(None);
        }
        self.for_trigger_code(table, trigger, has_effects)
    }

    /// `may_hide_author`: the code can act without naming an object of its author, as `WHEN (setval(...) > 0)` does.
    fn for_trigger_code(
        &self,
        table: &TableDescriptor,
        trigger: &TriggerDescriptor,
        may_hide_author: bool,
    ) -> SqlResult<Option<Arc<Self>>> {
        let (effective, role, catalog) = (self.host.effective(), self.role(), &self.catalog);
        let identity = &effective.identity;
        let is_borrowed = identity.internal.is_some() || self.host.is_delegated();
        if !is_borrowed || !identity.actor.is_enforced {
            return Ok(None);
        }
        let mut authors = privileges::trigger_authors(
            catalog,
            table,
            trigger,
            may_hide_author && identity.is_confined(),
        );
        authors.retain(|author| !identity.trusts(role, *author, self.database, catalog));
        let Some(&author) = authors.first() else { return Ok(None) };
        if identity.is_confined() {
            let [author, role] = [author, role].map(|own| catalog.role_name(own));
            let (trigger, table) = (&trigger.name, &table.name);
            let message = format!(
                "trigger \"{trigger}\" on \"{table}\" comes from role \"{author}\", and cannot run as role \"{role}\" in the background"
            );
            let hint = "Let the table's owner create the trigger and its function, and revoke TRIGGER from the first role. Or have a superuser set trusted_owner for that role.";
            return Err(SqlError::new(sqlstate::INSUFFICIENT_PRIVILEGE, message).with_hint(hint));
        }
        // An unrelated author must not lend its own privileges, so its trigger keeps PostgreSQL's role.
        let rights = Rights::of(role, self.database, catalog);
        authors.retain(|own| rights.may_become(*own, catalog));
        if authors.is_empty() {
            return Ok(None);
        }
        // The roles that can replace its code must not gain the author's privileges either.
        let role = self.weakest(
            authors.into_iter().chain(privileges::owners_in_trigger(catalog, table, trigger)),
        );
        let restriction = Restriction::AllowsDeferral;
        Ok(Some(self.acting_for(Delegate { role, restriction, schema: Some(table.schema) })))
    }

    /// `action` completes "cannot".
    ///
    /// # Errors
    /// 42501 if the running code is restricted to at least this degree.
    pub fn refuse_if_restricted(&self, degree: Restriction, action: &str) -> SqlResult<()> {
        match self.host.restriction() >= degree && self.are_privileges_enforced() {
            true => restricted(action),
            false => Ok(()),
        }
    }

    fn are_privileges_enforced(&self) -> bool {
        self.host.effective().identity.actor.is_enforced
    }

    /// The first of `roles` that all the others could SET ROLE to, or else PUBLIC.
    fn weakest(&self, roles: impl Iterator<Item = Oid>) -> Oid {
        let mut distinct = Vec::new();
        for role in roles {
            if !distinct.contains(&role) {
                distinct.push(role);
            }
        }
        let is_enforced = self.are_privileges_enforced();
        let may_become = |from: Oid, to: Oid| {
            from == to
                || !is_enforced
                || Rights::of(from, self.database, &self.catalog).may_become(to, &self.catalog)
        };
        let is_weakest = |role: &Oid| distinct.iter().all(|other| may_become(*other, *role));
        distinct.iter().copied().find(is_weakest).unwrap_or(0)
    }
}

/// Whether it makes a value with a domain inside, whose checks are not among its operands.
fn may_check_domain(node: &expr::Expr) -> bool {
    fn has_domain(ty: &datum::ColumnType) -> bool {
        ty.domain.is_some() || has_inner_domain(ty)
    }
    fn has_inner_domain(ty: &datum::ColumnType) -> bool {
        ty.element().is_some_and(|element| has_domain(&element))
            || ty.ty.composite().is_some_and(|own| own.fields.iter().any(has_domain))
    }
    matches!(node, expr::Expr::Cast { .. } | expr::Expr::Call { .. }) && has_inner_domain(node.ty())
}
