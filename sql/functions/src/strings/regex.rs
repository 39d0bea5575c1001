//! regexp_match, regexp_matches, regexp_replace, regexp_split_to_*, regexp_count/instr/like/substr, substring(.. from ..).

use crate::args::{int4_or, text, text_or};
use crate::regex::{Flags, Search};
use crate::rows::one_column;
use datum::{Datum, SqlType};
use expr::limits::check_bytes;
use expr::registry::Registry;
use expr::{EvalResult, Invocation, Result};
use sql_error::SqlError;
use std::ops::Range;

pub(crate) fn register(r: &mut Registry) {
    for signature in ["regexp_match(text, text) text[]", "regexp_match(text, text, text) text[]"] {
        r.strict(signature, |args, call| {
            let mut search = search(args, flags_without_global(args, 2, call)?, call)?;
            Ok(next_groups(&mut search, text(args, 0)?)?.unwrap_or_default())
        });
    }
    for signature in
        ["regexp_matches(text, text) text[]", "regexp_matches(text, text, text) text[]"]
    {
        r.set(signature, |args, call| {
            let flags = Flags::parse(text_or(args, 2, "")?)?;
            let mut search = search(args, flags, call)?;
            let mut rows = Vec::new();
            let mut bytes = 0;
            while let Some(row) = next_groups(&mut search, text(args, 0)?)? {
                bytes += size_of::<Vec<Datum>>() + row.size_bytes();
                check_bytes(bytes)?;
                rows.push(vec![row]);
                if !flags.global {
                    break;
                }
            }
            Ok(rows)
        });
    }
    for signature in
        ["regexp_replace(text, text, text) text", "regexp_replace(text, text, text, text) text"]
    {
        r.strict(signature, |args, call| {
            let flags = Flags::parse(text_or(args, 3, "")?)?;
            replace(search(args, flags, call)?, args, if flags.global { 0 } else { 1 })
        });
    }
    for signature in [
        "regexp_replace(text, text, text, int4) text",
        "regexp_replace(text, text, text, int4, int4) text",
        "regexp_replace(text, text, text, int4, int4, text) text",
    ] {
        r.strict(signature, |args, call| {
            let flags = Flags::parse(text_or(args, 5, "")?)?;
            let (from, nth) = (start(args, 3)?, at_least(0, "n", args, 4, 1)?);
            replace(search(args, flags, call)?.starting_at(from), args, nth)
        });
    }
    for signature in [
        "regexp_split_to_array(text, text) text[]",
        "regexp_split_to_array(text, text, text) text[]",
    ] {
        r.strict(signature, |args, call| Ok(crate::args::texts(split(args, call)?)));
    }
    for signature in
        ["regexp_split_to_table(text, text) text", "regexp_split_to_table(text, text, text) text"]
    {
        r.set(signature, |args, call| one_column(split(args, call)?.into_iter().map(Datum::from)));
    }
    register_counted(r);
    // substring(s from pattern); the three-argument form's pattern is SIMILAR TO's.
    r.strict("substring(text, text) text", |args, call| {
        first_group(text(args, 0)?, text(args, 1)?, call)
    });
    for signature in
        ["substring(text, text, text) text", "substring_similar(text, text, text) text"]
    {
        r.strict(signature, |args, call| {
            let pattern = crate::like::similar_to_regex(
                text(args, 1)?,
                Some(text(args, 2)?),
                call.bound.gives_released_result,
            )?;
            first_group(text(args, 0)?, &pattern, call)
        });
    }
}

/// The text and the pattern are the first two arguments.
fn search<'a>(args: &'a [Datum], flags: Flags, call: &Invocation<'a>) -> Result<Search<'a>> {
    Search::new(text(args, 0)?, text(args, 1)?, flags, call)
}

