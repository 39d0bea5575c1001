//! UUIDs of versions 4 and 7, and the fields of a UUID (RFC 9562).
//!
//! ```text
//! version 7   48 bits: milliseconds since 1970 | 7 | 12 bits: fraction of a millisecond | 2 | 62 random bits
//! ```

use crate::args::{interval, mismatch};
use datum::{Datum, datetime};
use expr::registry::Registry;
use expr::{EvalResult, Invocation, Result, Volatility};
use sql_error::{SqlError, sqlstate};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::SystemTime;
use uuid::Uuid;

/// From 1582-10-15 to 1970-01-01, in the 100 ns ticks of a version 1 UUID.
pub(crate) const TICKS_BEFORE_1970: u64 = 0x01b2_1dd2_1381_4000;
/// The unit of time of version 7 is one such step.
const STEPS_PER_MILLISECOND: i128 = 1 << 12;

pub(crate) fn register(r: &mut Registry) {
    r.strict("uuid_extract_version(uuid) int2", |args, _| {
        Ok(standard(args)?.map(|bits| version(bits) as i16).into())
    });
    r.strict("uuid_extract_timestamp(uuid) timestamptz", |args, _| {
        Ok(standard(args)?.and_then(timestamp).map_or(Datum::Null, Datum::Timestamptz))
    });
    r.volatility(Volatility::Volatile);
    r.strict("uuidv4() uuid", |_, _| Ok(Datum::Uuid(random().into_bytes())));
    r.strict("uuidv7() uuid", time_ordered);
    r.strict("uuidv7(shift interval) uuid", time_ordered);
    r.volatility(Volatility::Immutable);
}

/// The bits of the argument, if it is of the variant that the RFC defines.
fn standard(args: &[Datum]) -> Result<Option<u128>> {
    let Some(Datum::Uuid(bytes)) = args.first() else { return mismatch(args) };
    Ok((bytes[8] >> 6 == 0b10).then_some(u128::from_be_bytes(*bytes)))
}

fn version(bits: u128) -> u128 {
    (bits >> 76) & 0xf
}

/// In microseconds since 1970.
fn timestamp(bits: u128) -> Option<i64> {
    match version(bits) {
        1 => {
            let (low, middle, high) = (bits >> 96, (bits >> 80) & 0xffff, (bits >> 64) & 0xfff);
            let ticks = (high << 48) | (middle << 32) | low;
            Some((ticks / 10) as i64 - (TICKS_BEFORE_1970 / 10) as i64)
        }
        7 => Some((bits >> 80) as i64 * 1000),
        _ => None,
    }
}

fn time_ordered(args: &[Datum], call: &Invocation<'_>) -> EvalResult {
    let mut steps = i128::from(next_step());
    if !args.is_empty() {
        let now = (steps * 1000 / STEPS_PER_MILLISECOND) as i64;
        let shifted = datetime::timestamptz_add(now, interval(args, 0)?, &call.ctx.types.timezone)?;
        steps += (i128::from(shifted) - i128::from(now)) * STEPS_PER_MILLISECOND / 1000;
    }
    if !(0..1 << 60).contains(&steps) {
        return Err(SqlError::new(
            sqlstate::DATETIME_FIELD_OVERFLOW,
            "timestamp out of range for UUID version 7",
        ));
    }
    let steps = steps as u128;
    let time = ((steps >> 12) << 16) | 0x7000 | (steps & 0xfff);
    let random = (rand::random::<u64>() >> 2) | (1 << 63);
    Ok(Datum::Uuid(((time << 64) | u128::from(random)).to_be_bytes()))
}

/// The time, which increases with each call in this process, even if the clock is set back.
fn next_step() -> u64 {
    static NEXT: AtomicU64 = AtomicU64::new(0);
    let nanos = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_nanos() as i128;
    NEXT.fetch_max((nanos * STEPS_PER_MILLISECOND / 1_000_000) as u64, Ordering::Relaxed);
    NEXT.fetch_add(1, Ordering::Relaxed)
}

/// Version 4, from the thread's cryptographic generator. `Uuid::new_v4` would make a system call.
pub(crate) fn random() -> Uuid {
    uuid::Builder::from_random_bytes(rand::random()).into_uuid()
}
