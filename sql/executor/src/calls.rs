//! Evaluates expressions that call routines, without holding a thread while a routine waits.
//!
//! `Expr::eval` gives the same results, but blocks. This evaluator walks only the nodes above a call, and leaves all
//! others to `Expr::eval`. It keeps those nodes in a list instead of recursing: each level of a recursive function holds
//! on to its own, and the list is small and counted against the memory budget.

use crate::execution::{ExecContext, TriggerCall};
use crate::projection;
use datum::Datum;
use expr::{BoundFunction, BoundRoutine, EvalContext, Expr};
use futures::future::BoxFuture;
use plan::stack::{Deep, check_stack};
use sql_base::Row;
use sql_base::memory::Kept;
use sql_base::sharing::own_bytes;
use sql_error::SqlResult;
use std::sync::Arc;

/// Where an expression is evaluated: in a statement, or in the body of a routine.
pub trait Caller: Send {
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

pub async fn evaluate(
    expr: &Expr,
    row: &[Datum],
    eval: &EvalContext<'_>,
    ctx: &ExecContext,
) -> SqlResult<Datum> {
    if !ctx.calls_routines || !expr.calls_routine() {
        return expr.eval(row, eval);
    }
    evaluate_in(expr, &mut InStatement { row, eval, ctx }).await
}

/// Whether a condition is true.
pub async fn holds(
    expr: &Expr,
    row: &[Datum],
    eval: &EvalContext<'_>,
    ctx: &ExecContext,
) -> SqlResult<bool> {
    Ok(evaluate(expr, row, eval, ctx).await?.as_bool() == Some(true))
}

pub async fn project(
    exprs: &[Expr],
    row: &[Datum],
    eval: &EvalContext<'_>,
    ctx: &ExecContext,
) -> SqlResult<Row> {
    if !ctx.calls_routines || !exprs.iter().any(Expr::calls_routine) {
        return projection::project(exprs, row, eval);
    }
    evaluate_all_in(exprs, &mut InStatement { row, eval, ctx }).await
}

/// The rows of a set-returning function.
pub async fn set(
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

/// The earlier values are counted against the memory budget while the later ones are computed.
pub async fn evaluate_all_in(exprs: &[Expr], caller: &mut dyn Caller) -> SqlResult<Row> {
    let (mut values, kept) = (Vec::with_capacity(exprs.len()), Kept::new());
    for expr in exprs {
        kept.bytes(values.last().map_or(0, own_bytes))?;
        values.push(match expr.calls_routine() {
            true => evaluate_in(expr, caller).await?,
            false => caller.value(expr)?,
        });
    }
    Ok(values)
}

fn evaluate_in<'a>(expr: &'a Expr, caller: &'a mut dyn Caller) -> BoxFuture<'a, SqlResult<Datum>> {
    Box::pin(async move {
        let mut calling = Vec::new();
        find_calls(expr, &mut calling);
        calling.sort_unstable();
        let (mut waiting, mut kept) = (Vec::<Waiting<'_>>::new(), Kept::new());
        let mut step = Step::Evaluate(expr);
        loop {
            step = match step {
                Step::Evaluate(expr) if calling.binary_search(&address(expr)).is_err() => {
                    Step::Value(caller.value(expr)?)
                }
                Step::Evaluate(expr) => {
                    let bytes = waiting.last().map_or(0, |outer| outer.bytes);
                    Waiting::new(expr, bytes).go_on(&mut waiting, caller)?
                }
                Step::Call(routine, args) => {
                    kept.resize(waiting.last().map_or(0, |outer| outer.bytes))?;
                    Step::Value(caller.call(routine, &args).await?.pop().unwrap_or_default())
                }
                Step::Value(value) => {
                    let Some(mut node) = waiting.pop() else { return Ok(value) };
                    match node.accept(value, caller)? {
                        Some(last) => last,
                        None => node.go_on(&mut waiting, caller)?,
                    }
                }
            };
        }
    })
}

/// Runs the body of a routine.
///
/// # Errors
/// Those of the body; 54001 if its callers have filled the stack.
pub async fn run_body<T>(body: impl Future<Output = SqlResult<T>> + Unpin) -> SqlResult<T> {
    check_stack()?;
    Deep::new(body).await
}

/// Adds the addresses of the calls of routines in `expr`, and of the nodes above them. False if there are none.
fn find_calls(expr: &Expr, found: &mut Vec<usize>) -> bool {
    let mut calls = matches!(expr, Expr::Call { func, .. } if func.routine.is_some());
    for operand in expr.children() {
        calls |= find_calls(operand, found);
    }
    if calls {
        found.push(address(expr));
    }
    calls
}

fn address(expr: &Expr) -> usize {
    std::ptr::from_ref(expr).addr()
}

/// How the value is found that the innermost waiting node needs.
enum Step<'e> {
    Evaluate(&'e Expr),
    Call(&'e Arc<BoundRoutine>, Vec<Datum>),
    Value(Datum),
}

/// A node that waits for the value of an operand.
struct Waiting<'e> {
    expr: &'e Expr,
    /// Those that have been neither evaluated nor skipped.
    operands: std::vec::IntoIter<&'e Expr>,
    /// The values so far that it still needs.
    values: Vec<Datum>,
    /// What it takes, together with the nodes that wait for it.
    bytes: usize,
}

impl<'e> Waiting<'e> {
    fn new(expr: &'e Expr, outer_bytes: usize) -> Self {
        let operands = expr.children().into_iter();
        let bytes = outer_bytes + size_of::<Self>() + operands.len() * size_of::<&Expr>();
        Self { expr, operands, values: Vec::new(), bytes }
    }

    /// Waits for its next operand, or ends if it has none left.
    fn go_on(mut self, waiting: &mut Vec<Self>, caller: &mut dyn Caller) -> SqlResult<Step<'e>> {
        let Some(operand) = self.operands.next() else { return self.finish(caller) };
        let is_else = self.operands.len() == 0
            && matches!(self.expr, Expr::Case { .. } | Expr::SimpleCase { .. });
        if !is_else {
            waiting.push(self);
        }
        Ok(Step::Evaluate(operand))
    }

    /// Takes the value of an operand. Returns the node's last step if that value decides it.
    fn accept(&mut self, value: Datum, caller: &mut dyn Caller) -> SqlResult<Option<Step<'e>>> {
        let is_chosen = match self.expr {
            Expr::And(_) | Expr::Or(_) => {
                let decisive = matches!(self.expr, Expr::Or(_));
                if value.is_null() {
                    self.values = vec![Datum::Null];
                }
                return Ok((value.as_bool() == Some(decisive)).then_some(Step::Value(value)));
            }
            Expr::Coalesce { .. } => return Ok((!value.is_null()).then_some(Step::Value(value))),
            Expr::Case { .. } => value,
            Expr::SimpleCase { tests, .. } if let [operand] = self.values.as_slice() => {
                // Left are this branch's result, two operands for each later branch, and ELSE.
                let test = &tests[tests.len() - self.operands.len() / 2];
                caller.value(&on_row(test, &[operand.clone(), value]))?
            }
            _ => {
                self.bytes += own_bytes(&value);
                self.values.push(value);
                return Ok(None);
            }
        };
        let result = self.operands.next();
        Ok(result.filter(|_| is_chosen.as_bool() == Some(true)).map(Step::Evaluate))
    }

    /// After the last operand, if none has decided it.
    fn finish(mut self, caller: &mut dyn Caller) -> SqlResult<Step<'e>> {
        Ok(Step::Value(match self.expr {
            Expr::And(_) => self.values.pop().unwrap_or(Datum::Bool(true)),
            Expr::Or(_) => self.values.pop().unwrap_or(Datum::Bool(false)),
            Expr::Case { .. } | Expr::Coalesce { .. } => Datum::Null,
            Expr::Call { func, .. } if let Some(routine) = &func.routine => {
                match is_called(func, &self.values) {
                    true => return Ok(Step::Call(routine, self.values)),
                    false => Datum::Null,
                }
            }
            expr => {
                let mut values = self.values.into_iter();
                caller.value(&expr.with_operands(&mut |operand| {
                    Expr::Const(values.next().unwrap_or_default(), operand.ty().clone())
                }))?
            }
        }))
    }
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
        expr.eval(self.row, self.eval)
    }

    fn call<'a>(
        &'a mut self,
        routine: &'a Arc<BoundRoutine>,
        args: &'a [Datum],
    ) -> BoxFuture<'a, SqlResult<Vec<Datum>>> {
        Box::pin(async move { self.ctx.host.call_function(routine, args).await })
    }
}
