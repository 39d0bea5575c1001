//! JSON_EXISTS, JSON_VALUE and JSON_QUERY, and the clauses that they share with the columns of JSON_TABLE.

use super::{is_string, json_cast, json_operand, json_returning};
use crate::query::scalar::bind_expr;
use crate::query::scalar::collation::collated;
use crate::query::scalar::domains::{as_domain, valid_or};
use crate::state::Binder;
use datum::{ColumnType, SqlType};
use expr::sql_json::{Behavior, PathCall, PathFunction, PathOptions, Wrapper};
use expr::{CoercionContext, Expr};
use sql_error::{SqlError, sqlstate};
use syntax::Result;
use syntax::ast::{Call, Expr as Ast, JsonCall, JsonClauses, JsonFallback, JsonFormat, Pos};

/// A query function or a column, before its clauses are bound.
pub(super) struct PathSite<'s> {
    pub function: PathFunction,
    pub document: Expr,
    pub path: Expr,
    /// Names and values in turn.
    pub variables: Vec<Expr>,
    pub ty: ColumnType,
    pub clauses: JsonClauses,
    pub column: Option<&'s str>,
    pub pos: Pos,
}

pub(super) fn json_path_call(
    binder: &mut Binder<'_>,
    call: &Call,
    json: &JsonCall,
    function: PathFunction,
    pos: Pos,
) -> Result<Expr> {
    if let (PathFunction::Value, Some((name, format))) = (function, &json.returning)
        && *format != JsonFormat::Unspecified
    {
        let message = "cannot specify FORMAT JSON in RETURNING clause of JSON_VALUE()";
        return Err(binder.error(sqlstate::SYNTAX_ERROR, message, name.pos));
    }
    let document = json_document(binder, call, json)?;
    let path = json_path(binder, &call.args[1].value)?;
    let variables = json_variables(binder, call, json)?;
    let ty = json_returning(binder, json)?.unwrap_or(ColumnType::plain(match function {
        PathFunction::Exists => SqlType::Bool,
        PathFunction::Value => SqlType::Text,
        PathFunction::Query => SqlType::Jsonb,
    }));
    let clauses = json.clauses;
    let site = PathSite { function, document, path, variables, ty, clauses, column: None, pos };
    json_path_result(binder, call, site)
}

pub(super) fn json_document(binder: &mut Binder<'_>, call: &Call, json: &JsonCall) -> Result<Expr> {
    let document = json_operand(binder, &call.args[0].value, json.format(0))?;
    json_cast(binder, document, SqlType::Jsonb)
}

fn json_path(binder: &mut Binder<'_>, ast: &Ast) -> Result<Expr> {
    let (path, _) = collated(binder, |b| bind_expr(b, ast))?;
    if !binder.resolver.can_coerce(path.sql_type(), &SqlType::Jsonpath, CoercionContext::Explicit) {
        let name = path.sql_type().name();
        let message = format!("JSON path expression must be of type jsonpath, not of type {name}");
        return Err(binder.error(sqlstate::DATATYPE_MISMATCH, message, ast.pos));
    }
    json_cast(binder, path, SqlType::Jsonpath)
}

/// The names and values of PASSING, in turn.
pub(super) fn json_variables(
    binder: &mut Binder<'_>,
    call: &Call,
    json: &JsonCall,
) -> Result<Vec<Expr>> {
    let mut variables = Vec::new();
    for (name, at) in json.variables.iter().zip(2..) {
        variables.push(Expr::text(&name.name));
        variables.push(json_operand(binder, &call.args[at].value, json.format(at))?);
    }
    Ok(variables)
}

