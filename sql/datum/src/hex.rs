//! Bytes as lowercase hexadecimal digits.

use std::sync::Arc;

/// So many bytes are converted at a time, on the stack.
const PIECE_BYTES: usize = 256;

pub fn push_hex(bytes: &[u8], out: &mut String) {
    metering::reserve(bytes.len() * 2);
    out.reserve(bytes.len() * 2);
    in_pieces(bytes, |digits| out.push_str(digits));
}

/// As [`push_hex`]. The caller has reserved the memory.
pub fn append_hex(bytes: &[u8], out: &mut Vec<u8>) {
    in_pieces(bytes, |digits| out.extend_from_slice(digits.as_bytes()));
}

fn in_pieces(bytes: &[u8], mut take: impl FnMut(&str)) {
    let mut buffer = [0; 2 * PIECE_BYTES];
    for piece in bytes.chunks(PIECE_BYTES) {
        let digits = &mut buffer[..2 * piece.len()];
        take(faster_hex::hex_encode(piece, digits).expect("each byte has room for two digits"));
    }
}

/// `None` unless `digits` has only pairs of digits, of either case.
pub(crate) fn decode(digits: &str) -> Option<Arc<[u8]>> {
    let mut bytes: Arc<[u8]> = std::iter::repeat_n(0, digits.len() / 2).collect();
    let is_even = digits.len().is_multiple_of(2);
    (is_even && faster_hex::hex_decode(digits.as_bytes(), Arc::make_mut(&mut bytes)).is_ok())
        .then_some(bytes)
}
