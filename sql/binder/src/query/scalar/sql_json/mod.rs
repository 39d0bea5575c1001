//! SQL/JSON syntax, lowered to casts, aggregates and the functions of `expr::sql_json`.
//!
//! This file has IS JSON and the constructors. `path.rs` has the query functions and `table.rs` has JSON_TABLE.

mod path;
pub(crate) mod table;

use super::call::{self, Bound};
use super::collation::collated;
use super::domains::as_domain;
use super::{bind_expr, typed_expr};
use crate::state::Binder;
use crate::types::bind_type;
use datum::{Category, ColumnType, SqlType};
use expr::sql_json::{self, ItemType};
use expr::{CallOptions, CoercionContext, Expr};
use path::json_path_call;
use plan::Collation;
use sql_error::sqlstate;
use syntax::Result;
use syntax::ast::{Call, Expr as Ast, JsonCall, JsonFormat, JsonKind, Pos};
use table::misplaced_json_table;

/// The SQL/JSON form of a call, unless it has none or a user's routine of that name hides it.
pub(crate) fn json_form<'c>(binder: &Binder<'_>, call: &'c Call) -> Result<Option<&'c JsonCall>> {
    let Some(json) = call.json.as_deref() else {
        let needs_operand = matches!(call.name.name(), "json" | "json_scalar" | "json_serialize");
        if needs_operand
            && call.args.is_empty()
            && call.name.parts.len() == 1
            && !call::is_syntax_shadowed(binder, call)?
        {
            let message = "syntax error at or near \")\"";
            return Err(binder.error(sqlstate::SYNTAX_ERROR, message, call.name.pos()));
        }
        return Ok(None);
    };
    Ok((!call::is_syntax_shadowed(binder, call)?).then_some(json))
}

pub(super) fn json_call(
    binder: &mut Binder<'_>,
    call: &Call,
    json: &JsonCall,
    pos: Pos,
) -> Result<Expr> {
    let is_aggregate = matches!(json.kind, JsonKind::ObjectAgg | JsonKind::ArrayAgg { .. });
    let has_clause = call.filter.is_some() || call.over.is_some();
    if !call.within_group.is_empty() || (has_clause && !is_aggregate) {
        let name = call.name.name().to_ascii_uppercase();
        return Err(binder.error(
            sqlstate::SYNTAX_ERROR,
            format!("syntax error after {name}()"),
            pos,
        ));
    }
    // The result does not have the collation of the arguments.
    let (expr, _) = collated(binder, |b| match json.kind {
        JsonKind::IsJson(item) => json_predicate(b, &call.args[0].value, item, json),
        JsonKind::Parse => {
            let value = json_input(b, &call.args[0].value, json.format(0))?;
            let value = json_cast(b, value, SqlType::Json)?;
            Ok(if json.has_unique_keys { sql_json::with_unique_keys(value) } else { value })
        }
        JsonKind::Scalar => {
            let value = typed_expr(b, &call.args[0].value)?;
            Ok(b.resolver.resolve_scalar("to_json", vec![value], b.at(pos))?)
        }
        JsonKind::Serialize => json_serialize(b, &call.args[0].value, json, pos),
        JsonKind::Object | JsonKind::Array => json_constructor(b, call, json, pos),
        JsonKind::ArrayOfQuery => bind_expr(b, &call.args[0].value),
        JsonKind::ObjectAgg | JsonKind::ArrayAgg { .. } => json_aggregate(b, call, json, pos),
        JsonKind::Path(function) => json_path_call(b, call, json, function, pos),
        JsonKind::Table(_) => Err(misplaced_json_table(b, pos)),
    })?;
    Ok(expr)
}

