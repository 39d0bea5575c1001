//! The options by which a table's rows expire. Their names are CockroachDB's.

use super::table_options::boolean;
use crate::temporary::is_temporary;
use crate::{BoundSql, Result, TableDescriptor};
use sql_error::SqlError;

pub const EXPRESSION: &str = "ttl_expiration_expression";
pub(crate) const PAUSE: &str = "ttl_pause";

pub(crate) fn is_option(name: &str) -> bool {
    name == EXPRESSION || name == PAUSE
}

impl TableDescriptor {
    /// The expression for the time at which a row expires.
    pub fn expiration(&self) -> Option<&BoundSql> {
        self.options.expiration.as_ref()
    }

    /// Whether its expired rows are to be deleted now.
    pub fn expires_rows(&self) -> bool {
        self.expiration().is_some()
            && !self
                .options
                .iter()
                .any(|(name, value)| name == PAUSE && boolean(value) == Some(true))
    }

    pub fn has_expiry_options(&self) -> bool {
        self.options.texts().any(|(name, _)| is_option(name))
    }

    pub fn pause_expiry(&mut self) {
        self.options.plain.retain(|(name, _)| name != PAUSE);
        self.options.plain.push((PAUSE.to_owned(), "true".to_owned()));
    }
}

/// # Errors
/// 0A000 for a table that no job can delete from.
pub(crate) fn check(table: &TableDescriptor) -> Result<()> {
    if table.has_expiry_options() && (is_temporary(table.oid) || table.materialized.is_some()) {
        return Err(SqlError::unsupported("expiry in a temporary table or a materialized view"));
    }
    Ok(())
}
