//! Which role may do what with which object, as in PostgreSQL 15 (manual, 5.7 "Privileges").
//!
//! ```text
//! acl.rs         access control lists, and how GRANT and REVOKE change them
//! grants.rs      the grants of one role, and their grantors
//! rights.rs      what one role may do, through all of its memberships
//! predefined.rs  pg_read_all_data, pg_monitor and the other built-in roles
//! ```
//!
//! An object's ACL is stored apart from its descriptor, so GRANT locks no table. An object without a stored ACL has the
//! one that it was created with.
//!
//! Nothing here knows whether privileges are enforced. Where they are not, callers use [`Rights::unrestricted`].

mod acl;
mod grants;
pub mod predefined;
mod rights;

pub use acl::{Acl, AclItem, PUBLIC, Privileges};
pub(crate) use grants::RoleGrants;
pub use rights::Rights;

use crate::bootstrap::{BOOTSTRAP_ROLE, PUBLIC_SCHEMA};
use crate::virtual_tables::{SystemSchema, class};
use crate::{Catalog, ColumnId, FIRST_NORMAL_OID, Oid, Relation, SchemaDescriptor};
use serde::{Deserialize, Serialize};
use std::borrow::Cow;
pub use syntax::schema::SecurableKind;

/// System relations that hold secrets. PUBLIC may read all others.
const PRIVATE_RELATIONS: [&str; 12] = [
    "pg_authid",
    "pg_backend_memory_contexts",
    "pg_config",
    "pg_file_settings",
    "pg_hba_file_rules",
    "pg_ident_file_mappings",
    "pg_largeobject",
    "pg_shadow",
    "pg_shmem_allocations",
    "pg_statistic",
    "pg_statistic_ext_data",
    "pg_user_mapping",
];

/// An object that has an ACL.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Securable {
    Database(Oid),
    Schema(Oid),
    /// A table, view or sequence.
    Relation(Oid),
    Column(Oid, ColumnId),
    Routine(Oid),
}

/// ALTER DEFAULT PRIVILEGES: the ACL of the objects that `role` creates.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DefaultAcl {
    pub oid: Oid,
    pub database: Oid,
    pub role: Oid,
    /// Zero: the whole database, in place of the built-in default. An entry for a schema adds to that.
    pub schema: Oid,
    pub kind: SecurableKind,
    pub acl: Acl,
}

impl Securable {
    /// As pg_depend addresses it: catalog, OID, column number.
    pub(crate) fn address(self) -> (Oid, Oid, u16) {
        match self {
            Self::Database(oid) => (class::DATABASE, oid, 0),
            Self::Schema(oid) => (class::NAMESPACE, oid, 0),
            Self::Routine(oid) => (class::PROC, oid, 0),
            Self::Relation(oid) => (class::RELATION, oid, 0),
            Self::Column(oid, column) => (class::RELATION, oid, column.0),
        }
    }

    pub(crate) fn at(address: (Oid, Oid, u16)) -> Option<Self> {
        match address {
            (class::DATABASE, oid, 0) => Some(Self::Database(oid)),
            (class::NAMESPACE, oid, 0) => Some(Self::Schema(oid)),
            (class::PROC, oid, 0) => Some(Self::Routine(oid)),
            (class::RELATION, oid, 0) => Some(Self::Relation(oid)),
            (class::RELATION, oid, column) => Some(Self::Column(oid, ColumnId(column))),
            _ => None,
        }
    }
}

impl Catalog {
    /// The bootstrap role owns the system's objects.
    pub fn owner(&self, object: Securable) -> Oid {
        let owner = match object {
            Securable::Database(oid) => self.database(oid).map(|database| database.owner),
            Securable::Schema(oid) => self.schema(oid).map(|schema| schema.owner),
            Securable::Routine(oid) => self.routine(oid).map(|routine| routine.owner),
            Securable::Relation(oid) | Securable::Column(oid, _) => {
                self.relation_by_oid(oid).map(|relation| relation.owner())
            }
        };
        owner.unwrap_or(BOOTSTRAP_ROLE)
    }

