//! Reads the binary format. All numbers are big-endian.
//!
//! ```text
//! header    PGCOPY\n\377\r\n\0, flags (4), extension length (4), extension
//! tuple     number of fields (2), then for each: length (4, -1 for NULL), bytes
//! trailer   -1 (2)
//! ```

use crate::{RECORD_BYTES_MAX, bad};
use datum::Result;
use std::ops::Range;

pub(crate) const SIGNATURE: &[u8; 11] = b"PGCOPY\n\xff\r\n\0";
const HEADER_BYTES: usize = 19;
pub(crate) const TRAILER: &[u8; 2] = b"\xff\xff";

/// The length of the header that begins `input`; `None` if it is incomplete.
pub(crate) fn header_bytes(input: &[u8], input_ended: bool) -> Result<Option<usize>> {
    let (Some(flags), Some(extension)) = (i32_at(input, 11), i32_at(input, 15)) else {
        return if input_ended { Err(bad("COPY file signature not recognized")) } else { Ok(None) };
    };
    if !input.starts_with(SIGNATURE) {
        return Err(bad("COPY file signature not recognized"));
    }
    if flags >> 16 != 0 {
        return Err(bad("unrecognized critical flags in COPY file header"));
    }
    match usize::try_from(extension) {
        Ok(extension) if HEADER_BYTES + extension <= input.len() => {
            Ok(Some(HEADER_BYTES + extension))
        }
        Ok(..=RECORD_BYTES_MAX) if !input_ended => Ok(None),
        _ => Err(bad("invalid COPY file header (wrong length)")),
    }
}

/// The length of the tuple that begins `input`, with the places of its fields in `fields`; `None`
/// if it is incomplete.
pub(crate) fn tuple_bytes(
    input: &[u8],
    columns: usize,
    fields: &mut Vec<Option<Range<usize>>>,
) -> Result<Option<usize>> {
    let Some(count) = input.first_chunk().copied().map(i16::from_be_bytes) else { return Ok(None) };
    if usize::try_from(count) != Ok(columns) {
        return Err(bad(format!("row field count is {count}, expected {columns}")));
    }
    fields.clear();
    let mut at = 2;
    for _ in 0..columns {
        let Some(length) = i32_at(input, at) else { return Ok(None) };
        at += 4;
        match usize::try_from(length) {
            Err(_) if length == -1 => fields.push(None),
            Ok(length) if at + length <= RECORD_BYTES_MAX => {
                fields.push(Some(at..at + length));
                at += length;
            }
            _ => return Err(bad("invalid field size")),
        }
    }
    Ok((at <= input.len()).then_some(at))
}

fn i32_at(bytes: &[u8], at: usize) -> Option<i32> {
    bytes.get(at..)?.first_chunk().copied().map(i32::from_be_bytes)
}
