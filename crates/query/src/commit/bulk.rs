//! Transactions that write ahead of their commit, because of their size.
//!
//! ```text
//! insert  ─▶ open part ─┐ full                                     commit: drain, one small record
//! put     ─▶ buffer ────┤ over the budget, or at the commit        rollback: drain, one small record
//!                       ▼
//!            BulkWrite to the leaders, PARTS_AT_ONCE at a time ─▶ hidden versions
//! ```
//!
//! From the first part on, memory is bounded by the parts under way and by what is buffered since.
//! Own reads of what was sent go through `OwnGet` and `OwnScan`, after all parts have arrived.
//!
//! What a SERIALIZABLE one has read is validated between the preparation of its ranges and the decision, as in any
//! commit of two phases (validate.rs), also where it has one range only.
//!
//! What it does not do: `ROLLBACK TO SAVEPOINT` behind a part that was sent. That is refused.

use crate::commit::CommitContext;
use crate::commit::outcome_wait::OutcomeWait;
use crate::commit::parts::{Part, PartCutter};
use crate::commit::phases::{Commit, Failure};
use crate::commit::prewrite::Prewritten;
use crate::routing::sender::surprise;
use core_domain::{
    Key, KvError, KvResult, PackedRows, PackedWrites, RangeId, Span, Timestamp, TxnId, TxnStatus,
    WaitPolicy,
};
use parking_lot::Mutex;
use replication::RangeDescriptor;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Instant;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::AbortHandle;
use transactions::{
    BulkPart, BulkScope, LockedKey, Outcome, RangeError, RangeRequest, RangeResponse, kv_error,
};

/// Short parts on their way. While one is written, the next are evaluated. A long one counts twice.
const PARTS_AT_ONCE: u32 = 4;

/// What a transaction has sent ahead.
pub(crate) struct Bulk {
    permits: Arc<Semaphore>,
    state: Mutex<BulkState>,
    /// Locked after `state`.
    cutter: Mutex<PartCutter>,
}

#[derive(Default)]
struct BulkState {
    sequence: u32,
    /// Rows that must be new, until they fill a part.
    open: PackedRows,
    is_open_unsorted: bool,
    wait: Option<WaitPolicy>,
    /// Where parts were sent to.
    spans: Vec<Span>,
    failure: Option<KvError>,
    /// A key of `insert` that holds something.
    present: Option<Key>,
    /// Parts under way.
    sending: Vec<AbortHandle>,
    /// The primary, once `BulkPrepare` was sent: somebody may ask there.
    prepared: Option<Key>,
}

impl Bulk {
    pub fn new(cutter: PartCutter) -> Arc<Self> {
        let permits = Arc::new(Semaphore::new(PARTS_AT_ONCE as usize));
        let cutter = Mutex::new(cutter);
        Arc::new(Self { permits, state: Mutex::default(), cutter })
    }

    /// Adds rows that must be new to the open part. Returns whether that part is full.
    ///
    /// # Errors
    /// The key of an earlier row that turned out to exist. Nothing is added then.
    pub fn add_new_rows(&self, rows: &PackedRows, wait: WaitPolicy) -> Result<bool, Key> {
        let mut state = self.state.lock();
        if let Some(key) = state.present.take() {
            return Err(key);
        }
        state.wait = Some(wait);
        let last = state.open.len().checked_sub(1).map(|last| state.open.get(last).0);
        let ascends = last.into_iter().chain(rows.keys()).is_sorted();
        state.is_open_unsorted |= !ascends;
        state.open.append(rows);
        Ok(self.cutter.lock().is_due(&state.open))
    }

    /// Empties the open part. Returns its rows in key order, and how they wait for locks.
    pub fn take_open(&self) -> (PackedWrites, WaitPolicy) {
        let mut state = self.state.lock();
        let rows = state.open.take();
        let rows = if std::mem::take(&mut state.is_open_unsorted) { rows.sorted() } else { rows };
        (rows.into(), state.wait.unwrap_or(WaitPolicy::Wait(None)))
    }

    /// Takes the next part from `writes`.
    pub fn cut(&self, writes: &mut PackedWrites) -> Option<Part> {
        self.cutter.lock().cut(writes)
    }

    /// The key of a new row that turned out to exist.
    pub fn take_present(&self) -> Option<Key> {
        self.state.lock().present.take()
    }

