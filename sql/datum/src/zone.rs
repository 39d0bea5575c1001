//! Time zones: a name of the IANA database, an abbreviation, a POSIX specification or a fixed offset.
//!
//! Two sign conventions meet here. ISO and timestamps: `+02` is east of Greenwich. POSIX, which PostgreSQL uses for
//! `SET timezone` and `AT TIME ZONE` with bare offsets in strings: `<+02>-02`; `'UTC+2'` is **west**.

mod abbreviation;
mod history;
mod posix;

use crate::Result;
use crate::blanks::TrimBlanks;
use crate::calendar::{civil_from_days, days_from_civil};
use crate::interval::{MICROS_PER_DAY, MICROS_PER_SECOND};
use chrono::{DateTime, NaiveDateTime, Offset, TimeZone as _};
use chrono_tz::{OffsetComponents, OffsetName, Tz};
use posix::PosixZone;
use serde::{Deserialize, Serialize};
use sql_error::{SqlError, sqlstate};
use std::sync::Arc;

#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum TimeZone {
    Named(#[serde(with = "zone_name")] Tz),
    /// Seconds east of UTC.
    Fixed(i32),
    /// The abbreviation of a zone that has no daylight saving time today: the zone's offset at the times when it went by that
    /// abbreviation, and today's offset at all others.
    Standard(#[serde(with = "zone_name")] Tz),
    Posix(Arc<PosixZone>),
}

/// What a zone says about one instant.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ZoneInstant {
    /// Seconds east of UTC.
    pub offset: i32,
    /// `CET`, `EDT`, `+03`.
    pub abbreviation: String,
    pub is_daylight: bool,
}

/// chrono covers years up to 262,000; further out a zone keeps the offset it has at the edge.
const CHRONO_MICROS_MAX: i64 = 200_000 * 365 * 86_400 * MICROS_PER_SECOND;

impl TimeZone {
    pub const fn utc() -> Self {
        TimeZone::Named(Tz::UTC)
    }

    /// A zone by name (any case), abbreviation, ISO-less offset (`+2`, `-03:30`) or POSIX form (`EST5`, `<+02>-02`).
    /// Bare numbers are POSIX-signed except in `SET timezone TO 2`, which uses [`TimeZone::from_hours`].
    pub fn parse(name: &str) -> Result<Self> {
        Self::lookup(name).ok_or_else(|| {
            SqlError::new(
                sqlstate::INVALID_PARAMETER_VALUE,
                format!("time zone \"{name}\" not recognized"),
            )
        })
    }

    pub fn lookup(name: &str) -> Option<Self> {
        let name = name.trim_blanks();
        Self::by_name(name)
            .or_else(|| abbreviation::lookup(name))
            .or_else(|| PosixZone::parse(name).map(|zone| TimeZone::Posix(Arc::new(zone))))
    }

    /// What `AT TIME ZONE`, functions and literals read: an abbreviation goes before a name, so that `CET` is always +01.
    pub fn lookup_abbreviation_first(name: &str) -> Option<Self> {
        abbreviation::lookup(name.trim_blanks()).or_else(|| Self::lookup(name))
    }

    /// [`TimeZone::lookup_abbreviation_first`], with the error that it is not a zone.
    pub fn parse_abbreviation_first(name: &str) -> Result<Self> {
        abbreviation::lookup(name.trim_blanks()).map_or_else(|| Self::parse(name), Ok)
    }

    /// Every zone of the IANA database.
    pub fn all_named() -> impl Iterator<Item = Self> {
        chrono_tz::TZ_VARIANTS.iter().map(|tz| TimeZone::Named(*tz))
    }

    /// Every abbreviation, with its meaning at an instant.
    pub fn abbreviations_at(utc_micros: i64) -> impl Iterator<Item = ZoneInstant> {
        abbreviation::all_at(utc_micros)
    }

    /// Whether a time of day in this zone needs a date to have an offset.
    pub fn depends_on_date(&self) -> bool {
        match self {
            TimeZone::Named(tz) => *tz != Tz::UTC,
            TimeZone::Posix(zone) => zone.has_daylight(),
            TimeZone::Fixed(_) | TimeZone::Standard(_) => false,
        }
    }

