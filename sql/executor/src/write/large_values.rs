//! Stores large values outside their rows, deletes them with their rows, and fetches those that a write reads.
//!
//! Chunks take no locks: the lock of a row guards its values. An update keeps the pointer of a value that it leaves as it is.

use super::row::Rules;
use super::writer::{Change, Doomed, Writer};
use crate::execution::ExecContext;
use crate::large_values::has_externals;
use crate::table_code::{IndexCode, TableCode};
use catalog::chunks;
use catalog::publication::Action;
use catalog::rows::{Externals, Lineage};
use core_domain::limits::Limit;
use core_domain::planted::{PlantedBug, is_planted};
use core_domain::version::Feature;
use core_domain::{Key, Value};
use datum::external::{External, Pointer};
use datum::{Datum, codec};
use expr::{Needs, is_identical};
use sql_base::Row;
use sql_error::{SqlError, SqlResult, sqlstate};
use std::borrow::Cow;
use std::cmp::Reverse;
use std::sync::atomic::Ordering;

/// A larger payload leaves its row. A vector stays, because each search of its index reads it.
const INLINE_BYTES_MAX: usize = 4 << 10;
/// Beyond this, smaller values leave the row too, the largest first.
const ROW_BYTES_MAX: usize = 1 << 20;
/// A smaller payload takes hardly more than its pointer.
const EXTERNAL_BYTES_MIN: usize = 64;
const PAYLOAD_BYTES_MAX: usize = (1 << 30) - 1;
/// A power of two.
const CHUNK_BYTES: usize = 64 << 10;

/// Whether a value of `row` is outside it, or may have to leave it.
#[inline]
pub fn is_large(row: &[Datum]) -> bool {
    let (inline_max, mut total) = (Limit::InlineValueBytes.of(INLINE_BYTES_MAX), 0);
    row.iter().any(|value| {
        let bytes = value.size_bytes() - size_of::<Datum>();
        total += bytes;
        bytes > inline_max && !matches!(value, Datum::Vector(_))
            || total > ROW_BYTES_MAX
            || value.is_external()
    })
}

/// Writes the chunks of the large values of a new row, and returns the row with pointers in their place.
///
/// # Errors
/// 54000, and those of the store.
pub async fn store(ctx: &ExecContext, code: &TableCode, row: &[Datum]) -> SqlResult<Row> {
    if let Some(Datum::External(foreign)) = row.iter().find(|value| value.is_external()) {
        foreign.unfetched();
    }
    store_rest(ctx, code, row.to_vec()).await
}

async fn store_rest(ctx: &ExecContext, code: &TableCode, mut row: Row) -> SqlResult<Row> {
    // The merge of a provisional write stores its values.
    if ctx.is_provisional || !ctx.host.has_feature(Feature::LargeValues) {
        return Ok(row);
    }
    let (key, mut payloads) = (code.table.row_key_ordinals(), Vec::new());
    for (at, value) in row[..code.width()].iter().enumerate() {
        if !value.is_external() && !key.contains(&at) {
            payloads.push((at, codec::payload(value)?));
        }
    }
    payloads.sort_by_key(|(_, payload)| Reverse(payload.len()));
    if let Some((at, payload)) = payloads.first().filter(|own| own.1.len() > PAYLOAD_BYTES_MAX) {
        let (column, bytes) = (&code.table.columns[*at].name, payload.len());
        let message = format!(
            "value of column \"{column}\" is too large: {bytes} bytes, maximum {PAYLOAD_BYTES_MAX}"
        );
        return Err(SqlError::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, message));
    }
    let inline_max = Limit::InlineValueBytes.of(INLINE_BYTES_MAX);
    let mut total: usize = payloads.iter().map(|(_, payload)| payload.len()).sum();
    let mut stored = Vec::new();
    for (at, payload) in payloads {
        if payload.len() > inline_max && !matches!(row[at], Datum::Vector(_))
            || total > ROW_BYTES_MAX && payload.len() >= EXTERNAL_BYTES_MIN
        {
            total -= payload.len();
            let characters = row[at].as_str().map_or(payload.len(), |text| text.chars().count());
            stored.push((at, put_chunks(ctx, code, &payload, characters).await?));
        }
    }
    for (at, pointer) in stored {
        row[at] = code.external(at, pointer);
    }
    Ok(row)
}

