//! POSIX time zone specifications: `EST5`, `<+02>-02`, `CST7CDT`, `CET-1CEST,M3.5.0,M10.5.0/3`.
//!
//! Offsets count west. <https://www.postgresql.org/docs/15/datetime-posix-timezone-specs.html>

use super::ZoneInstant;
use crate::calendar::{civil_from_days, days_from_civil};
use crate::interval::MICROS_PER_SECOND;
use serde::{Deserialize, Serialize};

const SECONDS_PER_DAY: i64 = 86_400;
/// Applies where a daylight saving time is named without a rule: that of the United States.
const DEFAULT_RULE: &str = ",M3.2.0,M11.1.0";
/// PostgreSQL's limit.
const NAME_BYTES_MAX: usize = 255;

#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct PosixZone {
    /// The whole specification, in upper case.
    pub(super) name: String,
    standard: Period,
    daylight: Option<Daylight>,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
struct Period {
    abbreviation: String,
    /// Seconds east of UTC.
    offset: i32,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
struct Daylight {
    period: Period,
    start: Transition,
    end: Transition,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
struct Transition {
    day: Day,
    /// Since midnight, on the clock that is valid before the transition.
    seconds: i32,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
enum Day {
    /// `Jn`: from 1; February 29 is never counted.
    Julian(i32),
    /// `n`: from 0.
    OfYear(i32),
    /// `Mm.w.d`: week 5 is the last one, weekday 0 is Sunday.
    OfMonth { month: i32, week: i32, weekday: i32 },
}

impl PosixZone {
    pub(super) fn parse(text: &str) -> Option<Self> {
        if text.len() > NAME_BYTES_MAX {
            return None;
        }
        let name = text.to_ascii_uppercase();
        let mut reader = Reader(&name);
        let standard = Period { abbreviation: reader.abbreviation()?, offset: -reader.seconds()? };
        let daylight = match reader.0 {
            "" => None,
            _ => Some(reader.daylight(standard.offset)?),
        };
        Some(Self { name, standard, daylight })
    }

    pub(super) fn has_daylight(&self) -> bool {
        self.daylight.is_some()
    }

    pub(super) fn at_utc(&self, utc_micros: i64) -> ZoneInstant {
        let daylight = self.daylight_at(utc_micros);
        let Period { abbreviation, offset } = daylight.unwrap_or(&self.standard).clone();
        ZoneInstant { offset, abbreviation, is_daylight: daylight.is_some() }
    }

    pub(super) fn offset_at_utc(&self, utc_micros: i64) -> i32 {
        self.daylight_at(utc_micros).unwrap_or(&self.standard).offset
    }

    fn daylight_at(&self, utc_micros: i64) -> Option<&Period> {
        let daylight = self.daylight.as_ref()?;
        let now = utc_micros.div_euclid(MICROS_PER_SECOND);
        let local_day = (now + i64::from(self.standard.offset)).div_euclid(SECONDS_PER_DAY);
        let year = civil_from_days(local_day).year;
        let start = daylight.start.utc_seconds(year, self.standard.offset);
        let end = daylight.end.utc_seconds(year, daylight.period.offset);
        // In the southern hemisphere it ends before it starts.
        let applies = match start <= end {
            true => (start..end).contains(&now),
            false => !(end..start).contains(&now),
        };
        applies.then_some(&daylight.period)
    }
}

impl Transition {
    fn utc_seconds(&self, year: i32, offset_before: i32) -> i64 {
        let day = match self.day {
            Day::Julian(n) if n >= 60 => days_from_civil(year, 3, 1) + i64::from(n - 60),
            Day::Julian(n) => days_from_civil(year, 1, 1) + i64::from(n - 1),
            Day::OfYear(n) => days_from_civil(year, 1, 1) + i64::from(n),
            Day::OfMonth { month, week, weekday } => {
                let first = days_from_civil(year, month as u32, 1);
                // Day zero was a Thursday.
                let until_weekday = (i64::from(weekday) - (first + 4)).rem_euclid(7);
                let day = first + until_weekday + 7 * i64::from(week - 1);
                if civil_from_days(day).month == month as u32 { day } else { day - 7 }
            }
        };
        day * SECONDS_PER_DAY + i64::from(self.seconds - offset_before)
    }
}

/// The text that is still to be read.
struct Reader<'a>(&'a str);

impl<'a> Reader<'a> {
    fn daylight(&mut self, standard_offset: i32) -> Option<Daylight> {
        let abbreviation = self.abbreviation().filter(|name| !name.is_empty())?;
        let offset = match self.0.is_empty() || self.0.starts_with(',') {
            true => standard_offset + 3600,
            false => -self.seconds()?,
        };
        if self.0.is_empty() {
            self.0 = DEFAULT_RULE;
        }
        let (start, end) = (self.transition()?, self.transition()?);
        let period = Period { abbreviation, offset };
        self.0.is_empty().then_some(Daylight { period, start, end })
    }

    fn transition(&mut self) -> Option<Transition> {
        self.expect(',')?;
        let day = if self.expect('J').is_some() {
            Day::Julian(self.number(1, 365)?)
        } else if self.expect('M').is_some() {
            let month = self.number(1, 12)?;
            self.expect('.')?;
            let week = self.number(1, 5)?;
            self.expect('.')?;
            Day::OfMonth { month, week, weekday: self.number(0, 6)? }
        } else {
            Day::OfYear(self.number(0, 365)?)
        };
        let seconds = if self.expect('/').is_some() { self.seconds()? } else { 7200 };
        Some(Transition { day, seconds })
    }

    fn abbreviation(&mut self) -> Option<String> {
        if self.expect('<').is_none() {
            return Some(self.take_while(|c| c.is_ascii_alphabetic()).to_owned());
        }
        let name = self.take_while(|c| c != '>');
        self.expect('>').map(|()| name.to_owned())
    }

    /// `[+-]hh[:mm[:ss]]`
    fn seconds(&mut self) -> Option<i32> {
        let is_negative = self.expect('+').is_none() && self.expect('-').is_some();
        let mut seconds = self.number(0, 167)? * 3600;
        for unit in [60, 1] {
            if self.expect(':').is_some() {
                seconds += self.number(0, 59)? * unit;
            }
        }
        Some(if is_negative { -seconds } else { seconds })
    }

    fn number(&mut self, min: i32, max: i32) -> Option<i32> {
        self.take_while(|c| c.is_ascii_digit()).parse().ok().filter(|n| (min..=max).contains(n))
    }

    fn take_while(&mut self, accept: impl Fn(char) -> bool) -> &'a str {
        let (taken, rest) = self.0.split_at(self.0.find(|c| !accept(c)).unwrap_or(self.0.len()));
        self.0 = rest;
        taken
    }

    fn expect(&mut self, c: char) -> Option<()> {
        self.0 = self.0.strip_prefix(c)?;
        Some(())
    }
}
