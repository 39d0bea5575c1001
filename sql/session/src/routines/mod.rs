//! Functions, procedures, triggers and DO: how a session runs their bodies.
//!
//! ```text
//! loan.rs        a running statement lends its session to the routines that it calls
//! frame.rs       one call: its role, its settings and its snapshot
//! restricted.rs  a call within a security-restricted operation
//! lending.rs     other roles' definitions within the statements of background work
//! statements.rs  the statements of a body
//! sql_body.rs    bodies in language SQL; those in PL/pgSQL are in `plpgsql`
//! ```

mod frame;
mod lending;
mod loan;
mod restricted;
mod sql_body;
mod statements;

use super::Session;
use super::transaction::Block;
use catalog::routine::{Language, RoutineDescriptor, RoutineType};
use catalog::{BoundSql, Catalog, Oid, TableDescriptor};
use core_domain::Guarantee;
use core_domain::hash::HashMap;
use datum::{ColumnType, Datum, SqlType};
use executor::built_in_routines;
use executor::calls::{self, run_body};
use executor::execution::{ExecContext, TriggerCall};
use executor::statement::Outcome;
use executor::stream::{ColumnDesc, RowStream};
use expr::{BoundRoutine, Expr};
use frame::{Body, Frame, Origin};
use plan::{Plan, Planned};
use sql_base::memory::Kept;
use sql_base::sharing::own_bytes;
use sql_base::{Row, SqlError, SqlResult};
use sql_body::SqlBody;
use std::fmt::Display;
use std::sync::Arc;
use syntax::locks::TableLockMode;
use syntax::schema::ForeignKeyAction;

/// Compiled forms of one routine, for different types or tables.
const VARIANTS_MAX: usize = 256;

/// A session's state for routines.
#[derive(Default)]
pub(super) struct Routines {
    /// The running calls, outermost first.
    frames: Vec<Frame>,
    call_stack: Vec<Arc<dyn Display + Send + Sync>>,
    cache: Cache,
    unnamed_cursors: u64,
    /// When the client's statement began, in microseconds since 1970.
    pub statement_timestamp: i64,
    /// What its nested statements were served with.
    pub served: Option<Guarantee>,
    /// A procedure has ended a transaction, so the client's statement must not run again.
    pub has_ended_transaction: bool,
}

/// What has been compiled for one catalog.
#[derive(Default)]
struct Cache {
    catalog: std::sync::Weak<Catalog>,
    /// By routine and role: the types of variables are looked up with the rights of one role, which another may not trust.
    programs: HashMap<(Oid, Oid), Vec<(Variant, Program)>>,
    conversions: HashMap<(ColumnType, ColumnType), Arc<(Expr, bool)>>,
}

#[derive(PartialEq)]
enum Variant {
    Call(Arc<BoundRoutine>),
    /// The relation and the name of the trigger.
    Trigger(Oid, Arc<str>),
}

#[derive(Clone)]
enum Program {
    Sql(Arc<SqlBody>),
    Plpgsql(Arc<plpgsql::Program>),
}

impl Session {
    /// Whether the running statement is one of a routine.
    pub(super) fn is_nested(&self) -> bool {
        !self.routines.frames.is_empty()
    }

    /// Whether a CALL or DO that begins now may commit and roll back.
    pub(super) fn may_end_transaction(&self) -> bool {
        match (self.routines.frames.last(), self.txn.block) {
            (Some(caller), _) => caller.may_end_transaction && self.txn.savepoints.is_empty(),
            (None, Block::None) => true,
            // In the extended protocol, the block may only mean that Sync has not arrived yet.
            (None, Block::Implicit) => !self.tells_columns,
            (None, Block::Explicit) => false,
        }
    }

