//! The largest size of a value, and the checks that kernels make before they allocate one.

use crate::error::Result;
use datum::Datum;
use sql_error::{SqlError, sqlstate};

/// Bytes in one value, about what PostgreSQL allows.
pub const VALUE_BYTES_MAX: usize = 0x3fff_ffff;

/// # Errors
/// 54000: a value may not have so many bytes. To be asked before they are allocated, because it also reserves them.
#[inline]
pub fn check_bytes(bytes: usize) -> Result<()> {
    check_length(bytes).map(|()| metering::reserve(bytes))
}

/// As [`check_bytes`], for a value that exists already.
#[inline]
pub(crate) fn check_length(bytes: usize) -> Result<()> {
    if bytes > VALUE_BYTES_MAX { Err(too_large()) } else { Ok(()) }
}

/// # Errors
/// 54000: an array or a row of these would be too large. Large values are shared, so this comes
/// before they are copied.
pub fn check_items(items: &[Datum]) -> Result<()> {
    check_bytes(items.iter().map(Datum::size_bytes).sum())
}

pub fn too_large() -> SqlError {
    SqlError::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, "requested length too large")
}

/// `MAXDIM`.
pub const DIMENSIONS_MAX: usize = 6;

/// A text as a JSON string, appended.
///
/// # Errors
/// 54000 if the whole would be too large: a control character becomes six.
pub fn push_json_string(text: &str, out: &mut String) -> Result<()> {
    let escaped = |byte: &u8| *byte < b' ' || matches!(byte, b'"' | b'\\');
    let bytes = out.len() + text.len();
    if bytes > VALUE_BYTES_MAX / 6 {
        check_bytes(bytes + 5 * text.bytes().filter(escaped).count())?;
    }
    datum::json::escape(text, out);
    Ok(())
}
