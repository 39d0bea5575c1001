//! Reads the rows of some spans at a timestamp: from the span cache as far as it has them, and otherwise by one [`Scan`] over all
//! of them.

use crate::engine::EngineReader;
use crate::error::StorageResult;
use crate::gc::Run;
use crate::hidden::Fates;
use crate::keyspace::{append_key, decode_key_into, span_bounds};
use crate::mvcc::PointReader;
use crate::scan::Scan;
use crate::span_cache::{Fill, Lookup, Newest, Page, SEEK_COST, SpanCache};
use core_domain::{Key, Span, Timestamp};
use std::sync::Arc;

/// So that the scan of a large table leaves little of it in the cache. Repeated scans of a small one soon cache it all.
const FILLS_PER_SPAN_MAX: usize = 2;

pub struct SpanReader<'a> {
    engine: &'a dyn EngineReader,
    spans: &'a [Span],
    at: Timestamp,
    reverse: bool,
    leaps: &'a [Run],
    fates: Option<&'a dyn Fates>,
    /// The unread part of the current span, as engine keys. An empty `upper` is the end of all keys.
    lower: Vec<u8>,
    upper: Vec<u8>,
    /// The user key of the current row.
    key: Vec<u8>,
    /// The page that was read last. It often has the next span too.
    page: Option<Arc<Page>>,
    /// These are made when they are first needed.
    scan: Option<Scan<'a>>,
    single_rows: Option<PointReader<'a>>,
}

impl<'a> SpanReader<'a> {
    /// `spans` are in the order of reading. `leaps`: keys that were all deleted at or before `at`, and not written since.
    pub fn new(
        engine: &'a dyn EngineReader,
        spans: &'a [Span],
        at: Timestamp,
        reverse: bool,
        leaps: &'a [Run],
        fates: Option<&'a dyn Fates>,
    ) -> Self {
        let [lower, upper, key] = Default::default();
        let (page, scan, single_rows) = (None, None, None);
        Self {
            engine,
            spans,
            at,
            reverse,
            leaps,
            fates,
            lower,
            upper,
            key,
            page,
            scan,
            single_rows,
        }
    }

    /// Calls `take` with the key and value of each visible row of `span`, which is the next of the spans. If `take`
    /// returns true, reading is over and this returns that row's key.
    ///
    /// # Errors
    /// Of the disk, or `Corruption`.
    pub fn visit(
        &mut self,
        span: &Span,
        mut take: impl FnMut(&[u8], &[u8]) -> bool,
    ) -> StorageResult<Option<Key>> {
        self.lower.clear();
        self.upper.clear();
        append_key(&mut self.lower, span.start.as_slice());
        if !span.end.is_empty() {
            append_key(&mut self.upper, span.end.as_slice());
        }
        let cache = self.engine.span_cache().filter(|_| !span.end.is_empty());
        if let Some(cache) = cache {
            if self.visit_pages(cache, &mut take)? {
                return Ok(Some(self.key.as_slice().into()));
            }
            if self.lower >= self.upper {
                return Ok(None);
            }
        }
        let scan = self.scan_the_rest();
        let steps = scan.steps();
        let last = scan.visit(take)?.map(Key::from);
        if let Some(cache) = cache {
            cache.note_miss(SEEK_COST + scan.steps() - steps);
        }
        Ok(last)
    }

    /// How many versions a scan has stepped over, and the longest run of deleted keys among them.
    pub fn finish(self) -> (u64, Option<Run>) {
        self.scan.map_or((0, None), |mut scan| (scan.steps(), scan.longest_run()))
    }

    /// The scan over this and all later spans, restricted to the unread part of this one.
    fn scan_the_rest(&mut self) -> &mut Scan<'a> {
        let upper = (!self.upper.is_empty()).then_some(&self.upper[..]);
        let scan = self.scan.get_or_insert_with(|| {
            let last = span_bounds(&self.spans[self.spans.len() - 1]);
            let (lower, upper) = match self.reverse {
                true => (last.0, upper.map(<[u8]>::to_vec)),
                false => (self.lower.clone(), last.1),
            };
            let scan = Scan::between(self.engine, lower, upper, self.at, self.reverse);
            scan.leaping(self.leaps).with(self.fates)
        });
        if self.spans.len() > 1 {
            scan.enter(&self.lower, upper);
        }
        scan
    }

    /// As [`visit`](Self::visit), for as long as the span is cached. True if `take` has had enough.
    fn visit_pages(
        &mut self,
        cache: &SpanCache,
        take: &mut impl FnMut(&[u8], &[u8]) -> bool,
    ) -> StorageResult<bool> {
        let mut fills = 0;
        while self.lower < self.upper {
            let Some(page) = self.next_page(cache, &mut fills) else { break };
            if self.visit_page(&page, take)? {
                return Ok(true);
            }
            match self.reverse {
                true => page.span().start.clone_into(&mut self.upper),
                false => page.span().end.clone_into(&mut self.lower),
            }
            self.page = Some(page);
        }
        Ok(false)
    }

    fn next_page(&mut self, cache: &SpanCache, fills: &mut usize) -> Option<Arc<Page>> {
        let (start, end) = (&self.lower[..], &self.upper[..]);
        let fill = if self.reverse { Fill::Until { start, end } } else { Fill::From(start) };
        if let Some(page) = self.page.take().filter(|page| fill.is_in(&page.span())) {
            return Some(page);
        }
        loop {
            match cache.first_page(start..end, self.reverse, self.at) {
                Lookup::Hit(page) => return Some(page),
                Lookup::Miss
                    if *fills < FILLS_PER_SPAN_MAX && cache.fill(self.engine, fill, self.fates) =>
                {
                    *fills += 1;
                }
                Lookup::Miss | Lookup::Unusable => return None,
            }
        }
    }

    fn visit_page(
        &mut self,
        page: &Page,
        take: &mut impl FnMut(&[u8], &[u8]) -> bool,
    ) -> StorageResult<bool> {
        let mut rows = page.rows(&self.lower..&self.upper, self.at);
        while let Some((groups, newest)) = if self.reverse { rows.next_back() } else { rows.next() }
        {
            let version;
            let value = match newest {
                Newest::Value(value) => Some(value),
                Newest::Deleted => None,
                Newest::InEngine => {
                    let reader = || PointReader::new(self.engine, usize::MAX).with(self.fates);
                    version =
                        self.single_rows.get_or_insert_with(reader).of_groups(groups, self.at)?;
                    version.as_ref().and_then(|version| version.value.as_deref())
                }
            };
            let Some(value) = value else { continue };
            self.key.clear();
            decode_key_into(groups, &mut self.key)?;
            if take(&self.key, value) {
                return Ok(true);
            }
        }
        Ok(false)
    }
}
