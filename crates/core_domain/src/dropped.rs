//! Spans that a transaction drops, on record until they are erased.
//!
//! ```text
//! DROP TABLE t   puts   /system/dropped/<start> = <format, 1> <end>   beside the catalog's changes
//! ```
//!
//! Who follows a schema from before reads below the commit timestamp of such a row: it says when the span
//! may go. The row goes after it, so that whoever dies in between is followed by one who erases again.
//!
//! A span that UNDROP may still need has the same row under `/system/kept/` instead, and is not erased. That row is later
//! replaced by one under `/system/dropped/`.

use crate::error::{KvError, KvResult};
use crate::key::{Key, Span, Value};

const DROPPED: &str = "dropped/";
const KEPT: &str = "kept/";
const FORMAT: u8 = 1;

/// Every row there may be.
pub fn dropped_rows() -> Span {
    Span::prefix(Key::system(DROPPED))
}

/// Those of the spans that no table uses, but that must not be erased yet.
pub fn kept_rows() -> Span {
    Span::prefix(Key::system(KEPT))
}

/// The row that says that `span` may go.
pub fn dropped_row(span: &Span) -> (Key, Value) {
    row(DROPPED, span)
}

/// Needs cluster version 9.
pub fn kept_row(span: &Span) -> (Key, Value) {
    row(KEPT, span)
}

fn row(list: &str, span: &Span) -> (Key, Value) {
    let key = [Key::system(list).as_slice(), span.start.as_slice()].concat();
    let value = [&[FORMAT][..], span.end.as_slice()].concat();
    (key.into(), value.into())
}

/// The reverse of [`dropped_row`] and [`kept_row`].
///
/// # Errors
/// `Corruption` if the bytes are of no such row.
pub fn dropped_span(key: &Key, value: &[u8]) -> KvResult<Span> {
    let start_in = |list| key.as_slice().strip_prefix(Key::system(list).as_slice());
    let start = start_in(DROPPED).or_else(|| start_in(KEPT));
    match (start, value) {
        (Some(start), [FORMAT, end @ ..]) => Ok(Span::new(start.into(), end.into())),
        _ => Err(KvError::Corruption(format!("{key} names no dropped span"))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::id::TableId;

    #[test]
    fn a_dropped_span_is_found_again_and_nothing_else_is() {
        let table = Span::prefix(Key::table_prefix(TableId::new(6, 100)));
        for span in [table, Span::new(Key::group_start(7), Key::MIN)] {
            let (key, value) = dropped_row(&span);
            assert!(dropped_rows().contains(&key));
            assert_eq!(dropped_span(&key, &value), Ok(span));
            assert!(dropped_span(&key, &[]).is_err());
            assert!(dropped_span(&Key::system("catalog/version"), &value).is_err());
        }
    }
}
