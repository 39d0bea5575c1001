//! Reads the text of AS OF SYSTEM TIME, for queries and for RESTORE.

use crate::session_core::SessionCore;
use core_domain::time::cluster_micros;
use core_domain::{Moment, Timeline, Timestamp};
use datum::datetime::{parse_interval, parse_timestamptz};
use settings::Effective;
use sql_error::{SqlError, SqlResult, sqlstate};

/// A point in the past, as a statement names it. Times are in microseconds.
#[derive(Clone, Copy)]
pub enum Named {
    Timestamp(Timestamp),
    Time(i64),
    Ago(i64),
}

impl Named {
    /// What it means by `timeline`, while the clock shows `present`.
    pub fn on(self, timeline: &Timeline, present: i64) -> Moment {
        match self {
            Self::Timestamp(at) => Moment::Exact(at),
            Self::Time(time) => timeline.moment(time, present),
            Self::Ago(micros) => timeline.moment_ago(micros, present),
        }
    }
}

/// The timestamp of `moment`, which is what `text` means. With `warns`, the client is told if that is only assumed.
pub fn accept_moment(
    core: &SessionCore,
    text: &str,
    moment: Moment,
    warns: bool,
) -> SqlResult<Timestamp> {
    match moment {
        Moment::Exact(at) => Ok(at),
        Moment::Assumed(at) => {
            if warns {
                core.warn_once(
                    "the cluster has no record of its clock for that time: if a clock was wrong then, the rows are those of another time",
                );
            }
            Ok(at)
        }
        Moment::Unknown { assumed } => Err(invalid(
            text,
            "it cannot be found, because a wrong clock had moved the cluster's timestamps",
        )
        .with_hint(format!(
            "Name a timestamp by its number. If the clocks were still right at that time, it is {}.",
            assumed.0
        ))),
        Moment::Repeated { first, last } => Err(invalid(
            text,
            "it is ambiguous, because the cluster's clock was set back and has shown it twice",
        )
        .with_hint(format!(
            "Name a timestamp by its number: {} for the first time, or {} for the last.",
            first.0, last.0
        ))),
    }
}

pub fn parse_past(effective: &Effective, text: &str) -> SqlResult<Named> {
    if !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit()) {
        let raw = text.parse().map_err(|_| invalid(text, "the number is too large"))?;
        return Ok(Named::Timestamp(Timestamp(raw)));
    }
    let mut types = effective.types.clone();
    types.now = cluster_micros();
    // A date would do as an interval, too.
    match parse_timestamptz(text, &types) {
        Ok(..0) => Err(invalid(text, "it is too long ago")),
        Ok(time) if time > Timestamp::MAX.micros() => Err(invalid(text, "it lies in the future")),
        Ok(time) => Ok(Named::Time(time)),
        Err(no_time) => {
            let micros = parse_interval(text, -1).map_err(|_| no_time)?.span_micros();
            match micros < 0 {
                true => Ok(Named::Ago(i64::try_from(-micros).unwrap_or(i64::MAX))),
                false => Err(invalid(text, "an interval must be negative")),
            }
        }
    }
}

pub(crate) fn invalid(text: &str, why: &str) -> SqlError {
    let message = format!("invalid value for AS OF SYSTEM TIME: \"{text}\"");
    SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, message)
        .with_detail(format!("As a point in the past, {why}."))
}
