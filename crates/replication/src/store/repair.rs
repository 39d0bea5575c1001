//! Replaces the replicas of this node that are damaged, or differ from their majority.
//!
//! ```text
//! a damaged table file below level 0   ─▶ the replicas that it has keys of   ─▶ the file is dropped
//! any other damaged table file         ─▶ all replicas of this node          ─▶ the database is replaced
//! a damaged log, another checksum      ─▶ that replica
//! ```
//!
//! Such a replica serves no follower reads, and the layer above transfers its leadership. It is then emptied under its old id,
//! and rebuilt like one that has lost writes (`rebuild.rs`): the leader sends a snapshot. The node serves its clients throughout.
//!
//! Nothing is deleted until every other voter of every such range has said that it is intact, and one of them that it is
//! undamaged. A node announces its intention before it asks, and yields to any other that has announced one. So two nodes never
//! empty replicas of one range together. For a non-voter, which no quorum needs, one sound voter is enough.

use crate::descriptor::{RangeDescriptor, SYSTEM_RANGE};
use crate::error::{ReplicationError, Result, storage_error};
use crate::log::format::{self, Tag};
use crate::log::group::{mark_for_rebuild, read_record};
use crate::machine::Meta;
use crate::network::message::{Envelope, Message, Reply, Soundness};
use crate::replica::Leadership;
use crate::snapshot;
use crate::store::Store;
use core_domain::blocking::spawn_blocking;
use core_domain::probes::CodeProbe;
use core_domain::services::{Blocker, Service, ToBlocker, Tracker};
use core_domain::{NodeId, RangeId, ReplicaId, Span};
use futures::future::join_all;
use futures::{StreamExt, stream};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;
use storage::{Cf, DamagedFile, Engine, WriteBatch, keyspace};
use tokio::time::Instant;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// After it, replicas that still lead are stopped, and the others hold an election.
const HAND_OVER_TIMEOUT: Duration = Duration::from_secs(5);
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);
const RANGE_ID_GAP_MAX: u64 = 5000;
const ASKED_AT_ONCE: usize = 64;
/// A compaction that has failed on a file keeps it for a second more.
const DROP_TIMEOUT: Duration = Duration::from_secs(3);
const DROP_INTERVAL: Duration = Duration::from_millis(100);

/// For metrics and health.
#[derive(Clone, Debug, Default)]
pub struct RepairStatus {
    /// Replicas that were emptied since the start, to be rebuilt.
    pub replaced: u64,
    /// Why the damage on this node cannot be repaired now.
    pub obstacle: Option<String>,
}

#[derive(Default)]
pub(crate) struct Repairs {
    intends: AtomicBool,
    replaced: AtomicU64,
    obstacle: Mutex<Option<String>>,
    /// Files that could not be dropped alone.
    stuck: Mutex<BTreeSet<String>>,
    reports: Mutex<Vec<(Option<RangeId>, String)>>,
}

impl Store {
    /// From now on damaged replicas are replaced.
    pub fn start_repairs(self: &Arc<Self>) {
        Service::Repairs.spawn(|tracker| run(Arc::downgrade(self), tracker));
    }

    pub fn repair_status(&self) -> RepairStatus {
        RepairStatus {
            replaced: self.repairs.replaced.load(Ordering::Relaxed),
            obstacle: self.repairs.obstacle.lock().clone(),
        }
    }

    /// What was found and done since the last call, for the cluster's events.
    pub fn take_repair_reports(&self) -> Vec<(Option<RangeId>, String)> {
        std::mem::take(&mut self.repairs.reports.lock())
    }

    /// Logs `what` as an error, and keeps it for the cluster's events.
    pub fn report_repair(&self, range: Option<RangeId>, what: String) {
        tracing::error!(range = range.map(|range| range.0), "{what}");
        self.repairs.reports.lock().push((range, what));
    }

    /// Answers [`Message::Soundness`].
    pub(crate) fn soundness(&self, range: RangeId) -> Reply {
        let Some(replica) = self.group(range) else { return Reply::Absent };
        let is_intact = !self.repairs.intends.load(Ordering::SeqCst)
            && !replica.is_rebuilding()
            && !replica.is_stopped();
        let descriptor = (*replica.descriptor()).clone();
        Reply::Soundness(Box::new(Soundness {
            replica: replica.id(),
            descriptor,
            is_intact,
            is_damaged: replica.is_unsound(),
        }))
    }

