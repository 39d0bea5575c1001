//! One transaction: snapshot, buffered writes, locks held at leaders.
//!
//! ```text
//! begin ─▶ begin_statement ─▶ reads at the snapshot, own writes on top
//!                          └▶ lock: newest values, remembered with their versions
//!                          └▶ put, delete: buffered
//!       ─▶ commit (commit.rs) or rollback; dropping it rolls back in the background
//! ```

mod at_once;
mod statement;

use crate::commit::bulk::{Bulk, check_savepoint, roll_back_bulk};
use crate::commit::checks::Checks;
use crate::gc::snapshots::Epoch;
use crate::handoff::log::HINT_BYTES_MAX;
use crate::routing::sender::{Served, kv_error};
use crate::txn::coordinator::{MEMORY_BYTES_MAX, Shared, VALUE_BYTES_MAX};
use crate::txn::duplicate_locks::Duplicates;
use crate::txn::held_locks::{HeldLock, Leftover, LockStep, Touched};
use crate::txn::schema_change::Fenced;
use async_trait::async_trait;
use core_domain::kv::insert_by_locks;
use core_domain::token::Dot;
use core_domain::{
    CommitReceipt, ConsistencyLevel, Guarantee, IsolationLevel, Key, KvError, KvResult,
    KvTransaction, LeftHint, LockMode, LockedValue, NodeId, PointRead, Pushdown, RangeId, ReadAt,
    ReadSet, ReadSpan, ReadWish, ReplicationMode, SavepointId, ScanOptions, ScanPage, Seen, Span,
    SpansPage, StatementState, Timestamp, TxnId, TxnOptions, TxnStatus, Value, WaitLimit,
    WaitPolicy, WriteBuffer,
};
use hashbrown::HashMap;
use parking_lot::Mutex;
use replication::RangeDescriptor;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::{Duration, Instant};
use transactions::{Outcome, RangeError, RangeRequest, RangeResponse, TXN_EXPIRY};

const SYSTEM_SLACK_BYTES: u64 = 4096;
/// No transaction has to be relieved of so little.
const LIGHT_BYTES: u64 = 64 << 10;

/// No id that was drawn from the oracle has this bit.
const NICKNAMES: u64 = 1 << 63;
/// Of a nickname, what counts the transactions of a node; above it is the node.
const NICKNAME_BITS: u32 = 40;
static NICKNAME: AtomicU64 = AtomicU64::new(0);

pub(crate) struct Transaction {
    pub(crate) shared: Arc<Shared>,
    id: OnceLock<TxnId>,
    /// Stands for it until there is one. Others may hear of it, as of who holds a table.
    nickname: TxnId,
    pub(crate) options: TxnOptions,
    began: Instant,
    pub(crate) me: Weak<Transaction>,
    pub(crate) state: Mutex<TxnState>,
    /// Set by the first part that is written ahead of the commit.
    pub(crate) bulk: OnceLock<Arc<Bulk>>,
    memory_bytes_max: AtomicU64,
    /// A majority confirms what leaders answer.
    by_quorum: AtomicBool,
    /// Writes are provisional, with copies on so many other nodes.
    provisional: OnceLock<usize>,
    pub(crate) left_hint: OnceLock<LeftHint>,
    pub(crate) fence_wait_limit: OnceLock<Arc<dyn WaitLimit>>,
    /// Advisory locks are either asserted or given back.
    pub(crate) turn: tokio::sync::Mutex<()>,
}

