//! The steps of an index that is built or dropped while its table is written, and REINDEX.

use crate::removal::objects;
use crate::{CatalogChange, Validation};
use catalog::table::ROWS_INDEX;
use catalog::{IndexState, Oid, Result};
use core_domain::{Key, Span, TableId};
use std::collections::BTreeSet;

/// The caller is responsible for the entries: a new index is not filled by this change any more.
///
/// # Errors
/// 42P01 if there is no such index.
pub fn set_index_state(change: &mut CatalogChange, index: Oid, state: IndexState) -> Result<()> {
    let mut table = change.edit_table_of(index)?;
    for own in table.indexes.iter_mut().filter(|own| own.oid == index) {
        own.state = state;
        change.update.new_indexes.retain(|new| *new != (table.oid, own.id));
    }
    change.put_table(table);
    Ok(())
}

/// Removes an index that is not valid, and so has no dependents, together with its entries.
///
/// # Errors
/// 42P01 if there is no such index.
pub fn remove_invalid_index(change: &mut CatalogChange, index: Oid) -> Result<()> {
    let mut table = change.edit_table_of(index)?;
    objects::remove_index(change, &mut table, index)?;
    change.put_table(table);
    Ok(())
}

/// Gives an index new storage, and asks for it to be filled.
///
/// # Errors
/// 42P01 if there is no such index.
pub fn rebuild_index(change: &mut CatalogChange, index: Oid) -> Result<()> {
    let mut table = change.edit_table_of(index)?;
    let stores_include = table
        .indexes
        .iter()
        .any(|own| own.oid == index && super::can_store_include(change, &table, own));
    for own in table.indexes.iter_mut().filter(|own| own.oid == index) {
        (own.stores_include, own.state) = (stores_include, IndexState::Public);
        change.update.dropped_spans.push(Span::prefix(Key::index_prefix(table.id, own.id)));
        own.id = change.allocate_index_id(table.oid, &mut table.next_index);
        change.update.new_indexes.push((table.oid, own.id));
    }
    change.put_table(table);
    Ok(())
}

/// Asks for an index to be compared with its table.
///
/// # Errors
/// 42P01 if there is no such index.
pub fn check_index(change: &mut CatalogChange, index: Oid) -> Result<()> {
    let table = change.edit_table_of(index)?;
    let own = table.indexes.iter().filter(|own| own.oid == index);
    change
        .update
        .validations
        .extend(own.map(|own| Validation::Index { table: table.oid, index: own.id }));
    Ok(())
}

/// For a restored table: a backup does not have the jobs that would finish its indexes.
pub(crate) fn leave_out_invalid_indexes(
    change: &mut CatalogChange,
    storage: TableId,
) -> Result<()> {
    if let Some(table) = change.catalog.table_by_storage(storage) {
        // A job may have staged entries under an id that the descriptor has skipped.
        let ids = table.indexes.iter().map(|index| index.id).chain([ROWS_INDEX, table.next_index]);
        let ids = Vec::from_iter(ids.collect::<BTreeSet<_>>());
        let gaps = ids.windows(2).filter(|pair| pair[0] + 1 < pair[1]);
        let start = |id| Key::index_prefix(storage, id);
        change
            .update
            .dropped_spans
            .extend(gaps.map(|pair| Span::new(start(pair[0] + 1), start(pair[1]))));
    }
    while let Some(index) =
        change.catalog.table_by_storage(storage).and_then(|table| table.invalid_index())
    {
        let (oid, name) = (index.oid, index.name.clone());
        change.notice(format!(
            "index \"{name}\" is left out, because it was being built or dropped at that time"
        ));
        remove_invalid_index(change, oid)?;
    }
    Ok(())
}
