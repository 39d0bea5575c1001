//! Commit: everything in one range by one entry, everything else in two phases.
//!
//! ```text
//! one range, small        Commit ─▶ done: one Raft command
//! one range, SERIALIZABLE CommitValidated, likewise (validate.rs)
//! large                   written ahead, then one record: bulk.rs
//! several, node is alone  one entry in the log of one of them
//! several, few keys       PrewriteAsync every part ─▶ committed; the rest in the background
//! several                 Prewrite every part ─▶ C ─▶ CommitPrimary: decided
//!                                                └─▶ Resolve the other parts: few in the
//!                                                    background, many before the answer
//! no answer to the decision: ask again until `outcome_timeout`, then OutcomeUnknown (40003)
//! ```
//!
//! Two phases run in a task of their own: a client that goes away does not leave a commit half
//! done. One phase needs none, the leader carries it through by itself.

use crate::commit::CommitContext;
use crate::commit::checks::Checks;
use crate::commit::outcome_wait::OutcomeWait;
use crate::commit::prewrite::Prewritten;
use crate::commit::validate::REDRAWS_MAX;
use crate::routing::request_kinds::row_bytes;
use crate::routing::sender::surprise;
use crate::waits::FenceWait;
use admission::wait_limit;
use core_domain::hash::HashMap;
use core_domain::limits::Limit;
use core_domain::probes::CodeProbe;
use core_domain::{
    Key, KvError, KvResult, LockMode, RangeId, ReadSpan, Timestamp, TxnId, TxnStatus, WaitLimit,
    round_trips,
};
use futures::{FutureExt, StreamExt};
use replication::{COMMAND_BYTES_MAX, RangeDescriptor};
use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use tokio::task::JoinHandle;
use transactions::{
    LockedKey, Outcome, RangeError, RangeRequest, RangeResponse, Share, Write, kv_error,
};

/// Most that goes into one entry: commands are refused above 4 MiB.
pub(crate) const PART_BYTES_MAX: usize = 1 << 20;
const PART_KEYS_MAX: usize = 10_000;
/// Parts prewritten or resolved at once.
pub(crate) const PARTS_AT_ONCE: usize = 4;
/// A commit of more parts is answered when its intents are resolved: whoever wrote so much waits for
/// it, not those who come after.
const BACKGROUND_PARTS_MAX: usize = 8;
/// Between two looks at what became of an entry.
const ASK_AGAIN: Duration = Duration::from_millis(10);
/// It is decided all the same: not longer than this.
const RESOLVE_WAIT_MAX: Duration = Duration::from_secs(60);

// Rule 7.
const _: () = assert!(PART_BYTES_MAX < COMMAND_BYTES_MAX);

/// What one request of a commit carries.
#[derive(Clone, Debug)]
pub(crate) struct Part {
    pub descriptor: Arc<RangeDescriptor>,
    pub writes: Vec<Write>,
    pub locked: Vec<LockedKey>,
    pub bytes: usize,
}

impl Part {
    fn new(descriptor: Arc<RangeDescriptor>) -> Self {
        Self { descriptor, writes: Vec::new(), locked: Vec::new(), bytes: 0 }
    }

    pub(crate) fn keys(&self) -> Vec<Key> {
        let written = self.writes.iter().map(|write| &write.key);
        written.chain(self.locked.iter().map(|locked| &locked.key)).cloned().collect()
    }

    fn is_full(&self, more: usize) -> bool {
        self.bytes > 0
            && (self.bytes + more > PART_BYTES_MAX
                || self.writes.len() + self.locked.len() >= Limit::CommitPartKeys.of(PART_KEYS_MAX))
    }
}

