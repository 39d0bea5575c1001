//! The type modifier of an interval: its fields, such as DAY TO SECOND, and its precision.

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum IntervalField {
    Year,
    Month,
    Day,
    Hour,
    Minute,
    Second,
}

impl IntervalField {
    /// The bit in the modifier's upper half.
    fn bit(self) -> i32 {
        match self {
            Self::Year => 1 << 2,
            Self::Month => 1 << 1,
            Self::Day => 1 << 3,
            Self::Hour => 1 << 10,
            Self::Minute => 1 << 11,
            Self::Second => 1 << 12,
        }
    }

    fn name(self) -> &'static str {
        match self {
            Self::Year => "year",
            Self::Month => "month",
            Self::Day => "day",
            Self::Hour => "hour",
            Self::Minute => "minute",
            Self::Second => "second",
        }
    }
}

const INTERVAL_FIELDS: [IntervalField; 6] = [
    IntervalField::Year,
    IntervalField::Month,
    IntervalField::Day,
    IntervalField::Hour,
    IntervalField::Minute,
    IntervalField::Second,
];

const INTERVAL_FULL_RANGE: i32 = 0x7fff;

const INTERVAL_FULL_PRECISION: i32 = 0xffff;

/// The modifier of `interval from to to(precision)`: `interval day to second(3)`, `interval(3)`.
pub fn interval_typmod(
    range: Option<(IntervalField, IntervalField)>,
    precision: Option<i32>,
) -> i32 {
    let mask = match range {
        None if precision.is_none() => return -1,
        None => INTERVAL_FULL_RANGE,
        Some((from, to)) => {
            let position = |field| INTERVAL_FIELDS.iter().position(|f| *f == field).unwrap_or(0);
            INTERVAL_FIELDS[position(from)..=position(to).max(position(from))]
                .iter()
                .fold(0, |mask, field| mask | field.bit())
        }
    };
    (mask << 16) | (precision.unwrap_or(INTERVAL_FULL_PRECISION) & 0xffff)
}

fn interval_fields(typmod: i32) -> Option<Vec<IntervalField>> {
    let mask = (typmod >> 16) & INTERVAL_FULL_RANGE;
    (typmod >= 0 && mask != INTERVAL_FULL_RANGE)
        .then(|| INTERVAL_FIELDS.into_iter().filter(|f| mask & f.bit() != 0).collect())
}

/// The last field that the modifier keeps; `None` if it keeps all.
pub fn interval_least_field(typmod: i32) -> Option<IntervalField> {
    interval_fields(typmod)?.last().copied()
}

pub fn interval_is_minute_to_second(typmod: i32) -> bool {
    interval_fields(typmod).is_some_and(|f| f == [IntervalField::Minute, IntervalField::Second])
}

/// `interval day to second(3)` from a typmod.
pub fn interval_name(typmod: i32) -> String {
    let mut name = "interval".to_owned();
    let fields = interval_fields(typmod).unwrap_or_default();
    if let (Some(first), Some(last)) = (fields.first(), fields.last()) {
        name.push(' ');
        name.push_str(first.name());
        if first != last {
            name.push_str(" to ");
            name.push_str(last.name());
        }
    }
    let precision = typmod & 0xffff;
    if precision != INTERVAL_FULL_PRECISION {
        name.push_str(&format!("({precision})"));
    }
    name
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{ColumnType, SqlType};

    #[test]
    fn interval_modifiers_name_their_fields() {
        let day_second =
            interval_typmod(Some((IntervalField::Day, IntervalField::Second)), Some(3));
        assert_eq!(
            ColumnType::new(SqlType::Interval, day_second).name(),
            "interval day to second(3)"
        );
        assert_eq!(interval_typmod(None, None), -1);
        let ts = ColumnType::new(SqlType::Timestamp, 3);
        assert_eq!(ts.name(), "timestamp(3) without time zone");
    }
}
