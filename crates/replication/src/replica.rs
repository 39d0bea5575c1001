//! One replica of one range: proposals, leadership and leases. It knows no other replica of its node, except as the argument of
//! a merge.
//!
//! ```text
//! mirror.rs      leadership and the lease, readable without waiting
//! early_election.rs  succeeds a crashed leader as soon as its lease ends
//! membership.rs  the steps that add and remove replicas
//! nonvoters.rs   adds and removes replicas that do not vote
//! split.rs       proposes a split, without the lease meanwhile
//! merge.rs       the steps of a merge, at the node that leads both ranges
//! unlogged.rs    writes without a log entry, while no other replica exists
//! rest.rs        quiescence
//! pacing.rs      keeps a load from running ahead of what followers have applied
//! pause.rs       refuses entries while the disk has no room
//! standing.rs    what a replica may do while it is rebuilt
//! survey.rs      what such a replica may have promised
//! size.rs        the size and the middle of a range
//! ```

mod early_election;
pub mod membership;
mod merge;
mod mirror;
pub mod nonvoters;
mod pacing;
mod pause;
mod rest;
mod size;
mod split;
pub(crate) mod standing;
pub(crate) mod survey;
mod unlogged;

pub use rest::{Others, Resting, Word};
pub use unlogged::AtOnce;

use crate::command::{Applied, Body, COMMAND_BYTES_MAX, Command};
use crate::descriptor::{RangeDescriptor, ReplicaPlace, ReplicaRole};
use crate::error::{ReplicationError, Result};
use crate::log::group::{GroupLog, is_marked_for_rebuild};
use crate::log::writer::LogWriter;
use crate::machine::{Machine, Surroundings};
use crate::network::pulse::Pulse;
use crate::network::{Network, Peers};
use crate::observer::Observer;
use crate::raft_types::{Metrics, MetricsWatch, Proposal, TypeConfig};
use crate::tuning::Tuning;
use core_domain::planted::{PlantedBug, is_planted};
use core_domain::version::Feature;
use core_domain::{LogSequenceNumber, NodeId, RangeId, ReplicaId};
use early_election::Promise;
use futures::future::BoxFuture;
use mirror::{Mirror, Watched};
use openraft::async_runtime::WatchReceiver;
use openraft::errors::{ClientWriteError, Fatal, ForwardReason, ForwardToLeader, RaftError};
use openraft::type_config::TypeConfigExt;
use openraft::{LogIdOptionExt, ReadPolicy};
use pacing::Pacing;
use parking_lot::{Mutex, RwLock};
use pause::Pause;
use rest::Rest;
use standing::Standing;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::{Notify, watch};

/// An overdue proposal waits no longer for a log that stands still: a paused follower answers heartbeats too.
const STANDSTILL_MAX: Duration = Duration::from_secs(60);

/// Entries that a replica may be behind and still count as caught up: what is under way under load.
const HEIR_LAG_MAX: u64 = 256;
/// A proposal gets more time for its size: as much as it takes at this rate, one megabit.
const SLOWEST_BYTES_PER_SECOND: f64 = 125_000.0;
/// A group that stopped this often in a row stays stopped.
const REBUILDS_MAX: u32 = 5;
/// A group that ran for so long starts to count anew.
const STEADY_AFTER: Duration = Duration::from_secs(600);

/// How long the slowest supported link between nodes takes to carry `bytes`.
pub fn transfer_time(bytes: usize) -> Duration {
    Duration::from_secs_f64(bytes as f64 / SLOWEST_BYTES_PER_SECOND)
}

/// Whether this replica may answer for its range.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Leadership {
    /// It leads, has applied an entry of its term, and no other can lead now: read locally.
    Serving {
        term: u64,
    },
    /// It leads as far as it knows: [`Replica::confirm_leadership`] before reading.
    Unconfirmed {
        term: u64,
    },
    Follower,
}