    /// Runs CALL or DO. The body watches the statement's limits itself, since a COMMIT in it must not be dropped.
    pub(super) async fn run_procedural(
        &mut self,
        planned: &Planned,
        columns: Option<Arc<[ColumnDesc]>>,
        ctx: &ExecContext,
    ) -> SqlResult<Outcome> {
        let origin = Origin::Command {
            deadline: ctx.deadline.get(),
            may_end_transaction: self.may_end_transaction(),
        };
        let outputs = match &planned.plan {
            Plan::Call(call) => {
                let args = self.lending(calls::project(&call.args, &[], &ctx.eval(), ctx)).await?;
                self.call(&ctx.catalog, &call.routine, &args, origin).await?.pop()
            }
            Plan::Do(block) => {
                run_body(Box::pin(plpgsql::run_block(
                    block,
                    &mut Body::enter(self, None, origin)?,
                )))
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
            (Some(_), _) => Err(SqlError::new("2F005", "procedure returned null record")),
        }
    }

    async fn call(
        &mut self,
        catalog: &Catalog,
        bound: &Arc<BoundRoutine>,
        args: &[Datum],
        origin: Origin<'_>,
    ) -> SqlResult<Vec<Datum>> {
        if bound.oid < catalog::FIRST_NORMAL_OID {
            let routine = built_in_routines::descriptor(bound, self.database.oid);
            let mut body = Body::enter(self, Some(&routine), origin)?;
            return run_body(Box::pin(built_in_routines::call(bound, args, &mut body))).await;
        }
        let routine = find(catalog, bound.oid)?;
        self.note_definition(routine.oid);
        let arguments = Kept::new();
        arguments.bytes(args.iter().map(own_bytes).sum())?;
        let mut body = Body::enter(self, Some(routine), origin)?;
        body.frame().collation = bound.collation;
        match body.program(routine, Variant::Call(bound.clone()))? {
            Program::Sql(program) => run_body(Box::pin(program.call(args, &mut body))).await,
            Program::Plpgsql(program) => {
                run_body(Box::pin(plpgsql::call(&program, args, &mut body))).await
            }
        }
    }

    async fn fire(
        &mut self,
        catalog: &Catalog,
        call: TriggerCall,
        origin: Origin<'_>,
    ) -> SqlResult<Option<Row>> {
        let routine = find(catalog, call.function)?;
        self.note_definition(routine.oid);
        let mut body = Body::enter(self, Some(routine), origin)?;
        body.become_trigger(&call)?;
        match body.program(routine, Variant::Trigger(call.relation, call.name.clone()))? {
            Program::Plpgsql(program) => {
                let row = run_body(Box::pin(plpgsql::fire(&program, call, &mut body))).await?;
                if row.is_some() {
                    body.check_trigger_row()?;
                }
                Ok(row)
            }
            Program::Sql(_) => {
                Err(SqlError::new("42P13", "SQL functions cannot return type trigger"))
            }
        }
    }

    /// Checks the body of a routine that the transaction has just defined, unless `check_function_bodies` is off.
    pub(super) async fn validate_routine(&mut self, oid: Oid) -> SqlResult<()> {
        let catalog = self.catalog().await?;
        let routine = find(&catalog, oid)?;
        if routine.aggregate().is_some()
            || self.core.settings.lock().show("check_function_bodies")? == "off"
        {
            return Ok(());
        }
        let origin =
            Origin::Command { deadline: self.limits().statement, may_end_transaction: false };
        let mut body = Body::enter(self, Some(routine), origin)?;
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
}

impl Body<'_> {
    fn cache(&mut self) -> &mut Cache {
        let cache = &mut self.session.routines.cache;
        if cache.catalog.as_ptr() != Arc::as_ptr(&self.facts.catalog) {
            *cache = Cache { catalog: Arc::downgrade(&self.facts.catalog), ..Cache::default() };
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
        if self.facts.catalog.routine(routine.oid) == Some(routine) {
            let variants = self.cache().programs.entry(key).or_default();
            variants.truncate(VARIANTS_MAX - 1);
            variants.push((variant, program.clone()));
        }
        Ok(program)
    }
}

fn find(catalog: &Catalog, oid: Oid) -> SqlResult<&Arc<RoutineDescriptor>> {
    catalog
        .routine(oid)
        .ok_or_else(|| SqlError::new("42883", format!("function with OID {oid} does not exist")))
}

/// A routine with `record` for its pseudo-types.
fn declared(routine: &RoutineDescriptor) -> SqlResult<BoundRoutine> {
    let concrete = |ty: &RoutineType| Ok(ty.concrete().cloned().unwrap_or(SqlType::Record.into()));
    Ok(binder::bound_routine(routine, concrete)?)
}

/// Whether running `planned`, which holds `tables`, may call a routine. It errs on the side of yes.
pub(super) fn may_call(
    planned: &Planned,
    tables: &[(Oid, TableLockMode)],
    database: Oid,
    catalog: &Catalog,
) -> bool {
    if planned.calls_routines
        || !planned.plan.writes()
        || catalog.routines_of(database).next().is_none()
    {
        return planned.calls_routines;
    }
    let written = tables.iter().filter(|(_, mode)| *mode == TableLockMode::RowExclusive);
    let mut views = planned.uses.iter().filter_map(|used| catalog.view(used.relation));
    matches!(planned.plan, Plan::Ddl(_))
        || views.any(|view| !view.triggers.is_empty())
        || written.filter_map(|(oid, _)| catalog.table(*oid)).any(|table| writes_may_call(table))
}

/// By the parts of a table that a plan does not contain.
fn writes_may_call(table: &TableDescriptor) -> bool {
    // Stored text qualifies every routine with its schema.
    let may_name_routine = |sql: &BoundSql| sql.contains('.');
    let mut index_texts = table.indexes.iter().flat_map(|index| {
        index.predicate.iter().chain(index.expressions.iter().map(|key| &key.sql))
    });
    // The action of a foreign key evaluates the checks, defaults and generated columns of its table.
    let is_updated_by_key = table.foreign_keys().any(|(_, key)| {
        !matches!(key.on_update, ForeignKeyAction::NoAction | ForeignKeyAction::Restrict)
            || matches!(key.on_delete, ForeignKeyAction::SetNull | ForeignKeyAction::SetDefault)
    });
    let has_expressions = table.checks().any(|(_, check)| may_name_routine(&check.sql))
        || table.columns.iter().any(|own| {
            own.generated.is_some()
                || own.ty.domain.is_some()
                || own.default.as_ref().is_some_and(may_name_routine)
        });
    !table.triggers.is_empty()
        || table.partition_of.is_some()
        || table.covers_others()
        || index_texts.any(may_name_routine)
        || (is_updated_by_key && has_expressions)
}
