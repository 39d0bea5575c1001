//! Every replica of this node.
//!
//! ```text
//! open ─▶ for each replica that is alone: apply its log, which may have writes of other ranges
//!      ─▶ for each replica on disk: finish its snapshot, check its log, start its group
//!      ─▶ serve "raft": frames of envelopes, each to its replica
//!      ─▶ housekeeping: start right halves of splits, remove replicas, purge logs
//! ```
//!
//! ```text
//! service.rs   hands each incoming message to its replica
//! founding.rs  hastens the first election
//! room.rs      refuses what does not fit on the disk
//! merge.rs     recovers from an interrupted merge
//! rebuild.rs   rebuilds replicas after the disk lost writes
//! checksum.rs  compares the replicas of a range
//! repair.rs    replaces damaged and diverged replicas
//! recovery.rs  revives ranges whose majority is gone for good
//! probes.rs    whether the disk and the replicas keep up
//! ```

pub(crate) mod checksum;
mod founding;
mod merge;
pub(crate) mod probes;
pub mod rebuild;
pub mod recovery;
pub(crate) mod repair;
mod room;
mod service;

use crate::descriptor::{RangeDescriptor, ReplicaPlace, SYSTEM_RANGE};
use crate::error::{ReplicationError, Result, storage_error};
use crate::log::format::{self, Tag};
use crate::log::group::{GroupLog, last_on_disk, mark_for_rebuild, read_record};
use crate::log::writer::{LogTrace, LogWriter};
use crate::machine::{HostEvent, Machine, Meta, Spans, Surroundings};
use crate::network::lease_length::LeaseLength;
use crate::network::message::{Envelope, Message, Reply};
use crate::network::pacer::SnapshotPacer;
use crate::network::{Peers, RAFT_SERVICE};
use crate::observer::Observer;
use crate::raft_types::{LogId, Place};
use crate::replica::{Leadership, Replica};
use crate::snapshot;
use crate::tuning::Tuning;
use bytes::Bytes;
use cluster::{Peer, Transport};
use core_domain::blocking::spawn_blocking;
use core_domain::services::{Service, ToBlocker, Tracker};
use core_domain::{Key, LogSequenceNumber, NodeId, RangeId, ReplicaId, Span};
use openraft::LogIdOptionExt;
use parking_lot::{Mutex, RwLock};
use rebuild::Rebuilds;
use repair::Repairs;
use service::RaftService;
use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Weak};
use std::time::Duration;
use storage::{Cf, Engine, EngineReader, IterOptions, WriteBatch};
use tokio::sync::mpsc;

/// A learner needs the entries that are written while its snapshot is on its way, so the log may be this many times longer.
const LOG_GROWTH_FOR_LEARNERS: u64 = 8;

/// Used as `Arc<Store>`.
pub struct Store {
    pub(crate) around: Surroundings,
    peers: Arc<Peers>,
    pub(crate) writer: Arc<LogWriter>,
    tuning: Arc<Tuning>,
    groups: RwLock<BTreeMap<RangeId, Arc<Replica>>>,
    /// Ranges whose replica here must not be started: their disk lost what it had promised.
    damaged: RwLock<BTreeMap<RangeId, ReplicationError>>,
    /// Serialises creation and removal of replicas.
    pub(crate) changing: tokio::sync::Mutex<()>,
    arriving: Mutex<HashMap<RangeId, room::Arrival>>,
    pub(crate) rebuilds: Rebuilds,
    pub(crate) repairs: Repairs,
}

core_domain::thread_safe!(Store);

