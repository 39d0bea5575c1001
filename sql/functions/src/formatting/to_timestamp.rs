//! `to_timestamp(text, text)` and `to_date`: reading by template.

mod standard;

pub(crate) use standard::StandardTemplate;

use super::template::{Piece, is_name, pieces};
use crate::args::text;
use datum::blanks::{TrimBlanks, is_blank};
use datum::datetime::{self, MICROS_PER_SECOND};
use datum::{ColumnType, Datum, TimeZone};
use expr::cast::local_to_utc;
use expr::registry::Registry;
use expr::{Result, Volatility};
use sql_error::SqlError;

const ABBREVIATION_BYTES_MAX: usize = 10;

pub(crate) fn register(r: &mut Registry) {
    r.volatility(Volatility::Stable);
    r.strict("to_timestamp(text, text) timestamptz", |args, call| {
        let read = read(text(args, 0)?, text(args, 1)?, true)?;
        let (date, time) = (read.date(text(args, 0)?)?, read.time(text(args, 0)?)?);
        let local = datetime::date_to_timestamp(date)?.saturating_add(time);
        read.rounded(Datum::Timestamptz(match (&read.zone, read.offset()) {
            (Some(zone), _) => datetime::timestamp_to_timestamptz(local, zone)?,
            (None, Some(offset)) => local - offset * MICROS_PER_SECOND,
            (None, None) => local_to_utc(local, call.ctx),
        }))
    });
    r.volatility(Volatility::Immutable);
    r.strict("to_date(text, text) date", |args, call| {
        let (input, is_corrected) = (text(args, 0)?, !call.bound.gives_released_result);
        Ok(Datum::Date(read(input, text(args, 1)?, is_corrected)?.date(input)?))
    });
}

/// What was found in the text; absent fields have defaults.
#[derive(Default)]
struct Found {
    /// Unless it is, a number has at most its field's width, as in release 0.3 and in `.datetime()`.
    is_corrected: bool,
    /// The year is from a field of one or two digits.
    is_year_short: bool,
    year: Option<i64>,
    month: Option<i64>,
    day: Option<i64>,
    day_of_year: Option<i64>,
    iso_year: Option<i64>,
    iso_week: Option<i64>,
    iso_day: Option<i64>,
    week: Option<i64>,
    week_of_month: Option<i64>,
    century: Option<i64>,
    julian: Option<i64>,
    hour: Option<i64>,
    hour12: Option<i64>,
    pm: Option<bool>,
    minute: i64,
    second: i64,
    micros: i64,
    /// The digits of a second that FF1 to FF6 keep.
    precision: Option<i32>,
    seconds_of_day: Option<i64>,
    bc: bool,
    zone_hours: Option<i64>,
    /// TZH has a minus, which zero hours cannot carry.
    is_zone_west: bool,
    zone_minutes: i64,
    zone: Option<TimeZone>,
}

fn read(input: &str, template: &str, is_corrected: bool) -> Result<Found> {
    let mut found = Found { is_corrected, ..Found::default() };
    let mut rest = input.trim_start_blanks();
    let pieces = pieces(template);
    for (index, piece) in pieces.iter().enumerate() {
        metering::step();
        let next = pieces.get(index + 1);
        match piece {
            // A sign before an offset is no separator.
            Piece::Literal(literal)
                if !is_corrected
                    || matches!(
                        next,
                        Some(Piece::Field { key: "TZH" | "OF" | "TZ" | "tz", .. })
                    ) =>
            {
                rest = skip_literal(rest, literal);
            }
            Piece::Literal(literal) => rest = skip_separators(rest, literal),
            Piece::Field { key, ordinal, fill } => {
                if rest.is_empty() {
                    break;
                }
                rest = rest.trim_start_blanks();
                // Without a separator after it, a number takes exactly its width.
                let bounded = matches!(next, Some(Piece::Field { key, .. }) if !is_name(key))
                    && (!is_corrected || *fill && ordinal.is_none());
                rest = field(&mut found, key, rest, bounded)?;
                if ordinal.is_some() {
                    rest = rest.get(2..).unwrap_or("");
                }
            }
        }
    }
    Ok(found)
}

