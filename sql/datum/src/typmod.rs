//! Type modifiers: the lengths of texts, the precision and scale of numerics, the digits of seconds, the fields of
//! intervals. A value is fitted when it is assigned or cast, never when it is computed.

use crate::interval::{MICROS_PER_DAY, MICROS_PER_HOUR, MICROS_PER_MINUTE};
use crate::interval_fields::{IntervalField, interval_least_field};
use crate::{ArrayValue, ColumnType, Datum, Interval, Numeric, Result, SqlType};
use sql_error::{SqlError, sqlstate};

/// Fits a value to the type's modifier. `explicit` casts cut texts that are too long; assignment refuses them (22001)
/// unless only blanks are cut. The value must be of the type already.
pub fn apply(datum: Datum, ty: &ColumnType, explicit: bool) -> Result<Datum> {
    metering::step();
    if ty.typmod < 0 {
        return Ok(datum);
    }
    match datum {
        Datum::Numeric(n) => apply_numeric(n, ty).map(Datum::Numeric),
        Datum::Text(text) => Ok(fitted(&text, ty, explicit)?.unwrap_or(Datum::Text(text))),
        Datum::Vector(vector) => {
            vector.expect_dimensions(ty.typmod as usize).map(|()| Datum::Vector(vector))
        }
        Datum::Bits(bits) => Ok(bits.fit(ty, explicit)?.into()),
        Datum::Time(micros) => Ok(Datum::Time(round_micros(micros, ty))),
        Datum::Timetz { micros, offset } => {
            Ok(Datum::Timetz { micros: round_micros(micros, ty), offset })
        }
        Datum::Timestamp(ts) => Ok(Datum::Timestamp(round_timestamp(ts, ty))),
        Datum::Timestamptz(ts) => Ok(Datum::Timestamptz(round_timestamp(ts, ty))),
        Datum::Interval(interval) => Ok(Datum::Interval(apply_interval(interval, ty))),
        Datum::Array(array) => {
            let Some(element) = ty.element() else {
                return Ok(Datum::Array(array));
            };
            let items: Result<Vec<Datum>> =
                array.items.iter().map(|item| apply(item.clone(), &element, explicit)).collect();
            Ok(Datum::Array(std::sync::Arc::new(ArrayValue {
                element: array.element.clone(),
                dims: array.dims.clone(),
                items: items?,
            })))
        }
        other => Ok(other),
    }
}

/// As [`apply`], for a text. `None` if it stays as it is.
pub(crate) fn fitted(text: &str, ty: &ColumnType, explicit: bool) -> Result<Option<Datum>> {
    let (Some(length), SqlType::Varchar | SqlType::Bpchar) = (ty.length(), &ty.ty) else {
        return Ok(None);
    };
    Ok(match fit_text(text, length, ty, explicit)? {
        Some(cut) => Some(Datum::text(cut)),
        None if ty.ty == SqlType::Bpchar => pad(text, length),
        None => None,
    })
}

/// `char(n)` is stored padded to n characters. `None` if it is long enough.
fn pad(text: &str, length: usize) -> Option<Datum> {
    let blanks = length.checked_sub(text.chars().count()).filter(|blanks| *blanks > 0)?;
    let mut short = [b' '; 128];
    Some(match short.get_mut(..text.len() + blanks) {
        Some(padded) => {
            padded[..text.len()].copy_from_slice(text.as_bytes());
            Datum::text(std::str::from_utf8(padded).ok()?)
        }
        None => Datum::from([text, &" ".repeat(blanks)].concat()),
    })
}

/// The text cut to `length` characters, `None` if it fits.
fn fit_text<'a>(
    text: &'a str,
    length: usize,
    ty: &ColumnType,
    explicit: bool,
) -> Result<Option<&'a str>> {
    if text.len() <= length {
        return Ok(None);
    }
    let Some((end, _)) = text.char_indices().nth(length) else {
        return Ok(None);
    };
    if !explicit && text[end..].bytes().any(|b| b != b' ') {
        return Err(SqlError::new(
            sqlstate::STRING_DATA_RIGHT_TRUNCATION,
            format!("value too long for type {}", ty.name()),
        ));
    }
    Ok(Some(&text[..end]))
}

fn apply_numeric(n: Numeric, ty: &ColumnType) -> Result<Numeric> {
    let Some((precision, scale)) = ty.numeric_precision_scale() else {
        return Ok(n);
    };
    let overflow = |detail: String| {
        SqlError::new(sqlstate::NUMERIC_VALUE_OUT_OF_RANGE, "numeric field overflow")
            .with_detail(detail)
    };
    if n.is_nan() {
        return Ok(n);
    }
    if n.is_infinite() {
        return Err(overflow(format!(
            "A field with precision {precision}, scale {scale} cannot hold an infinite value."
        )));
    }
    let rounded = n.round(scale);
    let digits_before_point = precision - scale;
    let fits = match rounded.to_i128_parts() {
        Some((mantissa, have)) if precision <= 37 => {
            // |mantissa| < 10^(digits before the point + shown scale)
            let power = digits_before_point + have as i32;
            power >= 0 && mantissa.unsigned_abs() < 10u128.pow(power.min(38) as u32)
                || mantissa == 0
        }
        _ => rounded.digits_before_point() <= i64::from(digits_before_point),
    };
    if fits {
        return Ok(rounded);
    }
    let limit = match digits_before_point {
        0 => "1".to_owned(),
        digits => format!("10^{digits}"),
    };
    Err(overflow(format!(
        "A field with precision {precision}, scale {scale} must round to an absolute value less than {limit}."
    )))
}