impl Store {
    /// Opens every replica that the engine holds, and starts to serve them to other nodes. Leases
    /// run on tokio's clock, as openraft does; there is no other.
    pub async fn open(
        engine: Arc<dyn Engine>,
        node: NodeId,
        transport: Arc<dyn Transport>,
        observer: Arc<dyn Observer>,
        trace: Arc<dyn LogTrace>,
        tuning: Tuning,
    ) -> Result<Arc<Self>> {
        let writer = LogWriter::start(engine.clone(), trace)
            .map_err(|error| ReplicationError::Storage(error.to_string()))?;
        let (host, events) = mpsc::unbounded_channel();
        let spans = Arc::new(Spans::default());
        let rebuilds = Rebuilds::load(&*engine, tuning.accept_data_loss)?;
        let store = Arc::new(Self {
            around: Surroundings { node, engine, observer, spans, registry: Arc::default(), host },
            peers: Peers::new(
                transport.clone(),
                SnapshotPacer::new(tuning.snapshot_bytes_per_second.clone()),
                LeaseLength::new(2 * tuning.heartbeat_interval, tuning.election_timeout_max),
            ),
            writer,
            tuning: Arc::new(tuning),
            groups: RwLock::default(),
            damaged: RwLock::default(),
            changing: tokio::sync::Mutex::new(()),
            arriving: Mutex::default(),
            rebuilds,
            repairs: Repairs::default(),
        });
        for (range, meta) in store.replicas_on_disk()? {
            store.apply_alone(range, meta.replica).await?;
        }
        for (range, meta) in store.replicas_on_disk()? {
            match store.start_replica(range, meta.replica, false).await {
                Ok(_) => {}
                // Its left neighbor has applied a merge since the list was read.
                Err(_) if store.was_merged(range) => {}
                Err(error @ ReplicationError::Damaged(_)) => store.set_damaged(range, error),
                Err(error) if store.engine().is_damaged() => store.set_damaged(range, error),
                Err(error) => return Err(error),
            }
        }
        snapshot::sweep_staging(&**store.engine())?;
        transport.register(RAFT_SERVICE, Arc::new(RaftService::new(Arc::downgrade(&store))));
        tokio::spawn(keep_house(Arc::downgrade(&store), events));
        Service::LogPurges.spawn(|tracker| keep_logs_short(Arc::downgrade(&store), tracker));
        tokio::spawn(ask_in_doubt(Arc::downgrade(&store)));
        tokio::spawn(merge::resolve_interrupted(Arc::downgrade(&store)));
        Service::Repairs.spawn(|tracker| rebuild::run(Arc::downgrade(&store), tracker));
        Ok(store)
    }

    pub fn node(&self) -> NodeId {
        self.around.node
    }

    pub fn metrics(&self) -> Vec<telemetry::metrics::MetricFamily> {
        telemetry::metrics::collect(&[&self.writer().sync_seconds, &self.writer().round_seconds])
    }

    pub fn engine(&self) -> &Arc<dyn Engine> {
        &self.around.engine
    }

    pub fn group(&self, range: RangeId) -> Option<Arc<Replica>> {
        self.groups.read().get(&range).cloned()
    }

    /// The replica here whose applied span has `key`.
    pub fn group_at(&self, key: &Key) -> Option<Arc<Replica>> {
        let range = self.around.spans.lock().at(key);
        // One that waits for its first snapshot holds its span already, and has none of it.
        let group = range.and_then(|range| self.group(range));
        group.filter(|group| group.descriptor().span.contains(key))
    }

    /// The same for the keys just below `end`.
    pub fn group_before(&self, end: &Key) -> Option<Arc<Replica>> {
        let range = self.around.spans.lock().before(end);
        let group = range.and_then(|range| self.group(range));
        group.filter(|group| group.descriptor().span.contains_before(end))
    }

