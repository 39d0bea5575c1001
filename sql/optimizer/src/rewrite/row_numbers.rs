//! A condition such as `row_number() OVER (ORDER BY id) <= 50` needs only the first rows, which an index may give at once.

use crate::logical::{Col, Logical, Tree};
use datum::{Datum, SqlType};
use expr::{Comparison, Expr};
use plan::access::nearest::distance_of;
use plan::keys::{key_column, widened};
use plan::{WindowCall, WindowFunction};

/// Puts a LIMIT on the `input` of a window, if one of `conjuncts` bounds its row numbers. The conjuncts must still be tested.
pub(super) fn limit_input(input: &mut Tree, calls: &[(Col, WindowCall)], conjuncts: &[Expr]) {
    if !calls.iter().all(|(_, call)| numbers_all_rows(call)) {
        return;
    }
    let Some(count) = conjuncts.iter().find_map(|own| highest_number(own, calls)) else { return };
    let mut keys = calls[0].1.order.clone();
    keys.retain(|key| input.is_read_by(&key.expr));
    // Under a LIMIT, a vector index could make the exact ranking approximate.
    if keys.first().and_then(distance_of).is_some() {
        return;
    }
    if !keys.is_empty() {
        *input.node = Logical::Sort { input: input.take(), keys };
    }
    // This also makes 0 of NULL, which as a LIMIT would mean all rows.
    let args = vec![count, Expr::constant(Datum::Int8(0), SqlType::Int8)];
    let limit = Some(Expr::Extreme { greatest: true, order: None, args, ty: SqlType::Int8.into() });
    *input.node = Logical::Limit { input: input.take(), limit, offset: None, ties: None };
}

fn numbers_all_rows(call: &WindowCall) -> bool {
    let WindowFunction::Window { function, .. } = &call.function else { return false };
    function.def.name == "row_number" && call.partition.is_empty()
}

/// A bigint that no number exceeds for which `condition` holds.
fn highest_number(condition: &Expr, calls: &[(Col, WindowCall)]) -> Option<Expr> {
    let is_number = |expr: &Expr| calls.iter().any(|(col, _)| key_column(expr) == Some(*col));
    let value = match condition.as_comparison()? {
        (Comparison::Lt | Comparison::Le | Comparison::Eq, own, value) if is_number(own) => value,
        (Comparison::Gt | Comparison::Ge | Comparison::Eq, value, own) if is_number(own) => value,
        _ => return None,
    };
    // The LIMIT is computed even if no row reaches the condition, so it may be only integer arithmetic on parameters.
    let is_other = |part: &Expr| match part {
        _ if !part.sql_type().is_integer() => true,
        Expr::Call { func, .. } => {
            func.routine.is_some() || !matches!(func.def.name, "+" | "-" | "*")
        }
        Expr::Cast { cast, .. } => cast.to.ty != SqlType::Int8 || cast.checks_domain(),
        _ => !matches!(part, Expr::Const(..) | Expr::Param { .. }),
    };
    if value.any(&mut |part| is_other(part)) {
        return None;
    }
    widened(value.clone())
}
