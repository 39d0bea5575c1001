//! Row locks, advisory locks and schema fences.
//!
//! ```text
//! acquire.rs       Lock, Release, ReleaseKeys, WeakenKeys, Heartbeat
//! try_lock.rs      the synchronous path for one row
//! checks.rs        the checks that those two share
//! give_back.rs     frees keys that a request has taken but cannot have yet
//! large_writer.rs  waits for a large transaction
//! prepared.rs      waits for a prepared transaction
//! held.rs          CheckLocks, and a commit's check that its locks are held (rule 3)
//! lapses.rs        frees the locks of transactions that seem dead
//! advisory.rs      Renew: locks that no commit request carries
//! fence.rs         keeps writers out during a schema change (rule 22)
//! ```

pub(crate) mod acquire;
mod advisory;
mod checks;
mod fence;
mod give_back;
mod held;
pub(crate) mod lapses;
pub(crate) mod large_writer;
mod prepared;
pub(crate) mod try_lock;

use crate::context::RangeContext;
use std::ops::Deref;

/// Evaluates requests for locks and fences.
pub(crate) struct Locker<'a>(pub &'a RangeContext<'a>);

impl<'a> Deref for Locker<'a> {
    type Target = RangeContext<'a>;

    fn deref(&self) -> &Self::Target {
        self.0
    }
}
