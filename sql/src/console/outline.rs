//! The schema for a debug bundle: names and types. Expressions, bounds and labels can contain values, and are left out.

use super::table_name;
use catalog::{Catalog, IndexDescriptor, TableDescriptor};
use serde::Serialize;
use session::Server;
use sql_error::SqlResult;

#[derive(Serialize)]
pub struct TableOutline {
    name: String,
    columns: Vec<String>,
    indexes: Vec<String>,
    constraints: Vec<String>,
    triggers: Vec<String>,
    is_partitioned: bool,
    is_partition: bool,
}

/// # Errors
/// The catalog cannot be read.
pub async fn schema_outline(server: &Server) -> SqlResult<Vec<TableOutline>> {
    let catalog = server.catalog.current().await?;
    Ok(catalog.tables().map(|table| outline(table, &catalog)).collect())
}

fn outline(table: &TableDescriptor, catalog: &Catalog) -> TableOutline {
    TableOutline {
        name: table_name(table, catalog),
        columns: table
            .columns
            .iter()
            .map(|column| format!("{} {}", column.name, column.ty))
            .collect(),
        indexes: table.indexes.iter().map(|index| index_outline(index, table)).collect(),
        constraints: table.constraints.iter().map(|constraint| constraint.name.clone()).collect(),
        triggers: table.triggers.iter().map(|trigger| trigger.name.clone()).collect(),
        is_partitioned: table.partition_key.is_some(),
        is_partition: table.partition_of.is_some(),
    }
}

fn index_outline(index: &IndexDescriptor, table: &TableDescriptor) -> String {
    let name_of = |id| {
        table
            .columns
            .iter()
            .find(|column| column.id == id)
            .map_or("...", |column| column.name.as_str())
    };
    let keys = Vec::from_iter(index.columns.iter().map(|key| name_of(key.column))).join(", ");
    let unique = if index.unique { " UNIQUE" } else { "" };
    let partial = if index.predicate.is_some() { " WHERE ..." } else { "" };
    format!("{}{unique} USING {} ({keys}){partial}", index.name, index.method)
}
