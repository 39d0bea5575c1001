//! `citext`: text that keeps its spelling, but compares, hashes and is indexed in lower case.

use std::cmp::Ordering;

/// Each character maps to exactly one, as in `lower` under the default collation.
fn folded(text: &str) -> impl Iterator<Item = char> {
    text.chars().map(crate::letters::lower)
}

/// The form that is hashed and indexed.
pub fn fold(text: &str) -> String {
    folded(text).collect()
}

pub(crate) fn compare(a: &str, b: &str) -> Ordering {
    folded(a).cmp(folded(b))
}
