//! Removes the versions of large transactions that were rolled back, and then marks their records as swept.
//!
//! A sweep ends with its term or its range's generation. The records are then still unmarked, so the next leader sweeps again
//! (`system/leftovers.rs`).

use super::RangeContext;
use crate::request::RangeError;
use crate::state::gate::Admission;
use crate::state::hidden::{self, Hidden};
use core_domain::blocking::spawn_blocking;
use core_domain::services::{Service, Tracker};
use core_domain::version::Feature;
use core_domain::{Generation, KvError, Span, TxnId};
use replication::{Applied, Command, EngineOp};
use storage::hidden::{decode_hidden, is_hidden};
use storage::{Cf, Engine, IterOptions, StorageError, keyspace};

/// Versions that one page looks at.
const PAGE_VERSIONS_MAX: usize = 8192;
/// The keys of one page must fit into a command.
const PAGE_BYTES_MAX: usize = 1 << 20;
/// Records that one command marks. Each repeats the range's first key.
const MARKS_AT_ONCE: usize = 64;

/// Versions by their writer and their stored key.
type Page = Vec<(TxnId, Vec<u8>)>;

impl RangeContext<'_> {
    /// `spans` have all that `txn` has written to the range as it is in `generation`.
    pub(crate) fn sweep_in_background(&self, txn: TxnId, spans: Vec<Span>, generation: Generation) {
        let (node, group, gate) = (self.node.clone(), self.group.clone(), self.gate.clone());
        Service::AbandonedWrites.spawn(|tracker| async move {
            let range = RangeContext::new(&node, &group, &gate);
            if let Err(error) = range.sweep(vec![txn], spans, generation, &tracker).await {
                tracing::debug!(target: "transactions::context::decision", %txn, %error, "rolled-back versions stay until the next sweep");
            }
        });
    }

    /// Sweeps those of `txns` whose stored record says that they were rolled back.
    pub(crate) async fn sweep(
        &self,
        mut txns: Vec<TxnId>,
        spans: Vec<Span>,
        generation: Generation,
        tracker: &Tracker,
    ) -> Result<(), RangeError> {
        // The sweep that has the turn reports its own progress.
        tracker.pause();
        let _turn = self.gate.sweeping.lock().await;
        let admission = self.admit_effects().await?;
        if admission.descriptor.generation != generation {
            return Err(self.reshaped());
        }
        let start = &admission.descriptor.span.start;
        let unswept = hidden::unswept(self.engine(), start)?;
        txns.retain(|txn| matches!(unswept.get(txn), Some(Hidden::RolledBack)));
        for span in merged(spans) {
            let mut search = VersionSearch::new(&span);
            while let Some(page) = search.next_page(self, &txns).await? {
                if !page.is_empty() {
                    self.node.disk.wait_for_cleanup().await;
                    let ops = page.into_iter().map(|(_, key)| EngineOp::delete(Cf::Data, key));
                    self.write_unlatched(&admission, ops.collect()).await?;
                }
                tracker.progress();
            }
        }
        if self.group.allows(Feature::SweptRecords) {
            for txns in txns.chunks(MARKS_AT_ONCE) {
                let ops = txns.iter().map(|txn| Hidden::RolledBack.swept_op(start, *txn)).collect();
                self.write_unlatched(&admission, ops).await?;
            }
        }
        Ok(())
    }

    /// For writes that change nothing that a request could see.
    async fn write_unlatched(
        &self,
        admission: &Admission,
        ops: Vec<EngineOp>,
    ) -> Result<(), RangeError> {
        // The range may have quiesced during the search.
        self.admit_effects().await?;
        let generation = admission.descriptor.generation;
        let command = Command::write(self.group.range(), generation, admission.term, ops);
        match self.group.propose(command).await? {
            Applied::Ok => Ok(()),
            Applied::StaleGeneration { .. } => Err(self.reshaped()),
            Applied::StaleTerm => Err(self.not_leader()),
        }
    }

    fn reshaped(&self) -> RangeError {
        RangeError::WrongRange { actual: Some((*self.group.descriptor()).clone()) }
    }
}

/// The parts of a load in random order all overlap, and each would search the same keys.
fn merged(mut spans: Vec<Span>) -> Vec<Span> {
    spans.sort_by(|a, b| a.start.cmp(&b.start));
    spans.dedup_by(|next, kept| {
        let overlaps = kept.contains(&next.start);
        if overlaps && !kept.contains_span(next) {
            kept.end = next.end.clone();
        }
        overlaps
    });
    spans
}

/// Finds uncommitted versions in a span, a page at a time.
pub(crate) struct VersionSearch {
    /// A stored key, because one row may have more versions than a page looks at. `None` at the end.
    next: Option<Vec<u8>>,
    upper: Option<Vec<u8>>,
}

impl VersionSearch {
    pub fn new(span: &Span) -> Self {
        let (lower, upper) = keyspace::span_bounds(span);
        Self { next: Some(lower), upper }
    }

    /// The next versions of `txns`. A page may be empty; `None` is the end.
    pub async fn next_page(
        &mut self,
        range: &RangeContext<'_>,
        txns: &[TxnId],
    ) -> Result<Option<Page>, RangeError> {
        if self.next.is_none() || txns.is_empty() {
            return Ok(None);
        }
        admission::controller().admit(admission::Priority::Job).await;
        let (lower, upper) = (self.next.take(), self.upper.clone());
        let options = IterOptions { lower, upper, bulk: true, ..IterOptions::default() };
        let (engine, txns) = (range.node.engine.clone(), txns.to_vec());
        let read = spawn_blocking(move || read_page(&*engine, options, txns)).await;
        let (page, next) = read.map_err(|error| KvError::Internal(error.to_string()))??;
        self.next = next;
        Ok(Some(page))
    }
}

/// Also returns where the next page begins.
fn read_page(
    engine: &dyn Engine,
    options: IterOptions,
    mut txns: Vec<TxnId>,
) -> Result<(Page, Option<Vec<u8>>), StorageError> {
    txns.sort_unstable();
    let mut cursor = engine.iter(Cf::Data, options);
    let (mut page, mut visited, mut bytes) = (Vec::new(), 0, 0);
    cursor.seek_to_first();
    while let Some((key, stored)) = cursor.entry() {
        if visited >= PAGE_VERSIONS_MAX || bytes >= PAGE_BYTES_MAX {
            return Ok((page, Some(key.to_vec())));
        }
        visited += 1;
        if is_hidden(stored) {
            let writer = decode_hidden(stored)?.0.start;
            if txns.binary_search(&writer).is_ok() {
                bytes += key.len();
                page.push((writer, key.to_vec()));
            }
        }
        cursor.next();
    }
    cursor.status()?;
    Ok((page, None))
}
