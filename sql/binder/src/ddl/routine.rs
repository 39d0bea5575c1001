//! CREATE FUNCTION and CREATE PROCEDURE; ALTER and DROP of all routines; finding a routine by its signature.

use super::aggregate::create_aggregate;
use super::operator::{create_cast, create_operator, find_operator_or_cast};
use super::role::resolve_role;
use super::signature::{
    check_pseudo_types, invalid, routine_parameters, routine_result, routine_type, signature_text,
};
use super::view::dependencies;
use crate::definitions::body::{body_statement, stored_body};
use crate::definitions::typed_text::qualified_text;
use crate::planned::ddl;
use crate::query::scalar::variables::with_parameters;
use crate::state::Binder;
use catalog::RoutineBody;
use catalog::routine::{Language, RoutineDescriptor, RoutineKind, RoutineType, StandardBody};
use plan::{AlterRoutine, DdlPlan, Planned, RoutineChange};
use sql_error::{SqlError, sqlstate};
use std::sync::Arc;
use syntax::Result;
use syntax::ast::{
    AlterRoutineAction, BodyClause, CreateRoutineStmt, ObjectName, RoutineClass, RoutineRef,
    RoutineStmt,
};
use syntax::options::RoutineOption;
use syntax::schema::ParameterMode;

/// The estimate for a set-returning function without ROWS.
const DEFAULT_ROWS: f32 = 1000.0;

pub(super) fn routine_statement(binder: &mut Binder<'_>, stmt: &RoutineStmt) -> Result<Planned> {
    let (change, tag) = match stmt {
        RoutineStmt::Create(stmt) => (
            create_routine(binder, stmt)?,
            if stmt.is_procedure { "CREATE PROCEDURE" } else { "CREATE FUNCTION" },
        ),
        RoutineStmt::CreateAggregate(stmt) => (create_aggregate(binder, stmt)?, "CREATE AGGREGATE"),
        RoutineStmt::CreateOperator(stmt) => (create_operator(binder, stmt)?, "CREATE OPERATOR"),
        RoutineStmt::CreateCast(stmt) => (create_cast(binder, stmt)?, "CREATE CAST"),
        RoutineStmt::Alter { routine, action } => {
            (alter_routine(binder, routine, action)?, class_tags(routine.class).0)
        }
        RoutineStmt::Drop { class, routines, if_exists, cascade } => {
            (drop_routines(binder, routines, *if_exists, *cascade)?, class_tags(*class).1)
        }
    };
    Ok(ddl(DdlPlan::Routine(change), tag))
}

/// # Errors
/// Those of [`find_routine`]; 0A000 for a built-in function.
pub(super) fn existing_routine<'a>(
    binder: &Binder<'a>,
    wanted: &RoutineRef,
) -> Result<&'a RoutineDescriptor> {
    if is_built_in(binder, wanted) {
        return Err(SqlError::unsupported(format!(
            "changing the built-in function {}",
            wanted.name
        )));
    }
    find_routine(binder, wanted)
}

/// Whether only built-in functions have the name.
pub(super) fn is_built_in(binder: &Binder<'_>, wanted: &RoutineRef) -> bool {
    expr::Resolver::exists(wanted.name.name())
        && routines_named(binder, &wanted.name).is_ok_and(|found| found.is_empty())
}

/// The overloads that the search path shows.
pub(super) fn routines_named<'a>(
    binder: &Binder<'a>,
    name: &ObjectName,
) -> Result<Vec<&'a Arc<RoutineDescriptor>>> {
    Ok(all_named(binder, name)?.into_iter().filter(|own| !own.is_syntax()).collect())
}

/// The same with operators.
pub(super) fn all_named<'a>(
    binder: &Binder<'a>,
    name: &ObjectName,
) -> Result<Vec<&'a Arc<RoutineDescriptor>>> {
    binder.check_database(name)?;
    name.schema().map(|schema| binder.schema(schema, name.pos())).transpose()?;
    binder.check_usage(name)?;
    let context = binder.context;
    Ok(context.catalog.resolve_routines(
        context.database,
        &binder.search_path,
        name.schema(),
        name.name(),
    ))
}