impl Leadership {
    /// In which it leads, for certain or as far as it knows.
    pub fn term(self) -> Option<u64> {
        match self {
            Self::Serving { term } | Self::Unconfirmed { term } => Some(term),
            Self::Follower => None,
        }
    }
}

pub struct Replica {
    range: RangeId,
    id: ReplicaId,
    around: Surroundings,
    peers: Arc<Peers>,
    writer: Arc<LogWriter>,
    tuning: Arc<Tuning>,
    running: RwLock<Arc<Running>>,
    mirror: Mirror,
    promise: Promise,
    /// While nobody uses the range.
    rest: Mutex<Option<Rest>>,
    /// One change of membership at a time.
    pub(crate) changing: tokio::sync::Mutex<()>,
    /// One split, transfer or change of voters at a time. The first two do without the lease meanwhile.
    moving: tokio::sync::Mutex<()>,
    /// Read by writes that are not in this range's log, written by whatever they must not meet.
    guests: Arc<tokio::sync::RwLock<()>>,
    unlogged_writes: AtomicU64,
    /// Until then, requests for votes are not heard (protocol.md, rule 9; openraft.md, "Reads").
    deaf_to_votes_until: RwLock<Option<tokio::time::Instant>>,
    stopping: AtomicBool,
    /// Its checksum differs from the majority's.
    has_diverged: AtomicBool,
    /// It takes neither entries nor snapshots, because the disk has no room for them.
    pub(crate) pause: Pause,
    pacing: Pacing,
    /// Whether it remembers all that it has promised.
    pub(crate) standing: RwLock<Standing>,
}

core_domain::thread_safe!(Replica);

type Raft = openraft::Raft<TypeConfig, Machine>;

/// What a rebuild replaces.
pub(crate) struct Running {
    pub raft: Raft,
    pub machine: Machine,
    pub log: Arc<GroupLog>,
    pub metrics: MetricsWatch,
    pulse: Arc<Pulse>,
    /// The last term for which it may have begun an early election.
    early_term: Arc<AtomicU64>,
    /// Followers should have applied the log up to here.
    wanted: watch::Sender<u64>,
    /// Its rest has ended.
    roused: Notify,
}

impl Replica {
    pub fn range(&self) -> RangeId {
        self.range
    }

    pub fn id(&self) -> ReplicaId {
        self.id
    }

    pub fn node(&self) -> NodeId {
        self.around.node
    }

    /// Whether the cluster version allows `feature`.
    pub fn allows(&self, feature: Feature) -> bool {
        self.peers.allows(feature)
    }

    /// For how long it has been here, since the process began.
    pub fn age(&self) -> Duration {
        TypeConfig::now() - self.mirror.base
    }

    /// As applied here. Generation 0: waiting for its first snapshot.
    pub fn descriptor(&self) -> Arc<RangeDescriptor> {
        self.running.read().machine.descriptor()
    }

    pub fn applied_index(&self) -> LogSequenceNumber {
        LogSequenceNumber(self.running.read().machine.applied().map_or(0, |applied| applied.index))
    }

    pub fn contents(&self) -> Option<u64> {
        // Files may have been compacted up to a threshold that was lost with the log.
        self.running().machine.contents().filter(|_| !self.is_rebuilding() && !self.has_diverged())
    }

    /// Whether it should not lead: it differs from the majority, or this node has a damaged file (`repair.rs`).
    pub fn is_unsound(&self) -> bool {
        self.has_diverged() || self.engine().is_damaged()
    }

    /// A paused follower falls behind. It still votes, and answers its leader's heartbeats.
    pub fn set_paused(&self, is_paused: bool) {
        self.pause.set(is_paused);
    }

    pub(crate) fn has_diverged(&self) -> bool {
        self.has_diverged.load(Ordering::Acquire)
    }

    /// Marks it as differing from the majority. False if it was marked before.
    pub(crate) fn set_aside(&self) -> bool {
        !self.has_diverged.swap(true, Ordering::AcqRel)
    }

