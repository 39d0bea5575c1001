//! Reads at a timestamp.
//!
//! ```text
//! leader.rs    Get and GetVersion at the leader (rule 1)
//! scan.rs      Scan
//! export.rs    Export: committed versions, for backups
//! change_list.rs  Changes: which keys a cached copy must read again
//! try_read.rs  the synchronous path for keys and scans
//! checks.rs    the checks that leader.rs and try_read.rs share
//! changes.rs   whether keys have changed since a timestamp (rules 5 and 24)
//! closed.rs    closes timestamps, and reads below them at any replica (rule 18)
//! ```

mod change_list;
pub(crate) mod changes;
mod checks;
pub(crate) mod closed;
mod export;
mod leader;
pub(crate) mod scan;
pub(crate) mod try_read;

use crate::context::RangeContext;
use std::ops::Deref;

/// Evaluates reads at a timestamp.
pub(crate) struct Reader<'a>(pub &'a RangeContext<'a>);

impl<'a> Deref for Reader<'a> {
    type Target = RangeContext<'a>;

    fn deref(&self) -> &Self::Target {
        self.0
    }
}
