//! A cursor over the rows that a search of inverted indexes or of a vector index finds. If terms cannot narrow them, it rechecks every row.

use super::{Cursor, PAGE_ROWS, Source};
use crate::execution::ExecContext;
use crate::hits::Hits;
use crate::inverted::{self, Merge};
use crate::table_code::TableCode;
use core_domain::{Key, ReadAt};
use datum::Datum;
use expr::EvalContext;
use plan::access::inverted::{InvertedScan, Postings};
use sql_error::SqlResult;
use std::sync::Arc;

impl Cursor {
    pub(super) fn of_search<'r>(
        scan: &InvertedScan,
        code: &Arc<TableCode>,
        rows: impl Iterator<Item = &'r [Datum]>,
        eval: &EvalContext<'_>,
        read_at: ReadAt,
    ) -> SqlResult<Self> {
        let (postings, recheck) = inverted::evaluate(&scan.search, code, rows, eval)?;
        let mut cursor = Self::by_key_prefix(code, &[], read_at)?;
        if postings != Postings::Everything {
            let mut indexes: Vec<_> = scan.search.matches().iter().map(|own| own.index).collect();
            indexes.sort_unstable();
            indexes.dedup();
            cursor.source = Source::Postings(Box::new(Merge::new(postings, code)), indexes);
        }
        Ok(Self { covering: scan.covering, recheck: Some(Box::new(recheck)), ..cursor })
    }

    pub(super) async fn nearest(&mut self, ctx: &ExecContext, rows_max: usize) -> SqlResult<Hits> {
        let count = self.keys_to_fetch(ctx, rows_max).max(1);
        let Source::Nearest(scan) = &mut self.source else { return Ok(Hits::default()) };
        let (hits, counts) = scan.next(count, &self.code, self.read_at, ctx).await?;
        let (scans, rows) = (std::mem::take(&mut self.uncounted_scans), hits.left() as u64);
        self.code.index(scan.index)?.usage.count_reads(scans, rows, rows);
        self.counts += counts;
        Ok(hits)
    }

    /// The next page, before its recheck.
    pub(super) async fn search(&mut self, ctx: &ExecContext, rows_max: usize) -> SqlResult<Hits> {
        // Entries may be those of another version of their row: of a displaced one, or of one under a provisional write.
        let is_first = self.uncounted_scans > 0;
        let (has_displaced, has_stale) =
            (self.may_meet_displaced(ctx), ctx.txn.summary().sees_hints);
        let (Source::Postings(merge, indexes), Some(recheck)) =
            (&mut self.source, &mut self.recheck)
        else {
            return Ok(Hits::default());
        };
        recheck.is_needed |= has_displaced || has_stale;
        if is_first && (has_displaced || (has_stale && merge.subtracts())) {
            self.read_instead(vec![self.code.row_keys.span()]);
            return self.scan(ctx, rows_max).await;
        }
        let keys =
            merge.next(rows_max.clamp(1, PAGE_ROWS), self.read_at, &mut self.counts, ctx).await?;
        let fetches = recheck.is_needed || !self.covering;
        let (scans, rows) = (std::mem::take(&mut self.uncounted_scans), keys.len() as u64);
        for index in indexes {
            self.code.index(*index)?.usage.count_reads(scans, rows, if fetches { rows } else { 0 });
        }
        if !fetches {
            return Ok(Hits::of_row_keys(keys));
        }
        let keys = keys.iter().map(|(key, _)| Key::from(key)).collect();
        Ok(Hits::new(self.get(ctx, keys).await?, None))
    }
}
