//! The background task that keeps the segments of recently scanned tables ready for the next scan.
//!
//! ```text
//! no table was scanned lately   ─▶ sleep until one is
//! otherwise, in rounds          ─▶ allocate a timestamp, and wait for LAG
//!                                  catch up: patch or rebuild the segments that are older than that timestamp
//!                                  fold the deltas that are due
//! ```
//!
//! A segment that is newer than a scan's snapshot makes that scan slower. So the task catches up only to a timestamp of the past,
//! and not while a scan with an older snapshot uses the table. A table that is scanned all the time is never behind that
//! timestamp. The task then only folds, and reads nothing.
//!
//! It fills no gaps between segments: another node may scan those spans.

use super::cache::{ActiveTable, ColumnCache};
use super::fold::fold;
use super::load::{Loader, Outdated};
use super::segment::Segment;
use admission::Priority;
use core_domain::probes::CodeProbe;
use core_domain::services::Tracker;
use core_domain::{
    ChangeList, Changes, Key, KvStore, ReadAt, Span, StatementMode, TableId, Timestamp, TxnOptions,
};
use executor::profile::ReadCounts;
use executor::table_code::TableCode;
use sql_error::{SqlError, SqlResult};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::time::sleep;

/// The pause between rounds, and the least age of a round's timestamp. It is well above the usual age of a closed timestamp, so
/// causal and eventual scans have later snapshots.
const LAG: Duration = Duration::from_secs(2);
/// The task works for one part in so many of the time.
const SHARE: u32 = 4;
/// It pauses after so much work.
const SLICE: Duration = Duration::from_millis(2);
/// A step that takes longer has mostly waited, as for an election. It is charged this much.
const STEP_CHARGE_MAX: Duration = Duration::from_millis(250);

pub struct Upkeep {
    cache: Arc<ColumnCache>,
    kv: Arc<dyn KvStore>,
    polls: BTreeMap<TableId, Poll>,
    working_since: Instant,
    tracker: Tracker,
}

/// When the task last asked for the changes of a table, and when it last found any.
struct Poll {
    asked: Instant,
    changed: Option<Instant>,
}

impl Upkeep {
    pub fn new(cache: Arc<ColumnCache>, kv: Arc<dyn KvStore>, tracker: Tracker) -> Self {
        Self { cache, kv, tracker, polls: BTreeMap::new(), working_since: Instant::now() }
    }

    /// Runs until it is dropped.
    pub async fn run(mut self) {
        loop {
            let tables = self.cache.begin_round();
            self.polls.retain(|id, _| tables.iter().any(|own| own.code.table.id == *id));
            match tables.is_empty() {
                true => self.cache.await_scan().await,
                // After a failure, scans read the changes themselves.
                false => {
                    self.tracker.begin_step();
                    self.round(&tables).await;
                    self.tracker.finish();
                }
            }
        }
    }

    async fn round(&mut self, tables: &[ActiveTable]) {
        let now = Instant::now();
        let is_due = Vec::from_iter(tables.iter().map(|table| self.is_due(table, now)));
        // Without the oracle, folding still works.
        let at = match is_due.contains(&true) {
            true => self.kv.now().await.ok(),
            false => None,
        };
        sleep(LAG).await;
        self.working_since = Instant::now();
        for (ActiveTable { code, .. }, is_due) in tables.iter().zip(is_due) {
            if let Some(at) = at.filter(|_| is_due) {
                let (table, caught_up) = (code.table.id, self.catch_up(code, at).await);
                let has_changed = caught_up.unwrap_or_else(|error| {
                    tracing::debug!(
                        target: "sql::exec::columns::upkeep",
                        %table, %error, "failed to refresh cached columns"
                    );
                    false
                });
                let poll = self.polls.entry(table).or_insert(Poll { asked: now, changed: None });
                poll.asked = now;
                poll.changed = has_changed.then_some(now).or(poll.changed);
            }
            self.fold_deltas(code).await;
        }
    }

    /// The longer a table has been neither scanned nor changed, the longer the pauses, so that its ranges can quiesce.
    fn is_due(&self, table: &ActiveTable, now: Instant) -> bool {
        self.polls.get(&table.code.table.id).is_none_or(|poll| {
            let active = poll.changed.map_or(table.scanned, |own| own.max(table.scanned));
            now.duration_since(poll.asked) >= poll.asked.saturating_duration_since(active)
        })
    }

