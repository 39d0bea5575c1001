//! The interpreter: one [`Frame`] for each call, which walks the syntax tree.
//!
//! ```text
//! blocks.rs      declarations and exception handlers      loops.rs    all loops
//! plans.rs       cached plans; expressions                queries.rs  SQL statements, INTO, EXECUTE, CALL
//! variables.rs   conversion and assignment                parts.rs    assignment to fields and elements
//! results.rs     RETURN, RETURN NEXT, RETURN QUERY        cursors.rs  OPEN, FETCH, CLOSE
//! messages.rs    RAISE, ASSERT, GET DIAGNOSTICS           context.rs  CONTEXT lines
//! values.rs      the memory of variables                  altered.rs  rows whose type is altered
//! ```

mod altered;
mod blocks;
mod context;
mod cursors;
mod loops;
mod messages;
mod parts;
mod plans;
mod queries;
mod results;
mod values;
mod variables;

use crate::ast::{Action, Branches, Loop, Scope, Statement, VariableId};
use crate::checks::ExtraCheck;
use crate::program::Program;
use catalog::Catalog;
use context::{Location, StackEntry};
use datum::{ColumnType, Datum};
use executor::nested::{Nested, SimpleExpression};
use futures::future::BoxFuture;
use plan::stack::Deep;
use sql_base::memory::Kept;
use sql_error::{SqlError, SqlResult, sqlstate};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use values::Values;

/// A value and its type.
type Typed = (Datum, ColumnType);

pub(super) struct Frame<'a> {
    program: &'a Program,
    host: &'a mut dyn Nested,
    /// The catalog that has given the variables their types.
    declared_in: Arc<Catalog>,
    /// Whether a variable has held rows with other fields than it was declared with.
    has_altered_rows: bool,
    values: Values,
    /// Types that the declaration does not show: of a CASE operand, of a NULL in a `record`, and of
    /// rows with other fields than the declared ones.
    assigned_types: BTreeMap<VariableId, ColumnType>,
    /// Of the `record` variables that hold a row of a query, if some column of it has a collation.
    field_collations: BTreeMap<VariableId, Vec<Option<u32>>>,
    /// By `Sql::id`, from the first loop on. Only those whose variables keep their types.
    kept_expressions: Vec<Option<SimpleExpression>>,
    row_count: u64,
    /// The rows of a set-returning function so far.
    results: Vec<Datum>,
    results_memory: Kept,
    /// The error whose handler is running.
    caught: Option<SqlError>,
    loop_cursors: Vec<cursors::LoopCursor>,
    /// The bound cursors that this call has opened since their declarations, and not closed.
    open_bound_cursors: BTreeSet<VariableId>,
    /// Read from the settings at the first SELECT INTO.
    too_many_rows: Option<ExtraCheck>,
    /// `None` while an error is on its way out that already has this frame's CONTEXT line.
    location: Option<Location>,
    stack_entry: Arc<StackEntry>,
}

/// Where control goes after a statement.
enum Flow {
    Next,
    Exit(Scope),
    Continue(Scope),
    Return(Option<Typed>),
}

enum Outcome<'a> {
    Flow(Flow),
    /// The statements that IF or CASE has chosen.
    Branch(&'a [Statement]),
}

enum Tried<'a> {
    Done(Outcome<'a>),
    /// It needs a future. So many conditions of an IF have been found not to hold.
    Pending {
        tested: usize,
    },
}

impl<'a> Frame<'a> {
    pub fn new(
        program: &'a Program,
        mut values: Vec<Datum>,
        host: &'a mut dyn Nested,
    ) -> SqlResult<Self> {
        values[program.found] = Datum::Bool(false);
        let values = Values::new(values)?;
        let stack_entry = Arc::new(StackEntry::new(program.signature.title.clone()));
        host.call_stack().push(stack_entry.clone());
        let mut frame = Self {
            program,
            declared_in: host.catalog().clone(),
            has_altered_rows: false,
            host,
            values,
            assigned_types: BTreeMap::new(),
            field_collations: BTreeMap::new(),
            kept_expressions: Vec::new(),
            row_count: 0,
            results: Vec::new(),
            results_memory: Kept::new(),
            caught: None,
            loop_cursors: Vec::new(),
            open_bound_cursors: BTreeSet::new(),
            too_many_rows: None,
            location: None,
            stack_entry,
        };
        for input in &program.signature.inputs {
            frame.note_definition(*input);
        }
        Ok(frame)
    }

