//! The types of the extension `ltree`: paths of labels such as `Top.Science.Astronomy`, and patterns for them.
//!
//! Rows store the text. <https://www.postgresql.org/docs/18/ltree.html>

mod pattern;

pub use pattern::{LabelPattern, PathPattern};

use crate::Result;
use sql_error::{SqlError, sqlstate};

const LABEL_CHARS_MAX: usize = 1000;
const LABELS_MAX: usize = 65_535;

/// The empty path has none.
pub fn labels(path: &str) -> impl DoubleEndedIterator<Item = &str> {
    path.split('.').filter(|label| !label.is_empty()).inspect(|_| metering::step())
}

/// # Errors
/// 42601 unless `path` is a path; 42622 and 54000 if a label or the whole is too long.
pub fn check(path: &str) -> Result<()> {
    if path.is_empty() {
        return Ok(());
    }
    let mut position = 1;
    for (at, label) in path.split('.').enumerate() {
        let valid = label.chars().take_while(|c| is_label_char(*c)).count();
        if label.is_empty() || valid < label.chars().count() {
            let message = match position + valid > path.chars().count() {
                true => "ltree syntax error".to_owned(),
                false => format!("ltree syntax error at character {}", position + valid),
            };
            return Err(SqlError::new(sqlstate::SYNTAX_ERROR, message));
        }
        if valid > LABEL_CHARS_MAX {
            return Err(SqlError::new(sqlstate::NAME_TOO_LONG, "label string is too long"));
        }
        if at == LABELS_MAX {
            let message =
                format!("number of ltree labels exceeds the maximum allowed ({LABELS_MAX})");
            return Err(SqlError::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, message));
        }
        position += valid + 1;
    }
    Ok(())
}

fn is_label_char(c: char) -> bool {
    c.is_alphanumeric() || matches!(c, '_' | '-')
}

/// Bytes that order paths label by label: the dot is below all characters.
pub(crate) fn sort_key(path: &str) -> impl Iterator<Item = u8> {
    path.bytes().map(|byte| if byte == b'.' { 1 } else { byte })
}

pub(crate) fn from_sort_key(key: &[u8]) -> Option<String> {
    String::from_utf8(key.iter().map(|&byte| if byte == 1 { b'.' } else { byte }).collect()).ok()
}