    /// A few atomic loads.
    pub fn leadership(&self) -> Leadership {
        let mirror = &self.mirror;
        let term = mirror.term.load(Ordering::Acquire);
        if term == 0 {
            return Leadership::Follower;
        }
        let held = mirror.sole_voter.load(Ordering::Acquire)
            || (mirror.leaseless_term.load(Ordering::Acquire) != term
                && (mirror.has_lease() || is_planted(PlantedBug::LeasesNeverLapse)));
        let serving = held && mirror.ready.load(Ordering::Acquire);
        if mirror.term.load(Ordering::Acquire) != term {
            return Leadership::Follower;
        }
        if serving { Leadership::Serving { term } } else { Leadership::Unconfirmed { term } }
    }

    /// The latest term that it knows of.
    pub fn current_term(&self) -> u64 {
        self.running().metrics.borrow_watched().current_term
    }

    /// Who leads, as far as known here.
    pub fn leader(&self) -> Option<ReplicaPlace> {
        let running = self.running();
        let metrics = running.metrics.borrow_watched();
        let leader = metrics.current_leader?;
        let place = metrics.membership_config.get_node(&leader)?;
        Some(ReplicaPlace {
            replica: leader,
            node: place.node,
            address: self.peers.address_of(place),
            role: ReplicaRole::Voter,
        })
    }

    /// The refusal that tells the caller where to go.
    pub fn not_leader(&self) -> ReplicationError {
        let leader = self.leader().filter(|place| place.replica != self.id);
        ReplicationError::NotLeader { range: self.range, leader }
    }

    /// Asks a quorum whether this replica still leads, and waits until what was committed before is
    /// applied here. Concurrent calls share one round.
    pub async fn confirm_leadership(&self) -> Result<()> {
        let _span = telemetry::trace::span("confirm leadership");
        self.rouse();
        let running = self.running();
        let raft = &running.raft;
        match raft.get_read_linearizer(ReadPolicy::ReadIndex).await {
            Ok(linearizer) => match linearizer.await_ready(raft).await {
                Ok(_) => Ok(()),
                Err(fatal) => Err(self.stopped(fatal)),
            },
            Err(RaftError::APIError(error)) => match error {
                openraft::errors::LinearizableReadError::ForwardToLeader(to) => {
                    Err(self.forward(to))
                }
                openraft::errors::LinearizableReadError::QuorumNotEnough(heard) => {
                    Err(ReplicationError::NoQuorum {
                        range: self.range,
                        reason: format!("only {} of its replicas answer", heard.got.len()),
                    })
                }
            },
            Err(RaftError::Fatal(fatal)) => Err(self.stopped(fatal)),
        }
    }

    /// Lets followers know at once what is committed.
    pub fn hurry_followers(&self) {
        self.running().wanted.send_replace(self.applied_index().0);
    }

    /// Replicates a command; answers once it is applied here.
    pub async fn propose(&self, command: &Command) -> Result<Applied> {
        if let Some(cf) = command.unreplicated_family() {
            return Err(ReplicationError::Refused(format!("family {cf:?} is not replicated")));
        }
        assert_eq!(command.range, self.range, "rule 8: a command for another range");
        let is_part = matches!(command.body, Body::Part { .. });
        let bytes = command.encode_for_log(is_part);
        debug_assert!(
            is_part != Command::has_part(&bytes)
                || Command::decode(bytes.clone()).as_ref() == Ok(command),
            "rule 7: followers would not decode {command:?} as it was evaluated"
        );
        if bytes.len() > COMMAND_BYTES_MAX {
            return Err(ReplicationError::Refused(format!(
                "a command of {} bytes, at most {COMMAND_BYTES_MAX} are allowed",
                bytes.len()
            )));
        }
        self.rouse();
        let _expected =
            Command::has_part(&bytes).then(|| self.running().machine.expect(&bytes, command));
        let mut timeout = self.tuning.propose_timeout + transfer_time(bytes.len());
        let _round = self.writer.round_seconds.start_timer();
        let mut proposed = std::pin::pin!(self.propose_encoded(Proposal(bytes)));
        // The applied index, and when it was first seen.
        let mut progress = None;
        loop {
            match tokio::time::timeout(timeout, &mut proposed).await {
                Ok(outcome) => return outcome,
                Err(_) if self.has_majority() => timeout = self.tuning.heartbeat_interval,
                Err(_) => return Err(self.unknown("no quorum answered in time")),
            }
            let applied = self.applied_index().0;
            progress = progress.filter(|(index, _)| *index == applied);
            let (_, since) = *progress.get_or_insert((applied, tokio::time::Instant::now()));
            if since.elapsed() >= STANDSTILL_MAX {
                return Err(self.unknown("a quorum answers, but stores no entries"));
            }
        }
    }

