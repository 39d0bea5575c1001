//! Filters and select lists on one row. For those that call routines, see [`calls`](crate::calls).

use datum::Datum;
use expr::{EvalContext, Expr};
use sql_base::Row;
use sql_error::{SqlError, SqlResult, sqlstate};

/// Bytes that one row's computed values may take; they are in memory at once.
const ROW_BYTES_MAX: usize = 1 << 30;

/// NULL does not pass.
#[inline]
pub fn passes(filter: Option<&Expr>, row: &[Datum], eval: &EvalContext<'_>) -> SqlResult<bool> {
    match filter {
        None => Ok(true),
        Some(filter) => Ok(matches!(filter.eval(row, eval)?, Datum::Bool(true))),
    }
}

pub fn project(exprs: &[Expr], row: &[Datum], eval: &EvalContext<'_>) -> SqlResult<Row> {
    let mut out = Vec::with_capacity(exprs.len());
    let mut bytes = 0;
    for expr in exprs {
        out.push(match expr {
            Expr::Column { index, .. } => row[*index].clone(),
            other => {
                let value = other.eval(row, eval)?;
                bytes += value.size_bytes();
                if bytes > ROW_BYTES_MAX {
                    return Err(SqlError::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, "row is too big"));
                }
                value
            }
        });
    }
    Ok(out)
}
