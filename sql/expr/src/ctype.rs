//! Letters and their cases, as a collation sees them.
//!
//! "C", "POSIX" and `ucs_basic` know ASCII only, the others know Unicode. In the C library's collations a character
//! maps to exactly one, whatever its neighbours are: `ß` has no upper case, and `Σ` is always `σ`. In ICU's, `ß` becomes
//! `SS`, and `Σ` at the end of a word `ς`.

mod languages;

use datum::letters;
use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Ctype {
    #[default]
    Unicode,
    Ascii,
    Icu,
    /// As `Icu`, with the dotted and the dotless I of Turkish and Azerbaijani.
    Turkic,
    /// As `Icu`, but upper case has no accents. From format 9.
    Greek,
    /// As `Icu`, but a lower-case `i` keeps its dot under an accent. From format 9.
    Lithuanian,
}

impl Ctype {
    #[inline]
    pub fn lower(self, c: char) -> char {
        if self == Self::Turkic && c == 'I' {
            return 'ı';
        }
        if self == Self::Ascii || c.is_ascii() {
            return c.to_ascii_lowercase();
        }
        letters::lower(c)
    }

    #[inline]
    pub fn upper(self, c: char) -> char {
        if self == Self::Turkic && c == 'i' {
            return 'İ';
        }
        if self == Self::Ascii || c.is_ascii() {
            return c.to_ascii_uppercase();
        }
        let mut full = letters::full_upper(c);
        let single = match u32::from(c) {
            _ if full.len() == 1 => full.next(),
            // Greek letters with an iota below, whose full upper case spells the iota out.
            code @ (0x1f80..=0x1f87 | 0x1f90..=0x1f97 | 0x1fa0..=0x1fa7) => {
                char::from_u32(code + 8)
            }
            code @ (0x1fb3 | 0x1fc3 | 0x1ff3) => char::from_u32(code + 9),
            _ => None,
        };
        single.unwrap_or(c)
    }

    /// Whether some letters have another case than in Unicode's tables.
    pub fn has_own_cases(self) -> bool {
        matches!(self, Self::Turkic | Self::Greek | Self::Lithuanian)
    }

    pub fn to_lower(self, text: &str) -> String {
        match self {
            Self::Turkic => letters::to_lower(&text.replace('I', "ı").replace('İ', "i")),
            _ if self == Self::Ascii || text.is_ascii() => text.to_ascii_lowercase(),
            Self::Icu | Self::Greek => letters::to_lower(text),
            Self::Lithuanian => languages::lithuanian_lower(text),
            _ => text.chars().map(|c| self.lower(c)).collect(),
        }
    }

    pub fn to_upper(self, text: &str) -> String {
        match self {
            Self::Turkic => letters::to_upper(&text.replace('i', "İ")),
            _ if self == Self::Ascii || text.is_ascii() => text.to_ascii_uppercase(),
            Self::Icu => letters::to_upper(text),
            Self::Greek => languages::greek_upper(text),
            Self::Lithuanian => languages::lithuanian_upper(text),
            _ => text.chars().map(|c| self.upper(c)).collect(),
        }
    }

    /// `initcap`: the first letter of each word in upper case, the others in lower case.
    pub fn to_title(self, text: &str) -> String {
        let mut in_word = false;
        let convert = |c: char| {
            let converted = if in_word { self.lower(c) } else { self.upper(c) };
            in_word = (letters::is_alphabetic(c) || letters::is_numeric(c))
                && (self != Self::Ascii || c.is_ascii());
            converted
        };
        text.chars().map(convert).collect()
    }
}

/// As the C library classifies characters: digits other than ASCII's count as letters.
#[inline]
pub fn is_letter(c: char) -> bool {
    letters::is_alphabetic(c)
        || (!c.is_ascii() && letters::is_numeric(c) && regex_syntax::is_word_character(c))
}

#[inline]
pub fn is_alphanumeric(c: char) -> bool {
    c.is_ascii_alphanumeric() || is_letter(c)
}
