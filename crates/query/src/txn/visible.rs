//! What a statement sees: the transaction's own writes, over provisional writes, over the committed rows of its snapshot.
//!
//! A SERIALIZABLE transaction records what it reads, for its commit to validate (rule 5).

use crate::txn::state::tracks_reads;
use crate::txn::transaction::Transaction;
use core_domain::{
    Key, KvResult, Pushdown, ReadAt, ScanOptions, Span, SpansPage, Timestamp, Value, WriteBuffer,
};
use std::sync::Arc;

impl Transaction {
    pub(super) async fn read_key(&self, key: &Key, at: ReadAt) -> KvResult<Option<Value>> {
        self.running()?;
        let at = self.under_deferred_locks(self.in_statement(at), key);
        if let Some(own) = self.state.lock().buffer.get_until(key, at.own_until()) {
            return Ok(own.clone());
        }
        self.check_earlier(at, || [Span::point(key.clone())])?;
        let timestamp = self.timestamp(at).await?;
        if let Some(hinted) = self.hints(at).and_then(|hints| hints.get(key).cloned()) {
            return Ok(hinted);
        }
        let value = match self.read_at_once(key, timestamp) {
            Some(value) => value,
            None => {
                Box::pin(self.read(std::slice::from_ref(key), timestamp)).await?.pop().flatten()
            }
        };
        self.note_reads(at, timestamp, || [Span::point(key.clone())]);
        Ok(value)
    }

    pub(super) async fn read_keys(&self, keys: &[Key], at: ReadAt) -> KvResult<Vec<Option<Value>>> {
        self.running()?;
        let at = self.in_statement(at);
        let at = keys.first().map_or(at, |first| self.under_deferred_locks(at, first));
        let own: Vec<Option<Option<Value>>> = {
            let state = self.state.lock();
            keys.iter().map(|key| state.buffer.get_until(key, at.own_until()).cloned()).collect()
        };
        let foreign: Vec<Key> = keys
            .iter()
            .zip(&own)
            .filter(|(_, own)| own.is_none())
            .map(|(k, _)| k.clone())
            .collect();
        let mut read = match foreign.is_empty() {
            true => Vec::new(),
            false => {
                self.check_earlier(at, || foreign.iter().cloned().map(Span::point))?;
                let timestamp = self.timestamp(at).await?;
                let mut values = self.read(&foreign, timestamp).await?;
                if let Some(hints) = self.hints(at) {
                    for (key, value) in foreign.iter().zip(&mut values) {
                        if let Some(hinted) = hints.get(key) {
                            value.clone_from(hinted);
                        }
                    }
                }
                self.note_reads(at, timestamp, || foreign.into_iter().map(Span::point));
                values
            }
        }
        .into_iter();
        Ok(own.into_iter().map(|own| own.unwrap_or_else(|| read.next().flatten())).collect())
    }

    pub(super) async fn read_spans(
        &self,
        spans: &[Span],
        options: ScanOptions,
        pushdown: Option<&dyn Pushdown>,
    ) -> KvResult<SpansPage> {
        self.running()?;
        if spans.is_empty() {
            return Ok(SpansPage::default());
        }
        let read_at =
            self.under_deferred_locks(self.in_statement(options.read_at), &spans[0].start);
        let options = ScanOptions { read_at, ..options };
        let at = self.timestamp(options.read_at).await?;
        let mut page = self.read_page(spans, &options, pushdown, at).await?;
        if let Some(hints) = self.hints(options.read_at) {
            page = hints.merge_spans(spans, &options, page, u64::MAX);
        }
        let mark = options.read_at.own_until();
        let page = self.state.lock().buffer.merge_spans(spans, &options, page, mark);
        let covered = || page.covered(spans, options.reverse);
        self.check_earlier(options.read_at, covered)?;
        self.note_reads(options.read_at, at, covered);
        Ok(page)
    }

    /// Notes for the commit what was read; `spans` is not asked where nothing has to be noted.
    pub(super) fn note_reads<I: IntoIterator<Item = Span>>(
        &self,
        read_at: ReadAt,
        at: Timestamp,
        spans: impl FnOnce() -> I,
    ) {
        if matches!(read_at, ReadAt::Latest | ReadAt::At(_)) {
            self.state.lock().note_newer_read(at);
        }
        if !read_at.is_tracked() {
            return;
        }
        if !tracks_reads(self.options) {
            if let ReadAt::At(at) = read_at {
                self.note_constraint_reads(at, spans);
            }
            return;
        }
        if let Some(reads) = &mut self.state.lock().reads {
            spans().into_iter().for_each(|span| reads.note(span, at));
        }
    }

    fn hints(&self, at: ReadAt) -> Option<Arc<WriteBuffer>> {
        if matches!(at, ReadAt::Sample(_)) { None } else { self.state.lock().hints.clone() }
    }
}
