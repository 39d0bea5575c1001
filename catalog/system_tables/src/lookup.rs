//! Reads of a system relation by one of its keys, which compute only the rows of the objects that are sought.
//!
//! The function that makes a relation's rows iterates over [`VirtualContext::tables`] and its kin. Those give at least the objects
//! that the sought OIDs or names belong to, and the rows with other keys are dropped afterwards.

use super::{VirtualContext, VirtualTable, depend};
use crate::snapshot::references::Holders;
use crate::types::TypeDescriptor;
use crate::{Catalog, CommentKey, Oid, SequenceDescriptor, TableDescriptor, ViewDescriptor};
use datum::Datum;
use datum::defined::ARRAY_OID_OFFSET;
use std::collections::BTreeSet;
use std::sync::Arc;

/// By relation, best first.
const KEYS: [(&str, &[&str]); 24] = [
    ("columns", &["table_name"]),
    ("key_column_usage", &["table_name"]),
    ("pg_attrdef", &["adrelid"]),
    ("pg_attribute", &["attrelid"]),
    ("pg_class", &["oid", "relname"]),
    ("pg_collation", &["oid", "collname"]),
    ("pg_constraint", &["conrelid", "confrelid", "contypid"]),
    ("pg_depend", &["refobjid", "objid"]),
    ("pg_description", &["objoid"]),
    ("pg_enum", &["enumtypid"]),
    ("pg_index", &["indexrelid", "indrelid"]),
    ("pg_indexes", &["indexname", "tablename"]),
    ("pg_inherits", &["inhrelid"]),
    ("pg_partitioned_table", &["partrelid"]),
    ("pg_policy", &["polrelid"]),
    ("pg_proc", &["oid", "proname"]),
    ("pg_rewrite", &["ev_class"]),
    ("pg_sequence", &["seqrelid"]),
    ("pg_tables", &["tablename"]),
    ("pg_trigger", &["tgrelid"]),
    ("pg_type", &["oid", "typname", "typrelid"]),
    ("pg_views", &["viewname"]),
    ("table_constraints", &["table_name"]),
    ("tables", &["table_name"]),
];

/// The values that one key of a system relation may have.
#[derive(Clone, Debug, Default)]
pub struct Sought {
    ordinal: usize,
    oids: BTreeSet<Oid>,
    names: BTreeSet<Arc<str>>,
    /// The tables, views, sequences and types that may have such rows.
    holders: BTreeSet<Oid>,
}

impl VirtualTable {
    /// The ordinals of the columns by which its rows can be looked up, best first.
    pub fn keys(&self) -> impl Iterator<Item = usize> {
        let names = KEYS.iter().filter(|(name, _)| *name == self.name).flat_map(|(_, keys)| *keys);
        names.filter_map(|name| self.column_index(name))
    }
}

impl Sought {
    /// `None` if it takes all rows to find these `values`.
    pub fn new(
        table: &VirtualTable,
        ordinal: usize,
        values: &[Datum],
        catalog: &Catalog,
        database: Oid,
    ) -> Option<Self> {
        let mut own = Self { ordinal, ..Self::default() };
        for value in values {
            match value {
                Datum::Null => {}
                Datum::Text(name) => _ = own.names.insert(name.clone()),
                Datum::Oid(oid) => _ = own.oids.insert(*oid),
                _ => return None,
            }
        }
        // Zero stands for "none" in the rows of all other objects.
        let key = table.columns[ordinal].name;
        if own.oids.contains(&0)
            && matches!(key, "conrelid" | "confrelid" | "contypid" | "typrelid")
        {
            return None;
        }
        let mut found = Vec::from_iter(own.oids.iter().map(|oid| oid % ARRAY_OID_OFFSET));
        if key == "confrelid" {
            found.extend(
                own.oids
                    .iter()
                    .flat_map(|oid| catalog.referenced_by(*oid))
                    .map(|(table, ..)| table.oid),
            );
        }
        for oid in &own.oids {
            match key {
                "objid" => found.extend(depend::holders_of_object(*oid, catalog)),
                "refobjid" => found.extend(depend::holders_of_dependents(*oid, catalog, database)?),
                _ => {}
            }
        }
        // An array type has the name of its element type after an underscore.
        let names =
            own.names.iter().flat_map(|name| [Some(&**name), name.strip_prefix('_')]).flatten();
        for name in names {
            for schema in catalog.schemas_of(database) {
                found.extend(catalog.relation(schema.oid, name).map(|relation| relation.oid()));
                found.extend(catalog.type_in(schema.oid, name));
            }
        }
        own.holders = found
            .into_iter()
            .map(|oid| catalog.index(oid).map_or(oid, |(table, _)| table.oid))
            .collect();
        Some(own)
    }

