//! Gives an index the number of shards that its options ask for.

use super::index_state;
use crate::CatalogChange;
use catalog::table::ROWS_INDEX;
use catalog::{IndexDescriptor, Oid, Result};
use core_domain::Feature;
use sql_error::{SqlError, sqlstate};

/// # Errors
/// 55000 while a node would write the keys without their shards, and those of [`IndexDescriptor::requested_shards`].
pub(super) fn requested(change: &CatalogChange, index: &IndexDescriptor) -> Result<Option<u8>> {
    let shards = index.requested_shards()?;
    if shards.is_some() {
        change.require_upgraded(&Feature::ShardedKeys.to_string())?;
    }
    Ok(shards)
}

/// After `options` of the index `oid` have changed: moves its keys, and passes the options on to its partitions.
pub(super) fn reshard(
    change: &mut CatalogChange,
    oid: Oid,
    options: &[(String, Option<String>)],
) -> Result<()> {
    let mut table = change.edit_table_of(oid)?;
    let Some(index) = table.indexes.iter_mut().find(|own| own.oid == oid) else { return Ok(()) };
    let shards = requested(change, index)?;
    let (has_moved, id) = (std::mem::replace(&mut index.shards, shards) != shards, index.id);
    if has_moved && !index.is_valid() {
        let message = format!("cannot change the shards of invalid index \"{}\"", index.name);
        return Err(SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message));
    }
    let partitions = change.catalog.partitions_of(table.oid).flat_map(|own| &own.indexes);
    let clones =
        Vec::from_iter(partitions.filter(|own| own.parent == Some(oid)).map(|own| own.oid));
    let has_entries = id != ROWS_INDEX && !table.is_partitioned();
    if has_moved && id == ROWS_INDEX {
        change.rewrite(&mut table)?;
    }
    change.put_table(table);
    if has_moved && has_entries {
        index_state::rebuild_index(change, oid)?;
    }
    clones.into_iter().try_for_each(|own| super::set_index_options(change, own, options))
}
