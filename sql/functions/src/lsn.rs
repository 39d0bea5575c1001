//! Operators, functions and aggregates of `pg_lsn`.

use crate::args::{lsn, numeric};
use datum::{Datum, Lsn, Numeric};
use expr::EvalResult;
use expr::registry::Registry;
use sql_error::{SqlError, sqlstate};

pub(crate) fn register(r: &mut Registry) {
    crate::operators::compare::register_type(r, "pg_lsn");
    crate::aggregates::register_extremes(r, "min(pg_lsn) pg_lsn", "max(pg_lsn) pg_lsn");
    r.operator("pg_lsn - pg_lsn numeric", |args, _| Ok(distance(lsn(args, 0)?, lsn(args, 1)?)));
    r.operator_function("pg_wal_lsn_diff(pg_lsn, pg_lsn) numeric", "-");
    r.operator("pg_lsn + numeric pg_lsn", |args, _| {
        moved(lsn(args, 0)?, numeric(args, 1)?, "add NaN to")
    });
    r.operator("numeric + pg_lsn pg_lsn", |args, _| {
        moved(lsn(args, 1)?, numeric(args, 0)?, "add NaN to")
    });
    r.operator("pg_lsn - numeric pg_lsn", |args, _| {
        moved(lsn(args, 0)?, &numeric(args, 1)?.neg(), "subtract NaN from")
    });
    r.strict("pg_lsn(numeric) pg_lsn", |args, _| {
        moved(Lsn(0), numeric(args, 0)?, "convert NaN to")
    });
}

/// `left - right`, as a numeric.
pub(crate) fn distance(left: Lsn, right: Lsn) -> Datum {
    Numeric::from(i128::from(left.0) - i128::from(right.0)).into()
}

/// The rounded sum. `nan_action` completes the message for NaN.
fn moved(start: Lsn, bytes: &Numeric, nan_action: &str) -> EvalResult {
    if !bytes.is_finite() {
        let action = if bytes.is_nan() { nan_action } else { "convert infinity to" };
        return Err(SqlError::new(
            sqlstate::FEATURE_NOT_SUPPORTED,
            format!("cannot {action} pg_lsn"),
        ));
    }
    let sum = Numeric::from(i128::from(start.0)).add(bytes).to_i128_at_scale(0);
    sum.and_then(|sum| u64::try_from(sum).ok())
        .map(|sum| Lsn(sum).into())
        .ok_or_else(|| SqlError::invalid_parameter("pg_lsn out of range"))
}