    fn by_name(name: &str) -> Option<Self> {
        if let Ok(tz) = name.parse::<Tz>() {
            return Some(TimeZone::Named(tz));
        }
        if let Some(tz) =
            chrono_tz::TZ_VARIANTS.iter().find(|tz| tz.name().eq_ignore_ascii_case(name))
        {
            return Some(TimeZone::Named(*tz));
        }
        None
    }

    /// `SET timezone TO -3.5`: hours **east**.
    pub fn from_hours(hours: f64) -> Option<Self> {
        (hours.abs() < 168.0).then(|| TimeZone::Fixed((hours * 3600.0).round() as i32))
    }

    /// As `SHOW timezone` prints it.
    pub fn name(&self) -> String {
        match self {
            TimeZone::Named(tz) | TimeZone::Standard(tz) => tz.name().to_owned(),
            TimeZone::Posix(zone) => zone.name.clone(),
            TimeZone::Fixed(seconds) => {
                let east = offset_text(*seconds);
                let west = offset_text(-*seconds);
                format!("<{east}>{west}")
            }
        }
    }

    /// Offset and abbreviation at an instant, microseconds since 1970 UTC.
    pub fn at_utc(&self, utc_micros: i64) -> ZoneInstant {
        match self {
            TimeZone::Fixed(_) | TimeZone::Standard(_) => {
                let offset = self.offset_at_utc(utc_micros);
                ZoneInstant { offset, abbreviation: offset_text(offset), is_daylight: false }
            }
            TimeZone::Posix(zone) => zone.at_utc(utc_micros),
            TimeZone::Named(tz) => {
                let offset = tz.offset_from_utc_datetime(&chrono_utc(utc_micros));
                let seconds = offset.fix().local_minus_utc();
                // Where nobody coined a name the database has the offset: `+0630`.
                let abbreviation = offset
                    .abbreviation()
                    .map_or_else(|| offset_text(seconds).replace(':', ""), |name| name.to_owned());
                let is_daylight = !offset.dst_offset().is_zero();
                ZoneInstant { offset: seconds, abbreviation, is_daylight }
            }
        }
    }

    /// Offset only, seconds east, at an instant UTC.
    pub fn offset_at_utc(&self, utc_micros: i64) -> i32 {
        match self {
            TimeZone::Fixed(seconds) => *seconds,
            TimeZone::Named(Tz::UTC) => 0,
            TimeZone::Posix(zone) => zone.offset_at_utc(utc_micros),
            TimeZone::Standard(tz) => {
                let offset = tz.offset_from_utc_datetime(&chrono_utc(utc_micros));
                let latest = tz.offset_from_utc_datetime(&chrono_utc(CHRONO_MICROS_MAX));
                let meant =
                    if offset.abbreviation() == latest.abbreviation() { offset } else { latest };
                meant.fix().local_minus_utc()
            }
            TimeZone::Named(tz) => {
                tz.offset_from_utc_datetime(&chrono_utc(utc_micros)).fix().local_minus_utc()
            }
        }
    }

    /// The offset that a local time has. In the hole of spring and in the doubled hour of autumn PostgreSQL takes
    /// the offset of standard time: the one before the jump in spring, the one after it in autumn.
    pub fn offset_at_local(&self, local_micros: i64) -> i32 {
        if matches!(self, TimeZone::Fixed(_) | TimeZone::Named(Tz::UTC)) {
            return self.offset_at_utc(local_micros);
        }
        // The zone decides which instant is meant, so in a hole the abbreviation has its new meaning.
        if let TimeZone::Standard(tz) = self {
            return self.offset_at_utc(TimeZone::Named(*tz).to_utc(local_micros));
        }
        const DAY: i64 = 86_400 * MICROS_PER_SECOND;
        let before = self.offset_at_utc(local_micros.saturating_sub(DAY));
        let after = self.offset_at_utc(local_micros.saturating_add(DAY));
        if before == after {
            // A zone that jumps twice within two days keeps its outer offset; none does in practice.
            return before;
        }
        let holds = |offset: i32| {
            let utc = local_micros.saturating_sub(i64::from(offset) * MICROS_PER_SECOND);
            self.offset_at_utc(utc) == offset
        };
        match (holds(before), holds(after)) {
            (true, false) => before,
            (false, true) => after,
            // Ambiguous, or in the hole: the western, standard time.
            _ => before.min(after),
        }
    }