    /// Whether it leads and a majority has answered lately. A busy leader's lease may lapse for a moment.
    fn has_majority(&self) -> bool {
        let mirror = &self.mirror;
        let lapsed = mirror.now().saturating_sub(mirror.lease_until.load(Ordering::Acquire));
        self.leadership() != Leadership::Follower
            && (mirror.sole_voter.load(Ordering::Acquire)
                || Duration::from_nanos(lapsed) + self.peers.lease_length.asked()
                    < 3 * self.tuning.election_timeout_max)
    }

    async fn propose_encoded(&self, proposal: Proposal) -> Result<Applied> {
        let running = self.running();
        let mut renewed = false;
        loop {
            match running.raft.client_write(proposal.clone()).await {
                Ok(response) => return Ok(response.data),
                Err(RaftError::APIError(ClientWriteError::ForwardToLeader(to)))
                    if to.reason == ForwardReason::LeaseExpired && !renewed =>
                {
                    // After a quiet time the leader must hear its followers before it writes.
                    self.confirm_leadership().await?;
                    renewed = true;
                }
                Err(error) => return Err(self.write_error(error)),
            }
        }
    }

    /// Entries that are committed, here, and not applied yet. What is still to come from the leader, as to a
    /// new replica, says nothing of this node.
    pub fn apply_backlog(&self) -> u64 {
        let running = self.running();
        let metrics = running.metrics.borrow_watched();
        let committed = metrics.local_committed.index().unwrap_or(0);
        committed.saturating_sub(metrics.last_applied.index().unwrap_or(0))
    }

    /// At the leader: whether the replica on `node` has nearly all of the log. One that must catch up
    /// first would leave the range without a leader for as long as it takes.
    pub fn has_caught_up(&self, node: NodeId) -> bool {
        let running = self.running();
        let replica = running.machine.descriptor().replica_on(node).map(|place| place.replica);
        replica.is_some_and(|replica| has_nearly_all(&running.metrics.borrow_watched(), replica))
    }

    /// Makes the voter on `node` the leader. This replica stops serving at once: it does without its
    /// lease, and while a transfer is under way openraft confirms nothing and takes no entries. If
    /// the transfer fails, the others elect somebody.
    pub async fn transfer_to(&self, node: NodeId) -> Result<()> {
        let _moving = self.moving.lock().await;
        let descriptor = self.descriptor();
        let target = descriptor
            .voters()
            .find(|place| place.node == node)
            .ok_or_else(|| {
                ReplicationError::Refused(format!("{} has no voter on {node}", self.range))
            })?
            .replica;
        if target == self.id {
            return Ok(());
        }
        let term = self.mirror.term.load(Ordering::Acquire);
        if term == 0 {
            return Err(self.not_leader());
        }
        self.rouse();
        self.mirror.transfer_term.store(term, Ordering::Release);
        self.mirror.leaseless_term.store(term, Ordering::Release);
        let running = self.running();
        let trigger = running.raft.trigger();
        trigger.transfer_leader(target).await.map_err(|fatal| self.stopped(fatal))?;
        let metrics = running
            .raft
            .wait(Some(self.tuning.election_timeout_max * 3))
            .metrics(|m| m.current_leader == Some(target), "leader transferred")
            .await;
        metrics.map(|_| ()).map_err(|error| ReplicationError::NoQuorum {
            range: self.range,
            reason: error.to_string(),
        })
    }

