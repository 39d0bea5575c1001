//! Applying a range's log to the engine.
//!
//! Entries are gathered into one unsynced batch that also carries the applied log id, so state
//! and position survive a crash together. The batch is written only after the log entries that it
//! applies are (protocol.md, rule 13). What an entry does depends on nothing but the entry and the
//! applied state.

pub mod checksum;
pub mod facts;
mod garbage_notes;
#[cfg(test)]
mod golden;
mod ingestion;
mod merge;
mod proposed;
pub mod registry;
mod spans;
#[cfg(test)]
mod suite;

use crate::boundary::{Boundary, Freeze};
use crate::command::{Applied, Body, ChecksumRequest, Command, EngineOp};
use crate::descriptor::{RangeDescriptor, ReplicaPlace, ReplicaRole};
use crate::error::{ReplicationError, Result, storage_error};
use crate::log::format::{self, Tag};
use crate::log::group::{GroupLog, is_marked_for_rebuild, mark_for_rebuild, read_record};
use crate::observer::Observer;
use crate::raft_types::{
    Entry, LogId, Membership, SnapshotMeta, StoredMembership, TypeConfig, Vote,
};
use crate::records::RangeRecords;
use crate::snapshot::{self, LiveSnapshot, SnapshotData, StagedSnapshot};
use bytes::Bytes;
use checksum::Checksums;
use core_domain::blocking::spawn_blocking;
use core_domain::planted::{PlantedBug, is_planted};
use core_domain::probes::CodeProbe;
use core_domain::{Generation, Key, LogSequenceNumber, NodeId, RangeId, ReplicaId, Span};
use futures::{FutureExt, Stream, StreamExt};
use garbage_notes::GarbageNotes;
use merge::MergeStep;
use openraft::storage::{
    ApplyResponder, EntryResponder, RaftSnapshotBuilder, RaftStateMachine, Snapshot,
};
use openraft::{EntryPayload, LogIdOptionExt, OptionalSend};
use parking_lot::{Mutex, RwLock};
use registry::{Registry, Slot};
use serde::{Deserialize, Serialize};
use spans::SpanMap;
use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use storage::{Cf, Engine, Marks, WriteBatch, gc};
use tokio::sync::mpsc::UnboundedSender;

/// Numbers of [`MachineState::contents`]: none comes twice in a process.
static CONTENTS: AtomicU64 = AtomicU64::new(1);

/// Entries applied by one batch at most.
const APPLY_ENTRIES_MAX: usize = 512;

/// The spans that replicas on this node hold, so that none is installed over another.
pub type Spans = Mutex<SpanMap>;

/// What apply asks of the store, to be done after it.
pub enum HostEvent {
    /// The right half was written and can be started. `elect`: this replica leads first.
    Split { right: RangeId, elect: bool },
    /// A membership without this replica was applied.
    Removed { range: RangeId, replica: ReplicaId },
    /// Another replica has taken over the data of this range, which was merged away.
    Merged { range: RangeId },
    /// The replica cannot apply its log, and must be replaced.
    Damaged { range: RangeId, error: ReplicationError },
}

/// Which replica of a range lives here.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Meta {
    pub replica: ReplicaId,
}

/// openraft's state machine: a handle.
#[derive(Clone)]
pub struct Machine(Arc<MachineState>);

pub struct MachineState {
    range: RangeId,
    replica: ReplicaId,
    engine: Arc<dyn Engine>,
    log: Arc<GroupLog>,
    observer: Arc<dyn Observer>,
    records: &'static dyn RangeRecords,
    spans: Arc<Spans>,
    registry: Arc<Registry>,
    host: UnboundedSender<HostEvent>,
    state: RwLock<State>,
    /// Set when another machine takes over this range's state, or it is deleted: nothing more may
    /// be written. Held for reading during each write.
    retired: RwLock<bool>,
    /// Changes when a snapshot replaces the data; zero while it does, and once retired.
    contents: AtomicU64,
    checksums: Checksums,
    proposed: proposed::Proposed,
    /// It has met a merge whose right range is not on this node.
    needs_snapshot: AtomicBool,
}

#[derive(Clone)]
struct State {
    applied: Option<LogId>,
    membership: Arc<StoredMembership>,
    descriptor: Arc<RangeDescriptor>,
    freeze: Option<Arc<Freeze>>,
}

