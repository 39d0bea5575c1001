//! Letters and their cases, as a collation sees them.
//!
//! All collations order text by its bytes. They differ in what a letter is: "C", "POSIX" and
//! `ucs_basic` know ASCII only, the default knows Unicode. A character always maps to exactly one,
//! whatever its neighbours are, as in the C library: `ß` has no upper case, and `Σ` is always `σ`.

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum Ctype {
    #[default]
    Unicode,
    Ascii,
}

impl Ctype {
    /// Of a collation by name; `None` is the default one.
    pub fn of_collation(name: Option<&str>) -> Self {
        match name {
            Some("C" | "POSIX" | "ucs_basic") => Self::Ascii,
            _ => Self::Unicode,
        }
    }

    pub(crate) fn lower(self, c: char) -> char {
        if self == Self::Ascii || c.is_ascii() {
            return c.to_ascii_lowercase();
        }
        // Only `İ` has more than one: `i` and a combining dot.
        c.to_lowercase().next().unwrap_or(c)
    }

    pub(crate) fn upper(self, c: char) -> char {
        if self == Self::Ascii || c.is_ascii() {
            return c.to_ascii_uppercase();
        }
        let mut full = c.to_uppercase();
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

    pub(crate) fn to_lower(self, text: &str) -> String {
        match self == Self::Ascii || text.is_ascii() {
            true => text.to_ascii_lowercase(),
            false => text.chars().map(|c| self.lower(c)).collect(),
        }
    }

    pub(crate) fn to_upper(self, text: &str) -> String {
        match self == Self::Ascii || text.is_ascii() {
            true => text.to_ascii_uppercase(),
            false => text.chars().map(|c| self.upper(c)).collect(),
        }
    }

    /// `initcap`: the first letter of each word in upper case, the others in lower case.
    pub(crate) fn to_title(self, text: &str) -> String {
        let mut in_word = false;
        let convert = |c: char| {
            let converted = if in_word { self.lower(c) } else { self.upper(c) };
            in_word = c.is_alphanumeric() && (self == Self::Unicode || c.is_ascii());
            converted
        };
        text.chars().map(convert).collect()
    }
}
