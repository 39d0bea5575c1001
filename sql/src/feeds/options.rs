//! The options of `pgoutput` (manual, 54.5.1).

use schema_changes::publication::boolean_option;
use sql_error::{SqlError, SqlResult, sqlstate};
use std::collections::BTreeSet;

pub(crate) const PUBLICATIONS_MAX: usize = 1000;

#[derive(Default)]
pub(crate) struct StreamOptions {
    pub publications: BTreeSet<String>,
    pub is_binary: bool,
    pub has_messages: bool,
    /// `origin 'none'`.
    pub skips_replicated: bool,
}

impl StreamOptions {
    /// # Errors
    /// 22023, 42601, 0A000.
    pub fn parse(options: &[(String, String)]) -> SqlResult<Self> {
        let mut parsed = Self::default();
        for (name, value) in options {
            match (name.as_str(), value.as_str()) {
                ("proto_version", "1" | "2" | "3" | "4") => {}
                ("proto_version", _) => {
                    return Err(SqlError::unsupported("a proto_version other than 1 to 4"));
                }
                ("publication_names", _) => {
                    parsed.publications.extend(settings::identifiers(value, ','))
                }
                ("binary", _) => parsed.is_binary = boolean_option(name, value)?,
                ("messages", _) => parsed.has_messages = boolean_option(name, value)?,
                ("origin", _) => parsed.skips_replicated = is_origin_none(value)?,
                ("streaming", _) => check_streaming(value)?,
                ("two_phase", _) => refuse_two_phase(value)?,
                _ => {
                    return Err(SqlError::new(
                        sqlstate::INVALID_PARAMETER_VALUE,
                        format!("unrecognized pgoutput option: {name}"),
                    ));
                }
            }
        }
        let missing = |name: &str| {
            Err(SqlError::new(
                sqlstate::INVALID_PARAMETER_VALUE,
                format!("option \"{name}\" missing"),
            ))
        };
        match options.iter().any(|(name, _)| name == "proto_version") {
            false => missing("proto_version"),
            true if parsed.publications.is_empty() => missing("publication_names"),
            true if parsed.publications.len() > PUBLICATIONS_MAX => Err(SqlError::new(
                sqlstate::PROGRAM_LIMIT_EXCEEDED,
                format!("a stream may have at most {PUBLICATIONS_MAX} publications"),
            )),
            true => Ok(parsed),
        }
    }
}

pub(crate) fn is_origin_none(value: &str) -> SqlResult<bool> {
    match value.to_ascii_lowercase().as_str() {
        "none" => Ok(true),
        "any" => Ok(false),
        _ => Err(SqlError::new(
            sqlstate::INVALID_PARAMETER_VALUE,
            format!("unrecognized origin value: \"{value}\""),
        )),
    }
}

/// The option allows transactions to be sent before their commit, and does not demand it.
pub(crate) fn check_streaming(value: &str) -> SqlResult<()> {
    if !value.eq_ignore_ascii_case("parallel") {
        boolean_option("streaming", value)?;
    }
    Ok(())
}

pub(crate) fn refuse_two_phase(value: &str) -> SqlResult<()> {
    if boolean_option("two_phase", value)? {
        Err(SqlError::unsupported("two-phase decoding"))
    } else {
        Ok(())
    }
}