/// Separators match any separators; other characters one each.
fn skip_literal<'a>(rest: &'a str, literal: &str) -> &'a str {
    let mut rest = rest;
    for c in literal.chars() {
        if is_blank(c) {
            let trimmed = rest.trim_start_blanks();
            if trimmed.len() == rest.len() && rest.starts_with(|c: char| c.is_ascii_punctuation()) {
                rest = &rest[1..];
            } else {
                rest = trimmed;
            }
        } else if c.is_ascii_punctuation() {
            if rest.starts_with(|c: char| c.is_ascii_punctuation()) {
                rest = &rest[1..];
            } else {
                rest = rest.trim_start_blanks();
            }
        } else if let Some(first) = rest.chars().next() {
            rest = &rest[first.len_utf8()..];
        }
    }
    rest
}

/// Blanks after a field are free. Then a blank or a separator matches one of either, if there is one. Another character matches
/// any, or one of those blanks.
fn skip_separators<'a>(after_field: &'a str, literal: &str) -> &'a str {
    let is_separator = |c: char| is_blank(c) || c.is_ascii_punctuation();
    let mut rest = after_field.trim_start_blanks();
    let mut blanks = after_field.len() - rest.len();
    for c in literal.chars() {
        match rest.strip_prefix(is_separator) {
            Some(after) if is_separator(c) => rest = after,
            _ if is_separator(c) || blanks > 0 => blanks = blanks.saturating_sub(1),
            _ => rest = &rest[rest.chars().next().map_or(0, char::len_utf8)..],
        }
    }
    rest
}

fn invalid(key: &str, rest: &str) -> SqlError {
    let shown: String = rest.chars().take(key.len().max(2)).collect();
    SqlError::new("22007", format!("invalid value \"{shown}\" for \"{key}\""))
}

/// Digits, at most `width` where fields touch, or four and more for years.
fn number<'a>(rest: &'a str, key: &str, width: usize, bounded: bool) -> Result<(i64, &'a str)> {
    let negative = rest.starts_with('-');
    let digits = rest.strip_prefix(['-', '+']).unwrap_or(rest);
    let available = digits.bytes().take(width.max(18)).take_while(u8::is_ascii_digit).count();
    let take = if bounded { available.min(width) } else { available.min(18) };
    if take == 0 {
        return Err(invalid(key, rest).with_detail("Value must be an integer."));
    }
    let value: i64 = digits[..take].parse().map_err(|_| invalid(key, rest))?;
    Ok((if negative { -value } else { value }, &digits[take..]))
}

