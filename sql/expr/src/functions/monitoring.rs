//! Functions that monitoring tools call: resets of statistics, and positions in PostgreSQL's write-ahead log.

use crate::args::text;
use crate::error::{ExprError, Result};
use crate::registry::{Registry, Volatility};
use crate::session_facts::StatisticsReset;
use datum::{Datum, Numeric};

pub(super) fn register(r: &mut Registry) {
    r.volatility(Volatility::Volatile);
    for signature in [
        "pg_stat_statements_reset() void",
        "pg_stat_statements_reset(oid) void",
        "pg_stat_statements_reset(oid, oid) void",
        "pg_stat_statements_reset(oid, oid, int8) void",
    ] {
        r.strict(signature, |args, call| {
            let oid = |at: usize| if let Some(Datum::Oid(oid)) = args.get(at) { *oid } else { 0 };
            let id = args.get(2).and_then(Datum::as_i64).unwrap_or(0);
            let reset = StatisticsReset::Statements { role: oid(0), database: oid(1), id };
            call.ctx.facts.reset_statistics(reset).map(|()| Datum::void())
        });
    }
    r.strict("pg_stat_reset() void", |_, call| {
        call.ctx.facts.reset_statistics(StatisticsReset::Database).map(|()| Datum::void())
    });
    // Each read of a statistics view asks the nodes anew.
    for signature in ["pg_stat_clear_snapshot() void", "pg_stat_force_next_flush() void"] {
        r.strict(signature, |_, _| Ok(Datum::void()));
    }
    // Tools call it for each row of pg_stat_replication and pg_replication_slots, which are empty.
    r.strict("pg_current_wal_lsn() text", |_, _| {
        Err(ExprError::unsupported("pg_current_wal_lsn()")
            .with_hint("Each range has a log of its own."))
    });
    r.volatility(Volatility::Immutable);
    // There is no type pg_lsn: positions are text.
    r.strict("pg_lsn(text) text", |args, _| {
        let position = log_position(text(args, 0)?)?;
        Ok(format!("{:X}/{:X}", position >> 32, position & 0xFFFF_FFFF).into())
    });
    r.strict("pg_wal_lsn_diff(text, text) numeric", |args, _| {
        let (left, right) = (log_position(text(args, 0)?)?, log_position(text(args, 1)?)?);
        Ok(Numeric::from(i128::from(left) - i128::from(right)).into())
    });
}

/// `16/B374D848`
fn log_position(text: &str) -> Result<u64> {
    let half = |half: &str| u32::from_str_radix(half, 16).ok().map(u64::from);
    let position =
        text.split_once('/').and_then(|(high, low)| Some(half(high)? << 32 | half(low)?));
    position.ok_or_else(|| {
        ExprError::new("22P02", format!("invalid input syntax for type pg_lsn: \"{text}\""))
    })
}