fn flags_without_global(args: &[Datum], index: usize, call: &Invocation<'_>) -> Result<Flags> {
    let flags = Flags::parse(text_or(args, index, "")?)?;
    if flags.global {
        let function = call.bound.def.name;
        let error = SqlError::invalid_parameter(format!(
            "{function}() does not support the \"global\" option"
        ));
        return Err(match function {
            "regexp_match" => error.with_hint("Use the regexp_matches function instead."),
            _ => error,
        });
    }
    Ok(flags)
}

/// The groups of the next match, or the whole match where the pattern has none.
fn next_groups(search: &mut Search<'_>, s: &str) -> Result<Option<Datum>> {
    let Some(found) = search.next_match()? else { return Ok(None) };
    let groups = search.groups(found)?;
    check_bytes(groups.iter().flatten().map(Range::len).sum())?;
    let shown = groups.into_iter().skip(usize::from(search.group_count() > 0));
    let items = shown.map(|group| group.map(|group| &s[group]).into()).collect();
    Ok(Some(Datum::array(SqlType::Text, items)))
}

fn first_group(s: &str, pattern: &str, call: &Invocation<'_>) -> EvalResult {
    let search = Search::new(s, pattern, Flags::default(), call)?;
    Ok(nth_match(search, 1, 1)?.map(|group| &s[group]).into())
}

/// A group of the `nth` match. A pattern without groups is its own first one.
fn nth_match(mut search: Search<'_>, nth: usize, group: usize) -> Result<Option<Range<usize>>> {
    for _ in 1..nth {
        if search.next_match()?.is_none() {
            return Ok(None);
        }
    }
    match search.next_match()? {
        Some(found) if group > usize::from(search.group_count() == 0) => {
            Ok(search.groups(found)?.get(group).cloned().flatten())
        }
        found => Ok(found),
    }
}

/// `nth` 0: all matches.
fn replace(mut search: Search<'_>, args: &[Datum], nth: usize) -> EvalResult {
    let (s, by) = (text(args, 0)?, text(args, 2)?);
    let mut out = String::with_capacity(s.len());
    let (mut copied, mut count) = (0, 0);
    while let Some(found) = search.next_match()? {
        count += 1;
        if count < nth {
            continue;
        }
        out.push_str(&s[copied..found.start]);
        copied = found.end;
        let groups = if by.contains('\\') { search.groups(found)? } else { Vec::new() };
        expand(by, s, &groups, &mut out)?;
        if count == nth {
            break;
        }
    }
    out.push_str(&s[copied..]);
    check_bytes(out.len())?;
    Ok(out.into())
}

/// `\1` to `\9` are groups, `\&` the whole match, `\\` a backslash.
fn expand(by: &str, s: &str, groups: &[Option<Range<usize>>], out: &mut String) -> Result<()> {
    check_bytes(out.len() + by.len())?;
    let mut chars = by.chars();
    while let Some(c) = chars.next() {
        if c != '\\' {
            out.push(c);
            continue;
        }
        let group = match chars.next() {
            Some('&') => 0,
            Some(digit @ '1'..='9') => digit as usize - '0' as usize,
            Some('\\') => {
                out.push('\\');
                continue;
            }
            Some(other) => {
                out.push('\\');
                out.push(other);
                continue;
            }
            None => {
                out.push('\\');
                continue;
            }
        };
        if let Some(group) = groups.get(group).cloned().flatten() {
            check_bytes(out.len() + group.len())?;
            out.push_str(&s[group]);
        }
    }
    Ok(())
}

/// Empty matches split between characters, but not at the ends or right after a match.
fn split<'a>(args: &'a [Datum], call: &Invocation<'_>) -> Result<Vec<&'a str>> {
    let s = text(args, 0)?;
    let mut search = search(args, flags_without_global(args, 2, call)?, call)?;
    let mut parts = Vec::new();
    let mut last = 0;
    while let Some(found) = search.next_match()? {
        if found.start < s.len() && found.end > last {
            check_parts(parts.len() + 2, s)?;
            parts.push(&s[last..found.start]);
            last = found.end;
        }
    }
    parts.push(&s[last..]);
    Ok(parts)
}

