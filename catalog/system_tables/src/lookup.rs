//! Reads of a system relation by one of its keys, which compute only the rows of the objects that are sought.
//!
//! The function that makes a relation's rows iterates over [`VirtualContext::tables`] and its kin. Those give at least the objects
//! that the sought OIDs or names belong to, and the rows with other keys are dropped afterwards.

use crate::{Sought, depend};
use catalog::{Catalog, Oid, VirtualTable};
use datum::Datum;
use datum::defined::ARRAY_OID_OFFSET;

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
}