fn json_predicate(
    binder: &mut Binder<'_>,
    ast: &Ast,
    item: ItemType,
    json: &JsonCall,
) -> Result<Expr> {
    let value = typed_expr(binder, ast)?;
    let value = match value.sql_type().clone() {
        SqlType::Json | SqlType::Jsonb | SqlType::Bytea => value,
        ty if is_string(&ty) => json_cast(binder, value, SqlType::Text)?,
        ty => {
            let message = format!("cannot use type {} in IS JSON predicate", ty.name());
            return Err(binder.error(sqlstate::DATATYPE_MISMATCH, message, ast.pos));
        }
    };
    Ok(sql_json::is_json(value, item, json.has_unique_keys))
}

fn json_serialize(binder: &mut Binder<'_>, ast: &Ast, json: &JsonCall, pos: Pos) -> Result<Expr> {
    let value = json_input(binder, ast, json.format(0))?;
    let to = json_returning(binder, json)?.unwrap_or_else(|| SqlType::Text.into());
    if !is_string(&to.ty) && to.ty != SqlType::Bytea {
        let name = to.ty.name();
        let message = format!("cannot use type {name} in RETURNING clause of JSON_SERIALIZE()");
        let error = binder.error(sqlstate::DATATYPE_MISMATCH, message, pos);
        return Err(error.with_hint("Try returning a string type or bytea."));
    }
    json_output(binder, value, Some(to), pos)
}

fn json_constructor(
    binder: &mut Binder<'_>,
    call: &Call,
    json: &JsonCall,
    pos: Pos,
) -> Result<Expr> {
    let args = json_operands(binder, call, json)?;
    let to = json_returning(binder, json)?;
    let ty = if builds_jsonb(&args, to.as_ref()) { SqlType::Jsonb } else { SqlType::Json };
    let value = match json.kind {
        JsonKind::Object => sql_json::object(args, json.skips_nulls, json.has_unique_keys, ty),
        _ => sql_json::array(args, json.skips_nulls, ty),
    };
    json_output(binder, value, to, pos)
}

fn json_aggregate(binder: &mut Binder<'_>, call: &Call, json: &JsonCall, pos: Pos) -> Result<Expr> {
    if matches!(json.kind, JsonKind::ArrayAgg { is_of_query: true })
        && binder.level().scope.columns.len() != 1
    {
        return Err(binder.error(
            sqlstate::SYNTAX_ERROR,
            "subquery must return only one column",
            pos,
        ));
    }
    let was = binder.level().in_aggregate;
    binder.level().in_aggregate |= call.over.is_none();
    let args = json_operands(binder, call, json);
    binder.level().in_aggregate = was;
    let (args, to) = (args?, json_returning(binder, json)?);
    let name = [
        if builds_jsonb(&args, to.as_ref()) { "jsonb" } else { "json" },
        if matches!(json.kind, JsonKind::ObjectAgg) { "_object_agg" } else { "_agg" },
        if json.has_unique_keys { "_unique" } else { "" },
        if json.skips_nulls { "_strict" } else { "" },
    ];
    let options = CallOptions::at(binder.at(pos));
    let resolved = binder.resolver.resolve_function(&name.concat(), args, &options)?;
    let bound = Bound::Resolved(resolved, None);
    let value = call::call_with_clauses(binder, call, bound, &Collation::Default, pos)?;
    json_output(binder, value, to, pos)
}

fn json_operands(binder: &mut Binder<'_>, call: &Call, json: &JsonCall) -> Result<Vec<Expr>> {
    let args = call.args.iter().enumerate();
    args.map(|(at, arg)| json_operand(binder, &arg.value, json.format(at))).collect()
}

/// A value that is JSON text only if its FORMAT clause says so.
fn json_operand(binder: &mut Binder<'_>, ast: &Ast, format: JsonFormat) -> Result<Expr> {
    match format {
        JsonFormat::Unspecified => Ok(collated(binder, |b| typed_expr(b, ast))?.0),
        JsonFormat::Json | JsonFormat::Utf8 => json_input(binder, ast, format),
    }
}