pub(crate) struct TxnState {
    pub snapshot: Option<Timestamp>,
    /// See [`KvTransaction::pin_statement`].
    pinned: Option<SavepointId>,
    pub buffer: WriteBuffer,
    pub locked: HashMap<Key, HeldLock>,
    /// What was asked for since there have been savepoints, oldest first.
    pub lock_steps: Vec<LockStep>,
    /// How often locks were asked for.
    pub lock_calls: u64,
    pub duplicates: Option<Box<Duplicates>>,
    /// Requests that other nodes have answered.
    remote_calls: u64,
    /// The newest version that they met.
    pub newest_met: Timestamp,
    /// What the buffer's writes up to here wrote is sent: no savepoint before it can be gone back to.
    pub sent_upto: u64,
    /// The latest savepoint that writes may be undone to.
    pub may_return_to: Option<SavepointId>,
    /// Every range where locks were asked for: where to release.
    pub touched: HashMap<RangeId, Touched>,
    /// What a SERIALIZABLE transaction that may write has read.
    pub reads: Option<Box<ReadSet>>,
    /// What the commit validates at any isolation level.
    pub unchanged: Vec<ReadSpan>,
    pub checks: Checks,
    /// Keeps what its snapshots see from being dropped, until the end.
    pub held: Option<Arc<Epoch>>,
    /// Where it changes the schema.
    pub fenced: Option<Box<Fenced>>,
    /// No more statements.
    pub ended: bool,
    /// When the leaders last confirmed the advisory locks; `None`: there are none.
    pub confirmed: Option<Instant>,
    /// What `snapshot` gives.
    level: ConsistencyLevel,
    /// A majority has confirmed the oracle that gave it.
    by_quorum: bool,
    /// The statement's snapshot may be read at any replica.
    pub near: Option<ReadWish>,
    /// Provisional writes that this statement sees on top of its snapshot.
    pub hints: Option<Arc<WriteBuffer>>,
    /// What a provisional writer found under the keys that it would have locked.
    pub looked: HashMap<Key, Seen>,
    /// The latest hints that its node knew when its statements began.
    pub known_hints: Vec<Dot>,
    pub(crate) guarantee: Guarantee,
}

impl Transaction {
    pub(crate) fn begin(shared: Arc<Shared>, options: TxnOptions, held: Arc<Epoch>) -> Arc<Self> {
        let nickname = nickname(shared.sender.node(), NICKNAME.fetch_add(1, Ordering::Relaxed));
        Arc::new_cyclic(|me| Self {
            shared,
            id: OnceLock::new(),
            nickname,
            options,
            began: Instant::now(),
            me: me.clone(),
            bulk: OnceLock::new(),
            memory_bytes_max: AtomicU64::new(MEMORY_BYTES_MAX),
            by_quorum: AtomicBool::new(false),
            provisional: OnceLock::new(),
            left_hint: OnceLock::new(),
            fence_wait_limit: OnceLock::new(),
            turn: tokio::sync::Mutex::default(),
            state: Mutex::new(TxnState {
                snapshot: options.as_of,
                pinned: None,
                buffer: WriteBuffer::default(),
                locked: HashMap::new(),
                lock_steps: Vec::new(),
                lock_calls: 0,
                duplicates: None,
                remote_calls: 0,
                newest_met: Timestamp::ZERO,
                touched: HashMap::new(),
                sent_upto: 0,
                may_return_to: None,
                reads: tracks_reads(options).then(Box::default),
                unchanged: Vec::new(),
                checks: Checks::default(),
                held: Some(held),
                fenced: None,
                ended: false,
                confirmed: None,
                level: ConsistencyLevel::Strong,
                by_quorum: false,
                near: None,
                hints: None,
                looked: HashMap::new(),
                known_hints: Vec::new(),
                guarantee: Guarantee::default(),
            }),
        })
    }

    pub(crate) fn id(&self) -> TxnId {
        *self.id.get().unwrap_or(&self.nickname)
    }

    /// As [`assign_id`](KvTransaction::assign_id), for those who mostly have one.
    pub(crate) async fn ensure_id(&self) -> KvResult<()> {
        if self.id.get().is_none() {
            let drawn = TxnId(self.shared.oracle.draw().await?.0);
            self.id.get_or_init(|| drawn);
        }
        Ok(())
    }

    pub(crate) fn remember_rollback(&self) {
        self.remember_end(TxnStatus::RolledBack);
    }

