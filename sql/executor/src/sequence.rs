//! Sequences: values handed out without waiting for anybody's transaction.
//!
//! A block of values is taken in a small transaction of its own, and given out from memory to all
//! sessions of this process; what is left at a restart is a gap, as after a crash of PostgreSQL.
//! A sequence that the running transaction has created or changed itself is worked on inside that
//! transaction: nobody else can see it yet, and who wants values meanwhile waits for its end.
//!
//! A block is good up to a schema epoch. A restart or `setval` advances the epoch, so a node that knows of a later one checks
//! the sequence's [`resets`] before it goes on with the block.
//!
//! Values that must be in order across nodes come from the timestamp oracle, to which [`ordered`] hands the blocks. A node that is
//! cut off takes the blocks of provisional writes from its [`reserves`].

pub mod ordered;
pub mod reserves;
pub mod resets;

use catalog::keys::SequenceState;
use catalog::{Catalog, SequenceDescriptor};
use core_domain::kv::Run;
use core_domain::limits::Limit;
use core_domain::planted::{PlantedBug, is_planted};
use core_domain::{
    KvReads, KvResult, KvStore, KvTransaction, LockMode, ReadAt, RoundTrips, Span, StatementMode,
    Timestamp, TxnOptions, WaitPolicy,
};
use parking_lot::Mutex;
use reserves::Reserves;
use resets::{LockedSequence, Reset, Resets};
use sql_base::latch::Latch;
use sql_error::{SqlError, SqlResult, sqlstate};
use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

/// Values fetched ahead, as PostgreSQL logs ahead (SEQ_LOG_VALS).
const BLOCK: usize = 32;
/// A sequence in heavy use gets larger blocks, up to this.
const BLOCK_MAX: usize = 1024;
/// After a fetch that took so long, as from another region, the next block has the largest size.
const SLOW_FETCH: Duration = Duration::from_millis(50);
/// How long a provisional write waits for the check of a block.
const PROVISIONAL_WAIT_MAX: Duration = Duration::from_millis(100);
/// After such a wait in vain, provisional writes check no block for so long.
const PROVISIONAL_PAUSE: Duration = Duration::from_secs(2);
/// How long a transaction of this module waits for a sequence's lock. Then the caller's transaction waits instead.
const LOCK_WAIT_MAX: Duration = Duration::from_millis(250);

pub struct Sequences {
    kv: Arc<dyn KvStore>,
    blocks: Mutex<HashMap<u32, Block>>,
    blocks_fetched: AtomicU64,
    counters: Mutex<HashMap<u32, ordered::CounterState>>,
    /// Held while a block is fetched.
    filling: Mutex<HashMap<u32, Arc<Latch>>>,
    /// When a provisional write last failed to check a block.
    cut_off_at: Mutex<Option<Instant>>,
    reserves: Reserves,
}

/// Where a session gets the values of a sequence.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Source {
    /// This node's block.
    Node,
    /// `by_quorum`: a majority confirms each answer.
    Oracle { by_quorum: bool },
}

/// A value from memory.
#[derive(Clone, Copy)]
pub struct Taken {
    pub value: i64,
    pub origin: Origin,
    /// The number of its block. `None` if it is from the oracle.
    block: Option<u64>,
}

impl Taken {
    pub fn is_ordered(&self) -> bool {
        self.block.is_none()
    }
}

/// The sequence's resets when a block was fetched, which were still the same in `epoch`.
#[derive(Clone, Copy, serde::Serialize, serde::Deserialize)]
pub struct Origin {
    pub resets: Resets,
    pub epoch: Timestamp,
}

struct Block {
    number: u64,
    origin: Origin,
    /// A changed definition makes the block void.
    descriptor: Arc<SequenceDescriptor>,
    values: Run,
    /// The last one that was taken.
    given: i64,
    size_next: usize,
}

/// # Errors
/// 42809 for an OID that is no sequence's.
pub fn expect(catalog: &Catalog, oid: u32) -> SqlResult<&Arc<SequenceDescriptor>> {
    catalog.sequence(oid).ok_or_else(|| match catalog.relation_by_oid(oid) {
        Some(relation) => {
            SqlError::new("42809", format!("\"{}\" is not a sequence", relation.name()))
        }
        None => SqlError::new("42P01", format!("could not open relation with OID {oid}")),
    })
}

impl Sequences {
    pub fn new(kv: Arc<dyn KvStore>) -> Self {
        Self {
            reserves: Reserves::load(&*kv),
            kv,
            blocks: Mutex::default(),
            blocks_fetched: AtomicU64::new(0),
            counters: Mutex::default(),
            filling: Mutex::default(),
            cut_off_at: Mutex::default(),
        }
    }

    fn filling(&self, sequence: u32) -> Arc<Latch> {
        self.filling.lock().entry(sequence).or_default().clone()
    }

