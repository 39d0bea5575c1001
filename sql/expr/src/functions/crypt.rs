//! pgcrypto's password hashes: `crypt` and `gen_salt`, for bcrypt (`bf`) and MD5-crypt (`md5`).
//!
//! A hash begins with its algorithm and salt, so `crypt(password, hash) = hash` verifies a password.
//! The rounds of bcrypt run here and not in a library, so that a high cost can be cancelled.

use crate::args::{int4_or, text};
use crate::context::EvalContext;
use crate::error::{EvalResult, ExprError, Result};
use crate::registry::{Invocation, Registry, Volatility};
use base64::Engine as _;
use base64::alphabet::BCRYPT;
use base64::engine::general_purpose::{GeneralPurpose, NO_PAD};
use blowfish::Blowfish;
use datum::Datum;
use md5::{Digest as _, Md5};
use std::ops::RangeInclusive;

const BCRYPT_BASE64: GeneralPurpose =
    GeneralPurpose::new(&BCRYPT, NO_PAD.with_decode_allow_trailing_bits(true));
/// The binary logarithm of the number of rounds.
const BCRYPT_COSTS: RangeInclusive<i32> = 4..=31;
const BCRYPT_COST_DEFAULT: i32 = 6;
const BCRYPT_KEY_BYTES_MAX: usize = 72;
/// One round, in the units of `work`.
const BCRYPT_ROUND_UNITS: usize = 64 << 10;

const MD5_DIGITS: &[u8; 64] = b"./0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz";
const MD5_ROUNDS: i32 = 1000;
const MD5_SALT_BYTES_MAX: usize = 8;

pub(super) fn register(r: &mut Registry) {
    r.strict("crypt(text, text) text", |args, call| {
        let (password, setting) = (text(args, 0)?.as_bytes(), text(args, 1)?);
        if let Some(salt) = setting.strip_prefix("$1$") {
            return Ok(md5_crypt(password, salt, call.ctx)?.into());
        }
        match setting.get(..4) {
            Some("$2a$") => Ok(bcrypt(password, setting, call.ctx)?.into()),
            Some("$2x$") => Err(ExprError::unsupported("crypt with a $2x$ salt")),
            _ if setting.len() < 2 => Err(invalid_salt()),
            _ => Err(without_des("crypt")),
        }
    });
    r.volatility(Volatility::Volatile);
    r.strict("gen_salt(text) text", gen_salt);
    r.strict("gen_salt(text, int4) text", gen_salt);
    r.volatility(Volatility::Immutable);
}

fn gen_salt(args: &[Datum], _: &Invocation<'_>) -> EvalResult {
    let failed = |why: &str| Err(ExprError::invalid_parameter(format!("gen_salt: {why}")));
    let bcrypt_salt = |cost: i32| {
        let salt = BCRYPT_BASE64.encode(rand::random::<[u8; 16]>());
        Ok(format!("$2a${cost:02}${salt}").into())
    };
    match (text(args, 0)?.to_ascii_lowercase().as_str(), int4_or(args, 1, 0)?) {
        ("bf", 0) => bcrypt_salt(BCRYPT_COST_DEFAULT),
        ("bf", cost) if BCRYPT_COSTS.contains(&cost) => bcrypt_salt(cost),
        ("md5", 0 | MD5_ROUNDS) => {
            let salt = rand::random::<[u8; MD5_SALT_BYTES_MAX]>().map(|n| md5_digit(n.into()));
            Ok(format!("$1${}", String::from_iter(salt)).into())
        }
        ("bf" | "md5", _) => failed("Incorrect number of rounds"),
        ("des" | "xdes", _) => Err(without_des("gen_salt")),
        _ => failed("Unknown salt algorithm"),
    }
}

/// Provos and Mazières, "A Future-Adaptable Password Scheme". `setting`: `$2a$`, two digits of cost,
/// `$` and 22 characters of salt.
fn bcrypt(password: &[u8], setting: &str, ctx: &EvalContext<'_>) -> Result<String> {
    let parsed = || {
        let digits = setting.get(4..7)?.strip_suffix('$').filter(|d| !d.starts_with('+'))?;
        let cost = digits.parse().ok().filter(|cost| BCRYPT_COSTS.contains(cost))?;
        Some((cost, BCRYPT_BASE64.decode(setting.get(7..29)?).ok()?))
    };
    let (cost, salt): (i32, Vec<u8>) = parsed().ok_or_else(invalid_salt)?;
    let key: Vec<u8> = password.iter().copied().chain([0]).take(BCRYPT_KEY_BYTES_MAX).collect();
    ctx.facts.expect_long_computation();
    let mut state = Blowfish::bc_init_state();
    state.salted_expand_key(&salt, &key);
    for _ in 0..1u64 << cost {
        ctx.charge(BCRYPT_ROUND_UNITS)?;
        state.bc_expand_key(&key);
        state.bc_expand_key(&salt);
    }
    let mut hash = Vec::with_capacity(24);
    for halves in [[b"Orph", b"eanB"], [b"ehol", b"derS"], [b"cryD", b"oubt"]] {
        let block = halves.map(|half| u32::from_be_bytes(*half));
        let block = (0..64).fold(block, |block, _| state.bc_encrypt(block));
        hash.extend(block.into_iter().flat_map(u32::to_be_bytes));
    }
    let (salt, hash) = (BCRYPT_BASE64.encode(salt), BCRYPT_BASE64.encode(&hash[..23]));
    Ok(format!("$2a${cost:02}${salt}{hash}"))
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
    let mut out = format!("$1${salt}$");
    for group in [&[0, 6, 12][..], &[1, 7, 13], &[2, 8, 14], &[3, 9, 15], &[4, 10, 5], &[11]] {
        let bits = group.iter().fold(0, |bits, at: &usize| bits << 8 | usize::from(hash[*at]));
        out.extend((0..=group.len()).map(|digit| md5_digit(bits >> (6 * digit))));
    }
    Ok(out)
}

/// Of the lowest six bits.
fn md5_digit(bits: usize) -> char {
    char::from(MD5_DIGITS[bits % 64])
}

fn invalid_salt() -> ExprError {
    ExprError::invalid_parameter("invalid salt")
}

fn without_des(function: &str) -> ExprError {
    ExprError::unsupported(format!("{function} with DES")).with_hint("Use gen_salt('bf').")
}