    /// It leaves no record.
    pub(crate) fn remember_end(&self, status: TxnStatus) {
        if let Some(id) = self.id.get() {
            self.shared.remember_end(*id, status);
        }
    }

    pub(crate) fn memory_bytes_max(&self) -> u64 {
        self.memory_bytes_max.load(Ordering::Relaxed)
    }

    pub(crate) fn age(&self) -> Duration {
        self.began.elapsed()
    }

    pub(crate) fn running(&self) -> KvResult<()> {
        let mut state = self.state.lock();
        if state.confirmed.is_some_and(|at| at.elapsed() >= TXN_EXPIRY) {
            // The leaders may have given its advisory locks to others.
            state.ended = true;
        }
        match state.ended {
            true => Err(KvError::Aborted { txn: self.id() }),
            false => Ok(()),
        }
    }

    /// Notes for the commit what was read; `spans` is not asked where nothing has to be noted.
    fn note_reads<I: IntoIterator<Item = Span>>(&self, at: Timestamp, spans: impl FnOnce() -> I) {
        if !tracks_reads(self.options) {
            return;
        }
        if let Some(reads) = &mut self.state.lock().reads {
            spans().into_iter().for_each(|span| reads.note(span, at));
        }
    }

    /// Sends each range its share of `left` in one request.
    pub(crate) async fn ask_each_range<T: Clone>(
        &self,
        mut left: Vec<T>,
        key: impl Fn(&T) -> &Key,
        request: impl Fn(Vec<T>) -> RangeRequest,
    ) -> KvResult<()> {
        while let Some(first) = left.first() {
            let descriptor = self.shared.sender.locate(key(first)).await?;
            let (here, elsewhere): (Vec<T>, Vec<T>) =
                left.into_iter().partition(|item| descriptor.span.contains(key(item)));
            left = elsewhere;
            if self.ask(&descriptor, request(here.clone())).await?.is_none() {
                left.extend(here);
            }
        }
        Ok(())
    }

    pub(crate) fn is_by_quorum(&self) -> bool {
        self.by_quorum.load(Ordering::Relaxed)
    }

    /// What shows rows to the session is confirmed, if it asks for that.
    fn to_confirm(&self, request: RangeRequest) -> RangeRequest {
        let shows_rows = matches!(
            request,
            RangeRequest::Get { .. }
                | RangeRequest::Scan { .. }
                | RangeRequest::OwnGet { .. }
                | RangeRequest::OwnScan { .. }
                | RangeRequest::Lock { .. }
                | RangeRequest::CheckLocks { .. }
        );
        match shows_rows && self.is_by_quorum() {
            true => RangeRequest::Confirmed(Box::new(request)),
            false => request,
        }
    }

    pub(crate) fn is_provisional(&self) -> bool {
        self.provisional.get().is_some()
    }

    fn hints(&self) -> Option<Arc<WriteBuffer>> {
        self.state.lock().hints.clone()
    }

    pub(crate) fn served(&self, served: Served) {
        let mut state = self.state.lock();
        if !state.guarantee.replicas.contains(&served.node) {
            state.guarantee.replicas.push(served.node);
        }
        state.remote_calls += u64::from(served.node != self.shared.sender.node());
        state.guarantee.redirects += served.redirects;
        state.guarantee.waited += served.waited;
    }

    /// Sends to `descriptor`'s range until nothing of others is in the way. `None`: the keys are
    /// elsewhere now, locate them again.
    pub(crate) async fn ask(
        &self,
        descriptor: &RangeDescriptor,
        request: RangeRequest,
    ) -> KvResult<Option<RangeResponse>> {
        self.ask_noting(descriptor, request, &AtomicBool::new(false)).await
    }

