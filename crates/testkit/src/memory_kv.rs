//! A key-value store in memory, with real versions and locks that wait: what the tests of `sql`
//! and `catalog` run on instead of ranges.
//!
//! ```text
//! let store = MemoryKv::new();
//! let txn = store.begin(TxnOptions::default()).await?;
//! txn.begin_statement().await?;
//! txn.lock(&[key.clone()], LockMode::Exclusive, WaitPolicy::Wait(None)).await?;
//! txn.put(key, value)?;
//! txn.commit().await?;
//! ```
//!
//! Everything is one mutex; a commit is atomic because it holds it. Waiters look again whenever a
//! transaction ends. Queues are not fair here; those of the real leaders are.

use async_trait::async_trait;
use core_domain::dropped::{dropped_rows, dropped_span};
use core_domain::history::{Export, ExportPage, pack};
use core_domain::kv::insert_by_locks;
use core_domain::{
    Clock, CommitReceipt, ConsistencyLevel, Guarantee, HandOff, IsolationLevel, Key, KvError,
    KvResult, KvStore, KvTransaction, LeftHint, LockMode, LockWait, LockedValue, NodeId,
    OtherWaits, PageBuilder, PointRead, Pushdown, PushdownDecoder, RangeId, ReadAt, ReadSet,
    ReadWish, ReplicationMode, SavepointId, ScanOptions, ScanPage, Span, SpansPage, StatementState,
    SystemClock, Timestamp, TxnId, TxnOptions, TxnStatus, Value, WaitPolicy, WriteBuffer,
};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::ops::Bound;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};
use tokio::sync::Notify;

#[derive(Default)]
struct State {
    /// Newest first is `next_back`: timestamps ascend.
    versions: BTreeMap<Key, BTreeMap<Timestamp, (TxnId, Option<Value>)>>,
    locks: HashMap<Key, Vec<(TxnId, LockMode)>>,
    /// Who waits for what: the edges of deadlock detection.
    waits: HashMap<TxnId, (Key, LockMode)>,
    outcomes: HashMap<TxnId, TxnStatus>,
    last: Timestamp,
    nearly_full: bool,
    answer_is_lost: bool,
    never_tells_who_changed: bool,
    boundaries: BTreeSet<Key>,
    /// Reads below are refused.
    threshold: Timestamp,
    catalog_changed: Timestamp,
    fast_paths: FastPaths,
}

/// How many calls each fast path has answered.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct FastPaths {
    /// [`KvStore::try_get`].
    pub store_try_get: u64,
    /// [`KvStore::get`].
    pub store_get: u64,
    /// [`KvTransaction::try_get`].
    pub try_get: u64,
    /// [`KvTransaction::try_begin_writing`].
    pub try_begin_writing: u64,
    /// [`KvTransaction::try_lock`].
    pub try_lock: u64,
    /// [`KvTransaction::try_claim`].
    pub try_claim: u64,
}

struct Shared {
    state: Mutex<State>,
    /// Told whenever locks are released.
    released: Notify,
    clock: SystemClock,
    others: Mutex<Option<OtherWaits>>,
    nicknames: AtomicU64,
    pushdown_decoder: std::sync::OnceLock<PushdownDecoder>,
}

/// No id that was drawn has this bit.
const NICKNAMES: u64 = 1 << 63;

/// The store. Clones share everything.
#[derive(Clone)]
pub struct MemoryKv {
    shared: Arc<Shared>,
}

impl Default for MemoryKv {
    fn default() -> Self {
        Self::new()
    }
}

impl MemoryKv {
    pub fn new() -> Self {
        let shared = Shared {
            state: Mutex::default(),
            released: Notify::new(),
            clock: SystemClock::default(),
            others: Mutex::default(),
            nicknames: AtomicU64::new(0),
            pushdown_decoder: std::sync::OnceLock::new(),
        };
        Self { shared: Arc::new(shared) }
    }

    /// While it is nearly full, commits that put rows are refused, as leaders do it.
    pub fn set_nearly_full(&self, full: bool) {
        self.shared.state.lock().nearly_full = full;
    }

    /// The next commit that writes is carried out, but whoever asks for it hears that nobody knows.
    pub fn lose_next_answer(&self) {
        self.shared.state.lock().answer_is_lost = true;
    }

    /// From now on whoever asks who has changed a key waits for ever, as for a leader that hangs.
    pub fn never_tell_who_changed(&self) {
        self.shared.state.lock().never_tells_who_changed = true;
    }

