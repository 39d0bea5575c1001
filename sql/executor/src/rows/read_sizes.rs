//! How many rows an operator reads next, if only some of those will give it a row.
//!
//! Reads grow by a factor, which saves calls to other nodes. On one node a read costs less than a few rows read in vain. There
//! the next read takes what the rows so far suggest is still needed.

use crate::execution::QueryContext;

/// A read takes one part in so many more than the forecast, and at least such a part of all rows so far. The number of reads
/// thus stays logarithmic.
const MARGIN: usize = 4;

#[derive(Default)]
pub(super) struct ReadSizes {
    last: usize,
    read: usize,
    given: usize,
}

impl ReadSizes {
    /// The size of the next read, for `wanted` more rows. It is at most `factor` times the last, unless more are wanted.
    pub fn next(
        &mut self,
        context: &QueryContext,
        wanted: usize,
        factor: usize,
        rows_max: usize,
    ) -> usize {
        let grown = self.last.saturating_mul(factor);
        let size = match self.forecast(wanted) {
            Some(needed) if needed < grown && !context.has_called_other_nodes() => needed,
            _ => grown,
        };
        self.last = context.read_size(size.max(wanted)).min(rows_max);
        self.last
    }

    /// Counts rows that it has read, and rows that those have given.
    pub fn count(&mut self, read: usize, given: usize) {
        self.read += read;
        self.given += given;
    }

    /// `None` while no row has been given.
    fn forecast(&self, wanted: usize) -> Option<usize> {
        let needed = wanted.saturating_mul(self.read).checked_div(self.given)?;
        Some(needed.saturating_add(needed / MARGIN + 1).max(self.read / MARGIN))
    }
}