    /// As `ask`. `is_repeated` is set if an attempt got no answer.
    pub(crate) async fn ask_noting(
        &self,
        descriptor: &RangeDescriptor,
        request: RangeRequest,
        is_repeated: &AtomicBool,
    ) -> KvResult<Option<RangeResponse>> {
        let request = self.to_confirm(request);
        let (asked, mut attempt) = (Instant::now(), 0);
        loop {
            match self.shared.sender.send_noting(descriptor, request.clone(), is_repeated).await {
                Ok((response, served)) => {
                    self.served(served);
                    return Ok(Some(response));
                }
                Err(RangeError::WrongRange { .. }) => return Ok(None),
                Err(RangeError::Intents(foreign)) => {
                    let started = Instant::now();
                    let _waits = self.wait_at_fence(&request, &foreign, asked)?;
                    self.shared.clear_intents(foreign, attempt).await?;
                    self.state.lock().guarantee.waited += started.elapsed();
                    attempt += 1;
                }
                Err(error) => return Err(kv_error(descriptor.range, error)),
            }
        }
    }

    /// SQL does not come so far: who reads the past only reads.
    pub(crate) fn refuse_past(&self, what: &str) -> KvResult<()> {
        match self.options.as_of {
            None => Ok(()),
            Some(at) => Err(KvError::Internal(format!("{what} in a transaction as of {at}"))),
        }
    }

    fn write(&self, key: Key, value: Option<Value>) -> KvResult<()> {
        self.refuse_past("write")?;
        let size = (key.len() + value.as_ref().map_or(0, |value| value.len())) as u64;
        // Rows are kept under longer keys there, too.
        let slack = if key.is_system() { SYSTEM_SLACK_BYTES } else { 0 };
        check_size("a row", size, VALUE_BYTES_MAX + slack)?;
        let mut state = self.state.lock();
        if state.ended {
            return Err(KvError::Aborted { txn: self.id() });
        }
        // It is relieved between two chunks of rows.
        let bytes_max = self.memory_bytes_max().saturating_mul(2);
        if state.buffer.bytes() + size > bytes_max {
            return Err(KvError::OverBudget { bytes: state.buffer.bytes() + size, bytes_max });
        }
        match value {
            Some(value) => state.buffer.put(key, value),
            None => state.buffer.delete(key),
        }
        Ok(())
    }

    /// Ends the transaction; what must be released, once.
    pub(crate) fn end(&self) -> Leftover {
        let mut state = self.state.lock();
        state.ended = true;
        state.buffer.clear();
        state.lock_steps.clear();
        state.held = None;
        Leftover {
            touched: std::mem::take(&mut state.touched).into_values().collect(),
            locked: std::mem::take(&mut state.locked),
        }
    }
}

fn nickname(node: NodeId, number: u64) -> TxnId {
    TxnId(NICKNAMES | (node.0 << NICKNAME_BITS) | (number & ((1 << NICKNAME_BITS) - 1)))
}

/// What is declared to be read-only is serialised at its snapshot.
pub(crate) fn tracks_reads(options: TxnOptions) -> bool {
    options.isolation == IsolationLevel::Serializable && !options.read_only
}

/// Stands for whoever wrote to a key whose lock was lost.
pub(crate) const UNKNOWN: TxnId = TxnId(0);

pub(crate) fn check_size(what: &str, bytes: u64, bytes_max: u64) -> KvResult<()> {
    match bytes <= bytes_max {
        true => Ok(()),
        false => Err(KvError::TooLarge { what: what.into(), bytes, bytes_max }),
    }
}

pub(crate) fn surprise(question: &str, answer: &RangeResponse) -> KvError {
    KvError::Internal(format!("{question} was answered by {answer:?}"))
}

#[async_trait]
impl KvTransaction for Transaction {
    fn id(&self) -> TxnId {
        Transaction::id(self)
    }

    fn options(&self) -> TxnOptions {
        self.options
    }

    async fn assign_id(&self) -> KvResult<TxnId> {
        self.ensure_id().await?;
        self.shared.alive.lock().entry(self.id()).or_insert_with(|| self.me.clone());
        Ok(self.id())
    }