    pub(crate) fn write_error(
        &self,
        error: RaftError<TypeConfig, ClientWriteError<TypeConfig>>,
    ) -> ReplicationError {
        match error {
            RaftError::APIError(ClientWriteError::ForwardToLeader(to)) => self.forward(to),
            RaftError::APIError(error @ ClientWriteError::LogEntryDiscarded(_)) => {
                self.unknown(error)
            }
            RaftError::APIError(
                error @ (ClientWriteError::ChangeMembershipError(_)
                | ClientWriteError::PreconditionFailed(_)),
            ) => ReplicationError::Refused(error.to_string()),
            // The entry may be in the log, and the log survives.
            RaftError::Fatal(fatal) => self.unknown(fatal),
        }
    }

    fn forward(&self, to: ForwardToLeader<TypeConfig>) -> ReplicationError {
        let leader = match (to.leader_id, to.leader_node) {
            (Some(replica), Some(place)) if replica != self.id => Some(ReplicaPlace {
                replica,
                node: place.node,
                address: self.peers.address_of(&place),
                role: ReplicaRole::Voter,
            }),
            _ => None,
        };
        ReplicationError::NotLeader { range: self.range, leader }
    }

    pub(crate) fn unknown(&self, reason: impl ToString) -> ReplicationError {
        ReplicationError::OutcomeUnknown { range: self.range, reason: reason.to_string() }
    }

    pub(crate) fn stopped(&self, reason: impl ToString) -> ReplicationError {
        ReplicationError::Stopped { range: self.range, reason: reason.to_string() }
    }

    pub(crate) fn running(&self) -> Arc<Running> {
        self.running.read().clone()
    }

    pub(crate) fn peers(&self) -> &Arc<Peers> {
        &self.peers
    }

    pub(crate) fn writer(&self) -> &LogWriter {
        &self.writer
    }

    pub(crate) fn engine(&self) -> &dyn storage::Engine {
        &*self.around.engine
    }

    pub(crate) fn observer(&self) -> &dyn Observer {
        &*self.around.observer
    }

    pub(crate) fn tuning(&self) -> &Tuning {
        &self.tuning
    }

    /// While the guard lives, this replica does not take itself for the only voter, and has no guests: another
    /// replica would not get what they bring.
    pub(crate) async fn begin_change(&self) -> ChangeGuard<'_> {
        self.mirror.changes.fetch_add(1, Ordering::SeqCst);
        self.mirror.sole_voter.store(false, Ordering::Release);
        let change = ChangeGuard(self);
        self.rouse();
        self.set_ticks(&self.running(), &self.rest.lock());
        self.guests_gone().await;
        change
    }

    /// Announces a proposal that is one of several in different ranges, so that the log writer can sync them together.
    pub fn announce_entry(&self) {
        self.writer().announce(1);
    }

    /// When the latest fsync of this replica's log entries ran.
    pub fn last_sync(&self) -> Option<std::ops::Range<std::time::Instant>> {
        self.running().log.last_sync.lock().clone()
    }

    /// While the guard exists, this stays the only replica, leads, and keeps its span. `None` if that is not so, or is
    /// about to change.
    pub fn admit_guest(&self) -> Option<Guest> {
        let guest = self.guests.clone().try_read_owned().ok()?;
        // In this order: a change that is not seen yet waits for this guest.
        let mirror = &self.mirror;
        let is_unchanging = mirror.changes.load(Ordering::SeqCst) == 0;
        let is_alone = match is_planted(PlantedBug::LearnersMissUnloggedWrites) {
            true => mirror.sole_voter.load(Ordering::Acquire),
            false => {
                mirror.is_alone.load(Ordering::Acquire) && self.descriptor().replicas.len() == 1
            }
        };
        let is_settled = is_unchanging && is_alone;
        let Leadership::Serving { term } = self.leadership() else { return None };
        // Else a split may still be on its way.
        let stays_alone = is_settled && mirror.leaseless_term.load(Ordering::Acquire) != term;
        stays_alone.then_some(guest)
    }

    pub async fn guests_gone(&self) {
        drop(self.guests.write().await);
    }

    pub fn is_stopped(&self) -> bool {
        self.stopping.load(Ordering::Acquire)
    }

    /// A deaf replica hears the candidate that it last voted for: the lease that it may have helped
    /// to live is that one's own.
    pub(crate) fn hears_votes_of(&self, candidate: ReplicaId) -> bool {
        let voted_for = || self.running().log.vote().map(|vote| vote.leader_id.node_id);
        self.hears_votes() || voted_for() == Some(candidate)
    }

    /// Whether an election that this replica took part in goes on.
    pub(crate) fn is_electing(&self) -> bool {
        self.running().log.is_electing()
    }

    pub(crate) fn hears_votes(&self) -> bool {
        self.deaf_to_votes_until.read().is_none_or(|until| tokio::time::Instant::now() >= until)
    }
}