/// # Errors
/// 42883 if there is none, 42725 if there are several, 42809 if it is of another class.
fn find_routine<'a>(binder: &Binder<'a>, wanted: &RoutineRef) -> Result<&'a RoutineDescriptor> {
    let RoutineRef { class, name, parameters } = wanted;
    if matches!(class, RoutineClass::Operator | RoutineClass::Cast) {
        return find_operator_or_cast(binder, wanted);
    }
    let (mut found, word) = (routines_named(binder, name)?, class_word(*class));
    let mut signature = None;
    if let Some(parameters) = parameters {
        let inputs = parameters.iter().filter(|own| own.mode != Some(ParameterMode::Out));
        let types = inputs.map(|own| routine_type(binder, &own.ty)).collect::<Result<Vec<_>>>()?;
        let oids = Vec::from_iter(types.iter().map(RoutineType::oid));
        // The SQL standard names a procedure by all of its parameters.
        let may_list_outputs = matches!(class, RoutineClass::Procedure | RoutineClass::Routine)
            && parameters.iter().all(|own| own.mode.is_none());
        found.retain(|own| {
            let all = own.parameters.iter().map(|own| own.ty.oid());
            own.input_oids() == oids || (may_list_outputs && all.eq(oids.iter().copied()))
        });
        signature = Some(signature_text(binder, name, &types));
    } else {
        found.retain(|own| class_includes(*class, own));
    }
    Err(match (&found[..], signature) {
        (&[only], _) if class_includes(*class, only) => return Ok(only),
        ([], None) => SqlError::new(
            sqlstate::UNDEFINED_FUNCTION,
            format!("could not find a {word} named \"{name}\""),
        ),
        ([], Some(signature)) => SqlError::new(
            sqlstate::UNDEFINED_FUNCTION,
            format!("{word} {signature} does not exist"),
        ),
        ([_], Some(signature)) if *class == RoutineClass::Aggregate => SqlError::new(
            sqlstate::WRONG_OBJECT_TYPE,
            format!("function {signature} is not an aggregate"),
        ),
        ([_], Some(signature)) => {
            SqlError::new(sqlstate::WRONG_OBJECT_TYPE, format!("{signature} is not a {word}"))
        }
        _ => SqlError::new(
            sqlstate::AMBIGUOUS_FUNCTION,
            format!("{word} name \"{name}\" is not unique"),
        )
        .with_hint("Add the argument list."),
    })
}

fn create_routine(binder: &mut Binder<'_>, stmt: &CreateRoutineStmt) -> Result<RoutineChange> {
    let schema = binder.creation_schema(&stmt.name)?;
    let mut routine = Box::new(RoutineDescriptor::new(schema, stmt.name.name(), language(stmt)?));
    if stmt.is_procedure {
        routine.kind = RoutineKind::Procedure;
    }
    if stmt.returns_set {
        (routine.returns_set, routine.rows) = (true, DEFAULT_ROWS);
    }
    check_options(&stmt.options, &routine)?;
    routine.parameters = routine_parameters(binder, &stmt.parameters, stmt.is_procedure)?;
    routine.returns = routine_result(binder, stmt, &routine)?;
    check_pseudo_types(&routine)?;
    match (&stmt.source[..], &stmt.standard_body) {
        ([source], None) => routine.body = RoutineBody::quoted(source),
        ([], Some(body)) => set_standard_body(binder, &mut routine, body)?,
        ([], None) => return Err(invalid("no function body specified")),
        (_, Some(_)) => return Err(invalid("duplicate function body specified")),
        (_, None) => {
            let language = routine.language.name();
            return Err(invalid(format!("only one AS item needed for language \"{language}\"")));
        }
    }
    if let Some(name) = routine.aliased_built_in().filter(|name| !expr::Resolver::exists(name)) {
        let what = format!("LANGUAGE internal with \"{name}\", which names no built-in function,");
        return Err(SqlError::unsupported(what));
    }
    Ok(RoutineChange::Create {
        routine,
        options: stmt.options.clone(),
        or_replace: stmt.or_replace,
    })
}

fn set_standard_body(
    binder: &mut Binder<'_>,
    routine: &mut RoutineDescriptor,
    body: &BodyClause,
) -> Result<()> {
    if routine.language != Language::Sql {
        return Err(invalid("inline SQL function body only valid for language SQL"));
    }
    if routine.inputs().any(|own| own.ty.is_polymorphic()) {
        return Err(invalid(
            "SQL function with unquoted function body cannot have polymorphic arguments",
        ));
    }
    let bind = |b: &mut Binder<'_>| {
        body.statements.iter().try_for_each(|stmt| body_statement(b, stmt).map(drop))
    };
    let ((), notes) = with_parameters(binder, routine, |b| b.noting(bind))?;
    routine.body = RoutineBody::standard(stored_body(binder, body, routine, &notes)?);
    // With all its parentheses it may be nested too deeply to be read back.
    if bind_stored_body(binder, routine).is_err() {
        routine.body = RoutineBody::standard(qualified_text(binder, &body.sql, body.pos, &notes)?);
    }
    routine.standard_body = Some(StandardBody {
        search_path: binder.search_path.clone(),
        dependencies: dependencies(binder),
        routines: notes.routines_used().into_iter().collect(),
    });
    Ok(())
}

/// Also makes the routine depend on the columns that only the stored form names, such as those of INSERT.
fn bind_stored_body(binder: &mut Binder<'_>, routine: &RoutineDescriptor) -> Result<()> {
    let statements = syntax::parse_standard_body(&routine.body, catalog::TABLE_OPTIONS)?;
    let bind = |b: &mut Binder<'_>| {
        statements.iter().try_for_each(|own| body_statement(b, &own.ast).map(drop))
    };
    binder.apart(None, |b| with_parameters(b, routine, |b| b.noting(bind))).map(drop)
}