    fn write_provisionally(&self, copies: usize) -> ReplicationMode {
        let alone = self.shared.alone.load(Ordering::Acquire);
        if alone || self.shared.hand_off.get().is_none() || self.has_writes() {
            return ReplicationMode::Quorum;
        }
        self.provisional.get_or_init(|| copies);
        ReplicationMode::Provisional
    }

    fn sees_hints(&self) -> bool {
        self.state.lock().hints.is_some()
    }

    fn left_hint(&self) -> Option<LeftHint> {
        self.left_hint.get().copied()
    }

    async fn begin_reading(&self, wish: &ReadWish, spans: &[Span]) -> KvResult<Timestamp> {
        self.start_reading(wish, spans).await
    }

    async fn begin_statement(&self) -> KvResult<Timestamp> {
        self.start_strong().await
    }

    async fn begin_writing(&self) -> KvResult<Timestamp> {
        self.start_writing().await
    }

    fn pin_statement(&self) {
        self.state.lock().pin_statement();
    }

    fn statement(&self) -> StatementState {
        self.state.lock().statement()
    }

    fn resume_statement(&self, state: StatementState) {
        self.state.lock().resume_statement(state);
    }

    fn try_get(&self, key: &Key) -> Option<PointRead> {
        self.get_at_once(key)
    }

    fn try_begin_writing(&self) -> Option<Timestamp> {
        self.begin_writing_at_once()
    }

    fn try_lock(&self, key: &Key, mode: LockMode) -> Option<Value> {
        self.lock_row_at_once(key, mode)
    }

    fn try_claim(&self, key: &Key) -> Option<Timestamp> {
        self.claim_at_once(key)
    }

    async fn get(&self, key: &Key, at: ReadAt) -> KvResult<Option<Value>> {
        self.running()?;
        let at = self.in_statement(at);
        if let Some(own) = self.state.lock().buffer.get_until(key, at.own_until()) {
            return Ok(own.clone());
        }
        self.check_earlier(at, || [Span::point(key.clone())])?;
        let at = self.timestamp(at).await?;
        if let Some(hinted) = self.hints().and_then(|hints| hints.get(key).cloned()) {
            return Ok(hinted);
        }
        let value = match self.read_at_once(key, at) {
            Some(value) => value,
            None => Box::pin(self.read(std::slice::from_ref(key), at)).await?.pop().flatten(),
        };
        self.note_reads(at, || [Span::point(key.clone())]);
        Ok(value)
    }

    async fn multi_get(&self, keys: &[Key], at: ReadAt) -> KvResult<Vec<Option<Value>>> {
        self.running()?;
        let at = self.in_statement(at);
        let own: Vec<Option<Option<Value>>> = {
            let state = self.state.lock();
            keys.iter().map(|key| state.buffer.get_until(key, at.own_until()).cloned()).collect()
        };
        let foreign: Vec<Key> = keys
            .iter()
            .zip(&own)
            .filter(|(_, own)| own.is_none())
            .map(|(k, _)| k.clone())
            .collect();
        let mut read = match foreign.is_empty() {
            true => Vec::new(),
            false => {
                self.check_earlier(at, || foreign.iter().cloned().map(Span::point))?;
                let at = self.timestamp(at).await?;
                let mut values = self.read(&foreign, at).await?;
                if let Some(hints) = self.hints() {
                    for (key, value) in foreign.iter().zip(&mut values) {
                        if let Some(hinted) = hints.get(key) {
                            value.clone_from(hinted);
                        }
                    }
                }
                self.note_reads(at, || foreign.into_iter().map(Span::point));
                values
            }
        }
        .into_iter();
        Ok(own.into_iter().map(|own| own.unwrap_or_else(|| read.next().flatten())).collect())
    }