    /// The counts since the previous call.
    pub fn take_fast_paths(&self) -> FastPaths {
        std::mem::take(&mut self.shared.state.lock().fast_paths)
    }

    /// Where ranges would begin if there were any, in order.
    pub fn boundaries(&self) -> Vec<Key> {
        self.shared.state.lock().boundaries.iter().cloned().collect()
    }

    /// From now on reads below `threshold` are refused, as if what they would see were gone. What was dropped
    /// until then is.
    pub fn forget_below(&self, threshold: Timestamp) {
        let mut state = self.shared.state.lock();
        state.threshold = threshold;
        state.erase_dropped();
    }
}

impl Shared {
    fn draw(&self, state: &mut State) -> Timestamp {
        state.last = Timestamp::new(self.clock.wall_ms(), 0).max(state.last.next());
        state.last
    }

    /// Reads the newest committed version at a fresh timestamp, which satisfies every consistency level.
    fn read_point(&self, state: &mut State, key: &Key) -> PointRead {
        let at = self.draw(state);
        let (seen, _, value) = state.newest(key).unwrap_or_default();
        let (node, served) = (NodeId(1), ConsistencyLevel::Strong);
        let (staleness, waited, redirects) = Default::default();
        PointRead { value, at, seen, node, served, staleness, waited, redirects }
    }

    fn end(&self, state: &mut State, txn: TxnId, outcome: TxnStatus) {
        state.outcomes.insert(txn, outcome);
        state.locks.retain(|_, holders| {
            holders.retain(|(holder, _)| *holder != txn);
            !holders.is_empty()
        });
        self.released.notify_waiters();
    }
}

impl State {
    fn refuse_old(&self, at: Timestamp) -> KvResult<()> {
        match at >= self.threshold {
            true => Ok(()),
            false => Err(KvError::SnapshotTooOld { at }),
        }
    }

    fn newest(&self, key: &Key) -> Option<(Timestamp, TxnId, Option<Value>)> {
        let (commit, (start, value)) = self.versions.get(key)?.last_key_value()?;
        Some((*commit, *start, value.clone()))
    }

    fn read(&self, key: &Key, at: Timestamp) -> Option<Value> {
        visible(self.versions.get(key)?, at)
    }

    fn scan(&self, span: &Span, options: &ScanOptions, at: Timestamp) -> ScanPage {
        match span.is_empty() {
            true => ScanPage::default(),
            false => self.scan_spans(std::slice::from_ref(span), options, None, at).into_page(span),
        }
    }

    fn scan_spans(
        &self,
        spans: &[Span],
        options: &ScanOptions,
        pushdown: Option<&dyn Pushdown>,
        at: Timestamp,
    ) -> SpansPage {
        let mut page = PageBuilder::new(options.rows_max, options.bytes_max, pushdown);
        for span in spans {
            let upper = match span.end.is_empty() {
                true => Bound::Unbounded,
                false => Bound::Excluded(&span.end),
            };
            let mut range = self.versions.range((Bound::Included(&span.start), upper));
            while let Some((key, versions)) =
                if options.reverse { range.next_back() } else { range.next() }
            {
                if visible(versions, at).is_some_and(|value| page.push(key.as_ref(), &value)) {
                    return page.cut(span, options.reverse, key.as_ref());
                }
            }
            page.finish_span();
        }
        page.finish()
    }

    fn erase_dropped(&mut self) {
        let all = ScanOptions { bytes_max: usize::MAX, ..ScanOptions::default() };
        for (key, value) in self.scan(&dropped_rows(), &all, self.threshold).rows {
            let span = dropped_span(&key, &value).expect("nobody else writes there");
            self.versions.retain(|other, _| *other != key && !span.contains(other));
        }
    }

    /// Nothing that `txn` has read was changed by others.
    fn validate(&self, txn: TxnId, reads: ReadSet) -> KvResult<()> {
        for read in reads.into_spans() {
            let changed = self.versions.iter().find_map(|(key, versions)| {
                let (commit, (start, _)) = versions.last_key_value()?;
                let changed = read.span.contains(key) && *commit > read.since && *start != txn;
                changed.then(|| (key.clone(), *start))
            });
            if let Some((key, other)) = changed {
                return Err(KvError::Conflict { key, other });
            }
        }
        Ok(())
    }

    /// Another transaction that stands in the way of `txn` locking `key`.
    fn blocker(&self, txn: TxnId, key: &Key, mode: LockMode) -> Option<TxnId> {
        let holders = self.locks.get(key)?;
        holders
            .iter()
            .find(|(holder, held)| *holder != txn && held.conflicts_with(mode))
            .map(|(holder, _)| *holder)
    }

