//! Requests of background work, which belong to no transaction.
//!
//! ```text
//! garbage.rs   Report, MoveMarks, FindIntents: garbage collection's thresholds (rule 16)
//! erase.rs     Erase: drops all versions of a span
//! leftovers.rs ends large transactions that have lost their coordinator
//! deadlock.rs  ReportWaits, ListWaits: the deadlock detector (rule 23)
//! boundary.rs  ChangeOwners: keeps a boundary, or lets it merge
//! ```

mod boundary;
mod deadlock;
mod erase;
pub(crate) mod garbage;
pub(crate) mod leftovers;

use crate::context::RangeContext;
use std::ops::Deref;

/// Evaluates the requests of background work.
pub(crate) struct Maintainer<'a>(pub &'a RangeContext<'a>);

impl<'a> Deref for Maintainer<'a> {
    type Target = RangeContext<'a>;

    fn deref(&self) -> &Self::Target {
        self.0
    }
}
