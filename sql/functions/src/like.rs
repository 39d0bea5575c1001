//! LIKE: `%` any run, `_` one character, backslash makes the next character itself. Another ESCAPE is rewritten
//! to backslashes first (`like_escape`), as PostgreSQL does.

use expr::{EvalContext, Result};
use sql_error::SqlError;
use std::borrow::Cow;

pub(crate) fn matches(subject: &str, pattern: &str, ctx: &EvalContext<'_>) -> Result<bool> {
    run(subject.as_bytes(), pattern.as_bytes(), true, ctx)
}

pub(crate) fn matches_bytes(subject: &[u8], pattern: &[u8], ctx: &EvalContext<'_>) -> Result<bool> {
    run(subject, pattern, false, ctx)
}

/// Greedy with one point to return to: after a `%`, only the latest one matters. The literal text that follows it is
/// found by a substring search, so only patterns with `_` can take time with the product of both lengths.
fn run(subject: &[u8], pattern: &[u8], characters: bool, ctx: &EvalContext<'_>) -> Result<bool> {
    let (mut s, mut p) = (0, 0);
    let mut retry: Option<(usize, usize)> = None;
    while s < subject.len() {
        let step = match pattern.get(p) {
            Some(b'%') => {
                let (literal, end) = literal_at(pattern, p + 1);
                if end == pattern.len() {
                    return Ok(subject[s..].ends_with(&literal));
                }
                let Some(found) = memchr::memmem::find(&subject[s..], &literal) else {
                    return Ok(false);
                };
                ctx.charge(found + literal.len())?;
                retry = Some((s + found, p));
                (s, p) = (s + found + literal.len(), end);
                continue;
            }
            Some(b'_') => Some((width(subject, s, characters), 1)),
            Some(b'\\') => match pattern.get(p + 1) {
                None => return Err(trailing_escape()),
                Some(literal) => (subject[s] == *literal).then_some((1, 2)),
            },
            Some(literal) => (subject[s] == *literal).then_some((1, 1)),
            None => None,
        };
        match (step, retry) {
            (Some((subject_bytes, pattern_bytes)), _) => {
                s += subject_bytes;
                p += pattern_bytes;
            }
            (None, Some((from, percent))) => {
                ctx.charge(s - from + 1)?;
                (s, p) = (from + width(subject, from, characters), percent);
            }
            (None, None) => return Ok(false),
        }
    }
    let rest = &pattern[p..];
    if rest.last() == Some(&b'\\')
        && rest.iter().take_while(|b| **b == b'%').count() + 1 == rest.len()
    {
        return Err(trailing_escape());
    }
    Ok(rest.iter().all(|b| *b == b'%'))
}

/// The text that the pattern matches from `start` up to its next wildcard, and where that stands. A backslash at the
/// pattern's end stops it too.
fn literal_at(pattern: &[u8], start: usize) -> (Cow<'_, [u8]>, usize) {
    let special = memchr::memchr3(b'%', b'_', b'\\', &pattern[start..]);
    let mut end = special.map_or(pattern.len(), |at| start + at);
    let mut literal = Cow::Borrowed(&pattern[start..end]);
    loop {
        let (byte, length) = match pattern[end..] {
            [] | [b'%' | b'_', ..] | [b'\\'] => return (literal, end),
            [b'\\', byte, ..] => (byte, 2),
            [byte, ..] => (byte, 1),
        };
        literal.to_mut().push(byte);
        end += length;
    }
}

fn width(subject: &[u8], at: usize, characters: bool) -> usize {
    if !characters {
        return 1;
    }
    match subject[at] {
        0..=0x7f => 1,
        0x80..=0xdf => 2,
        0xe0..=0xef => 3,
        0xf0..=0xff => 4,
    }
}

fn trailing_escape() -> SqlError {
    SqlError::new("22025", "LIKE pattern must not end with escape character")
}

/// `pattern LIKE .. ESCAPE escape` as a pattern whose escape is the backslash.
pub(crate) fn with_escape(pattern: &str, escape: &str) -> Result<String> {
    let mut chars = escape.chars();
    let (escape, more) = (chars.next(), chars.next());
    if more.is_some() {
        return Err(SqlError::new("22025", "invalid escape string")
            .with_hint("Escape string must be empty or one character."));
    }
    let mut out = String::with_capacity(pattern.len());
    let mut literal = false;
    for c in pattern.chars() {
        if Some(c) == escape && !literal {
            out.push('\\');
            literal = true;
        } else {
            if c == '\\' && !literal {
                out.push('\\');
            }
            out.push(c);
            literal = false;
        }
    }
    Ok(out)
}