/// Held during a write to this range that is in another range's log, or in none.
pub type Guest = tokio::sync::OwnedRwLockReadGuard<()>;

pub(crate) struct ChangeGuard<'a>(&'a Replica);

impl Drop for ChangeGuard<'_> {
    fn drop(&mut self) {
        self.0.mirror.changes.fetch_sub(1, Ordering::AcqRel);
        let running = self.0.running();
        let metrics = running.metrics.borrow_watched().clone();
        self.0.mirror_membership(&running, &metrics);
    }
}

/// Starting, watching, rebuilding.
impl Replica {
    pub(crate) async fn start(
        range: RangeId,
        id: ReplicaId,
        around: Surroundings,
        peers: Arc<Peers>,
        writer: Arc<LogWriter>,
        tuning: Arc<Tuning>,
        is_new: bool,
    ) -> Result<Arc<Self>> {
        let running = run(range, id, &around, &peers, &writer, &tuning).await?;
        let standing = match is_marked_for_rebuild(&*around.engine, range)? {
            true => Standing::surveying(),
            false => Standing::Intact,
        };
        let replica = Arc::new(Self {
            range,
            id,
            around,
            peers,
            writer,
            tuning,
            running: RwLock::new(Arc::new(running)),
            mirror: Mirror::new(),
            promise: Promise::new(),
            rest: Mutex::new(None),
            changing: tokio::sync::Mutex::new(()),
            moving: tokio::sync::Mutex::new(()),
            guests: Arc::default(),
            unlogged_writes: AtomicU64::new(0),
            deaf_to_votes_until: RwLock::new(None),
            stopping: AtomicBool::new(false),
            has_diverged: AtomicBool::new(false),
            pause: Pause::default(),
            pacing: Pacing::default(),
            standing: RwLock::new(standing),
        });
        replica.begin(is_new).await?;
        let watched = Arc::downgrade(&replica);
        let mut running = replica.running();
        tokio::spawn(async move {
            let mut failures = 0;
            let mut since = tokio::time::Instant::now();
            while mirror::watch(&watched, &running).await == Watched::Stopped {
                let Some(replica) = watched.upgrade() else { return };
                failures = if since.elapsed() > STEADY_AFTER { 1 } else { failures + 1 };
                since = tokio::time::Instant::now();
                match replica.rebuild(failures).await {
                    Some(rebuilt) => running = rebuilt,
                    None => return,
                }
            }
        });
        Ok(replica)
    }

