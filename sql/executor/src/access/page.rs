//! Reads one page of keys from a cursor's spans: in their order, or from several shards at once in the order of the index.

use crate::displaced::{OldRow, Shown};
use crate::execution::ExecContext;
use crate::prefetch::Prefetched;
use crate::profile::ReadCounts;
use crate::stored_filter::StoredFilter;
use core_domain::{Key, PackedRows, Pushdown, ScanOptions, Span};
use futures::future::join_all;
use plan::access::shard_merge::{Shard, ShardMerge};
use sql_error::SqlResult;
use std::collections::VecDeque;

/// A request names at most so many spans.
const PAGE_SPANS: usize = 1024;

pub(super) enum Page {
    Stored(PackedRows),
    WithDisplaced(Vec<(Key, Shown)>),
}

#[derive(Clone, Copy)]
pub(super) struct PageReader<'a> {
    pub ctx: &'a ExecContext,
    pub options: ScanOptions,
    /// It is pushed down to the ranges.
    pub filter: Option<&'a StoredFilter>,
    /// It is asked before the store; or else it `records` what the store answers.
    pub prefetched: Option<&'a Prefetched>,
    pub records: bool,
}

impl PageReader<'_> {
    /// Reads from the front of `spans`, and leaves there what it has not read.
    pub async fn read(
        &self,
        spans: &mut VecDeque<Span>,
        counts: &mut ReadCounts,
    ) -> SqlResult<Page> {
        let (ctx, options) = (self.ctx, self.options);
        let displaced_in = |span: &Span| ctx.displaced_in(span, options.read_at);
        if let Some(displaced) = spans.front().and_then(displaced_in) {
            counts.requests += 1;
            let (shown, rest) = Box::pin(displaced.scan(&*ctx.txn, &spans[0], options)).await?;
            spans.pop_front();
            rest.into_iter().for_each(|rest| spans.push_front(rest));
            return Ok(Page::WithDisplaced(shown));
        }
        let later = spans.iter().take(PAGE_SPANS).skip(1);
        let count = 1 + later.take_while(|span| displaced_in(span).is_none()).count();
        let asked = &spans.make_contiguous()[..count];
        let known = self.prefetched.filter(|_| !self.records);
        let page = match known.and_then(|own| own.page(asked, &options)) {
            Some(page) => page,
            None => {
                let pushdown = self.filter.map(|own| own as &dyn Pushdown);
                let page = ctx.txn.scan_spans(asked, options, pushdown).await?;
                counts.requests += 1;
                counts.keys += page.rows.len() as u64 + page.dropped;
                if let Some(prefetched) = self.prefetched.filter(|_| self.records) {
                    prefetched.add_page(asked, options.reverse, &page)?;
                }
                page
            }
        };
        spans.drain(..page.finished);
        if let Some(rest) = page.rest {
            spans[0] = rest;
        }
        counts.removed += page.dropped;
        Ok(Page::Stored(page.rows))
    }

    pub async fn read_merged(
        &self,
        merge: &mut ShardMerge<OldRow>,
        counts: &mut ReadCounts,
    ) -> SqlResult<Page> {
        let options = self.options;
        let share @ (rows_max, bytes_max) = merge.share_of(options.rows_max, options.bytes_max);
        let of_shard = Self { options: ScanOptions { rows_max, bytes_max, ..options }, ..*self };
        let mut reads = Vec::new();
        for shard in merge.running_low(share) {
            reads.push(of_shard.read_shard(shard));
        }
        for read in join_all(reads).await {
            *counts += read?;
        }
        let (mut rows, mut displaced) = (PackedRows::default(), Vec::new());
        merge.give(options.rows_max, |key, value, old| {
            displaced.extend(old.map(|old| (rows.len(), old)));
            rows.push(key, value);
        });
        if displaced.is_empty() {
            return Ok(Page::Stored(rows));
        }
        let mut shown = Vec::from_iter(rows.unpack().map(|(key, own)| (key, Shown::Stored(own))));
        displaced.into_iter().for_each(|(at, old)| shown[at].1 = Shown::Displaced(old));
        Ok(Page::WithDisplaced(shown))
    }

    async fn read_shard(&self, shard: &mut Shard<OldRow>) -> SqlResult<ReadCounts> {
        let mut counts = ReadCounts::default();
        match self.read(&mut shard.unread, &mut counts).await? {
            Page::Stored(rows) => shard.extend(rows.iter().map(|(key, value)| (key, value, None))),
            Page::WithDisplaced(shown) => shard.extend(shown.iter().map(|(key, own)| match own {
                Shown::Stored(value) => (key.as_slice(), &value[..], None),
                Shown::Displaced(old) => (key.as_slice(), &[][..], Some(old.clone())),
            })),
        }
        Ok(counts)
    }
}