/// A commit under way, detached from the transaction's handle.
#[derive(Clone)]
pub(crate) struct Commit {
    pub context: Arc<CommitContext>,
    pub txn: TxnId,
    pub primary: Key,
    pub writes: Arc<Vec<Write>>,
    pub locked: Arc<Vec<LockedKey>>,
    /// To be validated (protocol.md, rule 5).
    pub reads: Arc<[ReadSpan]>,
    /// A decision was sent and not answered: it may have been carried out, whatever comes after.
    pub sent: Arc<AtomicBool>,
    /// Prewritten so (async_commit.rs).
    pub asynchronous: Arc<AtomicBool>,
    /// Prewrites were sent. It keeps its protocol from then on, even if a merge leaves it with fewer ranges.
    pub prewritten: Arc<AtomicBool>,
    /// Its timestamps are drawn as the session reads.
    pub by_quorum: bool,
    /// Only a commit of one phase that holds no rows waits at a fence.
    pub fence_wait_limit: Option<Arc<dyn WaitLimit>>,
    pub checks: Arc<Checks>,
    /// It takes its locks itself, in these modes (rule 25).
    pub late_locks: Option<Arc<HashMap<Key, LockMode>>>,
    /// A timestamp that can be the floor of its first attempt.
    pub early_floor: Option<Timestamp>,
}

/// Runs a part of a commit that must not be dropped halfway, within the trace and the count of the caller's statement.
pub(crate) fn spawn_commit<T: Send + 'static>(
    part: impl Future<Output = T> + Send + 'static,
) -> JoinHandle<T> {
    tokio::spawn(telemetry::trace::inherit(round_trips::inherit(part)))
}

/// Why a commit did not succeed.
pub(crate) enum Failure {
    /// Certainly not committed, nor will it be.
    No(KvError),
    /// The keys moved between ranges, or the schema epoch advanced: plan again.
    Moved,
    /// Somebody has read that it did not commit at or below `above`: draw again.
    Pushed {
        above: Timestamp,
    },
    Unknown,
}

impl Commit {
    /// The writes and locked keys, cut by range and size.
    pub(crate) async fn parts(&self) -> KvResult<Vec<Part>> {
        let mut parts: Vec<Part> = Vec::new();
        let first = self.writes.first().map_or(&self.primary, |write| &write.key);
        let mut open = Part::new(self.context.sender.locate(first).await?);
        for write in self.writes.iter() {
            let bytes = write.key.len() + write.value.as_ref().map_or(0, |value| value.len());
            self.make_room(&mut parts, &mut open, &write.key, bytes).await?;
            open.bytes += bytes;
            open.writes.push(write.clone());
        }
        for locked in self.locked.iter() {
            // A locked key of the same range goes along with the writes: one entry.
            let here = parts.iter_mut().chain([&mut open]).find(|part| {
                part.descriptor.span.contains(&locked.key) && !part.is_full(locked.key.len())
            });
            if let Some(part) = here {
                part.bytes += locked.key.len();
                part.locked.push(locked.clone());
                continue;
            }
            self.make_room(&mut parts, &mut open, &locked.key, locked.key.len()).await?;
            open.bytes += locked.key.len();
            open.locked.push(locked.clone());
        }
        parts.push(open);
        let carried: usize = parts.iter().map(|part| part.writes.len() + part.locked.len()).sum();
        let keys = self.writes.len() + self.locked.len();
        assert_eq!(carried, keys, "rule 3: the parts of {} must carry all its keys", self.txn);
        Ok(parts)
    }

    /// The locked keys alone, cut by range and size.
    pub(crate) async fn locked_parts(&self) -> KvResult<Vec<Part>> {
        let mut parts: Vec<Part> = Vec::new();
        for locked in self.locked.iter() {
            let here = parts.iter_mut().find(|part| {
                part.descriptor.span.contains(&locked.key) && !part.is_full(locked.key.len())
            });
            let part = match here {
                Some(part) => part,
                None => {
                    parts.push(Part::new(self.context.sender.locate(&locked.key).await?));
                    parts.last_mut().expect("just pushed")
                }
            };
            part.bytes += locked.key.len();
            part.locked.push(locked.clone());
        }
        Ok(parts)
    }

