//! Row locks, advisory locks and schema fences.
//!
//! ```text
//! lock_table.rs  holders and waiters, for all ranges led here
//! acquire.rs     Lock, Release, ReleaseKeys, WeakenKeys, Heartbeat
//! try_lock.rs    the synchronous path for one row
//! held.rs        CheckLocks, and a commit's check that its locks are held (rule 3)
//! advisory.rs    Renew: locks that no commit request carries
//! deadlock.rs    wait-for cycles through several nodes
//! hand_over.rs   locks follow a leader transfer (rule 2)
//! fence.rs       keeps writers out during a schema change (rule 22)
//! ```
//!
//! Imports `state`.

pub(super) mod acquire;
pub(super) mod advisory;
pub(super) mod deadlock;
pub(super) mod fence;
pub(super) mod hand_over;
pub(super) mod held;
pub(super) mod lock_table;
pub(super) mod try_lock;