async fn put_chunks(
    ctx: &ExecContext,
    code: &TableCode,
    payload: &[u8],
    characters: usize,
) -> SqlResult<Pointer> {
    // Each node appends at a place of its own, so that one range does not take all new values.
    let place =
        u128::from(ctx.host.node().0) << 96 | u128::from(ctx.txn.assign_id().await?.0) << 32;
    let chunk_bytes = Limit::ValueChunkBytes.of(CHUNK_BYTES);
    let pointer = Pointer {
        id: place | u128::from(ctx.host.shared().stored_values.fetch_add(1, Ordering::Relaxed)),
        bytes: payload.len() as u32,
        characters: characters as u32,
        chunk_shift: chunk_bytes.ilog2() as u8,
    };
    let mut scratch = Vec::new();
    for (key, bytes) in chunks::keys(code.table.id, pointer).zip(payload.chunks(chunk_bytes)) {
        ctx.eval().charge(bytes.len())?;
        let chunk = chunks::encode(bytes, &mut scratch);
        ctx.add_data(&code.table, chunk.len())?;
        ctx.txn.put(key, chunk)?;
        ctx.txn.spill().await?;
    }
    Ok(pointer)
}

impl Writer<'_> {
    /// The stored form of a new row.
    #[inline]
    pub(super) async fn encode_new(&self, row: &[Datum], lineage: Lineage) -> SqlResult<Value> {
        Ok(self.code.encoder.encode_with(&self.with_pointers(row).await?, lineage))
    }

    #[inline]
    pub(super) async fn with_pointers<'r>(&self, row: &'r [Datum]) -> SqlResult<Cow<'r, [Datum]>> {
        Ok(match is_large(row) {
            true => Box::pin(store(self.ctx, &self.code, row)).await?.into(),
            false => row.into(),
        })
    }

    /// The stored form of an updated row. It deletes the values that the row no longer has.
    #[inline]
    pub(super) async fn encode_change(
        &self,
        change: &Change,
        lineage: Lineage,
    ) -> SqlResult<Value> {
        let encoder = &self.code.encoder;
        Ok(match change.externals.is_empty() {
            true => self.encode_new(&change.new, lineage).await?,
            false => encoder.encode_with(&Box::pin(self.replace_values(change)).await?, lineage),
        })
    }

    async fn replace_values(&self, change: &Change) -> SqlResult<Row> {
        let Change { key, old, new, externals, .. } = change;
        if self.ctx.is_provisional {
            self.delete_values(key, old, externals)?;
            return store(self.ctx, &self.code, new).await;
        }
        let (mut row, mut gone) = (new.clone(), Externals::new());
        for (column, pointer) in externals {
            match self.code.table.ordinal(*column).filter(|at| is_identical(&old[*at], &new[*at])) {
                Some(at) => row[at] = self.code.external(at, *pointer),
                None => gone.push((*column, *pointer)),
            }
        }
        let is_owned = |value: &External| externals.iter().any(|(_, own)| *own == value.pointer);
        for (old, new) in old.iter().zip(new) {
            match new {
                Datum::External(value) if !is_owned(value) || !is_identical(old, new) => {
                    value.unfetched()
                }
                _ => {}
            }
        }
        if !is_planted(PlantedBug::ReplacedValuesStay) {
            self.delete_values(key, old, &gone)?;
        }
        store_rest(self.ctx, &self.code, row).await
    }

    /// Deletes values of the row `old`, which is stored under `key`.
    pub(super) fn delete_values(
        &self,
        key: &Key,
        old: &[Datum],
        values: &Externals,
    ) -> SqlResult<()> {
        if self.ctx.is_provisional && !values.is_empty() {
            // The merge compares what the writer saw, whose chunks may be gone by then.
            self.ctx.txn.replace_seen(key, self.code.encoder.encode(old));
            return Ok(());
        }
        let keys =
            values.iter().flat_map(|(_, pointer)| chunks::keys(self.code.table.id, *pointer));
        Ok(keys.into_iter().try_for_each(|key| self.ctx.txn.delete(key))?)
    }

    /// Fetches what [`Writer::update`] reads of both versions.
    pub(super) async fn fetch_for_update(
        &self,
        changes: &mut [Change],
        rules: &Rules<'_>,
    ) -> SqlResult<()> {
        let (code, values) = (&self.code, self.ctx.locked_values());
        // One request for all rows is worth fetching a value that only some of them need.
        let is_changed = |at: &usize| {
            rules.generated.iter().any(|(generated, _)| generated == at)
                || changes.iter().any(|own| !is_identical(&own.old[*at], &own.new[*at]))
        };
        let changed: Vec<usize> = (0..code.width()).filter(is_changed).collect();
        let may_move = code.table.row_key_ordinals().iter().any(|at| changed.contains(at));
        let is_affected =
            |index: &&IndexCode| may_move || index.columns().any(|at| changed.contains(&at));
        let indexes = code.indexes.iter().chain(&code.inverted).filter(is_affected);
        let of_old =
            self.needs_of_old(Action::Update)?.and_columns(indexes.flat_map(IndexCode::columns));
        let exprs = rules
            .checks
            .iter()
            .map(|check| &check.expr)
            .chain(rules.generated.iter().map(|own| &own.1));
        let of_new = match self.log_of(Action::Update)? {
            Some(log) if !log.omits_unchanged_values => Needs::all(),
            // The argument of a `substring` may be a generated column, which is not computed yet.
            _ => of_old.clone().and(exprs).without_parts(),
        };
        // A value that both versions have must stay identical in both.
        let is_shared = |(old, new): (&Datum, &Datum)| old.is_external() && new.is_external();
        let shared = changes.iter().flat_map(|own| own.old.iter().zip(&own.new).map(is_shared));
        let shared: Vec<bool> = shared.collect();
        values
            .fetch(&mut Vec::from_iter(changes.iter_mut().map(|own| &mut own.new)), || of_new)
            .await?;
        let pairs = changes.iter_mut().flat_map(|own| own.old.iter_mut().zip(&own.new));
        pairs
            .zip(shared)
            .filter(|(_, is_shared)| *is_shared)
            .for_each(|((old, new), _)| old.clone_from(new));
        values
            .fetch(&mut Vec::from_iter(changes.iter_mut().map(|own| &mut own.old)), || of_old)
            .await
    }

    /// Fetches what [`Writer::delete`] reads.
    pub(super) async fn fetch_for_delete(&self, rows: &mut [Doomed]) -> SqlResult<()> {
        let indexes = self.code.indexes.iter().chain(&self.code.inverted);
        let needs =
            self.needs_of_old(Action::Delete)?.and_columns(indexes.flat_map(IndexCode::columns));
        self.ctx.locked_values().fetch(rows, || needs).await
    }

    /// What foreign keys, the change log and a provisional write read of the old version.
    fn needs_of_old(&self, action: Action) -> SqlResult<Needs> {
        let table = &self.code.table;
        let logged = self.log_of(action)?.map_or(Some(&[][..]), |log| log.identity.as_deref());
        let Some(logged) = logged.filter(|_| !self.ctx.is_provisional) else {
            return Ok(Needs::all());
        };
        let referring =
            table.foreign_keys().flat_map(|(_, key)| table.ordinals(key.columns.iter().copied()));
        Ok(Needs::columns(table.key_ordinals().into_iter().chain(referring))
            .and_columns(logged.iter().copied()))
    }

    /// `error` of [`Writer::complete`] again, with the values that its detail shows.
    pub(super) async fn with_failing_values(
        &self,
        error: SqlError,
        row: &mut Row,
        rules: &Rules<'_>,
    ) -> SqlError {
        if error.shown_columns.is_none() || !has_externals(row) {
            return error;
        }
        match self.ctx.locked_values().fetch_row(row, Needs::all).await {
            Ok(()) => self.complete(row, rules).err().unwrap_or(error),
            Err(_) => error,
        }
    }
}
