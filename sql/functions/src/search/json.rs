//! Text search in JSON documents. Each key or value is a text of its own: no phrase spans two of them.

use super::vectors::VectorBuilder;
use super::{Config, configurable};
use crate::args::jsonb;
use crate::json_text::{Piece, pieces, unquote};
use datum::{Datum, Jsonb};
use expr::cast::{output_text, parse_input};
use expr::limits::push_json_string;
use expr::registry::Registry;
use expr::{EvalContext, EvalResult, Invocation, Result};
use sql_error::SqlError;
use std::collections::HashSet;

pub(super) fn register(r: &mut Registry) {
    configurable(r, "to_tsvector(json) tsvector", to_tsvector);
    configurable(r, "to_tsvector(jsonb) tsvector", to_tsvector);
    configurable(r, "json_to_tsvector(json, jsonb) tsvector", to_tsvector);
    configurable(r, "jsonb_to_tsvector(jsonb, jsonb) tsvector", to_tsvector);
}

/// A `json` or `jsonb` with each string value replaced.
pub(super) fn map_strings(
    document: &Datum,
    ctx: &EvalContext<'_>,
    replace: impl Fn(&str) -> Result<String>,
) -> EvalResult {
    let (ty, mut out) = (document.natural_type(), String::new());
    for (piece, text) in pieces(&output_text(document, &ty, ctx)?) {
        match piece {
            Piece::String => {
                push_json_string(&replace(&unquote(text)?.unwrap_or_default())?, &mut out)?
            }
            _ => out.push_str(text),
        }
    }
    parse_input(&ty.into(), &out, ctx)
}

fn to_tsvector(args: &[Datum], call: &Invocation<'_>) -> EvalResult {
    let (config, args) = Config::of_call(args, call)?;
    let wanted = if args.len() > 1 { filter(jsonb(args, 1)?)? } else { [Piece::String].into() };
    let mut builder = VectorBuilder::default();
    for (piece, text) in pieces(&output_text(&args[0], &args[0].natural_type(), call.ctx)?) {
        if wanted.contains(&piece)
            && builder.add(&config, &unquote(text)?.unwrap_or_default(), call.ctx)?
        {
            builder.skip_position();
        }
    }
    builder.finish()
}

fn filter(flags: &Jsonb) -> Result<HashSet<Piece>> {
    let flags = match flags {
        Jsonb::Object(_) => {
            return Err(SqlError::invalid_parameter(
                "wrong flag type, only arrays and scalars are allowed",
            ));
        }
        Jsonb::Array(items) => items,
        scalar => std::slice::from_ref(scalar),
    };
    let invalid = |message: &str| {
        let hint = r#"Possible values are: "string", "numeric", "boolean", "key", and "all"."#;
        Err(SqlError::invalid_parameter(message).with_hint(hint))
    };
    let mut wanted = HashSet::new();
    for flag in flags {
        let Jsonb::String(flag) = flag else {
            return invalid("flag array element is not a string");
        };
        metering::reserve((1 + metering::ALLOWANCE) * flag.len());
        match &*flag.to_ascii_lowercase() {
            "all" => wanted.extend([Piece::Key, Piece::String, Piece::Number, Piece::Boolean]),
            "key" => wanted.extend([Piece::Key]),
            "string" => wanted.extend([Piece::String]),
            "numeric" => wanted.extend([Piece::Number]),
            "boolean" => wanted.extend([Piece::Boolean]),
            _ => return invalid(&format!("wrong flag in flag array: \"{flag}\"")),
        }
    }
    Ok(wanted)
}
