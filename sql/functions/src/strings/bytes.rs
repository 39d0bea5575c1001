//! bytea, encodings, digests, uuids.

use crate::args::{bytes, int4, int8, mismatch, text};
use datum::Datum;
use expr::limits::check_bytes;
use expr::registry::Registry;
use expr::{EvalResult, Result, Volatility};
use md5::Md5;
use sha2::{Digest, Sha224, Sha256, Sha384, Sha512};
use sql_error::SqlError;

pub(crate) fn register(r: &mut Registry) {
    for signature in ["length(bytea) int4", "octet_length(bytea) int4"] {
        r.strict(signature, |args, _| Ok(Datum::Int4(bytes(args, 0)?.len() as i32)));
    }
    r.strict("bit_length(bytea) int4", |args, _| Ok(Datum::Int4(bytes(args, 0)?.len() as i32 * 8)));
    for signature in [
        "substr(bytea, int4) bytea",
        "substring(bytea, int4) bytea",
        "substr(bytea, int4, int4) bytea",
        "substring(bytea, int4, int4) bytea",
    ] {
        r.strict(signature, substring);
    }
    r.strict("position(bytea, bytea) int4", |args, _| {
        let (whole, part) = (bytes(args, 0)?, bytes(args, 1)?);
        if part.is_empty() {
            return Ok(Datum::Int4(1));
        }
        let at = memchr::memmem::find(whole, part);
        Ok(Datum::Int4(at.map_or(0, |at| at as i32 + 1)))
    });
    r.strict("btrim(bytea, bytea) bytea", |args, _| trim(args, true, true));
    r.strict("ltrim(bytea, bytea) bytea", |args, _| trim(args, true, false));
    r.strict("rtrim(bytea, bytea) bytea", |args, _| trim(args, false, true));
    r.strict("get_byte(bytea, int4) int4", |args, _| {
        let (value, at) = (bytes(args, 0)?, int4(args, 1)?);
        usize::try_from(at)
            .ok()
            .and_then(|at| value.get(at))
            .map(|byte| Datum::Int4(i32::from(*byte)))
            .ok_or_else(|| index_error(i64::from(at), value.len()))
    });
    r.strict("set_byte(bytea, int4, int4) bytea", |args, _| {
        let mut value = bytes(args, 0)?.to_vec();
        let (at, length) = (int4(args, 1)?, value.len());
        let slot = usize::try_from(at).ok().and_then(|at| value.get_mut(at));
        *slot.ok_or_else(|| index_error(i64::from(at), length))? = int4(args, 2)? as u8;
        Ok(Datum::bytea(value))
    });
    r.strict("get_bit(bytea, int8) int4", |args, _| {
        let (value, at) = (bytes(args, 0)?, int8(args, 1)?);
        let byte =
            usize::try_from(at / 8).ok().filter(|_| at >= 0).and_then(|byte| value.get(byte));
        byte.map(|byte| Datum::Int4(i32::from((byte >> (at % 8)) & 1)))
            .ok_or_else(|| index_error(at, value.len() * 8))
    });
    r.strict("set_bit(bytea, int8, int4) bytea", |args, _| {
        let (mut value, at) = (bytes(args, 0)?.to_vec(), int8(args, 1)?);
        let outside = index_error(at, value.len() * 8);
        let byte = usize::try_from(at).ok().and_then(|at| value.get_mut(at / 8)).ok_or(outside)?;
        match int4(args, 2)? {
            0 => *byte &= !(1 << (at % 8)),
            1 => *byte |= 1 << (at % 8),
            _ => return Err(SqlError::invalid_parameter("new bit must be 0 or 1")),
        }
        Ok(Datum::bytea(value))
    });
    r.strict("bit_count(bytea) int8", |args, _| {
        Ok(Datum::Int8(bytes(args, 0)?.iter().map(|byte| i64::from(byte.count_ones())).sum()))
    });
    r.strict("reverse(bytea) bytea", |args, _| {
        Ok(Datum::bytea(bytes(args, 0)?.iter().rev().copied().collect::<Vec<u8>>()))
    });
    register_encodings(r);
    register_digests(r);
    r.volatility(Volatility::Volatile);
    r.strict("gen_random_uuid() uuid", |_, _| Ok(Datum::Uuid(crate::uuids::random().into_bytes())));
    r.volatility(Volatility::Immutable);
}

