//! The text form of `money`, a number of cents, as the C locale has it: `-$1,234.50`.

use crate::Result;
use crate::blanks::{is_blank, trim};
use sql_error::SqlError;

/// Reads `1234.5`, `$1,234.50`, and for a negative amount `-$1`, `$-1`, `1-` or `(1)`. Rounds to cents.
pub(crate) fn parse(input: &str) -> Result<i64> {
    let without_symbol = |text| trim(trim(text).strip_prefix('$').unwrap_or(text));
    let signed = without_symbol(input);
    let unsigned = without_symbol(signed.strip_prefix(['-', '(', '+']).unwrap_or(signed));
    let end = unsigned.find(|c| !matches!(c, '0'..='9' | ',' | '.')).unwrap_or(unsigned.len());
    let (number, suffix) = unsigned.split_at(end);
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    let may_follow = |c: char| is_blank(c) || matches!(c, ')' | '-' | '+' | '$');
    if fraction.contains('.') || !suffix.chars().all(may_follow) {
        return Err(SqlError::invalid_syntax("money", input));
    }
    let digits = |text| str::bytes(text).filter(u8::is_ascii_digit).map(|b| i128::from(b - b'0'));
    let thousandths = digits(whole)
        .chain(digits(fraction).chain(std::iter::repeat(0)).take(3))
        .fold(0i128, |sum, digit| sum.saturating_mul(10).saturating_add(digit));
    let cents = thousandths.saturating_add(5) / 10;
    let is_negative = signed.starts_with(['-', '(']) || suffix.contains('-');
    i64::try_from(if is_negative { -cents } else { cents })
        .map_err(|_| SqlError::value_out_of_range("money", input))
}

pub(crate) fn format(cents: i64, out: &mut String) {
    out.push_str(if cents < 0 { "-$" } else { "$" });
    let digits = format!("{:03}", cents.unsigned_abs());
    let (whole, fraction) = digits.split_at(digits.len() - 2);
    for (at, digit) in whole.chars().enumerate() {
        if at > 0 && (whole.len() - at).is_multiple_of(3) {
            out.push(',');
        }
        out.push(digit);
    }
    out.push('.');
    out.push_str(fraction);
}
