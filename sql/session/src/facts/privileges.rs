//! What `has_*_privilege` and `pg_has_role` answer.
//!
//! They say what would be allowed, so while privileges are open every role has every privilege on every object.

use super::{Facts, built_ins};
use catalog::{Oid, Privileges, Relation, Rights, Securable};
use datum::blanks::TrimBlanks;
use expr::session_facts::{ConnectionInfo, ObjectKind, ObjectName, ObjectNames};
use settings::Actor;
use sql_base::{SqlError, SqlResult};
use system_tables::LANGUAGES;

pub(super) const PG_GLOBAL: Oid = 1664;
const TABLESPACES: [(Oid, &str); 2] = [(1663, "pg_default"), (PG_GLOBAL, "pg_global")];

impl Facts {
    /// `None` if no object has that oid.
    pub(crate) fn privilege(
        &self,
        kind: ObjectKind,
        user: Option<&str>,
        object: &ObjectName<'_>,
        privileges: &str,
    ) -> SqlResult<Option<bool>> {
        let actor = self.actor();
        let role = match user {
            None => Some(actor.role),
            Some("public") => Some(0),
            Some(user) => self.user_oid(user)?,
        };
        let rights =
            Actor { role: role.unwrap_or(0), ..actor }.rights(self.database, &self.catalog);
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
        let found = self.find(kind, object)?;
        let wanted = parse_privileges(privileges, &Vec::from_iter(known.split(' ')))?;
        if let (ObjectKind::Sequence, Some(oid)) = (kind, found) {
            executor::sequence::expect(&self.catalog, oid)?;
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
            true => rights.grantable(object, &self.catalog),
            false => rights.privileges(object, &self.catalog),
        };
        let relation = self.catalog.relation_by_oid(oid);
        let columns = relation.iter().flat_map(Relation::columns);
        let on_column = |(id, _)| on(Securable::Column(oid, id));
        match (kind, name) {
            _ if rights.is_unrestricted() => Privileges::all(),
            (ObjectKind::Database, _) => on(Securable::Database(oid)),
            (ObjectKind::Schema, _) => on(Securable::Schema(oid)),
            (ObjectKind::Function, _) if self.catalog.routine(oid).is_some() => {
                on(Securable::Routine(oid))
            }
            (ObjectKind::Table | ObjectKind::Sequence, _) => on(Securable::Relation(oid)),
            (_, ObjectName::Column { column, number, .. }) => columns
                .filter(|(id, name)| {
                    column.map_or(id.0 as i16 == *number, |column| column == *name)
                })
                .map(on_column)
                .collect(),
            (ObjectKind::AnyColumn, _) => {
                on(Securable::Relation(oid)) | columns.map(on_column).collect()
            }
            // What is built in is PUBLIC's to use.
            _ if with_option => Privileges::empty(),
            _ => Privileges::EXECUTE | Privileges::USAGE,
        }
    }

    /// # Errors
    /// 42501 unless the statement's role has at least one of `wanted`.
    pub(crate) fn require(&self, wanted: Privileges, object: Securable) -> SqlResult<()> {
        Ok(self.authority.rights.require(wanted, object, &self.catalog)?)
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
        let (rights, Some(role)) = (Rights::of(user, self.database, &self.catalog), role) else {
            return Ok(false);
        };
        Ok(wanted.iter().any(|(privilege, with_option)| match (privilege.as_str(), with_option) {
            (_, true) => rights.is_admin(role, &self.catalog),
            ("usage", false) => rights.inherits(role),
            ("set", false) => rights.may_become(role, &self.catalog),
            _ => rights.is_member(role, &self.catalog),
        }))
    }

    /// `None` for the session's own user if it has no role.
    fn user_oid(&self, name: &str) -> SqlResult<Option<Oid>> {
        match self.catalog.role_named(name) {
            None if *name != *self.core.user => Err(missing("42704", "role", name)),
            role => Ok(role.map(|role| role.oid)),
        }
    }

