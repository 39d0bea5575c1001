//! Uses of the casts that CREATE CAST defines: by `::`, in assignments, and for the arguments of operators and functions.
//!
//! The binder converts the value first, so that the resolver finds it of the right type. Stored text calls such a cast
//! by name (`catalog::operator`), and so never looks for one.

use super::collation::collated;
use super::defined_operators::refuse_in_definition;
use super::parent_rows::{as_row_of_parent, is_kind_of};
use super::routine_call::{call_defined, overloads};
use super::{bind_expr, call};
use crate::state::Binder;
use catalog::routine::{FunctionRef, RoutineDescriptor};
use catalog::snapshot::search_guard::SearchGuard;
use datum::{ColumnType, SqlType};
use expr::resolve::ImplicitCast;
use expr::{ArgPattern, CallOptions, CoercionContext, Expr, Resolver};
use sql_error::{SqlError, sqlstate};
use std::sync::Arc;
use syntax::Result;
use syntax::ast::{Call, Expr as Ast};
use syntax::schema::CastContext;

/// `value` as a `to`, if the catalog has a cast for that in this context; otherwise `value`. `ast` is its text.
pub(super) fn with_defined_cast(
    binder: &mut Binder<'_>,
    value: Expr,
    to: &SqlType,
    context: CoercionContext,
    ast: Option<&Ast>,
) -> Result<Expr> {
    let from = value.sql_type().clone();
    let Some(cast) = defined_cast(binder, &from, to, context) else {
        if is_kind_of(binder, &from, to) {
            return as_row_of_parent(binder, value, to);
        }
        return with_casts_of_parts(binder, value, to, context);
    };
    let function = cast.implementation();
    // Both convert through text.
    if function.is_none() && binder.resolver.can_coerce(&from, to, context) {
        return Ok(value);
    }
    let catalog = binder.context.catalog;
    let guard = SearchGuard::in_path(&binder.search_path, binder.context.database, catalog);
    let routine = function.and_then(FunctionRef::routine).and_then(|oid| catalog.routine(oid));
    if let Some((_, routine)) = guard.zip(routine).filter(|(guard, own)| !guard.trusts(own.owner)) {
        let message =
            format!("permission denied for the cast from {} to {}", from.name(), to.name());
        let detail = format!(
            "This code runs as a role that does not trust the owner of function \"{}\".",
            routine.name
        );
        return Err(SqlError::new(sqlstate::INSUFFICIENT_PRIVILEGE, message)
            .with_detail(detail)
            .with_hint("Call the function by its name."));
    }
    match ast {
        Some(ast) => binder.note(|notes| notes.add_cast(ast, cast.oid, to.clone())),
        None => refuse_in_definition(binder, "a cast of your own that is not written out")?,
    }
    call_defined(binder, cast, vec![value], None)
}

/// Binds what `::` converts to type `to`.
pub(super) fn explicit_operand(binder: &mut Binder<'_>, ast: &Ast, to: &SqlType) -> Result<Expr> {
    let value = bind_expr(binder, ast)?;
    with_defined_cast(binder, value, to, CoercionContext::Explicit, Some(ast))
}

/// For a value that is stored in a column or a variable of type `to`.
pub(crate) fn with_assignment_cast(
    binder: &mut Binder<'_>,
    value: Expr,
    to: &ColumnType,
    ast: Option<&Ast>,
) -> Result<Expr> {
    Ok(collated(binder, |b| with_defined_cast(b, value, &to.ty, CoercionContext::Assignment, ast))?
        .0)
}

/// For the argument of a parameter that is declared as `to`.
pub(super) fn with_implicit_cast(
    binder: &mut Binder<'_>,
    value: Expr,
    to: &ArgPattern,
    ast: Option<&Ast>,
) -> Result<Expr> {
    match to {
        ArgPattern::Exact(ty) if lacks_built_in_cast(binder, value.sql_type(), to) => {
            with_defined_cast(binder, value, ty, CoercionContext::Implicit, ast)
        }
        _ => Ok(value),
    }
}

