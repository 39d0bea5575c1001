//! Sequences: values handed out without waiting for anybody's transaction.
//!
//! A block of values is taken in a small transaction of its own, and given out from memory to all
//! sessions of this process; what is left at a restart is a gap, as after a crash of PostgreSQL.
//! A sequence that the running transaction has created or changed itself is worked on inside that
//! transaction: nobody else can see it yet, and who wants values meanwhile waits for its end.
//!
//! A sequence that begins anew, or is told its value, is made known to all nodes (`peers.rs`); one that does not hear it uses up
//! its block first.

use crate::error::{SqlError, SqlResult};
use catalog::keys::SequenceState;
use catalog::{Catalog, SequenceDescriptor};
use core_domain::{
    Key, KvStore, KvTransaction, LockMode, LockedValue, ReadAt, TxnOptions, WaitPolicy,
};
use parking_lot::Mutex;
use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// Values fetched ahead, as PostgreSQL logs ahead (SEQ_LOG_VALS).
const BLOCK: usize = 32;
/// A sequence in heavy use gets larger blocks, up to this.
const BLOCK_MAX: usize = 1024;

pub(crate) struct Sequences {
    kv: Arc<dyn KvStore>,
    blocks: Mutex<HashMap<u32, Block>>,
    blocks_fetched: AtomicU64,
    /// Held while a block is fetched.
    filling: Mutex<HashMap<u32, Arc<tokio::sync::Mutex<()>>>>,
}

/// A value from memory, and the number of its block.
#[derive(Clone, Copy)]
pub(crate) struct Taken {
    pub value: i64,
    block: u64,
}

struct Block {
    number: u64,
    /// A changed definition makes the block void.
    descriptor: Arc<SequenceDescriptor>,
    values: VecDeque<i64>,
    /// The last one that was taken.
    given: i64,
    size_next: usize,
}

