//! Time zone abbreviations: PostgreSQL's default set, and CAT, PHST and WEST.
//!
//! A line of `abbreviations.txt` is an abbreviation and either its seconds east of UTC, followed by
//! `daylight` for a daylight saving time, or the zone to ask if its meaning has changed over the years.

use super::{TimeZone, ZoneInstant};
use chrono_tz::Tz;
use std::collections::BTreeMap;
use std::sync::LazyLock;

struct Meaning {
    zone: TimeZone,
    is_daylight: bool,
}

static MEANINGS: LazyLock<BTreeMap<&'static str, Meaning>> =
    LazyLock::new(|| include_str!("abbreviations.txt").lines().map(parse_line).collect());

fn parse_line(line: &'static str) -> (&'static str, Meaning) {
    let mut words = line.split(' ');
    let (Some(name), Some(value)) = (words.next(), words.next()) else {
        unreachable!("an abbreviation has a name and a meaning: {line}")
    };
    let zone = match value.parse() {
        Ok(seconds) => TimeZone::Fixed(seconds),
        // Moscow's summer time has an abbreviation of its own. The other zones go by numbers in
        // the IANA database, so that their abbreviations mean the local time of any season.
        Err(_) if name == "MSK" => TimeZone::Standard(Tz::Europe__Moscow),
        Err(_) => TimeZone::Named(value.parse().expect("an abbreviation names an IANA zone")),
    };
    (name, Meaning { zone, is_daylight: words.next().is_some() })
}

/// What an abbreviation, in any case, stands for.
pub(super) fn lookup(name: &str) -> Option<TimeZone> {
    MEANINGS.get(name.to_ascii_uppercase().as_str()).map(|meaning| meaning.zone.clone())
}

/// Every abbreviation with its meaning at an instant.
pub(super) fn all_at(utc_micros: i64) -> impl Iterator<Item = ZoneInstant> {
    MEANINGS.iter().map(move |(name, meaning)| {
        let instant = meaning.zone.at_utc(utc_micros);
        ZoneInstant {
            offset: instant.offset,
            abbreviation: (*name).to_owned(),
            is_daylight: meaning.is_daylight || instant.is_daylight,
        }
    })
}