/// Converts the arguments of `call` that the best of its functions takes only by a cast of the catalog.
pub(super) fn with_implicit_casts(
    binder: &mut Binder<'_>,
    call: &Call,
    routines: &[&Arc<RoutineDescriptor>],
    args: Vec<Expr>,
    options: &CallOptions,
) -> Result<Vec<Expr>> {
    if binder.context.catalog.casts_of(binder.context.database).next().is_none() {
        return Ok(args);
    }
    let types: Vec<SqlType> = args.iter().map(|arg| arg.sql_type().clone()).collect();
    let casts = implicit_casts(binder, &types);
    if casts.is_empty() {
        return Ok(args);
    }
    let (name, overloads) = (call.name.name(), overloads(routines));
    let with_built_ins = call::check_function_schema(binder, call, call.name.pos()).is_ok();
    let Some(parameters) =
        Resolver::parameters_with_casts(name, &overloads, with_built_ins, &args, options, &casts)
    else {
        return Ok(args);
    };
    let is_written = call.args.len() == args.len();
    let mut converted = Vec::with_capacity(args.len());
    for (at, (arg, to)) in args.into_iter().zip(&parameters).enumerate() {
        let ast = call.args.get(at).filter(|_| is_written).map(|own| &own.value);
        converted.push(with_implicit_cast(binder, arg, to, ast)?);
    }
    Ok(converted)
}

/// The implicit casts of the catalog from one of `types`.
pub(super) fn implicit_casts(binder: &Binder<'_>, types: &[SqlType]) -> Vec<ImplicitCast> {
    let all = binder.context.catalog.casts_of(binder.context.database);
    let implicit =
        all.filter(|own| own.cast().is_some_and(|cast| cast.context == CastContext::Implicit));
    let pairs = implicit.filter_map(|own| Some((own.inputs().next()?.ty.oid(), own.returns.oid())));
    pairs
        .filter(|(from, _)| types.iter().any(|ty| ty.oid() == *from) && !binder.binds_stored_text())
        .collect()
}

pub(super) fn lacks_built_in_cast(binder: &Binder<'_>, from: &SqlType, to: &ArgPattern) -> bool {
    matches!(to, ArgPattern::Exact(to) if !binder.resolver.can_coerce(from, to, CoercionContext::Implicit))
}

/// What a cast WITH INOUT does.
pub(super) fn through_text(
    binder: &Binder<'_>,
    value: Expr,
    to: &ColumnType,
    at: Option<u32>,
) -> Result<Expr> {
    let text = binder.resolver.cast(value, &ColumnType::plain(SqlType::Text), at)?;
    binder.resolver.cast(text, to, at)
}

/// A cast of an array or a row converts each part. The built-in one can do that only through text.
fn with_casts_of_parts(
    binder: &Binder<'_>,
    value: Expr,
    to: &SqlType,
    context: CoercionContext,
) -> Result<Expr> {
    let unsupported =
        || SqlError::unsupported("a cast of your own for the parts of an array or a row");
    if let (Expr::Row { fields, .. }, Some(composite)) = (&value, to.composite()) {
        let mut casts = fields
            .iter()
            .zip(&composite.fields)
            .filter_map(|(field, to)| defined_cast(binder, field.sql_type(), &to.ty, context));
        if casts.any(|cast| cast.implementation().is_some()) {
            return Err(unsupported());
        }
    }
    let (SqlType::Array(from), SqlType::Array(element)) = (value.sql_type(), to) else {
        return Ok(value);
    };
    match defined_cast(binder, from, element, context) {
        None => Ok(value),
        Some(cast) if cast.implementation().is_some() => Err(unsupported()),
        Some(_) if binder.resolver.can_coerce(value.sql_type(), to, context) => Ok(value),
        Some(_) => {
            refuse_in_definition(binder, "a cast of your own for the elements of an array")?;
            let texts =
                binder.resolver.cast(value, &SqlType::array_of(SqlType::Text).into(), None)?;
            Ok(binder.resolver.cast(texts, &to.clone().into(), None)?)
        }
    }
}

fn defined_cast<'a>(
    binder: &Binder<'a>,
    from: &SqlType,
    to: &SqlType,
    context: CoercionContext,
) -> Option<&'a Arc<RoutineDescriptor>> {
    let wanted = match context {
        CoercionContext::Implicit => CastContext::Implicit,
        CoercionContext::Assignment => CastContext::Assignment,
        CoercionContext::Explicit => CastContext::Explicit,
    };
    let found =
        binder.context.catalog.cast_between(binder.context.database, from.oid(), to.oid())?;
    (found.cast()?.context <= wanted && !binder.binds_stored_text()).then_some(found)
}