    /// A value from memory, if there is one and its block can be checked without waiting.
    pub fn take(&self, sequence: &Arc<SequenceDescriptor>) -> Option<Taken> {
        let (oid, epoch) = (sequence.oid, self.kv.catalog_changed());
        self.take_in(sequence, epoch).or_else(|| {
            let resets =
                self.needs_check(oid, epoch).then(|| resets::try_read(&*self.kv, oid))??;
            self.renew_block(oid, resets, epoch);
            self.take_in(sequence, epoch)
        })
    }

    fn take_in(&self, sequence: &Arc<SequenceDescriptor>, epoch: Timestamp) -> Option<Taken> {
        let mut blocks = self.blocks.lock();
        let block = blocks.get_mut(&sequence.oid)?;
        if !Arc::ptr_eq(&block.descriptor, sequence) && block.descriptor != *sequence {
            blocks.remove(&sequence.oid);
            return None;
        }
        if block.origin.epoch < epoch {
            return None;
        }
        block.given = block.values.pop_front()?;
        Some(Taken { value: block.given, origin: block.origin, block: Some(block.number) })
    }

    /// Whether the block of `taken` is still in use, so that the sequence has not been restarted or altered since.
    pub fn is_current(&self, sequence: &Arc<SequenceDescriptor>, taken: Taken) -> bool {
        let Some(number) = taken.block else {
            return taken.origin.epoch >= self.kv.catalog_changed();
        };
        let blocks = self.blocks.lock();
        blocks.get(&sequence.oid).is_some_and(|block| {
            block.number == number
                && block.descriptor == *sequence
                && block.origin.epoch >= self.kv.catalog_changed()
        })
    }

    fn needs_check(&self, oid: u32, epoch: Timestamp) -> bool {
        let blocks = self.blocks.lock();
        blocks.get(&oid).is_some_and(|block| block.origin.epoch < epoch && !block.values.is_empty())
    }

    async fn check_block(&self, oid: u32, epoch: Timestamp) -> KvResult<()> {
        if self.needs_check(oid, epoch) {
            self.renew_block(oid, resets::read(&*self.kv, oid).await?, epoch);
        }
        Ok(())
    }

    /// Brings a sequence's block up to `epoch`, or drops it. `resets` were read in that epoch or later.
    fn renew_block(&self, oid: u32, resets: Resets, epoch: Timestamp) {
        self.reserves.note_resets(oid, resets);
        let mut blocks = self.blocks.lock();
        let is_kept = is_planted(PlantedBug::SequenceBlocksOutliveRestarts);
        match blocks.get_mut(&oid).filter(|block| block.origin.resets == resets || is_kept) {
            Some(block) => block.origin.epoch = block.origin.epoch.max(epoch),
            None => drop(blocks.remove(&oid)),
        }
    }

    /// A provisional write must not need a leader: on a node that is cut off, it uses the block unchecked.
    async fn take_provisionally(&self, sequence: &Arc<SequenceDescriptor>) -> Option<Taken> {
        if !self.reserves.is_cut_off()
            && self
                .kv
                .edge()
                .is_none_or(|edge| edge.is_connected() && !self.prefers_reserve(sequence))
            && self.cut_off_at.lock().is_none_or(|at| at.elapsed() >= PROVISIONAL_PAUSE)
        {
            let check = self.check_block(sequence.oid, self.kv.catalog_changed());
            if !matches!(tokio::time::timeout(PROVISIONAL_WAIT_MAX, check).await, Ok(Ok(()))) {
                *self.cut_off_at.lock() = Some(Instant::now());
            }
        }
        self.take_in(sequence, Timestamp::ZERO)
    }

    /// The next value, fetching a block if there is none. `None` if the sequence is not committed yet.
    pub async fn next(
        &self,
        txn: &dyn KvTransaction,
        sequence: &Arc<SequenceDescriptor>,
        is_provisional: bool,
    ) -> SqlResult<Option<Taken>> {
        Ok(apart_from(txn, sequence, || self.try_next(sequence, is_provisional)).await?.flatten())
    }

    async fn try_next(
        &self,
        sequence: &Arc<SequenceDescriptor>,
        is_provisional: bool,
    ) -> SqlResult<Option<Taken>> {
        if !is_provisional {
            return self.next_from_leader(sequence).await;
        }
        match self.take_provisionally(sequence).await {
            Some(taken) => Ok(Some(taken)),
            None => Box::pin(self.next_or_reserved(sequence)).await,
        }
    }

