//! The kernels of JSON_OBJECT, JSON_ARRAY, IS JSON and WITH UNIQUE KEYS.

use crate::args::{boolean, int4, mismatch, text};
use crate::json_build::{key_text, write_json};
use crate::json_text;
use crate::operators::own;
use datum::{Datum, SqlType};
use expr::limits::push_json_string;
use expr::sql_json::ItemType;
use expr::work::STEP;
use expr::{EvalContext, EvalResult, Invocation, Result};
use sql_error::{SqlError, sqlstate};
use std::collections::HashSet;

/// Arguments: ABSENT ON NULL, WITH UNIQUE KEYS, then keys and values in turn.
pub(super) fn object(args: &[Datum], call: &Invocation<'_>) -> EvalResult {
    let (skips_nulls, has_unique_keys) = (boolean(args, 0)?, boolean(args, 1)?);
    let (mut out, mut keys) = (String::from("{"), HashSet::new());
    for at in (2..args.len() - 1).step_by(2) {
        if args[at].is_null() {
            return Err(match call.result_type() {
                SqlType::Jsonb => SqlError::invalid_parameter(format!(
                    "argument {}: key must not be null",
                    at - 1
                )),
                _ => SqlError::new(
                    sqlstate::NULL_VALUE_NOT_ALLOWED,
                    "null value not allowed for object key",
                ),
            });
        }
        let key = key_text(&args[at], call.arg_type(at), call.ctx)?;
        if has_unique_keys && !keys.insert(key.clone()) {
            let message = format!("duplicate JSON object key value: \"{key}\"");
            return Err(SqlError::new(sqlstate::DUPLICATE_JSON_OBJECT_KEY_VALUE, message));
        }
        if skips_nulls && args[at + 1].is_null() {
            continue;
        }
        out.push_str(if out.len() > 1 { ", " } else { "" });
        push_json_string(&key, &mut out)?;
        out.push_str(" : ");
        write_json(&args[at + 1], call.arg_type(at + 1), call.ctx, &mut out)?;
    }
    out.push('}');
    finish(out, call)
}

/// Arguments: ABSENT ON NULL, then the elements.
pub(super) fn array(args: &[Datum], call: &Invocation<'_>) -> EvalResult {
    let skips_nulls = boolean(args, 0)?;
    let mut out = String::from("[");
    for (at, element) in args.iter().enumerate().skip(1) {
        if skips_nulls && element.is_null() {
            continue;
        }
        out.push_str(if out.len() > 1 { ", " } else { "" });
        write_json(element, call.arg_type(at), call.ctx, &mut out)?;
    }
    out.push(']');
    finish(out, call)
}

fn finish(json: String, call: &Invocation<'_>) -> EvalResult {
    Ok(match call.result_type() {
        SqlType::Jsonb => own(datum::json::parse(&json)?),
        _ => Datum::Json(json.into()),
    })
}

/// Arguments: the value, its [`ItemType`], WITH UNIQUE KEYS.
pub(super) fn is_json(args: &[Datum], call: &Invocation<'_>) -> EvalResult {
    let (wanted, has_unique_keys) = (int4(args, 1)?, boolean(args, 2)?);
    let fits = |type_name: &str| {
        let found = match type_name {
            "array" => ItemType::Array,
            "object" => ItemType::Object,
            _ => ItemType::Scalar,
        };
        wanted == ItemType::Any as i32 || wanted == found as i32
    };
    let json: &str = match &args[0] {
        Datum::Jsonb(json) => return Ok(Datum::Bool(fits(json.type_name()))),
        Datum::Bytea(bytes) => datum::binary::text_of(bytes)?,
        Datum::Text(json) | Datum::Json(json) => json,
        _ => return mismatch(args),
    };
    Ok(Datum::Bool(match datum::json::validate(json) {
        Ok(()) => {
            fits(json_text::type_of(json.trim()))
                && !(has_unique_keys && has_duplicate_key(json, call.ctx)?)
        }
        Err(error) if error.sqlstate.starts_with("22") => false,
        Err(error) => return Err(error),
    }))
}

pub(super) fn with_unique_keys(args: &[Datum], call: &Invocation<'_>) -> EvalResult {
    if has_duplicate_key(text(args, 0)?, call.ctx)? {
        return Err(SqlError::new(
            sqlstate::DUPLICATE_JSON_OBJECT_KEY_VALUE,
            "duplicate JSON object key value",
        ));
    }
    Ok(args[0].clone())
}

/// Whether any object in valid JSON text has a key twice. A key is a string that a colon follows.
fn has_duplicate_key(json: &str, ctx: &EvalContext<'_>) -> Result<bool> {
    let mut open_objects: Vec<HashSet<Option<String>>> = Vec::new();
    let (mut string, mut is_in_string, mut is_escaped) = (0..0, false, false);
    for (at, byte) in json.bytes().enumerate() {
        match byte {
            _ if is_escaped => is_escaped = false,
            b'\\' => is_escaped = true,
            b'"' if is_in_string => (string.end, is_in_string) = (at + 1, false),
            b'"' => (string, is_in_string) = (at..at, true),
            _ if is_in_string => {}
            b'{' => open_objects.push(HashSet::new()),
            b'}' => _ = open_objects.pop(),
            b':' => {
                ctx.charge(STEP)?;
                let key = json_text::unquote(&json[string.clone()])?;
                if open_objects.last_mut().is_some_and(|keys| !keys.insert(key)) {
                    return Ok(true);
                }
            }
            _ => {}
        }
    }
    Ok(false)
}
