//! Functions whose result is the same throughout a day, an hour or a minute. They are evaluated for one row of each such period.

use super::exact::Exact;
use arrow::array::UInt32Array;
use arrow::buffer::BooleanBuffer;
use core_domain::hash::HashMap;
use datum::datetime::{
    Field, MICROS_PER_DAY, MICROS_PER_HOUR, MICROS_PER_MINUTE, MICROS_PER_SECOND, TIMESTAMP_END,
    TIMESTAMP_MIN,
};
use datum::{Datum, SqlType, TimeZone};
use expr::Expr;

#[derive(Clone, Copy)]
pub(super) struct Period {
    /// In microseconds, or in days for dates.
    length: i64,
    /// It is on the clock of the session's time zone.
    is_zoned: bool,
}

impl Period {
    pub const DATE: Self = Self { length: 1, is_zoned: false };

    /// The argument of `expr` whose period decides its result. `literal` gives the value of a constant.
    pub fn of(expr: &Expr, literal: impl Fn(&Expr) -> Option<Datum>) -> Option<(&Expr, Self)> {
        let (arg, length) = match expr {
            Expr::Cast { cast, arg, .. } if cast.to.ty == SqlType::Date => (&**arg, MICROS_PER_DAY),
            Expr::Call { func, args, .. }
                if matches!(func.def.name, "date_trunc" | "extract" | "date_part") =>
            {
                let [unit, arg] = args.as_slice() else { return None };
                let Datum::Text(unit) = literal(unit)? else { return None };
                (arg, length_of(Field::parse(&unit, arg.sql_type()).ok()?)?)
            }
            _ => return None,
        };
        match arg.sql_type() {
            SqlType::Timestamp => Some((arg, Self { length, is_zoned: false })),
            SqlType::Timestamptz => Some((arg, Self { length, is_zoned: true })),
            _ => None,
        }
    }

    /// One of the `active` rows for each period, and for every row the place of its own among those.
    pub fn representatives(
        self,
        times: &Exact,
        zone: &TimeZone,
        active: &BooleanBuffer,
    ) -> (Vec<usize>, UInt32Array) {
        let (mut rows, mut places) = (Vec::new(), vec![0; active.len()]);
        let mut known = HashMap::default();
        let fixed_offset = match (self.is_zoned, zone.depends_on_date()) {
            (false, _) => Some(0),
            (true, false) if !matches!(zone, TimeZone::Standard(_)) => Some(zone.offset_at_utc(0)),
            (true, _) => None,
        };
        // The local times of the last row's period, its offset and its place.
        let mut last = (0..0, 0, 0);
        for row in active.set_indices() {
            let time = times.values[row];
            let mut place_of = |key: Option<(i64, Option<i32>)>| {
                *known.entry(key).or_insert_with(|| {
                    rows.push(row);
                    rows.len() as u32 - 1
                })
            };
            places[row] = if times.nulls.as_ref().is_some_and(|nulls| nulls.is_null(row)) {
                place_of(None)
            } else if self.length == 1 || !is_ordinary(time) {
                place_of(Some((time, None)))
            } else {
                let offset = fixed_offset.unwrap_or_else(|| zone.offset_at_utc(time));
                let local = time + i64::from(offset) * MICROS_PER_SECOND;
                if !last.0.contains(&local) || last.1 != offset {
                    let start = local - local.rem_euclid(self.length);
                    last =
                        (start..start + self.length, offset, place_of(Some((start, Some(offset)))));
                }
                last.2
            };
        }
        (rows, places.into())
    }
}

/// Not infinite, nor so near the end of the range that a time zone could move it beyond.
fn is_ordinary(time: i64) -> bool {
    const MARGIN: i64 = 30 * MICROS_PER_DAY;
    (TIMESTAMP_MIN + MARGIN..TIMESTAMP_END - MARGIN).contains(&time)
}

fn length_of(field: Field) -> Option<i64> {
    match field {
        Field::Minute => Some(MICROS_PER_MINUTE),
        Field::Hour => Some(MICROS_PER_HOUR),
        Field::Day
        | Field::Week
        | Field::Month
        | Field::Quarter
        | Field::Year
        | Field::IsoYear
        | Field::DayOfWeek
        | Field::IsoDayOfWeek
        | Field::DayOfYear => Some(MICROS_PER_DAY),
        _ => None,
    }
}