    async fn make_room(
        &self,
        parts: &mut Vec<Part>,
        open: &mut Part,
        key: &Key,
        bytes: usize,
    ) -> KvResult<()> {
        if open.descriptor.span.contains(key) && !open.is_full(bytes) {
            return Ok(());
        }
        let descriptor = match open.descriptor.span.contains(key) {
            true => open.descriptor.clone(),
            false => self.context.sender.locate(key).await?,
        };
        parts.push(std::mem::replace(open, Part::new(descriptor)));
        Ok(())
    }

    fn assert_not_prewritten(&self) {
        let is_prewritten = self.prewritten.load(Ordering::Relaxed);
        assert!(!is_prewritten, "rule 10: {} commits in one phase after a prewrite", self.txn);
    }

    /// A timestamp that the commit has to be above, or is at.
    pub(crate) async fn draw(&self) -> KvResult<Timestamp> {
        match self.primary.advances_epoch() {
            true => self.context.oracle.draw_change(self.by_quorum).await,
            false => self.context.oracle.draw_by(self.by_quorum).await,
        }
    }

    pub(crate) async fn one_phase(
        &self,
        part: &Part,
        started: Instant,
    ) -> Result<Timestamp, Failure> {
        self.assert_not_prewritten();
        let floor = match self.verified_floor(std::slice::from_ref(part)).await {
            Ok(floor) => floor,
            Err(error) => return self.give_up(error).await,
        };
        let request = match self.reads.is_empty() {
            true => RangeRequest::Commit {
                txn: self.txn,
                primary: self.primary.clone(),
                floor: floor.at,
                writes: part.writes.clone(),
                locked: part.locked.clone(),
            },
            false => self.validated(part, floor.at),
        };
        let request = floor.wrap(self.with_locks(part, request));
        match self.decide(&part.descriptor, request, started).await {
            // It needs no lock that could be released, so only a marker stops a copy of the request that arrives later.
            Err(Failure::No(error))
                if self.late_locks.is_some() && !matches!(error, KvError::Unavailable { .. }) =>
            {
                self.sent.store(true, Ordering::Relaxed);
                self.give_up(error).await
            }
            // A copy without an answer could reach a new leader that has restored its locks (rule 27).
            Err(Failure::No(error @ KvError::Conflict { .. })) => self.give_up(error).await,
            decided => decided,
        }
    }

    /// Has `request`, which carries `part`, take the locks if the transaction has not.
    pub(crate) fn with_locks(&self, part: &Part, request: RangeRequest) -> RangeRequest {
        let Some(locks) = &self.late_locks else { return request };
        let mode_of = |write: &Write| match locks.get(&write.key) {
            Some(mode) => mode.and(LockMode::NoKeyExclusive),
            None => LockMode::NoKeyExclusive,
        };
        let modes = part.writes.iter().map(mode_of).collect();
        RangeRequest::WithLateLocks { modes, request: Box::new(request) }
    }

