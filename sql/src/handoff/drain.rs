//! Brings this node's provisional writes into their tables, in rounds (rule 19).
//!
//! ```text
//! a round   merge batches in order ─▶ a hint waits for a lock? ─▶ merge later ones ahead of it (held_back.rs)
//! a batch   is merged here (batch.rs), or by the gateway if this is an edge node (gateway.rs)
//! ```

use super::backlog::Backlog;
use super::batch::{Batch, Outcome, Size, TRANSACTION_SIZE, merge_batch};
use super::failures::Failures;
use super::forget_old;
use super::gateway::Uplink;
use super::held_back::HeldBack;
use core_domain::blocking::suspendable;
use core_domain::edge::LinkState;
use core_domain::limits::Limit;
use core_domain::planted::{PlantedBug, is_planted};
use core_domain::services::{Blocker, Service, ToBlocker, Tracker};
use core_domain::time::cluster_micros;
use core_domain::token::Dot;
use core_domain::{DotSet, Feature, HandOff, Hint};
use session::Server;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};
use tokio::task::JoinHandle;

const INTERVAL: Duration = Duration::from_millis(200);
const TIDY_INTERVAL: Duration = Duration::from_secs(3600);
/// How often the schema is looked at where nobody asks, if this node does not hear of changes.
const SCHEMA_INTERVAL: Duration = Duration::from_secs(2);
/// After this time a round over a long backlog ends, so that the hints that had to wait are tried again.
const ROUND_MAX: Duration = Duration::from_secs(10);
/// The same for merging ahead, which should end soon after the lock does.
const AHEAD_MAX: Duration = Duration::from_secs(4);
/// After a hint that could not be merged, a batch has one hint. Each next one has so many times more.
const GROWTH: usize = 8;
/// After so many changes of one backlog, repeated conflicts get no record. Records are in the system range, which cannot split.
const RECORDED_CHANGES_MAX: usize = 100_000;

/// Brings provisional writes into their tables until the server is dropped.
pub fn drain_hand_off(server: &Arc<Server>) {
    Service::ProvisionalMerges.spawn(|tracker| suspendable(run(Arc::downgrade(server), tracker)));
}

/// What lasts from one round to the next.
struct Drain {
    /// Reports on the oldest hint that waits.
    tracker: Tracker,
    /// The first hint of the last round.
    oldest: Option<Dot>,
    /// The last round has left a hint unmerged.
    was_stuck: bool,
    failures: Failures,
    /// While a hint waits for a lock.
    held: Option<HeldBack>,
    uplink: Uplink,
    /// Changes that were merged since the backlog was last empty.
    changes_merged: usize,
}

async fn run(server: Weak<Server>, tracker: Tracker) {
    let (failures, uplink) = (Failures::default(), Uplink::new());
    let mut drain = Drain {
        tracker,
        oldest: None,
        was_stuck: false,
        failures,
        held: None,
        uplink,
        changes_merged: 0,
    };
    let (mut tidied, mut looked) = (Instant::now(), Instant::now());
    let mut tidying: Option<JoinHandle<()>> = None;
    loop {
        tokio::time::sleep(INTERVAL).await;
        let Some(server) = server.upgrade() else { return };
        let Some(log) = server.kv.hand_off() else { return };
        if server.catalog.is_outdated() || looked.elapsed() >= SCHEMA_INTERVAL {
            looked = Instant::now();
            server.catalog.known();
        }
        drain.round(&server, &*log).await;
        if server.kv.edge().is_none()
            && tidied.elapsed() >= TIDY_INTERVAL
            && tidying.as_ref().is_none_or(JoinHandle::is_finished)
        {
            tidied = Instant::now();
            let kv = server.kv.clone();
            tidying = Some(Service::ProvisionalMerges.spawn(|tracker| async move {
                if let Err(error) = tracker.long_step(forget_old(&*kv)).await {
                    tracing::debug!(
                        target: "sql::handoff::drain",
                        %error, "old records of the hand-off stay"
                    );
                }
            }));
        }
    }
}

impl Drain {
    async fn round(&mut self, server: &Arc<Server>, log: &dyn HandOff) {
        // An edge node that is away is expected to have a backlog.
        if server.kv.edge().is_some_and(|edge| !matches!(edge.link(), LinkState::Connected(_))) {
            self.tracker.finish();
            return;
        }
        let waiting = log.waiting();
        self.failures.retain(|dot| waiting.contains(dot));
        let locked = match self.merge_in_order(server, log).await {
            Ok(locked) => locked,
            Err(blocker) => {
                self.was_stuck = true;
                self.tracker.end_attempt(Some(blocker));
                return;
            }
        };
        let held = self.held.take();
        if locked.is_empty()
            || !server.config.cluster_view.cluster_version().allows(Feature::MergesAhead)
        {
            return;
        }
        let mut held = held.unwrap_or_else(|| HeldBack::new(DotSet::default()));
        held.begin_pass_if_due(&waiting);
        for hint in &locked {
            held.hold(hint);
        }
        if let Err(blocker) = self.merge_ahead(server, log, &mut held).await {
            tracing::debug!(
                target: "sql::handoff::drain",
                %blocker, "failed to merge provisional writes ahead"
            );
        }
        self.held = Some(held);
    }

