//! Rebuilds the replicas of a node that has lost synced writes.
//!
//! Raft relies on a replica remembering its votes and the entries that it acknowledged. One that forgot
//! them could elect a leader that lacks committed entries, or follow a leader that it had helped to depose.
//! So every replica of such a node is marked on disk, and goes through these states:
//!
//! ```text
//! Surveying   takes no entries and no votes; asks the others for their votes and logs (`replica/survey.rs`)
//!    │ the reports bound what it may have promised: it adopts the highest vote
//! Copying     follows the leader; does not campaign, and votes only for logs that reach the bound
//!    │ its own log reaches the bound
//! Applying    a full member; right halves of the splits that it replays inherit the mark
//!    │ it has applied up to the bound: the mark is removed
//! Intact
//! ```
//!
//! A node learns of the loss from its engine at start ([`note_loss`]), or from a leader that finds
//! acknowledged entries gone. It keeps its identity and its data, and is sent only what it lacks.
//!
//! If too few intact replicas report, a replica stays in `Surveying` and the log says why. With
//! [`Tuning::accept_data_loss`](crate::Tuning) it goes on with the longest log that is left.
//!
//! Not detected: a directory that was replaced by an older copy, until a leader that saw the newer state
//! reaches it.

use crate::descriptor::RangeDescriptor;
use crate::error::{Result, storage_error};
use crate::log::format::{self, Tag};
use crate::log::group::{is_marked_for_rebuild, mark_for_rebuild, read_record};
use crate::machine::Meta;
use crate::network::message::{Envelope, Message, Reply};
use crate::raft_types::Place;
use crate::replica::standing::{SURVEY_TIMEOUT, Standing};
use crate::replica::survey::Survey;
use crate::replica::{Leadership, Replica};
use crate::store::{Store, ranges_on_disk};
use core_domain::services::{Blocker, ToBlocker, Tracker};
use core_domain::{NodeId, RangeId, ReplicaId};
use futures::future::join_all;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::collections::HashSet;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;
use storage::{Cf, EngineReader, LogLoss, LossKind, WriteBatch};
use tokio::sync::Notify;
use tokio::time::Instant;

/// In the local family, sealed as in `log/format.rs`: the last [`Loss`]. It is never removed.
const LOSS_KEY: &[u8] = b"lost-writes";
const ROUND_INTERVAL: Duration = Duration::from_millis(100);
/// How long silent nodes are waited for before the operator is told, or a loss is accepted without them.
const SILENT_NODES_TIMEOUT: Duration = Duration::from_secs(5);
const COMPLAINT_INTERVAL: Duration = Duration::from_secs(30);

#[derive(Clone, Serialize, Deserialize)]
struct Loss {
    description: String,
    /// No more than a crash can tear: going on without it needs no operator.
    is_torn_end: bool,
}

/// The writes that make a store rebuild all replicas in `left`, which is what survived `loss`.
///
/// # Errors
/// Of the disk.
pub fn note_loss(left: &dyn EngineReader, loss: &LogLoss) -> Result<WriteBatch> {
    let mut is_torn_end = loss.kind == LossKind::TornEnd;
    let mut description = loss.to_string();
    // A rebuild after a greater loss may have been interrupted.
    if let Some(before) = read_loss(left)?.filter(|before| is_torn_end && !before.is_torn_end)
        && has_marks(left)?
    {
        (is_torn_end, description) = (false, before.description);
    }
    let mut batch = WriteBatch::new();
    batch.put(Cf::Local, LOSS_KEY, format::seal(&Loss { description, is_torn_end }));
    // The lost writes may have recorded that some of these values were given out.
    batch.delete(Cf::Local, core_domain::kv::RESERVES_KEY);
    for range in ranges_on_disk(left)? {
        if read_record::<Meta>(left, range, Tag::Meta)?.is_some() {
            mark_for_rebuild(&mut batch, range);
        }
    }
    Ok(batch)
}