/// What surrounds a replica on its node.
#[derive(Clone)]
pub struct Surroundings {
    pub node: NodeId,
    pub engine: Arc<dyn Engine>,
    pub observer: Arc<dyn Observer>,
    pub spans: Arc<Spans>,
    pub registry: Arc<Registry>,
    pub host: UnboundedSender<HostEvent>,
}

impl Machine {
    /// Reads the applied state; finishes an interrupted snapshot first.
    pub fn open(around: Surroundings, replica: ReplicaId, log: Arc<GroupLog>) -> Result<Self> {
        let range = log.range();
        let engine = around.engine;
        let mut slots = around.registry.lock();
        if slots.is_merged(range) {
            return Err(ReplicationError::NoReplica { range });
        }
        snapshot::finish_interrupted(&*engine, range)?;
        let descriptor: RangeDescriptor =
            read_record(&*engine, range, Tag::Descriptor)?.unwrap_or_else(|| unborn(range));
        let membership: Option<StoredMembership> = read_record(&*engine, range, Tag::Membership)?;
        let state = State {
            applied: read_record(&*engine, range, Tag::Applied)?,
            membership: Arc::new(membership.unwrap_or_default()),
            freeze: freeze_of(&*engine, &descriptor)?,
            descriptor: Arc::new(descriptor),
        };
        let records = around.observer.records();
        note_committed(&*engine, records, &state.descriptor)?;
        around.spans.lock().insert(range, state.descriptor.span.clone());
        let machine = Arc::new(MachineState {
            range,
            replica,
            engine,
            log,
            observer: around.observer,
            records,
            spans: around.spans,
            registry: around.registry.clone(),
            host: around.host,
            state: RwLock::new(state),
            retired: RwLock::new(false),
            contents: AtomicU64::new(CONTENTS.fetch_add(1, Ordering::Relaxed)),
            checksums: Checksums::default(),
            proposed: proposed::Proposed::default(),
            needs_snapshot: AtomicBool::new(false),
        });
        slots.set(range, Slot::Open(Arc::downgrade(&machine)));
        Ok(Self(machine))
    }

    /// The state as it is now, with the log position that it is at.
    fn pin(
        &self,
    ) -> io::Result<Option<openraft::type_config::alias::SnapshotOf<TypeConfig, SnapshotData>>>
    {
        let taken = LiveSnapshot::take(&self.0.engine, self.0.range).map_err(io_error)?;
        Ok(taken
            .map(|(meta, live)| Snapshot { meta, snapshot: SnapshotData::Live(Arc::new(live)) }))
    }

    /// Applies what the log has, if no other node has a replica: up to where that changes, everything is committed.
    pub async fn apply_alone(&self) -> Result<()> {
        let machine = &self.0;
        let descriptor = self.descriptor();
        if !descriptor.replicas.iter().map(|place| place.replica).eq([machine.replica]) {
            return Ok(());
        }
        loop {
            let entries = machine.log.read_from(self.applied().next_index())?;
            let count = entries.len();
            let is_settled = |entry: &Entry| !matches!(entry.payload, EntryPayload::Membership(_));
            let settled = entries.into_iter().take_while(is_settled).map(|entry| (entry, None));
            let settled: Vec<EntryResponder<TypeConfig>> = settled.collect();
            let is_all = settled.len() == count;
            machine.apply_chunk(settled).await?;
            if count == 0 || !is_all {
                return Ok(());
            }
        }
    }

    /// Writes effects that are in no log entry (`replica/unlogged.rs`), without a sync.
    pub(crate) fn write_unlogged(&self, ops: Vec<EngineOp>) -> Result<()> {
        let machine = &self.0;
        let report = facts::UNLOGGED_WRITES.observer().map(|report| (report, ops.clone()));
        let (mut batch, mut notes) = (WriteBatch::new(), GarbageNotes::default());
        notes.add(&ops, machine.records);
        batch.reserve(ops.len());
        ops.into_iter().for_each(|op| op.stage(&mut batch));
        machine.write(batch, false)?;
        notes.tell(machine.engine.garbage());
        if let Some((report, ops)) = report {
            report(facts::UnloggedWrite { descriptor: self.descriptor(), ops });
        }
        Ok(())
    }

