//! Which tables an edge node copies: those whose `nonvoter_localities` admit it.

use super::Server;
use catalog::chunks::CHUNKS_INDEX;
use catalog::statistics::stored;
use catalog::table::ROWS_INDEX;
use catalog::{Catalog, TableDescriptor, persistence, placement_rules};
use core_domain::edge::CopiedTable;
use core_domain::placement::{REPLICAS_DEFAULT, Rules};
use core_domain::{Key, Locality, Span, Timestamp};
use sql_error::SqlResult;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock};

/// One version of the catalog, as a gateway needs it.
pub struct EdgeSchema {
    catalog: Arc<Catalog>,
    /// Only a change of the catalog needs them.
    rules: OnceLock<Rules>,
}

impl Server {
    /// `at` must be a timestamp that this node has just allocated.
    ///
    /// # Errors
    /// The system range is unavailable.
    pub async fn edge_schema(&self, at: Timestamp) -> SqlResult<Arc<EdgeSchema>> {
        self.catalog.current().await?;
        self.catalog.catch_up().await?;
        Ok(Arc::new(EdgeSchema { catalog: self.catalog.at(at).await?, rules: OnceLock::new() }))
    }
}

impl EdgeSchema {
    pub fn version(&self) -> u64 {
        self.catalog.version()
    }

    /// The catalog, the statistics, and the tables for an edge node at `locality`.
    pub fn tables_for(&self, locality: &Locality) -> Vec<CopiedTable> {
        let system = [persistence::span(), stored::all()];
        let system = system.map(|span| CopiedTable { table: 0, spans: vec![span] });
        let rules = self.rules.get_or_init(|| rules_of(&self.catalog));
        let tables = select(&self.catalog, rules, locality).into_values();
        system.into_iter().chain(tables.map(spans_of)).collect()
    }
}

fn rules_of(catalog: &Catalog) -> Rules {
    placement_rules::placement_rules(catalog, REPLICAS_DEFAULT, "")
}

/// By OID. The parents of a partition have no rows, but statements name them.
fn select<'c>(
    catalog: &'c Catalog,
    rules: &Rules,
    locality: &Locality,
) -> BTreeMap<u32, &'c TableDescriptor> {
    let is_named = |table: &&Arc<TableDescriptor>| {
        rules.at(&Key::table_prefix(table.id)).wants_nonvoter(locality)
    };
    let named = catalog.tables().filter(is_named);
    let with_parents = named.flat_map(|table| catalog.ancestors(table.oid).chain([table]));
    with_parents.map(|table| (table.oid, &**table)).collect()
}

/// A dropped index is erased without deletions, so each index is a span of its own.
fn spans_of(table: &TableDescriptor) -> CopiedTable {
    let indexes = table.indexes.iter().map(|index| index.id);
    let indexes: BTreeSet<u32> = indexes.chain([ROWS_INDEX, CHUNKS_INDEX]).collect();
    let spans = indexes.into_iter().map(|index| Span::prefix(Key::index_prefix(table.id, index)));
    CopiedTable { table: table.oid, spans: spans.collect() }
}
