//! Fills a new index. Each core reads pieces of the table and sorts their entries, and one merge writes all of them in key order.

use super::loader::Loader;
use super::sorter::{Run, Sorter};
use super::staging::Output;
use catalog::IndexId;
use core_domain::Span;
use datum::Datum;
use executor::access::Cursor;
use executor::execution::{ExecContext, cut_span, readers_max};
use executor::hits::Hit;
use executor::table_code::{IndexCode, TableCode};
use executor::vector_build;
use executor::write::exclusion;
use expr::{EvalContext, Needs};
use parking_lot::Mutex;
use sql_base::cpu::supervised;
use sql_error::{SqlError, SqlResult};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use tokio::task::JoinSet;

const PAGE_ROWS: usize = 4096;

/// What the readers share.
struct Build {
    ctx: Arc<ExecContext>,
    code: Arc<TableCode>,
    index: IndexId,
    /// The parts of the table that have yet to be read, the first one last.
    unread: Mutex<Vec<Span>>,
    readers: usize,
    /// Of the rows that have been read since the last merge.
    bytes: AtomicUsize,
}

/// Puts every row of the table into a new index, and validates its exclusion constraint if it has one.
pub(super) async fn fill_index(
    code: &Arc<TableCode>,
    index: IndexId,
    output: &mut Output,
    ctx: &Arc<ExecContext>,
) -> SqlResult<()> {
    let own = code.index(index)?;
    if own.vector.is_some() {
        return Box::pin(vector_build::build(code, index, ctx)).await;
    }
    // Routines run one at a time, in the statement's own task.
    let readers = if own.calls_routine() { 1 } else { readers_max(ctx) };
    let unread = Mutex::new(match output.resume(ctx).await? {
        Some(unread) => unread,
        None => {
            // This read also waits for the transaction's own rows that are on their way, which readers cannot do side by side.
            let pieces = cut_span(&code.row_keys.span(), readers, ctx.newest(), &*ctx.txn).await?;
            pieces.into_iter().rev().collect()
        }
    });
    let bytes = AtomicUsize::new(0);
    let build =
        Arc::new(Build { ctx: ctx.clone(), code: code.clone(), index, unread, readers, bytes });
    // Once, unless a sorter gets full or a checkpoint is due.
    while !build.unread.lock().is_empty() {
        let runs = build.read_on_all_cores(output.bytes_left()).await?;
        let writer = output.writer(ctx).await?;
        let mut loader = Loader::new(code, &writer);
        loader.merge(runs).await?;
        loader.finish().await?;
        let unread = build.unread.lock().clone();
        output.advance(build.bytes.swap(0, Ordering::Relaxed), &unread, ctx).await?;
    }
    if !own.index.exclusion.is_empty() {
        exclusion::validate(code, own, ctx).await?;
    }
    Ok(())
}

impl Build {
    async fn read_on_all_cores(self: &Arc<Self>, bytes_max: usize) -> SqlResult<Vec<Run>> {
        if self.readers == 1 {
            return self.clone().read(bytes_max).await;
        }
        let mut tasks = JoinSet::new();
        for _ in 0..self.readers {
            tasks.spawn(supervised(self.clone().read(bytes_max)));
        }
        let mut runs = Vec::new();
        while let Some(own) = tasks.join_next().await {
            runs.extend(own.map_err(|error| SqlError::internal(format!("index build: {error}")))??);
        }
        Ok(runs)
    }

    /// Sorts the entries of unread pieces, until there are none, the sorter is full, or the readers have read `bytes_max`.
    async fn read(self: Arc<Self>, bytes_max: usize) -> SqlResult<Vec<Run>> {
        let (ctx, code, index) = (&self.ctx, &self.code, self.code.index(self.index)?);
        let mut wanted: Vec<usize> = index.columns().collect();
        wanted.sort_unstable();
        wanted.dedup();
        let (mut sorter, mut row) = (Sorter::new(self.readers), vec![Datum::Null; code.width()]);
        let mut cursor = Cursor::by_key_prefix(code, &[], ctx.newest())?;
        cursor.read_instead(Vec::new());
        let mut scratch = Vec::new();
        loop {
            let Some(mut hits) = cursor.hits(ctx, PAGE_ROWS).await? else {
                let Some(piece) = self.unread.lock().pop() else { break };
                cursor.read_instead(vec![piece]);
                continue;
            };
            ctx.note_work(hits.left(), hits.bytes()).await?;
            let bytes = self.bytes.fetch_add(hits.bytes(), Ordering::Relaxed) + hits.bytes();
            let eval = ctx.eval();
            let needs = || Needs::columns(index.columns());
            while hits.prepare(code, None, ctx.locked_values(), needs).await? {
                while let Some(hit) = hits.take(code)? {
                    hit.decode(&wanted, &mut row)?;
                    let push = |key: &[u8], value: &[u8]| sorter.push(key, value);
                    lend_entries(code, index, (&hit, &row), &eval, &mut scratch, push)?;
                }
                // The entries of one page may be far larger than its rows.
                if hits.left() > 0 {
                    sorter.make_room();
                }
            }
            if !sorter.make_room() || bytes >= bytes_max {
                self.unread.lock().extend(cursor.take_spans());
                break;
            }
        }
        Ok(sorter.finish())
    }
}

/// Shows `take` the key and the value of each entry that a row has in `index`.
#[inline]
pub(super) fn lend_entries(
    code: &TableCode,
    index: &IndexCode,
    (hit, row): (&Hit<'_>, &[Datum]),
    eval: &EvalContext<'_>,
    scratch: &mut Vec<u8>,
    mut take: impl FnMut(&[u8], &[u8]),
) -> SqlResult<()> {
    if index.index.is_ordered() {
        return index.lend_entry((hit.stored_key(), row), eval, scratch, take);
    }
    let keys = index.term_entries(code, row, &hit.row_key()?, eval)?;
    keys.iter().for_each(|key| take(key.as_ref(), &[]));
    Ok(())
}