/// # Errors
/// 54000: so many parts of a text are too large together.
pub(crate) fn check_parts(count: usize, s: &str) -> Result<()> {
    check_bytes(s.len().saturating_add(count.saturating_mul(Datum::text("").size_bytes())))
}

fn invalid_value(name: &str, value: impl std::fmt::Display) -> SqlError {
    SqlError::invalid_parameter(format!("invalid value for parameter \"{name}\": {value}"))
}

/// The optional integer argument at `index`.
fn at_least(min: i32, name: &str, args: &[Datum], index: usize, default: i32) -> Result<usize> {
    match int4_or(args, index, default)? {
        value if value < min => Err(invalid_value(name, value)),
        value => Ok(value as usize),
    }
}

/// The byte of the character that the argument at `index` numbers; past the end if there is none.
fn start(args: &[Datum], index: usize) -> Result<usize> {
    let s = text(args, 0)?;
    let mut boundaries = s.char_indices().map(|(at, _)| at).chain([s.len()]);
    Ok(boundaries.nth(at_least(1, "start", args, index, 1)? - 1).unwrap_or(s.len() + 1))
}

fn register_counted(r: &mut Registry) {
    for signature in [
        "regexp_count(text, text) int4",
        "regexp_count(text, text, int4) int4",
        "regexp_count(text, text, int4, text) int4",
    ] {
        r.strict(signature, |args, call| {
            let flags = flags_without_global(args, 3, call)?;
            let mut search = search(args, flags, call)?.starting_at(start(args, 2)?);
            let mut count = 0;
            while search.next_match()?.is_some() {
                count += 1;
            }
            Ok(Datum::Int4(count))
        });
    }
    for signature in ["regexp_like(text, text) bool", "regexp_like(text, text, text) bool"] {
        r.strict(signature, |args, call| {
            Ok(search(args, flags_without_global(args, 2, call)?, call)?.is_match()?.into())
        });
    }
    for signature in [
        "regexp_substr(text, text) text",
        "regexp_substr(text, text, int4) text",
        "regexp_substr(text, text, int4, int4) text",
        "regexp_substr(text, text, int4, int4, text) text",
        "regexp_substr(text, text, int4, int4, text, int4) text",
    ] {
        r.strict(signature, |args, call| {
            let s = text(args, 0)?;
            Ok(counted_match(args, 4, call)?.map(|found| &s[found]).into())
        });
    }
    for signature in [
        "regexp_instr(text, text) int4",
        "regexp_instr(text, text, int4) int4",
        "regexp_instr(text, text, int4, int4) int4",
        "regexp_instr(text, text, int4, int4, int4) int4",
        "regexp_instr(text, text, int4, int4, int4, text) int4",
        "regexp_instr(text, text, int4, int4, int4, text, int4) int4",
    ] {
        r.strict(signature, |args, call| {
            let s = text(args, 0)?;
            let after = match int4_or(args, 4, 0)? {
                option @ (0 | 1) => option == 1,
                other => return Err(invalid_value("endoption", other)),
            };
            let found = counted_match(args, 5, call)?;
            let at = found.map(|found| if after { found.end } else { found.start });
            Ok(Datum::Int4(at.map_or(0, |at| s[..at].chars().count() as i32 + 1)))
        });
    }
}

/// For the arguments `text, pattern, start, n`, and `flags, subexpr` from `flags_at` on.
fn counted_match(
    args: &[Datum],
    flags_at: usize,
    call: &Invocation<'_>,
) -> Result<Option<Range<usize>>> {
    let (from, nth) = (start(args, 2)?, at_least(1, "n", args, 3, 1)?);
    let group = at_least(0, "subexpr", args, flags_at + 1, 0)?;
    let search = search(args, flags_without_global(args, flags_at, call)?, call)?;
    nth_match(search.starting_at(from), nth, group)
}
