//! Records each storage that a schema change takes away from provisional writes, so that the pending ones can follow.

use catalog::conflict::former::{FormerColumn, FormerStorage, StorageEnd};
use catalog::conflict::has_strategy;
use catalog::{Catalog, Oid, TableDescriptor, difference, marks};
use core_domain::time::cluster_micros;
use core_domain::{Key, Value, record};
use datum::ColumnType;
use datum::keywords::quote_identifier;
use executor::execution::ExecContext;
use expr::Expr;
use schema_changes::CatalogUpdate;
use sql_error::SqlResult;
use std::collections::{BTreeMap, HashMap};

/// The records for the commit to write. `conversions` has the new values of ALTER COLUMN TYPE, over the old rows.
pub(crate) fn records(
    before: &Catalog,
    update: &CatalogUpdate,
    conversions: &HashMap<Oid, Vec<(String, Expr)>>,
) -> Vec<(Key, Option<Value>)> {
    let after: &Catalog = &update.catalog;
    let mut tables = BTreeMap::new();
    for old in difference::changed_tables(before, after).filter_map(|(old, _)| old) {
        if !has_strategy(old, before) {
            continue;
        }
        if !old.is_partitioned() {
            tables.insert(old.oid, old);
        } else if after.table(old.oid).is_none_or(|new| !has_strategy(new, after)) {
            // The descriptors of its partitions may not have changed.
            let leaves = before.leaf_partitions(old.oid).into_iter();
            tables.extend(leaves.map(|leaf| (leaf.oid, leaf)));
        }
    }
    let mut writes = Vec::new();
    for old in tables.into_values() {
        let conversions = conversions.get(&old.oid).map_or(&[][..], Vec::as_slice);
        let end = match after.table(old.oid) {
            None => StorageEnd::Dropped,
            Some(new) if new.id == old.id && has_strategy(new, after) => continue,
            Some(new) if new.id == old.id => StorageEnd::Released,
            Some(new) if update.rewrites.iter().all(|rewrite| rewrite.table != old.oid) => {
                StorageEnd::Truncated(new.id)
            }
            Some(new) if keeps_rows(old, new, conversions) => StorageEnd::Rewritten(new.id),
            Some(_) => StorageEnd::Recomputed,
        };
        let schema = quote_identifier(before.schema_name(old.schema).unwrap_or_default());
        let former = FormerStorage {
            id: old.id,
            table: old.oid,
            name: format!("{schema}.{}", quote_identifier(&old.name)),
            columns: old.columns.iter().map(FormerColumn::of).collect(),
            end,
            ended_ms: cluster_micros().cast_unsigned() / 1000,
        };
        writes.push((FormerStorage::key(old.id), Some(record::encode(&former).into())));
    }
    writes
}

/// The records of the storages that begin or cease to keep [`marks`] with `after`.
pub(crate) async fn switches(
    after: &Catalog,
    ctx: &ExecContext,
) -> SqlResult<Vec<(Key, Option<Value>)>> {
    let storages = marks::switched(&ctx.catalog, after);
    if storages.is_empty() {
        return Ok(Vec::new());
    }
    let now = ctx.host.shared().kv.now().await?;
    let switches = storages.into_iter().map(|storage| marks::encode_switch(storage, now));
    Ok(switches.map(|(key, value)| (key, Some(value))).collect())
}

/// Whether a rewrite keeps the columns of the primary key, and gives each old column at most a cast of its value.
fn keeps_rows(
    old: &TableDescriptor,
    new: &TableDescriptor,
    conversions: &[(String, Expr)],
) -> bool {
    let key = |table: &TableDescriptor| -> Vec<_> {
        table.row_key_ordinals().into_iter().map(|at| table.columns[at].id).collect()
    };
    key(old) == key(new)
        && new.columns.iter().all(|column| {
            let Some(at) = old.ordinal(column.id) else { return true };
            let mut own = conversions.iter().filter(|(name, _)| *name == column.name);
            !column.ty.ty.is_altered_from(&old.columns[at].ty.ty)
                && own.all(|(_, value)| is_cast_of(value, at, &column.ty))
        })
}

/// Whether `value` is the column at `ordinal`, cast to no other type than `to`. A domain or a length adds a cast of its own.
fn is_cast_of(mut value: &Expr, ordinal: usize, to: &ColumnType) -> bool {
    while let Expr::Cast { cast, arg, .. } = value {
        if cast.to.ty != to.ty || ![-1, to.typmod].contains(&cast.to.typmod) {
            return false;
        }
        value = &**arg;
    }
    matches!(value, Expr::Column { index, .. } if *index == ordinal)
}
