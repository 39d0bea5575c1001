//! Counters that the timestamp oracle serves from memory, so that all nodes get their values in one order.
//!
//! The oracle stores nothing of a counter. A client reserves a [`Run`] of values in a transaction of its own, and hands it
//! over. A new leader begins with empty counters, and the rest of the old runs is a gap.
//!
//! ```text
//! Take 1           ─▶ empty
//! (a transaction moves the stored value from 0 to 32, and commits at t)
//! Refill 1..=32, t ─▶ 1
//! Take 4           ─▶ 2..=5, at u
//! GiveBack 3, u        the next value is 3, unless another Take came first
//! ```

use crate::error::KvResult;
use crate::time::Timestamp;
use async_trait::async_trait;
use serde::{Deserialize, Serialize};

#[async_trait]
pub trait Counters: Send + Sync {
    /// Whether the cluster version allows the other methods.
    fn has_counters(&self) -> bool;

    /// Whether a call of a counter needs a round trip to another node.
    fn are_counters_remote(&self) -> bool;

    /// The next value, if this node serves the oracle and the counter has one.
    fn try_take(&self, counter: &Counter) -> Option<i64>;

    /// Concurrent calls share one request with this node's timestamps. `by_quorum`: a majority confirms the oracle.
    ///
    /// # Errors
    /// `Unavailable`: the oracle does not answer. Values may have been taken.
    async fn call_counter(&self, call: CounterCall, by_quorum: bool) -> KvResult<CounterAnswer>;

    /// Sends [`CounterOp::GiveBack`] ahead of this node's later calls, without waiting for the answer.
    fn give_back(&self, counter: Counter, taken_at: Timestamp, count: u64);
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Counter {
    pub id: u32,
    /// All on which its values depend. A call gets no values of another generation, and a refill drops them.
    pub generation: [i64; 4],
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CounterCall {
    pub counter: Counter,
    pub op: CounterOp,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CounterOp {
    /// At most `count` values.
    Take { count: u64 },
    /// Appends `run`, and then takes. The transactions that reserve a counter's runs must lock one key, so that `committed`
    /// orders the runs. A run that comes late or twice is ignored.
    Refill { run: Run, committed: Timestamp, count: u64 },
    /// The last `count` values of an answer were not used.
    GiveBack { taken_at: Timestamp, count: u64 },
    /// The values that are left, if they are one run that follows the last value taken.
    Peek,
    /// As `Peek`. The counter then drops its values, and ignores all runs that have been committed so far.
    Close,
}

#[derive(Clone, Copy, Debug)]
pub struct CounterAnswer {
    pub values: Run,
    /// Allocated for this call, before the oracle carried it out.
    pub at: Timestamp,
}

/// `count` values from `first` on.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Run {
    pub first: i64,
    pub step: i64,
    pub count: u64,
}

impl Run {
    pub fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// The value `steps` after the first. It wraps, because the one after the last may be out of range.
    pub fn value_at(&self, steps: i64) -> i64 {
        self.first.wrapping_add(self.step.wrapping_mul(steps))
    }

    pub fn last(&self) -> Option<i64> {
        self.count.checked_sub(1).map(|steps| self.value_at(steps.cast_signed()))
    }

    /// Removes at most `count` values from the front.
    #[must_use]
    pub fn take_front(&mut self, count: u64) -> Self {
        let front = Self { count: count.min(self.count), ..*self };
        self.first = self.value_at(front.count.cast_signed());
        self.count -= front.count;
        front
    }

    pub fn pop_front(&mut self) -> Option<i64> {
        self.take_front(1).last()
    }
}