    async fn peek(&self, keys: &[Key]) -> KvResult<Vec<Option<Value>>> {
        self.running()?;
        let at = self.timestamp(ReadAt::Snapshot).await?;
        let committed = self.read(keys, at).await?;
        let state = self.state.lock();
        let there = |(key, committed): (&Key, Option<Value>)| {
            let hinted = || state.hints.as_ref().and_then(|hints| hints.get(key));
            let laid_over = state.buffer.get(key).or_else(hinted);
            laid_over.cloned().unwrap_or(committed)
        };
        Ok(keys.iter().zip(committed).map(there).collect())
    }

    fn mark(&self) -> u64 {
        self.state.lock().buffer.mark()
    }

    fn has_written(&self, key: &Key, since: u64) -> bool {
        self.state.lock().buffer.has_written(key, since)
    }

    fn watch_writes(&self, key: &Key) {
        self.state.lock().buffer.watch(key.clone());
    }

    fn has_sent_ahead(&self) -> bool {
        self.bulk.get().is_some()
    }

    fn has_read(&self, key: &Key) -> bool {
        self.state.lock().reads.as_ref().is_some_and(|reads| reads.covers(key))
    }

    fn holds_for_update(&self, key: &Key) -> bool {
        self.state.lock().locked.get(key).is_some_and(HeldLock::is_for_update)
    }

    fn may_have_written(&self, span: &Span) -> bool {
        self.state.lock().buffer.may_have(span)
    }

    async fn changed_by(&self, key: &Key) -> Option<TxnId> {
        let snapshot = self.state.lock().snapshot?;
        self.writer_since(key, snapshot).await
    }

    async fn scan_spans(
        &self,
        spans: &[Span],
        options: ScanOptions,
        pushdown: Option<&dyn Pushdown>,
    ) -> KvResult<SpansPage> {
        self.running()?;
        if spans.is_empty() {
            return Ok(SpansPage::default());
        }
        let options = ScanOptions { read_at: self.in_statement(options.read_at), ..options };
        let at = self.timestamp(options.read_at).await?;
        let mut page = self.read_page(spans, &options, pushdown, at).await?;
        if let Some(hints) = self.hints() {
            page = hints.merge_spans(spans, &options, page, u64::MAX);
        }
        let mark = options.read_at.own_until();
        let page = self.state.lock().buffer.merge_spans(spans, &options, page, mark);
        let covered = || page.covered(spans, options.reverse);
        self.check_earlier(options.read_at, covered)?;
        self.note_reads(at, covered);
        Ok(page)
    }

    fn remote_calls(&self) -> u64 {
        self.state.lock().remote_calls
    }

    async fn peek_page(&self, span: &Span, options: ScanOptions) -> KvResult<ScanPage> {
        self.running()?;
        if span.is_empty() {
            return Ok(ScanPage::default());
        }
        let at = self.timestamp(options.read_at).await?;
        let page = self.read_page(std::slice::from_ref(span), &options, None, at).await?;
        Ok(self.state.lock().buffer.merge(span, &options, page.into_page(span)))
    }

    async fn lock(
        &self,
        keys: &[Key],
        mode: LockMode,
        wait: WaitPolicy,
    ) -> KvResult<Vec<LockedValue>> {
        let snapshot = match self.options.isolation.keeps_snapshot() {
            true => self.state.lock().snapshot,
            false => None,
        };
        self.lock_all(keys, mode, wait, snapshot).await
    }

    async fn claim(
        &self,
        keys: &[Key],
        mode: LockMode,
        wait: WaitPolicy,
    ) -> KvResult<Vec<LockedValue>> {
        self.lock_all(keys, mode, wait, None).await
    }