    /// Brings the table's segments to `at`. Returns whether any had changed.
    async fn catch_up(&mut self, code: &TableCode, at: Timestamp) -> SqlResult<bool> {
        let (table, mut unread) = (code.table.id, code.row_keys.span());
        if !self.cache.is_behind(table, at) {
            return Ok(false);
        }
        // A transaction in the past reads at this node's replica where it can.
        let options = TxnOptions { read_only: true, as_of: Some(at), ..TxnOptions::default() };
        let txn = self.kv.begin(options).await?;
        txn.begin_statement(StatementMode::Strong).await?;
        let store = txn.committed().ok_or_else(|| SqlError::internal("no committed rows"))?;
        let (mut counts, mut has_changed) = (ReadCounts::default(), false);
        let mut loader = Loader { store, at, ctx: None, counts: &mut counts };
        while unread.start < unread.end {
            let run = self.cache.run(table, &unread, at).segments;
            let (Some(first), Some(last)) = (run.first(), run.last()) else { break };
            if !self.cache.may_advance(table, first, at) {
                unread.start = last.span.end.clone();
                continue;
            }
            let asked = Span::new(first.span.start.clone(), last.span.end.clone());
            let list = match store.changes(&asked, first.nearest(at), ReadAt::Snapshot).await? {
                Changes::Listed { at: listed_at, list } if listed_at == at => list,
                Changes::Listed { list: ChangeList { covered, .. }, .. }
                | Changes::Unlisted(covered) => {
                    unread.start = covered.end.max(first.span.end.clone());
                    continue;
                }
            };
            // The next request begins with the first segment that this list does not cover.
            let covered = run.partition_point(|own| own.span.end <= list.covered.end).max(1);
            for segment in &run[..covered] {
                has_changed |= self.advance(&mut loader, code, segment, &list).await?;
                unread.start = segment.span.end.clone();
                self.pace().await;
            }
        }
        Ok(has_changed)
    }

    /// Patches or rebuilds one segment. Returns whether it had changed.
    async fn advance(
        &mut self,
        loader: &mut Loader<'_>,
        code: &TableCode,
        old: &Arc<Segment>,
        list: &ChangeList,
    ) -> SqlResult<bool> {
        let table = code.table.id;
        if !self.cache.may_advance(table, old, loader.at) {
            return Ok(false);
        }
        if old.origin == list.origin
            && list.covered.contains_span(&old.span)
            && let Some(all) = list.spans.as_deref()
        {
            let outdated = Outdated::new(old.clone(), all);
            if let Some(new) = loader.patch(&outdated).await? {
                self.cache.advance(table, Some(old), new);
                return Ok(!outdated.changed.is_empty());
            }
        }
        let ordinals = Vec::from_iter(old.columns_of(code).into_iter().map(|(at, _)| at));
        let (mut unbuilt, mut replaced) = (old.span.intersect(&list.covered), Some(old));
        while let Some(span) = unbuilt {
            let new = loader.build(code, &ordinals, span.clone(), list.origin).await?;
            unbuilt =
                (new.span.end < span.end).then_some(Span::new(new.span.end.clone(), span.end));
            if !self.cache.advance(table, replaced.take(), new) {
                break;
            }
            CodeProbe::SegmentRebuiltInBackground.reach_if(unbuilt.is_none());
            self.pace().await;
        }
        Ok(true)
    }

    async fn fold_deltas(&mut self, code: &TableCode) {
        let (table, mut from) = (code.table.id, Key::default());
        while let Some(segment) = self.cache.next_to_fold(table, &from) {
            if let Err(error) = fold(&self.cache, code, &segment) {
                tracing::debug!(
                    target: "sql::exec::columns::upkeep",
                    %table, %error, "failed to fold cached columns"
                );
            }
            from = segment.span.end.clone();
            self.pace().await;
        }
    }

    /// Keeps the task within its share of a core, and behind the statements of an overloaded node.
    async fn pace(&mut self) {
        self.tracker.progress();
        let worked = self.working_since.elapsed();
        if worked >= SLICE {
            sleep(worked.min(STEP_CHARGE_MAX) * (SHARE - 1)).await;
            admission::controller().admit(Priority::Job).await;
            self.working_since = Instant::now();
        }
    }
}