    /// After this returns, nothing is written through this machine.
    pub fn retire(&self) {
        let mut retired = self.0.retired.write();
        *retired = true;
        self.0.contents.store(0, Ordering::SeqCst);
        self.0.checksums.stop();
    }

    pub(crate) fn checksums(&self) -> &Checksums {
        &self.0.checksums
    }

    /// See [`crate::Replica::contents`].
    pub fn contents(&self) -> Option<u64> {
        Some(self.0.contents.load(Ordering::SeqCst)).filter(|contents| *contents != 0)
    }

    pub fn descriptor(&self) -> Arc<RangeDescriptor> {
        self.0.state.read().descriptor.clone()
    }

    pub fn applied(&self) -> Option<LogId> {
        self.0.state.read().applied
    }

    pub fn freeze(&self) -> Option<Arc<Freeze>> {
        self.0.state.read().freeze.clone()
    }

    /// Whether it has stopped at an entry that it cannot apply.
    pub fn needs_snapshot(&self) -> bool {
        self.0.needs_snapshot.load(Ordering::Acquire)
    }
}

fn freeze_of(engine: &dyn Engine, descriptor: &RangeDescriptor) -> Result<Option<Arc<Freeze>>> {
    if descriptor.span.is_empty() {
        return Ok(None);
    }
    Ok(Boundary::read(engine, &descriptor.span.start)?.freeze.map(Arc::new))
}

/// Garbage collection must know since when the versions of large transactions are seen.
fn note_committed(
    engine: &dyn Engine,
    records: &dyn RangeRecords,
    descriptor: &RangeDescriptor,
) -> Result<()> {
    if descriptor.span.is_empty() {
        return Ok(());
    }
    let known = records.committed(engine, &descriptor.span.start);
    let known = known.map_err(|error| ReplicationError::Damaged(error.to_string()))?;
    known.into_iter().for_each(|(txn, at)| engine.garbage().note_committed(txn, at));
    Ok(())
}

/// A replica that was created to receive a snapshot: it covers nothing yet.
fn unborn(range: RangeId) -> RangeDescriptor {
    RangeDescriptor {
        range,
        span: Span::new(Key::MIN.next(), Key::MIN.next()), // contains no key
        generation: Generation(0),
        replicas: Vec::new(),
        next_replica: ReplicaId(0),
    }
}

fn reads_state(entry: &Entry) -> bool {
    matches!(&entry.payload, EntryPayload::Normal(proposal) if Command::reads_state(&proposal.0))
}

/// One batch in the making.
struct Staged {
    /// Uncommitted versions that are stored before `batch`.
    ingested: Option<Box<storage::HiddenPart>>,
    batch: WriteBatch,
    /// The last word on each key's intents: most are gone again, or replaced, within the batch.
    intents: BTreeMap<Bytes, EngineOp>,
    state: State,
    descriptor_changed: bool,
    membership_changed: bool,
    answers: Vec<(ApplyResponder<TypeConfig>, Applied)>,
    /// Of a split, and who led the left half in which term.
    right: Option<(RangeDescriptor, u64, ReplicaId)>,
    notes: GarbageNotes,
    /// Of the batch's last entry.
    checksum: Option<ChecksumRequest>,
    merge: Option<MergeStep>,
}

impl Staged {
    fn has_writes(&self) -> bool {
        self.ingested.is_some() || !self.batch.is_empty() || !self.intents.is_empty()
    }
}

impl MachineState {
    async fn apply_chunk(self: &Arc<Self>, chunk: Vec<EntryResponder<TypeConfig>>) -> Result<()> {
        let mut staged = self.begin();
        for (entry, responder) in chunk {
            if staged.right.is_some()
                || staged.checksum.is_some()
                || staged.merge.is_some()
                || reads_state(&entry)
                || (ingestion::has_part(&entry) && staged.has_writes())
            {
                // What follows a split is evaluated against its outcome, and a split copies records
                // of what precedes it.
                self.commit(staged).await?;
                staged = self.begin();
            }
            let answer = self.stage_and_report(&mut staged, entry)?;
            staged.answers.extend(responder.map(|responder| (responder, answer)));
        }
        self.commit(staged).await
    }

