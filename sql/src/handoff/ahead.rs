//! Merges provisional writes ahead of one that waits for a lock.
//!
//! ```text
//! hint       1         2        3        4        5
//! session    a         b        a        c        b
//! keys       x         y        z        z        y
//!            blocked   ahead    waits    waits    ahead
//! ```
//!
//! A hint passes the earlier ones unless it shares a key or its session with one that stays. Keys include the entries of unique
//! indexes. A hint that a constraint refuses here is not recorded as a conflict: it is tried again, at the latest in its turn.
//!
//! Only the process that took a write knows its session, so after a restart, and on other nodes, the write waits for its turn.

use super::Progress;
use super::drain::{
    BATCH_HINTS_MAX, INTERVAL, Order, Origin, batch_len, has_predecessors, origin, read_progress,
};
use super::failures::Failures;
use crate::error::SqlResult;
use crate::jobs::store;
use crate::server::Server;
use core_domain::planted::{PlantedBug, is_planted};
use core_domain::services::Tracker;
use core_domain::token::Dot;
use core_domain::{Feature, HandOff, Hint, Key, ReadAt, StatementMode};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

/// A node's progress has at most about so many gaps, because each merge writes it whole.
const GAPS_MAX: usize = 4096;
/// A hint that has failed is tried again after so many times as long as that took, and after a second at the least.
const RETRY_FACTOR: u32 = 10;
const RETRY_PAUSE_MIN: Duration = Duration::from_secs(1);

/// The process id of the session of each unmerged hint that may be merged ahead.
#[derive(Default)]
pub(crate) struct Writers(Mutex<BTreeMap<Dot, i32>>);

impl Writers {
    pub fn note(&self, dot: Dot, pid: i32) {
        self.0.lock().insert(dot, pid);
    }

    fn forget_merged(&self, log: &dyn HandOff) {
        // Locked first: a hint is pending before it is noted.
        let mut writers = self.0.lock();
        if !writers.is_empty() {
            let pending: BTreeSet<Dot> = log.pending().iter().map(|hint| hint.dot).collect();
            writers.retain(|dot, _| pending.contains(dot));
        }
    }
}

/// The last hint whose merge in turn has timed out at a lock.
#[derive(Clone, Default)]
pub(super) struct Blocked(Arc<Mutex<Option<Dot>>>);

impl Blocked {
    pub fn set(&self, dot: Dot) {
        *self.0.lock() = Some(dot);
    }

    pub fn among(&self, due: &[Arc<Hint>]) -> Option<Dot> {
        self.0.lock().filter(|dot| due.iter().any(|hint| hint.dot == *dot))
    }
}

pub(super) async fn run(server: Weak<Server>, blocked: Blocked, tracker: Tracker) {
    let mut merger = Merger { failed: BTreeMap::new(), tracker };
    loop {
        tokio::time::sleep(INTERVAL).await;
        let Some(server) = server.upgrade() else { return };
        let Some(log) = server.kv.hand_off() else { return };
        server.hint_writers.forget_merged(&*log);
        let is_allowed = server.config.cluster_view.cluster_version().allows(Feature::MergesAhead)
            && !is_planted(PlantedBug::BlockedMergeStopsAll);
        if is_allowed && let Err(error) = merger.round(&server, &*log, &blocked).await {
            tracing::debug!(%error, "failed to merge provisional writes ahead");
        }
        // The merge in turn reports the hints that stay.
        merger.tracker.finish();
    }
}

struct Merger {
    /// When each hint that has failed here may be tried again.
    failed: BTreeMap<Dot, Instant>,
    tracker: Tracker,
}

impl Merger {
    /// Goes on to the first hint that fails.
    async fn round(
        &mut self,
        server: &Arc<Server>,
        log: &dyn HandOff,
        blocked: &Blocked,
    ) -> SqlResult<()> {
        let due = log.due();
        let Some(blocked) = blocked.among(&due) else {
            self.failed.clear();
            return Ok(());
        };
        self.tracker.begin_step();
        let progress = catch_up(server, log, &due).await?;
        let dots: BTreeSet<Dot> = due.iter().map(|hint| hint.dot).collect();
        self.failed.retain(|dot, _| dots.contains(dot));
        let stays = |dot| dot == blocked || self.failed.contains_key(&dot);
        let free = independent(&due, progress.clone(), &server.hint_writers.0.lock(), stays);
        self.merge(server, log, &free).await?;

        // One retry in a round, so that many blocked hints do not delay the new ones.
        let ready = self.failed.iter().filter(|(_, at)| **at <= Instant::now());
        let Some(retried) = ready.min_by_key(|(_, at)| **at).map(|(dot, _)| *dot) else {
            return Ok(());
        };
        self.failed.remove(&retried);
        let stays = |dot| dot == blocked || self.failed.contains_key(&dot);
        let mut freed = independent(&due, progress, &server.hint_writers.0.lock(), stays);
        let merged: BTreeSet<Dot> = free.iter().map(|hint| hint.dot).collect();
        freed.retain(|hint| !merged.contains(&hint.dot));
        self.merge(server, log, &freed).await
    }

