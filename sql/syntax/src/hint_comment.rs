//! Finds the comment that holds a statement's hints: the first one that begins with `/*+`, before, within or after it.

use crate::lexer::Token;
use std::ops::Range;

const OPENING: &str = "/*+";

/// The bytes of that comment, with its marks. `statement`: the positions of the statement's tokens among `tokens`.
pub(crate) fn find(sql: &str, tokens: &[Token], statement: Range<usize>) -> Option<Range<usize>> {
    let gap_before = |at: usize| {
        let start = at.checked_sub(1).map_or(0, |last| tokens[last].end);
        start..tokens.get(at).map_or(sql.len(), |token| token.start).max(start)
    };
    let whole = gap_before(statement.start).start..gap_before(statement.end).end;
    if !sql.get(whole)?.contains(OPENING) {
        return None;
    }
    (statement.start..=statement.end).find_map(|at| in_gap(sql, gap_before(at)))
}

/// What stands between the marks of `comment`.
pub(crate) fn content(comment: &str) -> &str {
    comment.get(OPENING.len()..comment.len() - "*/".len()).unwrap_or_default()
}

/// `gap` holds only blanks and comments. Block comments nest.
fn in_gap(sql: &str, gap: Range<usize>) -> Option<Range<usize>> {
    let bytes = sql.as_bytes().get(..gap.end)?;
    let (mut at, mut depth, mut start) = (gap.start, 0, 0);
    while at < gap.end {
        at += match &bytes[at..] {
            rest @ [b'-', b'-', ..] if depth == 0 => {
                rest.iter().position(|byte| matches!(byte, b'\n' | b'\r'))?
            }
            [b'/', b'*', ..] => {
                start = if depth == 0 { at } else { start };
                depth += 1;
                2
            }
            [b'*', b'/', ..] if depth > 0 => {
                depth -= 1;
                if depth == 0 && bytes[start..].starts_with(OPENING.as_bytes()) {
                    return Some(start..at + 2);
                }
                2
            }
            _ => 1,
        };
    }
    None
}