/// PostgreSQL counts from 2000, which decides what "away from zero" is.
const MICROS_TO_2000: i64 = 10_957 * MICROS_PER_DAY;

fn round_timestamp(ts: i64, ty: &ColumnType) -> i64 {
    if ts == i64::MAX || ts == i64::MIN {
        return ts;
    }
    match ts.checked_sub(MICROS_TO_2000) {
        Some(since_2000) => round_micros(since_2000, ty) + MICROS_TO_2000,
        None => ts,
    }
}

/// To the precision's digits, halves away from zero.
fn round_micros(micros: i64, ty: &ColumnType) -> i64 {
    match ty.seconds_precision() {
        Some(precision) if precision < 6 => {
            let unit = 10i64.pow(6 - precision);
            let half = if micros >= 0 { unit / 2 } else { -(unit / 2) };
            micros.checked_add(half).map_or(micros, |shifted| shifted / unit * unit)
        }
        _ => micros,
    }
}

/// Whether the name of a type could have given this modifier.
pub fn is_valid(ty: &ColumnType) -> bool {
    match ty.ty {
        _ if ty.typmod == -1 => true,
        SqlType::Varchar | SqlType::Bpchar => {
            ty.length().is_some_and(|n| (1..=10 << 20).contains(&n))
        }
        SqlType::Bit | SqlType::Varbit => {
            ty.bit_length().is_some_and(|n| (1..=crate::BitString::LENGTH_MAX).contains(&n))
        }
        SqlType::Numeric => ty.numeric_precision_scale().is_some_and(|(precision, scale)| {
            (1..=1000).contains(&precision) && scale.abs() <= 1000
        }),
        _ => ty.seconds_precision().is_none_or(|precision| precision <= 6),
    }
}

fn apply_interval(interval: Interval, ty: &ColumnType) -> Interval {
    if interval.is_infinite() {
        return interval;
    }
    let Interval { months, days, micros } = interval;
    let mut cut = match interval_least_field(ty.typmod) {
        Some(IntervalField::Year) => Interval::new(months / 12 * 12, 0, 0),
        Some(IntervalField::Month) => Interval::new(months, 0, 0),
        Some(IntervalField::Day) => Interval::new(months, days, 0),
        Some(IntervalField::Hour) => {
            Interval::new(months, days, micros / MICROS_PER_HOUR * MICROS_PER_HOUR)
        }
        Some(IntervalField::Minute) => {
            Interval::new(months, days, micros / MICROS_PER_MINUTE * MICROS_PER_MINUTE)
        }
        Some(IntervalField::Second) | None => interval,
    };
    cut.micros = round_micros(cut.micros, ty);
    cut
}

/// Largest time of day, for checks after rounding: 24:00:00.
pub const TIME_MAX: i64 = MICROS_PER_DAY;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn casts_cut_and_assignment_refuses() {
        let ty = ColumnType::varchar(3);
        assert_eq!(apply("abcdef".into(), &ty, true).unwrap().as_str(), Some("abc"));
        let error = apply("abcdef".into(), &ty, false).unwrap_err();
        assert_eq!(error.sqlstate, "22001");
        assert_eq!(error.message, "value too long for type character varying(3)");
        assert_eq!(apply("abc   ".into(), &ty, false).unwrap().as_str(), Some("abc"));
        assert_eq!(apply("é".into(), &ColumnType::bpchar(3), false).unwrap().as_str(), Some("é  "));
    }

    #[test]
    fn numerics_round_to_their_scale_and_overflow_by_precision() {
        let fit = |text: &str, p, s| {
            let n: Numeric = text.parse().unwrap();
            match apply(n.into(), &ColumnType::numeric(p, s), false) {
                Ok(Datum::Numeric(n)) => n.to_string(),
                Ok(_) => unreachable!("a numeric stays one"),
                Err(error) => error.detail.clone().unwrap(),
            }
        };
        assert_eq!(fit("10.505", 12, 2), "10.51");
        assert_eq!(fit("-7", 12, 2), "-7.00");
        assert_eq!(
            fit("99999999999.9", 12, 2),
            "A field with precision 12, scale 2 must round to an absolute value less than 10^10."
        );
        assert_eq!(fit("12345", 2, -3), "12000");
        assert_eq!(
            fit("0.0123", 3, 5),
            "A field with precision 3, scale 5 must round to an absolute value less than 10^-2."
        );
        assert_eq!(ColumnType::numeric(2, -3).name(), "numeric(2,-3)");
    }
}
