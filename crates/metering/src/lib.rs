//! Stops a computation before it exhausts the process's memory, or when its statement is cancelled.
//!
//! The [`Counting`] allocator keeps a balance for each thread. A synchronous computation runs [`guarded`], and passes
//! checkpoints: [`step`] in a loop, [`reserve`] before one large allocation. When the balance nears what the thread has been
//! granted, a checkpoint claims more from the [`Gauge`]. If that is refused, it unwinds to `guarded`, which returns the error.
//!
//! ```text
//! guarded ─▶ kernel ─▶ parser ─▶ step ─▶ Gauge::claim ── refused ─┐
//!    ◀──────────────────── unwinds, freeing what was built ───────┘
//! ```
//!
//! Unwinding lets code without a `Result`, such as `Clone`, have checkpoints, and no caller can mistake the error for invalid
//! input. Guarded code must not pass a checkpoint while it initializes a `LazyLock` or holds a lock that can be poisoned.
//!
//! The allocator itself never refuses. Without a gauge, as in a simulation, no outcome depends on what is allocated.

mod allocator;
mod gauge;
mod guard;

pub use allocator::{Counting, balance};
pub use gauge::{Gauge, OutOfMemory, begin_task, check, install};
pub use guard::{
    ALLOWANCE, Metered, STEP, UNITS_PER_CHECK, bounded, charge, exempt, guarded, raise, reserve,
    step, unguarded,
};