    /// The replicas here that hold part of `span`, and whether together they hold all of it.
    pub fn groups_over(&self, span: &Span) -> (Vec<Arc<Replica>>, bool) {
        let mut held: Vec<(Span, RangeId)> = {
            let spans = self.around.spans.lock();
            let over = spans.over(span).filter_map(|(id, held)| Some((held.intersect(span)?, id)));
            over.filter(|(part, _)| !part.is_empty()).collect()
        };
        held.sort_by(|a, b| a.0.start.cmp(&b.0.start));
        let mut next = Some(span.start.clone());
        for (part, _) in &held {
            if next.as_ref() == Some(&part.start) {
                next = Some(part.end.clone()).filter(|end| *end != span.end);
            }
        }
        let groups: Vec<_> = held.iter().filter_map(|(_, range)| self.group(*range)).collect();
        let complete = next.is_none() && groups.len() == held.len();
        (groups, complete)
    }

    /// In the order of their ids.
    pub fn groups(&self) -> Vec<Arc<Replica>> {
        self.groups.read().values().cloned().collect()
    }

    /// The replicas here that lead their ranges, whether or not they serve yet.
    pub fn led_here(&self) -> Vec<Arc<Replica>> {
        let leads = |replica: &Arc<Replica>| replica.leadership() != Leadership::Follower;
        self.groups().into_iter().filter(leads).collect()
    }

    /// Whether this node leads `range`.
    pub fn leadership(&self, range: RangeId) -> Leadership {
        self.group(range).map_or(Leadership::Follower, |replica| replica.leadership())
    }

    /// The replica here, unless it waits for its first snapshot and so knows nothing of its range.
    pub fn filled_replica(&self, range: RangeId) -> Option<Arc<Replica>> {
        self.group(range).filter(|replica| !replica.descriptor().span.is_empty())
    }

    /// While this stays, every replica here that rested still does, and none has voted.
    pub fn unrest(&self) -> u64 {
        self.writer.unrest()
    }

    /// The system range is here, and no range here has a replica elsewhere.
    pub fn is_alone(&self) -> bool {
        let groups = self.groups.read();
        groups.contains_key(&SYSTEM_RANGE)
            && groups.values().all(|group| group.descriptor().replicas.len() == 1)
    }

    pub fn descriptors(&self) -> Vec<Arc<RangeDescriptor>> {
        self.groups().iter().map(|replica| replica.descriptor()).collect()
    }

    /// Ranges that cannot be served from this node's disk any more, and why.
    pub fn damaged(&self) -> BTreeMap<RangeId, ReplicationError> {
        self.damaged.read().clone()
    }

    /// Founds ranges with one voter on each of `founders`, in this order; replica ids are the
    /// positions, counted from one. Every founder calls this with the same arguments; Raft elects
    /// one leader among a majority of them. Ranges that are here already are left as they are.
    pub async fn bootstrap(
        self: &Arc<Self>,
        founders: &[(NodeId, String)],
        ranges: &[(RangeId, Span)],
    ) -> Result<()> {
        let mut replicas = Vec::new();
        for (range, span) in ranges {
            let descriptor = RangeDescriptor::founding(*range, span.clone(), founders);
            let replica = self.founders_replica(&descriptor).await?;
            let members = descriptor
                .replicas
                .iter()
                .map(|place| {
                    let address = place.address.clone();
                    (place.replica, Place { node: place.node, address })
                })
                .collect::<BTreeMap<_, _>>();
            let initialized = replica.running().raft.initialize(members).await;
            if let Err(error) = initialized {
                // Another founder's messages may have come first: then it is initialized.
                tracing::info!(%range, %error, "a Raft group was already initialized");
            }
            replicas.push(replica);
        }
        let is_last = matches!(founders, [_, .., (last, _)] if *last == self.node());
        if is_last && self.tuning.are_founders_near {
            let campaigns = replicas.iter().map(|replica| founding::campaign_until_led(replica));
            futures::future::join_all(campaigns).await;
        }
        Ok(())
    }

