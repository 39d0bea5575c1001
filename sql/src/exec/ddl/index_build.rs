//! Fills a new index: its entries are sorted in large runs, and each run is written in key order.
//!
//! Each core reads pieces of the table and sorts their entries, and the results are merged into one run. In key order,
//! the check for duplicates and the memory table both move one cursor forwards instead of seeking for each entry, and a
//! part of the transaction goes to one range.

use super::code_of;
use super::data::insert;
use crate::cpu::{release_worker, supervised};
use crate::error::{SqlError, SqlResult};
use crate::exec::access::Cursor;
use crate::exec::context::ExecContext;
use crate::exec::relational::{Kept, memory};
use crate::exec::rows::{cut_span, readers_max};
use crate::exec::table_code::TableCode;
use crate::exec::write::exclusion;
use catalog::IndexId;
use core_domain::key::TABLE_KEY_HEADER;
use core_domain::{Key, PackedRows, ReadAt, Span, Value};
use datum::Datum;
use parking_lot::Mutex;
use std::cmp::Ordering;
use std::sync::Arc;
use tokio::task::JoinSet;

/// A run takes at most so much memory, and at most this share of the node's memory for queries.
const RUN_BYTES_MAX: usize = 128 << 20;
const RUN_SHARE: usize = 8;
/// What an entry takes in a run beside its key and value: its place in the buffer and in the sort.
const ENTRY_BYTES: usize = 80;

const PAGE_ROWS: usize = 4096;
/// The first chunk that is handed to the transaction is large enough to be written without a lock for each key.
const FIRST_CHUNK_BYTES: usize = 1 << 20;
const CHUNK_BYTES: usize = 128 << 10;

/// What the readers share.
struct Build {
    ctx: Arc<ExecContext>,
    code: Arc<TableCode>,
    index: IndexId,
    /// The parts of the table that have yet to be read, the first one last.
    unread: Mutex<Vec<Span>>,
    /// For each reader's part of a run.
    bytes_max: usize,
}

/// One reader's part of a run.
#[derive(Default)]
struct Part {
    entries: PackedRows,
    /// Sorted.
    places: Vec<Place>,
    kept: Kept,
}

/// An entry in a sort.
#[derive(Clone, Copy)]
struct Place {
    /// The first bytes after the index's prefix, which decide most comparisons.
    lead: [u64; 3],
    part: u32,
    entry: u32,
}

/// Fills the inverted indexes of a table whose rows have been rewritten.
pub(super) async fn fill_inverted(table: u32, ctx: &Arc<ExecContext>) -> SqlResult<()> {
    for index in &code_of(table, ctx)?.inverted {
        fill_index(table, index.index.id, ctx).await?;
    }
    Ok(())
}

/// Puts every row of the table into a new index, and validates its exclusion constraint if it has one.
pub(super) async fn fill_index(
    table: u32,
    index: IndexId,
    ctx: &Arc<ExecContext>,
) -> SqlResult<()> {
    let code = code_of(table, ctx)?;
    // The same statement may have dropped it again.
    let Ok(own) = code.index(index) else { return Ok(()) };
    // Routines run one at a time, in the statement's own task.
    let readers = if own.calls_routine() { 1 } else { readers_max(ctx) };
    // This read also waits for the transaction's own rows that are on their way, which readers cannot do side by side.
    let mut pieces = cut_span(&code.row_keys.span(), readers, ReadAt::Latest, ctx).await?;
    pieces.reverse();
    let bytes_max = RUN_BYTES_MAX.min(memory::budget() / RUN_SHARE) / readers;
    let build = Arc::new(Build {
        ctx: ctx.clone(),
        code: code.clone(),
        index,
        unread: Mutex::new(pieces),
        bytes_max,
    });
    while !build.unread.lock().is_empty() {
        if readers == 1 {
            build.write(vec![build.clone().read_part().await?]).await?;
            continue;
        }
        let mut tasks = JoinSet::new();
        for _ in 0..readers {
            tasks.spawn(supervised(build.clone().read_part()));
        }
        let mut parts = Vec::new();
        while let Some(part) = tasks.join_next().await {
            parts.push(part.map_err(|error| SqlError::internal(format!("index build: {error}")))??);
        }
        build.write(parts).await?;
    }
    insert(&code, Vec::new(), ctx).await?;
    if !own.index.exclusion.is_empty() {
        exclusion::validate(&code, own, ctx).await?;
    }
    Ok(())
}

