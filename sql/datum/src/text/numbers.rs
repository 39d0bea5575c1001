//! Input of integers and numerics. At version 18 it accepts `0x1F`, `0o17`, `0b11` and `1_000`.

use super::parse_int;
use crate::blanks::TrimBlanks;
use crate::{Numeric, PgVersion, Result, TypeContext};
use sql_error::SqlError;

pub(super) fn integer<T: TryFrom<i64>>(
    input: &str,
    name: &'static str,
    ctx: &TypeContext,
) -> Result<T> {
    parse_int(input, name).or_else(|error| {
        let is_integer = |text: &String| text.bytes().skip(1).all(|byte| byte.is_ascii_digit());
        match decimal(input, name, ctx)?.filter(is_integer) {
            Some(text) => {
                parse_int(&text, name).map_err(|_| SqlError::value_out_of_range(name, input))
            }
            None => Err(error),
        }
    })
}

pub(super) fn numeric(input: &str, ctx: &TypeContext) -> Result<Numeric> {
    input.parse::<Numeric>().or_else(|error| match decimal(input, "numeric", ctx)? {
        Some(text) => text.parse::<Numeric>().map_err(|_| error),
        None => Err(error),
    })
}

/// A sign, and the number in base 10 without underscores. `None` if the input has neither a prefix nor valid underscores.
///
/// # Errors
/// 22003 if a number with a prefix has more than 4,096 digits.
fn decimal(input: &str, name: &'static str, ctx: &TypeContext) -> Result<Option<String>> {
    if ctx.version == PgVersion::V15 {
        return Ok(None);
    }
    let text = input.trim_blanks();
    let sign = if text.starts_with('-') { '-' } else { '+' };
    let text = text.strip_prefix(['-', '+']).unwrap_or(text);
    let radix = match text.as_bytes() {
        [b'0', b'x' | b'X', ..] => 16,
        [b'0', b'o' | b'O', ..] => 8,
        [b'0', b'b' | b'B', ..] => 2,
        _ => {
            let is_valid = text.contains('_') && separates_digits(text, 10);
            return Ok(is_valid.then(|| format!("{sign}{}", text.replace('_', ""))));
        }
    };
    let text = text[2..].strip_prefix('_').unwrap_or(&text[2..]);
    let digits = text.replace('_', "");
    if digits.is_empty()
        || !digits.chars().all(|digit| digit.is_digit(radix))
        || !separates_digits(text, radix)
    {
        return Ok(None);
    }
    let value = Numeric::from_radix(&digits, radix)
        .ok_or_else(|| SqlError::value_out_of_range(name, input))?;
    Ok(Some(format!("{sign}{value}")))
}

/// Whether each underscore stands between two digits.
fn separates_digits(text: &str, radix: u32) -> bool {
    let is_digit = |letter: char| letter.is_digit(radix);
    text.match_indices('_')
        .all(|(at, _)| text[..at].ends_with(is_digit) && text[at + 1..].starts_with(is_digit))
}