    fn begin(&self) -> Staged {
        Staged {
            ingested: None,
            batch: WriteBatch::new(),
            intents: BTreeMap::new(),
            state: self.state.read().clone(),
            descriptor_changed: false,
            membership_changed: false,
            answers: Vec::new(),
            right: None,
            notes: GarbageNotes::default(),
            checksum: None,
            merge: None,
        }
    }

    fn stage(&self, staged: &mut Staged, entry: Entry) -> Result<Applied> {
        let id = entry.log_id;
        // A failure at apply recurs on every replica and at every restart. So these messages do not start with the rule, and
        // stop only this range's Raft group, not the process.
        assert!(
            staged.state.applied.is_none_or(|applied| applied.index < id.index),
            "at apply, rule 7: {} applied again after {:?}",
            id,
            staged.state.applied
        );
        assert!(
            staged.right.is_none() && staged.merge.is_none() && staged.checksum.is_none(),
            "at apply, rules 9, 10 and 17: entry {id} of {} follows a split, a merge or a checksum in one batch",
            self.range
        );
        staged.state.applied = Some(id);
        match entry.payload {
            EntryPayload::Blank => Ok(Applied::Ok),
            EntryPayload::Membership(membership) => {
                self.stage_membership(staged, id, membership);
                Ok(Applied::Ok)
            }
            EntryPayload::Normal(proposal) => {
                let command = self.proposed.decode(proposal.0)?;
                self.stage_command(staged, id, command)
            }
        }
    }

    fn stage_membership(&self, staged: &mut Staged, id: LogId, membership: Membership) {
        CodeProbe::JointConfiguration.reach_if(membership.get_joint_config().len() > 1);
        let old = &staged.state.descriptor;
        // Without a descriptor the snapshot that is to come will bring it.
        if old.generation > Generation(0)
            && let Some(descriptor) = with_membership(old, &membership)
        {
            staged.state.descriptor = Arc::new(descriptor);
            staged.descriptor_changed = true;
        }
        staged.state.membership = Arc::new(StoredMembership::new(Some(id), membership));
        staged.membership_changed = true;
    }

    fn stage_command(&self, staged: &mut Staged, id: LogId, command: Command) -> Result<Applied> {
        let current = staged.state.descriptor.generation;
        if command.range != self.range {
            return Err(ReplicationError::Damaged(format!(
                "a command for {} in the log of {}",
                command.range, self.range
            )));
        }
        if current == Generation(0) {
            return Err(ReplicationError::Damaged(format!(
                "{}: entry {id} to apply before any snapshot",
                self.range
            )));
        }
        CodeProbe::StaleGenerationAtApply.reach_if(command.generation != current);
        if command.generation != current && !is_planted(PlantedBug::ApplyIgnoresGeneration) {
            return Ok(Applied::StaleGeneration { current });
        }
        if command.term != 0 && command.term != id.leader_id.term {
            return Ok(Applied::StaleTerm);
        }
        if staged.state.freeze.is_some() && !merge::passes_freeze(&command.body) {
            return Ok(Applied::StaleGeneration { current });
        }
        match command.body {
            Body::Boundary(command) => return self.stage_boundary(staged, id, *command),
            Body::Write { ops } => self.stage_ops(staged, id, ops)?,
            Body::Part { versions, ops } => {
                match !staged.has_writes() && ingestion::is_worth_a_file(&versions) {
                    true => staged.ingested = Some(versions),
                    false => versions.stage(&mut staged.batch),
                }
                self.stage_ops(staged, id, ops)?;
            }
            Body::Split { at, right } => {
                let Some((left, right)) = staged.state.descriptor.split(&at, right) else {
                    return Ok(Applied::StaleGeneration { current });
                };
                staged.state.descriptor = Arc::new(left);
                staged.descriptor_changed = true;
                staged.right = Some((right, id.leader_id.term, id.leader_id.node_id));
            }
            Body::UpdateDescriptor(new) => {
                staged.state.descriptor = Arc::new(with_update(&staged.state.descriptor, &new));
                staged.descriptor_changed = true;
            }
            Body::Noop => {}
            Body::Checksum(request) => staged.checksum = Some(request),
            Body::Erase { span, threshold } => {
                // Before: this node may not have heard that nobody reads below it any more.
                let marks = Marks { threshold, ..Marks::default() };
                gc::raise(&*self.engine, marks).map_err(storage_error)?;
                snapshot::erase_versions(&mut staged.batch, &span);
                staged.notes.erased.push(span);
            }
        }
        Ok(Applied::Ok)
    }

