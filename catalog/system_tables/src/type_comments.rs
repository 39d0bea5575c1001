//! What pg_description says of the built-in types.

use catalog::Oid;

/// One line for each type: its OID and its comment.
const COMMENTS: &str = include_str!("type_comments.txt");

pub fn type_comments() -> impl Iterator<Item = (Oid, &'static str)> {
    COMMENTS.lines().filter_map(|line| {
        let (oid, text) = line.split_once(' ')?;
        Some((oid.parse().ok()?, text))
    })
}