    /// Commits in all ranges by one entry, if no other node has replicas of them (`transactions`, commit/one_log.rs).
    /// `None`: it takes two phases.
    pub(crate) async fn one_log(&self, parts: &[Part]) -> Option<Result<Timestamp, Failure>> {
        self.assert_not_prewritten();
        let bytes: usize = parts.iter().map(|part| part.bytes).sum();
        // As far as is known here: clusters must not pay for the attempt.
        let is_alone = parts.iter().all(|part| part.descriptor.replicas.len() == 1);
        if !is_alone || bytes > PART_BYTES_MAX || !self.reads.is_empty() {
            return None;
        }
        // The catalog's changes have an order of their own, and only requests take late locks.
        if self.primary.is_system() || self.late_locks.is_some() {
            return None;
        }
        let store = &self.context.sender.store;
        let mut shares: BTreeMap<RangeId, Share> = BTreeMap::new();
        for part in parts {
            let range = part.descriptor.range;
            let group = store.group(range)?;
            self.context.sender.evaluator().count_request(range, None, 1);
            let (writes, locked) = (Vec::new(), Vec::new());
            let share = shares.entry(range).or_insert(Share { group, writes, locked });
            share.writes.extend_from_slice(&part.writes);
            share.locked.extend_from_slice(&part.locked);
        }
        let rows = || parts.iter().map(|part| row_bytes(&part.writes)).sum();
        if let Err(error) = self.context.sender.throttle(parts[0].descriptor.range, rows).await {
            return Some(self.give_up(error).await);
        }
        let floor = match self.own_floor().await {
            Ok(floor) => floor,
            Err(error) => return Some(self.give_up(error).await),
        };
        let shares: Vec<Share> = shares.into_values().collect();
        let (mut attempt, mut outcome_wait) = (0, OutcomeWait::begin());
        loop {
            let evaluator = self.context.sender.evaluator();
            let committed =
                pin!(evaluator.commit_in_one_log(self.txn, &self.primary, floor, &shares));
            let wait_min = self.context.sender.tuning.outcome_timeout;
            let Ok(committed) = wait_limit::within(wait_min, committed).await else {
                self.sent.store(true, Ordering::Relaxed);
                return Some(Err(Failure::Unknown));
            };
            match committed {
                Ok(committed) => return committed.map(Ok),
                Err(RangeError::WrongRange { .. }) => {
                    for part in parts {
                        self.context.sender.correct(part.descriptor.range, None).await;
                    }
                    return Some(Err(Failure::Moved));
                }
                Err(RangeError::Intents(foreign)) => {
                    if let Err(error) = self.context.resolver.clear_intents(foreign, attempt).await
                    {
                        return Some(Err(self.failure(error)));
                    }
                    (attempt, outcome_wait) = (attempt + 1, OutcomeWait::begin());
                }
                Err(RangeError::EpochAdvanced) => return Some(Err(self.checks.note_refusal())),
                Err(RangeError::Kv(error)) => return Some(Err(self.failure(error))),
                Err(error) => {
                    let may_be_done = matches!(error, RangeError::OutcomeUnknown { .. });
                    if !self.sent.fetch_or(may_be_done, Ordering::Relaxed) && !may_be_done {
                        // Somebody else leads, or is asked for: the sender finds out.
                        return None;
                    }
                    if outcome_wait.is_over(&self.context.sender, &parts[0].descriptor) {
                        return Some(Err(Failure::Unknown));
                    }
                    tokio::time::sleep(ASK_AGAIN).await;
                }
            }
        }
    }

