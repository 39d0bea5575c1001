//! Functions, procedures, triggers and DO: how a session runs their bodies.
//!
//! ```text
//! loan.rs        a running statement lends its session to the routines that it calls
//! frame.rs       one call: its role, its settings and its snapshot
//! large_objects.rs  `lo_open` and its kin
//! restricted.rs  a call within a security-restricted operation
//! statements.rs  the statements of a body
//! sql_body.rs    bodies in language SQL; those in PL/pgSQL are in `plpgsql`
//! ```

mod frame;
mod large_objects;
mod loan;
mod restricted;
mod sql_body;
mod statements;
mod tracking;

use crate::state::Session;
use crate::state::calls::{Cache, Program, SqlBody, Variant};
use crate::state::transaction::Block;
use catalog::routine::{Language, RoutineDescriptor, RoutineType};
use catalog::{Catalog, Oid};
use datum::{Datum, SqlType};
use executor::built_in_routines;
use executor::calls::{self, run_body};
use executor::execution::{ExecContext, TriggerCall};
use executor::statement::Outcome;
use executor::stream::{ColumnDesc, RowStream};
use expr::BoundRoutine;
use frame::{Body, Origin};
use plan::{Plan, Planned};
use sql_base::Row;
use sql_base::memory::Kept;
use sql_base::sharing::own_bytes;
use sql_error::{SqlError, SqlResult, sqlstate};
use std::sync::Arc;

/// Compiled forms of one routine, for different types or tables.
const VARIANTS_MAX: usize = 256;

impl Session {
    async fn call(
        &mut self,
        catalog: &Catalog,
        bound: &Arc<BoundRoutine>,
        args: &[Datum],
        origin: Origin<'_>,
    ) -> SqlResult<Vec<Datum>> {
        if bound.oid < catalog::FIRST_NORMAL_OID {
            if let Some(function) = executor::large_objects::Function::named(&bound.name)
                && let Origin::Statement(facts) | Origin::Expression(facts) = origin
            {
                let calling = large_objects::call(self, (function, &bound.name), args, facts);
                return Ok(vec![Box::pin(calling).await?]);
            }
            let routine = built_in_routines::descriptor(bound, self.database.oid);
            let mut body = Body::enter(self, Some(&routine), origin)?;
            return run_body(Box::pin(built_in_routines::call(bound, args, &mut body))).await;
        }
        let routine = find(catalog, bound.oid)?;
        self.txn.note_definition(routine.oid);
        let arguments = Kept::new();
        arguments.bytes(args.iter().map(own_bytes).sum())?;
        let mut body = Body::enter(self, Some(routine), origin)?;
        body.frame().collation = bound.collation;
        let tracking = body.start_tracking(routine);
        let values = match body.program(routine, Variant::Call(bound.clone()))? {
            Program::Sql(program) => run_body(Box::pin(program.call(args, &mut body))).await,
            Program::Plpgsql(program) => {
                run_body(Box::pin(plpgsql::call(&program, args, &mut body))).await
            }
        }?;
        body.count_call(tracking);
        Ok(values)
    }

    async fn fire(
        &mut self,
        catalog: &Catalog,
        call: TriggerCall,
        origin: Origin<'_>,
    ) -> SqlResult<Option<Row>> {
        let routine = find(catalog, call.function)?;
        self.txn.note_definition(routine.oid);
        let mut body = Body::enter(self, Some(routine), origin)?;
        body.become_trigger(&call)?;
        match body.program(routine, Variant::Trigger(call.relation, call.name.clone()))? {
            Program::Plpgsql(program) => {
                let tracking = body.start_tracking(routine);
                let row = run_body(Box::pin(plpgsql::fire(&program, call, &mut body))).await?;
                body.count_call(tracking);
                if row.is_some() {
                    body.check_trigger_row()?;
                }
                Ok(row)
            }
            Program::Sql(_) => Err(SqlError::new(
                sqlstate::INVALID_FUNCTION_DEFINITION,
                "SQL functions cannot return type trigger",
            )),
        }
    }
}

/// Whether a CALL or DO that begins now may commit and roll back.
fn may_end_transaction(session: &Session) -> bool {
    match (session.routines.frames.last(), session.txn.block) {
        (Some(caller), _) => caller.may_end_transaction && session.txn.savepoints.is_empty(),
        (None, Block::None) => true,
        // In the extended protocol, the block may only mean that Sync has not arrived yet.
        (None, Block::Implicit) => !session.tells_columns,
        (None, Block::Explicit) => false,
    }
}

