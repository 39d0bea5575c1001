//! RANGE frames with an offset: how an order key compares with the current row's key, moved by that offset.

use datum::datetime::{
    date_to_timestamp, timestamp_add, timestamp_sub, timestamptz_add, timestamptz_sub,
};
use datum::{Datum, Interval, Numeric, TimeZone};
use sql_error::{SqlError, SqlResult, sqlstate};
use std::cmp::Ordering;

/// The value at which a frame starts or ends. It may lie outside the key's type.
pub(super) enum Edge {
    /// Integers, and microseconds.
    Whole(i128),
    Float(f64),
    Numeric(Numeric),
}

impl Edge {
    /// `key` minus `offset` if `subtracts`, else plus it. `is_lower` says which side of the frame this is, by value.
    ///
    /// # Errors
    /// 22013 for a negative offset or NaN, 22008 beyond the range of timestamps.
    pub fn new(
        key: &Datum,
        offset: &Datum,
        subtracts: bool,
        is_lower: bool,
        zone: &TimeZone,
    ) -> SqlResult<Self> {
        let is_valid = match offset {
            Datum::Interval(by) if matches!(key, Datum::Time(_) | Datum::Timetz { .. }) => {
                by.micros >= 0
            }
            Datum::Interval(by) => by.span_micros() >= 0,
            Datum::Numeric(by) => !by.is_nan() && !by.is_negative(),
            by => by.as_i64().map_or_else(|| by.as_f64() >= Some(0.0), |by| by >= 0),
        };
        if !is_valid {
            return Err(SqlError::new(
                sqlstate::INVALID_PRECEDING_OR_FOLLOWING_SIZE,
                "invalid preceding or following size in window function",
            ));
        }
        let moved = |by: i128| {
            whole(key).map(|key| Self::Whole(if subtracts { key - by } else { key + by }))
        };
        let local = |at, by| if subtracts { timestamp_sub(at, by) } else { timestamp_add(at, by) };
        // An infinite key that is moved back by infinity reaches every number.
        let edge = match (key, offset) {
            (_, Datum::Interval(by)) if by.is_infinite() => {
                Some(Self::infinite(key, subtracts, is_lower))
            }
            (Datum::Interval(at), _) if at.is_infinite() => moved(0),
            (Datum::Date(day), Datum::Interval(by)) => {
                Some(Self::Whole(local(date_to_timestamp(*day)?, *by)?.into()))
            }
            (Datum::Timestamp(at), Datum::Interval(by)) => {
                Some(Self::Whole(local(*at, *by)?.into()))
            }
            (Datum::Timestamptz(at), Datum::Interval(by)) if subtracts => {
                Some(Self::Whole(timestamptz_sub(*at, *by, zone)?.into()))
            }
            (Datum::Timestamptz(at), Datum::Interval(by)) => {
                Some(Self::Whole(timestamptz_add(*at, *by, zone)?.into()))
            }
            (Datum::Interval(_), Datum::Interval(by)) => moved(by.span_micros()),
            (_, Datum::Interval(by)) => moved(by.micros.into()),
            (Datum::Numeric(key), Datum::Numeric(by)) => {
                let edge = if subtracts { key.sub(by) } else { key.add(by) };
                let farthest = if is_lower { Numeric::NEG_INFINITY } else { Numeric::INFINITY };
                Some(Self::Numeric(if edge.is_nan() && !key.is_nan() { farthest } else { edge }))
            }
            (_, Datum::Int8(by)) => moved((*by).into()),
            _ => key.as_f64().zip(offset.as_f64()).map(|(key, by)| {
                let edge = if subtracts { key - by } else { key + by };
                let farthest = if is_lower { f64::NEG_INFINITY } else { f64::INFINITY };
                Self::Float(if edge.is_nan() && !key.is_nan() { farthest } else { edge })
            }),
        };
        edge.ok_or_else(|| SqlError::internal("the offset of a RANGE frame does not fit its key"))
    }

    /// `key` moved by an infinite interval: the infinity of its type, or else beyond all of its values.
    fn infinite(key: &Datum, subtracts: bool, is_lower: bool) -> Self {
        let [least, greatest] = match key {
            Datum::Interval(_) => {
                [Interval::NEG_INFINITY, Interval::INFINITY].map(|own| own.span_micros())
            }
            _ => [i64::MIN, i64::MAX].map(i128::from),
        };
        let is_moved_back = whole(key) == Some(if subtracts { greatest } else { least });
        let is_least = if is_moved_back { is_lower } else { subtracts };
        Self::Whole(if is_least { least } else { greatest })
    }

    /// How `key`, which is not NULL, compares with this edge.
    pub fn locate(&self, key: &Datum) -> Ordering {
        match self {
            Self::Whole(edge) => whole(key).cmp(&Some(*edge)),
            Self::Float(edge) => {
                Datum::Float8(key.as_f64().unwrap_or(f64::NAN)).compare(&Datum::Float8(*edge))
            }
            Self::Numeric(edge) => key.as_numeric().cmp(&Some(edge)),
        }
    }
}

fn whole(key: &Datum) -> Option<i128> {
    match key {
        // Only a date beyond the last timestamp has none.
        Datum::Date(day) => Some(date_to_timestamp(*day).unwrap_or(i64::MAX - 1).into()),
        Datum::Time(micros) | Datum::Timestamp(micros) | Datum::Timestamptz(micros) => {
            Some((*micros).into())
        }
        Datum::Timetz { micros, offset } => {
            Some(i128::from(*micros) - i128::from(*offset) * 1_000_000)
        }
        Datum::Interval(interval) => Some(interval.span_micros()),
        other => other.as_i64().map(Into::into),
    }
}