/// A value that is JSON text, as json or jsonb.
fn json_input(binder: &mut Binder<'_>, ast: &Ast, format: JsonFormat) -> Result<Expr> {
    let (value, _) = collated(binder, |b| typed_expr(b, ast))?;
    let text = match value.sql_type().clone() {
        SqlType::Bytea => utf8_conversion(binder, "convert_from", value, ast.pos)?,
        _ if format == JsonFormat::Utf8 => {
            let message = "JSON ENCODING clause is only allowed for bytea input type";
            return Err(binder.error(sqlstate::DATATYPE_MISMATCH, message, ast.pos));
        }
        SqlType::Json | SqlType::Jsonb => return Ok(value),
        ty if is_string(&ty) => value,
        _ => {
            let how = if format == JsonFormat::Json { "explicit" } else { "implicit" };
            let message = format!("cannot use non-string types with {how} FORMAT JSON clause");
            return Err(binder.error(sqlstate::DATATYPE_MISMATCH, message, ast.pos));
        }
    };
    json_cast(binder, text, SqlType::Json)
}

fn json_cast(binder: &Binder<'_>, value: Expr, to: SqlType) -> Result<Expr> {
    binder.resolver.coerce(value, &to.into(), CoercionContext::Explicit)
}

fn utf8_conversion(binder: &Binder<'_>, function: &str, value: Expr, pos: Pos) -> Result<Expr> {
    let args = vec![value, Expr::unknown("UTF8", None::<u32>)];
    binder.resolver.resolve_scalar(function, args, binder.at(pos))
}

fn json_returning(binder: &Binder<'_>, json: &JsonCall) -> Result<Option<ColumnType>> {
    json.returning.as_ref().map(|(name, format)| json_type(binder, name, *format)).transpose()
}

/// The type after RETURNING, or of a column of JSON_TABLE.
fn json_type(
    binder: &Binder<'_>,
    name: &syntax::ast::TypeName,
    format: JsonFormat,
) -> Result<ColumnType> {
    let ty = bind_type(binder, name)?;
    let element = ty.ty.element_type().unwrap_or_else(|| ty.ty.clone());
    let holds_json =
        is_string(&ty.ty) || matches!(ty.ty, SqlType::Json | SqlType::Jsonb | SqlType::Bytea);
    let message = match format {
        _ if matches!(element.category(), Category::Pseudo | Category::Unknown) => {
            "returning pseudo-types is not supported in SQL/JSON functions"
        }
        JsonFormat::Utf8 if ty.ty != SqlType::Bytea => {
            "cannot set JSON encoding for non-bytea output types"
        }
        JsonFormat::Json if !holds_json => "cannot use JSON format with non-string output types",
        _ => return Ok(ty),
    };
    Err(binder.error(sqlstate::FEATURE_NOT_SUPPORTED, message, name.pos))
}

/// Converts json or jsonb to the type after RETURNING.
fn json_output(
    binder: &mut Binder<'_>,
    value: Expr,
    to: Option<ColumnType>,
    pos: Pos,
) -> Result<Expr> {
    let Some(to) = to else { return Ok(value) };
    let value = if to.ty == SqlType::Bytea {
        utf8_conversion(binder, "convert_to", json_cast(binder, value, SqlType::Text)?, pos)?
    } else {
        let (base, at) = (ColumnType::new(to.ty.clone(), to.typmod), binder.at(pos));
        binder.resolver.coerce(value, &base, CoercionContext::Assignment).map_err(|e| e.at(at))?
    };
    as_domain(binder, value, &to)
}

fn is_string(ty: &SqlType) -> bool {
    ty.category() == Category::String
}

/// Without RETURNING, one jsonb argument makes the result jsonb.
fn builds_jsonb(args: &[Expr], returning: Option<&ColumnType>) -> bool {
    match returning {
        Some(to) => to.ty == SqlType::Jsonb,
        None => args.iter().any(|arg| *arg.sql_type() == SqlType::Jsonb),
    }
}
