//! Functions that monitoring tools call: resets of statistics, and positions in PostgreSQL's write-ahead log.

use crate::args::text;
use crate::lsn::distance;
use datum::Datum;
use expr::Volatility;
use expr::registry::Registry;
use expr::session_facts::StatisticsReset;

pub(crate) fn register(r: &mut Registry) {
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
            call.ctx.facts.administration().reset_statistics(reset).map(|()| Datum::void())
        });
    }
    r.lenient("pg_stat_reset() void", |_, call| {
        call.ctx
            .facts
            .administration()
            .reset_statistics(StatisticsReset::Database)
            .map(|()| Datum::void())
    });
    for signature in ["pg_ls_tmpdir() record", "pg_ls_tmpdir(oid) record"] {
        r.set_of(signature, "name text, size int8, modification timestamptz", |args, call| {
            let files = call.ctx.facts.administration().temporary_files()?.into_iter();
            // The tablespace pg_default has them all.
            let files = files.filter(|_| args.first().is_none_or(|own| *own == Datum::Oid(1663)));
            Ok(files
                .map(|(name, size, changed)| {
                    vec![name.into(), Datum::Int8(size), Datum::Timestamptz(changed)]
                })
                .collect())
        });
    }
    // Each read of a statistics view asks the nodes anew.
    for signature in ["pg_stat_clear_snapshot() void", "pg_stat_force_next_flush() void"] {
        r.lenient(signature, |_, _| Ok(Datum::void()));
    }
    r.strict("pg_current_wal_lsn() pg_lsn", |_, call| {
        super::replication::value(expr::ReplicationCall::CurrentPosition, call)
    });
    r.volatility(Volatility::Immutable);
    // Format 7 had positions as text.
    r.strict("pg_lsn(text) pg_lsn", |args, _| Ok(Datum::Lsn(text(args, 0)?.parse()?)));
    r.strict("pg_wal_lsn_diff(text, text) numeric", |args, _| {
        Ok(distance(text(args, 0)?.parse()?, text(args, 1)?.parse()?))
    });
}