fn index_error(at: i64, length: usize) -> SqlError {
    SqlError::new("2202E", format!("index {at} out of valid range, 0..{}", length as i64 - 1))
}

fn substring(args: &[Datum], _: &expr::Invocation<'_>) -> EvalResult {
    let value = bytes(args, 0)?;
    let start = i64::from(int4(args, 1)?);
    let end = match args.get(2) {
        None => value.len() as i64,
        Some(_) => {
            let length = i64::from(int4(args, 2)?);
            if length < 0 {
                return Err(SqlError::new("22011", "negative substring length not allowed"));
            }
            start - 1 + length
        }
    };
    let from = (start.max(1) - 1).min(value.len() as i64);
    let to = end.clamp(from, (value.len() as i64).max(from));
    Ok(Datum::bytea(&value[from as usize..to as usize]))
}

fn trim(args: &[Datum], start: bool, end: bool) -> EvalResult {
    let mut value = bytes(args, 0)?;
    let mut set = [false; 256];
    for byte in bytes(args, 1)? {
        set[usize::from(*byte)] = true;
    }
    while start && value.first().is_some_and(|byte| set[usize::from(*byte)]) {
        value = &value[1..];
    }
    while end && value.last().is_some_and(|byte| set[usize::from(*byte)]) {
        value = &value[..value.len() - 1];
    }
    Ok(Datum::bytea(value))
}

fn register_encodings(r: &mut Registry) {
    r.strict("encode(bytea, text) text", |args, _| {
        let value = bytes(args, 0)?;
        check_bytes(value.len().saturating_mul(4))?;
        Ok(match text(args, 1)?.to_ascii_lowercase().as_str() {
            "hex" => hex(value).into(),
            "base64" => base64(value).into(),
            "escape" => escape(value).into(),
            other => return Err(unknown_encoding(other)),
        })
    });
    r.strict("decode(text, text) bytea", |args, _| {
        let s = text(args, 0)?;
        Ok(Datum::bytea(match text(args, 1)?.to_ascii_lowercase().as_str() {
            "hex" => datum::text::parse_hex(s)?,
            "base64" => from_base64(s)?,
            "escape" => datum::text::parse_bytea_escape(s)?,
            other => return Err(unknown_encoding(other)),
        }))
    });
}

fn unknown_encoding(name: &str) -> SqlError {
    SqlError::invalid_parameter(format!("unrecognized encoding: \"{name}\""))
}

fn hex(value: &[u8]) -> String {
    let mut out = String::with_capacity(value.len() * 2);
    datum::text::push_hex(value, &mut out);
    out
}

fn escape(value: &[u8]) -> String {
    let mut out = String::with_capacity(value.len());
    for byte in value {
        match byte {
            b'\\' => out.push_str("\\\\"),
            0 | 0x80..=0xff => out.push_str(&format!("\\{byte:03o}")),
            byte => out.push(*byte as char),
        }
    }
    out
}

const ALPHABET: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";

/// MIME's form: lines of 76 characters.
fn base64(value: &[u8]) -> String {
    let mut out = String::with_capacity(value.len() / 3 * 4 + 8);
    let mut column = 0;
    for chunk in value.chunks(3) {
        if column == 76 {
            out.push('\n');
            column = 0;
        }
        let byte = |index: usize| u32::from(chunk.get(index).copied().unwrap_or(0));
        let bits = (byte(0) << 16) | (byte(1) << 8) | byte(2);
        for index in 0..4 {
            if index <= chunk.len() {
                out.push(ALPHABET[((bits >> (18 - 6 * index)) & 63) as usize] as char);
            } else {
                out.push('=');
            }
        }
        column += 4;
    }
    out
}

