//! Values in one order for all nodes, from a counter of the timestamp oracle (`core_domain::kv::Counters`).
//!
//! A node that finds the counter empty fetches a block as it would for itself, and refills the counter with it. The counter's
//! generation holds the sequence's resets, so a restart or `setval` voids the oracle's values without a message. Each answer
//! brings the schema epoch. If that has advanced, the node reads the resets again before it uses the values.

use super::resets::{self, LockedSequence, Resets};
use super::{BLOCK, BLOCK_MAX, Fetched, Origin, Sequences, Taken, apart_from};
use catalog::SequenceDescriptor;
use catalog::keys::SequenceState;
use core_domain::kv::{Counter, CounterCall, CounterOp, Run};
use core_domain::limits::Limit;
use core_domain::planted::{PlantedBug, is_planted};
use core_domain::{KvResult, KvStore, KvTransaction, Timestamp};
use sql_error::SqlResult;
use std::sync::{Arc, OnceLock};

/// What this node knows of a sequence's counter.
#[derive(Clone, Copy)]
pub(super) struct CounterState {
    origin: Origin,
    /// How many values it has fetched last time.
    fetched: u64,
}

/// Values that a statement has taken from the oracle. Dropping it gives the unused ones back.
pub struct Reservation {
    kv: Arc<dyn KvStore>,
    counter: Counter,
    values: Run,
    origin: Origin,
    /// A transaction that committed after this may have higher values.
    pub taken_at: Timestamp,
    /// How many were asked for.
    pub size: u64,
}

impl Reservation {
    pub fn sequence(&self) -> u32 {
        self.counter.id
    }

    pub fn take(&mut self) -> Option<Taken> {
        Some(Taken { value: self.values.pop_front()?, origin: self.origin, block: None })
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        if !self.values.is_empty() {
            self.kv.give_back(self.counter, self.taken_at, self.values.count);
        }
    }
}

/// Whether the oracle can serve `sequence`. With a larger CACHE, PostgreSQL keeps no order either.
pub fn can_order(kv: &dyn KvStore, sequence: &SequenceDescriptor) -> bool {
    sequence.cache <= 1 && sequence.storage.is_none() && kv.has_counters()
}

/// Ends the oracle's service of `sequence`, which the transaction of `locked` alters. The stored state returns to the last value
/// that was given out, unless a node has a later block.
pub async fn close(
    kv: &dyn KvStore,
    sequence: &SequenceDescriptor,
    locked: LockedSequence<'_>,
) -> KvResult<()> {
    let call = CounterCall { counter: counter(sequence, locked.resets), op: CounterOp::Close };
    let rest = kv.call_counter(call, true).await?.values;
    match locked.state {
        Some(stored) => locked.advance(without_rest(stored, rest)),
        None => Ok(()),
    }
}

impl Sequences {
    /// The next value, if this node serves the oracle and needs no waiting.
    pub fn take_ordered(&self, sequence: &SequenceDescriptor) -> Option<Taken> {
        let (oid, epoch) = (sequence.oid, self.kv.catalog_changed());
        let origin = self.known_origin(oid, epoch).or_else(|| {
            let resets = resets::try_read(&*self.kv, oid)?;
            Some(self.note_origin(oid, Origin { resets, epoch }))
        })?;
        let value = self.kv.try_take(&counter(sequence, origin.resets))?;
        Some(Taken { value, origin, block: None })
    }

    /// At least one value, and at most `size`. `None` if the sequence is not committed yet.
    ///
    /// # Errors
    /// 2200H at the end of the sequence; 58030 without an oracle.
    pub async fn reserve(
        &self,
        txn: &dyn KvTransaction,
        sequence: &SequenceDescriptor,
        size: u64,
        by_quorum: bool,
    ) -> SqlResult<Option<Reservation>> {
        Ok(apart_from(txn, sequence, || self.try_reserve(sequence, size, by_quorum))
            .await?
            .flatten())
    }