    fn stage_ops(&self, staged: &mut Staged, id: LogId, ops: Vec<EngineOp>) -> Result<()> {
        staged.notes.add(&ops, self.records);
        // And for the applied position.
        staged.batch.reserve(ops.len() + 1);
        for op in ops {
            if !Cf::REPLICATED.contains(&op.cf) {
                return Err(ReplicationError::Damaged(format!(
                    "{}: entry {id} writes to the family {:?}, which is not replicated",
                    self.range, op.cf
                )));
            }
            match op.cf {
                Cf::Lock => drop(staged.intents.insert(op.key.clone(), op)),
                _ => op.stage(&mut staged.batch),
            }
        }
        Ok(())
    }

    async fn commit(self: &Arc<Self>, mut staged: Staged) -> Result<()> {
        let Some(applied) = staged.state.applied else { return Ok(()) };
        staged.intents.into_values().for_each(|op| op.stage(&mut staged.batch));
        let key = |tag| format::key(self.range, tag);
        staged.batch.put(Cf::Raft, key(Tag::Applied), format::seal(&applied));
        if staged.membership_changed {
            let record = format::seal(&*staged.state.membership);
            staged.batch.put(Cf::Raft, key(Tag::Membership), record);
        }
        if staged.descriptor_changed {
            assert_successor(&self.state.read().descriptor, &staged.state.descriptor);
            let record = format::seal(&*staged.state.descriptor);
            staged.batch.put(Cf::Raft, key(Tag::Descriptor), record);
        }
        let mut right_span = None;
        if let Some((right, _, leader)) = &staged.right {
            let left = &staged.state.descriptor.span.start;
            let copied =
                self.records.split(&*self.engine, &mut staged.batch, left, &right.span.start);
            copied.map_err(storage_error)?;
            let membership = &staged.state.membership;
            if self.stage_right(&mut staged.batch, right, *leader, applied, membership)? {
                right_span = Some((right.range, right.span.clone()));
            }
        }
        self.log.wait_written(applied.index).await;
        if let Some(versions) = staged.ingested {
            self.ingest(versions).await?;
        }
        match staged.merge {
            Some(step) => {
                self.write_merge_step(step, staged.batch, &staged.state.descriptor, applied)?
            }
            None => self.write(staged.batch, false)?,
        }
        staged.notes.tell(self.engine.garbage());
        let descriptor = staged.state.descriptor.clone();
        if let Some(request) = staged.checksum {
            self.checksums.start(request, &self.engine, self.records, descriptor.span.clone());
        }
        if staged.descriptor_changed {
            let mut spans = self.spans.lock();
            spans.insert(self.range, descriptor.span.clone());
            // Its replica is yet to be opened; nobody must take it, or what splits off it, for missing.
            if let Some((right, span)) = right_span {
                spans.insert(right, span);
            }
        }
        let right = staged.right.map(|(right, term, leader)| {
            let is_led_here = leader == self.replica;
            self.observer.split(&descriptor, &right, is_led_here.then_some(term));
            HostEvent::Split { right: right.range, elect: is_led_here }
        });
        let membership = &staged.state.membership;
        if staged.membership_changed
            && membership.membership().get_node(&self.replica).is_none()
            && membership.membership().get_joint_config().len() == 1
        {
            self.tell(HostEvent::Removed { range: self.range, replica: self.replica });
        }
        *self.state.write() = staged.state;
        // Not before: the left half answers for the right one's keys until here.
        right.into_iter().for_each(|split| self.tell(split));
        if staged.descriptor_changed {
            self.observer.descriptor_changed(&descriptor);
        }
        for (responder, answer) in staged.answers {
            responder.send(answer);
        }
        Ok(())
    }

