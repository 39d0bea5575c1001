//! pgcrypto's password hashes: `crypt` and `gen_salt`, with bcrypt (`bf`) and MD5-crypt (`md5`) themselves.
//!
//! A hash begins with its algorithm and salt, so `crypt(password, hash) = hash` verifies a password.
//! The `bcrypt` crate cannot be interrupted, and a high cost takes hours. Such a cost drives that crate's cipher from
//! here, round by round. RustCrypto has no MD5-crypt, so its rounds always run here, on the `md-5` crate.

use super::{des_crypt, sha_crypt};
use crate::args::{int4_or, text};
use base64::Engine as _;
use base64::alphabet::BCRYPT;
use base64::engine::general_purpose::{GeneralPurpose, NO_PAD};
use base64ct::{Base64Bcrypt, Base64ShaCrypt, Encoding as _};
use blowfish::Blowfish;
use datum::Datum;
use expr::registry::Registry;
use expr::{EvalContext, EvalResult, Invocation, Result, Volatility};
use md5::{Digest as _, Md5};
use sql_error::SqlError;
use std::ops::RangeInclusive;

/// For salts, whose unused last bits may have any value.
const BCRYPT_BASE64: GeneralPurpose =
    GeneralPurpose::new(&BCRYPT, NO_PAD.with_decode_allow_trailing_bits(true));
/// The binary logarithm of the number of rounds.
const BCRYPT_COSTS: RangeInclusive<i32> = 4..=31;
const BCRYPT_COST_DEFAULT: i32 = 6;
/// The highest cost that runs without a check for cancellation: about a quarter of a second.
const BCRYPT_UNINTERRUPTED_COST_MAX: i32 = 12;
const BCRYPT_KEY_BYTES_MAX: usize = 72;
/// One round, in the units of `work`.
const BCRYPT_ROUND_UNITS: usize = 64 << 10;

pub(super) const DIGITS: &[u8; 64] =
    b"./0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz";
const MD5_ROUNDS: i32 = 1000;
const MD5_SALT_BYTES_MAX: usize = 8;

const XDES_ROUNDS_DEFAULT: i32 = 725;

pub(crate) fn register(r: &mut Registry) {
    r.strict("crypt(text, text) text", |args, call| {
        let (password, setting) = (text(args, 0)?.as_bytes(), text(args, 1)?);
        if let Some(salt) = setting.strip_prefix("$1$") {
            return Ok(md5_crypt(password, salt, call.ctx)?.into());
        }
        match setting.get(..4) {
            Some("$2a$") => Ok(bcrypt(password, setting, call.ctx)?.into()),
            Some("$2x$") => Err(SqlError::not_supported("crypt with a $2x$ salt")),
            _ if setting.len() < 2 => Err(invalid_salt()),
            _ if setting.starts_with("$5$") || setting.starts_with("$6$") => {
                Ok(sha_crypt::hash(password, setting, call.ctx)?.into())
            }
            // PostgreSQL takes the mark of an unknown algorithm for a salt of DES, and hashes weakly without notice.
            _ if setting.starts_with('$') => {
                Err(SqlError::not_supported("crypt with this algorithm"))
            }
            _ => Ok(des_crypt::hash(password, setting, call.ctx)?.into()),
        }
    });
    r.volatility(Volatility::Volatile);
    r.strict("gen_salt(text) text", gen_salt);
    r.strict("gen_salt(text, int4) text", gen_salt);
    r.volatility(Volatility::Immutable);
}

fn gen_salt(args: &[Datum], _: &Invocation<'_>) -> EvalResult {
    let failed = |why: &str| Err(SqlError::invalid_parameter(format!("gen_salt: {why}")));
    let bcrypt_salt = |cost: i32| {
        let salt = BCRYPT_BASE64.encode(rand::random::<[u8; 16]>());
        Ok(format!("$2a${cost:02}${salt}").into())
    };
    let salt = |length: usize| -> String {
        (0..length).map(|_| digit(rand::random::<u8>().into())).collect()
    };
    let xdes_salt = |rounds: i32| -> EvalResult {
        let count: String = (0..4).map(|at| digit(rounds as usize >> (6 * at))).collect();
        Ok(format!("_{count}{}", salt(4)).into())
    };
    let sha_salt = |algorithm: &str, rounds: i32| -> EvalResult {
        let mark = if algorithm == "sha256crypt" { 5 } else { 6 };
        Ok(format!("${mark}$rounds={rounds}${}", salt(sha_crypt::SALT_BYTES_MAX)).into())
    };
    match (text(args, 0)?.to_ascii_lowercase().as_str(), int4_or(args, 1, 0)?) {
        ("bf", 0) => bcrypt_salt(BCRYPT_COST_DEFAULT),
        ("bf", cost) if BCRYPT_COSTS.contains(&cost) => bcrypt_salt(cost),
        ("md5", 0 | MD5_ROUNDS) => Ok(format!("$1${}", salt(MD5_SALT_BYTES_MAX)).into()),
        ("des", 0 | 25) => Ok(salt(2).into()),
        ("xdes", 0) => xdes_salt(XDES_ROUNDS_DEFAULT),
        // An even count would reveal weak keys.
        ("xdes", rounds @ 1..=0xff_ffff) if rounds % 2 == 1 => xdes_salt(rounds),
        (sha @ ("sha256crypt" | "sha512crypt"), 0) => sha_salt(sha, sha_crypt::ROUNDS_DEFAULT),
        (sha @ ("sha256crypt" | "sha512crypt"), rounds) if sha_crypt::ROUNDS.contains(&rounds) => {
            sha_salt(sha, rounds)
        }
        ("bf" | "md5" | "des" | "xdes" | "sha256crypt" | "sha512crypt", _) => {
            failed("Incorrect number of rounds")
        }
        _ => failed("Unknown salt algorithm"),
    }
}