/// Whether a range in `engine` has a replica on another node.
///
/// # Errors
/// Of the disk.
pub fn has_replicas_elsewhere(engine: &dyn EngineReader) -> Result<bool> {
    for range in ranges_on_disk(engine)? {
        let descriptor: Option<RangeDescriptor> = read_record(engine, range, Tag::Descriptor)?;
        if descriptor.is_some_and(|descriptor| descriptor.replicas.len() > 1) {
            return Ok(true);
        }
    }
    Ok(false)
}

fn has_marks(engine: &dyn EngineReader) -> Result<bool> {
    let ranges = ranges_on_disk(engine)?;
    ranges
        .into_iter()
        .try_fold(false, |found, range| Ok(found || is_marked_for_rebuild(engine, range)?))
}

fn read_loss(engine: &dyn EngineReader) -> Result<Option<Loss>> {
    let stored = engine.get(Cf::Local, LOSS_KEY).map_err(storage_error)?;
    stored.map(|bytes| format::unseal(&bytes)).transpose()
}

/// For `/metrics` and `/ready`.
#[derive(Clone, Debug, Default)]
pub struct RebuildStatus {
    /// Replicas here that are being rebuilt.
    pub pending: usize,
    /// Replicas here that were rebuilt since the start.
    pub completed: u64,
    /// Other nodes whose loss a leader here was the first to notice.
    pub reversions_noticed: u64,
    /// Why a rebuild cannot go on, and the way out.
    pub obstacle: Option<String>,
}

/// A store's part of the state.
pub(crate) struct Rebuilds {
    loss: Mutex<Option<Loss>>,
    /// This process knows that writes were lost before its start.
    is_aware: AtomicBool,
    accepts_loss: bool,
    completed: AtomicU64,
    obstacle: Mutex<Option<String>>,
    work: Arc<Notify>,
}

impl Rebuilds {
    pub fn load(engine: &dyn EngineReader, accepts_loss: bool) -> Result<Self> {
        let loss = read_loss(engine)?;
        let is_aware = AtomicBool::new(loss.is_some() && has_marks(engine)?);
        let (completed, obstacle, work) = Default::default();
        Ok(Self { loss: Mutex::new(loss), is_aware, accepts_loss, completed, obstacle, work })
    }

    pub fn has_ever_lost(&self) -> bool {
        self.loss.lock().is_some()
    }

    pub fn wake(&self) {
        self.work.notify_one();
    }

    /// Whether to go on although `survey` is not conclusive.
    fn accepts(&self, survey: &Survey, has_waited: bool) -> bool {
        let is_torn_end = self.loss.lock().as_ref().is_some_and(|loss| loss.is_torn_end);
        // A sole voter waits, too: another node may know of voters that were added since.
        let is_complete = survey.silent.is_empty() && (survey.has_other_voters || has_waited);
        survey.majority_reported
            && (self.accepts_loss && (is_complete || has_waited) || is_torn_end && is_complete)
    }

    fn explain(&self, range: RangeId, survey: &Survey) -> String {
        let loss = self.loss.lock().as_ref().map(|loss| loss.description.clone());
        format!(
            "{}, and {range} cannot be rebuilt: too few of its other replicas are intact (damaged \
             too: {}, not answering: {}). Start the nodes that are down, or restart this node with \
             --accept-data-loss to go on with the longest log that is left",
            loss.unwrap_or_default(),
            survey.damaged.len(),
            survey.silent.len(),
        )
    }
}

impl Drop for Rebuilds {
    fn drop(&mut self) {
        self.wake(); // The task ends.
    }
}