fn field<'a>(found: &mut Found, key: &str, rest: &'a str, bounded: bool) -> Result<&'a str> {
    let plain = |width: usize| number(rest, key, width, bounded);
    let is_corrected = found.is_corrected;
    let narrow = |width: usize| match number(rest, key, width, bounded || !is_corrected)? {
        (value, _) if i32::try_from(value).is_err() => Err(Found::out_of_range(rest)),
        read => Ok(read),
    };
    // An offset such as +0530 has no separator, whatever the template says.
    let two_digits = || number(rest, key, 2, true);
    Ok(match key {
        "YYYY" | "IYYY" | "Y,YYY" => {
            let (value, after) = if key == "Y,YYY" {
                let (high, after) = number(rest, key, if bounded { 3 } else { 9 }, true)?;
                let (low, after) = number(after.trim_start_matches(','), key, 3, true)?;
                (high * 1000 + low, after)
            } else {
                plain(4)?
            };
            *(if key == "IYYY" { &mut found.iso_year } else { &mut found.year }) = Some(value);
            after
        }
        "YYY" | "YY" | "Y" | "IYY" | "IY" | "I" => {
            let (value, after) = narrow(key.len())?;
            // Two digits mean the years 1970 to 2069.
            found.is_year_short = is_corrected && matches!(key, "Y" | "YY");
            let year = match value {
                _ if is_corrected && rest.len() - after.len() >= 4 => value,
                520.. => value + 1000,
                100..520 => value + 2000,
                70..100 => value + 1900,
                _ => value + 2000,
            };
            *(if key.starts_with('I') { &mut found.iso_year } else { &mut found.year }) =
                Some(year);
            after
        }
        "CC" => {
            let (value, after) = narrow(2)?;
            found.century = Some(value);
            after
        }
        "MM" => {
            let (value, after) = narrow(2)?;
            found.month = Some(value);
            after
        }
        "DD" => {
            let (value, after) = narrow(2)?;
            found.day = Some(value);
            after
        }
        "DDD" => {
            let (value, after) = narrow(3)?;
            found.day_of_year = Some(value);
            after
        }
        "IW" => {
            let (value, after) = narrow(2)?;
            found.iso_week = Some(value);
            after
        }
        "ID" => {
            let (value, after) = narrow(1)?;
            found.iso_day = Some(value);
            after
        }
        "WW" => {
            let (value, after) = narrow(2)?;
            found.week = Some(value);
            after
        }
        "W" => {
            let (value, after) = narrow(1)?;
            found.week_of_month = Some(value);
            after
        }
        "J" => {
            let (value, after) = plain(7)?;
            found.julian = Some(value);
            after
        }
        "IDDD" => {
            let (value, after) = narrow(3)?;
            (found.iso_week, found.iso_day) = (Some(1), Some(value));
            after
        }
        "Q" | "D" => narrow(1)?.1,
        "HH24" => {
            let (value, after) = narrow(2)?;
            found.hour = Some(value);
            after
        }
        "HH" | "HH12" => {
            let (value, after) = narrow(2)?;
            if !(1..=12).contains(&value) {
                return Err(SqlError::new(
                    "22007",
                    format!("hour \"{value}\" is invalid for the 12-hour clock"),
                )
                .with_hint("Use the 24-hour clock, or give an hour between 1 and 12."));
            }
            found.hour12 = Some(value);
            after
        }
        "MI" => {
            let (value, after) = narrow(2)?;
            found.minute = value;
            after
        }
        "SS" => {
            let (value, after) = narrow(2)?;
            found.second = value;
            after
        }
        "SSSS" | "SSSSS" => {
            let (value, after) = plain(5)?;
            found.seconds_of_day = Some(value);
            after
        }
        "MS" | "US" | "FF1" | "FF2" | "FF3" | "FF4" | "FF5" | "FF6" => {
            let width = match key {
                "MS" => 3,
                "US" => 6,
                other => other[2..].parse().unwrap_or(6),
            };
            let rounds = key.starts_with("FF");
            if rounds {
                found.precision = Some(width as i32);
            }
            // As digits after the point: "5" of MS is 500 ms.
            let (value, after) = number(rest, key, width, bounded || !rounds)?;
            let digits = (rest.len() - after.len()).min(6) as u32;
            found.micros = found.micros.saturating_add(value * 10i64.pow(6 - digits));
            after
        }
        "MONTH" | "Month" | "month" | "MON" | "Mon" | "mon" => {
            let (month, after) = month_name(key, rest)?;
            found.month = Some(month);
            after
        }
        "DAY" | "Day" | "day" | "DY" | "Dy" | "dy" => {
            let end = rest.find(|c: char| !c.is_alphabetic()).unwrap_or(rest.len());
            &rest[end..]
        }
        "RM" | "rm" => {
            let end = rest.find(|c: char| !"IVXivx".contains(c)).unwrap_or(rest.len());
            let roman = rest[..end].to_uppercase();
            let months = ["I", "II", "III", "IV", "V", "VI", "VII", "VIII", "IX", "X", "XI", "XII"];
            let month =
                months.iter().position(|own| *own == roman).ok_or_else(|| invalid(key, rest))?;
            found.month = Some(month as i64 + 1);
            &rest[end..]
        }
        "AM" | "PM" | "am" | "pm" | "A.M." | "P.M." | "a.m." | "p.m." => {
            let head = rest.get(..key.len()).ok_or_else(|| invalid(key, rest))?;
            found.pm = match head.chars().next() {
                Some('P' | 'p') => Some(true),
                Some('A' | 'a') => Some(false),
                _ => return Err(invalid(key, rest)),
            };
            &rest[key.len()..]
        }
        "AD" | "BC" | "ad" | "bc" | "A.D." | "B.C." | "a.d." | "b.c." => {
            let head = rest.get(..key.len()).ok_or_else(|| invalid(key, rest))?;
            found.bc = head.starts_with(['B', 'b']);
            &rest[key.len()..]
        }
        "TZH" => {
            let (value, after) = two_digits()?;
            found.zone_hours = Some(value);
            found.is_zone_west = is_corrected && rest.starts_with('-');
            after
        }
        "TZM" => {
            let (value, after) = narrow(2)?;
            found.zone_minutes = value;
            after
        }
        "TZ" | "tz" if rest.starts_with(|c: char| c.is_ascii_alphabetic()) => {
            let word = rest.find(is_blank).unwrap_or(rest.len());
            let letters = rest.find(|c: char| !c.is_ascii_alphabetic()).unwrap_or(rest.len());
            let zone = |end: usize| Some((TimeZone::lookup_abbreviation_first(&rest[..end])?, end));
            // The next field may follow an abbreviation without a separator.
            let prefix = || (1..=letters.min(ABBREVIATION_BYTES_MAX)).rev().find_map(zone);
            let whole = zone(word).filter(|_| rest[..word].contains(['/', '+', '-']));
            let (zone, end) = whole.or_else(prefix).ok_or_else(|| {
                invalid(key, rest).with_detail("Time zone abbreviation is not recognized.")
            })?;
            // For `.datetime()`, whose input may have no date.
            let minutes = i64::from(zone.offset_at_utc(0)) / 60;
            (found.zone_hours, found.zone_minutes) = (Some(minutes / 60), (minutes % 60).abs());
            found.zone = Some(zone);
            &rest[end..]
        }
        "OF" | "TZ" | "tz" => {
            let (hours, mut after) = two_digits()?;
            found.zone_hours = Some(hours);
            if let Some(minutes) = after.strip_prefix(':') {
                (found.zone_minutes, after) = number(minutes, key, 2, true)?;
                // Zero hours cannot carry the sign.
                if hours == 0 && rest.starts_with('-') {
                    found.zone_minutes = -found.zone_minutes;
                }
            }
            after
        }
        _ => rest,
    })
}

