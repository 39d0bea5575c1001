//! Brings an edge node's copy to the timestamp of a contact, and publishes that cut (rule 29).
//!
//! ```text
//! which tables have changed? ─▶ new tables, for a second ─▶ the others, page by page ─▶ the cut ─▶ garbage collection
//! ```
//!
//! After a failure it goes on with the same target, for as long as the cluster can read there and names the same tables. So a link that
//! keeps breaking still leads to a cut.

use crate::cuts::Cuts;
use crate::link::Link;
use crate::messages::{Digest, Outdated, Page, Request, Tally};
use crate::pages::{PAGE_BYTES_MAX, first_grain};
use crate::parts::Parts;
use crate::rows::{self, Pruned};
use core_domain::blocking::spawn_blocking;
use core_domain::edge::{CopiedTable, LinkState};
use core_domain::planted::{PlantedBug, is_planted};
use core_domain::probes::CodeProbe;
use core_domain::services::{ToBlocker, Tracker};
use core_domain::{DotSet, KvError, KvResult, NodeId, Span, Timestamp};
use query::EdgeLayers;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};
use storage::{Claim, Engine, Marks, WriteBatch};
use tokio::sync::watch;

/// How long new tables are copied before each cut.
const FILL_TIME: Duration = Duration::from_secs(1);
const RETRY_PAUSE: Duration = Duration::from_millis(500);
/// Failures in a row after which another gateway is tried.
const FAILURES_MAX: u32 = 3;
const PAGE_BYTES_MIN: usize = 16 << 10;
/// Pages grow while they arrive within this time, and shrink otherwise. A broken link loses one page.
const PAGE_TIME: Duration = Duration::from_secs(1);
/// How often the node's threshold of garbage collection rises, which takes a sync.
const THRESHOLD_INTERVAL: Duration = Duration::from_secs(5);
/// A cut with a new layout waits for so many backlogs in turn. Each has what was written while the last one was merged.
const BACKLOGS_AWAITED_MAX: u32 = 3;

/// What the next cut should be.
#[derive(Clone)]
pub struct Target {
    pub at: Timestamp,
    pub tables: Arc<[CopiedTable]>,
    pub digest: Digest,
}

pub struct CatchUp {
    node: NodeId,
    link: Arc<Link>,
    engine: Arc<dyn Engine>,
    layers: EdgeLayers,
    cuts: Arc<Cuts>,
    tables_missing: Arc<AtomicU64>,
    parts: Parts,
    /// `parts` may be ahead of the disk, or the copy is wrong.
    needs_reset: bool,
    page_bytes: usize,
    threshold_raised: Instant,
    /// The provisional writes that a cut with a new layout waits for, and the number of such backlogs so far.
    awaited: (DotSet, u32),
}

impl CatchUp {
    /// Publishes the cut that the disk has.
    pub fn open(
        node: NodeId,
        link: Arc<Link>,
        engine: Arc<dyn Engine>,
        layers: EdgeLayers,
        (cuts, tables_missing): (Arc<Cuts>, Arc<AtomicU64>),
    ) -> Self {
        let loaded = Parts::load(&*engine).inspect_err(|error| {
            tracing::error!(%error, "failed to read this edge node's copy: will fetch it again");
        });
        let (needs_reset, parts) = (loaded.is_err(), loaded.unwrap_or_default());
        if let Some(cut) = parts.cut() {
            cuts.publish(cut);
        }
        Self {
            node,
            link,
            engine,
            layers,
            cuts,
            tables_missing,
            parts,
            needs_reset,
            page_bytes: 4 * PAGE_BYTES_MIN,
            threshold_raised: Instant::now(),
            awaited: Default::default(),
        }
    }

