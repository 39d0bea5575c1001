//! Copies the rows, index entries, large objects and sequence values of a template, or of what was dropped, as they were at one
//! timestamp.
//!
//! Keys and values are copied without being decoded. The template's writers go on meanwhile.

use super::converted::convert_rows;
use super::definitions::code_of;
use super::index_build::fill_index;
use super::loader::insert;
use super::staging::Output;
use super::undo::Past;
use catalog::chunks::CHUNKS_INDEX;
use catalog::keys::{SequenceState, sequence_key};
use catalog::large_objects::Storage;
use catalog::table::ROWS_INDEX;
use catalog::{Catalog, IndexId, Oid};
use core_domain::{Key, PackedRows, ReadAt, ScanOptions, Span, TableId, Timestamp};
use executor::execution::ExecContext;
use executor::sequence::resets::{LockedSequence, Reset};
use executor::table_code::TableCode;
use schema_changes::DatabaseCopy;
use schema_changes::restore::Conversion;
use schema_changes::undo::Refill;
use sql_error::{SqlError, SqlResult};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The catalog of `ctx` has the copies, and `before` is the one before the statement. The originals had the definitions of `past`
/// at `at`, or else those of `before`. Returns the sequences whose values have changed.
pub(super) async fn copy_contents(
    DatabaseCopy { originals, mut restored }: DatabaseCopy,
    (at, past): (Timestamp, Option<&Past>),
    before: &Catalog,
    ctx: &Arc<ExecContext>,
) -> SqlResult<Vec<Oid>> {
    let (read_at, mut unfilled) = (ReadAt::At(at), Vec::new());
    let converted = restored.conversions.iter().map(|own| own.from);
    let copied = restored.tables.iter().filter_map(|oid| ctx.catalog.table(*oid));
    for id in copied.filter(|own| !own.is_partitioned()).map(|own| own.id).chain(converted) {
        if let Some((past, original)) = past.zip(originals.get(&id)) {
            past.require_rows(*original, before, ctx).await?;
        }
    }
    for oid in &restored.tables {
        let code = code_of(*oid, ctx)?;
        // A table that needs a conversion has got other storage.
        if let Some(original) =
            originals.get(&code.table.id).filter(|_| !code.table.is_partitioned())
        {
            let has_entries =
                |id: &IndexId| past.is_none_or(|own| own.has_entries(*original, *id, before));
            let (indexes, missing): (Vec<_>, Vec<_>) =
                code.table.secondary_indexes().map(|index| index.id).partition(has_entries);
            copy_table(*original, &code, &indexes, read_at, ctx).await?;
            unfilled.extend(missing.into_iter().map(|index| (code.clone(), index)));
        }
    }
    let is_new_database = before.database(restored.database).is_none();
    if let Some(Storage(id)) = ctx.catalog.database(restored.database).map(|own| Storage::of(own))
        && let Some(original) = originals.get(&id)
    {
        copy_large_objects(Storage(*original), id, read_at, ctx).await?;
    }
    if let Some(table) = restored.tables.first() {
        insert(&*code_of(*table, ctx)?, PackedRows::default(), ctx).await?;
    }
    for (code, index) in unfilled {
        refuse_routines(&code, ctx)?;
        fill_index(&code, index, &mut Output::default(), &ctx.maintaining(code.table.oid)).await?;
    }
    for conversion in restored.conversions {
        if is_new_database {
            refuse_routines(&*code_of(conversion.table, ctx)?, ctx)?;
        }
        let conversion = Conversion { from: originals[&conversion.from], ..conversion };
        convert_rows(&conversion, &mut restored.identifiers, read_at, ctx).await?;
    }
    let keys: Vec<Key> = restored.sequences.iter().map(|(old, _)| sequence_key(*old)).collect();
    let states = ctx.txn.multi_get(&keys, read_at).await?;
    let saved = BTreeMap::from_iter(past.map(Past::sequences).transpose()?.unwrap_or_default());
    for ((old, new), stored) in restored.sequences.iter().zip(states) {
        let Some(sequence) = ctx.catalog.sequence(*new) else { continue };
        let stored = stored.map(|own| SequenceState::decode(&own)).transpose()?;
        let state = saved.get(old).copied().or(stored);
        ctx.txn.put(sequence.key(), state.unwrap_or(SequenceState::initial(sequence)).encode())?;
    }
    let substituted = restored.substituted_sequences.iter();
    advance(substituted.filter_map(|(old, new)| Some((*new, *saved.get(old)?))).collect(), ctx)
        .await
}

/// Copies the old and the present rows of truncated tables to their new storage. Returns the sequences whose values have changed.
pub(super) async fn refill(
    refills: &[Refill],
    past: &Past,
    ctx: &ExecContext,
) -> SqlResult<Vec<Oid>> {
    for Refill { table, from } in refills {
        let code = code_of(*table, ctx)?;
        for storage in from {
            copy_table(*storage, &code, &[], ReadAt::Latest, ctx).await?;
            insert(&code, PackedRows::default(), ctx).await?;
        }
    }
    advance(past.sequences()?, ctx).await
}

/// Moves each sequence forward to its state, unless it is there already. Returns those that have moved.
async fn advance(states: Vec<(Oid, SequenceState)>, ctx: &ExecContext) -> SqlResult<Vec<Oid>> {
    let mut moved = Vec::new();
    for (oid, state) in states {
        let Some(sequence) = ctx.catalog.sequence(oid) else { continue };
        let locked = LockedSequence::lock(&*ctx.txn, oid, sequence.key(), ctx.wait()).await?;
        let position = |own: SequenceState| {
            (i128::from(own.last_value) * i128::from(sequence.increment.signum()), own.is_called)
        };
        // Even if the stored value is ahead, a node may hold a block of lower ones.
        let furthest = locked.state.into_iter().chain([state]).max_by_key(|own| position(*own));
        locked.reset(sequence, furthest.unwrap_or(state), Reset::Setval)?;
        moved.push(oid);
    }
    Ok(moved)
}

/// A conversion computes generated columns and index entries anew. A routine would run in the session's database, not in the copy.
fn refuse_routines(code: &TableCode, ctx: &ExecContext) -> SqlResult<()> {
    if code.indexes.iter().chain(&code.inverted).any(|own| own.calls_routine())
        || code.parts(&ctx.catalog)?.generated.iter().any(|(_, own)| own.calls_routine())
    {
        return Err(SqlError::unsupported(format!(
            "copying table \"{}\", which must be indexed anew and calls a routine in an index or a generated column,",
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
    indexes: &[IndexId],
    read_at: ReadAt,
    ctx: &ExecContext,
) -> SqlResult<()> {
    let (from, to) = (Key::table_prefix(original), Key::table_prefix(code.table.id));
    let indexes = indexes.iter().copied().chain([ROWS_INDEX, CHUNKS_INDEX]);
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
