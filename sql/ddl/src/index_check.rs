//! Compares an index with its table, in constant memory: one scan sums up hashes of the entries that the rows should have, and
//! another those of the entries that are there.

use super::index_build::lend_entries;
use catalog::IndexId;
use core_domain::{Key, ReadAt, ScanOptions, Span};
use datum::Datum;
use executor::access::Cursor;
use executor::execution::ExecContext;
use executor::table_code::TableCode;
use expr::Needs;
use sql_error::{SqlError, SqlResult, sqlstate};
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;

const PAGE_ROWS: usize = 4096;

#[derive(Default, PartialEq, Eq)]
struct Digest {
    count: u64,
    sum: u64,
}

impl Digest {
    fn add(&mut self, hash: u64) {
        (self.count, self.sum) = (self.count + 1, self.sum.wrapping_add(hash));
    }
}

/// No other transaction may write the table meanwhile.
///
/// # Errors
/// XX002 if they differ.
pub(super) async fn check(
    code: &Arc<TableCode>,
    index: IndexId,
    ctx: &ExecContext,
) -> SqlResult<()> {
    let own = code.index(index)?;
    let name = &own.index.name;
    if own.vector.is_some() {
        ctx.host.warn_once(&format!("vector index \"{name}\" is not checked"));
        return Ok(());
    }
    let (hasher, mut expected, mut found) =
        (RandomState::new(), Digest::default(), Digest::default());

    let mut wanted: Vec<usize> = own.columns().collect();
    wanted.sort_unstable();
    wanted.dedup();
    let (mut row, mut scratch) = (vec![Datum::Null; code.width()], Vec::new());
    let mut cursor = Cursor::by_key_prefix(code, &[], ReadAt::Latest)?;
    while let Some(mut hits) = cursor.hits(ctx, PAGE_ROWS).await? {
        ctx.check_cancel()?;
        let eval = ctx.eval();
        while hits
            .prepare(code, None, ctx.locked_values(), || Needs::columns(own.columns()))
            .await?
        {
            while let Some(hit) = hits.take(code)? {
                hit.decode(&wanted, &mut row)?;
                let add = |key: &[u8], value: &[u8]| expected.add(hasher.hash_one((key, value)));
                lend_entries(code, own, (&hit, &row), &eval, &mut scratch, add)?;
            }
        }
    }

    let mut unread = Some(Span::prefix(Key::index_prefix(code.table.id, index)));
    while let Some(span) = unread {
        ctx.check_cancel()?;
        let page = ctx
            .txn
            .scan(&span, ScanOptions { read_at: ReadAt::Latest, ..ScanOptions::default() })
            .await?;
        page.rows
            .iter()
            .for_each(|(key, value)| found.add(hasher.hash_one((key.as_slice(), &value[..]))));
        unread = page.rest;
    }

    if expected == found {
        return Ok(());
    }
    let detail = match expected.count == found.count {
        true => format!("Some of its {} entries are not those of the rows.", found.count),
        false => format!("It has {} entries, and the rows need {}.", found.count, expected.count),
    };
    Err(SqlError::new(
        sqlstate::INDEX_CORRUPTED,
        format!("index \"{name}\" does not agree with its table"),
    )
    .with_detail(detail)
    .with_hint("REINDEX INDEX rebuilds it.")
    .with_table(&code.schema_name, &code.table.name))
}