/// SIMILAR TO as a regular expression of PostgreSQL's. `is_released`: an escaped letter is that letter, and the first `]` ends a class.
pub(crate) fn similar_to_regex(
    pattern: &str,
    escape: Option<&str>,
    is_released: bool,
) -> Result<String> {
    let escape = match escape {
        None => Some('\\'),
        Some(text) => {
            let mut chars = text.chars();
            let escape = chars.next();
            if chars.next().is_some() {
                return Err(SqlError::new("22025", "invalid escape string")
                    .with_hint("Escape string must be empty or one character."));
            }
            escape
        }
    };
    let mut out = String::from("^(?:");
    let mut chars = pattern.chars().peekable();
    let mut separators = 0;
    let mut open_brackets = 0;
    while let Some(c) = chars.next() {
        metering::step();
        if Some(c) == escape {
            match chars.next() {
                // SUBSTRING(.. SIMILAR ..): the part between two `escape "` is what counts.
                Some('"') if open_brackets == 0 || is_released => {
                    if separators == 2 && !is_released {
                        let message = "SQL regular expression may not contain more than two escape-double-quote separators";
                        return Err(SqlError::new("2200C", message));
                    }
                    out.push_str(if separators == 0 { "){1,1}?(" } else { "){1,1}(?:" });
                    separators += 1;
                }
                Some(next) => {
                    if !next.is_alphanumeric() || next.is_ascii() && !is_released {
                        out.push('\\');
                    }
                    out.push(next);
                }
                None => {}
            }
        } else if open_brackets > 0 {
            if c == '\\' {
                out.push('\\');
            }
            open_brackets += i32::from(c == '[' && !is_released) - i32::from(c == ']');
            out.push(c);
        } else {
            match c {
                '[' => {
                    open_brackets = 1;
                    out.push('[');
                    if chars.peek() == Some(&'^') {
                        chars.next();
                        out.push('^');
                    }
                    if chars.peek() == Some(&']') {
                        chars.next();
                        out.push(']');
                    }
                }
                '%' => out.push_str(".*"),
                '_' => out.push('.'),
                '(' => out.push_str("(?:"),
                '\\' | '.' | '^' | '$' => {
                    out.push('\\');
                    out.push(c);
                }
                c => out.push(c),
            }
        }
    }
    out.push_str(")$");
    Ok(out)
}

/// LIKE in a nondeterministic collation: each run of literal characters matches the substrings that equal it there.
pub(crate) fn matches_in(
    collator: &datum::Collator,
    subject: &str,
    pattern: &str,
    ctx: &EvalContext<'_>,
) -> Result<bool> {
    let bounds: Vec<usize> =
        subject.char_indices().map(|(at, _)| at).chain([subject.len()]).collect();
    // For each bound, whether the pattern so far matches the subject up to it.
    let mut reached = vec![false; bounds.len()];
    reached[0] = true;
    let mut pattern = pattern.chars().peekable();
    while let Some(first) = pattern.peek().copied() {
        ctx.charge(bounds.len())?;
        let Some(least) = reached.iter().position(|is| *is) else { return Ok(false) };
        if matches!(first, '%' | '_') {
            pattern.next();
            if first == '%' {
                reached[least..].fill(true);
            } else {
                reached.rotate_right(1);
                reached[0] = false;
            }
            continue;
        }
        let mut literal = String::new();
        while let Some(own) = pattern.next_if(|own| !matches!(own, '%' | '_')) {
            literal.push(match own {
                '\\' => pattern.next().ok_or_else(trailing_escape)?,
                own => own,
            });
        }
        let last_only = if pattern.peek().is_none() { bounds.len() - 1 } else { 0 };
        let starts = std::mem::replace(&mut reached, vec![false; bounds.len()]);
        for start in (least..bounds.len()).filter(|at| starts[*at]) {
            for end in start.max(last_only)..bounds.len() {
                let part = &subject[bounds[start]..bounds[end]];
                ctx.charge(expr::work::STEP + part.len())?;
                reached[end] = reached[end] || collator.compare(part, &literal).is_eq();
            }
        }
    }
    Ok(reached[bounds.len() - 1])
}