    /// Whether waiting for `key` would close a circle back to `txn`.
    fn would_deadlock(
        &self,
        txn: TxnId,
        key: &Key,
        mode: LockMode,
        others: &[(TxnId, TxnId)],
    ) -> bool {
        let mut seen = HashSet::new();
        let mut open = self.blockers(txn, key, mode);
        while let Some(holder) = open.pop() {
            if holder == txn {
                return true;
            }
            if !seen.insert(holder) {
                continue;
            }
            if let Some((key, mode)) = self.waits.get(&holder) {
                open.extend(self.blockers(holder, key, *mode));
            }
            open.extend(others.iter().filter(|(first, _)| *first == holder).map(|(_, next)| *next));
        }
        false
    }

    fn blockers(&self, txn: TxnId, key: &Key, mode: LockMode) -> Vec<TxnId> {
        let holders = self.locks.get(key).map(Vec::as_slice).unwrap_or_default();
        holders
            .iter()
            .filter(|(holder, held)| *holder != txn && held.conflicts_with(mode))
            .map(|(holder, _)| *holder)
            .collect()
    }
}

fn visible(versions: &BTreeMap<Timestamp, (TxnId, Option<Value>)>, at: Timestamp) -> Option<Value> {
    versions.range(..=at).next_back().and_then(|(_, (_, value))| value.clone())
}

#[async_trait]
impl KvStore for MemoryKv {
    async fn begin(&self, options: TxnOptions) -> KvResult<Arc<dyn KvTransaction>> {
        let nickname = TxnId(NICKNAMES | self.shared.nicknames.fetch_add(1, Ordering::Relaxed));
        Ok(Arc::new(MemoryTransaction {
            id: OnceLock::new(),
            nickname,
            options,
            shared: self.shared.clone(),
            own: Mutex::new(Own {
                checks: Vec::new(),
                snapshot: options.as_of,
                pinned: None,
                buffer: WriteBuffer::default(),
                reads: ReadSet::default(),
                fresh: Vec::new(),
                waited: Duration::ZERO,
                newest_met: Timestamp::ZERO,
                ended: false,
            }),
        }))
    }

    fn try_get(&self, key: &Key, _wish: &ReadWish) -> Option<PointRead> {
        let mut state = self.shared.state.lock();
        state.fast_paths.store_try_get += 1;
        Some(self.shared.read_point(&mut state, key))
    }

    async fn get(&self, key: &Key, wish: &ReadWish) -> KvResult<Option<PointRead>> {
        if wish.level != ConsistencyLevel::Strong {
            return Ok(None);
        }
        let mut state = self.shared.state.lock();
        state.fast_paths.store_get += 1;
        Ok(Some(self.shared.read_point(&mut state, key)))
    }

    /// A single node takes no provisional writes.
    fn hand_off(&self) -> Option<Arc<dyn HandOff>> {
        None
    }

    /// There is no remote oracle whose answers would be worth remembering.
    fn last_drawn(&self) -> Option<(Timestamp, Duration)> {
        None
    }

    fn catalog_changed(&self) -> Timestamp {
        self.shared.state.lock().catalog_changed
    }

    async fn now(&self) -> KvResult<Timestamp> {
        Ok(self.shared.draw(&mut self.shared.state.lock()))
    }

    async fn txn_status(&self, txn: TxnId) -> KvResult<TxnStatus> {
        let state = self.shared.state.lock();
        Ok(state.outcomes.get(&txn).copied().unwrap_or(TxnStatus::Unknown))
    }

    async fn lock_waits(&self) -> KvResult<Vec<LockWait>> {
        let state = self.shared.state.lock();
        let waits = state.waits.iter().map(|(waiter, (key, mode))| LockWait {
            waiter: *waiter,
            key: key.clone(),
            mode: *mode,
            blockers: state.blockers(*waiter, key, *mode),
        });
        Ok(waits.collect())
    }

    fn watch_waits(&self, others: OtherWaits) {
        *self.shared.others.lock() = Some(others);
    }

    fn decode_pushdowns_with(&self, decoder: PushdownDecoder) {
        self.shared.pushdown_decoder.get_or_init(|| decoder);
    }

    /// One page has everything.
    async fn export(&self, export: Export) -> KvResult<ExportPage> {
        let (state, mut packed) = (self.shared.state.lock(), Vec::new());
        for (key, versions) in state.versions.iter().filter(|(key, _)| export.span.contains(key)) {
            let newest_first = versions.range(..=export.upto).rev();
            let wanted = newest_first.take(if export.after.is_some() { usize::MAX } else { 1 });
            for (at, (_, value)) in wanted.filter(|(at, (_, value))| {
                export.after.map_or(value.is_some(), |after| **at > after)
            }) {
                pack(&mut packed, key.as_slice(), *at, value.as_deref());
            }
        }
        Ok(ExportPage { versions: packed.into(), rest: None })
    }

