//! The trigrams of a text, for the functions of `pg_trgm` and for its indexes.
//!
//! Each word is put in lower case and padded, so `Cat` has `"  c"`, `" ca"`, `"cat"` and `"at "`. Indexes store
//! trigrams, so this must not change. <https://www.postgresql.org/docs/15/pgtrgm.html>

use crate::context::EvalContext;
use crate::ctype::{Ctype, is_alphanumeric};
use crate::error::Result;
use metering::Metered;
use sql_error::SqlError;

pub type Trigram = [char; 3];

/// Sorted and unique.
pub fn of_text(text: &str) -> Vec<Trigram> {
    unique(in_order(text.chars().map(Some)))
}

/// Trigrams that every match of a LIKE or ILIKE pattern has, sorted and unique. The escape character is `\`.
pub fn of_like_pattern(pattern: &str) -> Vec<Trigram> {
    let mut chars = pattern.chars();
    unique(in_order(std::iter::from_fn(|| match chars.next()? {
        '%' | '_' => Some(None),
        '\\' => Some(chars.next()),
        c => Some(Some(c)),
    })))
}

/// The least similarity that `%`, `<%`, `%>`, `<<%` or `%>>` accepts.
///
/// # Errors
/// 0A000 outside a session.
pub fn threshold(operator: &str, ctx: &EvalContext<'_>) -> Result<f64> {
    let name = match operator {
        "<%" | "%>" => "pg_trgm.word_similarity_threshold",
        "<<%" | "%>>" => "pg_trgm.strict_word_similarity_threshold",
        _ => SIMILARITY_THRESHOLD,
    };
    ctx.setting(name)?.parse().map_err(|_| SqlError::internal(format!("{name} is not a number")))
}

pub const SIMILARITY_THRESHOLD: &str = "pg_trgm.similarity_threshold";

/// `None` stands for unknown characters, which no trigram includes.
pub fn in_order(chars: impl Iterator<Item = Option<char>>) -> impl Iterator<Item = Trigram> {
    const BLANK: Option<char> = Some(' ');
    let mut before = [BLANK; 2];
    chars.chain([BLANK]).filter_map(move |c| {
        let c = c.map(|c| if is_alphanumeric(c) { Ctype::Unicode.lower(c) } else { ' ' });
        let [a, b] = before;
        before = [if c == BLANK { BLANK } else { b }, c];
        Some([a?, b?, c?]).filter(|trigram| *trigram != [' '; 3])
    })
}

fn unique(trigrams: impl Iterator<Item = Trigram>) -> Vec<Trigram> {
    let mut all: Vec<_> = trigrams.metered().collect();
    all.sort_unstable();
    all.dedup();
    all
}
