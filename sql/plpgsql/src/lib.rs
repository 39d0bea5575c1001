//! PL/pgSQL: parses the body of a routine and interprets it.
//!
//! ```text
//! body ── parse/ ──▶ Program ── run/ ──▶ executor::nested::Nested ──▶ the session's statements
//!
//! run/           the interpreter
//! parse/         the parser
//! program.rs     a parsed body and its plans
//! trigger.rs     NEW, OLD and TG_*
//! signature.rs   parameters and result
//! names.rs       scopes and labels
//! ast.rs         the syntax tree
//! conditions.rs  names of errors
//! checks.rs      the plpgsql.* settings
//! ```
//!
//! The parser resolves the types of variables and checks the syntax of embedded SQL. Each piece of SQL is planned when
//! it first runs, with the variables as its parameters, and the program keeps that plan. In `IF n > 0 THEN`, the
//! condition is the statement `SELECT n > 0`, which the session evaluates without an executor.
//!
//! Nothing here reads or writes data except through [`Nested`], and nothing here blocks a thread.

mod ast;
mod checks;
mod conditions;
mod names;
mod parse;
mod program;
mod run;
mod signature;
mod trigger;

pub use program::Program;

use catalog::Oid;
use catalog::routine::RoutineDescriptor;
use datum::Datum;
use executor::execution::TriggerCall;
use executor::nested::Nested;
use run::Frame;
use signature::{Kind, Signature};
use sql_base::Row;
use sql_error::{SqlError, SqlResult, sqlstate};
use std::sync::Arc;

/// `trigger_relation` is zero for an event trigger, which is then run by [`call`] with its event and its tag.
pub fn compile(
    routine: &RoutineDescriptor,
    bound: &expr::BoundRoutine,
    trigger_relation: Option<Oid>,
    host: &mut dyn Nested,
) -> SqlResult<Program> {
    if (routine.returns_trigger() || routine.returns_event_trigger()) && trigger_relation.is_none()
    {
        return Err(SqlError::new(
            sqlstate::FEATURE_NOT_SUPPORTED,
            "trigger functions can only be called as triggers",
        ));
    }
    let signature = Signature::called(routine, bound, trigger_relation, host);
    parse::parse(&routine.body, signature, false, host)
}

/// Checks what CREATE FUNCTION can know: the syntax, the types of variables, labels and condition names.
pub fn validate(routine: &RoutineDescriptor, host: &mut dyn Nested) -> SqlResult<()> {
    if routine.returns_trigger() && !routine.parameters.is_empty() {
        return Err(SqlError::new(
            sqlstate::INVALID_FUNCTION_DEFINITION,
            "trigger functions cannot have declared arguments",
        )
        .with_hint("Read the trigger's arguments from TG_NARGS and TG_ARGV."));
    }
    parse::parse(&routine.body, Signature::declared(routine, host), true, host).map(drop)
}

/// Runs a function or procedure on its input arguments. Returns one value for each row of the result.
pub async fn call(
    program: &Program,
    args: &[Datum],
    host: &mut dyn Nested,
) -> SqlResult<Vec<Datum>> {
    let mut values = vec![Datum::Null; program.variables.len()];
    for (input, arg) in program.signature.inputs.iter().zip(args) {
        values[*input] = arg.clone();
    }
    Frame::new(program, values, host)?.run().await
}

/// Runs a trigger function. `None` if it returns NULL.
pub async fn fire(
    program: &Program,
    mut call: TriggerCall,
    host: &mut dyn Nested,
) -> SqlResult<Option<Row>> {
    debug_assert!(program.signature.kind == Kind::Trigger);
    let mut values = vec![Datum::Null; program.variables.len()];
    for (variable, initializer) in &program.trigger_variables {
        values[*variable] = initializer(&mut call, &program.signature.returns, host.catalog());
    }
    Ok(match Frame::new(program, values, host)?.run().await?.pop() {
        Some(Datum::Record(row)) if call.is_for_row => Some(Arc::unwrap_or_clone(row).fields),
        _ => None,
    })
}

/// Runs the body of DO.
pub async fn run_block(body: &str, host: &mut dyn Nested) -> SqlResult<()> {
    let program = parse::parse(body, Signature::inline_block(), false, host)?;
    call(&program, &[], host).await.map(drop)
}