    async fn advance_oracle(&self, timestamp: Timestamp) -> KvResult<()> {
        let mut state = self.shared.state.lock();
        state.last = state.last.max(timestamp);
        Ok(())
    }

    // The store is a single node, and a schema change waits for the transactions of its own node.
    async fn cut_off(&self, _cutoff: &core_domain::Cutoff) -> KvResult<()> {
        Ok(())
    }

    async fn split_at(&self, key: &Key) -> KvResult<()> {
        self.shared.state.lock().boundaries.insert(key.clone());
        Ok(())
    }

    async fn split_apart(&self, span: &Span) -> KvResult<()> {
        self.shared.state.lock().boundaries.extend([span.start.clone(), span.end.clone()]);
        Ok(())
    }

    async fn unsplit(&self, span: &Span) -> KvResult<()> {
        self.shared.state.lock().boundaries.retain(|key| !span.contains(key));
        Ok(())
    }

    /// There is one range, on one node.
    async fn transfer_leader(&self, range: RangeId, node: NodeId) -> KvResult<bool> {
        Ok(range == RangeId(1) && node == NodeId(1))
    }
}

struct Own {
    snapshot: Option<Timestamp>,
    pinned: Option<SavepointId>,
    buffer: WriteBuffer,
    /// What a SERIALIZABLE transaction has read.
    reads: ReadSet,
    /// What the last call has locked.
    fresh: Vec<(Key, LockMode)>,
    /// What the caller has reported as the current statement's wait.
    waited: Duration,
    /// The newest version that a lock has found.
    newest_met: Timestamp,
    checks: Vec<Arc<dyn core_domain::CommitCheck>>,
    ended: bool,
}

impl Own {
    fn in_statement(&self, at: ReadAt) -> ReadAt {
        at.within(self.snapshot, self.pinned)
    }
}

struct MemoryTransaction {
    id: OnceLock<TxnId>,
    /// Stands for it until something is locked or written, as the distributed store has it.
    nickname: TxnId,
    options: TxnOptions,
    shared: Arc<Shared>,
    own: Mutex<Own>,
}

impl MemoryTransaction {
    fn assigned(&self, state: &mut State) -> TxnId {
        *self.id.get_or_init(|| TxnId(self.shared.draw(state).0))
    }

    fn timestamp(&self, at: ReadAt) -> Timestamp {
        match at {
            ReadAt::Latest => self.options.as_of.unwrap_or(Timestamp::MAX),
            ReadAt::At(at) => self.options.as_of.unwrap_or(at),
            ReadAt::Earlier { snapshot, .. } => snapshot,
            ReadAt::Snapshot => {
                let mut own = self.own.lock();
                *own.snapshot.get_or_insert_with(|| self.shared.draw(&mut self.shared.state.lock()))
            }
        }
    }

    /// The fast paths are for running transactions that take a new snapshot for each statement.
    fn has_fast_paths(&self) -> bool {
        !self.keeps_snapshot() && self.alive().is_ok()
    }

    /// `acceptable` is told whether the key holds something, and the timestamp of its newest committed version.
    fn take_at_once(
        &self,
        key: &Key,
        mode: LockMode,
        acceptable: impl FnOnce(bool, Timestamp) -> bool,
    ) -> Option<(Option<Value>, Timestamp)> {
        let id = *self.id.get().filter(|_| self.has_fast_paths())?;
        let mut own = self.own.lock();
        let mut state = self.shared.state.lock();
        let (committed_at, _, committed) = state.newest(key).unwrap_or_default();
        let value = own.buffer.get(key).cloned().unwrap_or(committed);
        let is_waited_for = state.waits.values().any(|(wanted, _)| wanted == key);
        if !acceptable(value.is_some(), committed_at)
            || state.blocker(id, key, mode).is_some()
            || is_waited_for
        {
            return None;
        }
        own.fresh.clear();
        self.take(&mut own, &mut state, key, mode, None).ok()?;
        Some((value, committed_at))
    }

    fn keeps_snapshot(&self) -> bool {
        self.options.isolation.keeps_snapshot() || self.options.as_of.is_some()
    }

