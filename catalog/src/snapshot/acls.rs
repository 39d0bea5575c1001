//! The owner and the access control list of each object.

use crate::builtin::{BOOTSTRAP_ROLE, PUBLIC_SCHEMA};
use crate::descriptor::acl::{Acl, DefaultAcl, PUBLIC};
use crate::{
    Catalog, ColumnId, FIRST_NORMAL_OID, Oid, Privileges, Relation, SchemaDescriptor, Securable,
    SystemSchema,
};
use std::borrow::Cow;
use syntax::schema::SecurableKind;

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

impl Catalog {
    /// The bootstrap role owns the system's objects.
    pub fn owner(&self, object: Securable) -> Oid {
        let owner = match object {
            Securable::Database(oid) => self.database(oid).map(|database| database.owner),
            Securable::Schema(oid) => self.schema(oid).map(|schema| schema.owner),
            Securable::Routine(oid) => self.routine(oid).map(|routine| routine.owner),
            Securable::Type(oid) => self.type_place(0, oid).map(|place| place.owner),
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
            Securable::Type(_) => SecurableKind::Type,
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
            Securable::Type(oid) => {
                ("type", self.type_place(0, oid).map(|own| own.name.to_owned()))
            }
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
    pub fn database_of(&self, object: Securable) -> Option<Oid> {
        let schema = match object {
            Securable::Database(_) => return None,
            Securable::Schema(oid) => oid,
            Securable::Routine(oid) => self.routine(oid)?.schema,
            Securable::Type(oid) => self.type_place(0, oid)?.schema,
            Securable::Relation(oid) | Securable::Column(oid, _) => {
                self.relation_by_oid(oid)?.schema()
            }
        };
        self.schema(schema).map(|schema| schema.database)
    }

    /// The object whose privileges govern a type: an array has those of its element, and a multirange those of its range.
    /// `None` for a built-in type.
    pub fn type_securable(&self, oid: Oid) -> Option<Securable> {
        let own = self.column_type(oid)?.defined_oid()?;
        Some(Securable::Type(match self.defined_type(own).map(|ty| &ty.kind) {
            Some(crate::types::TypeKind::Multirange(range)) => range.oid(),
            _ => own,
        }))
    }

    /// Whether PUBLIC has EXECUTE on the routine.
    pub fn is_public_routine(&self, routine: Oid) -> bool {
        let stored = self.acls.get(&Securable::Routine(routine));
        stored.is_none_or(|acl| acl.privileges_of(&[]).contains(Privileges::EXECUTE))
    }
}

/// Whether it is the schema `public` that its database was created with.
pub fn is_initial_schema(schema: &SchemaDescriptor) -> bool {
    (PUBLIC_SCHEMA..FIRST_NORMAL_OID).contains(&schema.oid) || schema.oid == schema.database + 1
}
