//! Fills a new index: its entries are sorted in large runs, and each run is written in key order.
//!
//! In key order, the check for duplicates and the memory table both move one cursor forwards instead of seeking for each
//! entry, and a part of the transaction goes to one range.

use super::code_of;
use super::data::insert;
use crate::error::SqlResult;
use crate::exec::access::Cursor;
use crate::exec::context::ExecContext;
use crate::exec::oltp::passes;
use crate::exec::relational::{Kept, memory};
use crate::exec::table_code::TableCode;
use core_domain::key::TABLE_KEY_HEADER;
use core_domain::{Key, PackedRows, ReadAt, Value};
use datum::Datum;
use expr::Expr;

/// A run takes at most so much memory, and at most this share of the node's memory for queries.
const RUN_BYTES_MAX: usize = 128 << 20;
const RUN_SHARE: usize = 8;
/// What an entry takes in a run beside its key and value: its place in the buffer and in the sort.
const ENTRY_BYTES: usize = 48;

const PAGE_ROWS: usize = 4096;
/// Entries that are handed to the transaction at once.
const CHUNK_ENTRIES: usize = 1024;

/// Puts every row of the table into a new index.
pub(super) async fn fill_index(table: u32, index: u32, ctx: &ExecContext) -> SqlResult<()> {
    let code = code_of(table, ctx)?;
    // The same statement may have dropped it again.
    let Ok(index) = code.index(index) else { return Ok(()) };
    let mut wanted: Vec<usize> =
        index.keys.ordinals().chain(index.predicate.iter().flat_map(Expr::columns)).collect();
    wanted.sort_unstable();
    wanted.dedup();
    let run_bytes_max = RUN_BYTES_MAX.min(memory::budget() / RUN_SHARE);
    let run_bytes = |run: &PackedRows| run.bytes() + run.len() * ENTRY_BYTES;
    let (mut run, kept) = (PackedRows::default(), Kept::new());
    let mut row = vec![Datum::Null; code.width()];
    let mut cursor = Cursor::by_key_prefix(&code, &[], ReadAt::Latest)?;
    while let Some(mut hits) = cursor.hits(ctx, PAGE_ROWS).await? {
        ctx.check_cancel()?;
        let before = run_bytes(&run);
        while let Some(hit) = hits.take(&code)? {
            hit.decode(&wanted, &mut row)?;
            if passes(index.predicate.as_ref(), &row, &ctx.eval())? {
                let entry = index.keys.entry(&row, &hit.row_key()?)?;
                run.push(entry.key.as_ref(), &entry.value);
            }
        }
        // When other queries have taken the memory, runs get shorter.
        if kept.bytes(run_bytes(&run) - before).is_err() || run_bytes(&run) >= run_bytes_max {
            write_sorted(&code, &std::mem::take(&mut run), ctx).await?;
            kept.give_back();
        }
    }
    write_sorted(&code, &run, ctx).await?;
    insert(&code, Vec::new(), ctx).await
}

async fn write_sorted(code: &TableCode, run: &PackedRows, ctx: &ExecContext) -> SqlResult<()> {
    // Most comparisons are decided by the first bytes after the index's prefix.
    let lead = |key: &[u8]| {
        u128::from_be_bytes(std::array::from_fn(|at| {
            key.get(TABLE_KEY_HEADER + at).copied().unwrap_or(0)
        }))
    };
    let mut order: Vec<(u128, usize)> = run.iter().map(|(key, _)| lead(key)).zip(0..).collect();
    ctx.eval()
        .sort(&mut order, |a, b| a.0.cmp(&b.0).then_with(|| run.get(a.1).0.cmp(run.get(b.1).0)))?;
    for chunk in order.chunks(CHUNK_ENTRIES) {
        ctx.check_cancel()?;
        let entries = chunk.iter().map(|(_, at)| run.get(*at));
        let entries = entries.map(|(key, value)| (Key::from(key), Value::copy_from_slice(value)));
        insert(code, entries.collect(), ctx).await?;
    }
    Ok(())
}