    /// An origin ends at its first hint that cannot be merged. Returns those of them that wait for a lock.
    async fn merge_in_order(
        &mut self,
        server: &Arc<Server>,
        log: &dyn HandOff,
    ) -> Result<Vec<Arc<Hint>>, Blocker> {
        let (began, mut locked) = (Instant::now(), Vec::new());
        let mut backlog = Backlog::new(log, DotSet::default());
        let mut hints_max = if std::mem::take(&mut self.was_stuck) { 1 } else { usize::MAX };
        let mut hints = backlog.take(self.size(server, hints_max), None).await.map_err(unread)?;
        let first = hints.first().map(|hint| hint.dot);
        if std::mem::replace(&mut self.oldest, first) != first || first.is_none() {
            self.tracker.finish();
        }
        while !hints.is_empty() && !server.is_shutting_down() {
            let is_oldest = !self.was_stuck;
            if is_oldest {
                self.tracker.set_age(age(&hints[0]));
                self.tracker.begin_step();
            }
            let batch =
                Batch { hints: &hints, passed: None, records_repeats: self.records_repeats() };
            let outcome = self.merge(server, log, batch, is_oldest).await?;
            let left = backlog.settle(hints, &outcome);
            let mut blocker = left.has_waiting.then_some(Blocker::EarlierWrite);
            if let Some((hint, failure)) = left.failed.zip(outcome.failure) {
                blocker.get_or_insert(failure.blocker);
                if !is_planted(PlantedBug::GapsAreSkipped) {
                    backlog.skip(hint.dot.origin());
                }
                if failure.is_locked {
                    locked.push(hint);
                }
            }
            let is_stuck = blocker.is_some();
            if is_oldest {
                self.tracker.end_attempt(blocker);
            }
            self.was_stuck |= is_stuck;
            // Waiting for stuck origins must not use up the time of the others.
            if !is_stuck && began.elapsed() >= ROUND_MAX {
                return Ok(locked);
            }
            hints_max = if is_stuck { 1 } else { hints_max.saturating_mul(GROWTH) };
            hints = backlog.take(self.size(server, hints_max), None).await.map_err(unread)?;
        }
        if !self.was_stuck {
            self.changes_merged = 0;
        }
        Ok(locked)
    }

    /// Goes on with the pass of `held`.
    async fn merge_ahead(
        &mut self,
        server: &Arc<Server>,
        log: &dyn HandOff,
        held: &mut HeldBack,
    ) -> Result<(), Blocker> {
        let (began, mut hints_max) = (Instant::now(), GROWTH);
        let mut backlog = Backlog::new(log, held.examined().clone());
        while began.elapsed() < AHEAD_MAX && !server.is_shutting_down() {
            let size = self.size(server, hints_max);
            let hints = backlog.take(size, Some(&mut *held)).await.map_err(unread)?;
            if hints.is_empty() {
                held.note_end();
                break;
            }
            let batch = Batch {
                hints: &hints,
                passed: Some(held.examined()),
                records_repeats: self.records_repeats(),
            };
            let outcome = self.merge(server, log, batch, false).await?;
            held.note_ahead(&outcome.ahead);
            hints_max = match backlog.settle(hints, &outcome).failed {
                Some(hint) => {
                    held.hold(&hint);
                    1
                }
                None => hints_max.saturating_mul(GROWTH),
            };
        }
        Ok(())
    }

    /// Merges here or at the gateway, and tells the log.
    async fn merge(
        &mut self,
        server: &Arc<Server>,
        log: &dyn HandOff,
        batch: Batch<'_>,
        is_oldest: bool,
    ) -> Result<Outcome, Blocker> {
        // A try out of turn must not use up the time for which a write is retried.
        let mut uncounted = Failures::default();
        let failures = if batch.passed.is_some() { &mut uncounted } else { &mut self.failures };
        let tracker = is_oldest.then_some(&self.tracker);
        let outcome = match server.kv.edge() {
            Some(edge) => self.uplink.merge(server, edge, batch, failures).await?,
            None => merge_batch(server, batch, failures, tracker, None).await,
        };
        let tried = batch.hints.iter().take(outcome.tried);
        self.changes_merged += tried.map(|hint| hint.changes.len()).sum::<usize>();
        if !outcome.drained.is_empty() {
            log.drained(&outcome.drained).await;
        }
        Ok(outcome)
    }

    fn records_repeats(&self) -> bool {
        self.changes_merged < Limit::RecordedChanges.of(RECORDED_CHANGES_MAX)
    }

    fn size(&self, server: &Server, hints_max: usize) -> Size {
        let size = server.kv.edge().map_or(TRANSACTION_SIZE, |_| self.uplink.batch_size());
        Size { hints_max: size.hints_max.min(hints_max), ..size }
    }
}

fn unread(error: impl ToBlocker + std::fmt::Display) -> Blocker {
    tracing::debug!(target: "sql::handoff::drain", %error, "failed to read provisional writes");
    error.to_blocker()
}

fn age(hint: &Hint) -> Duration {
    Duration::from_millis((cluster_micros().cast_unsigned() / 1000).saturating_sub(hint.written_ms))
}