    /// As [`bootstrap`](Self::bootstrap), for a founder that finds the cluster at work: its replicas wait to hear of
    /// their members. Who founds campaigns without asking first, and would depose the leaders with all their locks.
    pub async fn bootstrap_late(
        self: &Arc<Self>,
        founders: &[(NodeId, String)],
        ranges: &[(RangeId, Span)],
    ) -> Result<()> {
        for (range, span) in ranges {
            self.founders_replica(&RangeDescriptor::founding(*range, span.clone(), founders))
                .await?;
        }
        Ok(())
    }

    async fn founders_replica(
        self: &Arc<Self>,
        descriptor: &RangeDescriptor,
    ) -> Result<Arc<Replica>> {
        let place = descriptor.replica_on(self.node()).ok_or_else(|| {
            ReplicationError::Refused(format!("{} is not a founder", self.node()))
        })?;
        // One that is here may have been stopped before it heard of its members.
        match self.group(descriptor.range) {
            Some(present) => Ok(present),
            None => {
                self.create_replica(descriptor.range, place.replica, Some(descriptor), false).await
            }
        }
    }

    /// Tells where nodes listen now. Groups may have no other way to find each other: to be told before there is a quorum.
    pub fn hear_of(&self, peers: &[Peer]) {
        self.peers.set_addresses(peers);
    }

    /// Stops every group and the log writer. Nothing that was acknowledged is lost by not calling
    /// this.
    pub async fn shutdown(&self) {
        for replica in self.groups() {
            replica.stop().await;
        }
        let writer = self.writer.clone();
        let stopped = spawn_blocking(move || writer.stop()).await;
        if let Err(error) = stopped {
            tracing::warn!(%error, "the Raft log writer did not stop cleanly");
        }
    }

    /// Ends the threads that run outside the runtime, for a store whose tasks are being dropped. It waits for the log writer. A
    /// checksum's thread only reads, and ends at its next check.
    pub fn stop_threads(&self) {
        for replica in self.groups() {
            replica.running().machine.checksums().stop();
        }
        self.writer.stop();
    }

    pub(crate) fn writer(&self) -> &LogWriter {
        &self.writer
    }

    pub(crate) fn tuning(&self) -> &Tuning {
        &self.tuning
    }

    /// Returns whether `node` refuses or resets a connection. Only then do the replicas here vote early.
    pub async fn probe(&self, node: NodeId, address: &str) -> bool {
        self.peers.probe(node, address).await
    }

    /// The lease that the leaders on this node ask for.
    pub fn lease_length(&self) -> std::time::Duration {
        self.peers.lease_length.asked()
    }

    pub(crate) fn peers(&self) -> &Arc<Peers> {
        &self.peers
    }

    /// Keeps a part of a snapshot. One that broke off before it was whole goes with the first part of the next.
    pub(crate) fn receive_chunk(
        &self,
        range: RangeId,
        id: u64,
        sequence: u32,
        chunk: Bytes,
    ) -> Result<()> {
        if sequence == 0
            && let Some(before) = self.arriving.lock().insert(range, room::Arrival::new(id))
            && before.id != id
            && before.refused.is_none()
        {
            snapshot::forget_staged(&**self.engine(), range, before.id)?;
        }
        if let Some(arrival) = self.arriving.lock().get_mut(&range).filter(|own| own.id == id) {
            arrival.staged_bytes += chunk.len() as u64;
            arrival.last_chunk = tokio::time::Instant::now();
        } else {
            return Err(ReplicationError::Refused("the snapshot was discarded".into()));
        }
        snapshot::stage_chunk(&**self.engine(), range, id, sequence, chunk)
    }

    /// All parts of snapshot `id` were sent: from now on they are the installation's. False if they are being discarded.
    pub(crate) fn has_arrived(&self, range: RangeId, id: u64) -> bool {
        let mut arriving = self.arriving.lock();
        arriving.get(&range).is_some_and(|arrival| arrival.id == id)
            && arriving.remove(&range).is_some()
    }

