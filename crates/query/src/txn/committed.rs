//! Reads for the column cache: which committed rows have changed, and those rows.

use super::{facts, reads, visible};
use crate::routing::sender::surprise;
use crate::txn::transaction::Transaction;
use async_trait::async_trait;
use core_domain::{
    Changes, KvCommitted, KvError, KvResult, ReadAt, ScanOptions, Span, SpansPage, Timestamp,
};
use replication::RangeDescriptor;
use transactions::{ChangesRequest, RangeRequest, RangeResponse};

#[async_trait]
impl KvCommitted for Transaction {
    async fn changes(&self, span: &Span, since: Timestamp, read_at: ReadAt) -> KvResult<Changes> {
        self.running()?;
        if self.context.sender.edge().is_some() {
            return Ok(Changes::Unlisted(span.clone()));
        }
        let read_at = self.in_statement(read_at);
        let at = self.timestamp(read_at).await?;
        loop {
            let descriptor = self.context.sender.locate(&span.start).await?;
            let here = span.intersect(&descriptor.span).ok_or_else(|| {
                KvError::Internal(format!("{} does not have its keys", descriptor.range))
            })?;
            if !self.may_list_changes(&descriptor, since, at) {
                return Ok(Changes::Unlisted(here));
            }
            let (after, later) = (since.min(at), since.max(at));
            let request = RangeRequest::Changes(ChangesRequest { span: here, after, at: later });
            match reads::ask_for_rows(self, &descriptor, request, later).await? {
                Some(RangeResponse::Changes(list)) => {
                    facts::report_spans_read(self, read_at, || [list.covered.clone()]);
                    visible::note_reads(self, read_at, at, || [list.covered.clone()]);
                    return Ok(Changes::Listed { at, list: *list });
                }
                Some(other) => return Err(surprise("a list of changes", &other)),
                None => {}
            }
        }
    }

    async fn scan_committed(
        &self,
        spans: &[Span],
        at: Timestamp,
        rows_max: usize,
        bytes_max: usize,
    ) -> KvResult<SpansPage> {
        self.running()?;
        let options = ScanOptions { rows_max, bytes_max, ..ScanOptions::default() };
        reads::read_first_range(self, spans, &options, None, at, false).await
    }
}

impl Transaction {
    fn may_list_changes(
        &self,
        descriptor: &RangeDescriptor,
        since: Timestamp,
        at: Timestamp,
    ) -> bool {
        let sender = &self.context.sender;
        // Filling the cache from another node would move the rows that a pushdown leaves there.
        if sender.store.group(descriptor.range).is_none() {
            return false;
        }
        // No majority has confirmed the reads that filled the cache.
        if self.is_by_quorum() {
            return false;
        }
        let state = self.state.lock();
        // Only a leader can be asked about the time after the snapshot, and a nearby read must not depend on one.
        let needs_leader = since > at && state.near.is_some();
        state.hints.is_none() && !state.checks_reads_at(at) && !needs_leader
    }
}