pub(super) fn json_path_result(
    binder: &mut Binder<'_>,
    call: &Call,
    site: PathSite<'_>,
) -> Result<Expr> {
    let PathSite { function, document, path, variables, ty, clauses, column, pos } = site;
    let unspecified =
        if function == PathFunction::Exists { Behavior::False } else { Behavior::Null };
    let options = PathOptions {
        function,
        wrapper: clauses.wrapper.unwrap_or(Wrapper::Without),
        omits_quotes: clauses.omits_quotes == Some(true),
        on_empty: clauses.on_empty.map_or(Behavior::Null, |own| own.behavior),
        on_error: clauses.on_error.map_or(unspecified, |own| own.behavior),
    };
    if options.omits_quotes && options.wrapper != Wrapper::Without {
        let message = "SQL/JSON QUOTES behavior must not be specified when WITH WRAPPER is used";
        return Err(binder.error(sqlstate::SYNTAX_ERROR, message, pos));
    }
    let base = ColumnType::new(ty.ty.clone(), ty.typmod);
    let defaults = [
        json_fallback(binder, call, clauses.on_empty, "ON EMPTY", function, &base)?,
        json_fallback(binder, call, clauses.on_error, "ON ERROR", function, &base)?,
    ];
    let fallback = match options.on_error {
        Behavior::Null => Some(Expr::null(base.clone())),
        _ => defaults[1].clone(),
    };
    let (column, at) = (column.map(str::to_owned), binder.at(pos));
    let value = PathCall { document, path, options, column, defaults, variables, ty: base }
        .into_expr(&binder.resolver)
        .map_err(|error| error.at(at))?;
    if let Some(fallback) = fallback
        && let Some(valid) = valid_or(binder, &value, &fallback, &ty)?
    {
        return as_domain(binder, valid, &ty);
    }
    let value = as_domain(binder, value, &ty)?;
    // ON ERROR would have to catch the violations of the domain, which is checked outside the call.
    if options.on_error != Behavior::Error
        && matches!(&value, Expr::Cast { cast, .. } if cast.checks_domain())
    {
        let feature = "a SQL/JSON result of a domain with constraints with this ON ERROR clause";
        return Err(SqlError::unsupported(feature).at(at));
    }
    Ok(value)
}

/// Checks ON EMPTY or ON ERROR, and returns the value after its DEFAULT.
fn json_fallback(
    binder: &mut Binder<'_>,
    call: &Call,
    fallback: Option<JsonFallback>,
    clause: &str,
    function: PathFunction,
    to: &ColumnType,
) -> Result<Option<Expr>> {
    let Some(JsonFallback { behavior, default, pos }) = fallback else { return Ok(None) };
    let is_allowed = match behavior {
        Behavior::Error => true,
        Behavior::Null | Behavior::Default => function != PathFunction::Exists,
        Behavior::True | Behavior::False | Behavior::Unknown => function == PathFunction::Exists,
        Behavior::EmptyArray | Behavior::EmptyObject => function == PathFunction::Query,
    };
    if !is_allowed {
        let allowed = match function {
            PathFunction::Exists => "ERROR, TRUE, FALSE, or UNKNOWN",
            PathFunction::Value => "ERROR, NULL, or DEFAULT expression",
            PathFunction::Query => "ERROR, NULL, EMPTY ARRAY, EMPTY OBJECT, or DEFAULT expression",
        };
        let error = binder.error(sqlstate::SYNTAX_ERROR, format!("invalid {clause} behavior"), pos);
        return Err(error.with_detail(format!("Only {allowed} is allowed here.")));
    }
    let Some(ast) = default.map(|at| &call.args[at].value) else { return Ok(None) };
    let (value, _) = collated(binder, |b| bind_expr(b, ast))?;
    // Aggregates, window calls, sets and subqueries are columns by now, too.
    if value.any(&mut |part| matches!(part, Expr::Column { .. } | Expr::OuterColumn { .. })) {
        let message = "can only specify a constant, non-aggregate function, or operator expression for DEFAULT";
        return Err(binder.error(sqlstate::DATATYPE_MISMATCH, message, ast.pos));
    }
    // An explicit cast would cut a string that is too long.
    let is_text = is_string(&to.ty) || matches!(to.ty, SqlType::Bit | SqlType::Varbit);
    let context = if is_text { CoercionContext::Assignment } else { CoercionContext::Explicit };
    let at = binder.at(ast.pos);
    Ok(Some(binder.resolver.coerce(value, to, context).map_err(|error| error.at(at))?))
}
