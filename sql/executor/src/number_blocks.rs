//! Numbers handed out in blocks: hidden row ids.
//!
//! A block is taken in a small transaction of its own on `/system/row_ids`, so an id is never given
//! twice in a cluster, whatever crashes; what is left of a block at a restart is lost, and nobody
//! can tell.
//!
//! Ids give the rows of a table without a primary key their order. So in a cluster, strong sessions take them from a counter of
//! the timestamp oracle, like the values of a sequence.

use crate::sequence::Source;
use core_domain::kv::{Counter, CounterCall, CounterOp, Run};
use core_domain::{
    Key, KvStore, KvTransaction, LockMode, LockedValue, StatementMode, Timestamp, TxnOptions,
    Value, WaitPolicy,
};
use parking_lot::Mutex;
use sql_base::cpu::Passing;
use sql_base::latch::Latch;
use sql_error::{SqlError, SqlResult};
use std::ops::Range;
use std::sync::Arc;

const BLOCK: i64 = 1 << 20;
/// The oracle loses the rest of a block at each change of its leader.
const ORDERED_BLOCK: i64 = 1 << 16;
/// No sequence has this OID.
const COUNTER: Counter = Counter { id: 0, generation: [0; 4] };

pub struct NumberBlocks {
    kv: Arc<dyn KvStore>,
    block: Mutex<Range<i64>>,
    filling: Latch,
}

impl NumberBlocks {
    pub fn new(kv: Arc<dyn KvStore>) -> Self {
        Self { kv, block: Mutex::new(0..0), filling: Latch::default() }
    }

    /// `count` fresh row ids, ascending, none below `min`. The counter is never below a table's minimum.
    pub async fn row_ids(&self, count: usize, min: i64, source: Source) -> SqlResult<Range<i64>> {
        let count = count as i64;
        if let (Source::Oracle { by_quorum }, 1..) = (source, count) {
            return Box::pin(self.ordered(count, min, by_quorum)).await;
        }
        loop {
            if let Some(ids) = self.take(count, min) {
                return Ok(ids);
            }
            let _one_at_a_time = self.filling.lock().await;
            if let Some(ids) = self.take(count, min) {
                return Ok(ids);
            }
            let (block, _) = self.fetch(BLOCK.max(count)).await?;
            *self.block.lock() = block;
        }
    }

    /// One id, if that takes no waiting.
    pub fn try_row_id(&self, min: i64, source: Source) -> Option<i64> {
        match source {
            Source::Node => self.take(1, min).map(|ids| ids.start),
            Source::Oracle { by_quorum: true } => None,
            Source::Oracle { by_quorum: false } => {
                self.kv.try_take(&COUNTER).filter(|id| *id >= min)
            }
        }
    }

    async fn ordered(&self, count: i64, min: i64, by_quorum: bool) -> SqlResult<Range<i64>> {
        let call = |op| self.kv.call_counter(CounterCall { counter: COUNTER, op }, by_quorum);
        let take = CounterOp::Take { count: count.cast_unsigned() };
        let mut op = take;
        loop {
            let ids = call(std::mem::replace(&mut op, take)).await?.values;
            if ids.is_empty() {
                let (block, committed) = self.fetch(ORDERED_BLOCK.max(8 * count)).await?;
                let run =
                    Run { first: block.start, step: 1, count: block.end.abs_diff(block.start) };
                op = CounterOp::Refill { run, committed, count: count.cast_unsigned() };
            } else if ids.first < min {
                call(CounterOp::Close).await?;
            } else if ids.count == count.cast_unsigned() {
                return Ok(ids.first..ids.first + count);
            }
        }
    }

    /// The same as [`row_ids`](Self::row_ids) from this node's block, if they are in memory.
    fn take(&self, count: i64, min: i64) -> Option<Range<i64>> {
        let mut block = self.block.lock();
        if block.end - block.start < count || block.start < min {
            return None;
        }
        let ids = block.start..block.start + count;
        block.start += count;
        Some(ids)
    }

    /// Also returns the timestamp of its commit.
    async fn fetch(&self, count: i64) -> SqlResult<(Range<i64>, Timestamp)> {
        let _passing = Passing::begin();
        loop {
            let txn = self.kv.begin(TxnOptions::default()).await?;
            txn.begin_statement(StatementMode::Strong).await?;
            let start = advance(&*txn, |next| next + count).await?;
            match txn.commit().await {
                Ok(receipt) => return Ok((start..start + count, receipt.timestamp)),
                Err(error) if error.is_retryable() => continue,
                Err(error) => return Err(error.into()),
            }
        }
    }
}

pub fn key() -> Key {
    Key::system("row_ids")
}

/// The next row id, by the value of [`key`].
pub fn decode(stored: Option<&Value>) -> SqlResult<i64> {
    let Some(stored) = stored else { return Ok(1) };
    let bytes = stored
        .as_ref()
        .try_into()
        .map_err(|_| SqlError::new("XX001", "data corrupted: the counter of row ids"))?;
    Ok(i64::from_be_bytes(bytes))
}

/// Moves the counter within `txn`. Returns its value from before.
pub async fn advance(txn: &dyn KvTransaction, to: impl FnOnce(i64) -> i64) -> SqlResult<i64> {
    let locked = txn.lock(&[key()], LockMode::Exclusive, WaitPolicy::Wait(None)).await?;
    let Some(LockedValue::Locked { value, .. }) = locked.first() else {
        return Err(SqlError::internal("a lock was neither taken nor refused"));
    };
    let next = decode(value.as_ref())?;
    txn.put(key(), Value::copy_from_slice(&to(next).to_be_bytes()))?;
    Ok(next)
}