fn month_name<'a>(key: &str, rest: &'a str) -> Result<(i64, &'a str)> {
    for month in 1..=12u32 {
        let name = datetime::month_name(month);
        for candidate in [name, &name[..3]] {
            if rest.get(..candidate.len()).is_some_and(|head| head.eq_ignore_ascii_case(candidate))
                && (key.len() != 3 || candidate.len() == 3)
            {
                return Ok((i64::from(month), &rest[candidate.len()..]));
            }
        }
    }
    let word: String = rest.chars().take_while(|c| c.is_alphanumeric()).collect();
    Err(SqlError::new("22007", format!("invalid value \"{word}\" for \"{key}\""))
        .with_detail("The given value did not match any of the allowed values for this field."))
}

impl Found {
    fn out_of_range(input: &str) -> SqlError {
        SqlError::new("22008", format!("date/time field value out of range: \"{input}\""))
    }

    fn date(&self, input: &str) -> Result<i32> {
        let error = || Self::out_of_range(input);
        if let Some(julian) = self.julian {
            return datetime::checked_date(julian - datetime::julian_day(0));
        }
        let mut year = match (self.year, self.century) {
            (Some(year), Some(century)) if self.is_year_short && century != 0 => {
                century.signum() * ((century.abs() - 1) * 100 + (year - 1).rem_euclid(100) + 1)
            }
            (Some(year), Some(century)) if year < 100 => (century - 1) * 100 + year,
            (Some(year), _) => year,
            (None, Some(century)) => (century - 1) * 100 + 1,
            // The year 1 BC, as PostgreSQL's "0000".
            (None, None) => 0,
        };
        if self.bc {
            year = -year;
        }
        // There is no year zero: -1 is 1 BC.
        year += i64::from(year < 0);
        if let Some(week) = self.iso_week {
            let iso_year = self.iso_year.unwrap_or(year);
            let fourth = datetime::days_from_civil(iso_year as i32, 1, 4);
            let monday = fourth - (fourth + 3).rem_euclid(7);
            let day = self.iso_day.unwrap_or(1) - 1;
            return datetime::checked_date(monday + (week - 1) * 7 + day);
        }
        let year = i32::try_from(self.iso_year.filter(|_| self.year.is_none()).unwrap_or(year))
            .map_err(|_| error())?;
        let day_of_year = self.day_of_year.or_else(|| self.week.map(|week| (week - 1) * 7 + 1));
        if let Some(day) = day_of_year {
            let last = if datetime::days_in_month(year, 2) == 29 { 366 } else { 365 };
            if !(1..=last).contains(&day) {
                return Err(error());
            }
            return datetime::checked_date(datetime::days_from_civil(year, 1, 1) + day - 1);
        }
        let month = self.month.unwrap_or(1);
        let day =
            self.day.or_else(|| self.week_of_month.map(|week| (week - 1) * 7 + 1)).unwrap_or(1);
        if !(1..=12).contains(&month)
            || day < 1
            || day > i64::from(datetime::days_in_month(year, month as u32))
        {
            return Err(error());
        }
        datetime::checked_date(datetime::days_from_civil(year, month as u32, day as u32))
    }

