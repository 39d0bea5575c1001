//! LIKE, ILIKE and regular expressions as operators.

use crate::args::{bytes, text};
use crate::like;
use crate::regex::{Flags, Search};
use datum::Datum;
use expr::registry::Registry;
use expr::{EvalResult, Invocation, Result};

pub(super) fn register(r: &mut Registry) {
    // The binder puts these in the place of LIKE in a nondeterministic collation, which nothing may take for a test of bytes.
    r.strict("collated_like(text, text) bool", |args, call| {
        Ok(Datum::Bool(collated_like(args, call)?))
    });
    r.strict("collated_not_like(text, text) bool", |args, call| {
        Ok(Datum::Bool(!collated_like(args, call)?))
    });
    for signature in ["text ~~ text bool", "name ~~ text bool", "bpchar ~~ text bool"] {
        r.operator(signature, |args, call| {
            Ok(Datum::Bool(like::matches(text(args, 0)?, text(args, 1)?, call.ctx)?))
        });
    }
    for signature in ["text !~~ text bool", "name !~~ text bool", "bpchar !~~ text bool"] {
        r.operator(signature, |args, call| {
            Ok(Datum::Bool(!like::matches(text(args, 0)?, text(args, 1)?, call.ctx)?))
        });
    }
    for signature in ["text ~~* text bool", "name ~~* text bool", "bpchar ~~* text bool"] {
        r.operator(signature, |args, call| Ok(Datum::Bool(ilike(args, call)?)));
    }
    for signature in ["text !~~* text bool", "name !~~* text bool", "bpchar !~~* text bool"] {
        r.operator(signature, |args, call| Ok(Datum::Bool(!ilike(args, call)?)));
    }
    r.operator("bytea ~~ bytea bool", |args, call| {
        Ok(Datum::Bool(like::matches_bytes(bytes(args, 0)?, bytes(args, 1)?, call.ctx)?))
    });
    r.operator("bytea !~~ bytea bool", |args, call| {
        Ok(Datum::Bool(!like::matches_bytes(bytes(args, 0)?, bytes(args, 1)?, call.ctx)?))
    });
    for signature in ["text ~ text bool", "name ~ text bool", "bpchar ~ text bool"] {
        r.operator(signature, |args, call| regex(args, call, false, false));
    }
    for signature in ["text ~* text bool", "name ~* text bool", "bpchar ~* text bool"] {
        r.operator(signature, |args, call| regex(args, call, true, false));
    }
    for signature in ["text !~ text bool", "name !~ text bool", "bpchar !~ text bool"] {
        r.operator(signature, |args, call| regex(args, call, false, true));
    }
    for signature in ["text !~* text bool", "name !~* text bool", "bpchar !~* text bool"] {
        r.operator(signature, |args, call| regex(args, call, true, true));
    }
}

fn ilike(args: &[Datum], call: &Invocation<'_>) -> Result<bool> {
    let lower = |index| text(args, index).map(|text| call.bound.ctype.to_lower(text));
    like::matches(&lower(0)?, &lower(1)?, call.ctx)
}

fn regex(args: &[Datum], call: &Invocation<'_>, ignore_case: bool, negated: bool) -> EvalResult {
    let flags = Flags { ignore_case, ..Flags::default() };
    let search = Search::new(text(args, 0)?, text(args, 1)?, flags, call)?;
    Ok(Datum::Bool(search.is_match()? != negated))
}

fn collated_like(args: &[Datum], call: &Invocation<'_>) -> Result<bool> {
    let (subject, pattern) = (text(args, 0)?, text(args, 1)?);
    match call.bound.order.as_ref().and_then(datum::TextOrder::collator) {
        Some(collator) => like::matches_in(collator, subject, pattern, call.ctx),
        None => like::matches(subject, pattern, call.ctx),
    }
}