/// # Errors
/// 42809 for an OID that is no sequence's.
pub(crate) fn expect(catalog: &Catalog, oid: u32) -> SqlResult<&Arc<SequenceDescriptor>> {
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
            kv,
            blocks: Mutex::default(),
            blocks_fetched: AtomicU64::new(0),
            filling: Mutex::default(),
        }
    }

    fn filling(&self, sequence: u32) -> Arc<tokio::sync::Mutex<()>> {
        self.filling.lock().entry(sequence).or_default().clone()
    }

    /// A value from memory, if there is one.
    pub fn take(&self, sequence: &Arc<SequenceDescriptor>) -> Option<Taken> {
        let mut blocks = self.blocks.lock();
        let block = blocks.get_mut(&sequence.oid)?;
        if !Arc::ptr_eq(&block.descriptor, sequence) && block.descriptor != *sequence {
            blocks.remove(&sequence.oid);
            return None;
        }
        block.given = block.values.pop_front()?;
        Some(Taken { value: block.given, block: block.number })
    }

    /// Whether the block of `taken` is still in use, so that the sequence has not been restarted or altered since.
    pub fn is_current(&self, sequence: &Arc<SequenceDescriptor>, taken: Taken) -> bool {
        let blocks = self.blocks.lock();
        blocks
            .get(&sequence.oid)
            .is_some_and(|block| block.number == taken.block && block.descriptor == *sequence)
    }

    /// The next value, fetching a block if there is none. `txn` is the caller's transaction; `is_own`: it has changed
    /// the sequence.
    pub async fn next(
        &self,
        txn: &dyn KvTransaction,
        sequence: &Arc<SequenceDescriptor>,
        is_own: bool,
    ) -> SqlResult<i64> {
        if is_own {
            return next_within(txn, sequence).await;
        }
        let key = sequence.key();
        let filling = self.filling(sequence.oid);
        let _one_at_a_time = filling.lock().await;
        if let Some(taken) = self.take(sequence) {
            return Ok(taken.value);
        }
        let (count, size_next) = match self.blocks.lock().get(&sequence.oid) {
            Some(block) => (block.size_next, (block.size_next * 2).min(BLOCK_MAX)),
            None => (BLOCK, BLOCK),
        };
        let mut values = loop {
            let fetched = self.fetch(&key, sequence, count).await;
            let fetched = fetched.map_err(|error| match &*error.sqlstate {
                "58030" => {
                    let name = &sequence.name;
                    error.with_hint(format!("Sequence \"{name}\" has no number left at this node."))
                }
                _ => error,
            });
            match fetched? {
                Fetched::Values(values) => break values,
                Fetched::Raced => continue,
                Fetched::Absent => return next_within(txn, sequence).await,
            }
        };
        let first = values
            .pop_front()
            .ok_or_else(|| SqlError::internal("a block of a sequence without values"))?;
        let number = self.blocks_fetched.fetch_add(1, Ordering::Relaxed);
        let block = Block { number, descriptor: sequence.clone(), values, given: first, size_next };
        self.blocks.lock().insert(sequence.oid, block);
        Ok(first)
    }

    async fn fetch(
        &self,
        key: &Key,
        sequence: &SequenceDescriptor,
        count: usize,
    ) -> SqlResult<Fetched> {
        let own = self.kv.begin(TxnOptions::default()).await?;
        own.begin_statement().await?;
        // Not there outside the caller's transaction: it has just been created inside it.
        if own.get(key, ReadAt::Latest).await?.is_none() {
            own.rollback().await;
            return Ok(Fetched::Absent);
        }
        let Some(mut state) = locked_state(&*own, key).await? else {
            own.rollback().await;
            return Ok(Fetched::Absent);
        };
        let mut values = VecDeque::with_capacity(count);
        while values.len() < count.max(sequence.cache.max(1) as usize) {
            match state.next(sequence) {
                Ok((value, next)) => {
                    values.push_back(value);
                    state = next;
                }
                Err(error) if values.is_empty() => return Err(error.into()),
                Err(_) => break,
            }
        }
        own.put(key.clone(), state.encode())?;
        match own.commit().await {
            Ok(_) => Ok(Fetched::Values(values)),
            Err(error) if error.is_retryable() => Ok(Fetched::Raced),
            Err(error) => Err(error.into()),
        }
    }

    /// `setval`: at once, whatever becomes of the transaction, unless the sequence `is_own`.
    ///
    /// # Errors
    /// 22003 for a value that the sequence does not have.
    pub async fn set(
        &self,
        txn: &dyn KvTransaction,
        sequence: &Arc<SequenceDescriptor>,
        state: SequenceState,
        is_own: bool,
    ) -> SqlResult<()> {
        check_bounds(sequence, state.last_value)?;
        if is_own {
            return set_within(txn, sequence, state).await;
        }
        let key = sequence.key();
        let filling = self.filling(sequence.oid);
        let _one_at_a_time = filling.lock().await;
        loop {
            let own = self.kv.begin(TxnOptions::default()).await?;
            own.begin_statement().await?;
            if own.get(&key, ReadAt::Latest).await?.is_none() {
                own.rollback().await;
                return set_within(txn, sequence, state).await;
            }
            locked_state(&*own, &key).await?;
            own.put(key.clone(), state.encode())?;
            match own.commit().await {
                Ok(_) => break,
                Err(error) if error.is_retryable() => continue,
                Err(error) => return Err(error.into()),
            }
        }
        self.blocks.lock().remove(&sequence.oid);
        Ok(())
    }

    /// As [`state`](Self::state); `None` before the first value.
    pub async fn last_value(
        &self,
        txn: &dyn KvTransaction,
        sequence: &Arc<SequenceDescriptor>,
        is_own: bool,
    ) -> SqlResult<Option<i64>> {
        let state = self.state(txn, sequence, is_own).await?;
        Ok(state.is_called.then_some(state.last_value))
    }

    /// With the value given out last if this node has the newest block, else with the end of that block.
    pub async fn state(
        &self,
        txn: &dyn KvTransaction,
        sequence: &Arc<SequenceDescriptor>,
        is_own: bool,
    ) -> SqlResult<SequenceState> {
        let state = txn.get(&sequence.key(), ReadAt::Latest).await?;
        let state = state.map(|value| SequenceState::decode(&value)).transpose()?;
        let stored = state.unwrap_or_else(|| SequenceState::initial(sequence));
        let blocks = self.blocks.lock();
        let newest = blocks.get(&sequence.oid).filter(|block| {
            !is_own && stored.is_called && block.values.back() == Some(&stored.last_value)
        });
        Ok(SequenceState {
            last_value: newest.map_or(stored.last_value, |block| block.given),
            ..stored
        })
    }

    /// Forgets the block: the sequence was altered, restarted or dropped.
    pub fn forget(&self, sequence: u32) {
        self.blocks.lock().remove(&sequence);
        self.filling.lock().remove(&sequence);
    }
}

enum Fetched {
    Values(VecDeque<i64>),
    Absent,
    /// Another transaction was faster: again.
    Raced,
}

async fn locked_state(txn: &dyn KvTransaction, key: &Key) -> SqlResult<Option<SequenceState>> {
    let wait = WaitPolicy::Wait(None);
    let locked = txn.claim(std::slice::from_ref(key), LockMode::Exclusive, wait).await?;
    match locked.into_iter().next() {
        Some(LockedValue::Locked { value: Some(value), .. }) => {
            Ok(Some(SequenceState::decode(&value)?))
        }
        Some(LockedValue::Locked { value: None, .. }) => Ok(None),
        Some(LockedValue::Skipped) | None => {
            Err(SqlError::internal("a lock was neither taken nor refused"))
        }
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

async fn next_within(txn: &dyn KvTransaction, sequence: &SequenceDescriptor) -> SqlResult<i64> {
    let key = sequence.key();
    let state = locked_state(txn, &key).await?.unwrap_or(SequenceState::initial(sequence));
    let (value, next) = state.next(sequence)?;
    txn.put(key, next.encode())?;
    Ok(value)
}

async fn set_within(
    txn: &dyn KvTransaction,
    sequence: &SequenceDescriptor,
    state: SequenceState,
) -> SqlResult<()> {
    let key = sequence.key();
    locked_state(txn, &key).await?;
    Ok(txn.put(key, state.encode())?)
}
