//! Copies the rows, index entries, large objects and sequence values of a template into a new database, as they were at one timestamp.
//!
//! Keys and values are copied without being decoded. The template's writers go on meanwhile.

use super::code_of;
use super::converted::convert_rows;
use super::loader::insert;
use catalog::chunks::CHUNKS_INDEX;
use catalog::keys::{SequenceState, sequence_key};
use catalog::large_objects::Storage;
use catalog::table::ROWS_INDEX;
use core_domain::{Key, PackedRows, ReadAt, ScanOptions, Span, TableId, Timestamp};
use executor::execution::ExecContext;
use executor::table_code::TableCode;
use schema_changes::DatabaseCopy;
use schema_changes::restore::Conversion;
use sql_error::{SqlError, SqlResult};
use std::sync::Arc;

/// The catalog of `ctx` has the new database. The template's tables had the same definitions at `at`.
pub(super) async fn copy_contents(
    DatabaseCopy { originals, mut restored }: DatabaseCopy,
    at: Timestamp,
    ctx: &Arc<ExecContext>,
) -> SqlResult<()> {
    let read_at = ReadAt::At(at);
    for oid in &restored.tables {
        let code = code_of(*oid, ctx)?;
        // A table that needs a conversion has got other storage.
        if let Some(original) =
            originals.get(&code.table.id).filter(|_| !code.table.is_partitioned())
        {
            copy_table(*original, &code, read_at, ctx).await?;
        }
    }
    if let Some(Storage(id)) = ctx.catalog.database(restored.database).map(|own| Storage::of(own))
        && let Some(original) = originals.get(&id)
    {
        copy_large_objects(Storage(*original), id, read_at, ctx).await?;
    }
    if let Some(table) = restored.tables.first() {
        insert(&*code_of(*table, ctx)?, PackedRows::default(), ctx).await?;
    }
    for conversion in restored.conversions {
        refuse_routines(&*code_of(conversion.table, ctx)?, ctx)?;
        let conversion = Conversion { from: originals[&conversion.from], ..conversion };
        convert_rows(&conversion, &mut restored.identifiers, read_at, ctx).await?;
    }
    let keys: Vec<Key> = restored.sequences.iter().map(|(old, _)| sequence_key(*old)).collect();
    let states = ctx.txn.multi_get(&keys, read_at).await?;
    for ((_, new), stored) in restored.sequences.iter().zip(states) {
        let Some(sequence) = ctx.catalog.sequence(*new) else { continue };
        let state = stored.map(|own| SequenceState::decode(&own)).transpose()?;
        ctx.txn.put(sequence.key(), state.unwrap_or(SequenceState::initial(sequence)).encode())?;
    }
    Ok(())
}

/// A conversion computes generated columns and index entries anew. A routine would run in the session's database, not in the copy.
fn refuse_routines(code: &TableCode, ctx: &ExecContext) -> SqlResult<()> {
    if code.indexes.iter().chain(&code.inverted).any(|own| own.calls_routine())
        || code.parts(&ctx.catalog)?.generated.iter().any(|(_, own)| own.calls_routine())
    {
        return Err(SqlError::unsupported(format!(
            "copying table \"{}\", which has a column of an OID alias type and calls a routine in an index or a generated column,",
            code.table.name
        )));
    }
    Ok(())
}

async fn copy_large_objects(
    original: Storage,
    to: TableId,
    read_at: ReadAt,
    ctx: &ExecContext,
) -> SqlResult<()> {
    let (to, mut rest) = (Key::table_prefix(to), Some(original.span()));
    while let Some(span) = rest {
        ctx.check_cancel()?;
        let page = ctx.txn.scan(&span, ScanOptions { read_at, ..ScanOptions::default() }).await?;
        for (key, value) in page.rows {
            ctx.txn.put([to.as_slice(), &key.as_slice()[to.len()..]].concat().into(), value)?;
        }
        ctx.txn.spill().await?;
        rest = page.rest;
    }
    Ok(())
}

async fn copy_table(
    original: TableId,
    code: &TableCode,
    read_at: ReadAt,
    ctx: &ExecContext,
) -> SqlResult<()> {
    let (from, to) = (Key::table_prefix(original), Key::table_prefix(code.table.id));
    // The original may also have entries of an index that is being built.
    let indexes =
        code.table.secondary_indexes().map(|index| index.id).chain([ROWS_INDEX, CHUNKS_INDEX]);
    let wanted: Vec<Key> = indexes.map(|index| Key::index_prefix(original, index)).collect();
    let (mut rest, mut moved) = (Some(Span::prefix(from.clone())), to.as_slice().to_vec());
    while let Some(span) = rest {
        ctx.check_cancel()?;
        let page = ctx.txn.scan(&span, ScanOptions { read_at, ..ScanOptions::default() }).await?;
        let mut rows = PackedRows::default();
        for (key, value) in &page.rows {
            if wanted.iter().any(|prefix| key.as_slice().starts_with(prefix.as_slice())) {
                moved.truncate(to.len());
                moved.extend_from_slice(&key.as_slice()[from.len()..]);
                rows.push(&moved, value);
            }
        }
        if !rows.is_empty() {
            insert(code, rows, ctx).await?;
        }
        rest = page.rest;
    }
    Ok(())
}