/// Drives the rebuilds of a store until it is dropped.
pub(crate) async fn run(store: Weak<Store>, tracker: Tracker) {
    let Some(work) = store.upgrade().map(|store| store.rebuilds.work.clone()) else { return };
    let mut told = HashSet::new();
    let mut complained: Option<Instant> = None;
    while let Some(store) = store.upgrade() {
        let pending = store.pending_rebuilds();
        if pending.is_empty() {
            *store.rebuilds.obstacle.lock() = None;
            told.clear();
            tracker.finish();
            drop(store);
            work.notified().await;
            continue;
        }
        tracker.begin_step();
        let steps = join_all(pending.iter().map(|replica| store.advance_rebuild(replica)));
        let (steps, ()) = tokio::join!(steps, store.announce_rebuild(&mut told));
        let (mut obstacle, mut failure) = (None, None);
        for (replica, step) in pending.iter().zip(steps) {
            match step {
                Ok(found) => obstacle = obstacle.or(found),
                Err(error) => {
                    tracing::warn!(range = %replica.range(), %error, "rebuild delayed");
                    failure = Some(error.to_blocker());
                }
            }
        }
        if let Err(error) = store.finish_rebuilds(&pending).await {
            tracing::warn!(%error, "rebuild delayed");
            failure = Some(error.to_blocker());
        }
        match failure.or(obstacle.is_some().then_some(Blocker::UnavailableRange)) {
            Some(blocker) => tracker.end_attempt(Some(blocker)),
            None => tracker.progress(),
        }
        if let Some(obstacle) = &obstacle
            && complained.is_none_or(|at| at.elapsed() >= COMPLAINT_INTERVAL)
        {
            tracing::error!("{obstacle}");
            complained = Some(Instant::now());
        }
        *store.rebuilds.obstacle.lock() = obstacle;
        drop((store, pending));
        tokio::time::sleep(ROUND_INTERVAL).await;
    }
}

impl Store {
    pub fn rebuild_status(&self) -> RebuildStatus {
        RebuildStatus {
            pending: self.pending_rebuilds().len(),
            completed: self.rebuilds.completed.load(Ordering::Relaxed),
            reversions_noticed: self.peers().reversions(),
            obstacle: self.rebuilds.obstacle.lock().clone(),
        }
    }

    /// Answers [`Message::Survey`].
    pub(crate) async fn report(&self, range: RangeId) -> Reply {
        let Some(replica) = self.group(range) else { return Reply::Absent };
        match replica.report().await {
            Ok(report) => Reply::Report(Box::new(report)),
            Err(error) => Reply::Failed(error.to_string()),
        }
    }

    /// Answers [`Message::Reverted`]. All ranges share one disk, so all are rebuilt.
    pub(crate) async fn hear_of_reversion(&self, range: RangeId) -> Reply {
        let _changing = self.changing.lock().await;
        if self.rebuilds.is_aware.load(Ordering::Acquire) {
            return Reply::Noted { is_news: false };
        }
        let description = format!(
            "this node has lost entries of {range} that it had acknowledged (is its data directory \
             an older copy?)"
        );
        let loss = Loss { description, is_torn_end: false };
        let mut replicas = self.groups();
        // One that a majority has elected since the start is beyond recall.
        replicas.retain(|replica| replica.leadership() == Leadership::Follower);
        let mut batch = WriteBatch::new();
        batch.put(Cf::Local, LOSS_KEY, format::seal(&loss));
        replicas.iter().for_each(|replica| mark_for_rebuild(&mut batch, replica.range()));
        if let Err(error) = self.engine().write(batch, true) {
            return Reply::Failed(error.to_string());
        }
        replicas.iter().for_each(|replica| replica.begin_rebuild());
        tracing::error!("{}: its replicas are rebuilt from the other nodes", loss.description);
        *self.rebuilds.loss.lock() = Some(loss);
        self.rebuilds.is_aware.store(true, Ordering::Release);
        self.rebuilds.wake();
        Reply::Noted { is_news: true }
    }

    /// This node empties replicas on purpose (`repair.rs`), so a leader that finds their entries gone tells it nothing new.
    /// Returns the record of that.
    pub(crate) fn note_replacement(&self) -> WriteBatch {
        let loss = Loss {
            description: "this node has emptied damaged replicas".to_owned(),
            is_torn_end: false,
        };
        let mut batch = WriteBatch::new();
        batch.put(Cf::Local, LOSS_KEY, format::seal(&loss));
        *self.rebuilds.loss.lock() = Some(loss);
        self.rebuilds.is_aware.store(true, Ordering::Release);
        batch
    }

