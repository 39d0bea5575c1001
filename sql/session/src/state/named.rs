//! What a session has given names to: prepared statements, shared by PREPARE and the protocol, and cursors.

use super::Session;
use crate::prepared::Prepared;
use core_domain::hash::HashMap;
use core_domain::time::cluster_micros;
use executor::execution::Named;
use executor::statement::Outcome;
use sql_error::{SqlError, SqlResult};
use std::sync::Arc;
use system_tables::PreparedInfo;

#[derive(Default)]
pub struct PreparedStatements {
    pub(crate) by_name: HashMap<String, NamedStatement>,
}

impl PreparedStatements {
    /// # Errors
    /// 26000 if there is none.
    pub fn get(&self, name: &str) -> SqlResult<Arc<Prepared>> {
        let named = self.by_name.get(name).map(|named| named.prepared.clone());
        named.ok_or_else(|| match name {
            "" => SqlError::new("26000", "unnamed prepared statement does not exist"),
            name => SqlError::new("26000", format!("prepared statement \"{name}\" does not exist")),
        })
    }

    pub fn close(&mut self, name: &str) {
        self.by_name.remove(name);
    }

    pub(crate) fn deallocate(&mut self, name: Option<&str>) -> SqlResult<Outcome> {
        let tag = match name {
            Some(name) => {
                self.get(name)?;
                self.close(name);
                "DEALLOCATE"
            }
            None => {
                self.by_name.clear();
                "DEALLOCATE ALL"
            }
        };
        Ok(Outcome::Complete { tag: tag.to_owned() })
    }
}

pub(crate) struct NamedStatement {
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

    pub(crate) fn store_named(
        &mut self,
        name: &str,
        prepared: Arc<Prepared>,
        command: Option<Arc<str>>,
    ) -> SqlResult<()> {
        if !name.is_empty() && self.prepared.by_name.contains_key(name) {
            let error =
                SqlError::new("42P05", format!("prepared statement \"{name}\" already exists"));
            return self.noting(Err(error));
        }
        let named = NamedStatement { prepared, since: cluster_micros(), command };
        self.prepared.by_name.insert(name.to_owned(), named);
        Ok(())
    }

    /// For pg_prepared_statements and pg_cursors.
    pub(crate) fn named(&self) -> Named {
        let prepared = self.prepared.by_name.iter().map(|(name, named)| PreparedInfo {
            name: name.clone(),
            statement: named.command.as_ref().unwrap_or(&named.prepared.text).to_string(),
            prepared: named.since,
            parameters: named.prepared.param_types.iter().map(|ty| ty.oid()).collect(),
            from_sql: named.command.is_some(),
            results: named
                .prepared
                .columns
                .as_ref()
                .map(|all| all.iter().map(|own| own.ty.oid()).collect()),
        });
        let cursors = self.portals.cursors.values().map(|cursor| cursor.info.clone());
        Named { prepared: prepared.collect(), cursors: cursors.collect() }
    }
}