    /// Where parts were sent to.
    pub fn spans(&self) -> Vec<Span> {
        self.state.lock().spans.clone()
    }

    /// Waits until one more part may be in flight.
    ///
    /// # Errors
    /// That of an earlier part.
    pub async fn reserve(&self, is_long: bool) -> KvResult<OwnedSemaphorePermit> {
        let count = 1 + u32::from(is_long);
        let Ok(permit) = self.permits.clone().acquire_many_owned(count).await else {
            return Err(KvError::Internal("a transaction's permits were closed".into()));
        };
        self.check()?;
        Ok(permit)
    }

    /// Sends a part that lies in `span`, in the background. `make` gets its sequence number.
    pub fn send(
        self: &Arc<Self>,
        context: &Arc<CommitContext>,
        permit: OwnedSemaphorePermit,
        span: Span,
        make: impl FnOnce(u32) -> BulkPart,
    ) {
        let sequence = {
            let mut state = self.state.lock();
            state.spans.push(span);
            state.sequence += 1;
            state.sequence
        };
        let part = make(sequence);
        let (context, told) = (context.clone(), self.clone());
        let task = tokio::spawn(async move {
            let began = Instant::now();
            let delivered = deliver(&context, part).await;
            told.cutter.lock().note_delivery(permit.num_permits() > 1, began.elapsed());
            match delivered {
                Ok(None) => {}
                Ok(Some(key)) => {
                    told.state.lock().present.get_or_insert(key);
                }
                Err(error) => {
                    let error = match error {
                        KvError::DiskFull(reason) => KvError::LargerThanDisk(reason),
                        error => error,
                    };
                    told.state.lock().failure.get_or_insert(error);
                }
            }
            drop(permit);
        });
        let mut state = self.state.lock();
        state.sending.retain(|task| !task.is_finished());
        state.sending.push(task.abort_handle());
    }

    /// Fails if a part has failed.
    pub fn check(&self) -> KvResult<()> {
        self.state.lock().failure.clone().map_or(Ok(()), Err)
    }

    /// Whether one of the spans that were written may touch `span`.
    pub fn touches(&self, span: &Span) -> bool {
        let state = self.state.lock();
        let is_within = |key: &[u8]| span.contains_bytes(key);
        let touches_open = match state.is_open_unsorted {
            true => state.open.keys().any(is_within),
            false => state.open.first_from(span.start.as_slice()).is_some_and(is_within),
        };
        touches_open || state.spans.iter().any(|sent| sent.overlaps(span))
    }

    /// The ranges that have some of it, each with a key of its own.
    pub(crate) async fn places(
        &self,
        context: &CommitContext,
    ) -> KvResult<Vec<(Arc<RangeDescriptor>, Key)>> {
        let spans = self.state.lock().spans.clone();
        let ranges = ranges_of(context, &spans).await?.into_iter();
        Ok(ranges.map(|range| (range.clone(), range.span.start.clone())).collect())
    }

    /// Waits until all parts have arrived.
    pub async fn drain(&self) -> KvResult<()> {
        // Never closed: the permits all come back.
        let _all = self.permits.acquire_many(PARTS_AT_ONCE).await;
        self.check()
    }
}

/// The ranges that `spans` lie in.
pub(crate) async fn ranges_of(
    context: &CommitContext,
    spans: &[Span],
) -> KvResult<Vec<Arc<RangeDescriptor>>> {
    let mut ranges: BTreeMap<RangeId, Arc<RangeDescriptor>> = BTreeMap::new();
    for span in spans {
        let mut at = span.start.clone();
        if ranges.values().any(|range| range.span.contains_span(span)) {
            continue;
        }
        loop {
            let descriptor = context.sender.locate(&at).await?;
            let end = descriptor.span.end.clone();
            ranges.insert(descriptor.range, descriptor);
            if end.is_empty() || end >= span.end {
                break;
            }
            at = end;
        }
    }
    Ok(ranges.into_values().collect())
}