    /// Answers [`Message::Rebuilding`]. A quiesced leader sends no heartbeats, and would not notice
    /// that its follower on `node` is gone.
    pub(crate) fn wake_ranges_of(&self, node: NodeId) {
        let mut replicas = self.groups();
        replicas.retain(|replica| replica.descriptor().replica_on(node).is_some());
        replicas.retain(|replica| replica.leadership() != Leadership::Follower);
        replicas.iter().for_each(|replica| replica.rouse());
    }

    fn pending_rebuilds(&self) -> Vec<Arc<Replica>> {
        let mut replicas = self.groups();
        replicas.retain(|replica| replica.is_rebuilding() && !replica.is_stopped());
        replicas
    }

    /// Sends [`Message::Rebuilding`] to the nodes that are not in `told` yet.
    async fn announce_rebuild(&self, told: &mut HashSet<NodeId>) {
        let mut places = self.peers().known_places();
        places.retain(|place| place.node != self.node() && !told.contains(&place.node));
        let telling = places.into_iter().map(|Place { node, address }| async move {
            let message = Message::Rebuilding { node: self.node() };
            let envelope = Envelope { node, range: RangeId(0), to: ReplicaId(0), message };
            let reply = self.peers().send(&address, &envelope, SURVEY_TIMEOUT).await;
            matches!(reply, Ok(Reply::Done)).then_some(node)
        });
        told.extend(join_all(telling).await.into_iter().flatten());
    }

    /// Takes the next step if it is due. Returns what stands in its way, if that needs an operator.
    async fn advance_rebuild(&self, replica: &Arc<Replica>) -> Result<Option<String>> {
        let (range, running) = (replica.range(), replica.running());
        let standing = *replica.standing.read();
        match standing {
            Standing::Surveying { since } => {
                let survey = replica.survey().await?;
                let has_waited = since.elapsed() >= SILENT_NODES_TIMEOUT;
                if !survey.is_conclusive {
                    if !self.rebuilds.accepts(&survey, has_waited) {
                        return Ok(has_waited.then(|| self.rebuilds.explain(range, &survey)));
                    }
                    tracing::warn!(
                        %range, last_index = survey.floor.last.map(|last| last.index),
                        "data loss accepted: the range goes on with the longest log that is left"
                    );
                }
                replica.adopt(survey.floor).await?;
            }
            Standing::Copying { upto } if running.log.last() >= upto => {
                *replica.standing.write() = Standing::Applying { upto };
                replica.seek_a_leader(true).await?;
            }
            Standing::Copying { .. } | Standing::Applying { .. } | Standing::Intact => {}
        }
        Ok(None)
    }

    /// Removes the marks of those of `pending` that have applied up to their bounds.
    async fn finish_rebuilds(&self, pending: &[Arc<Replica>]) -> Result<()> {
        let has_applied = |replica: &&Arc<Replica>| {
            let standing = *replica.standing.read();
            matches!(standing, Standing::Applying { upto } if replica.running().machine.applied() >= upto)
        };
        let mut finished: Vec<_> = pending.iter().filter(has_applied).collect();
        if finished.is_empty() {
            return Ok(());
        }
        let _changing = self.changing.lock().await;
        // The mark of a removed replica would be its successor's.
        finished.retain(|replica| !replica.is_stopped() && has_applied(replica));
        let mut batch = WriteBatch::new();
        for replica in &finished {
            batch.delete(Cf::Raft, format::key(replica.range(), Tag::Rebuilding));
        }
        // Synced: if a crash brought a mark back, the loss of another replica would leave too few intact ones.
        self.engine().write(batch, true).map_err(storage_error)?;
        for replica in finished {
            self.rebuilds.completed.fetch_add(1, Ordering::Relaxed);
            *replica.standing.write() = Standing::Intact;
            tracing::info!(range = %replica.range(), "replica rebuilt");
        }
        Ok(())
    }
}
