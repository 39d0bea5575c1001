//! LOOP, WHILE, FOR and FOREACH. Each kind of loop is an [`Iteration`], which sets the loop's variables.

use super::{Flow, Frame};
use crate::ast::{IntegerRange, Loop, LoopKind, Sql, Targets, VariableId};
use datum::{ArrayValue, ColumnType, Datum, SqlType};
use executor::nested::Executed;
use sql_base::memory::Kept;
use sql_base::sharing::own_bytes;
use sql_error::{SqlError, SqlResult, sqlstate};
use std::sync::Arc;

enum Iteration<'a> {
    Forever,
    While(&'a Sql),
    Integers(Counter),
    /// The rows are in reverse order.
    Rows(&'a Targets, Executed),
    /// Reads the last of the frame's loop cursors.
    Cursor(&'a Targets),
    Array(&'a Targets, Slices),
}

struct Counter {
    variable: VariableId,
    next: i64,
    last: i64,
    step: i64,
}

/// The elements of an array, or its slices of some dimensions.
struct Slices {
    array: Arc<ArrayValue>,
    dimensions: usize,
    ty: ColumnType,
    next_item: usize,
    _kept: Kept,
}

impl Slices {
    fn next(&mut self) -> Option<Datum> {
        let dims = &self.array.dims[self.array.dims.len() - self.dimensions..];
        let length: usize = dims.iter().map(|dim| dim.length as usize).product();
        let items = self.array.items.get(self.next_item..self.next_item + length)?;
        self.next_item += length;
        if dims.is_empty() {
            return items.first().cloned();
        }
        let element = self.array.element.clone();
        Some(Datum::Array(Arc::new(ArrayValue {
            element,
            dims: dims.to_vec(),
            items: items.to_vec(),
        })))
    }
}

impl<'a> Frame<'a> {
    pub(super) async fn run_loop(&mut self, repeated: &'a Loop) -> SqlResult<Flow> {
        let iteration = match &repeated.kind {
            LoopKind::Forever => Iteration::Forever,
            LoopKind::While(condition) => Iteration::While(condition),
            LoopKind::Integers(range) => self.integers(range).await?,
            LoopKind::Rows { targets, query } => {
                let mut result = self.start_loop(query).await?;
                if result.columns.is_none() {
                    let message = "cannot open a statement that returns no rows as cursor";
                    return Err(SqlError::new(sqlstate::INVALID_CURSOR_DEFINITION, message));
                }
                result.rows.reverse();
                Iteration::Rows(targets, result)
            }
            LoopKind::Array { targets, slice, array } => {
                Iteration::Array(targets, self.slices(targets, *slice, array).await?)
            }
            LoopKind::Cursor { targets, call } => {
                self.open_loop_cursor(call).await?;
                let flow = self.repeat(repeated, Iteration::Cursor(targets)).await;
                let closed = self.close_loop_cursor(call.variable);
                return flow.and_then(|flow| closed.map(|()| flow));
            }
        };
        self.repeat(repeated, iteration).await
    }

    async fn repeat(
        &mut self,
        repeated: &'a Loop,
        mut iteration: Iteration<'a>,
    ) -> SqlResult<Flow> {
        self.kept_expressions.resize_with(self.program.plans.0.len(), || None);
        let (mut has_run, mut flow) = (false, Flow::Next);
        while matches!(flow, Flow::Next) {
            let goes_on = match &mut iteration {
                Iteration::Integers(counter) => self.count(counter),
                iteration => self.advance(iteration, has_run).await?,
            };
            if !goes_on {
                break;
            }
            has_run = true;
            flow = match self.run_statements(&repeated.body).await? {
                Flow::Continue(level) if level == repeated.level => Flow::Next,
                Flow::Exit(level) if level == repeated.level => break,
                other => other,
            };
        }
        if !matches!(iteration, Iteration::Forever | Iteration::While(_)) {
            self.set_found(has_run);
        }
        Ok(flow)
    }

    /// Prepares the next pass; false if there is none. A query without rows sets its targets to NULL.
    async fn advance(&mut self, iteration: &mut Iteration<'a>, has_run: bool) -> SqlResult<bool> {
        let (targets, row, columns) = match iteration {
            Iteration::Forever => return Ok(true),
            Iteration::While(condition) => return self.is_true(condition).await,
            Iteration::Integers(counter) => return Ok(self.count(counter)),
            Iteration::Array(targets, slices) => {
                let Some(value) = slices.next() else { return Ok(false) };
                self.assign_spread(targets, value, &slices.ty).await?;
                return Ok(true);
            }
            Iteration::Rows(targets, result) => {
                if result.rows.is_empty() && result.rest.is_some() {
                    self.publish(None);
                    self.host.continue_loop(result).await?;
                    result.rows.reverse();
                }
                (targets, result.rows.pop(), result.columns.clone())
            }
            Iteration::Cursor(targets) => {
                let result = self.read_loop_cursor().await?;
                (targets, result.rows.pop(), result.columns.clone())
            }
        };
        let has_row = row.is_some();
        if has_row || !has_run {
            self.assign_row(targets, row, columns.as_deref().unwrap_or_default()).await?;
        }
        Ok(has_row)
    }

    fn count(&mut self, Counter { variable, next, last, step }: &mut Counter) -> bool {
        let is_within = if *step > 0 { next <= last } else { next >= last };
        self.values.set_scalar(*variable, *next as i32);
        *next += *step;
        is_within
    }

    async fn integers(&mut self, range: &IntegerRange) -> SqlResult<Iteration<'a>> {
        let next = self.bound(&range.from, "lower bound").await?;
        let last = self.bound(&range.to, "upper bound").await?;
        let step = match &range.step {
            Some(step) => self.bound(step, "BY value").await?,
            None => 1,
        };
        if step <= 0 {
            return Err(SqlError::new(
                sqlstate::INVALID_PARAMETER_VALUE,
                "BY value of FOR loop must be greater than zero",
            ));
        }
        let step = if range.is_reverse { -step } else { step };
        Ok(Iteration::Integers(Counter { variable: range.variable, next, last, step }))
    }

    async fn bound(&mut self, sql: &Sql, what: &str) -> SqlResult<i64> {
        let value = self.evaluate_as(sql, SqlType::Int4).await?.as_i64();
        value.ok_or_else(|| {
            SqlError::new(
                sqlstate::NULL_VALUE_NOT_ALLOWED,
                format!("{what} of FOR loop cannot be null"),
            )
        })
    }

    async fn slices(
        &mut self,
        targets: &Targets,
        dimensions: usize,
        sql: &Sql,
    ) -> SqlResult<Slices> {
        let (value, ty) = self.evaluate(sql).await?;
        if value.is_null() {
            return Err(SqlError::new(
                sqlstate::NULL_VALUE_NOT_ALLOWED,
                "FOREACH expression must not be null",
            ));
        }
        let kept = Kept::new();
        kept.bytes(own_bytes(&value))?;
        let (Datum::Array(array), Some(element)) = (value, ty.element()) else {
            let message = format!("FOREACH expression must yield an array, not type {ty}");
            return Err(SqlError::new(sqlstate::DATATYPE_MISMATCH, message));
        };
        if dimensions > array.dims.len() {
            let most = array.dims.len();
            let message =
                format!("slice dimension ({dimensions}) is out of the valid range 0..{most}");
            return Err(SqlError::new(sqlstate::ARRAY_SUBSCRIPT_ERROR, message));
        }
        let takes_array = matches!(targets, Targets::List(list)
            if list.len() == 1 && self.program.variables[list[0].variable].ty.ty.is_array());
        let mismatch = |message| Err(SqlError::new(sqlstate::DATATYPE_MISMATCH, message));
        let ty = match (dimensions, takes_array) {
            (0, false) => element,
            (0, true) => return mismatch("FOREACH loop variable must not be of an array type"),
            (_, false) => {
                return mismatch("FOREACH ... SLICE loop variable must be of an array type");
            }
            (_, true) => ty,
        };
        Ok(Slices { array, dimensions, ty, next_item: 0, _kept: kept })
    }
}