    async fn next_from_leader(
        &self,
        sequence: &Arc<SequenceDescriptor>,
    ) -> SqlResult<Option<Taken>> {
        let epoch = self.kv.catalog_changed();
        let filling = self.filling(sequence.oid);
        let _one_at_a_time = filling.lock().await;
        self.check_block(sequence.oid, epoch).await?;
        if let Some(taken) = self.take_in(sequence, epoch) {
            return Ok(Some(taken));
        }
        let (count, size_next) = match self.blocks.lock().get(&sequence.oid) {
            Some(block) => (block.size_next, (block.size_next * 2).min(BLOCK_MAX)),
            None => (Limit::SequenceBlock.of(BLOCK), BLOCK),
        };
        let (began, trips) = (Instant::now(), RoundTrips::current());
        let (values, origin) = loop {
            let fetched = self.fetch(sequence, count as u64).await;
            let fetched = fetched.map_err(|error| match &*error.sqlstate {
                "58030" => {
                    let name = &sequence.name;
                    error.with_hint(format!("Sequence \"{name}\" has no number left at this node."))
                }
                _ => error,
            });
            match fetched? {
                Fetched::Values { values, origin, .. } => break (values, origin),
                Fetched::Raced => continue,
                Fetched::Absent => return Ok(None),
            }
        };
        let is_far = RoundTrips::current().all > trips.all + 1 && began.elapsed() >= SLOW_FETCH;
        let size_next = if is_far { BLOCK_MAX } else { size_next };
        self.begin_block(sequence, values, origin, size_next).map(Some)
    }

    /// Makes `values` this node's block, and takes the first.
    fn begin_block(
        &self,
        sequence: &Arc<SequenceDescriptor>,
        mut values: Run,
        origin: Origin,
        size_next: usize,
    ) -> SqlResult<Taken> {
        let first = values
            .pop_front()
            .ok_or_else(|| SqlError::internal("a block of a sequence without values"))?;
        let number = self.blocks_fetched.fetch_add(1, Ordering::Relaxed);
        let descriptor = sequence.clone();
        let block = Block { number, origin, descriptor, values, given: first, size_next };
        self.blocks.lock().insert(sequence.oid, block);
        Ok(Taken { value: first, origin, block: Some(number) })
    }

    /// The next value of a sequence that `txn` has created or changed.
    pub async fn next_within(
        &self,
        txn: &dyn KvTransaction,
        sequence: &SequenceDescriptor,
    ) -> SqlResult<i64> {
        let locked = lock(txn, sequence).await?;
        let (value, next) =
            locked.state.unwrap_or(SequenceState::initial(sequence)).next(sequence)?;
        locked.advance(next)?;
        Ok(value)
    }

    async fn fetch(&self, sequence: &SequenceDescriptor, count: u64) -> SqlResult<Fetched> {
        let own = self.kv.begin(TxnOptions::default()).await?;
        own.begin_statement(StatementMode::Write).await?;
        // Not there outside the caller's transaction: it has just been created inside it.
        if own.get(&sequence.key(), ReadAt::Snapshot).await?.is_none() {
            own.rollback().await;
            return Ok(Fetched::Absent);
        }
        let locked = lock_briefly(&*own, sequence).await?;
        let Some(state) = locked.state else {
            own.rollback().await;
            return Ok(Fetched::Absent);
        };
        // No reset commits while the lock is held. A temporary sequence is reset only by this node.
        let epoch = sequence.storage.map_or_else(|| self.kv.catalog_changed(), |_| Timestamp::MAX);
        let origin = Origin { resets: locked.resets, epoch };
        let count = count.max(sequence.cache.max(1).cast_unsigned());
        let (values, state) = state.next_run(sequence, count)?;
        locked.advance(state)?;
        match own.commit().await {
            Ok(receipt) => Ok(Fetched::Values { values, origin, committed: receipt.timestamp }),
            Err(error) if error.is_retryable() => Ok(Fetched::Raced),
            Err(error) => Err(error.into()),
        }
    }

    /// `setval`: at once, whatever becomes of the transaction, unless the sequence `is_own`. Returns the state that it has stored.
    ///
    /// # Errors
    /// 22003 for a value that the sequence does not have.
    pub async fn set(
        &self,
        txn: &dyn KvTransaction,
        sequence: &Arc<SequenceDescriptor>,
        state: SequenceState,
        is_own: bool,
        reset: Reset,
    ) -> SqlResult<SequenceState> {
        check_bounds(sequence, state.last_value)?;
        if !is_own {
            let stored = apart_from(txn, sequence, || self.try_set(sequence, state, reset)).await?;
            if let Some(stored) = stored.flatten() {
                return Ok(stored);
            }
        }
        Ok(lock(txn, sequence).await?.reset(sequence, state, reset)?)
    }

