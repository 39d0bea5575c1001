//! The settings that say who a session is: `session_authorization`, `role` and `is_superuser`.
//!
//! The settings hold names, so that transactions undo them like any other. Each name is tied to the OID that it had when
//! the session took it. So a session follows a renamed role, and gains nothing from a new role with its name.

use super::{Name, Restriction, Settings, UNPRIVILEGED};
use crate::registry::{at, position};
use catalog::{Catalog, Oid, Rights, RoleDescriptor};
use std::sync::Arc;

/// Whose privileges a statement has. Plans are made for one actor.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Actor {
    /// Zero for the server's own sessions, and for a user that trust authentication has admitted without a role.
    pub role: Oid,
    /// The setting `privileges`.
    pub is_enforced: bool,
}

impl Actor {
    pub fn rights(self, database: Oid, catalog: &Catalog) -> Rights {
        match self.is_enforced {
            true => Rights::of(self.role, database, catalog),
            false => Rights::unrestricted(self.role),
        }
    }

    /// The role's present name, or else the one that the session knows it by.
    pub fn name<'a>(self, known: &'a str, catalog: &'a Catalog) -> &'a str {
        match catalog.role(self.role) {
            Some(role) => &role.name,
            None if self.role == 0 && self.is_enforced => UNPRIVILEGED,
            None => known,
        }
    }

    /// For the few commands that need a superuser also while privileges are open.
    pub fn is_superuser(self, catalog: &Catalog) -> bool {
        match catalog.role(self.role) {
            Some(role) => role.superuser,
            None => self.role == 0 && !self.is_enforced,
        }
    }
}

#[derive(Clone, Debug, Default)]
pub struct Identity {
    /// `current_user`.
    pub user: Arc<str>,
    pub actor: Actor,
    pub session_user: Arc<str>,
    pub session_actor: Actor,
    pub restriction: Restriction,
    /// `None` in a client's session.
    pub internal: Option<super::internal::Internal>,
}

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct KnownRole {
    oid: Oid,
    is_superuser: bool,
}

impl Settings {
    /// Ties a role's name to its OID, for the setting at `setting`. The caller has checked that the session may take it.
    pub fn know_role(&mut self, setting: usize, role: &RoleDescriptor) {
        let known = KnownRole { oid: role.oid, is_superuser: role.superuser };
        self.roles.insert((setting, role.name.as_str().into()), known);
        self.recompute();
    }

    /// SET SESSION AUTHORIZATION, which also ends SET ROLE. `None` returns to the login role.
    pub fn set_session_user(&mut self, user: Option<&str>, local: bool, in_transaction: bool) {
        let login = self.slots[at::SESSION_AUTHORIZATION].reset.clone().unwrap_or_default();
        let user = user.map_or(login, Arc::from);
        for (setting, value) in [(at::SESSION_AUTHORIZATION, user), (at::ROLE, "none".into())] {
            self.change(Name::Known(setting), in_transaction, |slot| slot.set(value, local));
        }
    }

    /// Works out the identity from the settings, and updates `is_superuser`.
    pub(super) fn identify(&mut self) -> Identity {
        let privileges = const { position("privileges") };
        let is_enforced = privileges.is_some_and(|at| &**self.get(at) == "enforced");
        let of = |setting: usize| {
            let name = self.get(setting).clone();
            (self.roles.get(&(setting, name.clone())).copied().unwrap_or_default(), name)
        };
        let (session, session_user) = of(at::SESSION_AUTHORIZATION);
        let (current, user) = match &**self.get(at::ROLE) {
            "none" => (session, session_user.clone()),
            _ => of(at::ROLE),
        };
        self.publish(
            at::IS_SUPERUSER,
            if current.is_superuser || !is_enforced { "on" } else { "off" },
        );
        let actor = |role: KnownRole| Actor { role: role.oid, is_enforced };
        let (acting, user) = self.acting.clone().unwrap_or((actor(current), user));
        let (session_actor, restriction) = (actor(session), self.restriction);
        Identity {
            user,
            actor: acting,
            session_user,
            session_actor,
            restriction,
            internal: self.internal.clone(),
        }
    }
}
