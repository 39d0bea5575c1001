//! The signatures of the built-in functions that run statements, look up types or use large objects.
//!
//! A kernel can do none of that. So the planner binds their calls as it binds those of users' routines, and the session
//! runs their bodies, which are in `executor::built_in_routines` and in the crate `large_objects`.

use datum::Datum;
use expr::registry::Registry;
use expr::{Invocation, Result, Volatility};
use sql_error::SqlError;

pub(crate) fn register(r: &mut Registry) {
    r.volatility(Volatility::Stable).reads_session = true;
    for signature in [
        "pg_input_is_valid(text, text) bool",
        "pg_input_error_info(value text, type_name text) record",
        "pg_basetype(regtype) regtype",
        "to_regtypemod(text) int4",
    ] {
        r.strict(signature, unbound);
    }
    for signature in [
        "crosstab(text) record",
        "crosstab(text, int4) record",
        "crosstab(text, text) record",
        "connectby(text, text, text, text, int4) record",
        "connectby(text, text, text, text, int4, text) record",
        "connectby(text, text, text, text, text, int4) record",
        "connectby(text, text, text, text, text, int4, text) record",
    ] {
        r.set(signature, unbound);
    }
    let mut columns = String::from("row_name text, category_1 text");
    for count in 2..=4 {
        columns = format!("{columns}, category_{count} text");
        r.set_of(format!("crosstab{count}(text) record").leak(), columns.clone().leak(), unbound);
    }
    for signature in ["ts_stat(query text) record", "ts_stat(query text, weights text) record"] {
        r.set_of(signature, "word text, ndoc int4, nentry int4", unbound).volatility =
            Volatility::Volatile;
    }
    r.strict("ts_rewrite(tsquery, text) tsquery", unbound).volatility = Volatility::Volatile;
    r.volatility(Volatility::Volatile);
    for signature in [
        "lo_close(int4) int4",
        "lo_creat(int4) oid",
        "lo_create(oid) oid",
        "lo_from_bytea(oid, bytea) oid",
        "lo_get(oid) bytea",
        "lo_get(oid, int8, int4) bytea",
        "lo_lseek(int4, int4, int4) int4",
        "lo_lseek64(int4, int8, int4) int8",
        "lo_open(oid, int4) int4",
        "lo_put(oid, int8, bytea) void",
        "lo_tell(int4) int4",
        "lo_tell64(int4) int8",
        "lo_truncate(int4, int4) int4",
        "lo_truncate64(int4, int8) int4",
        "lo_unlink(oid) int4",
        "loread(int4, int4) bytea",
        "lowrite(int4, bytea) int4",
    ] {
        r.strict(signature, unbound);
    }
    r.volatility(Volatility::Immutable).reads_session = false;
    r.strict("lo_oid(oid) oid", |args, _| Ok(args[0].clone()));
}

/// Reached only where a function is called without the planner, as the step of an aggregate is.
fn unbound<T>(_: &[Datum], call: &Invocation<'_>) -> Result<T> {
    Err(SqlError::not_supported(format!("calling function {} here", call.bound.def.name)))
}
