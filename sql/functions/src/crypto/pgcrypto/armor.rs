//! ASCII armor (RFC 4880, section 6): header lines, an empty line, Base64, and a checksum.

use super::failure;
use crate::args::{array, bytes, text};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use datum::Datum;
use expr::limits::check_bytes;
use expr::registry::Registry;
use expr::{EvalResult, Invocation, Result};
use sql_error::{SqlError, sqlstate};

/// Of the data in one line of 76 characters.
const LINE_BYTES: usize = 57;

pub(super) fn register(r: &mut Registry) {
    r.strict("armor(bytea) text", armor);
    r.strict("armor(bytea, text[], text[]) text", armor);
    r.strict("dearmor(text) bytea", |args, _| {
        dearmor(text(args, 0)?).map(Datum::bytea).ok_or_else(corrupt_armor)
    });
    r.set_of("pgp_armor_headers(text) record", "key text, value text", |args, _| {
        let (headers, _) = sections(text(args, 0)?).ok_or_else(corrupt_armor)?;
        crate::rows::check_rows(headers.lines().count())?;
        let row = |line: &str| {
            let (key, value) = line.split_once(": ").ok_or_else(corrupt_armor)?;
            Ok(vec![Datum::text(key), Datum::text(value)])
        };
        headers.lines().map(row).collect()
    });
}

fn armor(args: &[Datum], _: &Invocation<'_>) -> EvalResult {
    let data = bytes(args, 0)?;
    let mut out = String::from("-----BEGIN PGP MESSAGE-----\n");
    if args.len() == 3 {
        let (keys, values) = (array(args, 1)?, array(args, 2)?);
        if keys.dims.len() > 1 || values.dims.len() > 1 || keys.len() != values.len() {
            return Err(SqlError::new(
                sqlstate::ARRAY_SUBSCRIPT_ERROR,
                "mismatched array dimensions",
            ));
        }
        for (key, value) in keys.items.iter().zip(&values.items) {
            let (key, value) = (header_part(key, "key")?, header_part(value, "value")?);
            if key.contains(": ") {
                return Err(SqlError::invalid_parameter("header key must not contain \": \""));
            }
            check_bytes(out.len() + key.len() + value.len())?;
            out.extend([key, ": ", value, "\n"]);
        }
    }
    check_bytes(out.len() + data.len().div_ceil(LINE_BYTES) * 77)?;
    out.push('\n');
    for line in data.chunks(LINE_BYTES) {
        STANDARD.encode_string(line, &mut out);
        out.push('\n');
    }
    out.extend(["=", checksum(data).as_str(), "\n-----END PGP MESSAGE-----\n"]);
    Ok(out.into())
}

fn header_part<'a>(item: &'a Datum, noun: &str) -> Result<&'a str> {
    let forbidden = match item.as_str() {
        None => {
            return Err(SqlError::new(
                sqlstate::NULL_VALUE_NOT_ALLOWED,
                format!("null value not allowed for header {noun}"),
            ));
        }
        Some(part) if !part.is_ascii() => "non-ASCII characters",
        Some(part) if part.contains('\n') => "newlines",
        Some(part) => return Ok(part),
    };
    Err(SqlError::invalid_parameter(format!("header {noun} must not contain {forbidden}")))
}

fn dearmor(armored: &str) -> Option<Vec<u8>> {
    let (encoded, expected) = sections(armored)?.1.rsplit_once('=')?;
    let data = STANDARD.decode(encoded.split_ascii_whitespace().collect::<String>()).ok()?;
    expected.starts_with(&checksum(&data)).then_some(data)
}

/// The header lines and what follows them. Text before and after the armor is ignored.
fn sections(armored: &str) -> Option<(&str, &str)> {
    let (_, inner) = around_line(armored, "-----BEGIN")?;
    let (inner, _) = around_line(inner, "-----END")?;
    let headers = inner.split_inclusive('\n').take_while(|line| !line.starts_with(['\r', '\n']));
    Some(inner.split_at(headers.map(str::len).sum()))
}

/// The text before and after the first line that begins with `mark`.
fn around_line<'a>(all: &'a str, mark: &str) -> Option<(&'a str, &'a str)> {
    let (at, _) = all.match_indices(mark).find(|(at, _)| *at == 0 || all[..*at].ends_with('\n'))?;
    let (before, rest) = all.split_at(at);
    let (line, after) = rest.split_once('\n').unwrap_or((rest, ""));
    line.trim_end_matches('\r').ends_with("-----").then_some((before, after))
}

fn checksum(data: &[u8]) -> String {
    static CRC: crc::Crc<u32> = crc::Crc::<u32>::new(&crc::CRC_24_OPENPGP);
    STANDARD.encode(&CRC.checksum(data).to_be_bytes()[1..])
}

fn corrupt_armor() -> SqlError {
    failure("Corrupt ascii-armor")
}