    /// Follows `targets` for as long as the node runs.
    pub async fn run(mut self, mut targets: watch::Receiver<Option<Target>>, tracker: Tracker) {
        let (mut unfinished, mut failures) = (None::<Target>, 0);
        loop {
            if unfinished.is_none() {
                // The engine wants to be asked about damage regularly.
                let _ = tokio::time::timeout(2 * RETRY_PAUSE, targets.changed()).await;
            }
            let is_damaged = self.engine.damage().is_ok_and(|files| !files.is_empty());
            if !matches!(self.link.link(), LinkState::Connected(_)) {
                // Being away is no stall.
                tracker.finish();
                tokio::time::sleep(RETRY_PAUSE / 5).await;
                continue;
            }
            let position = self.parts.cut().map(|cut| cut.at);
            let is_ahead = |target: &Target| Some(target.at) > position;
            let newest = targets.borrow_and_update().clone().filter(is_ahead);
            // A failure in a new table still publishes the cut. A newer list of tables may lack the one that has failed.
            let is_current =
                |old: &Target| newest.as_ref().is_some_and(|new| new.digest == old.digest);
            let resumed = unfinished.take().filter(is_ahead).filter(is_current);
            let Some(target) = resumed.or(newest) else { continue };
            tracker.begin_step();
            let outcome = match self.needs_reset || is_damaged {
                true => self.reset(is_damaged).await,
                false => self.reach(&target, &tracker).await,
            };
            self.tables_missing.store(self.parts.tables_missing(), Ordering::Relaxed);
            tracker.end_attempt(outcome.as_ref().err().map(ToBlocker::to_blocker));
            let Err(error) = outcome else {
                failures = 0;
                continue;
            };
            tracing::debug!(%error, "failed to update this edge node's copy: will retry");
            match error {
                KvError::SnapshotTooOld { .. } => CodeProbe::EdgeTargetExpired.reach(),
                _ => unfinished = Some(target),
            }
            failures += 1;
            let is_same_everywhere =
                matches!(error, KvError::SnapshotTooOld { .. } | KvError::DiskFull(_));
            if !is_same_everywhere && failures % FAILURES_MAX == 0 {
                self.link.change_gateway();
            }
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    }

    async fn reach(&mut self, target: &Target, tracker: &Tracker) -> KvResult<()> {
        let upto = target.at;
        self.parts.want(&target.tables);
        if let Some(after) = self.parts.oldest_readable(upto) {
            let question = Request::Changed { node: self.node, tables: target.digest, after, upto };
            if let Some(changed) = self.link.ask::<Option<Vec<u32>>>(&question).await? {
                self.parts.skip_unchanged(&changed, after, upto);
            }
        }
        let filled = self.fill(upto).await;
        // What keeps a new table away need not keep the others from their cut, but these errors would.
        if self.needs_reset || matches!(filled, Err(KvError::SnapshotTooOld { .. })) {
            return filled;
        }
        while let spans = self.parts.required(upto)
            && !spans.is_empty()
        {
            // Merged provisional writes leave the disk only with a new cut, so this may use the reserve.
            let fetched = self.fetch(spans, upto, Claim::Deletion).await;
            if let (Err(KvError::DiskFull(_)), Some(cut)) = (&fetched, self.parts.cut()) {
                // A half-copied index that was dropped since may be what fills the disk.
                self.collect_garbage(cut.at).await?;
            }
            fetched?;
            tracker.progress();
        }
        if !self.awaits_backlog(upto) {
            self.publish(upto).await?;
        }
        filled
    }

    async fn fill(&mut self, upto: Timestamp) -> KvResult<()> {
        let began = Instant::now();
        while let spans = self.parts.unfilled()
            && !spans.is_empty()
            && began.elapsed() < FILL_TIME
        {
            self.fetch(spans, upto, Claim::Rows).await?;
        }
        Ok(())
    }

    /// Readers see a provisional write only in the storage and the indexes that its writer knew. So after a long time alone, the
    /// node keeps the old layout until the cut has its backlog.
    fn awaits_backlog(&mut self, upto: Timestamp) -> bool {
        let (awaited, turns) = &mut self.awaited;
        let lacked = match self.parts.changes_layouts() {
            true => self.layers.hints_lacked_at(upto),
            false => DotSet::default(),
        };
        if lacked.within(awaited).is_empty() {
            if lacked.is_empty() || *turns == BACKLOGS_AWAITED_MAX {
                self.awaited = Default::default();
                return false;
            }
            (*awaited, *turns) = (lacked, *turns + 1);
        }
        CodeProbe::EdgeAwaitedBacklog.reach();
        true
    }

    /// Gets and writes the pages of the first of `spans`.
    async fn fetch(&mut self, spans: Vec<Outdated>, upto: Timestamp, claim: Claim) -> KvResult<()> {
        if !self.engine.has_room(claim, self.page_bytes as u64) {
            return Err(KvError::DiskFull("no room for this edge node's copy".into()));
        }
        let request = Request::Fetch { spans: spans.clone(), upto, bytes_max: self.page_bytes };
        let (asked, pages) = (Instant::now(), self.link.ask::<Vec<Page>>(&request).await);
        let is_quick = pages.is_ok() && asked.elapsed() < PAGE_TIME + self.link.state().round_trip;
        let page_bytes = if is_quick { self.page_bytes * 2 } else { self.page_bytes / 2 };
        self.page_bytes = page_bytes.clamp(PAGE_BYTES_MIN, PAGE_BYTES_MAX);
        let mut batch = WriteBatch::new();
        for (Outdated { span, .. }, Page { end, versions, tallies }) in
            spans.into_iter().zip(pages?)
        {
            rows::put_versions(&mut batch, versions).inspect_err(|_| self.needs_reset = true)?;
            if let Some(tallies) = tallies {
                self.write(std::mem::take(&mut batch)).await?;
                self.prune(Span::new(span.start.clone(), end.clone()), tallies, upto).await?;
            }
            self.parts.advance(&span.start, end, upto, &mut batch);
        }
        self.write(batch).await
    }

    /// Deletes the rows of `span` that the cluster does not have at `upto`.
    async fn prune(&mut self, span: Span, tallies: Vec<Tally>, upto: Timestamp) -> KvResult<()> {
        let (mut counted, mut grain) = (vec![(span, tallies)], first_grain());
        loop {
            let engine = self.engine.clone();
            let pruned = on_disk(move || {
                let prune = |(span, tallies): &(Span, Vec<Tally>)| {
                    rows::prune(&*engine, span, tallies, upto)
                };
                counted.iter().map(prune).collect::<KvResult<Vec<Pruned>>>()
            });
            let mut spans = Vec::new();
            for pruned in pruned.await? {
                let Pruned::Doubtful(doubtful) = pruned else {
                    self.needs_reset = true;
                    return Err(KvError::Corruption("this edge node's copy lacks rows".into()));
                };
                spans.extend(doubtful);
            }
            if spans.is_empty() {
                return Ok(());
            }
            CodeProbe::EdgeFoundOldDeletion.reach();
            grain = grain.div_ceil(8);
            let request = Request::Count { spans: spans.clone(), upto, grain };
            counted = spans.into_iter().zip(self.link.ask::<Vec<_>>(&request).await?).collect();
        }
    }

    async fn publish(&mut self, at: Timestamp) -> KvResult<()> {
        let mut batch = WriteBatch::new();
        self.parts.advance_position(at, &mut batch);
        // Not synced: a crash keeps a prefix of the batches, and an older cut is as true.
        self.write(batch).await?;
        if let Some(cut) = self.parts.cut() {
            self.cuts.publish(cut);
        }
        self.collect_garbage(at).await
    }

    /// `at` is the timestamp of the newest cut.
    async fn collect_garbage(&mut self, at: Timestamp) -> KvResult<()> {
        let oldest = match is_planted(PlantedBug::EdgesForgetTheirReaders) {
            true => at,
            false => self.layers.oldest_snapshot(at),
        };
        if self.threshold_raised.elapsed() < THRESHOLD_INTERVAL {
            return Ok(());
        }
        self.threshold_raised = Instant::now();
        self.cuts.forget_below(oldest);
        self.layers.raise_marks(Marks { threshold: oldest, records: Timestamp::ZERO }).await?;
        let mut batch = WriteBatch::new();
        let unused = self.parts.remove_unused(oldest, &mut batch);
        unused.iter().for_each(|span| rows::erase(&mut batch, span));
        self.write(batch).await?;
        unused.iter().for_each(|span| self.engine.garbage().note_erased(span));
        Ok(())
    }

    /// Erases the copy, so that it is fetched anew. Provisional writes stay.
    async fn reset(&mut self, is_damaged: bool) -> KvResult<()> {
        tracing::error!(is_damaged, "this edge node's copy is unsound: fetching it again");
        CodeProbe::EdgeCopyReplaced.reach();
        self.cuts.forget_all();
        (self.parts, self.needs_reset) = (Parts::default(), true);
        let engine = self.engine.clone();
        on_disk(move || {
            let mut batch = WriteBatch::new();
            rows::erase(&mut batch, &Span::all());
            Parts::delete_records(&mut batch);
            engine.write(batch, true)?;
            match is_damaged {
                true => engine.replace(&WriteBatch::new())?,
                false => engine.garbage().note_erased(&Span::all()),
            }
            Ok(())
        })
        .await?;
        self.needs_reset = false;
        Ok(())
    }

    async fn write(&mut self, batch: WriteBatch) -> KvResult<()> {
        if batch.is_empty() {
            return Ok(());
        }
        let engine = self.engine.clone();
        let written = on_disk(move || Ok(engine.write(batch, false)?)).await;
        written.inspect_err(|_| self.needs_reset = true)
    }
}

async fn on_disk<T: Send + 'static>(
    work: impl FnOnce() -> KvResult<T> + Send + 'static,
) -> KvResult<T> {
    spawn_blocking(work).await.map_err(|error| KvError::Internal(error.to_string()))?
}
