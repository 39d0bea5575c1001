//! `encrypt`, `decrypt` and their `_iv` forms: a cipher alone, without a check of integrity.

use super::ciphers::{Algorithm, Cipher, Direction, Mode};
use super::failure;
use crate::args::{bytes, text};
use datum::Datum;
use expr::limits::check_bytes;
use expr::registry::Registry;
use expr::{EvalResult, Invocation};
use sql_error::SqlError;

pub(super) fn register(r: &mut Registry) {
    r.strict("encrypt(bytea, bytea, text) bytea", transform);
    r.strict("decrypt(bytea, bytea, text) bytea", transform);
    r.strict("encrypt_iv(bytea, bytea, bytea, text) bytea", transform);
    r.strict("decrypt_iv(bytea, bytea, bytea, text) bytea", transform);
}

fn transform(args: &[Datum], call: &Invocation<'_>) -> EvalResult {
    let (name, scheme) = (call.bound.def.name, text(args, args.len() - 1)?);
    let (algorithm, mode, is_padded) = parse(&scheme.to_ascii_lowercase())
        .map_err(|why| SqlError::invalid_parameter(format!("Cannot use \"{scheme}\": {why}")))?;
    let cipher = Cipher::new(algorithm, bytes(args, 1)?)?;
    let iv: &[u8] = if args.len() == 4 { bytes(args, 2)? } else { &[] };
    let (mut data, size) = (bytes(args, 0)?.to_vec(), cipher.block_bytes());
    let (direction, fault) = match name.starts_with("encrypt") {
        true => (Direction::Encrypt, "Encryption failed"),
        false => (Direction::Decrypt, "Decryption failed"),
    };
    let failed = || failure(format!("{name} error: {fault}"));
    // PKCS #7: each byte of the padding tells its length.
    if is_padded && direction == Direction::Encrypt {
        let padding = size - data.len() % size;
        check_bytes(data.len() + padding)?;
        data.resize(data.len() + padding, padding as u8);
    }
    if mode != Mode::Cfb && !data.len().is_multiple_of(size) {
        return Err(failed());
    }
    cipher.apply(mode, direction, iv, &mut data, call.ctx)?;
    if is_padded && direction == Direction::Decrypt {
        let last = data.last().copied().unwrap_or(0);
        let padding = usize::from(last);
        if !(1..=size).contains(&padding) || !data.ends_with(&vec![last; padding]) {
            return Err(failed());
        }
        data.truncate(data.len() - padding);
    }
    Ok(Datum::bytea(data))
}

/// `algorithm[-mode][/pad:padding]`. Also returns whether the data is padded.
fn parse(scheme: &str) -> Result<(Algorithm, Mode, bool), &'static str> {
    const UNKNOWN: &str = "No such cipher algorithm";
    let (cipher, options) = scheme.split_once('/').unwrap_or((scheme, ""));
    let mut is_padded = true;
    for option in options.split('/').filter(|option| !option.is_empty()) {
        is_padded = match option.split_once(':') {
            Some(("pad", "pkcs")) => true,
            Some(("pad", "none")) => false,
            Some(("pad", _)) => return Err(UNKNOWN),
            Some(_) => return Err("Unknown option"),
            None => return Err("Badly formatted type"),
        };
    }
    let (algorithm, mode) = cipher.split_once('-').unwrap_or((cipher, "cbc"));
    let algorithm = match algorithm {
        "aes" | "rijndael" => Algorithm::Aes,
        "bf" | "blowfish" => Algorithm::Blowfish,
        "cast5" => Algorithm::Cast5,
        "des" => Algorithm::Des,
        "3des" | "des3" => Algorithm::TripleDes,
        _ => return Err(UNKNOWN),
    };
    match (mode, algorithm) {
        ("cbc", _) => Ok((algorithm, Mode::Cbc, is_padded)),
        ("ecb", _) => Ok((algorithm, Mode::Ecb, is_padded)),
        ("cfb", Algorithm::Aes | Algorithm::Blowfish) => Ok((algorithm, Mode::Cfb, false)),
        _ => Err(UNKNOWN),
    }
}
