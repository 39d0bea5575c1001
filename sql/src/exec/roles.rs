//! Chooses the role for user code that a statement runs although its author did not ask for that code.
//!
//! docs/design/security.md lists all such places.

use super::context::ExecContext;
use crate::error::SqlResult;
use crate::settings::{Delegate, Restriction, restricted};
use catalog::{Oid, Rights, TableDescriptor};
use std::sync::Arc;

impl ExecContext {
    /// The role that its expressions run as.
    pub(crate) fn role(&self) -> Oid {
        self.host.rights().role()
    }

    /// Whether `role` can do everything anyway, so that its code need not be kept from other roles' privileges.
    pub(crate) fn is_all_powerful(&self, role: Oid) -> bool {
        !self.are_privileges_enforced()
            || self.catalog.role(role).is_some_and(|role| role.superuser)
    }

    /// For a schema change that evaluates the expressions of `table` over its rows.
    ///
    /// A partition has expressions of its ancestors, and the owner of an ancestor can add more. So the role is no
    /// stronger than any of these owners, nor than the role that changes the schema.
    pub(crate) fn maintaining(&self, table: Oid) -> Arc<Self> {
        let own = self.catalog.table(table);
        let owners = own.into_iter().chain(self.catalog.ancestors(table)).map(|own| own.owner);
        self.maintaining_for(owners, own.map(|own| own.schema))
    }

    /// The same for code that one of `owners` has chosen, for an object in `schema`.
    pub(crate) fn maintaining_for(
        &self,
        owners: impl IntoIterator<Item = Oid>,
        schema: Option<Oid>,
    ) -> Arc<Self> {
        let role = self.weakest(owners.into_iter().chain([self.role()]));
        self.acting_for(Delegate { role, restriction: Restriction::Full, schema })
    }

    /// For writes to `table` and checks of its rows that no statement of a client names.
    pub(crate) fn owner_of(&self, table: &TableDescriptor) -> Delegate {
        let role = match table.is_partitioned() || table.parent().is_some() {
            true => {
                let below = self.catalog.partition_tree(table.oid).into_iter();
                self.weakest(below.chain(self.catalog.ancestors(table.oid)).map(|own| own.owner))
            }
            false => table.owner,
        };
        Delegate { role, restriction: Restriction::AllowsDeferral, schema: Some(table.schema) }
    }

    /// `action` completes "cannot".
    ///
    /// # Errors
    /// 42501 if the running code is restricted to at least this degree.
    pub(crate) fn refuse_if_restricted(&self, degree: Restriction, action: &str) -> SqlResult<()> {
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
