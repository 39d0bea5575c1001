//! Binds a whole statement and checks its privileges. Some findings make it bind the statement again.

use crate::authorize::authorize;
use crate::context::BindContext;
use crate::facts::BindFacts;
use crate::hinting::make_steerable;
use crate::query::scalar::variables::enter_routine;
use crate::query::select::failing_constant::own_clauses;
use crate::scope::Witnesses;
use crate::state::{Binder, Mentioned, National};
use crate::statement::bind_statement;
use crate::statement::session::is_volatile_query;
use datum::{ColumnType, Datum, SqlType};
use expr::{EvalContext, ParamTypes, Resolver};
use plan::hints::Hints;
use plan::{DdlPlan, Plan, Planned};
use sql_error::{SqlError, sqlstate};
use std::sync::atomic::AtomicBool;
use syntax::{Result, Statement};

/// Binds one statement.
///
/// # Errors
/// PostgreSQL's, with positions in the statement's own text.
pub fn bind(statement: &Statement, context: &BindContext<'_>) -> Result<Planned> {
    let mut planned = bind_with_values(statement, context)?;
    // A generic plan needs no values, so the statement takes only those that the client has declared.
    if matches!(&planned.plan, Plan::Explain(explain) if explain.options.generic) {
        planned.params.truncate(context.param_types.len());
        planned.param_modifiers.clear();
    }
    Ok(planned)
}

fn bind_with_values(statement: &Statement, context: &BindContext<'_>) -> Result<Planned> {
    let free = context.param_types.len();
    let (planned, values) = bind_once(
        statement,
        context,
        Some(free),
        Witnesses::Omitted,
        National::Unmet,
        &Mentioned::new(),
    )?;
    let free = match values {
        // They have taken numbers that the statement's own parameters have.
        ValuesFirst::Computed if planned.params.len() > free => Some(planned.params.len()),
        ValuesFirst::Forgotten => None,
        ValuesFirst::None | ValuesFirst::Computed => return Ok(planned),
    };
    Ok(bind_once(statement, context, free, Witnesses::Omitted, National::Unmet, &Mentioned::new())?
        .0)
}

/// What became of subqueries that were to run first.
enum ValuesFirst {
    None,
    Computed,
    /// The statement is of a kind that has no place for them.
    Forgotten,
}

/// `free`: the first number that no parameter has.
fn bind_once(
    statement: &Statement,
    context: &BindContext<'_>,
    free: Option<usize>,
    witnesses: Witnesses,
    national: National,
    system_columns: &Mentioned,
) -> Result<(Planned, ValuesFirst)> {
    let declared = context
        .param_types
        .iter()
        .map(|ty| (*ty != SqlType::Unknown).then(|| context.catalog.current_type(ty)));
    let declared = declared.collect();
    let params = ParamTypes::new(declared);
    let facts = BindFacts { context, is_stored_text: AtomicBool::default() };
    let eval = EvalContext::new(context.types, &facts);
    let binder = &mut Binder::new(&facts, &statement.text, Resolver::new(&eval, &params));
    binder.free_param = free;
    binder.own_clauses = own_clauses(&statement.ast);
    binder.witnesses = witnesses;
    let hints = statement.hints.as_deref().filter(|_| !context.rights.is_for_stored_text());
    let hints = hints.map(Hints::parse).filter(|own| !own.list().is_empty());
    binder.is_hinted = hints.as_ref().is_some_and(Hints::can_steer);
    binder.found.ignored.clone_from(&statement.ignored);
    binder.national = national;
    binder.scanned_system_columns.clone_from(system_columns);
    if let Some(scope) = &statement.scope {
        enter_routine(binder, scope, &statement.ast);
    }
    let bound = bind_statement(binder, &statement.ast);
    if !binder.missed_system_columns.is_empty() {
        let all = &binder.missed_system_columns | system_columns;
        return bind_once(statement, context, free, witnesses, national, &all);
    }
    let mut planned = match bound {
        Err(error)
            if binder.national == National::Typed
                && matches!(
                    error.sqlstate.as_str(),
                    sqlstate::DATATYPE_MISMATCH
                        | sqlstate::CANNOT_COERCE
                        | sqlstate::UNDEFINED_FUNCTION
                ) =>
        {
            let untyped =
                bind_once(statement, context, free, witnesses, National::Untyped, system_columns);
            return untyped.map_err(|_| error);
        }
        planned => planned?,
    };
    if binder.witnesses == Witnesses::Missed {
        return bind_once(statement, context, free, Witnesses::Added, national, system_columns);
    }
    if context.rights.is_enforced() {
        authorize(&planned.plan, &binder.found.needed, context)?;
    }
    // The expressions of an index are bound as a query of its table that never runs.
    if !context.rights.is_for_stored_text() {
        refuse_unpopulated(binder, &planned.plan)?;
    }
    let values = match (binder.values.is_empty(), binder.free_param == free) {
        (false, _) => ValuesFirst::Forgotten,
        (true, false) => ValuesFirst::Computed,
        (true, true) => ValuesFirst::None,
    };
    planned.param_modifiers = params.take_modifiers();
    planned.params = params.finish()?;
    planned.cacheable &= !binder.resolver.is_session_dependent();
    planned.is_volatile_query = is_volatile_query(&mut planned.plan);
    planned.steerable = make_steerable(&mut planned.plan, hints);
    planned.cursor_variable = statement.cursor_variable();
    std::mem::take(&mut binder.found).complete(&mut planned);
    if let Some(as_of) = &statement.as_of {
        if !reads_only(&planned.plan) {
            let what = format!("AS OF SYSTEM TIME in {}", planned.tag.0);
            return Err(SqlError::unsupported(what));
        }
        planned.as_of = Some(as_of.clone());
    }
    Ok((planned, values))
}

/// What `'text'::ty` is.
///
/// # Errors
/// Of the type's input function.
pub fn constant(ty: &SqlType, text: &str, context: &BindContext<'_>) -> Result<Datum> {
    let facts = BindFacts { context, is_stored_text: AtomicBool::default() };
    let eval = EvalContext::new(context.types, &facts);
    ::expr::cast::parse_input(&ColumnType::plain(ty.clone()), text, &eval)
}

/// Whether the statement is one that may read the past.
fn reads_only(plan: &Plan) -> bool {
    match plan {
        Plan::Oltp(_) | Plan::Query(_) | Plan::DeclareCursor(_) => true,
        Plan::WithValues { body, .. } => reads_only(body),
        Plan::Explain(explain) => reads_only(&explain.plan.plan),
        Plan::Copy(copy) => !matches!(copy.direction, plan::CopyDirection::From(_)),
        _ => false,
    }
}

/// # Errors
/// 55000 if the plan reads a materialized view that was left without data.
fn refuse_unpopulated(binder: &Binder<'_>, plan: &Plan) -> Result<()> {
    let reads = match plan {
        Plan::Ddl(ddl) => {
            matches!(
                **ddl,
                DdlPlan::CreateTableAs { with_data: true, .. }
                    | DdlPlan::Refresh { query: Some(_), .. }
            )
        }
        Plan::Utility(_) => false,
        _ => true,
    };
    let mut tables = binder
        .found
        .uses
        .keys()
        .filter(|_| reads)
        .filter_map(|oid| binder.context.catalog.table(*oid));
    match tables.find(|table| table.materialized.as_ref().is_some_and(|view| !view.is_populated)) {
        Some(table) => {
            let message = format!("materialized view \"{}\" has not been populated", table.name);
            Err(SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
                .with_hint("Use the REFRESH MATERIALIZED VIEW command."))
        }
        None => Ok(()),
    }
}