    /// Holds the span of `snapshot` for its range, unless another replica here holds part of it. One whose range was
    /// merged away does not count: the installation deletes it.
    pub(crate) fn reserve_span(
        &self,
        snapshot: &RangeDescriptor,
    ) -> std::result::Result<(), RangeId> {
        let (range, span) = (snapshot.range, &snapshot.span);
        let slots = self.around.registry.lock();
        let mut spans = self.around.spans.lock();
        let mut is_free = true;
        for (other, held) in spans.iter() {
            if *other != range && !held.is_empty() && held.overlaps(span) {
                slots
                    .replaceable(&**self.engine(), *other, snapshot)
                    .ok()
                    .flatten()
                    .ok_or(*other)?;
                is_free = false;
            }
        }
        if is_free && spans.get(range).is_none_or(Span::is_empty) {
            spans.insert(range, span.clone());
        }
        Ok(())
    }

    /// Writes and starts a replica; without a descriptor it waits for a snapshot.
    pub(crate) async fn create_replica(
        self: &Arc<Self>,
        range: RangeId,
        id: ReplicaId,
        descriptor: Option<&RangeDescriptor>,
        may_have_voted: bool,
    ) -> Result<Arc<Replica>> {
        let _changing = self.changing.lock().await;
        if let Some(present) = self.group(range) {
            return if present.id() == id {
                Ok(present)
            } else {
                Err(ReplicationError::Refused(format!(
                    "{range} has replica {} here, not {id}",
                    present.id()
                )))
            };
        }
        let tombstone: Option<ReplicaId> = read_record(&**self.engine(), range, Tag::Tombstone)?;
        if tombstone.is_some_and(|smallest| id < smallest) {
            return Err(ReplicationError::Refused(format!("replica {id} of {range} was removed")));
        }
        let mut batch = WriteBatch::new();
        batch.put(Cf::Raft, format::key(range, Tag::Meta), format::seal(&Meta { replica: id }));
        if let Some(descriptor) = descriptor {
            let record = format::seal(descriptor);
            batch.put(Cf::Raft, format::key(range, Tag::Descriptor), record);
        }
        if may_have_voted {
            mark_for_rebuild(&mut batch, range);
        }
        self.engine().write(batch, true).map_err(storage_error)?;
        self.start_replica(range, id, true).await
    }

    /// Whether this node has, or has had, a replica of `range`. True also if its disk cannot tell.
    pub fn has_known(&self, range: RangeId) -> bool {
        !self.has_no_trace_of(range, ReplicaId(0))
    }

    /// Whether this replica neither is on the disk nor was removed from it.
    pub(crate) fn has_no_trace_of(&self, range: RangeId, id: ReplicaId) -> bool {
        // In this order: a removal replaces the first record by the second.
        let meta = read_record::<Meta>(&**self.engine(), range, Tag::Meta);
        let tombstone = read_record::<ReplicaId>(&**self.engine(), range, Tag::Tombstone);
        meta.is_ok_and(|meta| meta.is_none_or(|meta| meta.replica < id))
            && tombstone.is_ok_and(|smallest| smallest.is_none_or(|smallest| smallest <= id))
    }

    /// Makes the replica of a right half whose split was never applied here, since the left half's
    /// log was purged before: a snapshot of that came instead. Only where no replica is on record; on a
    /// node that has lost writes one may have voted all the same, so it is rebuilt (`rebuild.rs`).
    /// A replica that applies a split writes the right
    /// half's record before giving up its span, so there is none once nothing overlaps.
    pub(crate) async fn restore_replica(
        self: &Arc<Self>,
        id: ReplicaId,
        descriptor: &RangeDescriptor,
    ) -> Result<()> {
        let range = descriptor.range;
        match self.group(range) {
            Some(former) if former.id() < id => {
                return Err(ReplicationError::Refused(format!("{} has yet to go", former.id())));
            }
            Some(_) => return Ok(()),
            None => {}
        }
        if let Some(other) = self.overlapping(range, &descriptor.span) {
            return Err(ReplicationError::Refused(format!("{other} here has yet to split")));
        }
        if read_record::<Meta>(&**self.engine(), range, Tag::Meta)?.is_some() {
            return Err(ReplicationError::Refused(format!("{range} was here before")));
        }
        self.create_replica(range, id, None, self.rebuilds.has_ever_lost()).await?;
        tracing::info!(%range, replica = %id, "created a replica that this node had missed in a split");
        Ok(())
    }