    /// The first steps of a group that was just opened. `is_new`: for the first time.
    async fn begin(self: &Arc<Self>, is_new: bool) -> Result<()> {
        let running = self.running();
        let state = running.metrics.borrow_watched().clone();
        self.mirror_membership(&running, &state);
        if !self.may_lead() {
            self.wait_for_a_lease(false);
            return Ok(());
        }
        self.seek_a_leader(is_new).await
    }

    /// Lets a group take part in elections, after its start or after it was rebuilt.
    pub(crate) async fn seek_a_leader(self: &Arc<Self>, is_new: bool) -> Result<()> {
        let running = self.running();
        self.allow_elections();
        if self.is_alone().await? {
            let elected = running.raft.trigger().elect(false).await;
            return elected.map_err(|fatal| self.stopped(fatal));
        }
        if running.log.vote().is_some_and(|vote| vote.leader_id.term > 0) {
            self.wait_for_a_lease(is_new);
        }
        Ok(())
    }

    /// There may be a leader whose lease lives: no campaign until that lapsed. Nor a vote, unless `is_new`: it may have
    /// helped that lease to live, and no longer know of it.
    fn wait_for_a_lease(self: &Arc<Self>, is_new: bool) {
        let lease = self.tuning.election_timeout_max;
        if !is_new {
            *self.deaf_to_votes_until.write() = Some(tokio::time::Instant::now() + lease);
        }
        self.running().raft.runtime_config().elect(false);
        let replica = Arc::downgrade(self);
        // All may have been started again: one after the other asks for votes.
        let turn = self.tuning.heartbeat_interval * (self.id.0 % 3) as u32;
        tokio::spawn(async move {
            tokio::time::sleep(lease + turn).await;
            let Some(replica) = replica.upgrade() else { return };
            replica.allow_elections();
            if let Err(error) = replica.campaign().await {
                tracing::debug!(range = %replica.range(), %error, "no campaign");
            }
        });
    }

    pub(crate) fn allow_elections(&self) {
        // Held, so that a rebuild that begins now has the last word.
        let standing = self.standing.read();
        self.running().raft.runtime_config().elect(standing.may_lead());
    }

    /// Nobody else has a replica. Asks the group itself: its metrics know nothing right after a start.
    pub(crate) async fn is_alone(&self) -> Result<bool> {
        let (running, id) = (self.running(), self.id);
        let alone = running
            .raft
            .with_raft_state(move |state| mirror::is_alone(state.membership_state.effective(), id));
        alone.await.map_err(|fatal| self.stopped(fatal))
    }

    /// Campaigns if a majority would have it: a leader that others still hear is not disturbed.
    ///
    /// # Errors
    /// The group has stopped.
    pub async fn campaign(&self) -> Result<()> {
        // It does not know how long it must not vote, not even for itself.
        let must_wait = !self.hears_votes() || !self.may_lead();
        if must_wait || self.trusts_its_leader() || self.is_electing() {
            return Ok(());
        }
        self.rouse();
        let running = self.running();
        running.raft.trigger().elect(true).await.map_err(|fatal| self.stopped(fatal))
    }

    /// Campaigns now, without asking first whether it would win.
    pub(crate) async fn elect(&self) -> Result<()> {
        let running = self.running();
        running.raft.trigger().elect(false).await.map_err(|fatal| self.stopped(fatal))
    }

    /// Stops the group for good; its data stay.
    pub(crate) async fn stop(&self) {
        self.stopping.store(true, Ordering::Release);
        self.rouse();
        let was_leading = self.mirror.lose();
        if let Err(error) = self.running().raft.shutdown().await {
            tracing::warn!(range = %self.range, %error, "a Raft group did not shut down cleanly");
        }
        self.running().machine.retire();
        if was_leading {
            self.around.observer.leadership_lost(self.range);
        }
    }

