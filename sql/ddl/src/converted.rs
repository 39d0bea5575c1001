//! Copies the rows of a restored table to its final storage, with the OIDs that their `reg*` values have here.

use super::definitions::code_of;
use super::index_build;
use super::loader::insert;
use super::staging::Output;
use catalog::TableDescriptor;
use core_domain::{Key, ReadAt};
use executor::access::Cursor;
use executor::execution::ExecContext;
use executor::table_code::TableCode;
use executor::write::large_values::{is_large, store};
use schema_changes::restore::{Conversion, Identifiers};
use sql_error::SqlResult;
use std::sync::Arc;

/// Its generated columns and its indexes are computed anew, as its owner.
pub async fn convert_rows(
    conversion: &Conversion,
    identifiers: &mut Identifiers,
    read_at: ReadAt,
    ctx: &Arc<ExecContext>,
) -> SqlResult<()> {
    let ctx = &ctx.maintaining(conversion.table);
    let code = code_of(conversion.table, ctx)?;
    let (table, parts) = (&code.table, code.parts(&ctx.catalog)?);
    let loaded = TableDescriptor { id: conversion.from, ..TableDescriptor::clone(table) };
    let loaded = Arc::new(TableCode::new(&Arc::new(loaded), &ctx.catalog)?);
    let (prefix, all) = (Key::table_prefix(table.id), Vec::from_iter(0..code.width()));
    let mut cursor = Cursor::by_key_prefix(&loaded, &[], read_at)?;
    while let Some(page) = cursor.next(ctx, &all, usize::MAX).await? {
        ctx.check_cancel()?;
        let mut rows = core_domain::PackedRows::default();
        for mut found in page {
            let row = &mut found.row;
            for &at in &conversion.ordinals {
                identifiers.convert(&table.columns[at].ty.ty, &mut row[at]);
            }
            for (at, expr) in &parts.generated {
                row[*at] = expr.eval(row, &ctx.eval())?;
            }
            let key = match code.row_keys.is_hidden() {
                true => {
                    Key::from([prefix.as_slice(), &found.key.as_slice()[prefix.len()..]].concat())
                }
                false => code.row_keys.of_row(row)?,
            };
            if is_large(row) {
                *row = store(ctx, &code, row).await?;
            }
            rows.push(key.as_ref(), &code.encoder.encode(row));
        }
        if !rows.is_empty() {
            insert(&code, rows, ctx).await?;
        }
    }
    insert(&code, core_domain::PackedRows::default(), ctx).await?;
    for index in table.secondary_indexes() {
        index_build::fill_index(&code, index.id, &mut Output::default(), ctx).await?;
    }
    Ok(())
}