impl Build {
    async fn read_part(self: Arc<Self>) -> SqlResult<Part> {
        let (ctx, code, index) = (&self.ctx, &self.code, self.code.index(self.index)?);
        let mut wanted: Vec<usize> = index.columns().collect();
        wanted.sort_unstable();
        wanted.dedup();
        let (mut part, mut row) = (Part::default(), vec![Datum::Null; code.width()]);
        let mut cursor = Cursor::by_key_prefix(code, &[], ReadAt::Latest)?;
        cursor.read_instead(Vec::new());
        loop {
            let Some(mut hits) = cursor.hits(ctx, PAGE_ROWS).await? else {
                let Some(piece) = self.unread.lock().pop() else { break };
                cursor.read_instead(vec![piece]);
                continue;
            };
            ctx.check_cancel()?;
            let (before, eval) = (part.bytes(), ctx.eval());
            while let Some(hit) = hits.take(code)? {
                hit.decode(&wanted, &mut row)?;
                for entry in index.entries(code, &row, &hit.row_key()?, &eval)? {
                    part.entries.push(entry.key.as_ref(), &entry.value);
                }
            }
            // When other queries have taken the memory, runs get shorter.
            if part.kept.bytes(part.bytes() - before).is_err() || part.bytes() >= self.bytes_max {
                self.unread.lock().extend(cursor.take_spans());
                break;
            }
        }
        let entries = part.entries.iter().zip(0..);
        part.places =
            entries.map(|((key, _), entry)| Place { lead: lead(key), part: 0, entry }).collect();
        // A part is sorted within a fraction of a second, so this does not check for cancellation.
        release_worker();
        part.places.sort_unstable_by(|a, b| {
            compare(a, b, |place| part.entries.get(place.entry as usize).0)
        });
        Ok(part)
    }

    async fn write(&self, mut parts: Vec<Part>) -> SqlResult<()> {
        let mut places = Vec::with_capacity(parts.iter().map(|part| part.places.len()).sum());
        for (own, part) in parts.iter_mut().zip(0..) {
            places.extend(
                std::mem::take(&mut own.places).into_iter().map(|place| Place { part, ..place }),
            );
        }
        // This sort finds the sorted parts and merges them.
        release_worker();
        places.sort_by(|a, b| compare(a, b, |place| entry_at(&parts, place).0));
        let (mut places, mut chunk_bytes) = (places.iter(), FIRST_CHUNK_BYTES);
        while places.len() > 0 {
            self.ctx.check_cancel()?;
            let (mut bytes, mut lengths) = (Vec::with_capacity(chunk_bytes + 1024), Vec::new());
            while bytes.len() < chunk_bytes
                && let Some(place) = places.next()
            {
                let (key, value) = entry_at(&parts, place);
                bytes.extend_from_slice(key);
                bytes.extend_from_slice(value);
                lengths.push((key.len(), value.len()));
            }
            // Slices of one buffer, which saves two allocations for each entry.
            bytes.shrink_to_fit();
            let mut bytes = Value::from(bytes);
            let chunk = lengths
                .into_iter()
                .map(|(key, value)| (Key(bytes.split_to(key)), bytes.split_to(value)));
            let chunk = chunk.collect();
            insert(&self.code, chunk, &self.ctx).await?;
            chunk_bytes = CHUNK_BYTES;
        }
        Ok(())
    }
}

impl Part {
    fn bytes(&self) -> usize {
        self.entries.bytes() + self.entries.len() * ENTRY_BYTES
    }
}

fn compare<'k>(a: &Place, b: &Place, key: impl Fn(&Place) -> &'k [u8]) -> Ordering {
    a.lead.cmp(&b.lead).then_with(|| key(a).cmp(key(b)))
}

fn entry_at<'p>(parts: &'p [Part], place: &Place) -> (&'p [u8], &'p [u8]) {
    parts[place.part as usize].entries.get(place.entry as usize)
}

fn lead(key: &[u8]) -> [u64; 3] {
    let columns = key.get(TABLE_KEY_HEADER..).unwrap_or_default();
    let mut padded = [[0; 8]; 3];
    let length = columns.len().min(size_of_val(&padded));
    padded.as_flattened_mut()[..length].copy_from_slice(&columns[..length]);
    padded.map(u64::from_be_bytes)
}
