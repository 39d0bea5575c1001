//! Whose code may use the privileges of a role in an internal session.
//!
//! A client decides when it runs a statement, and on which tables. A job runs unattended, so another role could leave code
//! for it to find.

use super::{Delegate, Identity, Restriction, Settings};
use catalog::routine::RoutineDescriptor;
use catalog::shadowing::NameScope;
use catalog::snapshot::search_guard::SearchGuard;
use catalog::{Catalog, FIRST_NORMAL_OID, Oid, Rights};

#[derive(Clone, Debug, Default)]
pub struct Internal {
    /// The roles whose code the session's role has agreed to run as its own.
    trusted: Vec<Oid>,
}

impl Settings {
    /// Nothing undoes this.
    pub fn make_internal(&mut self) {
        (self.internal, self.restriction) =
            (Some(Internal::default()), Restriction::AllowsDeferral);
        self.recompute();
    }

    /// For a subscription with `run_as_owner`.
    pub fn trust_table_owner(&mut self, owner: Oid) {
        if let Some(internal) = self.internal.as_mut().filter(|own| !own.trusted.contains(&owner)) {
            internal.trusted.push(owner);
            self.recompute();
        }
    }
}

impl Identity {
    /// Whether the session is internal, and privileges are enforced.
    pub fn is_confined(&self) -> bool {
        self.internal.is_some() && self.actor.is_enforced
    }

    /// Whether code of `author` may run as `role`: it gains nothing by that, or was allowed to.
    pub fn trusts(&self, role: Oid, author: Oid, database: Oid, catalog: &Catalog) -> bool {
        let internal = self.internal.iter().filter(|_| role == self.session_actor.role);
        let mut roles = internal.flat_map(|own| &own.trusted).chain([&role]);
        if roles.any(|own| SearchGuard::new(*own, database, catalog).trusts(author)) {
            return true;
        }
        let rights = &Rights::of(role, database, catalog);
        NameScope { catalog, database, search_path: &[], rights }.trusts(author)
    }

    /// What `routine` runs as in a confined session, if its statement runs as `delegate`.
    ///
    /// The owner of a routine can replace its body at any time. So the routine of a less privileged role runs as that role.
    pub fn confine(
        &self,
        routine: &RoutineDescriptor,
        delegate: Option<Delegate>,
        is_outermost: bool,
        catalog: &Catalog,
    ) -> Option<Delegate> {
        let RoutineDescriptor { owner, database, .. } = *routine;
        let role = delegate.map_or(self.actor.role, |own| own.role);
        let restricted = |role| Delegate {
            role,
            restriction: delegate
                .map_or(self.restriction, |own| own.restriction.max(self.restriction)),
            schema: delegate.and_then(|own| own.schema),
        };
        if routine.oid < FIRST_NORMAL_OID || self.trusts(role, owner, database, catalog) {
            return if is_outermost { Some(restricted(role)) } else { delegate };
        }
        let is_weaker = Rights::of(role, database, catalog).may_become(owner, catalog);
        Some(restricted(if is_weaker { owner } else { role }))
    }
}