/// Brings a part to its ranges, until they have it. A key that should have held nothing, if one did.
async fn deliver(context: &CommitContext, part: BulkPart) -> KvResult<Option<Key>> {
    let mut outcome_wait = OutcomeWait::begin();
    let mut left = part.writes.clone();
    let mut attempt = 0;
    while let Some((first, _)) = left.bounds() {
        let descriptor = context.sender.locate(&first.into()).await?;
        let run = left.partition_point(|at| descriptor.span.contains_bytes(left.get(at).key));
        let mut rest = left.clone();
        let writes = rest.split_to(run.max(1));
        let answer = context
            .sender
            .send(&descriptor, RangeRequest::BulkWrite(BulkPart { writes, ..part }))
            .await;
        if !matches!(answer, Err(RangeError::OutcomeUnknown { .. })) {
            outcome_wait = OutcomeWait::begin();
        }
        let again = match answer {
            Ok((RangeResponse::Done, _)) => false,
            Ok((RangeResponse::Present { key }, _)) => return Ok(Some(key)),
            Ok((other, _)) => return Err(surprise("a part", &other)),
            Err(RangeError::WrongRange { .. }) => true,
            Err(RangeError::Intents(foreign)) => {
                context.resolver.clear_intents(foreign, attempt).await?;
                attempt += 1;
                true
            }
            // A copy does no harm.
            Err(RangeError::OutcomeUnknown { .. })
                if !outcome_wait.is_over(&context.sender, &descriptor) =>
            {
                true
            }
            Err(error) => return Err(kv_error(descriptor.range, error)),
        };
        if !again {
            left = rest;
        }
    }
    Ok(None)
}

impl Commit {
    pub(crate) async fn bulk(
        &self,
        bulk: &Arc<Bulk>,
        started: Instant,
    ) -> Result<Timestamp, Failure> {
        loop {
            let spans = bulk.state.lock().spans.clone();
            let ranges = ranges_of(&self.context, &spans).await;
            let ranges = ranges.map_err(|error| self.failure(error))?;
            let has_all = |span: &Span| self.locked.iter().all(|locked| span.contains(&locked.key));
            let one = match ranges.as_slice() {
                [one]
                    if self.reads.is_empty()
                        && has_all(&one.span)
                        && !self.checks.need_two_phases() =>
                {
                    one
                }
                _ => return self.bulk_over_ranges(bulk, started).await,
            };
            let floor = match self.own_floor().await {
                Ok(floor) => floor,
                Err(error) => return self.give_up(error).await,
            };
            let scope = BulkScope::Only(one.generation);
            let request = self.bulk_commit(floor, scope, (*self.locked).clone());
            match self.decide(one, request, started).await {
                // It was split, or its replicas changed.
                Err(Failure::Moved) => {}
                outcome => return outcome,
            }
        }
    }

    fn bulk_commit(
        &self,
        floor: Timestamp,
        scope: BulkScope,
        locked: Vec<LockedKey>,
    ) -> RangeRequest {
        RangeRequest::BulkCommit {
            txn: self.txn,
            primary: self.primary.clone(),
            floor,
            scope,
            locked,
        }
    }

    async fn bulk_over_ranges(
        &self,
        bulk: &Arc<Bulk>,
        started: Instant,
    ) -> Result<Timestamp, Failure> {
        bulk.state.lock().prepared = Some(self.primary.clone());
        let spans = bulk.state.lock().spans.clone();
        let (parts, decided) = loop {
            // Locks that nothing was written under take part as intents.
            let parts = match self.locked.is_empty() {
                true => Vec::new(),
                false => self.locked_parts().await.map_err(|error| self.failure(error))?,
            };
            match self.prepare_and_decide(&spans, &parts, started).await {
                Err(Failure::Moved) => {}
                decided => break (parts, decided),
            }
        };
        let decided = match decided {
            // The answer to an earlier decision may have been lost.
            Err(Failure::No(error)) => match roll_back_bulk(&self.context, self.txn, bulk).await {
                Some(Outcome::Committed(at)) => Ok(at),
                None if self.sent.load(Ordering::Relaxed) => Err(Failure::Unknown),
                Some(Outcome::RolledBack) | None => Err(Failure::No(error)),
            },
            decided => decided,
        };
        let outcome = match &decided {
            Ok(at) => Outcome::Committed(*at),
            Err(Failure::Unknown) => return decided,
            Err(_) => Outcome::RolledBack,
        };
        match outcome {
            Outcome::Committed(_) => {
                let (commit, spans) = (self.clone(), spans);
                tokio::spawn(async move {
                    tell(&commit.context, commit.txn, outcome, &spans).await;
                    commit.resolve(parts, outcome).await;
                });
            }
            Outcome::RolledBack => self.clone().resolve(parts, outcome).await,
        }
        decided
    }

