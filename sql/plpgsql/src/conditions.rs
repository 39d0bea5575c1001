//! The names of error conditions, and which errors an exception handler catches.
//!
//! `conditions.txt` pairs each SQLSTATE with its name, as in appendix A of PostgreSQL's manual.

use sql_error::{SqlError, SqlResult, sqlstate};

/// One alternative after WHEN in an EXCEPTION section.
pub(super) enum Condition {
    Others,
    /// A code that ends in `000` stands for its whole class.
    Sqlstate(String),
}

impl Condition {
    pub fn matches(&self, sqlstate: &str) -> bool {
        match self {
            // A handler must name query_canceled and assert_failure to catch them.
            Self::Others => {
                !matches!(sqlstate, sqlstate::QUERY_CANCELED | sqlstate::ASSERT_FAILURE)
            }
            Self::Sqlstate(code) => sqlstate.starts_with(code.strip_suffix("000").unwrap_or(code)),
        }
    }
}

/// The codes with this name: at least one, and two for a few names.
pub(super) fn sqlstates_named(name: &str) -> SqlResult<Vec<&'static str>> {
    let pairs = include_str!("conditions.txt").lines().filter_map(|line| line.split_once(' '));
    let codes: Vec<_> = pairs.filter(|(_, own)| *own == name).map(|(code, _)| code).collect();
    if codes.is_empty() {
        return Err(SqlError::new(
            sqlstate::UNDEFINED_OBJECT,
            format!("unrecognized exception condition \"{name}\""),
        ));
    }
    Ok(codes)
}

/// The code that RAISE uses for a condition, which is a name or already a code.
pub(super) fn sqlstate_of(condition: &str) -> SqlResult<&str> {
    if is_sqlstate(condition) { Ok(condition) } else { Ok(sqlstates_named(condition)?[0]) }
}

pub(super) fn is_sqlstate(text: &str) -> bool {
    text.len() == 5 && text.bytes().all(|b| b.is_ascii_digit() || b.is_ascii_uppercase())
}
