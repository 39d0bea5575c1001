//! `.datetime()`: strings as dates and times, and how these compare.

use super::{Evaluator, Item, Outcome, Stop, methods};
use crate::formatting::to_timestamp::StandardTemplate;
use crate::json_build::to_jsonb;
use datum::datetime::{self, MICROS_PER_SECOND};
use datum::{Datum, Jsonb, SqlType};
use expr::cast::local_to_utc;
use expr::{EvalContext, Result};
use sql_error::{SqlError, sqlstate};
use std::cmp::Ordering;
use std::sync::LazyLock;

/// The ISO 8601 forms that `.datetime()` tries if it has no template.
static ISO_TEMPLATES: LazyLock<Vec<StandardTemplate>> = LazyLock::new(|| {
    let mut templates = vec!["YYYY-MM-DD".to_owned()];
    for date in ["", "YYYY-MM-DD ", "YYYY-MM-DD\"T\""] {
        for zone in ["TZH:TZM", "TZH", ""] {
            templates
                .extend([".US", ""].map(|fraction| format!("{date}HH24:MI:SS{fraction}{zone}")));
        }
    }
    // A cancel would poison the lock.
    metering::unguarded(|| {
        templates.iter().filter_map(|template| StandardTemplate::new(template).ok()).collect()
    })
});

impl<'a> Evaluator<'_, 'a> {
    pub(super) fn datetime(&self, item: &Item<'_>, template: Option<&str>) -> Outcome<Item<'a>> {
        let text = item.string().ok_or_else(|| {
            methods::not_applicable(
                sqlstate::INVALID_ARGUMENT_FOR_SQL_JSON_DATETIME_FUNCTION,
                "datetime",
                "a string",
            )
        })?;
        self.query.call.ctx.charge(text.len() + template.map_or(0, str::len))?;
        let read = match template {
            Some(template) => StandardTemplate::new(template)?.read(text),
            None => read_with_templates(text).ok_or_else(|| {
                SqlError::new(
                    sqlstate::INVALID_ARGUMENT_FOR_SQL_JSON_DATETIME_FUNCTION,
                    format!("datetime format is not recognized: \"{text}\""),
                )
                .with_hint("Use a datetime template argument to specify the input data format.")
            }),
        };
        read.map(|(value, offset)| Item::Datetime(value, offset)).map_err(Stop::Data)
    }

    /// `None` for a time of day and a date or timestamp.
    pub(super) fn compare_datetimes(&self, a: &Datum, b: &Datum) -> Result<Option<Ordering>> {
        let is_time = |value: &Datum| matches!(value, Datum::Time(_) | Datum::Timetz { .. });
        if is_time(a) != is_time(b) {
            return Ok(None);
        }
        Ok(Some(self.widen(a, b)?.compare(&self.widen(b, a)?)))
    }

    /// `value` in a type that compares with what `other` widens to.
    fn widen(&self, value: &Datum, other: &Datum) -> Result<Datum> {
        let ctx = self.query.call.ctx;
        // A date after the last timestamp still compares.
        let midnight = |day: i32| datetime::date_to_timestamp(day).unwrap_or(i64::MAX - 1);
        let zoned = match (value, other) {
            (Datum::Date(day), Datum::Timestamp(_)) => return Ok(Datum::Timestamp(midnight(*day))),
            (Datum::Date(day), Datum::Timestamptz(_)) => {
                Datum::Timestamptz(local_to_utc(midnight(*day), ctx))
            }
            (Datum::Timestamp(local), Datum::Timestamptz(_)) => {
                Datum::Timestamptz(local_to_utc(*local, ctx))
            }
            (Datum::Time(micros), Datum::Timetz { .. }) => {
                let offset = ctx.types.timezone.offset_at_utc(ctx.transaction_timestamp());
                Datum::Timetz { micros: *micros, offset }
            }
            _ => return Ok(value.clone()),
        };
        if self.query.may_use_time_zone {
            return Ok(zoned);
        }
        Err(needs_time_zone(&value.natural_type(), &other.natural_type()))
    }
}

/// The value, and the offset in seconds east that it is written with. Unlike `.datetime()`, it takes `Z` for UTC.
pub(super) fn read_iso(text: &str) -> Option<(Datum, i32)> {
    read_with_templates(text)
        .or_else(|| read_with_templates(&format!("{}+00", text.strip_suffix('Z')?)))
}

fn read_with_templates(text: &str) -> Option<(Datum, i32)> {
    // JavaScript writes UTC so.
    let in_utc = text.strip_suffix('Z').map(|own| format!("{own}+00"));
    ISO_TEMPLATES.iter().find_map(|iso| iso.read(in_utc.as_deref().unwrap_or(text)).ok())
}

pub(super) fn needs_time_zone(from: &SqlType, to: &SqlType) -> SqlError {
    let [from, to] = [from, to].map(SqlType::catalog_name);
    let message = format!("cannot convert value from {from} to {to} without time zone usage");
    SqlError::unsupported_text(message).with_hint("Use *_tz() function for time zone support.")
}

/// As `to_jsonb` has it, but with the offset that the value was written with instead of the session's.
pub(super) fn to_json(value: &Datum, offset: i32, ctx: &EvalContext<'_>) -> Result<Jsonb> {
    let local = match value {
        Datum::Timestamptz(utc) => {
            Datum::Timestamp(utc.saturating_add(i64::from(offset) * MICROS_PER_SECOND))
        }
        Datum::Timetz { micros, .. } => Datum::Time(*micros),
        other => return to_jsonb(other, &other.natural_type(), ctx),
    };
    let (sign, minutes) = (if offset < 0 { '-' } else { '+' }, offset.abs() / 60);
    Ok(match to_jsonb(&local, &local.natural_type(), ctx)? {
        Jsonb::String(text) => {
            let (time, era) = text.split_at(text.find(' ').unwrap_or(text.len()));
            Jsonb::String(
                format!("{time}{sign}{:02}:{:02}{era}", minutes / 60, minutes % 60).into(),
            )
        }
        other => other,
    })
}