    /// Sends what decides the transaction until somebody knows how it was decided.
    pub(crate) async fn decide(
        &self,
        descriptor: &RangeDescriptor,
        request: RangeRequest,
        started: Instant,
    ) -> Result<Timestamp, Failure> {
        let (mut attempt, mut outcome_wait) = (0, OutcomeWait::begin());
        // It lasts through the next attempt, so that views of locks show no gap.
        let mut _fence_wait = None;
        loop {
            let sender = &self.context.sender;
            match sender.send_noting(descriptor, request.clone(), &self.sent).await {
                Ok((RangeResponse::Committed(at), _)) => return Ok(at),
                Ok((RangeResponse::Pushed { above }, _)) => return Err(Failure::Pushed { above }),
                Ok((other, _)) => return Err(Failure::No(surprise("a commit", &other))),
                Err(RangeError::WrongRange { .. }) => return Err(Failure::Moved),
                Err(RangeError::EpochAdvanced) => return Err(self.checks.note_refusal()),
                Err(RangeError::Intents(foreign)) => {
                    if self.late_locks.is_some() {
                        // A copy of the request may find the intents gone.
                        self.sent.store(true, Ordering::Relaxed);
                    }
                    let limit = self.fence_wait_limit.as_ref();
                    let wait =
                        FenceWait::begin(&self.context.waits, self.txn, &foreign, limit, started);
                    _fence_wait = wait.map_err(|error| self.failure(error))?;
                    let cleared = self.context.resolver.clear_intents(foreign, attempt).await;
                    cleared.map_err(|error| self.failure(error))?;
                    (attempt, outcome_wait) = (attempt + 1, OutcomeWait::begin());
                }
                Err(RangeError::OutcomeUnknown { .. }) => {
                    self.sent.store(true, Ordering::Relaxed);
                    if outcome_wait.is_over(sender, descriptor) {
                        return Err(Failure::Unknown);
                    }
                }
                // An earlier attempt may still arrive when there is room again. A full disk takes the marker that stops it.
                Err(RangeError::Kv(error @ KvError::DiskFull(_))) => {
                    return self.give_up(error).await;
                }
                Err(error) => {
                    let error = kv_error(descriptor.range, error);
                    if self.sent.load(Ordering::Relaxed)
                        && matches!(error, KvError::Unavailable { .. })
                        && !outcome_wait.is_over(sender, descriptor)
                    {
                        continue;
                    }
                    return Err(self.failure(error));
                }
            }
        }
    }

    /// After an attempt that may have succeeded, only the leader's own words are certain.
    pub(crate) fn failure(&self, error: KvError) -> Failure {
        let says_leader = match &error {
            // Its own versions are in its way: it is committed.
            KvError::Conflict { other, .. } => *other != self.txn,
            KvError::LockLost { .. } | KvError::Aborted { .. } => true,
            _ => false,
        };
        if self.sent.load(Ordering::Relaxed) && !says_leader {
            Failure::Unknown
        } else {
            Failure::No(error)
        }
    }

    pub(crate) async fn two_phases(
        &self,
        parts: Vec<Part>,
        started: Instant,
    ) -> Result<Timestamp, Failure> {
        let prewritten = match self.prewrite(&parts, self.leaders_allocate()).await {
            Ok(prewritten) => prewritten,
            Err(failure) => return self.roll_back(failure, &parts).await,
        };
        let decide = |at| self.commit_primary(&parts[0], at, started);
        let committed = self.decide_validated(prewritten, decide).await;
        match committed {
            Ok(at) => {
                CodeProbe::TwoPhaseCommit.reach();
                let others: Vec<Part> = parts.into_iter().skip(1).collect();
                let many = others.len() > BACKGROUND_PARTS_MAX;
                let resolved = tokio::spawn(self.clone().resolve(others, Outcome::Committed(at)));
                if many {
                    // Decided all the same if the task is lost: others finish it.
                    let _ = tokio::time::timeout(RESOLVE_WAIT_MAX, resolved).await;
                }
                Ok(at)
            }
            Err(Failure::Unknown) => Err(Failure::Unknown),
            Err(failure) => self.roll_back(failure, &parts).await,
        }
    }

    /// Gets a commit timestamp, validates at it and calls `decide`, again after each push.
    pub(crate) async fn decide_validated<F: Future<Output = Result<Timestamp, Failure>>>(
        &self,
        mut prewritten: Prewritten,
        decide: impl Fn(Timestamp) -> F,
    ) -> Result<Timestamp, Failure> {
        let mut redraws = 0;
        loop {
            let commit = match prewritten {
                Prewritten::At(commit) => Ok(commit),
                Prewritten::From(min_commit) => self.draw_at_least(min_commit).await,
            };
            let commit = commit.map_err(|error| self.failure(error))?;
            self.checks.verify(commit).await.map_err(Failure::No)?;
            if !self.reads.is_empty() {
                Box::pin(self.validate(commit, redraws)).await?;
            }
            match decide(commit).await {
                Err(Failure::Pushed { above })
                    if self.reads.is_empty() || redraws < REDRAWS_MAX =>
                {
                    CodeProbe::CommitPushed.reach();
                    prewritten = Prewritten::From(prewritten.min_commit().max(above.next()));
                    redraws += 1;
                }
                Err(Failure::Pushed { .. }) => {
                    let key = self.primary.clone();
                    return Err(Failure::No(KvError::Conflict { key, other: self.txn }));
                }
                decided => return decided,
            }
        }
    }

