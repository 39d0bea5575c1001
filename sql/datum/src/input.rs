//! The guard under which text and binary input is read, whether it comes from a cast, a parameter or COPY.

use crate::{Datum, Result};

/// Shorter input, which is nearly all, needs no guard of its own.
const GUARDED_BYTES_MIN: usize = 256;

/// Runs a parser over so many `bytes`. It is also a checkpoint for the parser of an enclosing array or range.
#[inline]
pub(crate) fn guarded(bytes: usize, parser: impl FnOnce() -> Result<Datum>) -> Result<Datum> {
    metering::step();
    if bytes < GUARDED_BYTES_MIN {
        return parser();
    }
    metering::bounded(metering::ALLOWANCE * bytes, parser)
}
