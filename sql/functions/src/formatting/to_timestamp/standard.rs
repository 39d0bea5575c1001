//! Reading by template as the SQL standard has it, for `.datetime()` in a jsonpath. Unlike with
//! `to_timestamp`, the text must match the template exactly, and the template's fields decide the type.

use super::{Found, field};
use crate::formatting::template::{Piece, is_name, pieces};
use datum::Datum;
use datum::blanks::TrimBlanks;
use datum::datetime::{self, MICROS_PER_SECOND};
use expr::Result;
use metering::Metered;
use sql_error::{SqlError, sqlstate};

const SEPARATORS: &str = "-./,':; ";
/// The largest time zone offset, in seconds.
const OFFSET_MAX: i32 = 16 * 3600 - 1;

pub(crate) struct StandardTemplate {
    pieces: Vec<Piece>,
    has_date: bool,
    has_time: bool,
    has_zone: bool,
}

impl StandardTemplate {
    /// # Errors
    /// 22007 for an unquoted character that is neither part of a field nor a separator.
    pub fn new(template: &str) -> Result<Self> {
        let unquoted: Vec<&str> = template.split('"').step_by(2).metered().collect();
        for piece in pieces(&unquoted.join(" ")) {
            if let Piece::Literal(literal) = piece
                && let Some(c) = literal.chars().find(|c| !SEPARATORS.contains(*c))
            {
                return Err(invalid(format!("invalid datetime format separator: \"{c}\"")));
            }
        }
        let pieces = pieces(template);
        let has = |belongs: &dyn Fn(&str) -> bool| {
            pieces.iter().any(|piece| matches!(piece, Piece::Field { key, .. } if belongs(key)))
        };
        let has_date = has(&|key| !is_time(key) && !is_zone(key));
        Ok(Self { has_date, has_time: has(&is_time), has_zone: has(&is_zone), pieces })
    }

    /// A date, time or timestamp, with or without zone, and its offset in seconds east.
    ///
    /// # Errors
    /// 22007, 22008, 22009.
    pub fn read(&self, input: &str) -> Result<(Datum, i32)> {
        let found = self.fields(input)?;
        let offset = i32::try_from(found.offset().unwrap_or(0)).ok();
        let offset = offset.filter(|offset| offset.abs() <= OFFSET_MAX).ok_or_else(|| {
            SqlError::new(
                sqlstate::INVALID_TIME_ZONE_DISPLACEMENT,
                format!("time zone displacement out of range: \"{input}\""),
            )
        })?;
        let timestamp = || -> Result<i64> {
            let local = datetime::date_to_timestamp(found.date(input)?)?;
            let shift = found.time(input)? - i64::from(offset) * MICROS_PER_SECOND;
            datetime::checked_timestamp(i128::from(local) + i128::from(shift))
        };
        let value = match (self.has_date, self.has_time, self.has_zone) {
            (true, true, true) => Datum::Timestamptz(timestamp()?),
            (true, true, false) => Datum::Timestamp(timestamp()?),
            (true, false, false) => Datum::Date(found.date(input)?),
            (false, true, true) => Datum::Timetz { micros: found.time(input)?, offset },
            (false, true, false) => Datum::Time(found.time(input)?),
            (true, false, true) => return Err(invalid("datetime format is zoned but not timed")),
            (false, false, _) => return Err(invalid("datetime format is not dated and not timed")),
        };
        Ok((found.rounded(value)?, offset))
    }

    fn fields(&self, input: &str) -> Result<Found> {
        let (mut found, mut rest) = (Found::default(), input);
        for (index, piece) in self.pieces.iter().enumerate() {
            rest = match piece {
                _ if rest.is_empty() => return Err(too_short()),
                Piece::Literal(literal) => literal.chars().try_fold(rest, skip_exactly)?,
                Piece::Field { key, ordinal, .. } => {
                    let next = self.pieces.get(index + 1);
                    let bounded = matches!(next, Some(Piece::Field { key, .. }) if !is_name(key));
                    let after = field(&mut found, key, rest.trim_start_blanks(), bounded)?;
                    if ordinal.is_some() { after.get(2..).unwrap_or("") } else { after }
                }
            };
        }
        if !rest.trim_start_blanks().is_empty() {
            return Err(invalid(
                "trailing characters remain in input string after datetime format",
            ));
        }
        Ok(found)
    }
}

fn skip_exactly(rest: &str, expected: char) -> Result<&str> {
    rest.strip_prefix(expected).ok_or_else(|| match rest {
        "" => too_short(),
        _ if SEPARATORS.contains(expected) => {
            invalid(format!("unmatched format separator \"{expected}\""))
        }
        _ => invalid(format!("unmatched format character \"{expected}\"")),
    })
}

fn is_time(key: &str) -> bool {
    let key = key.to_ascii_uppercase();
    let starts = ["HH", "MI", "SS", "MS", "US", "FF", "AM", "PM", "A.M", "P.M"];
    starts.iter().any(|start| key.starts_with(start))
}

fn is_zone(key: &str) -> bool {
    matches!(key, "TZH" | "TZM" | "OF" | "TZ" | "tz")
}

fn too_short() -> SqlError {
    invalid("input string is too short for datetime format")
}

fn invalid(message: impl Into<String>) -> SqlError {
    SqlError::new(sqlstate::INVALID_DATETIME_FORMAT, message)
}