    fn overlapping(&self, range: RangeId, span: &Span) -> Option<RangeId> {
        let spans = self.around.spans.lock();
        let mut others = spans.iter().filter(|(other, held)| **other != range && !held.is_empty());
        others.find(|(_, held)| held.overlaps(span)).map(|(other, _)| *other)
    }

    /// Applies what the log of a range without other replicas still has: all of it is committed.
    async fn apply_alone(&self, range: RangeId, id: ReplicaId) -> Result<()> {
        let applied = async {
            let applied: Option<LogId> = read_record(&**self.engine(), range, Tag::Applied)?;
            if last_on_disk(&**self.engine(), range)? <= applied.index() {
                return Ok(());
            }
            let log = GroupLog::open(range, self.engine().clone(), self.writer.clone())?;
            let machine = Machine::open(self.around.clone(), id, log)?;
            machine.apply_alone().await
        };
        match applied.await {
            Ok(()) => Ok(()),
            // Who starts it will find the same.
            Err(error @ ReplicationError::Damaged(_)) => {
                tracing::error!(%range, %error, "other ranges may lack the last commits that this log had for them");
                Ok(())
            }
            Err(error) => Err(error),
        }
    }

    pub(crate) async fn start_replica(
        self: &Arc<Self>,
        range: RangeId,
        id: ReplicaId,
        is_new: bool,
    ) -> Result<Arc<Replica>> {
        let replica = Replica::start(
            range,
            id,
            self.around.clone(),
            self.peers.clone(),
            self.writer.clone(),
            self.tuning.clone(),
            is_new,
        )
        .await?;
        self.groups.write().insert(range, replica.clone());
        if replica.is_rebuilding() {
            self.rebuilds.wake();
        }
        Ok(replica)
    }

    /// Stops a replica, deletes its data, and leaves a tombstone so that it never comes back.
    pub(crate) async fn remove_replica(
        self: &Arc<Self>,
        range: RangeId,
        id: ReplicaId,
    ) -> Result<()> {
        let _changing = self.changing.lock().await;
        let Some(replica) = self.group(range).filter(|replica| replica.id() == id) else {
            return Ok(());
        };
        self.groups.write().remove(&range);
        replica.stop().await;
        self.writer.barrier().await.map_err(|e| ReplicationError::Storage(e.to_string()))?;
        if !self.around.registry.lock().begin_deletion(range) {
            return Ok(());
        }
        let span = replica.descriptor().span.clone();
        let mut batch = WriteBatch::new();
        if !span.is_empty() {
            snapshot::delete_span(&mut batch, &span);
        }
        let next = RangeId(range.0 + 1);
        batch.delete_range(Cf::Raft, format::range_start(range), format::range_start(next));
        let tombstone = format::seal(&ReplicaId(id.0 + 1));
        batch.put(Cf::Raft, format::key(range, Tag::Tombstone), tombstone);
        self.engine().write(batch, true).map_err(storage_error)?;
        let arriving = self.arriving.lock().remove(&range);
        if let Some(room::Arrival { id, .. }) = arriving {
            snapshot::forget_staged(&**self.engine(), range, id)?;
        }
        self.forget_replica(range);
        tracing::info!(%range, replica = %id, "replica removed");
        Ok(())
    }

    /// From now on no message or request reaches the replica.
    pub(crate) fn take_group(&self, range: RangeId) -> Option<Arc<Replica>> {
        self.groups.write().remove(&range)
    }