    pub(super) fn has_key_of(&self, row: &[Datum]) -> bool {
        match &row[self.ordinal] {
            Datum::Oid(oid) => self.oids.contains(oid),
            Datum::Text(name) => self.names.contains(name),
            _ => false,
        }
    }
}

impl VirtualContext {
    /// Whether an object that has one row may be sought.
    pub(super) fn seeks(&self, oid: Oid, name: &str) -> bool {
        self.sought.as_ref().is_none_or(|own| own.oids.contains(&oid) || own.names.contains(name))
    }

    pub fn tables<'c>(
        &self,
        catalog: &'c Catalog,
    ) -> impl Iterator<Item = &'c Arc<TableDescriptor>> + use<'c> {
        self.narrowed(catalog.tables_of(self.database), |oid| {
            catalog.table(oid).filter(|own| own.database == self.database)
        })
    }

    pub(super) fn views<'c>(
        &self,
        catalog: &'c Catalog,
    ) -> impl Iterator<Item = &'c Arc<ViewDescriptor>> + use<'c> {
        self.narrowed(catalog.views_of(self.database), |oid| {
            catalog.view(oid).filter(|own| own.database == self.database)
        })
    }

    pub(super) fn sequences_in<'c>(
        &self,
        catalog: &'c Catalog,
    ) -> impl Iterator<Item = &'c Arc<SequenceDescriptor>> + use<'c> {
        self.narrowed(catalog.sequences_of(self.database), |oid| {
            catalog.sequence(oid).filter(|own| own.database == self.database)
        })
    }

    pub(super) fn defined_types<'c>(
        &self,
        catalog: &'c Catalog,
    ) -> impl Iterator<Item = &'c Arc<TypeDescriptor>> + use<'c> {
        self.narrowed(catalog.types_of(self.database), |oid| {
            catalog.defined_type(oid).filter(|own| own.database == self.database)
        })
    }

    /// The tables, views, types and routines.
    pub(super) fn holders<'c>(&self, catalog: &'c Catalog) -> Holders<'c> {
        let routines = self.narrowed(catalog.routines_of(self.database), |oid| {
            catalog.routine(oid).filter(|own| own.database == self.database)
        });
        let relations =
            self.tables(catalog).map(|own| own.oid).chain(self.views(catalog).map(|own| own.oid));
        let types = self.defined_types(catalog).map(|own| own.oid);
        catalog.holders(relations.chain(types).chain(routines.map(|own| own.oid)))
    }

    pub(super) fn comments<'c>(&self, catalog: &'c Catalog) -> Vec<(&'c CommentKey, &'c str)> {
        let Some(sought) = &self.sought else { return catalog.comments().collect() };
        let key = |class, object, sub| CommentKey { class, object, sub };
        let class_from =
            |class| Some(catalog.comments.range(key(class, 0, i32::MIN)..).next()?.0.class);
        let mut found = Vec::new();
        for class in std::iter::successors(class_from(0), |class| class_from(class + 1)) {
            for &oid in &sought.oids {
                let own =
                    catalog.comments.range(key(class, oid, i32::MIN)..=key(class, oid, i32::MAX));
                found.extend(own.map(|(key, text)| (key, text.as_str())));
            }
        }
        found
    }

    pub(super) fn system_relations(&self) -> impl Iterator<Item = &'static VirtualTable> {
        super::listed()
            .filter(|own| self.seeks(own.oid, own.name))
            .map(|own| own.at(self.types.version))
    }

    fn narrowed<T>(
        &self,
        all: impl Iterator<Item = T>,
        by_oid: impl Fn(Oid) -> Option<T>,
    ) -> std::vec::IntoIter<T> {
        match &self.sought {
            Some(sought) => {
                Vec::from_iter(sought.holders.iter().copied().filter_map(by_oid)).into_iter()
            }
            None => Vec::from_iter(all).into_iter(),
        }
    }
}
