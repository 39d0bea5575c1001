//! Operators and functions of `bit` and `bit varying`.

use crate::args::{bits, int4};
use datum::{BitString, Datum};
use expr::cast::integer;
use expr::registry::Registry;
use expr::{EvalResult, Invocation, Result};
use sql_error::{SqlError, sqlstate};

pub(crate) fn register(r: &mut Registry) {
    r.operator("bit & bit bit", |args, _| and(args));
    r.operator("bit | bit bit", |args, _| or(args));
    r.operator("bit # bit bit", |args, _| xor(args));
    r.operator("~ bit bit", |args, _| bits(args, 0).map(|a| a.combine(a, |a, _| !a).into()));
    r.operator("bit << int4 bit", |args, _| Ok(shift_left(bits(args, 0)?, int4(args, 1)?.into())));
    r.operator("bit >> int4 bit", |args, _| {
        Ok(shift_left(bits(args, 0)?, -i64::from(int4(args, 1)?)))
    });
    r.operator("varbit || varbit varbit", |args, _| {
        checked(bits(args, 0)?.bits().chain(bits(args, 1)?.bits()).collect())
    });
    for signature in ["length(bit) int4", "bit_length(bit) int4"] {
        r.strict(signature, |args, call| count(bits(args, 0)?.len(), call));
    }
    r.strict("octet_length(bit) int4", |args, call| count(bits(args, 0)?.bytes().len(), call));
    r.strict("bit_count(bit) int8", |args, call| {
        count(bits(args, 0)?.bits().filter(|bit| *bit).count(), call)
    });
    r.strict("get_bit(bit, int4) int4", |args, _| {
        Ok(Datum::Int4(bits(args, 0)?.get(bit_index(args)?).into()))
    });
    r.strict("set_bit(bit, int4, int4) bit", set_bit);
    r.strict("position(bit, bit) int4", |args, call| {
        let (whole, part) = (bits(args, 0)?.to_string(), bits(args, 1)?.to_string());
        count(whole.find(&part).filter(|_| !whole.is_empty()).map_or(0, |at| at + 1), call)
    });
    r.strict("substring(bit, int4) bit", substring);
    r.strict("substring(bit, int4, int4) bit", substring);
    r.strict("overlay(bit, bit, int4) bit", overlay);
    r.strict("overlay(bit, bit, int4, int4) bit", overlay);
}

pub(crate) fn and(args: &[Datum]) -> EvalResult {
    bitwise(args, "AND", |a, b| a & b)
}

pub(crate) fn or(args: &[Datum]) -> EvalResult {
    bitwise(args, "OR", |a, b| a | b)
}

pub(crate) fn xor(args: &[Datum]) -> EvalResult {
    bitwise(args, "XOR", |a, b| a ^ b)
}

fn bitwise(args: &[Datum], name: &str, operation: fn(u8, u8) -> u8) -> EvalResult {
    let (a, b) = (bits(args, 0)?, bits(args, 1)?);
    if a.len() != b.len() {
        let message = format!("cannot {name} bit strings of different sizes");
        return Err(SqlError::new(sqlstate::STRING_DATA_LENGTH_MISMATCH, message));
    }
    Ok(a.combine(b, operation).into())
}

fn shift_left(string: &BitString, distance: i64) -> Datum {
    let source = |at: i64| usize::try_from(at).is_ok_and(|at| string.get(at));
    (distance..).take(string.len()).map(source).collect::<BitString>().into()
}

fn count(number: usize, call: &Invocation<'_>) -> EvalResult {
    integer(i64::try_from(number).unwrap_or(i64::MAX), call.result_type())
}

fn checked(string: BitString) -> EvalResult {
    BitString::check_length(string.len())?;
    Ok(string.into())
}

/// The second argument as a position in the first.
fn bit_index(args: &[Datum]) -> Result<usize> {
    let (length, at) = (bits(args, 0)?.len(), int4(args, 1)?);
    usize::try_from(at).ok().filter(|at| *at < length).ok_or_else(|| {
        let last = length.cast_signed() - 1;
        SqlError::new(
            sqlstate::ARRAY_SUBSCRIPT_ERROR,
            format!("bit index {at} out of valid range (0..{last})"),
        )
    })
}

fn set_bit(args: &[Datum], _: &Invocation<'_>) -> EvalResult {
    let (changed, new @ (0 | 1)) = (bit_index(args)?, int4(args, 2)?) else {
        return Err(SqlError::invalid_parameter("new bit must be 0 or 1"));
    };
    let bit = |(at, old)| if at == changed { new == 1 } else { old };
    Ok(bits(args, 0)?.bits().enumerate().map(bit).collect::<BitString>().into())
}

/// The index of a position that counts from 1; earlier positions are the start.
fn index_of(position: i64) -> usize {
    usize::try_from(position - 1).unwrap_or(0)
}

fn negative_length() -> SqlError {
    SqlError::new(sqlstate::SUBSTRING_ERROR, "negative substring length not allowed")
}

fn substring(args: &[Datum], _: &Invocation<'_>) -> EvalResult {
    let start = i64::from(int4(args, 1)?);
    let end = match args.get(2).and_then(Datum::as_i64) {
        None => usize::MAX,
        Some(..0) => return Err(negative_length()),
        Some(length) => index_of(start + length),
    };
    Ok(bits(args, 0)?.slice(index_of(start)..end).collect::<BitString>().into())
}

fn overlay(args: &[Datum], _: &Invocation<'_>) -> EvalResult {
    let (whole, part, start) = (bits(args, 0)?, bits(args, 1)?, int4(args, 2)?);
    if start <= 0 {
        return Err(negative_length());
    }
    let length = if args.len() > 3 { Some(int4(args, 3)?) } else { part.len().try_into().ok() };
    let end = length.and_then(|length| start.checked_add(length));
    let end = end.ok_or_else(|| SqlError::out_of_range("integer"))?;
    let before = whole.slice(0..index_of(start.into()));
    let after = whole.slice(index_of(end.into())..whole.len());
    checked(before.chain(part.bits()).chain(after).collect())
}