    /// The ranges whose replicas here go with `files`.
    fn ranges_in(&self, files: &[DamagedFile]) -> BTreeSet<RangeId> {
        let is_in_file = |span: &Span| {
            let (lower, upper) = keyspace::span_bounds(span);
            files.iter().any(|file| match &file.keys {
                Some((_, first, last)) => {
                    lower <= *last && upper.as_ref().is_none_or(|upper| first < upper)
                }
                None => true,
            })
        };
        self.around
            .spans
            .lock()
            .iter()
            .filter(|(_, span)| is_in_file(span))
            .map(|(range, _)| *range)
            .collect()
    }

    /// One round. `since` is when damage was first seen.
    async fn repair(self: &Arc<Self>, since: &mut Option<Instant>) -> Result<()> {
        let mut files = self.engine().damage().map_err(storage_error)?;
        files
            .iter_mut()
            .filter(|file| self.repairs.stuck.lock().contains(&file.name))
            .for_each(|file| file.keys = None);
        let mut ranges = self.ranges_in(&files);
        ranges.extend(self.damaged().into_keys());
        ranges.extend(
            self.groups()
                .iter()
                .filter(|replica| replica.has_diverged())
                .map(|replica| replica.range()),
        );
        if files.is_empty() && ranges.is_empty() {
            *since = None;
            return Ok(());
        }
        if since.is_none() {
            files.iter().for_each(|file| {
                self.report_repair(None, format!("found a damaged table file: {}", file.reason))
            });
        }
        let may_wait = since.get_or_insert_with(Instant::now).elapsed() < HAND_OVER_TIMEOUT;
        let leads = |range: &RangeId| {
            self.group(*range).is_some_and(|own| {
                own.leadership() != Leadership::Follower && own.descriptor().awaited().count() > 1
            })
        };
        if may_wait && ranges.iter().any(leads) {
            return Ok(());
        }
        self.repairs.intends.store(true, Ordering::SeqCst);
        // The damage may hide which ranges are here, and a node that is alone must never pass for one without replicas.
        let system = files.iter().any(|file| file.keys.is_none()).then_some(SYSTEM_RANGE);
        let asked: Vec<_> =
            ranges.iter().copied().chain(system).map(|range| self.may_empty(range)).collect();
        let answers: Vec<Result<()>> =
            stream::iter(asked).buffer_unordered(ASKED_AT_ONCE).collect().await;
        let replaced = match answers.into_iter().collect() {
            Ok(()) => self.replace(&files, ranges).await,
            refused => refused,
        };
        self.repairs.intends.store(false, Ordering::SeqCst);
        replaced.inspect(|()| *since = None)
    }

    async fn may_empty(&self, range: RangeId) -> Result<()> {
        // One that waits for its snapshot has nothing to lose, and keeps its mark.
        if self.group(range).is_some_and(|own| own.descriptor().span.is_empty()) {
            return Ok(());
        }
        let mut places = self.peers().known_places();
        places.retain(|place| place.node != self.node());
        let asked = places.iter().map(|place| async move {
            let envelope =
                Envelope { node: place.node, range, to: ReplicaId(0), message: Message::Soundness };
            match self.peers().send_batched(&place.address, &envelope, true, ANSWER_TIMEOUT).await {
                Ok(Reply::Soundness(answer)) => Some(*answer),
                Ok(_) | Err(_) => None,
            }
        });
        let answers: Vec<Soundness> = join_all(asked).await.into_iter().flatten().collect();
        let is_source = |answer: &Soundness| {
            let is_voter = answer.descriptor.voters().any(|place| place.replica == answer.replica);
            is_voter && answer.is_intact && !answer.is_damaged
        };
        if self.has_nonvoter(range) && answers.iter().any(is_source) {
            return Ok(());
        }
        let own = self.group(range).map(|replica| replica.descriptor());
        obstacle(self.node(), own.as_deref(), &answers)
            .map_or(Ok(()), |reason| Err(ReplicationError::Refused(format!("{range} {reason}"))))
    }