    /// Returns one value for each row of the result.
    pub async fn run(mut self) -> SqlResult<Vec<Datum>> {
        let result = match self.block(&self.program.body).await {
            Ok(Flow::Return(value)) => self.finish(value).await,
            Ok(Flow::Next | Flow::Exit(_) | Flow::Continue(_)) => self.finish(None).await,
            Err(error) => Err(error),
        };
        result.map_err(|error| self.locate(error))
    }

    /// With [`boxed_loop`](Self::boxed_loop), the only place where the interpreter recurses.
    fn statements(&mut self, statements: &'a [Statement]) -> impl Future<Output = SqlResult<Flow>> {
        Deep::new(self.boxed_statements(statements))
    }

    fn boxed_statements(&mut self, statements: &'a [Statement]) -> BoxFuture<'_, SqlResult<Flow>> {
        Box::pin(self.run_statements(statements))
    }

    fn boxed_loop(&mut self, repeated: &'a Loop) -> BoxFuture<'_, SqlResult<Flow>> {
        Box::pin(self.run_loop(repeated))
    }

    /// Every loop checks for cancellation here. A branch is entered without recursion, which would allocate a future.
    async fn run_statements(&mut self, mut statements: &'a [Statement]) -> SqlResult<Flow> {
        self.host.eval().charge(expr::work::STEP * (1 + statements.len()))?;
        let (outer, mut flow) = (self.location, Flow::Next);
        let mut after_branches = Vec::new();
        while matches!(flow, Flow::Next) {
            let Some((statement, rest)) = statements.split_first() else {
                let Some(rest) = after_branches.pop() else { break };
                statements = rest;
                continue;
            };
            statements = rest;
            self.enter(statement.line, statement.action.activity());
            let outcome = match self.try_statement(&statement.action)? {
                Tried::Done(outcome) => outcome,
                Tried::Pending { tested } => self.statement(&statement.action, tested).await?,
            };
            match outcome {
                Outcome::Flow(next) => flow = next,
                Outcome::Branch(body) => {
                    after_branches.extend((!rest.is_empty()).then_some(rest));
                    statements = body;
                }
            }
        }
        self.location = outer;
        Ok(flow)
    }

    /// Runs IF and assignments without a future, as far as a loop has kept their expressions.
    #[inline]
    fn try_statement(&mut self, action: &'a Action) -> SqlResult<Tried<'a>> {
        let (next, pending) = (Outcome::Flow(Flow::Next), Tried::Pending { tested: 0 });
        Ok(match action {
            Action::If(branches) => {
                for (tested, (condition, body)) in branches.conditional.iter().enumerate() {
                    match self.is_kept_true(condition).transpose()? {
                        Some(true) => return Ok(Tried::Done(Outcome::Branch(body))),
                        Some(false) => {}
                        None => return Ok(Tried::Pending { tested }),
                    }
                }
                Tried::Done(branches.otherwise.as_deref().map_or(next, Outcome::Branch))
            }
            Action::Assign { variable, path, value } if path.is_empty() => self
                .assign_kept(*variable, value)
                .transpose()?
                .map_or(pending, |()| Tried::Done(next)),
            _ => pending,
        })
    }

    /// The futures of slow or rare statements are boxed, which keeps that of a loop's body small.
    async fn statement(&mut self, action: &'a Action, tested: usize) -> SqlResult<Outcome<'a>> {
        match action {
            Action::Block(block) => return Box::pin(self.block(block)).await.map(Outcome::Flow),
            Action::Loop(repeated) => {
                return Deep::new(self.boxed_loop(repeated)).await.map(Outcome::Flow);
            }
            Action::If(branches) => {
                if let Some(body) = self.choose(branches, tested).await? {
                    return Ok(Outcome::Branch(body));
                }
            }
            Action::Case { operand, branches } => {
                if let Some((variable, operand)) = operand {
                    let (value, ty) = self.evaluate(operand).await?;
                    self.values.set(*variable, value)?;
                    self.assigned_types.insert(*variable, ty);
                }
                return self
                    .choose(branches, 0)
                    .await?
                    .map(Outcome::Branch)
                    .ok_or_else(case_not_found);
            }
            Action::Exit { level, is_continue, when } => {
                if let Some(condition) = when
                    && !self.is_true(condition).await?
                {
                    return Ok(Outcome::Flow(Flow::Next));
                }
                let flow = if *is_continue { Flow::Continue(*level) } else { Flow::Exit(*level) };
                return Ok(Outcome::Flow(flow));
            }
            Action::Return(value) => {
                return Ok(Outcome::Flow(Flow::Return(self.returned(value.as_ref()).await?)));
            }
            Action::Assign { variable, path, value } if path.is_empty() => {
                if self.program.variables[*variable].ty.ty == datum::SqlType::Record {
                    Box::pin(self.assign_record(*variable, value)).await?;
                } else if !self.append_in_place(*variable, value)? {
                    let (value, ty) = self.evaluate(value).await?;
                    self.assign(*variable, value, &ty).await?;
                }
            }
            Action::Assign { variable, path, value } => {
                let value = self.evaluate(value).await?;
                Box::pin(self.assign_part(*variable, path, value)).await?;
            }
            Action::ReturnNext(value) => self.return_next(value.as_ref()).await?,
            Action::ReturnQuery(query) => Box::pin(self.return_query(query)).await?,
            Action::Raise(raise) => Box::pin(self.raise(raise)).await?,
            Action::Reraise => return Err(self.reraise()),
            Action::Assert { condition, message } => {
                self.assert(condition, message.as_ref()).await?
            }
            Action::Sql { sql, into } => Box::pin(self.sql_statement(sql, into.as_ref())).await?,
            Action::Perform(sql) => {
                let count = self.query(sql, usize::MAX).await?.count;
                self.set_count(count);
            }
            Action::Call(sql) | Action::Do(sql) => Box::pin(self.call(sql)).await?,
            Action::Execute { command, into } => {
                Box::pin(self.execute(command, into.as_ref())).await?
            }
            Action::Diagnostics { is_stacked, items } => {
                Box::pin(self.diagnostics(*is_stacked, items)).await?
            }
            Action::Open { cursor, query, scroll } => {
                Box::pin(self.open(*cursor, query, *scroll)).await?
            }
            Action::OpenBound(call) => Box::pin(self.open_bound(call)).await?,
            Action::Fetch { cursor, direction, into } => {
                Box::pin(self.fetch(*cursor, direction, into.as_ref())).await?
            }
            Action::Close(cursor) => self.close(*cursor)?,
            Action::EndTransaction { is_commit, chain } => {
                self.hold_loop_cursors(true).await?;
                self.host.end_transaction(*is_commit, *chain).await?;
            }
        }
        Ok(Outcome::Flow(Flow::Next))
    }

    /// The first `tested` conditions are known not to hold.
    async fn choose(
        &mut self,
        branches: &'a Branches,
        tested: usize,
    ) -> SqlResult<Option<&'a [Statement]>> {
        for (condition, body) in &branches.conditional[tested..] {
            if self.is_true(condition).await? {
                return Ok(Some(body));
            }
        }
        Ok(branches.otherwise.as_deref())
    }

    fn set_found(&mut self, found: bool) {
        self.values.set_scalar(self.program.found, found);
    }

    /// Sets ROW_COUNT and FOUND.
    fn set_count(&mut self, count: u64) {
        self.row_count = count;
        self.set_found(count > 0);
    }
}

impl Drop for Frame<'_> {
    fn drop(&mut self) {
        self.host.call_stack().pop();
    }
}

fn case_not_found() -> SqlError {
    SqlError::new(sqlstate::CASE_NOT_FOUND, "case not found")
        .with_hint("CASE statement is missing ELSE part.")
}
