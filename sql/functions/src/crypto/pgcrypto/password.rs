//! Keys from passwords: OpenPGP's string-to-key (S2K) specifiers (RFC 4880, section 3.7).
//!
//! ```text
//! mode 0: 0, digest     mode 1: 1, digest, salt     mode 3: 3, digest, salt, coded count of bytes to hash
//! ```

use super::ciphers::numbered;
use super::options::Options;
use super::packets::Reader;
use super::{failure, random_bytes};
use expr::{EvalContext, Result};
use md5::Md5;
use sha1::Sha1;
use sha2::{Digest, Sha256, Sha384, Sha512};

const SALT_BYTES: usize = 8;

/// A specifier with a new salt.
pub(super) fn specifier(options: &Options) -> Vec<u8> {
    let mut out = vec![options.s2k_mode, options.s2k_digest];
    if options.s2k_mode != 0 {
        out.extend(random_bytes(SALT_BYTES));
    }
    if options.s2k_mode == 3 {
        out.push(match options.s2k_count {
            Some(count) => (0..u8::MAX).find(|code| decoded(*code) >= count).unwrap_or(u8::MAX),
            // From 65,536 to 253,952, as in PostgreSQL.
            None => 96 + rand::random::<u8>() % 32,
        });
    }
    out
}

/// Reads a specifier, and derives a key for `cipher` as it says.
pub(super) fn derive(
    reader: &mut Reader<'_>,
    password: &[u8],
    cipher: u8,
    ctx: &EvalContext<'_>,
) -> Result<Vec<u8>> {
    let (mode, digest) = (reader.byte()?, reader.byte()?);
    let (salt, count) = match mode {
        0 => (reader.take(0)?, 0),
        1 => (reader.take(SALT_BYTES)?, 0),
        3 => (reader.take(SALT_BYTES)?, decoded(reader.byte()?)),
        _ => return Err(failure("Bad S2K mode")),
    };
    let (input, length) = ([salt, password].concat(), numbered(cipher)?.1);
    match digest {
        1 => stretch::<Md5>(&input, count, length, ctx),
        2 => stretch::<Sha1>(&input, count, length, ctx),
        8 => stretch::<Sha256>(&input, count, length, ctx),
        9 => stretch::<Sha384>(&input, count, length, ctx),
        10 => stretch::<Sha512>(&input, count, length, ctx),
        _ => Err(failure("Unsupported digest algorithm")),
    }
}

fn decoded(code: u8) -> usize {
    (16 + usize::from(code & 15)) << ((code >> 4) + 6)
}

/// Hashes `count` bytes of `input` repeated, and all of it at least once. Each further part of the key hashes one
/// more zero byte first.
fn stretch<D: Digest>(
    input: &[u8],
    count: usize,
    length: usize,
    ctx: &EvalContext<'_>,
) -> Result<Vec<u8>> {
    let repeated = input.repeat(1 + 1024 / input.len().max(1));
    let (mut key, mut zeros) = (Vec::new(), Vec::<u8>::new());
    while key.len() < length {
        let mut hash = D::new().chain_update(&zeros);
        let mut left = count.max(input.len());
        while left > 0 {
            let part = &repeated[..left.min(repeated.len())];
            ctx.charge(part.len())?;
            Digest::update(&mut hash, part);
            left -= part.len();
        }
        key.extend_from_slice(&hash.finalize());
        zeros.push(0);
    }
    key.truncate(length);
    Ok(key)
}
