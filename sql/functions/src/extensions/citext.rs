//! Pattern operators and string functions that ignore case when their argument is a `citext`.
//!
//! Most of them call the function of `text` that does the same, with the flag `i`.
//! <https://www.postgresql.org/docs/15/citext.html>

use crate::args::{int4, text, text_or};
use datum::{Datum, SqlType};
use expr::registry::{self, Registry};
use expr::{ArgPattern, Ctype, EvalResult, FunctionDef, FunctionKind, Invocation, Result};
use metering::Metered;
use sql_error::SqlError;

pub(crate) fn register(r: &mut Registry) {
    for symbol in ["~", "~*", "!~", "!~*", "~~", "~~*", "!~~", "!~~*"] {
        for pattern in ["citext", "text"] {
            r.operator(format!("citext {symbol} {pattern} bool").leak(), |args, call| {
                let insensitive = format!("{}*", call.bound.def.name.trim_end_matches('*'));
                call_text(registry::operators(&insensitive), args, call)
            });
        }
    }
    for flags in ["", ", text"] {
        for name in ["regexp_match", "regexp_split_to_array"] {
            r.strict(format!("{name}(citext, citext{flags}) text[]").leak(), |args, call| {
                call_namesake(&ignoring_case(args, 2)?, call)
            });
        }
        r.strict(
            format!("regexp_replace(citext, citext, text{flags}) text").leak(),
            |args, call| call_namesake(&ignoring_case(args, 3)?, call),
        );
        for (name, result) in [("regexp_matches", "text[]"), ("regexp_split_to_table", "text")] {
            r.set(format!("{name}(citext, citext{flags}) {result}").leak(), |args, call| {
                match text_overload(registry::functions(call.bound.def.name), 3) {
                    Some(FunctionKind::Set { kernel, .. }) => {
                        kernel(&ignoring_case(args, 2)?, call)
                    }
                    _ => Err(no_text_overload(call)),
                }
            });
        }
    }
    r.strict("strpos(citext, citext) int4", |args, call| {
        call_namesake(&[lower(args, 0)?, lower(args, 1)?], call)
    });
    r.strict("replace(citext, citext, citext) text", |args, call| {
        let args = [args[0].clone(), literal_pattern(args)?, args[2].clone(), "gi".into()];
        call_text(registry::functions("regexp_replace"), &args, call)
    });
    r.strict("split_part(citext, citext, int4) text", |args, call| {
        let split = [args[0].clone(), literal_pattern(args)?, "i".into()];
        let parts = call_text(registry::functions("regexp_split_to_array"), &split, call)?;
        let wanted = [int4(args, 2)?];
        Ok(parts.as_array().and_then(|parts| parts.get(&wanted)).cloned().into())
    });
    r.strict("translate(citext, citext, text) text", |args, call| {
        let first = call_namesake(&[args[0].clone(), lower(args, 1)?, args[2].clone()], call)?;
        let upper = Ctype::Unicode.to_upper(text(args, 1)?);
        call_namesake(&[first, upper.into(), args[2].clone()], call)
    });
}

fn lower(args: &[Datum], index: usize) -> EvalResult {
    Ok(Ctype::Unicode.to_lower(text(args, index)?).into())
}

/// A regular expression that matches the second argument.
fn literal_pattern(args: &[Datum]) -> EvalResult {
    let escaped = |c: char| c.is_ascii_punctuation().then_some('\\').into_iter().chain([c]);
    Ok(text(args, 1)?.chars().flat_map(escaped).metered().collect::<String>().into())
}

/// The arguments with `i` added to the flags at `flags_index`, unless these ask for `c`.
fn ignoring_case(args: &[Datum], flags_index: usize) -> Result<Vec<Datum>> {
    let flags = text_or(args, flags_index, "")?;
    let flags = if flags.contains('c') { flags.to_owned() } else { format!("{flags}i") };
    Ok(args.iter().take(flags_index).cloned().chain([flags.into()]).collect())
}

fn call_namesake(args: &[Datum], call: &Invocation<'_>) -> EvalResult {
    call_text(registry::functions(call.bound.def.name), args, call)
}

fn call_text(overloads: &[FunctionDef], args: &[Datum], call: &Invocation<'_>) -> EvalResult {
    match text_overload(overloads, args.len()) {
        Some(FunctionKind::Scalar(kernel)) => kernel(args, call),
        _ => Err(no_text_overload(call)),
    }
}

/// The overload that takes `count` texts.
fn text_overload(overloads: &[FunctionDef], count: usize) -> Option<&FunctionKind> {
    let is_text = |arg: &ArgPattern| *arg == ArgPattern::Exact(SqlType::Text);
    let found =
        overloads.iter().find(|def| def.args.len() == count && def.args.iter().all(is_text));
    found.map(|def| &def.kind)
}

fn no_text_overload(call: &Invocation<'_>) -> SqlError {
    SqlError::internal(format!("{} has no overload for text", call.bound.def.name))
}
