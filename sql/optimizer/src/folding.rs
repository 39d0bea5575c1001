//! Computes the expressions whose operands are constants.

use datum::SqlType;
use expr::{EvalContext, Expr, Volatility};

/// Larger constants are not kept in a plan.
const FOLDED_BYTES_MAX: usize = 4096;

/// An expression that fails is left: no row may ever reach it.
pub(crate) fn fold(expr: &mut Expr, eval: &EvalContext<'_>) {
    // Sessions share plans, and settings such as `extra_float_digits` change how values become text, as the time
    // zone does how they become `timetz`.
    let is_by_settings = |expr: &Expr| match expr.sql_type() {
        SqlType::Json
        | SqlType::Jsonb
        | SqlType::Record
        | SqlType::Array(_)
        | SqlType::Citext
        | SqlType::Timetz => true,
        other => other.is_text_like() || other.is_record(),
    };
    let is_foldable = match &*expr {
        Expr::Call { func, args, .. } => {
            !func.def.reads_session
                && func.routine.is_none()
                && args.iter().all(|arg| arg.as_const().is_some())
        }
        Expr::Cast { arg, .. } => arg.as_const().is_some() && !is_by_settings(arg),
        _ => false,
    };
    if is_foldable
        && !is_by_settings(expr)
        && expr.volatility() == Volatility::Immutable
        && let Ok(value) = expr.eval(&[], eval)
        && value.size_bytes() <= FOLDED_BYTES_MAX
    {
        *expr = Expr::Const(value, expr.ty().clone());
    }
}
