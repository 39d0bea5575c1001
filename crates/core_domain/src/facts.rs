//! How nodes report what they have done to the simulator, which checks it against the numbered rules.
//!
//! ```text
//! if let Some(report) = FACTS.observer() { report(Fact::Closed { .. }) }
//! ```
//!
//! `replication`, `transactions` and `query` each define their facts. Like a [planted bug](crate::planted), an observer belongs to the
//! process, and exists only when this crate has debug assertions. Otherwise the compiler removes every report.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};

/// Holds the function `F` that gets one kind of facts.
pub struct Tap<F>(OnceLock<F>);

impl<F: Copy> Tap<F> {
    pub const fn unobserved() -> Self {
        Self(OnceLock::new())
    }

    /// For the rest of the process. A node may hold its locks when it calls `observer`.
    pub fn observe(&self, observer: F) {
        self.0.get_or_init(|| observer);
    }

    #[inline(always)]
    pub fn observer(&self) -> Option<F> {
        if cfg!(debug_assertions) { self.0.get().copied() } else { None }
    }
}

/// A position in the true order of events, across all nodes of the process. No two are equal.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Moment(u64);

impl Moment {
    #[inline(always)]
    pub fn now() -> Self {
        static NEXT: AtomicU64 = AtomicU64::new(1);
        Self(if cfg!(debug_assertions) { NEXT.fetch_add(1, Ordering::Relaxed) } else { 0 })
    }
}