/// Runs CALL or DO. The body watches the statement's limits itself, since a COMMIT in it must not be dropped.
pub(crate) async fn run_procedural(
    session: &mut Session,
    planned: &Planned,
    columns: Option<Arc<[ColumnDesc]>>,
    ctx: &ExecContext,
) -> SqlResult<Outcome> {
    let origin = Origin::Command {
        deadline: ctx.deadline.get(),
        may_end_transaction: may_end_transaction(session),
    };
    let outputs = match &planned.plan {
        Plan::Call(call) => {
            let args = session.lending(calls::project(&call.args, &[], &ctx.eval(), ctx)).await?;
            session.call(&ctx.catalog, &call.routine, &args, origin).await?.pop()
        }
        Plan::Do(block) => {
            run_body(Box::pin(plpgsql::run_block(block, &mut Body::enter(session, None, origin)?)))
                .await?;
            None
        }
        _ => return Err(SqlError::internal("the statement is neither CALL nor DO")),
    };
    let tag = planned.tag.0.to_owned();
    match (columns, outputs) {
        (None, _) => Ok(Outcome::Complete { tag }),
        (Some(columns), Some(Datum::Record(row))) => Ok(Outcome::Rows {
            columns,
            rows: RowStream::ready_tagged(vec![row.fields.clone()], tag),
        }),
        (Some(_), _) => Err(SqlError::new(
            sqlstate::FUNCTION_EXECUTED_NO_RETURN_STATEMENT,
            "procedure returned null record",
        )),
    }
}

/// `variables` are TG_EVENT and TG_TAG.
pub(crate) async fn fire_event_trigger(
    session: &mut Session,
    function: Oid,
    variables: [&str; 2],
) -> SqlResult<()> {
    let catalog = session.catalog().await?;
    let routine = find(&catalog, function)?;
    session.txn.note_definition(function);
    let origin =
        Origin::Command { deadline: session.limits().statement, may_end_transaction: false };
    let mut body = Body::enter(session, Some(routine), origin)?;
    let Program::Plpgsql(program) = body.program(routine, Variant::Trigger(0, Arc::default()))?
    else {
        return Err(SqlError::internal("an event trigger has a function in language SQL"));
    };
    run_body(Box::pin(plpgsql::call(&program, &variables.map(Datum::text), &mut body)))
        .await
        .map(drop)
}

/// Checks the body of a routine that the transaction has just defined, unless `check_function_bodies` is off.
pub(crate) async fn validate_routine(session: &mut Session, oid: Oid) -> SqlResult<()> {
    let catalog = session.catalog().await?;
    let routine = find(&catalog, oid)?;
    if routine.aggregate().is_some()
        || session.core.settings.lock().show("check_function_bodies")? == "off"
    {
        return Ok(());
    }
    let origin =
        Origin::Command { deadline: session.limits().statement, may_end_transaction: false };
    let mut body = Body::enter(session, Some(routine), origin)?;
    if routine.language == Language::Plpgsql {
        return plpgsql::validate(routine, &mut body);
    }
    let program = SqlBody::parse(routine, Arc::new(declared(routine)?))?;
    // The types of a polymorphic function are known only in a call.
    if routine.parameters.iter().any(|own| own.ty.is_polymorphic()) {
        return Ok(());
    }
    Box::pin(program.validate(&mut body)).await
}

impl Body<'_> {
    fn cache(&mut self) -> &mut Cache {
        let cache = &mut self.session.routines.cache;
        if cache.catalog.as_ptr() != Arc::as_ptr(&self.facts.scope.catalog) {
            *cache =
                Cache { catalog: Arc::downgrade(&self.facts.scope.catalog), ..Cache::default() };
        }
        cache
    }

    fn program(
        &mut self,
        routine: &Arc<RoutineDescriptor>,
        variant: Variant,
    ) -> SqlResult<Program> {
        let key = (routine.oid, self.session.effective.identity.actor.role);
        let mut known = self.cache().programs.get(&key).into_iter().flatten();
        if let Some((_, program)) = known.find(|(own, _)| *own == variant) {
            return Ok(program.clone());
        }
        let (bound, relation) = match &variant {
            Variant::Call(bound) => (bound.clone(), None),
            Variant::Trigger(relation, _) => (Arc::new(declared(routine)?), Some(*relation)),
        };
        let program = match routine.language {
            Language::Plpgsql => {
                Program::Plpgsql(Arc::new(plpgsql::compile(routine, &bound, relation, self)?))
            }
            Language::Sql | Language::Internal => {
                Program::Sql(Arc::new(SqlBody::parse(routine, bound)?))
            }
        };
        // The calling statement may have been planned before the routine was replaced.
        if self.facts.scope.catalog.routine(routine.oid) == Some(routine) {
            let variants = self.cache().programs.entry(key).or_default();
            variants.truncate(VARIANTS_MAX - 1);
            variants.push((variant, program.clone()));
        }
        Ok(program)
    }
}

fn find(catalog: &Catalog, oid: Oid) -> SqlResult<&Arc<RoutineDescriptor>> {
    catalog.routine(oid).ok_or_else(|| {
        SqlError::new(
            sqlstate::UNDEFINED_FUNCTION,
            format!("function with OID {oid} does not exist"),
        )
    })
}

/// A routine with `record` for its pseudo-types.
fn declared(routine: &RoutineDescriptor) -> SqlResult<BoundRoutine> {
    let concrete = |ty: &RoutineType| Ok(ty.concrete().cloned().unwrap_or(SqlType::Record.into()));
    binder::bound_routine(routine, concrete)
}
