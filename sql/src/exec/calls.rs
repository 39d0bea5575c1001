//! Evaluates expressions that call routines, without holding a thread while a routine waits.
//!
//! `Expr::eval` gives the same results, but blocks. This evaluator walks only the nodes above a call, and leaves all
//! others to `Expr::eval`.

use super::context::ExecContext;
use super::nested::TriggerCall;
use super::oltp;
use super::outcome::Row;
use crate::error::SqlResult;
use datum::Datum;
use expr::{BoundFunction, BoundRoutine, EvalContext, Expr};
use futures::future::BoxFuture;
use std::future::poll_fn;
use std::sync::Arc;

/// Calls may nest deeply: each gets at least this much stack.
const STACK_BYTES_MIN: usize = 1 << 20;

/// Where an expression is evaluated: in a statement, or in the body of a routine.
pub(crate) trait Caller: Send {
    /// The value of an expression that has no call of a routine among its nodes.
    fn value(&mut self, expr: &Expr) -> SqlResult<Datum>;

    fn call<'a>(
        &'a mut self,
        routine: &'a Arc<BoundRoutine>,
        args: &'a [Datum],
    ) -> BoxFuture<'a, SqlResult<Vec<Datum>>>;
}

impl ExecContext {
    pub async fn evaluate(&self, expr: &Expr, row: &[Datum]) -> SqlResult<Datum> {
        evaluate(expr, row, &self.eval(), self).await
    }

    /// Returns the row that the trigger's function has returned.
    pub async fn call_trigger(&self, call: TriggerCall) -> SqlResult<Option<Row>> {
        self.host.call_trigger(call).await
    }

    /// How many writing statements the session's routines have run.
    pub fn nested_writes(&self) -> u64 {
        self.host.nested_writes()
    }
}

pub(crate) async fn evaluate(
    expr: &Expr,
    row: &[Datum],
    eval: &EvalContext<'_>,
    ctx: &ExecContext,
) -> SqlResult<Datum> {
    if !ctx.calls_routines || !expr.calls_routine() {
        return Ok(expr.eval(row, eval)?);
    }
    evaluate_in(expr, &mut InStatement { row, eval, ctx }).await
}

/// Whether a condition is true.
pub(crate) async fn holds(
    expr: &Expr,
    row: &[Datum],
    eval: &EvalContext<'_>,
    ctx: &ExecContext,
) -> SqlResult<bool> {
    Ok(evaluate(expr, row, eval, ctx).await?.as_bool() == Some(true))
}

pub(crate) async fn project(
    exprs: &[Expr],
    row: &[Datum],
    eval: &EvalContext<'_>,
    ctx: &ExecContext,
) -> SqlResult<Row> {
    if !ctx.calls_routines || !exprs.iter().any(Expr::calls_routine) {
        return oltp::project(exprs, row, eval);
    }
    let (mut values, kept) = (Vec::with_capacity(exprs.len()), super::relational::Kept::new());
    for expr in exprs {
        let value = evaluate(expr, row, eval, ctx).await?;
        kept.bytes(value.size_bytes())?;
        values.push(value);
    }
    Ok(values)
}

/// The rows of a set-returning function.
pub(crate) async fn set(
    function: &BoundFunction,
    args: &[Datum],
    eval: &EvalContext<'_>,
    ctx: &ExecContext,
) -> SqlResult<Vec<Row>> {
    match &function.routine {
        Some(routine) if is_called(function, args) => {
            Ok(routine.rows(ctx.host.call_function(routine, args).await?))
        }
        _ => Ok(function.call_set(args, eval)?),
    }
}