    /// Opens the group again from disk after its core failed.
    async fn rebuild(self: &Arc<Self>, failures: u32) -> Option<Arc<Running>> {
        self.rouse();
        if self.mirror.lose() {
            self.around.observer.leadership_lost(self.range);
        }
        if self.stopping.load(Ordering::Acquire) {
            return None;
        }
        let reason = self.running().metrics.borrow_watched().running_state.clone();
        tracing::error!(range = %self.range, ?reason, failures, "a Raft group failed: restarting it");
        if failures <= REBUILDS_MAX {
            match self.reopen(Duration::from_millis(50 << failures)).await {
                Ok(running) => return Some(running),
                Err(error) => {
                    tracing::error!(range = %self.range, %error, "failed to restart a Raft group");
                }
            }
        }
        tracing::error!(range = %self.range, "a Raft group stays stopped: restart this node");
        self.stopping.store(true, Ordering::Release);
        self.rouse();
        None
    }

    async fn reopen(self: &Arc<Self>, pause: Duration) -> Result<Arc<Running>> {
        let old = self.running();
        let _ = old.raft.shutdown().await; // It reports the panic that brought us here.
        old.machine.retire();
        tokio::time::sleep(pause).await;
        self.writer.barrier().await.map_err(|error| self.stopped(error))?;
        if self.stopping.load(Ordering::Acquire) {
            return Err(self.stopped("it is shutting down"));
        }
        let running =
            run(self.range, self.id, &self.around, &self.peers, &self.writer, &self.tuning).await?;
        let running = Arc::new(running);
        *self.running.write() = running.clone();
        if let Err(error) = self.begin(false).await {
            tracing::error!(range = %self.range, %error, "a restarted Raft group stopped");
        }
        Ok(running)
    }
}

/// Whether `replica` has nearly all of the log of the leader that these are the metrics of.
pub(crate) fn has_nearly_all(leader: &Metrics, replica: ReplicaId) -> bool {
    let matched = leader.replication.as_ref().and_then(|all| all.get(&replica)?.index());
    matched.is_some_and(|matched| matched + HEIR_LAG_MAX >= leader.last_log_index.unwrap_or(0))
}

async fn run(
    range: RangeId,
    id: ReplicaId,
    around: &Surroundings,
    peers: &Arc<Peers>,
    writer: &Arc<LogWriter>,
    tuning: &Tuning,
) -> Result<Running> {
    let log = GroupLog::open(range, around.engine.clone(), writer.clone())?;
    let machine = Machine::open(around.clone(), id, log.clone())?;
    let pulse = Arc::new(Pulse::new(tuning.election_timeout_max, writer.clone()));
    let (peers, append_timeout) = (peers.clone(), tuning.election_timeout_max);
    let (wanted, heard) = watch::channel(0);
    let early_term = Arc::new(AtomicU64::new(0));
    let network = Network {
        early_term: early_term.clone(),
        peers,
        range,
        machine: machine.clone(),
        append_timeout,
        pulse: pulse.clone(),
        wanted: heard,
        appended: log.appended.subscribe(),
        overdue_end: log.overdue_end.clone(),
    };
    let enable_elect = !is_marked_for_rebuild(&*around.engine, range)?;
    let config = Arc::new(openraft::Config { enable_elect, ..tuning.raft_config(range)? });
    let raft =
        start_raft(id, config, network, log.clone(), machine.clone()).await.map_err(|fatal| {
            match machine.needs_snapshot() {
                true => ReplicationError::Damaged(fatal.to_string()),
                false => ReplicationError::Stopped { range, reason: fatal.to_string() },
            }
        })?;
    let metrics = raft.metrics();
    Ok(Running { raft, machine, log, metrics, pulse, early_term, wanted, roused: Notify::new() })
}

/// Boxed, or each crate that starts a replica would compile openraft's core again.
fn start_raft(
    id: ReplicaId,
    config: Arc<openraft::Config>,
    network: Network,
    log: Arc<GroupLog>,
    machine: Machine,
) -> BoxFuture<'static, std::result::Result<Raft, Fatal<TypeConfig>>> {
    Box::pin(Raft::new(id, config, network, log, machine))
}
