//! The password hashes `$5$` and `$6$` of `crypt`. <https://www.akkadia.org/drepper/SHA-crypt.txt>
//!
//! The `sha-crypt` crate cannot be interrupted, and many rounds or a long password take minutes. For those, the rounds
//! run here, on the same hash functions.

use super::crypt::{DIGITS, invalid_salt};
use base64ct::{Base64ShaCrypt, Encoding as _};
use expr::{EvalContext, Result};
use sha_crypt::{Params, sha256_crypt, sha512_crypt};
use sha2::{Digest, Sha256, Sha512};
use std::ops::RangeInclusive;

pub(super) const ROUNDS: RangeInclusive<i32> = 1000..=999_999_999;
pub(super) const ROUNDS_DEFAULT: i32 = 5000;
pub(super) const SALT_BYTES_MAX: usize = 16;
/// The most bytes that are hashed without a check for cancellation: about a quarter of a second.
const UNINTERRUPTED_BYTES_MAX: usize = 64 << 20;

/// `setting` begins with `$5$` or `$6$`, then `rounds=N$` or not, and the salt.
pub(super) fn hash(password: &[u8], setting: &str, ctx: &EvalContext<'_>) -> Result<String> {
    let (mark, mut rest) = setting.split_at(3);
    let (mut out, mut rounds) = (mark.to_owned(), ROUNDS_DEFAULT);
    if let Some(given) = rest.strip_prefix("rounds=") {
        let (count, after) = given.split_once('$').ok_or_else(invalid_salt)?;
        let count: i32 = count.parse().map_err(|_| invalid_salt())?;
        (rounds, rest) = (count.clamp(*ROUNDS.start(), *ROUNDS.end()), after);
        out = format!("{mark}rounds={rounds}$");
    }
    let salt: Vec<u8> = rest.bytes().take_while(|own| *own != b'$').take(SALT_BYTES_MAX).collect();
    if !salt.iter().all(|own| DIGITS.contains(own)) {
        return Err(invalid_salt());
    }
    let params = Params::new(rounds.unsigned_abs()).map_err(|_| invalid_salt())?;
    // A round hashes the password twice, and the setup hashes it once for each of its bytes.
    let bytes = rounds as usize * (128 + 2 * password.len()) + password.len().pow(2);
    ctx.facts.expect_long_computation();
    let hash = match (mark, bytes) {
        ("$5$", ..=UNINTERRUPTED_BYTES_MAX) => sha256_crypt(password, &salt, params).to_vec(),
        (_, ..=UNINTERRUPTED_BYTES_MAX) => sha512_crypt(password, &salt, params).to_vec(),
        ("$5$", _) => cancellable::<Sha256>(password, &salt, rounds, ctx)?,
        _ => cancellable::<Sha512>(password, &salt, rounds, ctx)?,
    };
    ctx.charge(bytes)?;
    out.extend(salt.into_iter().map(char::from).chain(['$']));
    // Each group takes one byte from each third of the hash, in an order that rotates.
    let (third, is_short) = (hash.len() / 3, mark == "$5$");
    let groups = (0..third).flat_map(|at| {
        let mut group = [at, at + third, at + 2 * third];
        group.rotate_left(if is_short { 2 * at % 3 } else { at % 3 });
        group.into_iter().rev()
    });
    let shuffled: Vec<u8> = groups.chain(3 * third..hash.len()).map(|at| hash[at]).collect();
    out.push_str(&Base64ShaCrypt::encode_string(&shuffled));
    Ok(out)
}

fn cancellable<D: Digest>(
    password: &[u8],
    salt: &[u8],
    rounds: i32,
    ctx: &EvalContext<'_>,
) -> Result<Vec<u8>> {
    let digest = |parts: &mut dyn Iterator<Item = &[u8]>| -> Result<Vec<u8>> {
        let mut hash = D::new();
        for part in parts {
            ctx.charge(64 + part.len())?;
            Digest::update(&mut hash, part);
        }
        Ok(hash.finalize().to_vec())
    };
    let cycled = |hash: &[u8], length: usize| -> Vec<u8> {
        hash.iter().copied().cycle().take(length).collect()
    };
    let alternate = digest(&mut [password, salt, password].into_iter())?;
    let filler = cycled(&alternate, password.len());
    let mut first: Vec<&[u8]> = vec![password, salt, &filler];
    let mut bits = password.len();
    while bits > 0 {
        first.push(if bits % 2 == 1 { &alternate[..] } else { password });
        bits /= 2;
    }
    let mut hash = digest(&mut first.into_iter())?;
    let key = cycled(&digest(&mut std::iter::repeat_n(password, password.len()))?, password.len());
    let salt =
        cycled(&digest(&mut std::iter::repeat_n(salt, 16 + usize::from(hash[0])))?, salt.len());
    for round in 0..rounds {
        let (start, end) = if round % 2 == 1 { (&key, &hash) } else { (&hash, &key) };
        let salt = &salt[..if round % 3 == 0 { 0 } else { salt.len() }];
        let middle = &key[..if round % 7 == 0 { 0 } else { key.len() }];
        let next = digest(&mut [&start[..], salt, middle, &end[..]].into_iter())?;
        hash = next;
    }
    Ok(hash)
}
