//! The parameters and result of a routine that is being defined, and the rules that they must obey.

use crate::definitions::stored_text;
use crate::deparse::Tree;
use crate::query::scalar::routine_call::pattern;
use crate::query::scalar::row_expr::row_expr;
use crate::scope::Clause;
use crate::state::Binder;
use crate::types::{bind_type, find_row_type};
use catalog::deparse::Names;
use catalog::routine::{Language, Parameter, PseudoType, RoutineDescriptor, RoutineType};
use catalog::{BoundSql, Relation};
use datum::{ColumnType, SqlType};
use expr::{CoercionContext, Resolver};
use sql_error::{SqlError, sqlstate};
use syntax::Result;
use syntax::ast::{CreateRoutineStmt, ObjectName, ParameterClause, StoredText, TypeRef};
use syntax::schema::ParameterMode;

const INPUTS_MAX: usize = 100;

/// PostgreSQL's pseudo-types that no routine can have here.
const MISSING_TYPES: [&str; 3] = ["any", "cstring", "internal"];

pub(super) fn routine_parameters(
    binder: &mut Binder<'_>,
    clauses: &[ParameterClause],
    is_procedure: bool,
) -> Result<Vec<Parameter>> {
    let mut parameters = Vec::with_capacity(clauses.len());
    for clause in clauses {
        if matches!(&clause.ty, TypeRef::Named(ty) if ty.set_of) {
            return Err(invalid("functions cannot accept set arguments"));
        }
        let ty = routine_type(binder, &clause.ty)?;
        let parameter = Parameter {
            name: clause.name.as_ref().map(|name| name.name.clone()),
            mode: clause.mode.unwrap_or_default(),
            default: clause
                .default
                .as_ref()
                .map(|text| parameter_default(binder, text, &ty))
                .transpose()?,
            ty,
        };
        check_parameter(&parameter, &parameters, is_procedure)?;
        parameters.push(parameter);
    }
    if parameters.iter().filter(|own| own.mode.is_input()).count() > INPUTS_MAX {
        return Err(SqlError::new(
            sqlstate::TOO_MANY_ARGUMENTS,
            format!("functions cannot have more than {INPUTS_MAX} arguments"),
        ));
    }
    Ok(parameters)
}

pub(super) fn routine_result(
    binder: &Binder<'_>,
    stmt: &CreateRoutineStmt,
    routine: &RoutineDescriptor,
) -> Result<RoutineType> {
    let implied = match Vec::from_iter(routine.outputs())[..] {
        [] => stmt.is_procedure.then(|| RoutineType::Concrete(SqlType::Void.into())),
        [only] if !stmt.is_procedure => Some(only.ty.clone()),
        _ => Some(RoutineType::Concrete(SqlType::Record.into())),
    };
    match (stmt.returns.as_ref().map(|ty| routine_type(binder, ty)).transpose()?, implied) {
        (Some(declared), Some(implied)) if declared.oid() != implied.oid() => {
            let name = routine_type_name(binder, &implied);
            Err(invalid(format!("function result type must be {name} because of OUT parameters")))
        }
        (declared, implied) => {
            declared.or(implied).ok_or_else(|| invalid("function result type must be specified"))
        }
    }
}

/// As in PostgreSQL, a type modifier is dropped.
pub(super) fn routine_type(binder: &Binder<'_>, ty: &TypeRef) -> Result<RoutineType> {
    let ty = match ty {
        TypeRef::OfColumn(name) => type_of_column(binder, name)?,
        TypeRef::Named(ty) => {
            let name = ty.name.name();
            let is_built_in = !ty.array && ty.name.schema().is_none_or(|own| own == "pg_catalog");
            if is_built_in && let Some(pseudo) = PseudoType::named(name) {
                return Ok(RoutineType::Pseudo(pseudo));
            }
            if is_built_in && MISSING_TYPES.contains(&name) {
                return Err(SqlError::unsupported(format!("type {name}")));
            }
            bind_type(binder, ty)?
        }
    };
    Ok(RoutineType::Concrete(if ty.domain.is_some() { ty } else { ColumnType::plain(ty.ty) }))
}