    fn start_statement(&self) -> Timestamp {
        let mut own = self.own.lock();
        let snapshot = match own.snapshot.filter(|_| self.keeps_snapshot()) {
            Some(snapshot) => snapshot,
            None => self.shared.draw(&mut self.shared.state.lock()),
        };
        (own.snapshot, own.pinned) = (Some(snapshot), None);
        own.waited = Duration::ZERO;
        snapshot
    }

    fn alive(&self) -> KvResult<()> {
        if self.own.lock().ended { Err(KvError::Aborted { txn: self.id() }) } else { Ok(()) }
    }

    async fn lock_one(
        &self,
        key: &Key,
        mode: LockMode,
        wait: WaitPolicy,
        snapshot: Option<Timestamp>,
    ) -> KvResult<LockedValue> {
        let started = Instant::now();
        // Stays while others' locks end: whoever looks meanwhile sees it wait.
        let mut waiting = None;
        loop {
            let released = self.shared.released.notified();
            tokio::pin!(released);
            released.as_mut().enable();
            let others = self.shared.others.lock().clone().map(|tell| tell()).unwrap_or_default();
            {
                let mut own = self.own.lock();
                let mut state = self.shared.state.lock();
                let id = self.assigned(&mut state);
                let Some(holder) = state.blocker(id, key, mode) else {
                    return self.take(&mut own, &mut state, key, mode, snapshot);
                };
                match wait {
                    WaitPolicy::NoWait => {
                        return Err(KvError::LockNotAvailable { key: key.clone() });
                    }
                    WaitPolicy::SkipLocked => return Ok(LockedValue::Skipped),
                    WaitPolicy::Wait(_) => {}
                }
                if state.would_deadlock(id, key, mode, &others) {
                    return Err(KvError::Deadlock { key: key.clone(), waiter: id, holder });
                }
                state.waits.insert(id, (key.clone(), mode));
                waiting.get_or_insert_with(|| Waiting { txn: id, shared: &self.shared });
            }
            match wait {
                WaitPolicy::Wait(Some(limit)) => {
                    let left = limit.saturating_sub(started.elapsed());
                    if tokio::time::timeout(left, released).await.is_err() {
                        return Err(KvError::LockTimeout { key: key.clone() });
                    }
                }
                WaitPolicy::Wait(None) | WaitPolicy::NoWait | WaitPolicy::SkipLocked => {
                    released.await;
                }
            }
        }
    }

    /// Locks are always taken in this order: `own`, then the store's state.
    fn take(
        &self,
        own: &mut Own,
        state: &mut State,
        key: &Key,
        mode: LockMode,
        snapshot: Option<Timestamp>,
    ) -> KvResult<LockedValue> {
        let newest = state.newest(key);
        if let (Some((commit, other, value)), Some(snapshot)) = (&newest, snapshot)
            && *commit > snapshot
            && own.buffer.get(key).is_none()
            && (mode != LockMode::KeyShare || value.is_none())
        {
            return Err(KvError::Conflict { key: key.clone(), other: *other });
        }
        let id = self.id();
        if mode != LockMode::Unchanged {
            let holders = state.locks.entry(key.clone()).or_default();
            if !holders.contains(&(id, mode)) {
                holders.push((id, mode));
                own.fresh.push((key.clone(), mode));
            }
        }
        let committed_at = newest.as_ref().map_or(Timestamp::ZERO, |(commit, ..)| *commit);
        own.newest_met = own.newest_met.max(committed_at);
        let value = match own.buffer.get(key) {
            Some(write) => write.clone(),
            None => newest.and_then(|(_, _, value)| value),
        };
        Ok(LockedValue::Locked { value, committed_at, there_since: committed_at })
    }
}

/// Takes the transaction out of the waiters, also when its future is dropped.
struct Waiting<'a> {
    txn: TxnId,
    shared: &'a Shared,
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.shared.state.lock().waits.remove(&self.txn);
    }
}

#[async_trait]
impl KvTransaction for MemoryTransaction {
    fn id(&self) -> TxnId {
        *self.id.get().unwrap_or(&self.nickname)
    }

    fn options(&self) -> TxnOptions {
        self.options
    }

    async fn assign_id(&self) -> KvResult<TxnId> {
        Ok(self.assigned(&mut self.shared.state.lock()))
    }

    async fn begin_statement(&self) -> KvResult<Timestamp> {
        self.alive()?;
        Ok(self.start_statement())
    }

    async fn begin_writing(&self) -> KvResult<Timestamp> {
        self.assign_id().await?;
        self.begin_statement().await
    }

    /// Every read is strong here.
    async fn begin_reading(&self, _wish: &ReadWish, _spans: &[Span]) -> KvResult<Timestamp> {
        self.begin_statement().await
    }

