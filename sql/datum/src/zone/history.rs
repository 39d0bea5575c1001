//! The abbreviations that a zone of the IANA database has gone by.
//!
//! `chrono_tz` does not list the transitions of a zone, so its history is sampled, once for each zone that is asked.

use super::{TimeZone, ZoneInstant};
use crate::calendar::days_from_civil;
use crate::interval::{MICROS_PER_DAY, MICROS_PER_SECOND};
use chrono_tz::{TZ_VARIANTS, Tz};
use std::sync::{LazyLock, OnceLock};

/// Each change, with the first sample that showed it.
type History = Vec<(i64, ZoneInstant)>;

const SAMPLE_DAYS: usize = 20;

fn history(tz: Tz) -> &'static History {
    static ALL: LazyLock<Vec<OnceLock<History>>> =
        LazyLock::new(|| TZ_VARIANTS.iter().map(|_| OnceLock::new()).collect());
    ALL[tz as usize].get_or_init(|| {
        let days = (days_from_civil(1840, 1, 1)..days_from_civil(2040, 1, 1)).step_by(SAMPLE_DAYS);
        let mut changes = History::new();
        for at in days.map(|day| day * MICROS_PER_DAY) {
            let sample = TimeZone::Named(tz).at_utc(at);
            if changes.last().is_none_or(|(_, last)| *last != sample) {
                changes.push((at, sample));
            }
        }
        changes
    })
}

impl TimeZone {
    /// The offset that `abbreviation` stands for in this zone at a local time: its latest meaning until then, or else its first.
    /// `None` if the zone has never gone by it.
    pub(crate) fn offset_of_abbreviation(
        &self,
        abbreviation: &str,
        local_micros: i64,
    ) -> Option<i32> {
        let TimeZone::Named(tz) = self else { return None };
        let is_meant = |own: &ZoneInstant| own.abbreviation.eq_ignore_ascii_case(abbreviation);
        let mut meanings = history(*tz).iter().filter(|(_, own)| is_meant(own));
        let first = meanings.next()?;
        let utc = local_micros
            .saturating_sub(i64::from(self.offset_at_local(local_micros)) * MICROS_PER_SECOND);
        let current = self.at_utc(utc);
        if is_meant(&current) {
            return Some(current.offset);
        }
        Some(meanings.take_while(|(since, _)| *since <= utc).last().unwrap_or(first).1.offset)
    }
}
