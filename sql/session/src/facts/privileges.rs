//! What `has_*_privilege` and `pg_has_role` answer.
//!
//! They say what would be allowed, so while privileges are open every role has every privilege on every object.

use super::Facts;
use super::scope::missing;
use catalog::{Oid, Privileges, Relation, Rights, Securable};
use datum::blanks::TrimBlanks;
use expr::session_facts::{ConnectionInfo, ObjectKind, ObjectName, PrivilegeInquiry};
use settings::Actor;
use sql_error::{SqlError, SqlResult, sqlstate};

impl Facts {
    /// Without a name, those of the statement's role.
    pub(super) fn rights_of(&self, user: Option<&str>) -> SqlResult<Rights> {
        let actor = self.actor();
        let role = match user {
            None => Some(actor.role),
            Some("public") => Some(0),
            Some(user) => self.user_oid(user)?,
        };
        let actor = Actor { role: role.unwrap_or(0), ..actor };
        Ok(actor.rights(self.scope.database, &self.scope.catalog))
    }

    /// `None` if no object has that oid.
    pub(crate) fn privilege(
        &self,
        kind: ObjectKind,
        user: Option<&str>,
        object: &ObjectName<'_>,
        privileges: &str,
    ) -> SqlResult<Option<bool>> {
        let rights = self.rights_of(user)?;
        let known = match kind {
            // No role can be granted either, and a setting that any role may change needs none.
            ObjectKind::Parameter => {
                parse_privileges(privileges, &["set", "alter system"])?;
                return Ok(Some(rights.is_unrestricted()));
            }
            ObjectKind::Table => "select insert update delete truncate references trigger maintain",
            ObjectKind::Column | ObjectKind::AnyColumn => "select insert update references",
            ObjectKind::Sequence => "usage select update",
            ObjectKind::Schema => "create usage",
            ObjectKind::Database => "create connect temporary temp",
            ObjectKind::Function => "execute",
            ObjectKind::Tablespace => "create",
            _ => "usage",
        };
        let found = self.scope.find(kind, object)?;
        let wanted = parse_privileges(privileges, &Vec::from_iter(known.split(' ')))?;
        if let (ObjectKind::Sequence, Some(oid)) = (kind, found) {
            executor::sequence::expect(&self.scope.catalog, oid)?;
        }
        Ok(found.map(|oid| {
            wanted.iter().any(|(word, with_option)| {
                let held = self.held(&rights, kind, (oid, object), *with_option);
                Privileges::named(word).is_some_and(|privilege| held.contains(privilege))
            })
        }))
    }

    /// The privileges that `rights` have on an object, or `with_option` those that they may grant.
    fn held(
        &self,
        rights: &Rights,
        kind: ObjectKind,
        (oid, name): (Oid, &ObjectName<'_>),
        with_option: bool,
    ) -> Privileges {
        let on = |object| match with_option {
            true => rights.grantable(object, &self.scope.catalog),
            false => rights.privileges(object, &self.scope.catalog),
        };
        let relation = self.scope.catalog.relation_by_oid(oid);
        let columns = relation.iter().flat_map(Relation::columns);
        let on_column = |(id, _)| on(Securable::Column(oid, id));
        match (kind, name) {
            _ if rights.is_unrestricted() => Privileges::all(),
            (ObjectKind::Database, _) => on(Securable::Database(oid)),
            (ObjectKind::Schema, _) => on(Securable::Schema(oid)),
            (ObjectKind::Function, _) if self.scope.catalog.routine(oid).is_some() => {
                on(Securable::Routine(oid))
            }
            (ObjectKind::Type, _) if let Some(ty) = self.scope.catalog.type_securable(oid) => {
                on(ty)
            }
            (ObjectKind::Table | ObjectKind::Sequence, _) => on(Securable::Relation(oid)),
            (_, ObjectName::Column { column, number, .. }) => {
                columns
                    .chain(catalog::SYSTEM_COLUMNS.into_iter().filter_map(|name| {
                        Some((catalog::ColumnId::of_system_column(name)?, name))
                    }))
                    .filter(|(id, name)| {
                        column.map_or(id.0 as i16 == *number, |column| column == *name)
                    })
                    .map(on_column)
                    .collect()
            }
            (ObjectKind::AnyColumn, _) => {
                on(Securable::Relation(oid)) | columns.map(on_column).collect()
            }
            // What is built in is PUBLIC's to use.
            _ if with_option => Privileges::empty(),
            _ => Privileges::EXECUTE | Privileges::USAGE,
        }
    }

    pub(crate) fn membership(
        &self,
        user: Option<&str>,
        role: &ObjectName<'_>,
        privileges: &str,
    ) -> SqlResult<bool> {
        let user = user.map_or_else(|| self.current_user(), str::to_owned);
        let user = if user == "public" { Some(0) } else { self.user_oid(&user)? };
        let role = match role {
            ObjectName::Name(name) => self.user_oid(name)?,
            ObjectName::Oid(oid) => Some(*oid),
            ObjectName::Column { .. } => None,
        };
        let wanted = parse_privileges(privileges, &["member", "usage", "set"])?;
        // A session that trust admitted without a role is a superuser's.
        let Some(user) = user else { return Ok(true) };
        let (rights, Some(role)) =
            (Rights::of(user, self.scope.database, &self.scope.catalog), role)
        else {
            return Ok(false);
        };
        Ok(wanted.iter().any(|(privilege, with_option)| match (privilege.as_str(), with_option) {
            (_, true) => rights.is_admin(role, &self.scope.catalog),
            ("usage", false) => rights.inherits(role),
            ("set", false) => rights.may_become(role, &self.scope.catalog),
            _ => rights.is_member(role, &self.scope.catalog),
        }))
    }

    /// `None` for the session's own user if it has no role.
    fn user_oid(&self, name: &str) -> SqlResult<Option<Oid>> {
        match self.scope.catalog.role_named(name) {
            None if *name != *self.core.user => {
                Err(missing(sqlstate::UNDEFINED_OBJECT, "role", name))
            }
            role => Ok(role.map(|role| role.oid)),
        }
    }
}

/// Each privilege of a list, and whether it asks for the right to pass it on.
pub(super) fn parse_privileges(list: &str, known: &[&str]) -> SqlResult<Vec<(String, bool)>> {
    let parse = |written: &str| {
        let lower = written.trim_blanks().to_ascii_lowercase();
        let plain = lower.strip_suffix(" with grant option");
        let plain = plain.or_else(|| lower.strip_suffix(" with admin option"));
        let name = plain.unwrap_or(&lower);
        match known.contains(&name) {
            true => Ok((name.to_owned(), plain.is_some())),
            false => {
                let message = format!("unrecognized privilege type: \"{}\"", written.trim_blanks());
                Err(SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, message))
            }
        }
    };
    list.split(',').inspect(|_| metering::step()).map(parse).collect()
}

impl PrivilegeInquiry for Facts {
    fn is_bound_by_policies(&self, table: u32) -> bool {
        let table = self.scope.catalog.table(table);
        table.is_some_and(|table| {
            self.scope.authority.rights.is_bound_by_policies(table, &self.scope.catalog)
        })
    }

    fn has_privilege(
        &self,
        kind: ObjectKind,
        user: Option<&str>,
        object: &ObjectName<'_>,
        privilege: &str,
    ) -> expr::Result<Option<bool>> {
        self.privilege(kind, user, object, privilege)
    }

    fn has_role(
        &self,
        user: Option<&str>,
        role: &ObjectName<'_>,
        privilege: &str,
    ) -> expr::Result<bool> {
        self.membership(user, role, privilege)
    }
}
