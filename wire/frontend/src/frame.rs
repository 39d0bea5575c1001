//! Cuts a client's bytes into messages.
//!
//! ```text
//! start-up packet   length (4, counts itself), body
//! message           type (1), length (4, counts itself), body
//! ```
//!
//! A type or a length is refused as soon as it has arrived, before any of the body.

use std::fmt;

/// PostgreSQL's limit for start-up packets and for messages that carry no data of the user's.
pub const SMALL_BYTES_MAX: usize = 10_000;

/// The stream makes no sense from here on: FATAL 08P01.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BadFrame {
    Type(u8),
    Length,
    StartupLength,
}

/// The size of the message that begins `input`, with its type and length; `None` until these have
/// arrived. `body_bytes_max` applies to the kinds of messages that may be large.
#[inline]
pub fn frame_bytes(input: &[u8], body_bytes_max: usize) -> Result<Option<usize>, BadFrame> {
    let Some((&tag, rest)) = input.split_first() else { return Ok(None) };
    let body_bytes_max = match tag {
        b'Q' | b'P' | b'B' | b'd' | b'F' => body_bytes_max,
        b'D' | b'E' | b'C' | b'H' | b'S' | b'c' | b'f' | b'X' | b'p' => {
            SMALL_BYTES_MAX.min(body_bytes_max)
        }
        _ => return Err(BadFrame::Type(tag)),
    };
    match length(rest) {
        None => Ok(None),
        Some(length @ 4..) if length - 4 <= body_bytes_max => Ok(Some(1 + length)),
        Some(_) => Err(BadFrame::Length),
    }
}

/// The size of the start-up packet that begins `input`; `None` until its length has arrived.
pub fn startup_bytes(input: &[u8]) -> Result<Option<usize>, BadFrame> {
    match length(input) {
        length @ (None | Some(8..=SMALL_BYTES_MAX)) => Ok(length),
        Some(_) => Err(BadFrame::StartupLength),
    }
}

#[inline]
fn length(input: &[u8]) -> Option<usize> {
    input.first_chunk().map(|length| u32::from_be_bytes(*length) as usize)
}

impl fmt::Display for BadFrame {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Type(tag) => write!(f, "invalid frontend message type {tag}"),
            Self::Length => f.write_str("invalid message length"),
            Self::StartupLength => f.write_str("invalid length of startup packet"),
        }
    }
}
