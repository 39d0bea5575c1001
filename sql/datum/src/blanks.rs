//! What counts as white space in literals, names and settings.
//!
//! `str::trim` also removes Unicode spaces such as U+00A0, which are data to PostgreSQL, and `str::trim_ascii` leaves
//! the vertical tab. Parsers of user input use this module instead.

/// The six ASCII characters of C's `isspace`.
pub fn is_blank(c: char) -> bool {
    matches!(c, ' ' | '\t'..='\r')
}

/// C's `iswspace`, which text search and regular expressions use: Unicode spaces, except the no-break ones.
pub fn is_wide_blank(c: char) -> bool {
    c.is_whitespace() && !matches!(c, '\u{85}' | '\u{a0}' | '\u{2007}' | '\u{202f}')
}

/// Removes characters for which [`is_blank`] holds.
pub trait TrimBlanks {
    fn trim_blanks(&self) -> &str;
    fn trim_start_blanks(&self) -> &str;
    fn trim_end_blanks(&self) -> &str;
}

impl TrimBlanks for str {
    fn trim_blanks(&self) -> &str {
        self.trim_matches(is_blank)
    }

    fn trim_start_blanks(&self) -> &str {
        self.trim_start_matches(is_blank)
    }

    fn trim_end_blanks(&self) -> &str {
        self.trim_end_matches(is_blank)
    }
}

/// The blanks that C's `isspace` skips.
pub(crate) fn trim(input: &str) -> &str {
    input.trim_blanks()
}
