//! The text, CSV and binary formats of COPY, as PostgreSQL reads and writes them.
//!
//! ```text
//! options.rs   format, delimiter, quote, header, ...
//! record.rs    input in chunks of any size ─▶ records, with line numbers for errors
//! lines.rs     where a line of text or CSV ends
//! fields.rs    a line ─▶ its fields
//! binary.rs    the header and the tuples of the binary format
//! encode.rs    rows ─▶ output
//! ```
//!
//! Invariants, as absences: nothing here knows tables or sessions, or performs I/O; no result
//! depends on where the input was cut into chunks; nothing is allocated for a length that the input
//! only declares.

mod binary;
mod encode;
mod fields;
mod lines;
mod options;
mod record;

pub use encode::Encoder;
pub use options::{CopyFormat, CopyHeader, CopyOptions, LogVerbosity, OnError};
pub use record::{Records, excerpt};

use sql_error::{SqlError, sqlstate};

/// The longest line or binary tuple.
const RECORD_BYTES_MAX: usize = 0x3fff_ffff;
/// From this size on, the buffers of a record are not copied, and are freed after it.
const LONG_BYTES: usize = 1 << 20;

fn bad(message: impl Into<String>) -> SqlError {
    SqlError::new(sqlstate::BAD_COPY_FILE_FORMAT, message)
}