    fn try_get(&self, key: &Key) -> Option<PointRead> {
        if !self.has_fast_paths() {
            return None;
        }
        let own = self.own.lock();
        let mut state = self.shared.state.lock();
        state.fast_paths.try_get += 1;
        let mut read = self.shared.read_point(&mut state, key);
        if let Some(write) = own.buffer.get(key) {
            read.value.clone_from(write);
        }
        Some(read)
    }

    fn try_begin_writing(&self) -> Option<Timestamp> {
        if !self.has_fast_paths() {
            return None;
        }
        let mut state = self.shared.state.lock();
        state.fast_paths.try_begin_writing += 1;
        self.assigned(&mut state);
        drop(state);
        Some(self.start_statement())
    }

    fn try_lock(&self, key: &Key, mode: LockMode) -> Option<Value> {
        let snapshot = self.own.lock().snapshot?;
        let (value, _) = self.take_at_once(key, mode, |is_there, at| is_there && at <= snapshot)?;
        self.shared.state.lock().fast_paths.try_lock += 1;
        value
    }

    fn try_claim(&self, key: &Key) -> Option<Timestamp> {
        let (_, at) = self.take_at_once(key, LockMode::Exclusive, |is_there, _| !is_there)?;
        self.shared.state.lock().fast_paths.try_claim += 1;
        Some(at)
    }

    fn pin_statement(&self) {
        let own = &mut *self.own.lock();
        own.pinned.get_or_insert_with(|| own.buffer.savepoint());
    }

    fn statement(&self) -> StatementState {
        let (guarantee, own) = (self.guarantee(), self.own.lock());
        StatementState {
            snapshot: own.snapshot,
            pinned: own.pinned,
            guarantee,
            ..Default::default()
        }
    }

    fn resume_statement(&self, state: StatementState) {
        let mut own = self.own.lock();
        own.snapshot = state.snapshot.or(own.snapshot);
        (own.pinned, own.waited) = (state.pinned, state.guarantee.waited);
    }

    async fn get(&self, key: &Key, at: ReadAt) -> KvResult<Option<Value>> {
        self.alive()?;
        let at = self.own.lock().in_statement(at);
        if let Some(write) = self.own.lock().buffer.get_until(key, at.own_until()) {
            return Ok(write.clone());
        }
        let at = self.timestamp(at);
        let mut own = self.own.lock();
        let state = self.shared.state.lock();
        state.refuse_old(at)?;
        self.note(&mut own, &state, Span::point(key.clone()), at);
        Ok(state.read(key, at))
    }

    async fn multi_get(&self, keys: &[Key], at: ReadAt) -> KvResult<Vec<Option<Value>>> {
        let mut values = Vec::with_capacity(keys.len());
        for key in keys {
            values.push(self.get(key, at).await?);
        }
        Ok(values)
    }

    async fn peek(&self, keys: &[Key]) -> KvResult<Vec<Option<Value>>> {
        self.alive()?;
        let at = self.timestamp(ReadAt::Snapshot);
        let own = self.own.lock();
        let state = self.shared.state.lock();
        let there = |key| own.buffer.get(key).cloned().unwrap_or_else(|| state.read(key, at));
        Ok(keys.iter().map(there).collect())
    }

    fn mark(&self) -> u64 {
        self.own.lock().buffer.mark()
    }

    fn has_written(&self, key: &Key, since: u64) -> bool {
        self.own.lock().buffer.has_written(key, since)
    }

    fn has_read(&self, key: &Key) -> bool {
        self.own.lock().reads.covers(key)
    }

    fn holds_for_update(&self, key: &Key) -> bool {
        let held = (self.id(), LockMode::ForUpdate);
        self.shared.state.lock().locks.get(key).is_some_and(|holders| holders.contains(&held))
    }

    fn may_have_written(&self, span: &Span) -> bool {
        self.own.lock().buffer.may_have(span)
    }

    async fn changed_by(&self, _key: &Key) -> Option<TxnId> {
        if self.shared.state.lock().never_tells_who_changed {
            std::future::pending::<()>().await;
        }
        None
    }