    /// `None` if the sequence is not committed yet.
    async fn try_set(
        &self,
        sequence: &SequenceDescriptor,
        state: SequenceState,
        reset: Reset,
    ) -> SqlResult<Option<SequenceState>> {
        let key = sequence.key();
        let filling = self.filling(sequence.oid);
        let _one_at_a_time = filling.lock().await;
        let stored = loop {
            let own = self.kv.begin(TxnOptions::default()).await?;
            own.begin_statement(StatementMode::Strong).await?;
            if own.get(&key, ReadAt::Latest).await?.is_none() {
                own.rollback().await;
                return Ok(None);
            }
            let stored = lock_briefly(&*own, sequence).await?.reset(sequence, state, reset)?;
            match own.commit().await {
                Ok(_) => break stored,
                Err(error) if error.is_retryable() => continue,
                Err(error) => return Err(error.into()),
            }
        };
        self.blocks.lock().remove(&sequence.oid);
        Ok(Some(stored))
    }

    /// As [`state`](Self::state); `None` before the first value.
    pub async fn last_value(
        &self,
        txn: &dyn KvTransaction,
        sequence: &Arc<SequenceDescriptor>,
        is_own: bool,
        source: Source,
    ) -> SqlResult<Option<i64>> {
        let state = self.state(txn, sequence, is_own, source).await?;
        Ok(state.is_called.then_some(state.last_value))
    }

    /// With the value given out last if this node or the oracle has the newest block, else with the end of that block.
    pub async fn state(
        &self,
        txn: &dyn KvReads,
        sequence: &Arc<SequenceDescriptor>,
        is_own: bool,
        source: Source,
    ) -> SqlResult<SequenceState> {
        // Optimistic locking would read a temporary sequence at its snapshot, and have the commit validate that.
        let is_apart = !is_own && !sequence.key().is_system();
        let at = if is_apart { ReadAt::Sample(self.kv.now().await?) } else { ReadAt::Latest };
        let state = txn.get(&sequence.key(), at).await?;
        let state = state.map(|value| SequenceState::decode(&value)).transpose()?;
        let stored = state.unwrap_or_else(|| SequenceState::initial(sequence));
        if is_own || !stored.is_called {
            return Ok(stored);
        }
        let given = {
            let blocks = self.blocks.lock();
            let block = blocks.get(&sequence.oid);
            block.filter(|own| own.values.last() == Some(stored.last_value)).map(|own| own.given)
        };
        match (given, source) {
            (Some(last_value), _) => Ok(SequenceState { last_value, ..stored }),
            (None, Source::Oracle { by_quorum }) => self.peek(sequence, stored, by_quorum).await,
            (None, Source::Node) => Ok(stored),
        }
    }

    /// Forgets the block: the sequence was altered, restarted or dropped.
    pub fn forget(&self, sequence: u32) {
        self.reserves.suspend(sequence);
        self.blocks.lock().remove(&sequence);
        self.counters.lock().remove(&sequence);
        self.filling.lock().remove(&sequence);
    }
}

enum Fetched {
    Values {
        values: Run,
        origin: Origin,
        committed: Timestamp,
    },
    Absent,
    /// Another transaction was faster: again.
    Raced,
}

async fn lock<'t>(
    txn: &'t dyn KvTransaction,
    sequence: &SequenceDescriptor,
) -> SqlResult<LockedSequence<'t>> {
    LockedSequence::lock(txn, sequence.oid, sequence.key(), WaitPolicy::Wait(None)).await
}

async fn lock_briefly<'t>(
    txn: &'t dyn KvTransaction,
    sequence: &SequenceDescriptor,
) -> SqlResult<LockedSequence<'t>> {
    LockedSequence::lock(txn, sequence.oid, sequence.key(), WaitPolicy::Wait(Some(LOCK_WAIT_MAX)))
        .await
}

/// Runs `work`, which uses [`lock_briefly`] in a transaction of its own, on behalf of `txn`. A long wait, as for an open ALTER
/// SEQUENCE, becomes one of `txn`, so that deadlocks through it are found. `None`: `txn` itself has changed the sequence.
async fn apart_from<T, F: Future<Output = SqlResult<T>>>(
    txn: &dyn KvTransaction,
    sequence: &SequenceDescriptor,
    work: impl Fn() -> F,
) -> SqlResult<Option<T>> {
    loop {
        match work().await {
            Err(error) if error.sqlstate == sqlstate::LOCK_NOT_AVAILABLE => {}
            done => return done.map(Some),
        }
        if txn.may_have_written(&Span::prefix(sequence.key())) {
            return Ok(None);
        }
        txn.claim(&[sequence.key()], LockMode::Unchanged, WaitPolicy::Wait(None)).await?;
    }
}

fn check_bounds(sequence: &SequenceDescriptor, value: i64) -> SqlResult<()> {
    if (sequence.min..=sequence.max).contains(&value) {
        return Ok(());
    }
    let (name, min, max) = (&sequence.name, sequence.min, sequence.max);
    let text =
        format!("setval: value {value} is out of bounds for sequence \"{name}\" ({min}..{max})");
    Err(SqlError::new("22003", text))
}
