//! Constant arithmetic that fails in the WHERE clause of a SELECT statement, as `1 / 0` does.
//!
//! PostgreSQL computes constants while it plans, so such a statement fails even if no row reaches the condition. This
//! module looks only where no other constant can cut the expression off. The session raises the error when the
//! statement is executed, because preparing it succeeds.

use crate::state::Binder;
use expr::{EvalContext, Expr};
use sql_error::SqlError;
use syntax::ast::{Expr as Ast, SetExpr, Stmt};

const ARITHMETIC: [&str; 5] = ["+", "-", "*", "/", "%"];
const COMPARISONS: [&str; 6] = ["=", "<>", "<", "<=", ">", ">="];
/// The search stops here, which bounds its time and its stack.
const DEPTH_MAX: usize = 16;

/// The address of the statement's own WHERE condition, which tells it from those of subqueries and views.
pub(crate) fn own_condition(statement: &Stmt) -> Option<usize> {
    let Stmt::Query(query) = statement else { return None };
    let SetExpr::Select(select) = &query.body else { return None };
    select.filter.as_ref().map(address)
}

fn address(ast: &Ast) -> usize {
    std::ptr::from_ref(ast).addr()
}

/// `condition` is the bound form of the WHERE condition `ast`.
pub(super) fn note_failing_constant(binder: &mut Binder<'_>, ast: &Ast, condition: &Expr) {
    // Terms that call routines have been moved, and one of them may cut the others off.
    if binder.own_condition == Some(address(ast)) && !binder.found.calls_routines {
        binder.found.failure = failure(condition, binder.resolver.ctx, DEPTH_MAX);
        // A plan with parameters in place of the literals would not fail.
        binder.found.depends_on_literals |= binder.found.failure.is_some();
    }
}

fn failure(expr: &Expr, ctx: &EvalContext<'_>, depth_left: usize) -> Option<SqlError> {
    let depth_left = depth_left.checked_sub(1)?;
    match expr {
        Expr::And(terms) | Expr::Or(terms) => {
            let undecided = terms.iter().take_while(|term| compares_column(term)).count();
            failure(terms.get(undecided)?, ctx, depth_left)
        }
        Expr::Not(arg) | Expr::Cast { arg, .. } => failure(arg, ctx, depth_left),
        _ if is_constant_arithmetic(expr, depth_left) => {
            expr.eval(&[], ctx).err().filter(|error| error.sqlstate.starts_with("22"))
        }
        _ => {
            let args = operands(expr, &ARITHMETIC).or_else(|| operands(expr, &COMPARISONS))?;
            args.iter().find_map(|arg| failure(arg, ctx, depth_left))
        }
    }
}

/// The operands, if `expr` applies a built-in operator with one of these names.
fn operands<'e>(expr: &'e Expr, names: &[&str]) -> Option<&'e [Expr]> {
    let Expr::Call { func, args, .. } = expr else { return None };
    (func.routine.is_none() && names.contains(&func.def.name)).then_some(args.as_slice())
}

/// Whether it compares a column with a column or a constant. That neither fails nor decides an AND or an OR beforehand.
fn compares_column(term: &Expr) -> bool {
    let is_column = |arg: &Expr| matches!(arg, Expr::Column { .. });
    operands(term, &COMPARISONS).is_some_and(|args| {
        args.iter().any(is_column)
            && args.iter().all(|arg| is_column(arg) || arg.as_const().is_some())
    })
}

fn is_constant_arithmetic(expr: &Expr, depth_left: usize) -> bool {
    let is_operand = |arg: &Expr| {
        (arg.as_const().is_some() && arg.sql_type().is_integer())
            || (depth_left > 0 && is_constant_arithmetic(arg, depth_left - 1))
    };
    operands(expr, &ARITHMETIC).is_some_and(|args| args.iter().all(is_operand))
}