    /// Empties the replicas, removes the files, and starts the replicas again.
    async fn replace(
        self: &Arc<Self>,
        files: &[DamagedFile],
        approved: BTreeSet<RangeId>,
    ) -> Result<()> {
        let _changing = self.changing.lock().await;
        // As a rule they have missed a merge, which is no fault of the disk.
        let is_routine = files.is_empty() && approved.iter().all(|range| self.has_nonvoter(*range));
        let (mut ids, mut deletions) = (BTreeMap::new(), WriteBatch::new());
        // A split may add a range until its parent is stopped. It has the replicas of that parent.
        let mut ranges = approved;
        while let Some(range) = ranges.iter().copied().find(|range| !ids.contains_key(range)) {
            ids.insert(range, self.stop_for_replacement(range, &mut deletions).await);
            ranges.extend(self.ranges_in(files));
        }
        self.writer()
            .barrier()
            .await
            .map_err(|error| ReplicationError::Storage(error.to_string()))?;
        // After that note the node ignores news of lost writes, which its voters must still hear.
        let mut records = if is_routine { WriteBatch::new() } else { self.note_replacement() };
        for (range, id) in &ids {
            id.iter().for_each(|id| {
                records.put(
                    Cf::Raft,
                    format::key(*range, Tag::Meta),
                    format::seal(&Meta { replica: *id }),
                )
            });
            mark_for_rebuild(&mut records, *range);
        }
        let is_whole = files.iter().any(|file| file.keys.is_none());
        if is_whole {
            snapshot::delete_span(&mut deletions, &Span::all());
            snapshot::sweep_staging(&**self.engine())?;
        }
        deletions.append(records.clone());
        self.engine().write(deletions, true).map_err(storage_error)?;
        for range in ids.keys() {
            self.forget_replica(*range);
        }
        let removed = if is_whole {
            self.replace_database(records).await
        } else {
            self.drop_files(files).await
        };
        // Without its id a replica is created again by its leader.
        for (range, id) in ids.iter().filter_map(|(range, id)| Some((*range, (*id)?))) {
            if let Err(error) = self.start_replica(range, id, true).await {
                self.set_damaged(range, error);
            }
        }
        if is_routine {
            tracing::info!(count = ids.len(), "emptied non-voters, to fill them from snapshots");
            return removed;
        }
        CodeProbe::DamagedReplicaEmptied.reach();
        self.repairs.replaced.fetch_add(ids.len() as u64, Ordering::Relaxed);
        let range = ids.keys().next().copied().filter(|_| ids.len() == 1);
        self.report_repair(
            range,
            format!(
                "emptied damaged replicas, to rebuild them from the other nodes: {}",
                ids.len()
            ),
        );
        removed
    }

    /// Adds the deletion of the replica's data and log to `deletions`. Returns its id, unless that is unreadable.
    async fn stop_for_replacement(
        &self,
        range: RangeId,
        deletions: &mut WriteBatch,
    ) -> Option<ReplicaId> {
        let running = self.take_group(range);
        if let Some(replica) = &running {
            replica.stop().await;
        }
        if !self.around.registry.lock().begin_deletion(range) {
            return None;
        }
        let engine = &**self.engine();
        let descriptor = match &running {
            Some(replica) => Some((*replica.descriptor()).clone()),
            None => read_record::<RangeDescriptor>(engine, range, Tag::Descriptor).ok().flatten(),
        };
        if let Some(descriptor) = descriptor.filter(|descriptor| !descriptor.span.is_empty()) {
            snapshot::delete_span(deletions, &descriptor.span);
        }
        deletions.delete_range(
            Cf::Raft,
            format::range_start(range),
            format::range_start(RangeId(range.0 + 1)),
        );
        let stored = || {
            read_record::<Meta>(engine, range, Tag::Meta).ok().flatten().map(|meta| meta.replica)
        };
        running.map(|replica| replica.id()).or_else(stored)
    }

    async fn replace_database(&self, records: WriteBatch) -> Result<()> {
        let engine = self.engine().clone();
        let replaced = spawn_blocking(move || engine.replace(&records)).await;
        replaced
            .map_err(|error| ReplicationError::Storage(error.to_string()))?
            .map_err(storage_error)?;
        self.repairs.stuck.lock().clear();
        Ok(())
    }

    async fn drop_files(&self, files: &[DamagedFile]) -> Result<()> {
        let (engine, began) = (self.engine(), Instant::now());
        for (file, (cf, first, last)) in
            files.iter().filter_map(|file| Some((file, file.keys.as_ref()?)))
        {
            loop {
                engine.drop_files(*cf, first, last).map_err(storage_error)?;
                if !engine
                    .damage()
                    .map_err(storage_error)?
                    .iter()
                    .any(|left| left.name == file.name)
                {
                    break;
                }
                if began.elapsed() > DROP_TIMEOUT {
                    self.repairs.stuck.lock().insert(file.name.clone());
                    break;
                }
                tokio::time::sleep(DROP_INTERVAL).await;
            }
        }
        Ok(())
    }
}

