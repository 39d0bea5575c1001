//! Searches for a substring in a nondeterministic collation, where a match may have another length than the pattern.
//!
//! The binder puts these in the place of the plain functions, which the optimizer may take for tests of bytes.

use crate::args::{int4, text, texts};
use datum::{Collator, Datum};
use expr::limits::check_bytes;
use expr::registry::Registry;
use expr::work::STEP;
use expr::{EvalContext, EvalResult, Invocation, Result};
use sql_error::SqlError;
use std::ops::Range;

pub(crate) fn register(r: &mut Registry) {
    r.strict("collated_strpos(text, text) int4", |args, call| {
        let (whole, part) = (text(args, 0)?, text(args, 1)?);
        let start = match part {
            "" => Some(0),
            _ => Search::of(call).find(whole, 0, part)?.map(|found| found.start),
        };
        Ok(Datum::Int4(start.map_or(0, |at| whole[..at].chars().count() as i32 + 1)))
    });
    r.strict("collated_replace(text, text, text) text", |args, call| {
        let (whole, to) = (text(args, 0)?, text(args, 2)?);
        let parts = Search::of(call).split(whole, text(args, 1)?)?;
        check_bytes(whole.len().saturating_add(to.len().saturating_mul(parts.len())))?;
        Ok(parts.join(to).into())
    });
    r.strict("collated_split_part(text, text, int4) text", split_part);
    for signature in [
        "collated_string_to_array(text, text) text[]",
        "collated_string_to_array(text, text, text) text[]",
    ] {
        r.lenient(signature, to_array);
    }
}

fn split_part(args: &[Datum], call: &Invocation<'_>) -> EvalResult {
    let parts = Search::of(call).split(text(args, 0)?, text(args, 1)?)?;
    let at = match int4(args, 2)? {
        0 => return Err(SqlError::invalid_parameter("field position must not be zero")),
        number @ 1.. => Some(number.unsigned_abs() as usize - 1),
        number => parts.len().checked_sub(number.unsigned_abs() as usize),
    };
    Ok(Datum::text(at.and_then(|at| parts.get(at).copied()).unwrap_or("")))
}

fn to_array(args: &[Datum], call: &Invocation<'_>) -> EvalResult {
    let (Some(whole), search) = (args[0].as_str(), Search::of(call)) else {
        return Ok(Datum::Null);
    };
    check_bytes(whole.len().saturating_mul(size_of::<Datum>()))?;
    let parts = match args[1].as_str() {
        _ if whole.is_empty() => Vec::new(),
        None => whole.split_inclusive(|_| true).collect(),
        Some(separator) => search.split(whole, separator)?,
    };
    let null = args.get(2).and_then(Datum::as_str);
    let mut items = Vec::with_capacity(parts.len());
    for part in parts {
        let is_null = null.map(|null| search.equal(part, null)).transpose()? == Some(true);
        items.push(if is_null { Datum::Null } else { Datum::text(part) });
    }
    Ok(texts(items))
}

struct Search<'a> {
    collator: Option<&'a Collator>,
    ctx: &'a EvalContext<'a>,
}

impl<'a> Search<'a> {
    fn of(call: &'a Invocation<'a>) -> Self {
        Self {
            collator: call.bound.order.as_ref().and_then(datum::TextOrder::collator),
            ctx: call.ctx,
        }
    }

    fn equal(&self, a: &str, b: &str) -> Result<bool> {
        self.ctx.charge(STEP + a.len() + b.len())?;
        Ok(self.collator.map_or(a == b, |own| own.compare(a, b).is_eq()))
    }

    /// The bytes of the first match from byte `from` on. Of those that begin at one place, the longest counts.
    fn find(&self, whole: &str, from: usize, part: &str) -> Result<Option<Range<usize>>> {
        for start in whole[from..].char_indices().map(|(at, _)| from + at) {
            for end in
                whole[start..].char_indices().rev().map(|(at, own)| start + at + own.len_utf8())
            {
                if self.equal(&whole[start..end], part)? {
                    return Ok(Some(start..end));
                }
            }
        }
        Ok(None)
    }

    /// What is before, between and after the matches.
    fn split<'t>(&self, whole: &'t str, separator: &str) -> Result<Vec<&'t str>> {
        let (mut parts, mut from) = (Vec::new(), 0);
        while !separator.is_empty()
            && let Some(found) = self.find(whole, from, separator)?
        {
            parts.push(&whole[from..found.start]);
            from = found.end;
        }
        parts.push(&whole[from..]);
        Ok(parts)
    }
}