    fn time(&self, input: &str) -> Result<i64> {
        if !(0..MICROS_PER_SECOND).contains(&self.micros) {
            return Err(Self::out_of_range(input));
        }
        if let Some(seconds) = self.seconds_of_day {
            if !(0..86_400).contains(&seconds) {
                return Err(Self::out_of_range(input));
            }
            return Ok(seconds * MICROS_PER_SECOND + self.micros);
        }
        let hour = match (self.hour, self.hour12, self.pm) {
            (Some(hour @ 1..=12), _, Some(pm)) if self.is_corrected => {
                hour % 12 + 12 * i64::from(pm)
            }
            (Some(hour), _, _) => hour,
            (None, Some(hour), Some(true)) => hour % 12 + 12,
            (None, Some(hour), _) => hour % 12,
            (None, None, _) => 0,
        };
        if !(0..24).contains(&hour)
            || !(0..60).contains(&self.minute)
            || !(0..60).contains(&self.second)
        {
            return Err(Self::out_of_range(input));
        }
        Ok((hour * 3600 + self.minute * 60 + self.second) * MICROS_PER_SECOND + self.micros)
    }

    fn rounded(&self, value: Datum) -> Result<Datum> {
        let Some(precision) = self.precision else { return Ok(value) };
        let ty = ColumnType::new(value.natural_type(), precision);
        datum::typmod::apply(value, &ty, true)
    }

    /// Seconds east.
    fn offset(&self) -> Option<i64> {
        let hours = self.zone_hours.or((self.zone_minutes != 0).then_some(0))?;
        let minutes =
            if hours < 0 || self.is_zone_west { -self.zone_minutes } else { self.zone_minutes };
        Some(hours * 3600 + minutes * 60)
    }
}