fn alter_routine(
    binder: &Binder<'_>,
    wanted: &RoutineRef,
    action: &AlterRoutineAction,
) -> Result<RoutineChange> {
    let routine = existing_routine(binder, wanted)?;
    let action = match action {
        AlterRoutineAction::Rename(to) => AlterRoutine::Rename(to.name.clone()),
        AlterRoutineAction::SetSchema(to) => {
            AlterRoutine::SetSchema(binder.schema(&to.name, to.pos)?)
        }
        AlterRoutineAction::Owner(role) => AlterRoutine::Owner(resolve_role(binder, role)?),
        AlterRoutineAction::Options(_) if routine.aggregate().is_some() => {
            return Err(is_an_aggregate(&wanted.name));
        }
        AlterRoutineAction::Options(options) => {
            check_options(options, routine)?;
            AlterRoutine::Options(options.clone())
        }
    };
    Ok(RoutineChange::Alter(routine.oid, action))
}

fn drop_routines(
    binder: &Binder<'_>,
    named: &[RoutineRef],
    if_exists: bool,
    cascade: bool,
) -> Result<RoutineChange> {
    let (mut routines, mut missing) = (Vec::new(), Vec::new());
    for wanted in named {
        match if if_exists {
            find_routine(binder, wanted)
        } else {
            existing_routine(binder, wanted)
        } {
            Ok(routine)
                if wanted.class == RoutineClass::Function && routine.aggregate().is_some() =>
            {
                return Err(is_an_aggregate(&wanted.name).with_hint("Use DROP AGGREGATE."));
            }
            Ok(routine) if routines.contains(&routine.oid) => {}
            Ok(routine) => routines.push(routine.oid),
            // The routine, its schema or one of its types is missing.
            Err(error)
                if if_exists
                    && matches!(
                        error.sqlstate.as_str(),
                        sqlstate::UNDEFINED_FUNCTION
                            | sqlstate::INVALID_SCHEMA_NAME
                            | sqlstate::UNDEFINED_OBJECT
                    ) =>
            {
                missing.push(error.message.clone())
            }
            Err(error) => return Err(error),
        }
    }
    Ok(RoutineChange::Drop { routines, missing, cascade })
}

pub(super) fn class_includes(class: RoutineClass, routine: &RoutineDescriptor) -> bool {
    match class {
        RoutineClass::Operator => routine.operator().is_some(),
        RoutineClass::Cast => routine.cast().is_some(),
        _ if routine.is_syntax() => false,
        RoutineClass::Function => !routine.is_procedure(),
        RoutineClass::Procedure => routine.is_procedure(),
        RoutineClass::Aggregate => routine.aggregate().is_some(),
        RoutineClass::Routine => true,
    }
}

fn class_word(class: RoutineClass) -> &'static str {
    match class {
        RoutineClass::Function | RoutineClass::Routine => "function",
        RoutineClass::Procedure => "procedure",
        RoutineClass::Aggregate => "aggregate",
        RoutineClass::Operator => "operator",
        RoutineClass::Cast => "cast",
    }
}

/// The command tags of ALTER and DROP.
fn class_tags(class: RoutineClass) -> (&'static str, &'static str) {
    match class {
        RoutineClass::Function => ("ALTER FUNCTION", "DROP FUNCTION"),
        RoutineClass::Procedure => ("ALTER PROCEDURE", "DROP PROCEDURE"),
        RoutineClass::Aggregate => ("ALTER AGGREGATE", "DROP AGGREGATE"),
        RoutineClass::Routine => ("ALTER ROUTINE", "DROP ROUTINE"),
        RoutineClass::Operator => ("ALTER OPERATOR", "DROP OPERATOR"),
        RoutineClass::Cast => ("ALTER CAST", "DROP CAST"),
    }
}

fn language(stmt: &CreateRoutineStmt) -> Result<Language> {
    match stmt.language.as_deref() {
        None if stmt.standard_body.is_none() => Err(invalid("no language specified")),
        None | Some("sql") => Ok(Language::Sql),
        Some("plpgsql") => Ok(Language::Plpgsql),
        Some("internal") if !stmt.is_procedure => Ok(Language::Internal),
        Some(name @ ("c" | "internal")) => Err(SqlError::unsupported(format!("LANGUAGE {name}"))),
        Some(name) => Err(SqlError::new(
            sqlstate::UNDEFINED_OBJECT,
            format!("language \"{name}\" does not exist"),
        )),
    }
}

fn check_options(options: &[RoutineOption], routine: &RoutineDescriptor) -> Result<()> {
    use RoutineOption as O;
    options.iter().try_for_each(|option| match option {
        O::SecurityDefiner(_) | O::Set(..) | O::SetFromCurrent(_) | O::ResetAll => Ok(()),
        _ if routine.is_procedure() => Err(invalid("invalid attribute in procedure definition")),
        O::Rows(_) if !routine.returns_set => Err(SqlError::new(
            sqlstate::INVALID_PARAMETER_VALUE,
            "ROWS is not applicable when function does not return a set",
        )),
        _ => Ok(()),
    })
}

fn is_an_aggregate(name: &ObjectName) -> SqlError {
    SqlError::new(sqlstate::WRONG_OBJECT_TYPE, format!("\"{name}\" is an aggregate function"))
}
