//! What a session has given names to: prepared statements, shared by PREPARE and the protocol, and cursors.

use super::{Session, now_micros};
use crate::session::prepared::Prepared;
use executor::execution::Named;
use executor::statement::Outcome;
use sql_base::{SqlError, SqlResult};
use std::sync::Arc;
use system_tables::PreparedInfo;

pub(super) struct NamedStatement {
    prepared: Arc<Prepared>,
    /// Microseconds since 1970 UTC.
    since: i64,
    /// The text of its PREPARE; `None`: the protocol's.
    command: Option<Arc<str>>,
}

impl Session {
    /// # Errors
    /// 42P05 if the name is taken; the unnamed statement ("") is replaced.
    pub fn store_prepared(&mut self, name: &str, prepared: Arc<Prepared>) -> SqlResult<()> {
        self.store_named(name, prepared, None)
    }

    pub(super) fn store_named(
        &mut self,
        name: &str,
        prepared: Arc<Prepared>,
        command: Option<Arc<str>>,
    ) -> SqlResult<()> {
        if !name.is_empty() && self.prepared.contains_key(name) {
            let error =
                SqlError::new("42P05", format!("prepared statement \"{name}\" already exists"));
            return self.noting(Err(error));
        }
        let named = NamedStatement { prepared, since: now_micros(), command };
        self.prepared.insert(name.to_owned(), named);
        Ok(())
    }

    /// # Errors
    /// 26000 if there is none.
    pub fn prepared(&self, name: &str) -> SqlResult<Arc<Prepared>> {
        let named = self.prepared.get(name).map(|named| named.prepared.clone());
        named.ok_or_else(|| match name {
            "" => SqlError::new("26000", "unnamed prepared statement does not exist"),
            name => SqlError::new("26000", format!("prepared statement \"{name}\" does not exist")),
        })
    }

    pub fn close_prepared(&mut self, name: &str) {
        self.prepared.remove(name);
    }

    pub(super) fn deallocate(&mut self, name: Option<&str>) -> SqlResult<Outcome> {
        let tag = match name {
            Some(name) => {
                self.prepared(name)?;
                self.close_prepared(name);
                "DEALLOCATE"
            }
            None => {
                self.prepared.clear();
                "DEALLOCATE ALL"
            }
        };
        Ok(Outcome::Complete { tag: tag.to_owned() })
    }

    /// For pg_prepared_statements and pg_cursors.
    pub(super) fn named(&self) -> Named {
        let prepared = self.prepared.iter().map(|(name, named)| PreparedInfo {
            name: name.clone(),
            statement: named.command.as_ref().unwrap_or(&named.prepared.text).to_string(),
            prepared: named.since,
            parameters: named.prepared.param_types.iter().map(|ty| ty.oid()).collect(),
            from_sql: named.command.is_some(),
        });
        let cursors = self.cursors.values().map(|cursor| cursor.info.clone());
        Named { prepared: prepared.collect(), cursors: cursors.collect() }
    }
}
