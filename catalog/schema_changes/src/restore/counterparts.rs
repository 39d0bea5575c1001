//! Finds the object that stands for one of the backup in the catalog that is restored into.
//!
//! In this order: its copy under the same name; the object itself, if the backup is this cluster's, even after a rename;
//! another object with its name; its copy under another name.

use catalog::{Catalog, FIRST_NORMAL_OID, Oid};
use datum::ColumnType;
use datum::defined::ARRAY_OID_OFFSET;
use std::collections::BTreeMap;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Kind {
    Relation,
    Type,
    Routine,
    Schema,
    Role,
    TextSearch,
}

pub(super) struct Counterparts<'a> {
    pub source: &'a Catalog,
    pub target: &'a Catalog,
    /// Of `target`.
    pub database: Oid,
    /// An OID then means the same object in both catalogs.
    pub is_same_cluster: bool,
    pub copies: &'a BTreeMap<Oid, Oid>,
}

/// Where an object is. A role has neither database nor schema.
pub(super) struct Place<'a> {
    database: Option<Oid>,
    pub schema: Option<&'a str>,
    pub name: &'a str,
}

impl Counterparts<'_> {
    pub fn find(&self, kind: Kind, old: Oid) -> Option<Oid> {
        // The first schema of the first database is the one stored schema with such an OID.
        if old < FIRST_NORMAL_OID && (kind != Kind::Schema || self.source.schema(old).is_none()) {
            return Some(old);
        }
        if kind == Kind::Type && old >= ARRAY_OID_OFFSET {
            return Some(self.find(kind, old % ARRAY_OID_OFFSET)? + ARRAY_OID_OFFSET);
        }
        let place = Place::of(self.source, kind, old)?;
        let (copy, namesake) = (self.copies.get(&old).copied(), self.namesake(kind, old, &place));
        if copy.is_some() && copy == namesake {
            return copy;
        }
        if self.has_survived(kind, old) {
            return Some(old);
        }
        // Two objects must not get one counterpart.
        let stands_for_another = |new: &Oid| {
            let known = Place::of(self.source, kind, *new).filter(|_| self.is_same_cluster);
            known.is_some_and(|known| known.database == place.database)
                || self.copies.values().any(|copy| copy == new)
        };
        namesake.filter(|new| !stands_for_another(new)).or(copy)
    }

    /// Whether the object itself is there.
    fn has_survived(&self, kind: Kind, old: Oid) -> bool {
        let place = Place::of(self.target, kind, old).filter(|_| self.is_same_cluster);
        place.is_some_and(|place| place.database.is_none_or(|own| own == self.database))
    }

    pub fn is_same_type(&self, old: &ColumnType, new: &ColumnType) -> bool {
        self.find(Kind::Type, old.oid()) == Some(new.oid())
            && old.declared_typmod() == new.declared_typmod()
    }

    fn namesake(&self, kind: Kind, old: Oid, place: &Place<'_>) -> Option<Oid> {
        let (target, name) = (self.target, place.name);
        let schema = || target.schema_oid(self.database, place.schema?);
        match kind {
            Kind::Relation => Some(target.relation(schema()?, name)?.oid()),
            Kind::Type => target.type_in(schema()?, name),
            Kind::Schema => target.schema_oid(self.database, name),
            Kind::TextSearch => Some(
                target
                    .search_object_in(
                        self.source.search_object(old)?.kind.class(),
                        schema()?,
                        name,
                    )?
                    .oid,
            ),
            Kind::Role => Some(target.role_named(name)?.oid),
            Kind::Routine => {
                let inputs = self.source.routine(old)?.input_oids().into_iter();
                let inputs: Vec<Oid> =
                    inputs.map(|ty| self.find(Kind::Type, ty)).collect::<Option<_>>()?;
                let mut overloads = target.routines_named(schema()?, name);
                Some(overloads.find(|own| own.input_oids() == inputs)?.oid)
            }
        }
    }
}

impl<'a> Place<'a> {
    /// That of an array type is its element's.
    pub fn of(catalog: &'a Catalog, kind: Kind, oid: Oid) -> Option<Self> {
        let within = |schema: Oid, name: &'a str| {
            let schema = catalog.schema(schema)?;
            Some(Self { database: Some(schema.database), schema: Some(&schema.name), name })
        };
        match kind {
            Kind::Relation => {
                if let Some((table, index)) = catalog.index(oid) {
                    return within(table.schema, &index.name);
                }
                if let Some(sequence) = catalog.sequence(oid) {
                    return within(sequence.schema, &sequence.name);
                }
                within(catalog.type_place(0, oid)?.schema, catalog.row_columns(oid)?.0)
            }
            Kind::Type => {
                let place = catalog.type_place(0, oid % ARRAY_OID_OFFSET)?;
                within(place.schema, place.name)
            }
            Kind::TextSearch => {
                catalog.search_object(oid).and_then(|own| within(own.schema, &own.name))
            }
            Kind::Routine => catalog.routine(oid).and_then(|own| within(own.schema, &own.name)),
            Kind::Schema => {
                let own = catalog.schema(oid)?;
                Some(Self { database: Some(own.database), schema: None, name: &own.name })
            }
            Kind::Role => {
                Some(Self { database: None, schema: None, name: &catalog.role(oid)?.name })
            }
        }
    }
}