    /// Stops at a failure, because the rest may depend on that hint.
    async fn merge(
        &mut self,
        server: &Arc<Server>,
        log: &dyn HandOff,
        mut hints: &[Arc<Hint>],
    ) -> SqlResult<()> {
        let mut hints_max = 1;
        while !hints.is_empty() && !server.is_shutting_down() {
            let (now, later) = hints.split_at(batch_len(hints, hints_max));
            let (batch, began) = (Vec::from_iter(now), Instant::now());
            self.tracker.begin_step();
            match server.drain(&batch, Order::Ahead, &mut Failures::default(), &self.tracker).await
            {
                Ok(merged) => {
                    log.merged_ahead(merged).await;
                    (hints, hints_max) = (later, (2 * hints_max).min(BATCH_HINTS_MAX));
                }
                Err(_) if batch.len() > 1 => hints_max = 1,
                Err(error) => {
                    let pause = (began.elapsed() * RETRY_FACTOR).max(RETRY_PAUSE_MIN);
                    self.failed.insert(batch[0].dot, Instant::now() + pause);
                    return Err(error);
                }
            }
        }
        Ok(())
    }
}

/// Reads the stored progress, and tells the log of merges that it has missed, or forgotten in a restart.
async fn catch_up(
    server: &Server,
    log: &dyn HandOff,
    due: &[Arc<Hint>],
) -> SqlResult<BTreeMap<Origin, Progress>> {
    let txn = store::begin_reading(&*server.kv).await?;
    let at = txn.begin_statement(StatementMode::Strong).await?;
    let (mut progress, mut missed) = (BTreeMap::new(), BTreeMap::new());
    for hint in due {
        read_progress(&*txn, hint, ReadAt::Snapshot, &mut progress).await?;
        let done = &progress[&origin(hint)];
        if done.contains(hint.dot.counter) {
            missed.entry(origin(hint)).or_insert_with(|| done.report(hint.dot, at));
        }
    }
    if !missed.is_empty() {
        log.merged_ahead(missed.into_values().collect()).await;
    }
    Ok(progress)
}

/// Those of `due` that depend on no hint which stays. `known` begins as the stored progress.
fn independent(
    due: &[Arc<Hint>],
    mut known: BTreeMap<Origin, Progress>,
    writers: &BTreeMap<Dot, i32>,
    stays: impl Fn(Dot) -> bool,
) -> Vec<Arc<Hint>> {
    let (mut keys, mut sessions) = (HashSet::<&Key>::new(), HashSet::<i32>::new());
    let mut free = Vec::new();
    let mut merged = known.clone();
    for hint in due {
        let (done, session) = (merged.entry(origin(hint)).or_default(), writers.get(&hint.dot));
        if done.contains(hint.dot.counter) {
            continue;
        }
        // A predecessor of which this node has no copy may have any key.
        if has_predecessors(hint, &known)
            && !stays(hint.dot)
            && done.ahead.runs().len() < GAPS_MAX
            && session.is_some_and(|pid| !sessions.contains(pid))
            && !hint.changes.iter().any(|change| keys.contains(&change.key))
        {
            done.insert(hint.dot.counter);
            free.push(hint.clone());
        } else {
            keys.extend(hint.changes.iter().map(|change| &change.key));
            sessions.extend(session.copied());
        }
        known.entry(origin(hint)).or_default().insert(hint.dot.counter);
    }
    free
}

#[cfg(test)]
mod tests {
    use super::*;
    use core_domain::{HintChange, NodeId};

    #[test]
    fn a_hint_stays_behind_its_keys_its_session_and_a_missing_copy() {
        let dot = |counter| Dot { node: NodeId(1), incarnation: 1, counter };
        let all = [(1, 1, "x"), (2, 2, "y"), (3, 1, "z"), (4, 3, "z"), (5, 2, "y"), (7, 4, "w")];
        let due = all.map(|(counter, _, key)| {
            let changes = vec![HintChange { key: Key::system(key), value: None, seen: None }];
            Arc::new(Hint { dot: dot(counter), written_ms: counter, after: Vec::new(), changes })
        });
        let writers = BTreeMap::from(all.map(|(counter, pid, _)| (dot(counter), pid)));
        let free = independent(&due, BTreeMap::new(), &writers, |own| own == dot(1));
        assert_eq!(Vec::from_iter(free.iter().map(|hint| hint.dot.counter)), [2, 5]);
    }

    #[test]
    fn progress_without_gaps_is_stored_as_in_format_8() {
        let mut progress = Progress::default();
        for (inserted, counter) in [(5, 0), (2, 0), (3, 0), (7, 0), (6, 0), (1, 3), (4, 7)] {
            assert!(!progress.contains(inserted));
            progress.insert(inserted);
            assert!(progress.contains(inserted) && progress.counter == counter, "{progress:?}");
            assert_eq!(Progress::decode(Some(&progress.encode())).unwrap(), progress);
        }
        assert_eq!(progress.encode()[..], [1, 7]);
    }
}