pub(crate) fn evaluate_in<'a>(
    expr: &'a Expr,
    caller: &'a mut dyn Caller,
) -> BoxFuture<'a, SqlResult<Datum>> {
    Box::pin(with_stack(async move {
        match expr {
            _ if !expr.calls_routine() => caller.value(expr),
            Expr::Call { func, args, .. } if let Some(routine) = &func.routine => {
                let mut values = Vec::with_capacity(args.len());
                for arg in args {
                    values.push(evaluate_in(arg, caller).await?);
                }
                match is_called(func, &values) {
                    true => Ok(caller.call(routine, &values).await?.pop().unwrap_or_default()),
                    false => Ok(Datum::Null),
                }
            }
            Expr::And(terms) => first_that_is(false, terms, caller).await,
            Expr::Or(terms) => first_that_is(true, terms, caller).await,
            Expr::Case { branches, otherwise, .. } => {
                for (when, then) in branches {
                    if evaluate_in(when, caller).await?.as_bool() == Some(true) {
                        return evaluate_in(then, caller).await;
                    }
                }
                match otherwise {
                    Some(otherwise) => evaluate_in(otherwise, caller).await,
                    None => Ok(Datum::Null),
                }
            }
            Expr::SimpleCase { operand, tests, branches, otherwise, .. } => {
                let mut pair = [evaluate_in(operand, caller).await?, Datum::Null];
                for (test, (when, then)) in tests.iter().zip(branches) {
                    pair[1] = evaluate_in(when, caller).await?;
                    if caller.value(&on_row(test, &pair))?.as_bool() == Some(true) {
                        return evaluate_in(then, caller).await;
                    }
                }
                evaluate_in(otherwise, caller).await
            }
            Expr::Coalesce { args, .. } => {
                for arg in args {
                    let value = evaluate_in(arg, caller).await?;
                    if !value.is_null() {
                        return Ok(value);
                    }
                }
                Ok(Datum::Null)
            }
            _ => {
                let mut node = expr.clone();
                for operand in node.children_mut() {
                    *operand =
                        Expr::Const(evaluate_in(operand, caller).await?, operand.ty().clone());
                }
                caller.value(&node)
            }
        }
    }))
}

/// Polls `future` on a stack that grows as needed.
pub(crate) async fn with_stack<F: Future>(future: F) -> F::Output {
    let mut future = std::pin::pin!(future);
    poll_fn(|task| {
        stacker::maybe_grow(STACK_BYTES_MIN, 16 * STACK_BYTES_MIN, || future.as_mut().poll(task))
    })
    .await
}

/// AND, which one false term decides, or OR, which one true term decides.
async fn first_that_is(
    decisive: bool,
    terms: &[Expr],
    caller: &mut dyn Caller,
) -> SqlResult<Datum> {
    let mut result = Datum::Bool(!decisive);
    for term in terms {
        match evaluate_in(term, caller).await?.as_bool() {
            Some(value) if value == decisive => return Ok(Datum::Bool(decisive)),
            Some(_) => {}
            None => result = Datum::Null,
        }
    }
    Ok(result)
}

/// `expr` with the values of `row` in place of its columns.
fn on_row(expr: &Expr, row: &[Datum]) -> Expr {
    let mut expr = expr.clone();
    expr.transform(&mut |part| {
        if let Expr::Column { index, ty } = part {
            *part = Expr::Const(row[*index].clone(), ty.clone());
        }
    });
    expr
}

fn is_called(function: &BoundFunction, args: &[Datum]) -> bool {
    !function.def.strict || !args.iter().any(Datum::is_null)
}

struct InStatement<'a> {
    row: &'a [Datum],
    eval: &'a EvalContext<'a>,
    ctx: &'a ExecContext,
}

impl Caller for InStatement<'_> {
    fn value(&mut self, expr: &Expr) -> SqlResult<Datum> {
        Ok(expr.eval(self.row, self.eval)?)
    }

    fn call<'a>(
        &'a mut self,
        routine: &'a Arc<BoundRoutine>,
        args: &'a [Datum],
    ) -> BoxFuture<'a, SqlResult<Vec<Datum>>> {
        Box::pin(async move { self.ctx.host.call_function(routine, args).await })
    }
}
