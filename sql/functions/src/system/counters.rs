//! The `pg_stat_get_*` functions of tables, indexes and databases. Each gives a column of a statistics view.

use crate::args::oid;
use datum::{Datum, SqlType};
use expr::registry::Registry;
use expr::session_facts::StatisticsView::{self, Databases, Indexes, Tables};
use expr::{EvalResult, Invocation, Volatility};
use sql_error::SqlError;

const PREFIX: &str = "pg_stat_get_";

/// The rest of a function's name, its type, and the columns that may have its value.
type Counter = (&'static str, &'static str, &'static [(StatisticsView, &'static str)]);

/// One without a column counts what cannot happen here.
const COUNTERS: &[Counter] = &[
    ("numscans", "int8", &[(Tables, "seq_scan"), (Indexes, "idx_scan")]),
    ("tuples_returned", "int8", &[(Tables, "seq_tup_read"), (Indexes, "idx_tup_read")]),
    ("tuples_inserted", "int8", &[(Tables, "n_tup_ins")]),
    ("tuples_updated", "int8", &[(Tables, "n_tup_upd")]),
    ("tuples_deleted", "int8", &[(Tables, "n_tup_del")]),
    ("tuples_hot_updated", "int8", &[(Tables, "n_tup_hot_upd")]),
    ("tuples_newpage_updated", "int8", &[(Tables, "n_tup_newpage_upd")]),
    ("dead_tuples", "int8", &[(Tables, "n_dead_tup")]),
    ("ins_since_vacuum", "int8", &[(Tables, "n_ins_since_vacuum")]),
    ("vacuum_count", "int8", &[(Tables, "vacuum_count")]),
    ("autovacuum_count", "int8", &[(Tables, "autovacuum_count")]),
    ("total_vacuum_time", "float8", &[(Tables, "total_vacuum_time")]),
    ("total_autovacuum_time", "float8", &[(Tables, "total_autovacuum_time")]),
    ("last_vacuum_time", "timestamptz", &[(Tables, "last_vacuum")]),
    ("last_autovacuum_time", "timestamptz", &[(Tables, "last_autovacuum")]),
    ("last_analyze_time", "timestamptz", &[(Tables, "last_analyze")]),
    ("last_autoanalyze_time", "timestamptz", &[(Tables, "last_autoanalyze")]),
    ("live_tuples", "int8", &[(Tables, "n_live_tup")]),
    ("tuples_fetched", "int8", &[(Indexes, "idx_tup_fetch")]),
    ("blocks_fetched", "int8", &[]),
    ("blocks_hit", "int8", &[]),
    ("db_numbackends", "int4", &[(Databases, "numbackends")]),
    ("db_xact_commit", "int8", &[(Databases, "xact_commit")]),
    ("db_xact_rollback", "int8", &[(Databases, "xact_rollback")]),
    ("db_blocks_fetched", "int8", &[(Databases, "blks_read")]),
    ("db_blocks_hit", "int8", &[(Databases, "blks_hit")]),
    ("db_tuples_returned", "int8", &[(Databases, "tup_returned")]),
    ("db_tuples_fetched", "int8", &[(Databases, "tup_fetched")]),
    ("db_tuples_inserted", "int8", &[(Databases, "tup_inserted")]),
    ("db_tuples_updated", "int8", &[(Databases, "tup_updated")]),
    ("db_tuples_deleted", "int8", &[(Databases, "tup_deleted")]),
    ("db_conflict_all", "int8", &[(Databases, "conflicts")]),
    ("db_deadlocks", "int8", &[(Databases, "deadlocks")]),
    ("db_blk_read_time", "float8", &[(Databases, "blk_read_time")]),
    ("db_blk_write_time", "float8", &[(Databases, "blk_write_time")]),
    ("db_active_time", "float8", &[(Databases, "active_time")]),
    ("db_sessions", "int8", &[(Databases, "sessions")]),
    ("db_stat_reset_time", "timestamptz", &[(Databases, "stats_reset")]),
    ("db_conflict_bufferpin", "int8", &[]),
    ("db_conflict_lock", "int8", &[]),
    ("db_conflict_logicalslot", "int8", &[]),
    ("db_conflict_snapshot", "int8", &[]),
    ("db_conflict_startup_deadlock", "int8", &[]),
    ("db_conflict_tablespace", "int8", &[]),
];

pub(crate) fn register(r: &mut Registry) {
    r.volatility(Volatility::Stable);
    for (name, ty, _) in COUNTERS {
        r.strict(format!("{PREFIX}{name}(oid) {ty}").leak(), counter).reads_session = true;
    }
    for signature in ["age(xid) int4", "mxid_age(xid) int4"] {
        r.strict(signature, age);
    }
}

/// As in PostgreSQL, an object without counters has zeros and no times.
fn counter(args: &[Datum], call: &Invocation<'_>) -> EvalResult {
    let name = call.bound.def.name.strip_prefix(PREFIX);
    let own = COUNTERS.iter().filter(|(own, ..)| Some(*own) == name);
    for (view, column) in own.flat_map(|(.., columns)| *columns) {
        if let Some(value) = call.ctx.facts.object_sizes().counter(*view, oid(args, 0)?, column)? {
            return Ok(value);
        }
    }
    Ok(match call.result_type() {
        SqlType::Int4 => Datum::Int4(0),
        SqlType::Int8 => Datum::Int8(0),
        SqlType::Float8 => Datum::Float8(0.0),
        _ => Datum::Null,
    })
}

/// Monitors ask for the age of `datfrozenxid` and its kin, to warn of a wraparound. None can happen here.
fn age(args: &[Datum], call: &Invocation<'_>) -> EvalResult {
    const LAST_PERMANENT_ID: u32 = 2;
    if oid(args, 0)? <= LAST_PERMANENT_ID {
        return Ok(Datum::Int4(0));
    }
    Err(SqlError::not_supported(format!("{}() of a row's transaction id", call.bound.def.name)))
}