    pub(crate) async fn commit_primary(
        &self,
        part: &Part,
        commit: Timestamp,
        started: Instant,
    ) -> Result<Timestamp, Failure> {
        let keys = part.keys();
        let mut request = RangeRequest::CommitPrimary {
            txn: self.txn,
            primary: self.primary.clone(),
            commit,
            keys,
        };
        let mut descriptor = part.descriptor.clone();
        loop {
            match self.decide(&descriptor, request.clone(), started).await {
                Err(Failure::Moved) => {
                    CodeProbe::PrimaryMovedAfterPrewrite.reach();
                    // The intents moved along: decide at the primary alone, the rest is resolved.
                    let located = self.context.sender.locate(&self.primary).await;
                    descriptor = located.map_err(|error| self.failure(error))?;
                    request = RangeRequest::CommitPrimary {
                        txn: self.txn,
                        primary: self.primary.clone(),
                        commit,
                        keys: Vec::new(),
                    };
                }
                Ok(at) => {
                    if !Arc::ptr_eq(&descriptor, &part.descriptor) {
                        let left = vec![part.clone()];
                        tokio::spawn(self.clone().resolve(left, Outcome::Committed(at)));
                    }
                    return Ok(at);
                }
                Err(failure) => return Err(failure),
            }
        }
    }

    /// Decides the rollback at the primary, then cleans up; unless the commit came first.
    pub(crate) async fn roll_back(
        &self,
        why: Failure,
        parts: &[Part],
    ) -> Result<Timestamp, Failure> {
        let (txn, primary) = (self.txn, self.primary.clone());
        if matches!(why, Failure::Moved) {
            // Nothing is decided: the same transaction goes on with new parts. Its prewrites are
            // repeated as they are, those of keys that moved included.
            return Err(Failure::Moved);
        }
        let request = RangeRequest::Rollback { txn, primary: primary.clone() };
        match self.context.sender.at_key(&primary, request).await {
            Ok(RangeResponse::Status(TxnStatus::Committed(at))) => {
                CodeProbe::RollbackFoundCommit.reach();
                tokio::spawn(self.clone().resolve(parts.to_vec(), Outcome::Committed(at)));
                Ok(at)
            }
            Ok(_) => {
                self.clone().resolve(parts.to_vec(), Outcome::RolledBack).await;
                Err(why)
            }
            // All its prewrites may be there: then it is committed.
            Err(_) if self.asynchronous.load(Ordering::Relaxed) => Err(Failure::Unknown),
            // Whoever meets the intents will roll back: nobody keeps the transaction alive.
            Err(error) => {
                tracing::info!(%txn, %error, "failed to roll back a transaction's intents: later readers will remove them");
                // One part's refusal says nothing of an earlier attempt that had all in one range.
                Err(if self.sent.load(Ordering::Relaxed) { Failure::Unknown } else { why })
            }
        }
    }

    pub(crate) async fn resolve(self, parts: Vec<Part>, outcome: Outcome) {
        let mut resolving = Vec::with_capacity(parts.len());
        for part in &parts {
            resolving.push(self.context.resolver.resolve(self.txn, outcome, part.keys()).boxed());
        }
        let mut resolved = futures::stream::iter(resolving).buffer_unordered(PARTS_AT_ONCE);
        while let Some(result) = resolved.next().await {
            if let Err(error) = result {
                tracing::debug!(txn = %self.txn, %error, "failed to resolve a committed transaction's intents: later readers will resolve them");
            }
        }
    }
}