    async fn try_reserve(
        &self,
        sequence: &SequenceDescriptor,
        size: u64,
        by_quorum: bool,
    ) -> SqlResult<Option<Reservation>> {
        let oid = sequence.oid;
        let mut origin = self.origin(oid).await?;
        let latch = OnceLock::new();
        let (mut op, mut filling) = (CounterOp::Take { count: size }, None);
        loop {
            let counter = counter(sequence, origin.resets);
            let answer = self.kv.call_counter(CounterCall { counter, op }, by_quorum).await?;
            let asked = std::mem::replace(&mut origin, self.origin(oid).await?);
            op = CounterOp::Take { count: size };
            if origin.resets != asked.resets {
                continue;
            }
            if !answer.values.is_empty() {
                let (kv, values, taken_at) = (self.kv.clone(), answer.values, answer.at);
                return Ok(Some(Reservation { kv, counter, values, origin, taken_at, size }));
            }
            if filling.is_none() {
                let turn = latch.get_or_init(|| self.filling(oid));
                filling = turn.try_lock();
                if filling.is_none() {
                    // Another session of this node is refilling the counter.
                    drop(turn.lock().await);
                    continue;
                }
            }
            match Box::pin(self.fetch(sequence, self.refill_size(oid).max(size))).await? {
                Fetched::Values { values, origin: fetched, committed } => {
                    origin = self.note_origin(oid, fetched);
                    op = CounterOp::Refill { run: values, committed, count: size };
                }
                Fetched::Raced => {}
                Fetched::Absent => return Ok(None),
            }
        }
    }

    /// `stored`, without the values that the oracle still has.
    pub(super) async fn peek(
        &self,
        sequence: &SequenceDescriptor,
        stored: SequenceState,
        by_quorum: bool,
    ) -> SqlResult<SequenceState> {
        let counter = counter(sequence, self.origin(sequence.oid).await?.resets);
        let call = CounterCall { counter, op: CounterOp::Peek };
        Ok(without_rest(stored, self.kv.call_counter(call, by_quorum).await?.values))
    }

    /// The sequence's resets in the newest epoch that this node knows.
    async fn origin(&self, oid: u32) -> KvResult<Origin> {
        let epoch = self.kv.catalog_changed();
        if let Some(origin) = self.known_origin(oid, epoch) {
            return Ok(origin);
        }
        let resets = Box::pin(resets::read(&*self.kv, oid)).await?;
        Ok(self.note_origin(oid, Origin { resets, epoch }))
    }

    fn known_origin(&self, oid: u32, epoch: Timestamp) -> Option<Origin> {
        let origin = self.counters.lock().get(&oid)?.origin;
        (origin.epoch >= epoch || is_planted(PlantedBug::SequenceBlocksOutliveRestarts))
            .then_some(origin)
    }

    fn note_origin(&self, oid: u32, origin: Origin) -> Origin {
        let mut counters = self.counters.lock();
        let state = counters.entry(oid).or_insert(CounterState { origin, fetched: 0 });
        if state.origin.epoch <= origin.epoch {
            state.origin = origin;
        }
        origin
    }

    /// A sequence in heavy use gets larger blocks.
    fn refill_size(&self, oid: u32) -> u64 {
        let first = Limit::SequenceBlock.of(BLOCK) as u64;
        self.counters.lock().get_mut(&oid).map_or(first, |state| {
            state.fetched = (state.fetched * 2).clamp(first, BLOCK_MAX as u64);
            state.fetched
        })
    }
}

fn counter(sequence: &SequenceDescriptor, resets: Resets) -> Counter {
    let generation = [resets.all.cast_signed(), sequence.increment, sequence.min, sequence.max];
    Counter { id: sequence.oid, generation }
}

/// The state before `rest`, if those are the last values that were fetched.
fn without_rest(stored: SequenceState, rest: Run) -> SequenceState {
    match stored.is_called && rest.last() == Some(stored.last_value) {
        true => SequenceState { last_value: rest.value_at(-1), ..stored },
        false => stored,
    }
}