/// The ranges whose records can still be read by key, when a damaged block stops every cursor. Leaders create the others again
/// once the database is replaced.
pub(super) fn probe_ranges(engine: &dyn Engine) -> Vec<RangeId> {
    let mut found: Vec<RangeId> = Vec::new();
    for range in (1..).map(RangeId) {
        if range.0 > found.last().map_or(0, |last| last.0) + RANGE_ID_GAP_MAX {
            break;
        }
        found.extend(
            matches!(read_record::<Meta>(engine, range, Tag::Meta), Ok(Some(_))).then_some(range),
        );
    }
    found
}

/// Why the replica on `node` must not be emptied, given the `answers` of the other nodes.
fn obstacle(
    node: NodeId,
    own: Option<&RangeDescriptor>,
    answers: &[Soundness],
) -> Option<&'static str> {
    let newest = answers
        .iter()
        .map(|answer| &answer.descriptor)
        // Replicas that were removed may not know it yet.
        .chain(own)
        .max_by_key(|descriptor| descriptor.generation);
    let others =
        newest.into_iter().flat_map(RangeDescriptor::voters).filter(|place| place.node != node);
    let others: Vec<Option<&Soundness>> =
        others.map(|place| answers.iter().find(|answer| answer.replica == place.replica)).collect();
    if others.len() < 2 {
        Some("has too few replicas on other nodes that answer")
    } else if !others.iter().all(|answer| answer.is_some_and(|answer| answer.is_intact)) {
        Some("has another replica that is down or is being rebuilt")
    } else if others.iter().flatten().all(|answer| answer.is_damaged) {
        Some("has no replica on an undamaged node")
    } else {
        None
    }
}

async fn run(store: Weak<Store>, tracker: Tracker) {
    let mut since = None;
    loop {
        // At random, so that two nodes do not keep yielding to each other.
        tokio::time::sleep(CHECK_INTERVAL.mul_f64(core_domain::random_range(0.5..1.5))).await;
        let Some(store) = store.upgrade() else { return };
        tracker.begin_long_step();
        let failure = store.repair(&mut since).await.err();
        tracker.end_attempt(failure.as_ref().map(|error| match error {
            // Too few other replicas are intact.
            ReplicationError::Refused(_) => Blocker::UnavailableRange,
            error => error.to_blocker(),
        }));
        let obstacle = failure.map(|error| match error {
            ReplicationError::Refused(reason) => reason,
            error => error.to_string(),
        });
        let before = std::mem::replace(&mut *store.repairs.obstacle.lock(), obstacle.clone());
        if let (None, Some(obstacle)) = (before, obstacle) {
            store.report_repair(None, format!("cannot repair its damage now: {obstacle}"));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replica_is_emptied_only_while_both_others_are_intact_and_one_is_undamaged() {
        let founders = [1, 2, 3].map(|node| (NodeId(node), String::new()));
        let descriptor = RangeDescriptor::founding(RangeId(1), Span::all(), &founders);
        let may_empty = |others: &[(bool, bool)]| {
            let answer = |(&(is_intact, is_damaged), id)| Soundness {
                replica: ReplicaId(id),
                descriptor: descriptor.clone(),
                is_intact,
                is_damaged,
            };
            obstacle(NodeId(1), None, &others.iter().zip(2..).map(answer).collect::<Vec<_>>())
                .is_none()
        };
        assert!(may_empty(&[(true, false), (true, false)]));
        assert!(may_empty(&[(true, true), (true, false)]));
        assert!(!may_empty(&[(true, true), (true, true)]));
        assert!(!may_empty(&[(false, false), (true, false)]));
        assert!(!may_empty(&[(true, false)]));
        assert!(!may_empty(&[]));
    }

    #[test]
    fn removed_replicas_do_not_vouch_for_the_only_one() {
        let founders = [1, 2, 3].map(|node| (NodeId(node), String::new()));
        let before = RangeDescriptor::founding(RangeId(1), Span::all(), &founders);
        let mut now = RangeDescriptor::founding(RangeId(1), Span::all(), &founders[..1]);
        now.generation.0 += 1;
        let answers = [2, 3].map(|id| Soundness {
            replica: ReplicaId(id),
            descriptor: before.clone(),
            is_intact: true,
            is_damaged: false,
        });
        assert!(obstacle(NodeId(1), Some(&before), &answers).is_none());
        assert!(obstacle(NodeId(1), Some(&now), &answers).is_some());
    }
}
