//! The encoding of a session key that a public key encrypts (RFC 4880, sections 5.1 and 13.1).
//!
//! ```text
//! padding: 0, 2, random bytes other than zero, 0 | session: cipher, key | checksum of the key
//! ```
//!
//! The `rsa` crate pads for itself, but does not export its padding for Elgamal to use.

use super::packets::checksum;
use super::{Secret, corrupt};
use ctutils::{Choice, CtEq as _, CtSelect as _};
use expr::Result;

/// A session and its checksum, with a key of 128, 192 or 256 bits.
const ENCODED_BYTES: [u8; 3] = [19, 27, 35];

pub(super) fn encode(session: &[u8]) -> Secret {
    [session, &checksum(&session[1..])].concat().into()
}

pub(super) fn decode(encoded: &[u8]) -> Result<Secret> {
    match is_intact(encoded).to_bool() {
        true => Ok(encoded[..encoded.len() - 2].to_vec().into()),
        false => Err(corrupt()),
    }
}

/// `length` is that of the modulus, at least 64.
pub(super) fn pad(encoded: &[u8], length: usize) -> Secret {
    let filler = std::iter::repeat_with(rand::random::<u8>).filter(|byte| *byte != 0);
    let filler: Vec<u8> = filler.take(length - encoded.len() - 3).collect();
    [&[0, 2], &filler[..], &[0], encoded].concat().into()
}

/// Empty unless both padding and checksum are right. No branch depends on either alone, since the time would then
/// tell a sender whether a forged message has valid padding (Bleichenbacher's attack).
pub(super) fn unpad(padded: &[u8]) -> &[u8] {
    let mut found = 0_u8;
    for length in ENCODED_BYTES {
        let (padding, encoded) = padded.split_at(padded.len() - usize::from(length));
        let mut is_valid = padding[1].ct_eq(&2) & is_intact(encoded);
        for (at, byte) in padding.iter().enumerate() {
            let is_end = at == 0 || at == padding.len() - 1;
            is_valid &= if is_end { byte.ct_eq(&0) } else { byte.ct_ne(&0) };
        }
        found = found.ct_select(&length, is_valid);
    }
    &padded[padded.len() - usize::from(found)..]
}

fn is_intact(encoded: &[u8]) -> Choice {
    match encoded {
        [_cipher, key @ .., high, low] => checksum(key).ct_eq(&[*high, *low]),
        _ => Choice::FALSE,
    }
}
