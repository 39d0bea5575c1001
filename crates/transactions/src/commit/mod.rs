//! The commit protocols, on the side of the leader.
//!
//! ```text
//! checks.rs        the checks that all protocols share (rules 1, 3, 4 and 22)
//! one_phase.rs     Commit within one range
//! two_phase.rs     Prewrite, CommitPrimary, Resolve, Rollback, QueryTxn
//! timestamped.rs   a Prewrite that brings the commit timestamp back
//! async_commit.rs  PrewriteAsync, ConcludeAsync, SettleSecondaries
//! one_log.rs       commits over several ranges of a lone node
//! bulk.rs          large transactions, which write ahead of their commit
//! validate.rs      CommitValidated, Validate, PushTxn (rule 5)
//! ```

pub(crate) mod async_commit;
mod bulk;
mod changed_keys;
mod checks;
pub(crate) mod one_log;
mod one_phase;
mod timestamped;
mod two_phase;
mod validate;

use crate::context::RangeContext;
use crate::lock::Locker;
use std::ops::Deref;

/// Evaluates the requests of all commit protocols.
pub(crate) struct Committer<'a>(pub &'a RangeContext<'a>);

impl<'a> Deref for Committer<'a> {
    type Target = RangeContext<'a>;

    fn deref(&self) -> &Self::Target {
        self.0
    }
}

impl<'a> Committer<'a> {
    fn locker(&self) -> Locker<'a> {
        Locker(self.0)
    }
}