    /// Call it when the replica's data are deleted.
    pub(crate) fn forget_replica(&self, range: RangeId) {
        self.damaged.write().remove(&range);
        self.around.spans.lock().remove(range);
        self.around.observer.removed(range);
    }

    /// Sends `message` to a replica of `range`, which may be the one here. `None` if there is no answer.
    pub(crate) async fn ask(
        self: &Arc<Self>,
        range: RangeId,
        place: &ReplicaPlace,
        message: Message,
        timeout: Duration,
    ) -> Option<Reply> {
        let envelope = Envelope { node: place.node, range, to: place.replica, message };
        if place.node == self.node() {
            return Some(service::answer(self, envelope).await);
        }
        let address =
            self.peers.address_of(&Place { node: place.node, address: place.address.clone() });
        self.peers.send(&address, &envelope, timeout).await.ok()
    }

    /// Whether the replica of `range` on this disk is a non-voter, also if it is out of service.
    pub(crate) fn has_nonvoter(&self, range: RangeId) -> bool {
        let engine = &**self.engine();
        let meta = read_record::<Meta>(engine, range, Tag::Meta).ok().flatten();
        let stored = read_record::<RangeDescriptor>(engine, range, Tag::Descriptor).ok().flatten();
        meta.zip(stored).is_some_and(|(meta, stored)| stored.is_nonvoter(meta.replica))
    }

    pub(crate) fn set_damaged(&self, range: RangeId, error: ReplicationError) {
        if self.has_nonvoter(range) {
            tracing::warn!(%range, %error, "a non-voter cannot apply its log, and will get a snapshot");
        } else {
            tracing::error!(%range, %error, "took a replica out of service because its Raft log is damaged: check the disk");
        }
        self.damaged.write().insert(range, error);
        // Its data stay until the repair deletes them, so no snapshot may be installed over them.
        let _slots = self.around.registry.lock();
        if let Ok(Some(stored)) =
            read_record::<RangeDescriptor>(&**self.engine(), range, Tag::Descriptor)
        {
            let mut spans = self.around.spans.lock();
            if spans.get(range).is_none() {
                spans.insert(range, stored.span);
            }
        }
    }

    fn replicas_on_disk(&self) -> Result<Vec<(RangeId, Meta)>> {
        let mut found = Vec::new();
        let ranges = match ranges_on_disk(&**self.engine()) {
            Err(ReplicationError::Damaged(_)) => repair::probe_ranges(&**self.engine()),
            listed => listed?,
        };
        for range in ranges {
            match read_record::<Meta>(&**self.engine(), range, Tag::Meta) {
                Ok(Some(meta)) => found.push((range, meta)),
                Ok(None) => {} // A tombstone.
                Err(error) => self.set_damaged(range, error),
            }
        }
        Ok(found)
    }

    async fn carry_out(self: &Arc<Self>, event: HostEvent) -> Result<()> {
        match event {
            HostEvent::Split { right, elect } => {
                let _changing = self.changing.lock().await;
                if self.group(right).is_some() {
                    return Ok(());
                }
                let Some(meta) = read_record::<Meta>(&**self.engine(), right, Tag::Meta)? else {
                    return Ok(());
                };
                let replica = self.start_replica(right, meta.replica, true).await?;
                if elect {
                    tokio::spawn(async move {
                        if let Err(error) = replica.lead_first_half().await {
                            tracing::warn!(range = %right, %error, "the new range of a split has no leader yet");
                        }
                    });
                }
                Ok(())
            }
            HostEvent::Removed { range, replica } => self.remove_replica(range, replica).await,
            HostEvent::Merged { range } => self.remove_merged(range).await,
            HostEvent::Damaged { range, error } => {
                let _changing = self.changing.lock().await;
                if let Some(replica) = self.take_group(range) {
                    replica.stop().await;
                    self.set_damaged(range, error);
                }
                Ok(())
            }
        }
    }