    /// Local wall clock of an instant.
    pub fn to_local(&self, utc_micros: i64) -> i64 {
        utc_micros.saturating_add(i64::from(self.offset_at_utc(utc_micros)) * MICROS_PER_SECOND)
    }

    /// The instant of a local wall clock.
    pub fn to_utc(&self, local_micros: i64) -> i64 {
        local_micros
            .saturating_sub(i64::from(self.offset_at_local(local_micros)) * MICROS_PER_SECOND)
    }
}

/// The rules of the last years go on for ever, but the tables end: a later instant is looked up in a year of the same
/// length that begins on the same weekday.
fn within_tables(utc_micros: i64) -> i64 {
    const YEAR_LAST: i32 = 2099;
    let year = civil_from_days(utc_micros.div_euclid(MICROS_PER_DAY)).year;
    if year <= YEAR_LAST {
        return utc_micros;
    }
    let first = |year: i32| days_from_civil(year, 1, 1);
    let shape = |year: i32| (first(year).rem_euclid(7), first(year + 1) - first(year));
    let twin = (YEAR_LAST - 27..=YEAR_LAST).find(|y| shape(*y) == shape(year)).unwrap_or(YEAR_LAST);
    utc_micros - (first(year) - first(twin)) * MICROS_PER_DAY
}

fn chrono_utc(utc_micros: i64) -> NaiveDateTime {
    let clamped = within_tables(utc_micros.clamp(-CHRONO_MICROS_MAX, CHRONO_MICROS_MAX));
    DateTime::from_timestamp_micros(clamped).expect("clamped to chrono's years").naive_utc()
}

/// `+02`, `-03:30`, `+01:02:03`.
pub fn offset_text(seconds: i32) -> String {
    let mut text = String::new();
    push_offset(seconds, &mut text);
    text
}

/// Appends the [`offset_text`].
pub(crate) fn push_offset(seconds: i32, out: &mut String) {
    let mut push = |mark: char, number: u32| {
        out.push(mark);
        if number >= 100 {
            out.push_str(&(number / 100).to_string());
        }
        out.extend([number / 10 % 10, number % 10].map(|digit| char::from(b'0' + digit as u8)));
    };
    let s = seconds.unsigned_abs();
    let (hours, minutes, rest) = (s / 3600, s / 60 % 60, s % 60);
    push(if seconds < 0 { '-' } else { '+' }, hours);
    if minutes != 0 || rest != 0 {
        push(':', minutes);
    }
    if rest != 0 {
        push(':', rest);
    }
}

mod zone_name {
    use chrono_tz::Tz;
    use serde::{Deserialize, Deserializer, Serializer, de};

    pub fn serialize<S: Serializer>(zone: &Tz, to: S) -> Result<S::Ok, S::Error> {
        to.serialize_str(zone.name())
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Tz, D::Error> {
        String::deserialize(from)?.parse().map_err(de::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn local(y: i32, m: u32, d: u32, h: u32, min: u32) -> i64 {
        chrono::NaiveDate::from_ymd_opt(y, m, d)
            .and_then(|d| d.and_hms_opt(h, min, 0))
            .map(|t| t.and_utc().timestamp_micros())
            .expect("a real date")
    }

    #[test]
    fn local_times_in_the_hole_and_in_the_doubled_hour_are_standard_time() {
        let berlin = TimeZone::parse("europe/berlin").unwrap();
        assert_eq!(berlin.offset_at_local(local(2024, 3, 31, 2, 30)), 3600);
        assert_eq!(berlin.offset_at_local(local(2024, 10, 27, 2, 30)), 3600);
        assert_eq!(berlin.offset_at_local(local(2024, 10, 27, 1, 30)), 7200);
        assert_eq!(berlin.offset_at_local(local(2024, 7, 1, 0, 0)), 7200);
    }

    #[test]
    fn posix_numbers_count_west_and_hours_east() {
        assert_eq!(TimeZone::parse("UTC+2").unwrap().offset_at_utc(0), -7200);
        assert_eq!(TimeZone::parse("<+02>-02").unwrap().offset_at_utc(0), 7200);
        assert_eq!(TimeZone::from_hours(2.0).unwrap().name(), "<+02>-02");
        assert_eq!(
            TimeZone::parse("Mars/Base").unwrap_err().message,
            "time zone \"Mars/Base\" not recognized"
        );
    }
}