    async fn scan_spans(
        &self,
        spans: &[Span],
        options: ScanOptions,
        pushdown: Option<&dyn Pushdown>,
    ) -> KvResult<SpansPage> {
        self.alive()?;
        assert!(spans.iter().all(|span| !span.is_empty()), "an empty span in {spans:?}");
        let at = self.timestamp(options.read_at);
        // Through its encoding, as if the range were on another node.
        let decoder = self.shared.pushdown_decoder.get();
        let pushdown = pushdown.zip(decoder).and_then(|(own, decode)| decode(&own.encode()));
        let mut own = self.own.lock();
        let state = self.shared.state.lock();
        state.refuse_old(at)?;
        let page = state.scan_spans(spans, &options, pushdown.as_deref(), at);
        let page = own.buffer.merge_spans(
            spans,
            &options,
            page,
            own.in_statement(options.read_at).own_until(),
        );
        page.covered(spans, options.reverse).for_each(|span| self.note(&mut own, &state, span, at));
        Ok(page)
    }

    fn remote_calls(&self) -> u64 {
        0
    }

    async fn peek_page(&self, span: &Span, options: ScanOptions) -> KvResult<ScanPage> {
        self.alive()?;
        let at = self.timestamp(options.read_at);
        let own = self.own.lock();
        let state = self.shared.state.lock();
        state.refuse_old(at)?;
        Ok(own.buffer.merge(span, &options, state.scan(span, &options, at)))
    }

    async fn lock(
        &self,
        keys: &[Key],
        mode: LockMode,
        wait: WaitPolicy,
    ) -> KvResult<Vec<LockedValue>> {
        self.alive()?;
        let snapshot = match self.options.isolation.keeps_snapshot() {
            true => self.own.lock().snapshot,
            false => None,
        };
        self.own.lock().fresh.clear();
        let mut locked = Vec::with_capacity(keys.len());
        for key in keys {
            locked.push(self.lock_one(key, mode, wait, snapshot).await?);
        }
        Ok(locked)
    }

    async fn claim(
        &self,
        keys: &[Key],
        mode: LockMode,
        wait: WaitPolicy,
    ) -> KvResult<Vec<LockedValue>> {
        self.alive()?;
        self.own.lock().fresh.clear();
        let mut locked = Vec::with_capacity(keys.len());
        for key in keys {
            locked.push(self.lock_one(key, mode, wait, None).await?);
        }
        Ok(locked)
    }

    async fn unlock(&self, keys: &[Key]) -> KvResult<()> {
        self.alive()?;
        let own = self.own.lock();
        let mut state = self.shared.state.lock();
        for key in keys.iter().filter(|key| own.buffer.get(key).is_none()) {
            if let Some(holders) = state.locks.get_mut(key) {
                holders.retain(|(holder, _)| *holder != self.id());
            }
        }
        state.locks.retain(|_, holders| !holders.is_empty());
        self.shared.released.notify_waiters();
        Ok(())
    }

    async fn prove_advisory_locks(&self) -> KvResult<()> {
        self.alive()
    }

    async fn give_up(&self, keys: &[Key]) -> KvResult<()> {
        self.alive()?;
        let mut own = self.own.lock();
        let mut state = self.shared.state.lock();
        for (key, mode) in own.fresh.extract_if(.., |(key, _)| keys.contains(key)) {
            if let Some(holders) = state.locks.get_mut(&key) {
                holders.retain(|held| *held != (self.id(), mode));
            }
        }
        state.locks.retain(|_, holders| !holders.is_empty());
        self.shared.released.notify_waiters();
        Ok(())
    }

    async fn only_hold(&self, keys: &[Key]) -> KvResult<()> {
        self.alive()?;
        let own = self.own.lock();
        let mut state = self.shared.state.lock();
        for key in keys.iter().filter(|key| own.buffer.get(key).is_none()) {
            let holders = state.locks.get_mut(key).into_iter().flatten();
            holders
                .filter(|(id, _)| *id == self.id())
                .for_each(|(_, mode)| *mode = mode.unchanging());
        }
        self.shared.released.notify_waiters();
        Ok(())
    }

    fn put(&self, key: Key, value: Value) -> KvResult<()> {
        self.alive()?;
        self.own.lock().buffer.put(key, value);
        Ok(())
    }

    fn delete(&self, key: Key) -> KvResult<()> {
        self.alive()?;
        self.own.lock().buffer.delete(key);
        Ok(())
    }

    fn savepoint(&self) -> SavepointId {
        self.own.lock().buffer.savepoint()
    }

    fn savepoint_of_locks(&self) -> SavepointId {
        self.savepoint()
    }

    /// Locks are kept until the transaction ends, which the trait allows.
    async fn release_since(&self, _savepoint: SavepointId) -> KvResult<()> {
        Ok(())
    }

    fn rollback_to(&self, savepoint: SavepointId) -> KvResult<()> {
        self.alive()?;
        self.own.lock().buffer.rollback_to(savepoint);
        Ok(())
    }