    /// Purges logs that grew beyond their limits.
    async fn purge_logs(&self, tracker: &Tracker) {
        let mut failure = None;
        for replica in self.groups() {
            let running = replica.running();
            let held = running.log.last().next_index() - running.log.purged().next_index();
            let has_learner = replica.descriptor().has_learners();
            let times = if has_learner { LOG_GROWTH_FOR_LEARNERS } else { 1 };
            if running.log.bytes_since_purge() < times * self.tuning.log_bytes_max
                && held < times * self.tuning.log_entries_max
            {
                continue;
            }
            let applied: Option<LogId> = running.machine.applied();
            let upto = running.log.purged().next_index() + held / 4 * 3;
            let upto = LogSequenceNumber(upto.min(applied.index().unwrap_or(0)));
            tracker.begin_step();
            if let Err(error) = replica.purge_log(upto).await {
                tracing::info!(range = %replica.range(), %error, "the log is not purged yet");
                failure = Some(error.to_blocker());
            }
        }
        tracker.end_attempt(failure);
    }
}

/// The ranges that have records on the disk, those of removed replicas included.
pub(crate) fn ranges_on_disk(engine: &dyn EngineReader) -> Result<Vec<RangeId>> {
    let mut found = Vec::new();
    let mut next = Some(RangeId(0));
    while let Some(from) = next {
        let lower = Some(format::range_start(from));
        let mut iter = engine.iter(Cf::Raft, IterOptions { lower, ..IterOptions::default() });
        iter.seek_to_first();
        iter.status().map_err(storage_error)?;
        let Some(range) = iter.valid().then(|| format::range_of(iter.key())).flatten() else {
            break;
        };
        found.push(range);
        next = range.0.checked_add(1).map(RangeId);
    }
    Ok(found)
}

/// Waits for nothing else: the right half of a split is not led before it is started.
async fn keep_house(store: Weak<Store>, mut events: mpsc::UnboundedReceiver<HostEvent>) {
    while let Some(event) = events.recv().await {
        let Some(store) = store.upgrade() else { return };
        if let Err(error) = store.carry_out(event).await {
            tracing::error!(%error, "failed to apply a split or to remove a replica");
        }
    }
}

/// A replica that was removed while it was away may know none of the range's present members, so it asks all nodes. That includes
/// a former leader that was transferring its range: it sends no heartbeats, and so never learns of a later term.
async fn ask_in_doubt(store: Weak<Store>) {
    let mut before: HashMap<RangeId, LogSequenceNumber> = HashMap::new();
    while let Some(doubt_after) = store.upgrade().map(|store| store.tuning.doubt_after) {
        tokio::time::sleep(doubt_after).await;
        let Some(store) = store.upgrade() else { return };
        let mut followers = store.groups();
        followers
            .retain(|r| !matches!(r.leadership(), Leadership::Serving { .. }) && !r.is_at_rest());
        let now = followers.iter().map(|replica| (replica.range(), replica.applied_index()));
        let now: HashMap<RangeId, LogSequenceNumber> = now.collect();
        followers.retain(|replica| before.get(&replica.range()) == now.get(&replica.range()));
        let asking = followers.iter().map(|replica| async move {
            replica.ask_whether_it_belongs().await;
            if replica.leader().is_none() {
                replica.offer_to_members().await;
            }
        });
        futures::future::join_all(asking).await;
        before = now;
    }
}

async fn keep_logs_short(store: Weak<Store>, tracker: Tracker) {
    let Some(interval) = store.upgrade().map(|store| store.tuning.housekeeping_interval) else {
        return;
    };
    let mut tick = tokio::time::interval(interval);
    tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        tick.tick().await;
        let Some(store) = store.upgrade() else { return };
        store.discard_broken_off_snapshots();
        store.purge_logs(&tracker).await;
    }
}
