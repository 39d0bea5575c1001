//! Errors and notices, on standard error.

use super::results::printable;
use pgstream::Report;
use std::io::Write as _;
use unicode_width::UnicodeWidthStr;

/// Of a long line, so many characters are shown on each side of an error.
const CONTEXT_CHARS: usize = 50;

/// A closed standard error stops nothing.
pub(super) fn tell(text: &str) {
    let lines = Vec::from_iter(text.split('\n').map(printable));
    let _ = writeln!(std::io::stderr(), "{}", lines.join("\n"));
}

pub(super) fn tell_report(report: &Report, is_error: bool, sql: &str, place: Option<&str>) {
    let field = |kind| report.field(kind).unwrap_or_default();
    let mut text = format!("{}{}:  {}", place.unwrap_or_default(), field(b'S'), field(b'M'));
    if let Ok(position) = field(b'P').parse() {
        text += &point_at(sql, position);
    }
    let parts = [
        (b'D', "DETAIL", true),
        (b'H', "HINT", true),
        (b'W', "CONTEXT", is_error),
        (b'C', "SQLSTATE", is_error),
    ];
    for (kind, label, is_shown) in parts {
        if let Some(value) = report.field(kind).filter(|_| is_shown) {
            text += &format!("\n{label}:  {value}");
        }
    }
    tell(&text);
}

/// `position` counts characters from 1.
fn point_at(sql: &str, position: usize) -> String {
    let at = sql.char_indices().nth(position.saturating_sub(1)).map_or(sql.len(), |(at, _)| at);
    let (before, after) = sql.split_at(at);
    let number = 1 + before.matches('\n').count();
    let before = before.rsplit('\n').next().unwrap_or_default();
    let after = after.lines().next().unwrap_or_default();
    let before = match before.char_indices().nth_back(CONTEXT_CHARS) {
        Some((at, _)) => format!("...{}", &before[at..]),
        None => before.to_owned(),
    };
    let after = match after.char_indices().nth(CONTEXT_CHARS) {
        Some((at, _)) => format!("{}...", &after[..at]),
        None => after.to_owned(),
    };
    let start = printable(&format!("LINE {number}: {before}")).into_owned();
    format!("\n{start}{after}\n{}^", " ".repeat(start.width()))
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_caret_counts_columns_of_its_own_line() {
        let shown = super::point_at("SELECT\n'魚', wrong\nFROM t", 13);
        assert_eq!(shown, "\nLINE 2: '魚', wrong\n              ^");
    }
}