    /// Writes the right half's replica, as far as this node has one and none that is newer: whether it did.
    fn stage_right(
        &self,
        batch: &mut WriteBatch,
        right: &RangeDescriptor,
        leader: ReplicaId,
        at: LogId,
        membership: &StoredMembership,
    ) -> Result<bool> {
        let Some(place) = right.replica(self.replica) else { return Ok(false) };
        let key = |tag| format::key(right.range, tag);
        let present: Option<Meta> = read_record(&*self.engine, right.range, Tag::Meta)?;
        let tombstone: Option<ReplicaId> = read_record(&*self.engine, right.range, Tag::Tombstone)?;
        if present.is_some() || tombstone.is_some_and(|smallest| place.replica < smallest) {
            // A later replica of the right range is here (empty until this split is applied), or
            // this one was removed already: the data are not its.
            snapshot::delete_span(batch, &right.span);
            return Ok(false);
        }
        // The term of the vote must not be below the log's, or the first leader panics.
        let vote = Vote::new(at.leader_id.term, leader);
        let meta = Meta { replica: place.replica };
        batch.put(Cf::Raft, key(Tag::Meta), format::seal(&meta));
        batch.put(Cf::Raft, key(Tag::Vote), format::seal(&vote));
        batch.put(Cf::Raft, key(Tag::Purged), format::seal(&at));
        batch.put(Cf::Raft, key(Tag::Applied), format::seal(&at));
        batch.put(Cf::Raft, key(Tag::Membership), format::seal(membership));
        batch.put(Cf::Raft, key(Tag::Descriptor), format::seal(right));
        if is_marked_for_rebuild(&*self.engine, self.range)? {
            // The right half may have been here before, and have voted.
            mark_for_rebuild(batch, right.range);
        }
        Ok(true)
    }

    fn write(&self, batch: WriteBatch, sync: bool) -> Result<()> {
        let retired = self.retired.read();
        if *retired {
            return Err(self.is_retired());
        }
        self.engine.write(batch, sync).map_err(storage_error)
    }

    fn is_retired(&self) -> ReplicationError {
        let reason = "another instance took over".to_owned();
        ReplicationError::Stopped { range: self.range, reason }
    }

    fn tell(&self, event: HostEvent) {
        // Fails only while the store is being dropped, when there is nothing left to do.
        let _ = self.host.send(event);
    }

    fn install(&self, meta: &SnapshotMeta, data: SnapshotData) -> Result<()> {
        let staged = match data {
            SnapshotData::Staged(staged) => staged,
            SnapshotData::Live(live) => self.stage_live(&live)?,
        };
        assert_eq!(staged.descriptor.range, self.range, "rule 13: a snapshot of another range");
        CodeProbe::SnapshotInstalled.reach();
        let before = self.state.read().descriptor.span.clone();
        {
            let mut slots = self.registry.lock();
            let retired = self.retired.write();
            if *retired {
                return Err(self.is_retired());
            }
            let replaced = self.claim_span(&mut slots, &staged.descriptor)?;
            drop(slots);
            self.contents.store(0, Ordering::SeqCst);
            let index = LogSequenceNumber(meta.last_log_id.index().unwrap_or(0));
            self.observer.installing(
                self.range,
                index,
                !before.contains_span(&staged.descriptor.span),
            );
            snapshot::install(&*self.engine, meta, &staged, before, merge::deletion_of(&replaced))?;
            replaced.iter().for_each(|old| self.tell(HostEvent::Merged { range: old.range }));
            note_committed(&*self.engine, self.records, &staged.descriptor)?;
            *self.state.write() = State {
                applied: meta.last_log_id,
                membership: Arc::new(meta.last_membership.clone()),
                descriptor: Arc::new(staged.descriptor.clone()),
                freeze: freeze_of(&*self.engine, &staged.descriptor)?,
            };
            self.contents.store(CONTENTS.fetch_add(1, Ordering::Relaxed), Ordering::SeqCst);
        }
        let descriptor = Arc::new(staged.descriptor);
        self.observer.descriptor_changed(&descriptor);
        Ok(())
    }

    /// A snapshot from within this process, as openraft's test suite does it.
    fn stage_live(&self, live: &LiveSnapshot) -> Result<StagedSnapshot> {
        let (id, mut chunks) = (u64::MAX, 0);
        for chunk in live.chunks() {
            snapshot::stage_chunk(&*self.engine, self.range, id, chunks, chunk?)?;
            chunks += 1;
        }
        Ok(StagedSnapshot { id, descriptor: live.descriptor.clone(), chunks })
    }
}

