//! Optional conditions, as in `WHERE $1 IS NULL OR user_id = $1`.
//!
//! No index answers such an OR for all values. So a branch that reads only parameters is decided while planning, and the
//! plan is kept together with that [`Switch`]: it serves only the executions that decide it the same way.

use datum::Datum;
use expr::{EvalContext, Expr};
use plan::conditions::is_switch;

/// A condition on parameters, and what it was when the query was planned.
pub(crate) struct Switch {
    condition: Expr,
    value: bool,
}

impl Switch {
    pub fn holds(&self, eval: &EvalContext<'_>) -> bool {
        value(&self.condition, eval) == Some(self.value)
    }
}

/// Removes the branches of an OR that the parameters decide, and adds them to `switches`.
pub(crate) fn decide(expr: &mut Expr, eval: &EvalContext<'_>, switches: &mut Vec<Switch>) {
    let Expr::Or(branches) = expr else { return };
    let (mut open, mut is_true) = (Vec::new(), false);
    for branch in std::mem::take(branches) {
        match is_switch(&branch).then(|| value(&branch, eval)).flatten() {
            Some(value) => {
                is_true |= value;
                switches.push(Switch { condition: branch, value });
            }
            None => open.push(branch),
        }
    }
    // Branches with effects must still run.
    if is_true && open.iter().any(Expr::is_volatile) {
        open.push(Expr::bool(true));
    } else if is_true {
        open = vec![Expr::bool(true)];
    }
    *expr = match open.len() {
        0 | 1 => open.pop().unwrap_or_else(|| Expr::bool(false)),
        _ => Expr::Or(open),
    };
}

/// `None` if it is NULL or fails.
fn value(condition: &Expr, eval: &EvalContext<'_>) -> Option<bool> {
    condition.eval(&[], eval).ok().as_ref().and_then(Datum::as_bool)
}