    async fn prepare_and_decide(
        &self,
        spans: &[Span],
        guards: &[crate::commit::phases::Part],
        started: Instant,
    ) -> Result<Timestamp, Failure> {
        let mut highest = self.prewrite(guards, false).await?.min_commit();
        let mut prepared: BTreeMap<RangeId, core_domain::Generation> = BTreeMap::new();
        let mut outcome_wait = OutcomeWait::begin();
        loop {
            let ranges = ranges_of(&self.context, spans).await;
            let ranges = ranges.map_err(|error| self.failure(error))?;
            let left = ranges.iter().find(|r| prepared.get(&r.range) != Some(&r.generation));
            let Some(descriptor) = left else { break };
            let request = RangeRequest::BulkPrepare {
                txn: self.txn,
                primary: self.primary.clone(),
                generation: descriptor.generation,
            };
            match self.context.sender.send(descriptor, request).await {
                Ok((RangeResponse::Prewritten { min_commit }, _)) => {
                    highest = highest.max(min_commit);
                    prepared.insert(descriptor.range, descriptor.generation);
                    outcome_wait = OutcomeWait::begin();
                }
                Ok((other, _)) => return Err(self.failure(surprise("a preparation", &other))),
                Err(RangeError::WrongRange { .. }) => {}
                Err(RangeError::OutcomeUnknown { .. })
                    if !outcome_wait.is_over(&self.context.sender, descriptor) => {}
                Err(error) => return Err(self.failure(kv_error(descriptor.range, error))),
            }
        }
        self.decide_validated(Prewritten::From(highest), |at| self.commit_prepared(at, started))
            .await
    }

    async fn commit_prepared(&self, at: Timestamp, started: Instant) -> Result<Timestamp, Failure> {
        loop {
            let primary = self.context.sender.locate(&self.primary).await;
            let primary = primary.map_err(|error| self.failure(error))?;
            let request = self.bulk_commit(Timestamp::ZERO, BulkScope::Prepared(at), Vec::new());
            match self.decide(&primary, request, started).await {
                Err(Failure::Moved) => {}
                outcome => return outcome,
            }
        }
    }
}

/// Tells every range of `spans` what was decided.
async fn tell(context: &CommitContext, txn: TxnId, outcome: Outcome, spans: &[Span]) {
    let mut told: BTreeMap<RangeId, core_domain::Generation> = BTreeMap::new();
    loop {
        let Ok(ranges) = ranges_of(context, spans).await else { return };
        let left = ranges.iter().find(|range| told.get(&range.range) != Some(&range.generation));
        let Some(descriptor) = left else { return };
        let here: Vec<Span> =
            spans.iter().filter_map(|span| span.intersect(&descriptor.span)).collect();
        let generation = descriptor.generation;
        let request = RangeRequest::BulkDecide { txn, outcome, spans: here, generation };
        match context.sender.send(descriptor, request).await {
            Ok(_) => {
                told.insert(descriptor.range, descriptor.generation);
            }
            Err(RangeError::WrongRange { .. }) => {}
            Err(error) => {
                tracing::debug!(%txn, %error, "a decision left to whoever meets the versions");
                told.insert(descriptor.range, descriptor.generation);
            }
        }
    }
}

/// Ends what was sent ahead, unless its commit came first; `None`: that is not known.
pub(crate) async fn roll_back_bulk(
    context: &CommitContext,
    txn: TxnId,
    bulk: &Bulk,
) -> Option<Outcome> {
    // A part may wait for a lock. What the leaders have begun comes before what they hear next.
    std::mem::take(&mut bulk.state.lock().sending).iter().for_each(AbortHandle::abort);
    let _all = bulk.permits.acquire_many(PARTS_AT_ONCE).await;
    let (spans, prepared) = {
        let state = bulk.state.lock();
        (state.spans.clone(), state.prepared.clone())
    };
    let mut outcome = Outcome::RolledBack;
    if let Some(primary) = prepared {
        let request = RangeRequest::Rollback { txn, primary: primary.clone() };
        match context.sender.at_key(&primary, request).await {
            Ok(RangeResponse::Status(TxnStatus::Committed(at))) => outcome = Outcome::Committed(at),
            Ok(_) => {}
            Err(error) => {
                tracing::info!(%txn, %error, "failed to roll back a transaction's intents: later readers will remove them");
                return None;
            }
        }
    }
    tell(context, txn, outcome, &spans).await;
    bulk.state.lock().spans.clear();
    Some(outcome)
}