/// Rule 8 rejects stale commands only if every change of a range's span or replicas raises its generation. A range also
/// keeps its first key, by which its records are found (rules 9 and 10).
fn assert_successor(old: &RangeDescriptor, new: &RangeDescriptor) {
    let is_same =
        (&old.span, &old.replicas, old.generation) == (&new.span, &new.replicas, new.generation);
    assert!(
        (is_same || new.generation > old.generation) && new.span.start == old.span.start,
        "at apply, rule 8: {old:?} would become {new:?}"
    );
}

/// The descriptor after [`Body::UpdateDescriptor`].
fn with_update(old: &RangeDescriptor, new: &RangeDescriptor) -> RangeDescriptor {
    let mut descriptor = old.clone();
    descriptor.next_replica = old.next_replica.max(new.next_replica);
    for place in &mut descriptor.replicas {
        if place.role == ReplicaRole::Learner && new.is_nonvoter(place.replica) {
            place.role = ReplicaRole::NonVoter;
            descriptor.generation = Generation(old.generation.0 + 1);
        }
    }
    descriptor
}

/// The descriptor under a new membership; `None` if it stays as it is.
fn with_membership(old: &RangeDescriptor, membership: &Membership) -> Option<RangeDescriptor> {
    let voters = membership.voter_ids().collect::<Vec<_>>();
    let replicas = membership
        .nodes()
        .map(|(id, place)| ReplicaPlace {
            replica: *id,
            node: place.node,
            address: place.address.clone(),
            role: match (voters.contains(id), old.is_nonvoter(*id)) {
                (true, _) => ReplicaRole::Voter,
                (false, true) => ReplicaRole::NonVoter,
                (false, false) => ReplicaRole::Learner,
            },
        })
        .collect::<Vec<_>>();
    if replicas == old.replicas {
        return None;
    }
    let highest = replicas.last().map_or(0, |place| place.replica.0);
    Some(RangeDescriptor {
        generation: Generation(old.generation.0 + 1),
        next_replica: old.next_replica.max(ReplicaId(highest + 1)),
        replicas,
        ..old.clone()
    })
}

fn io_error(error: ReplicationError) -> io::Error {
    io::Error::other(error)
}

impl RaftStateMachine<TypeConfig> for Machine {
    type SnapshotData = SnapshotData;
    type SnapshotBuilder = Machine;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembership)> {
        let state = self.0.state.read();
        Ok((state.applied, (*state.membership).clone()))
    }

    async fn apply<S>(&mut self, entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<TypeConfig>>> + Unpin + OptionalSend,
    {
        // Not `ready_chunks`, which allocates room for a full chunk where there is mostly one entry.
        let mut entries = entries.fuse();
        while let Some(first) = entries.next().await {
            let mut chunk = vec![first?];
            while chunk.len() < APPLY_ENTRIES_MAX
                && let Some(Some(next)) = entries.next().now_or_never()
            {
                chunk.push(next?);
            }
            self.0.apply_chunk(chunk).await.map_err(io_error)?;
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> Machine {
        self.clone()
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta,
        snapshot: SnapshotData,
    ) -> io::Result<()> {
        // It rewrites a whole range: what else runs on this thread must not wait for it.
        let (machine, meta) = (self.clone(), meta.clone());
        let installing = spawn_blocking(move || machine.0.install(&meta, snapshot));
        installing.await.map_err(io::Error::other)?.map_err(io_error)
    }

    async fn get_current_snapshot(
        &mut self,
    ) -> io::Result<Option<openraft::type_config::alias::SnapshotOf<TypeConfig, SnapshotData>>>
    {
        Ok(self.pin()?.filter(|snapshot| snapshot.meta.last_log_id.is_some()))
    }
}

/// Building costs nothing: a snapshot is the current state, pinned when it is sent.
impl RaftSnapshotBuilder<TypeConfig> for Machine {
    type SnapshotData = SnapshotData;

    async fn build_snapshot(
        &mut self,
    ) -> io::Result<openraft::type_config::alias::SnapshotOf<TypeConfig, SnapshotData>> {
        self.pin()?.ok_or_else(|| io::Error::other("this replica has no state yet"))
    }
}
