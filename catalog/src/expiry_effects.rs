//! How row expiry reaches other tables, through partitions and foreign keys.

use crate::{Catalog, Oid, Result, TableDescriptor};
use sql_error::SqlError;
use std::collections::BTreeSet;
use std::sync::Arc;
use syntax::schema::ForeignKeyAction;

/// Whether expiry can have deleted rows of the table, also through cascading foreign keys. It may be paused by now.
pub fn loses_rows_to_expiry(catalog: &Catalog, table: Oid) -> bool {
    let (mut seen, mut open) = (BTreeSet::from([table]), vec![table]);
    while let Some(table) = open.pop() {
        for own in sharing_rows_with(catalog, table) {
            if own.expiration().is_some() {
                return true;
            }
            let cascading =
                own.foreign_keys().filter(|(_, key)| key.on_delete == ForeignKeyAction::Cascade);
            open.extend(
                cascading.map(|(_, key)| key.referenced_table).filter(|oid| seen.insert(*oid)),
            );
        }
    }
    false
}

/// Whether a foreign key changes other rows when one of the table is deleted.
pub fn has_delete_actions(catalog: &Catalog, table: Oid) -> bool {
    let mut keys = sharing_rows_with(catalog, table).flat_map(|own| catalog.referenced_by(own.oid));
    keys.any(|(_, _, key)| {
        !matches!(key.on_delete, ForeignKeyAction::NoAction | ForeignKeyAction::Restrict)
    })
}

/// Checks a table that has expiry options against the other tables of its partition tree.
///
/// # Errors
/// 0A000 for options on two levels, since the parent's job would ignore the partition's.
pub fn check_levels(table: &TableDescriptor, catalog: &Catalog) -> Result<()> {
    let mut relatives = sharing_rows_with(catalog, table.oid);
    if let Some(other) =
        relatives.find(|other| other.oid != table.oid && other.has_expiry_options())
    {
        return Err(SqlError::unsupported(format_args!(
            "expiry on both a table and its partition (\"{}\" and \"{}\")",
            table.name, other.name
        )));
    }
    Ok(())
}

/// The table, its ancestors and its partitions.
pub fn sharing_rows_with(
    catalog: &Catalog,
    table: Oid,
) -> impl Iterator<Item = &Arc<TableDescriptor>> {
    catalog.ancestors(table).chain(catalog.partition_tree(table))
}