    /// The oid of an object, or of a column's table; `None` if it was given by an oid that none has.
    ///
    /// # Errors
    /// None has that name.
    pub(crate) fn find(&self, kind: ObjectKind, object: &ObjectName<'_>) -> SqlResult<Option<Oid>> {
        match *object {
            ObjectName::Oid(oid) => Ok(self.has_oid(kind, oid).then_some(oid)),
            ObjectName::Name(name) => self.oid_of(kind, name).map(Some),
            ObjectName::Column { table, table_oid, column, number } => {
                let table = table.map_or(ObjectName::Oid(table_oid), ObjectName::Name);
                let oid = self.find(ObjectKind::Table, &table)?;
                let Some(relation) = oid.and_then(|oid| self.catalog.relation_by_oid(oid)) else {
                    return Ok(None);
                };
                match column {
                    Some(name) if !has_column(&relation, |_, own| own == name) => {
                        let of = relation.name();
                        let message =
                            format!("column \"{name}\" of relation \"{of}\" does not exist");
                        Err(SqlError::new("42703", message))
                    }
                    Some(_) => Ok(oid),
                    None => {
                        Ok(oid.filter(|_| has_column(&relation, |own, _| own as i16 == number)))
                    }
                }
            }
        }
    }

    pub(crate) fn has_oid(&self, kind: ObjectKind, oid: Oid) -> bool {
        match kind {
            ObjectKind::Schema => self.catalog.schema_name(oid).is_some(),
            ObjectKind::Database => self.catalog.database(oid).is_some(),
            ObjectKind::Function => {
                self.catalog.routine(oid).is_some() || built_ins::has_function(oid)
            }
            ObjectKind::Type => {
                catalog::builtin::types::by_oid(oid).is_some()
                    || self.catalog.column_type(oid).is_some()
            }
            ObjectKind::Language => LANGUAGES.iter().any(|(own, _)| *own == oid),
            ObjectKind::Tablespace => TABLESPACES.iter().any(|(own, _)| *own == oid),
            _ => self.catalog.relation_by_oid(oid).is_some(),
        }
    }

    fn oid_of(&self, kind: ObjectKind, name: &str) -> SqlResult<Oid> {
        let among =
            |all: &[(Oid, &str)]| all.iter().find(|(_, own)| *own == name).map(|(oid, _)| *oid);
        let (found, sqlstate, word) = match kind {
            ObjectKind::Schema => (self.catalog.schema_oid(self.database, name), "3F000", "schema"),
            ObjectKind::Database => {
                (self.catalog.database_named(name).map(|found| found.oid), "3D000", "database")
            }
            ObjectKind::Type => (self.type_oid(name)?, "42704", "type"),
            ObjectKind::Language => (among(&LANGUAGES), "42704", "language"),
            ObjectKind::Tablespace => (among(&TABLESPACES), "42704", "tablespace"),
            _ => {
                self.authorize_lookup(name)?;
                (self.relation_oid(name), "42P01", "relation")
            }
        };
        found.ok_or_else(|| missing(sqlstate, word, name))
    }
}

/// Whether `is_it` holds for the number and name of a column.
fn has_column(relation: &Relation<'_>, is_it: impl Fn(usize, &str) -> bool) -> bool {
    match relation {
        Relation::Table(table) => table.columns.iter().any(|c| is_it(c.id.0.into(), &c.name)),
        Relation::View(view) => (1..).zip(&view.columns).any(|(n, c)| is_it(n, &c.name)),
        Relation::Virtual(table) => (1..).zip(&table.columns).any(|(n, c)| is_it(n, c.name)),
        Relation::Index(_, index) => (1..=index.columns.len()).any(|n| is_it(n, "")),
        Relation::Sequence(_) => {
            (1..).zip(["last_value", "log_cnt", "is_called"]).any(|(n, name)| is_it(n, name))
        }
    }
}

/// Each privilege of a list, and whether it asks for the right to pass it on.
fn parse_privileges(list: &str, known: &[&str]) -> SqlResult<Vec<(String, bool)>> {
    let parse = |written: &str| {
        let lower = written.trim_blanks().to_ascii_lowercase();
        let plain = lower.strip_suffix(" with grant option");
        let plain = plain.or_else(|| lower.strip_suffix(" with admin option"));
        let name = plain.unwrap_or(&lower);
        match known.contains(&name) {
            true => Ok((name.to_owned(), plain.is_some())),
            false => {
                let message = format!("unrecognized privilege type: \"{}\"", written.trim_blanks());
                Err(SqlError::new("22023", message))
            }
        }
    };
    list.split(',').inspect(|_| metering::step()).map(parse).collect()
}

fn missing(sqlstate: &str, word: &str, name: &str) -> SqlError {
    SqlError::new(sqlstate, format!("{word} \"{name}\" does not exist"))
}