fn from_base64(s: &str) -> Result<Vec<u8>> {
    let mut out = Vec::with_capacity(s.len() / 4 * 3);
    let (mut bits, mut count, mut padding) = (0u32, 0, 0);
    for c in s.bytes() {
        if c.is_ascii_whitespace() {
            continue;
        }
        if c == b'=' {
            padding += 1;
            continue;
        }
        let Some(value) = ALPHABET.iter().position(|own| *own == c).filter(|_| padding == 0) else {
            return Err(SqlError::invalid_parameter(format!(
                "invalid symbol \"{}\" found while decoding base64 sequence",
                c as char
            )));
        };
        bits = (bits << 6) | value as u32;
        count += 1;
        if count == 4 {
            out.extend_from_slice(&bits.to_be_bytes()[1..]);
            (bits, count) = (0, 0);
        }
    }
    match (count, padding) {
        (0, 0) => {}
        (2, 2) => out.push((bits >> 4) as u8),
        (3, 1) => out.extend_from_slice(&[(bits >> 10) as u8, (bits >> 2) as u8]),
        _ => {
            return Err(SqlError::invalid_parameter("invalid base64 end sequence").with_hint(
                "Input data is missing padding, is truncated, or is otherwise corrupted.",
            ));
        }
    }
    Ok(out)
}

fn raw(args: &[Datum]) -> Result<&[u8]> {
    match args.first() {
        Some(Datum::Text(text)) => Ok(text.as_bytes()),
        Some(Datum::Bytea(value)) => Ok(value),
        _ => mismatch(args),
    }
}

fn register_digests(r: &mut Registry) {
    for signature in ["md5(text) text", "md5(bytea) text"] {
        r.strict(signature, |args, _| Ok(hex(&Md5::digest(raw(args)?)).into()));
    }
    r.strict("sha224(bytea) bytea", |args, _| Ok(Datum::bytea(Sha224::digest(raw(args)?))));
    r.strict("sha256(bytea) bytea", |args, _| Ok(Datum::bytea(Sha256::digest(raw(args)?))));
    r.strict("sha384(bytea) bytea", |args, _| Ok(Datum::bytea(Sha384::digest(raw(args)?))));
    r.strict("sha512(bytea) bytea", |args, _| Ok(Datum::bytea(Sha512::digest(raw(args)?))));
    for signature in ["hashtext(text) int4", "hashtextextended(text, int8) int8"] {
        r.strict(signature, |args, call| {
            let seed = if args.len() > 1 { int8(args, 1)? } else { 0 };
            let hash = if call.bound.gives_released_result {
                let mut wide = [0; 8];
                wide.copy_from_slice(&Md5::digest(raw(args)?)[..8]);
                i64::from_be_bytes(wide).wrapping_add(seed)
            } else {
                let seed = datum::seeded_hash::Seed(seed.cast_unsigned());
                seed.hash_value(&datum::SqlType::Text, &args[0]).cast_signed()
            };
            Ok(if *call.result_type() == datum::SqlType::Int4 {
                Datum::Int4(hash as i32)
            } else {
                Datum::Int8(hash)
            })
        });
    }
}

pub(crate) fn register_late(r: &mut Registry) {
    for signature in
        ["overlay(bytea, bytea, int4) bytea", "overlay(bytea, bytea, int4, int4) bytea"]
    {
        r.strict(signature, |args, _| {
            let (own, with, start) =
                (bytes(args, 0)?, bytes(args, 1)?, i64::from(int4(args, 2)?) - 1);
            if start < 0 {
                return Err(SqlError::new("22011", "negative substring length not allowed"));
            }
            let length = args.get(3).and_then(Datum::as_i64).unwrap_or(with.len() as i64);
            let place = |at: i64| (at.max(0) as usize).min(own.len());
            let parts = [&own[..place(start)], with, &own[place(start + length)..]];
            check_bytes(parts.iter().map(|part| part.len()).sum())?;
            Ok(Datum::bytea(parts.concat()))
        });
    }

    r.strict("crc32(bytea) int8", |args, _| Ok(i64::from(crc32fast::hash(bytes(args, 0)?)).into()));
    r.strict("crc32c(bytea) int8", |args, _| {
        static CASTAGNOLI: crc::Crc<u32> = crc::Crc::<u32>::new(&crc::CRC_32_ISCSI);
        Ok(i64::from(CASTAGNOLI.checksum(bytes(args, 0)?)).into())
    });
}
