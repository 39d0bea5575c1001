//! Counts the round trips to other nodes that a statement waits for, one after the other.
//!
//! ```text
//! lock in range 1 ──────▶│
//! lock in range 2 ────▶  │ timestamp ──▶│ commit ──▶ consensus ──▶│
//!                        1              2                         4
//! ```
//!
//! Requests that overlap count once: each raises the count to its own cost above the count at its start. The counter belongs to the
//! session's task, so work in the background counts nothing.

use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

tokio::task_local! {
    static COUNTER: Arc<RoundTripCounter>;
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RoundTrips {
    pub all: u32,
    /// Those of them that only fetched a timestamp.
    pub to_oracle: u32,
}

impl RoundTrips {
    /// Of the current task's statement so far.
    pub fn current() -> Self {
        COUNTER.try_with(|counter| counter.read()).unwrap_or_default()
    }

    /// A request that began at this count has waited for `trips`.
    pub fn add(self, trips: u32) {
        Self { all: self.all.saturating_add(trips), ..self }.reach();
    }

    /// The same for a request for timestamps.
    pub fn add_to_oracle(self, trips: u32) {
        let [all, to_oracle] = [self.all, self.to_oracle].map(|count| count.saturating_add(trips));
        Self { all, to_oracle }.reach();
    }

    fn reach(self) {
        let packed = u64::from(self.all) << 32 | u64::from(self.to_oracle);
        // A task without a counter serves no statement.
        let _ = COUNTER.try_with(|counter| counter.0.fetch_max(packed, Ordering::Relaxed));
    }
}

/// The longest chain of requests so far: its length in the high half, and its share of the oracle in the low one.
#[derive(Debug, Default)]
pub struct RoundTripCounter(AtomicU64);

impl RoundTripCounter {
    /// Counts what `task` waits for.
    pub fn scope<F: Future>(self: Arc<Self>, task: F) -> impl Future<Output = F::Output> {
        COUNTER.scope(self, task)
    }

    pub fn reset(&self) {
        self.0.store(0, Ordering::Relaxed);
    }

    pub fn read(&self) -> RoundTrips {
        let packed = self.0.load(Ordering::Relaxed);
        RoundTrips { all: (packed >> 32) as u32, to_oracle: packed as u32 }
    }
}

/// For a task that the current one spawns and waits for.
pub fn inherit<F: Future>(task: F) -> impl Future<Output = F::Output> {
    COUNTER.try_with(Arc::clone).unwrap_or_default().scope(task)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_that_overlap_count_once() {
        let counter = Arc::new(RoundTripCounter::default());
        COUNTER.sync_scope(counter.clone(), || {
            let (first, second) = (RoundTrips::current(), RoundTrips::current());
            first.add(2);
            second.add_to_oracle(1);
            RoundTrips::current().add_to_oracle(1);
        });
        RoundTrips::current().add(5);
        assert_eq!(counter.read(), RoundTrips { all: 3, to_oracle: 1 });
    }
}
