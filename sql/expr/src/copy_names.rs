//! How COPY writes and reads `regclass` and similar types. It can read every name that it writes, so an overloaded function or
//! operator goes by its signature.

use crate::cast::{parse_input, reg_name};
use crate::{EvalContext, EvalResult};
use datum::{ColumnType, SqlType};
use sql_error::sqlstate;

/// `None` if no object has that OID.
pub fn write(ty: &SqlType, oid: u32, ctx: &EvalContext<'_>) -> Option<String> {
    let name = reg_name(ty, oid, ctx)?;
    let is_ambiguous = || {
        parse_input(&ty.clone().into(), &name, ctx)
            .is_err_and(|error| error.sqlstate == sqlstate::AMBIGUOUS_FUNCTION)
    };
    match with_signature(ty) {
        Some(exact) if is_ambiguous() => reg_name(&exact, oid, ctx),
        _ => Some(name),
    }
}

/// # Errors
/// As [`parse_input`].
pub fn read(ty: &ColumnType, text: &str, ctx: &EvalContext<'_>) -> EvalResult {
    let lookup = |ty: &SqlType, name: &str| {
        let exact = with_signature(ty).filter(|_| name.ends_with(')'));
        parse_input(&exact.unwrap_or_else(|| ty.clone()).into(), name, ctx)
    };
    ctx.guarded(text.len(), 1, || datum::reg::parse(ty, text, ctx.types, &lookup))
}

fn with_signature(ty: &SqlType) -> Option<SqlType> {
    match ty {
        SqlType::Regproc => Some(SqlType::Regprocedure),
        SqlType::Regoper => Some(SqlType::Regoperator),
        _ => None,
    }
}