    async fn unlock(&self, keys: &[Key]) -> KvResult<()> {
        self.running()?;
        if keys.is_empty() || self.is_provisional() {
            return Ok(());
        }
        // What is being asserted is held, until that is done.
        let _turn = match self.has_advisory_locks() {
            true => Some(self.turn.lock().await),
            false => None,
        };
        let unwritten: Vec<Key> = {
            let mut state = self.state.lock();
            let unwritten = keys.iter().filter(|key| state.buffer.get(key).is_none());
            let unwritten: Vec<Key> = unwritten.cloned().collect();
            for key in &unwritten {
                state.locked.remove(key);
            }
            if state.confirmed.is_some() && !state.locked.keys().any(Key::is_advisory) {
                state.confirmed = None;
            }
            unwritten
        };
        self.release_keys(unwritten).await
    }

    async fn prove_advisory_locks(&self) -> KvResult<()> {
        self.renew_if_outdated().await
    }

    async fn give_up(&self, keys: &[Key]) -> KvResult<()> {
        self.running()?;
        if self.is_provisional() {
            return Ok(());
        }
        let (freed, weakened) = self.state.lock().undo_call(keys);
        self.release_keys(freed).await?;
        self.weaken_keys(weakened).await
    }

    async fn only_hold(&self, keys: &[Key]) -> KvResult<()> {
        self.running()?;
        let weakened = self.state.lock().only_hold(keys);
        self.weaken_keys(weakened).await
    }

    fn put(&self, key: Key, value: Value) -> KvResult<()> {
        self.write(key, Some(value))
    }

    fn delete(&self, key: Key) -> KvResult<()> {
        self.write(key, None)
    }

    fn savepoint(&self) -> SavepointId {
        let mut state = self.state.lock();
        let savepoint = state.buffer.savepoint();
        *state.may_return_to.insert(savepoint)
    }

    fn savepoint_of_locks(&self) -> SavepointId {
        self.state.lock().buffer.savepoint()
    }

    fn rollback_to(&self, savepoint: SavepointId) -> KvResult<()> {
        self.running()?;
        let mut state = self.state.lock();
        check_savepoint(state.sent_upto, savepoint.0)?;
        state.buffer.rollback_to(savepoint);
        state.may_return_to = Some(savepoint);
        Ok(())
    }

    async fn release_since(&self, savepoint: SavepointId) -> KvResult<()> {
        self.running()?;
        let (freed, weakened) = self.state.lock().undo_locks(savepoint);
        if !freed.is_empty() {
            self.unlock(&freed).await?;
        }
        self.weaken_keys(weakened).await?;
        self.take_down_undone().await
    }

    async fn fence(&self, span: &Span, decided_by: &Key) -> KvResult<()> {
        self.running()?;
        self.put_up_fence(span, decided_by).await
    }

    async fn pass_fences(&self, span: &Span, schema_at: Timestamp) -> KvResult<()> {
        // An id that is allocated later is above those fences anyway.
        let Some(&txn) = self.id.get() else { return Ok(()) };
        self.shared.ask_along(span, |span| RangeRequest::PassFences { txn, span, schema_at }).await
    }

    fn limit_fence_waits(&self, limit: Arc<dyn WaitLimit>) {
        self.fence_wait_limit.get_or_init(|| limit);
    }

    fn require_unchanged(&self, rows: ReadSpan) {
        self.state.lock().unchanged.push(rows);
    }

    fn check_at_commit(&self, check: Arc<dyn core_domain::CommitCheck>) {
        self.state.lock().checks.add(check);
    }

    async fn is_alone(&self) -> KvResult<bool> {
        self.shared.is_only_node(self).await
    }

    async fn reach_leaders(&self) -> KvResult<()> {
        self.ask_leaders().await
    }

    fn buffered_bytes(&self) -> u64 {
        self.state.lock().buffer.bytes()
    }

    fn has_writes(&self) -> bool {
        self.bulk.get().is_some() || !self.state.lock().buffer.is_empty()
    }

    async fn insert(&self, rows: Vec<(Key, Value)>, wait: WaitPolicy) -> KvResult<Option<Key>> {
        self.running()?;
        if self.is_provisional() {
            return insert_by_locks(self, rows, wait).await;
        }
        self.ensure_id().await?;
        self.insert_rows(rows, wait).await
    }

