//! Indexes that exist only in a copy of the catalog, so that the optimizer can say what they would gain.
//!
//! ```text
//! let index = Hypothetical::define(&catalog, new_index, (oid, name), names)?;
//! let copy = assuming(&catalog, [&index], &[]);     // bind and plan on it
//! ```
//!
//! The definition goes through the checks of CREATE INDEX. The change is never finished, so it yields no records to store. A plan
//! that is made on the copy reads entries that do not exist: it may be shown and priced, but never run.

use crate::{CatalogChange, NewIndex, table};
use catalog::deparse::{self, Names};
use catalog::{Catalog, IndexDescriptor, IndexState, Oid, Result, TableDescriptor};
use datum::keywords::quote_identifier;
use sql_error::SqlError;
use std::collections::BTreeMap;

/// An index that is valid for the catalog that it was defined in.
#[derive(Clone, Debug)]
pub struct Hypothetical {
    /// The CREATE INDEX statement that makes it real. It leaves the name to the server.
    pub definition: String,
    /// The index of the table, then those of its partitions, each with its table. All have the same OID and name.
    parts: Vec<(Oid, IndexDescriptor)>,
}

impl Hypothetical {
    /// Plans show it under `oid` and `name`, which the caller keeps apart from those of real indexes.
    ///
    /// # Errors
    /// Those of CREATE INDEX.
    pub fn define(
        catalog: &Catalog,
        new: NewIndex,
        (oid, name): (Oid, &str),
        names: Names<'_>,
    ) -> Result<Self> {
        let on = catalog.table(new.table);
        let on = on.ok_or_else(|| SqlError::no_relation(&new.table.to_string()))?;
        let mut change = CatalogChange::new(catalog, on.database, on.owner, &[]);
        let created = table::create_index(&mut change, NewIndex { name: None, ..new })?;
        let parts = change.update.new_indexes.iter().filter_map(|(table, id)| {
            let index = change.catalog.table(*table)?.index_by_id(*id)?.clone();
            Some((*table, IndexDescriptor { oid, name: name.to_owned(), parent: None, ..index }))
        });
        let definition = unnamed_definition(&change.catalog, created, names);
        let definition = definition.ok_or_else(|| SqlError::internal("a new index is missing"))?;
        Ok(Self { definition, parts: parts.collect() })
    }

    pub fn table(&self) -> Oid {
        self.parts[0].0
    }

    pub fn index(&self) -> &IndexDescriptor {
        &self.parts[0].1
    }

    /// The table and its partitions, each with its own index.
    pub fn parts(&self) -> &[(Oid, IndexDescriptor)] {
        &self.parts
    }
}

/// Without ONLY, which `pg_get_indexdef` prints for a partitioned table.
fn unnamed_definition(catalog: &Catalog, oid: Oid, names: Names<'_>) -> Option<String> {
    let (table, index) = catalog.index(oid)?;
    let only = if table.is_partitioned() { "ONLY " } else { "" };
    let named = format!("INDEX {} ON {only}", quote_identifier(&index.name));
    Some(deparse::index_definition(catalog, names, oid, false)?.replacen(&named, "INDEX ON ", 1))
}

/// A copy of `catalog` for planning. It has the indexes `added`, and no plan reads the real indexes `hidden` or those of their
/// partitions. Hidden indexes still enforce their constraints.
pub fn assuming<'a>(
    catalog: &Catalog,
    added: impl IntoIterator<Item = &'a Hypothetical>,
    hidden: &[Oid],
) -> Catalog {
    let mut changed = BTreeMap::<Oid, TableDescriptor>::new();
    for (table, index) in added.into_iter().flat_map(Hypothetical::parts) {
        let Some(stored) = catalog.table(*table) else { continue };
        let table = changed.entry(*table).or_insert_with(|| TableDescriptor::clone(stored));
        table.indexes.push(IndexDescriptor { id: table.next_index, ..index.clone() });
        table.next_index += 1;
    }
    for (stored, oid) in hidden.iter().flat_map(|oid| index_tree(catalog, *oid)) {
        let table = changed.entry(stored.oid).or_insert_with(|| stored.clone());
        let index = table.indexes.iter_mut().find(|own| own.oid == oid);
        if let Some(index) = index.filter(|own| own.state == IndexState::Public) {
            index.state = IndexState::NewerThanSnapshot;
        }
    }
    catalog.with_reduced_tables(changed.into_values().collect())
}

/// A real index and the indexes of partitions that are attached to it, each with its table.
pub fn index_tree(catalog: &Catalog, index: Oid) -> Vec<(&TableDescriptor, Oid)> {
    let Some((table, _)) = catalog.index(index) else { return Vec::new() };
    let mut tree = vec![(&**table, index)];
    for partition in catalog.partition_tree(table.oid) {
        let attached = partition.indexes.iter().filter(|own| {
            let parent_of = |oid: &Oid| catalog.index(*oid)?.1.parent;
            std::iter::successors(own.parent, parent_of).any(|above| above == index)
        });
        tree.extend(attached.map(|own| (&**partition, own.oid)));
    }
    tree
}
