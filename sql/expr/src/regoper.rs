//! Operators by oid and by name: the text forms of `regoper`, such as `||/`, and of `regoperator`, such as `-(NONE,integer)`.

use crate::context::EvalContext;
use crate::error::Result;
use crate::registry;
use crate::routines::{argument_names, argument_type, display_name};
use crate::tree::{ArgPattern, FuncRef};
use datum::SqlType;
use datum::blanks::TrimBlanks;
use sql_error::{SqlError, sqlstate};
use std::sync::LazyLock;

static BY_OID: LazyLock<Vec<FuncRef>> = LazyLock::new(registry::all_operators);

/// How a built-in operator prints. An overloaded symbol without operands has its schema, as in PostgreSQL.
pub fn name(ty: &SqlType, oid: u32) -> Option<String> {
    let def = BY_OID[BY_OID.binary_search_by_key(&oid, |def| def.oid).ok()?];
    let symbol = def.name;
    Some(match (ty, &def.args[..]) {
        (SqlType::Regoperator, [left, right]) => format!("{symbol}({left},{right})"),
        (SqlType::Regoperator, [right]) => format!("{symbol}(NONE,{right})"),
        _ if registry::operators(symbol).len() > 1 => format!("pg_catalog.{symbol}"),
        _ => symbol.to_owned(),
    })
}

pub fn is_built_in(symbol: &str) -> bool {
    !registry::operators(symbol).is_empty()
}

/// The operator that a `regoper` or a `regoperator` names.
///
/// # Errors
/// 42883; 42725 for an overloaded symbol without operands; 22P02, 42704, 42P02 or 54023 for invalid operands.
pub(crate) fn parse(ty: &SqlType, text: &str, ctx: &EvalContext<'_>) -> Result<u32> {
    let (name, operands) = match (ty, text.split_once('(')) {
        (SqlType::Regoper, _) => (text, None),
        (_, Some((name, rest))) => (name, Some(operand_types(rest, ctx)?)),
        (_, None) => {
            return Err(SqlError::new(
                sqlstate::INVALID_TEXT_REPRESENTATION,
                "expected a left parenthesis",
            ));
        }
    };
    let (prefix, symbol) = name.split_at(name.rfind('.').map_or(0, |dot| dot + 1));
    let symbol = symbol.trim_blanks().trim_matches('"');
    // The catalog keeps an operator as a routine that is named by its symbol.
    let routine = format!("{prefix}\"{symbol}\"");
    ctx.facts.object_names().authorize_lookup(&routine)?;
    let mut defined = ctx.facts.object_names().routines_named(&routine);
    defined.retain(|(oid, _)| ctx.facts.object_names().operator_name(ty, *oid).is_some());
    let sees_built_ins = matches!(display_name(prefix).as_str(), "" | "pg_catalog.");
    let built_ins = registry::operators(symbol).iter().filter(|_| sees_built_ins);
    let built_ins =
        built_ins.map(|def| (def.oid, Vec::from_iter(def.args.iter().map(ArgPattern::oid))));
    let mut found = built_ins
        .chain(defined)
        .filter(|(_, own)| operands.as_ref().is_none_or(|types| types == own));
    match (found.next(), found.next()) {
        (None, _) => Err(SqlError::new(
            sqlstate::UNDEFINED_FUNCTION,
            format!("operator does not exist: {text}"),
        )),
        (Some(_), Some(_)) if operands.is_none() => Err(SqlError::new(
            sqlstate::AMBIGUOUS_FUNCTION,
            format!("more than one operator named {text}"),
        )),
        (Some((oid, _)), _) => Ok(oid),
    }
}

/// `text` follows the opening parenthesis. A prefix operator has one type.
fn operand_types(text: &str, ctx: &EvalContext<'_>) -> Result<Vec<u32>> {
    let is_none = |name: &str| name.eq_ignore_ascii_case("none");
    let oid = |name: &str| if is_none(name) { Ok(0) } else { argument_type(name, ctx) };
    match argument_names(text)?[..] {
        [left, right] if is_none(left) => Ok(vec![oid(right)?]),
        [left, right] => Ok(vec![oid(left)?, oid(right)?]),
        [_] => Err(SqlError::new(sqlstate::UNDEFINED_PARAMETER, "missing argument")
            .with_hint("Use NONE to denote the missing argument of a unary operator.")),
        _ => Err(SqlError::new(sqlstate::TOO_MANY_ARGUMENTS, "too many arguments")
            .with_hint("Provide two argument types for operator.")),
    }
}