    fn buffered_bytes(&self) -> u64 {
        self.own.lock().buffer.bytes()
    }

    fn has_writes(&self) -> bool {
        !self.own.lock().buffer.is_empty()
    }

    fn guarantee(&self) -> Guarantee {
        let own = self.own.lock();
        let read_timestamp = own.snapshot.unwrap_or_default();
        Guarantee { read_timestamp, waited: own.waited, ..Guarantee::default() }
    }

    fn note_wait(&self, waited: Duration) {
        self.own.lock().waited += waited;
    }

    fn newest_met(&self) -> Timestamp {
        self.own.lock().newest_met
    }

    async fn commit(&self) -> KvResult<CommitReceipt> {
        self.alive()?;
        let checks = std::mem::take(&mut self.own.lock().checks);
        for check in checks {
            let at = self.shared.state.lock().last;
            check.verify(at).await?;
        }
        let mut own = self.own.lock();
        let mut state = self.shared.state.lock();
        let grows = own.buffer.iter().any(|(key, write)| write.is_some() && !key.is_system());
        if state.nearly_full && grows {
            return Err(KvError::DiskFull("no space left on device".into()));
        }
        if !own.buffer.is_empty() {
            let id = self.assigned(&mut state);
            state.validate(id, std::mem::take(&mut own.reads))?;
        }
        own.ended = true;
        let timestamp = if own.buffer.is_empty() {
            own.snapshot.unwrap_or(state.last)
        } else {
            self.shared.draw(&mut state)
        };
        for (key, write) in own.buffer.iter() {
            if key.advances_epoch() {
                state.catalog_changed = timestamp;
            }
            let versions = state.versions.entry(key.clone()).or_default();
            versions.insert(timestamp, (self.id(), write.clone()));
        }
        self.shared.end(&mut state, self.id(), TxnStatus::Committed(timestamp));
        if !own.buffer.is_empty() && std::mem::take(&mut state.answer_is_lost) {
            return Err(KvError::OutcomeUnknown { txn: self.id() });
        }
        Ok(CommitReceipt { timestamp })
    }

    fn check_at_commit(&self, check: Arc<dyn core_domain::CommitCheck>) {
        self.own.lock().checks.push(check);
    }

    async fn rollback(&self) {
        self.abandon();
    }

    // All writes stay in the buffer until the commit, so there is nothing to spill or to watch.

    async fn insert(&self, rows: Vec<(Key, Value)>, wait: WaitPolicy) -> KvResult<Option<Key>> {
        insert_by_locks(self, rows, wait).await
    }

    async fn relieve(&self) -> KvResult<()> {
        Ok(())
    }

    fn limit_memory(&self, _bytes_max: u64) {}

    fn watch_writes(&self, _key: &Key) {}

    fn has_sent_ahead(&self) -> bool {
        false
    }

    // The store is a single node: it is its own quorum, and needs neither provisional writes nor fences.

    async fn is_alone(&self) -> KvResult<bool> {
        Ok(true)
    }

    fn read_by_quorum(&self, _by_quorum: bool) {}

    async fn reach_leaders(&self) -> KvResult<()> {
        Ok(())
    }

    async fn pass_fences(&self, _span: &Span, _schema_at: Timestamp) -> KvResult<()> {
        Ok(())
    }

    fn limit_fence_waits(&self, _limit: Arc<dyn core_domain::WaitLimit>) {}

    /// Servers that share this store are never cut off from each other.
    fn require_unchanged(&self, _rows: core_domain::ReadSpan) {}

    async fn fence(&self, _span: &Span, _decided_by: &Key) -> KvResult<()> {
        Ok(())
    }

    fn write_provisionally(&self, _copies: usize) -> ReplicationMode {
        ReplicationMode::Quorum
    }

    fn sees_hints(&self) -> bool {
        false
    }

    fn left_hint(&self) -> Option<LeftHint> {
        None
    }
}

impl MemoryTransaction {
    fn note(&self, own: &mut Own, state: &State, span: Span, at: Timestamp) {
        if self.options.isolation == IsolationLevel::Serializable {
            own.reads.note(span, at.min(state.last));
        }
    }

    fn abandon(&self) {
        let mut own = self.own.lock();
        if !std::mem::replace(&mut own.ended, true) {
            own.buffer.clear();
            self.shared.end(&mut self.shared.state.lock(), self.id(), TxnStatus::RolledBack);
        }
    }
}

impl Drop for MemoryTransaction {
    fn drop(&mut self) {
        self.abandon();
    }
}