pub(super) fn routine_type_name(binder: &Binder<'_>, ty: &RoutineType) -> String {
    ty.name(binder.context.catalog, Names::new(binder.context.database, &binder.search_path))
}

/// `name(integer, text)`
pub(super) fn signature_text(
    binder: &Binder<'_>,
    name: &ObjectName,
    types: &[RoutineType],
) -> String {
    let types = Vec::from_iter(types.iter().map(|ty| routine_type_name(binder, ty)));
    format!("{name}({})", types.join(", "))
}

fn type_of_column(binder: &Binder<'_>, name: &ObjectName) -> Result<ColumnType> {
    let table = ObjectName { parts: name.parts[..name.parts.len() - 1].to_vec() };
    let row = find_row_type(binder, &table)?;
    let Some(row) = row.as_ref().and_then(|row| row.ty.composite()) else {
        return Err(match binder.relation(&table)? {
            Relation::Virtual(_) => SqlError::unsupported("%TYPE of a system table's column"),
            _ => SqlError::no_column(name.name(), table.name()),
        });
    };
    let at = row.names.iter().position(|own| **own == *name.name());
    Ok(row.fields[at.ok_or_else(|| SqlError::no_column(name.name(), table.name()))?].clone())
}

fn parameter_default(
    binder: &mut Binder<'_>,
    text: &StoredText,
    ty: &RoutineType,
) -> Result<BoundSql> {
    let (bound, notes) = binder.noting(|b| row_expr(b, &text.expr, "", &[], Clause::Default))?;
    let from = bound.sql_type().clone();
    let fits = match ty.concrete() {
        Some(to) => binder.resolver.can_coerce(&from, &to.ty, CoercionContext::Assignment),
        None => {
            bound.is_unknown()
                || Resolver::concrete_type(
                    &pattern(ty),
                    &[pattern(ty)],
                    std::slice::from_ref(&from),
                )
                .is_ok()
        }
    };
    if !fits {
        let (to, from) = (routine_type_name(binder, ty), from.name());
        let message = format!("argument of DEFAULT must be type {to}, not type {from}");
        return Err(binder.error(sqlstate::DATATYPE_MISMATCH, message, text.expr.pos));
    }
    if let Some(to) = ty.concrete() {
        binder.resolver.coerce(bound, to, CoercionContext::Assignment)?;
    }
    stored_text(binder, Tree::Expr(&text.expr, ty.concrete()), &notes, text)
}

/// 42P13.
pub(super) fn invalid(message: impl Into<String>) -> SqlError {
    SqlError::new(sqlstate::INVALID_FUNCTION_DEFINITION, message)
}

/// Checks that a call can determine the routine's types, and that its language can handle them.
pub(super) fn check_pseudo_types(routine: &RoutineDescriptor) -> Result<()> {
    for ty in routine.outputs().map(|own| &own.ty).chain([&routine.returns]) {
        check_determined(ty, routine, "result")?;
    }
    let trigger_name = |ty: &RoutineType| match ty {
        RoutineType::Pseudo(pseudo) if !ty.is_polymorphic() => Some(pseudo.name()),
        _ => None,
    };
    let is_sql = routine.language != Language::Plpgsql;
    for Parameter { ty, .. } in routine.inputs() {
        let name = match ty.concrete().map(|ty| &ty.ty) {
            Some(SqlType::Record) if is_sql => Some("record"),
            Some(SqlType::Void) => Some("void"),
            Some(SqlType::Unknown) => Some("unknown"),
            _ => trigger_name(ty),
        };
        match name {
            Some(name) if is_sql => {
                return Err(invalid(format!("SQL functions cannot have arguments of type {name}")));
            }
            Some(name) => {
                return Err(SqlError::new(
                    sqlstate::FEATURE_NOT_SUPPORTED,
                    format!("PL/pgSQL functions cannot accept type {name}"),
                ));
            }
            None => {}
        }
    }
    match trigger_name(&routine.returns) {
        Some(name) if is_sql => Err(invalid(format!("SQL functions cannot return type {name}"))),
        Some(_) if routine.inputs().next().is_some() => {
            Err(invalid("trigger functions cannot have declared arguments")
                .with_hint("Read the trigger's arguments from TG_ARGV."))
        }
        _ => Ok(()),
    }
}

