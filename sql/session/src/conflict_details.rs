//! Names the table and the row in an error about a conflict.

use catalog::keys::{IndexKeys, RowKeys};
use catalog::large_objects::{self, Storage};
use catalog::table::ROWS_INDEX;
use catalog::{Catalog, TableDescriptor};
use core_domain::{Key, TableId, TxnId};
use datum::{Datum, TypeContext};
use sql_error::{About, Loss, LostRace, SqlError};
use std::sync::Arc;

/// Stands for whoever could not be found out.
pub(crate) const UNKNOWN: TxnId = TxnId(0);

/// As `Session::explain_conflict`, for rows that come after their statement has answered.
pub(crate) fn explain(mut error: SqlError, catalog: &Catalog, types: &TypeContext) -> SqlError {
    match error.about.take() {
        Some(About::Race(lost)) => describe(&mut error, &lost, catalog, types),
        Some(About::Table(id)) => name_full_table(&mut error, id, catalog),
        about => error.about = about,
    }
    error
}

pub(crate) fn describe(
    error: &mut SqlError,
    lost: &LostRace,
    catalog: &Catalog,
    types: &TypeContext,
) {
    let what = match lost.how {
        Loss::ChangedBy(UNKNOWN) => "was changed by another transaction".to_owned(),
        Loss::ChangedBy(TxnId(by)) => format!("was changed by transaction {by}"),
        Loss::Deadlock { waiter: TxnId(waiter), holder: TxnId(by) } => {
            format!("is locked by transaction {by}, and transaction {waiter} waits for it")
        }
        Loss::OfItsLock => "was locked, but the leader of its range did not hear from this node in time, and freed the lock".to_owned(),
    };
    let id = lost.key.table();
    let Some(table) = id.and_then(|id| catalog.table_by_storage(id)) else {
        let which = match &lost.key {
            key if key.is_advisory() => "An advisory lock".to_owned(),
            key if key.is_catalog() => "The schema".to_owned(),
            key if catalog.databases().any(|own| Some(Storage::of(own).0) == id) => {
                format!("Large object {}", large_objects::address(key).0)
            }
            key if id.is_some() => format!("A table that was emptied or dropped ({key})"),
            key => key.to_string(),
        };
        error.detail = Some(format!("{which} {what}."));
        return;
    };
    let row = row_text(table, &lost.key, types).unwrap_or_else(|| "A row".to_owned());
    error.detail = Some(format!("{row} of table \"{}\" {what}.", table.name));
    error.shown_columns =
        Some((table.oid, table.columns.iter().map(|column| column.id.0).collect()));
    error.schema = catalog.schema_name(table.schema).map(str::to_owned);
    error.table = Some(table.name.clone());
}

/// `Key (id)=(7)`; `None` for rows without a key.
fn row_text(table: &Arc<TableDescriptor>, key: &Key, types: &TypeContext) -> Option<String> {
    let index = key.index()?;
    let keys = if index == ROWS_INDEX {
        let rows = RowKeys::new(table);
        if rows.is_hidden() {
            return None;
        }
        rows.keys().clone()
    } else {
        IndexKeys::new(
            table,
            table.secondary_indexes().find(|known| known.id == index && known.is_ordered())?,
        )
    };
    let values = keys.decode(key).ok()?;
    let table = table.with_keys_of(table.index_by_id(index)?);
    let columns: Vec<_> = keys.ordinals().map(|ordinal| &table.columns[ordinal]).collect();
    let names: Vec<&str> = columns.iter().map(|column| column.name.as_str()).collect();
    let text = |value: &Datum, column: &catalog::ColumnDescriptor| match value {
        Datum::Null => "null".to_owned(),
        value => datum::text::to_string(value, &column.ty.ty, types),
    };
    let values: Vec<String> =
        values.iter().zip(&columns).map(|(value, column)| text(value, column)).collect();
    Some(format!("Key ({})=({})", names.join(", "), values.join(", ")))
}

/// Says which table's provisional changes are too many.
fn name_full_table(error: &mut SqlError, id: TableId, catalog: &Catalog) {
    if let Some(table) = catalog.table_by_storage(id) {
        error.detail = Some(format!("They are in table \"{}\".", table.name));
        error.schema = catalog.schema_name(table.schema).map(str::to_owned);
        error.table = Some(table.name.clone());
    }
}