    pub fn kind_of(&self, object: Securable) -> SecurableKind {
        match object {
            Securable::Database(_) => SecurableKind::Database,
            Securable::Schema(_) => SecurableKind::Schema,
            Securable::Relation(oid) if self.sequence(oid).is_some() => SecurableKind::Sequence,
            Securable::Relation(_) => SecurableKind::Table,
            Securable::Column(..) => SecurableKind::Column,
            Securable::Routine(_) => SecurableKind::Function,
        }
    }

    /// The ACL that is in force.
    pub fn acl(&self, object: Securable) -> Cow<'_, Acl> {
        if let Some(acl) = self.explicit_acl(object) {
            return acl;
        }
        let of_public = match object {
            Securable::Schema(oid) if SystemSchema::by_oid(oid).is_some() => Privileges::USAGE,
            Securable::Relation(oid) => match self.relation_by_oid(oid) {
                Some(Relation::Virtual(table)) if !PRIVATE_RELATIONS.contains(&table.name) => {
                    Privileges::SELECT
                }
                _ => Privileges::empty(),
            },
            _ => Privileges::empty(),
        };
        let owner = self.owner(object);
        let mut acl = Acl::default_for(self.kind_of(object), owner);
        acl.merge(&Acl::granted_by(owner, &[(PUBLIC, of_public)]));
        Cow::Owned(acl)
    }

    /// What `relacl` and the other ACL columns show. `None` stands for the default of the object's kind.
    pub fn explicit_acl(&self, object: Securable) -> Option<Cow<'_, Acl>> {
        if let Some(stored) = self.acls.get(&object) {
            return Some(Cow::Borrowed(stored));
        }
        let (owner, all) = (self.owner(object), Privileges::all_on(self.kind_of(object)));
        let grants = match object {
            Securable::Schema(oid) if is_initial_schema(self.schema(oid)?) => {
                [(owner, all), (PUBLIC, Privileges::USAGE)]
            }
            Securable::Database(oid)
                if oid < FIRST_NORMAL_OID && self.database(oid)?.is_template =>
            {
                [(PUBLIC, Privileges::CONNECT), (owner, all)]
            }
            _ => return None,
        };
        Some(Cow::Owned(Acl::granted_by(owner, &grants)))
    }

    /// The columns of a relation that have ACLs of their own.
    pub fn column_acls(&self, relation: Oid) -> impl Iterator<Item = (ColumnId, &Acl)> {
        let column = |id| Securable::Column(relation, ColumnId(id));
        self.acls.range(column(0)..=column(u16::MAX)).filter_map(|(object, acl)| match object {
            Securable::Column(_, column) => Some((*column, acl)),
            _ => None,
        })
    }

    pub fn default_acls(&self) -> impl Iterator<Item = &DefaultAcl> {
        self.default_acls.values()
    }

    /// The kind and the name of an object, or of a column's relation, as messages have them.
    pub fn describe(&self, object: Securable) -> (&'static str, String) {
        let (kind, name) = match object {
            Securable::Database(oid) => ("database", self.database(oid).map(|d| d.name.clone())),
            Securable::Schema(oid) => ("schema", self.schema_name(oid).map(str::to_owned)),
            Securable::Routine(oid) => self
                .routine(oid)
                .map_or(("function", None), |own| (own.kind.word(), Some(own.name.clone()))),
            Securable::Relation(oid) | Securable::Column(oid, _) => match self.relation_by_oid(oid)
            {
                Some(relation) => (relation.kind(), Some(relation.name().to_owned())),
                None => ("relation", None),
            },
        };
        (kind, name.unwrap_or_else(|| object.address().1.to_string()))
    }

    /// The database that an object is in. `None` for databases and for the system's objects.
    pub(crate) fn database_of(&self, object: Securable) -> Option<Oid> {
        let schema = match object {
            Securable::Database(_) => return None,
            Securable::Schema(oid) => oid,
            Securable::Routine(oid) => self.routine(oid)?.schema,
            Securable::Relation(oid) | Securable::Column(oid, _) => {
                self.relation_by_oid(oid)?.schema()
            }
        };
        self.schema(schema).map(|schema| schema.database)
    }
}

/// Whether it is the schema `public` that its database was created with.
pub(crate) fn is_initial_schema(schema: &SchemaDescriptor) -> bool {
    (PUBLIC_SCHEMA..FIRST_NORMAL_OID).contains(&schema.oid) || schema.oid == schema.database + 1
}
