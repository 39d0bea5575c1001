//! Abandoned spans: keys that were dropped while their range is unavailable, as when a table's only replica is lost.
//!
//! No table uses these keys again, so work that visits every range passes over them. They get no new range, and their row under
//! `/system/dropped` stays. If the missing node returns, its range is therefore still the only one with these keys, and is
//! erased like any other.

use crate::census::{Census, uncovered};
use crate::gc::collector::GarbageCollector;
use core_domain::dropped::{dropped_rows, dropped_span, kept_rows};
use core_domain::{Key, KvError, KvResult, ScanOptions, Span, StatementMode, TxnOptions};
use replication::RangeDescriptor;
use std::sync::Arc;
use transactions::{RangeError, RangeRequest, RangeResponse};

impl GarbageCollector {
    /// The spans that were dropped and are not erased yet, also those that are kept for UNDROP.
    ///
    /// # Errors
    /// The system range is unavailable.
    pub async fn dropped_spans(&self) -> KvResult<Vec<Span>> {
        let txn =
            self.coordinator.begin(TxnOptions { read_only: true, ..TxnOptions::default() }).await?;
        txn.begin_statement(StatementMode::Strong).await?;
        let (mut spans, mut rest) = (Vec::new(), vec![kept_rows(), dropped_rows()]);
        while let Some(span) = rest.pop() {
            let page = txn.scan(&span, ScanOptions::default()).await?;
            for (key, value) in &page.rows {
                spans.push(dropped_span(key, value)?);
            }
            rest.extend(page.rest);
        }
        Ok(spans)
    }

    /// Whether all keys that `census` has found unavailable were dropped.
    ///
    /// # Errors
    /// The system range is unavailable.
    pub async fn misses_nothing(&self, census: &Census) -> KvResult<bool> {
        if census.unavailable.is_empty() {
            return Ok(true);
        }
        let dropped = self.dropped_spans().await?;
        Ok(census.unavailable.iter().all(|span| uncovered(span, dropped.iter()).is_empty()))
    }

    /// Sends a request that searches a whole range, and is refused if that range is no longer as in `descriptor`.
    pub async fn search(
        &self,
        descriptor: &RangeDescriptor,
        search: RangeRequest,
    ) -> Result<RangeResponse, RangeError> {
        let (generation, search) = (descriptor.generation, Box::new(search));
        let request = RangeRequest::InGeneration { generation, search };
        self.coordinator.send(descriptor, request).await
    }
}

/// The abandoned spans that one visit of all ranges knows, in key order. It looks for them only when a range has failed.
#[derive(Default)]
pub struct Abandoned(Vec<Span>);

impl Abandoned {
    /// The first key from `key` on that is not abandoned.
    pub fn skip(&self, mut key: Key) -> Option<Key> {
        for span in &self.0 {
            if span.contains(&key) {
                key = Some(span.end.clone()).filter(|end| !end.is_empty())?;
            }
        }
        Some(key)
    }

    /// The first key from `next` on that is not abandoned, with its range.
    ///
    /// # Errors
    /// That key's range cannot be found.
    pub async fn locate_next(
        &mut self,
        gc: &GarbageCollector,
        mut next: Option<Key>,
    ) -> KvResult<Option<(Key, Arc<RangeDescriptor>)>> {
        while let Some(key) = next.and_then(|key| self.skip(key)) {
            match gc.coordinator.locate(&key).await {
                Ok(descriptor) => return Ok(Some((key, descriptor))),
                Err(error) => self.excuse(gc, &key, error).await?,
            }
            next = Some(key);
        }
        Ok(None)
    }

    /// Call it when the range of `key` has failed with `error`.
    ///
    /// # Errors
    /// `error`, unless `key` turns out to be abandoned.
    pub async fn excuse(
        &mut self,
        gc: &GarbageCollector,
        key: &Key,
        error: KvError,
    ) -> KvResult<()> {
        if !matches!(error, KvError::Unavailable { .. }) || *key == Key::MIN {
            return Err(error);
        }
        let dropped = gc.dropped_spans().await?;
        if !dropped.iter().any(|span| span.contains(key)) {
            return Err(error);
        }
        let census = gc.node.census(&Span::all()).await;
        let parts = census.unavailable.iter().flat_map(|unavailable| {
            dropped.iter().filter_map(move |span| span.intersect(unavailable))
        });
        self.0 = parts.collect();
        self.0.sort_by(|a, b| a.start.cmp(&b.start));
        if self.0.iter().any(|span| span.contains(key)) { Ok(()) } else { Err(error) }
    }
}