/// Provos and Mazières, "A Future-Adaptable Password Scheme". `setting`: `$2a$`, two digits of cost,
/// `$` and 22 characters of salt.
fn bcrypt(password: &[u8], setting: &str, ctx: &EvalContext<'_>) -> Result<String> {
    let parsed = || {
        let digits = setting.get(4..7)?.strip_suffix('$').filter(|d| !d.starts_with('+'))?;
        let cost = digits.parse().ok().filter(|cost| BCRYPT_COSTS.contains(cost))?;
        Some((cost, BCRYPT_BASE64.decode(setting.get(7..29)?).ok()?.try_into().ok()?))
    };
    let (cost, salt): (i32, [u8; 16]) = parsed().ok_or_else(invalid_salt)?;
    let key: Vec<u8> = password.iter().copied().chain([0]).take(BCRYPT_KEY_BYTES_MAX).collect();
    ctx.facts.expect_long_computation();
    let hash = if cost <= BCRYPT_UNINTERRUPTED_COST_MAX {
        let hash = bcrypt::bcrypt(cost.unsigned_abs(), salt, &key);
        ctx.charge(BCRYPT_ROUND_UNITS << cost)?;
        hash.to_vec()
    } else {
        cancellable_bcrypt(cost, &salt, &key, ctx)?
    };
    let (salt, hash) = (BCRYPT_BASE64.encode(salt), Base64Bcrypt::encode_string(&hash[..23]));
    Ok(format!("$2a${cost:02}${salt}{hash}"))
}

fn cancellable_bcrypt(
    cost: i32,
    salt: &[u8],
    key: &[u8],
    ctx: &EvalContext<'_>,
) -> Result<Vec<u8>> {
    let mut state = Blowfish::bc_init_state();
    state.salted_expand_key(salt, key);
    for _ in 0..1u64 << cost {
        ctx.charge(BCRYPT_ROUND_UNITS)?;
        state.bc_expand_key(key);
        state.bc_expand_key(salt);
    }
    let mut hash = Vec::with_capacity(24);
    for halves in [[b"Orph", b"eanB"], [b"ehol", b"derS"], [b"cryD", b"oubt"]] {
        let block = halves.map(|half| u32::from_be_bytes(*half));
        let block = (0..64).fold(block, |block, _| state.bc_encrypt(block));
        hash.extend(block.into_iter().flat_map(u32::to_be_bytes));
    }
    Ok(hash)
}

/// FreeBSD's `$1$` scheme.
fn md5_crypt(password: &[u8], salt: &str, ctx: &EvalContext<'_>) -> Result<String> {
    let length = salt.find('$').unwrap_or(salt.len()).min(MD5_SALT_BYTES_MAX);
    let salt = salt.get(..length).ok_or_else(invalid_salt)?;
    let alternate = Md5::digest([password, salt.as_bytes(), password].concat());
    let mut first = Md5::new().chain_update(password).chain_update("$1$").chain_update(salt);
    password.chunks(16).for_each(|chunk| first.update(&alternate[..chunk.len()]));
    let mut bits = password.len();
    while bits > 0 {
        first.update([if bits % 2 == 1 { 0 } else { password[0] }]);
        bits /= 2;
    }
    let mut hash = first.finalize();
    for round in 0..MD5_ROUNDS {
        ctx.charge(256 + 2 * password.len())?;
        let ends = if round % 2 == 1 { [password, &hash] } else { [&hash, password] };
        hash = Md5::new()
            .chain_update(ends[0])
            .chain_update(if round % 3 == 0 { "" } else { salt })
            .chain_update(if round % 7 == 0 { &[] } else { password })
            .chain_update(ends[1])
            .finalize();
    }
    let shuffled = [12, 6, 0, 13, 7, 1, 14, 8, 2, 15, 9, 3, 5, 10, 4, 11].map(|at: usize| hash[at]);
    Ok(format!("$1${salt}${}", Base64ShaCrypt::encode_string(&shuffled)))
}

/// Of the lowest six bits.
pub(super) fn digit(bits: usize) -> char {
    char::from(DIGITS[bits % 64])
}

pub(super) fn invalid_salt() -> SqlError {
    SqlError::invalid_parameter("invalid salt")
}