    async fn relieve(&self) -> KvResult<()> {
        self.running()?;
        if self.is_provisional() {
            return check_size("a provisional transaction", self.buffered_bytes(), HINT_BYTES_MAX);
        }
        if self.bulk.get().is_none() && self.memory() <= self.memory_bytes_max().min(LIGHT_BYTES) {
            return Ok(());
        }
        if self.has_writes() {
            self.ensure_id().await?;
        }
        Box::pin(self.relieve_memory()).await
    }

    fn limit_memory(&self, bytes_max: u64) {
        self.memory_bytes_max.store(bytes_max, Ordering::Relaxed);
    }

    fn read_by_quorum(&self, by_quorum: bool) {
        self.by_quorum.store(by_quorum, Ordering::Relaxed);
    }

    fn guarantee(&self) -> Guarantee {
        self.state.lock().guarantee.clone()
    }

    fn note_wait(&self, waited: Duration) {
        self.state.lock().guarantee.waited += waited;
    }

    fn newest_met(&self) -> Timestamp {
        self.state.lock().newest_met
    }

    async fn commit(&self) -> KvResult<CommitReceipt> {
        if let Some(copies) = self.provisional.get() {
            return Box::pin(self.commit_provisionally(*copies)).await;
        }
        let has_writes = self.has_writes();
        if has_writes {
            self.ensure_id().await?;
        }
        let (has_fences, has_checks) = {
            let state = self.state.lock();
            (state.fenced.is_some(), !state.checks.is_empty())
        };
        match (has_fences, has_checks && !has_writes) {
            (true, _) => Box::pin(self.commit_schema_change()).await,
            (false, true) => Box::pin(self.commit_without_writes()).await,
            (false, false) => self.commit_buffer().await,
        }
    }

    async fn rollback(&self) {
        let ended = self.state.lock().ended;
        if !ended {
            self.remember_rollback();
        }
        if let Some(bulk) = self.bulk.get().filter(|_| !ended) {
            roll_back_bulk(&self.shared, self.id(), bulk).await;
        }
        if let Some(fenced) = self.take_fences().filter(|_| !ended) {
            // Whoever meets what is left settles it.
            let _ = self.shared.settle_fences(self.id(), Outcome::RolledBack, fenced).await;
        }
        let left = self.end();
        if !left.touched.is_empty() {
            Self::release(&self.shared, self.id(), left).await;
        }
    }
}

impl Drop for Transaction {
    fn drop(&mut self) {
        let undecided = !self.state.get_mut().ended;
        let left = self.end();
        if let Some(id) = self.id.get() {
            self.shared.alive.lock().remove(id);
        }
        if left.touched.is_empty() {
            return;
        }
        if undecided {
            self.remember_rollback();
        }
        // Without a runtime the process is ending, and the locks with it.
        if let Ok(runtime) = tokio::runtime::Handle::try_current() {
            let (shared, id) = (self.shared.clone(), self.id());
            let bulk = self.bulk.get().filter(|_| undecided).cloned();
            let fenced = self.take_fences().filter(|_| undecided);
            runtime.spawn(async move {
                if let Some(fenced) = fenced {
                    let _ = shared.settle_fences(id, Outcome::RolledBack, fenced).await;
                }
                if let Some(bulk) = bulk {
                    roll_back_bulk(&shared, id, &bulk).await;
                }
                Self::release(&shared, id, left).await;
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_two_transactions_of_a_cluster_have_one_nickname() {
        let names = [(1, 0), (1, 1), (2, 0), (2, 1), (9, (1 << NICKNAME_BITS) - 1)];
        let names = names.map(|(node, number)| nickname(NodeId(node), number));
        assert!(names.is_sorted_by(|a, b| a < b), "{names:?}");
        assert!(names.iter().all(|name| name.0 >= NICKNAMES));
    }
}