/// A polymorphic type needs an input of its family, and a range needs a range. `what` names the type in the error.
pub(super) fn check_determined(
    ty: &RoutineType,
    routine: &RoutineDescriptor,
    what: &str,
) -> Result<()> {
    use PseudoType as P;
    let RoutineType::Pseudo(ty) = *ty else { return Ok(()) };
    let sources: &[P] = match ty {
        P::Trigger | P::EventTrigger => return Ok(()),
        P::AnyRange | P::AnyMultirange => &[P::AnyRange, P::AnyMultirange],
        P::AnyCompatibleRange | P::AnyCompatibleMultirange => {
            &[P::AnyCompatibleRange, P::AnyCompatibleMultirange]
        }
        P::AnyElement | P::AnyArray | P::AnyNonArray | P::AnyEnum => {
            &[P::AnyElement, P::AnyArray, P::AnyNonArray, P::AnyEnum, P::AnyRange, P::AnyMultirange]
        }
        P::AnyCompatible | P::AnyCompatibleArray | P::AnyCompatibleNonArray => &[
            P::AnyCompatible,
            P::AnyCompatibleArray,
            P::AnyCompatibleNonArray,
            P::AnyCompatibleRange,
            P::AnyCompatibleMultirange,
        ],
    };
    if routine
        .inputs()
        .any(|own| matches!(&own.ty, RoutineType::Pseudo(own) if sources.contains(own)))
    {
        return Ok(());
    }
    let sources = Vec::from_iter(sources.iter().map(|own| own.name())).join(" or ");
    Err(invalid(format!("cannot determine {what} data type"))
        .with_detail(format!("Type {} needs an input of type {sources}.", ty.name())))
}

fn check_parameter(new: &Parameter, earlier: &[Parameter], is_procedure: bool) -> Result<()> {
    // An input and an output may share a name.
    let clashes = |own: &Parameter| {
        own.name == new.name
            && (own.mode.is_input() == new.mode.is_input()
                || own.mode.is_output() == new.mode.is_output())
    };
    if let Some(name) = new.name.as_ref().filter(|_| earlier.iter().any(clashes)) {
        return Err(invalid(format!("parameter name \"{name}\" used more than once")));
    }
    let is_input = new.mode.is_input();
    let follows_variadic = earlier.iter().any(|own| own.mode == ParameterMode::Variadic);
    let lacks_default = new.default.is_none() && earlier.iter().any(|own| own.default.is_some());
    let rules = [
        (follows_variadic && is_input, "VARIADIC parameter must be the last input parameter"),
        (follows_variadic && is_procedure, "VARIADIC parameter must be the last parameter"),
        (
            new.mode == ParameterMode::Variadic && !is_array(&pattern(&new.ty)),
            "VARIADIC parameter must be an array",
        ),
        (new.default.is_some() && !is_input, "only input parameters can have default values"),
        (
            lacks_default && is_input,
            "input parameters after one with a default value must also have defaults",
        ),
        (
            lacks_default && is_procedure,
            "procedure OUT parameters cannot appear after one with a default value",
        ),
    ];
    rules
        .into_iter()
        .find(|(is_broken, _)| *is_broken)
        .map_or(Ok(()), |(_, rule)| Err(invalid(rule)))
}

pub(super) fn is_array(ty: &expr::ArgPattern) -> bool {
    ty.collected() != *ty
}
