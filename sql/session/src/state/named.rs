//! What a session has given names to: prepared statements, shared by PREPARE and the protocol, and cursors.

use super::Session;
use crate::prepared::Prepared;
use core_domain::hash::HashMap;
use core_domain::time::cluster_micros;
use executor::execution::Named;
use executor::statement::Outcome;
use serde::{Deserialize, Serialize};
use sql_error::{SqlError, SqlResult};
use std::collections::BTreeSet;
use std::sync::Arc;
use system_tables::PreparedInfo;

#[derive(Default)]
pub struct PreparedStatements {
    pub(crate) by_name: HashMap<String, NamedStatement>,
    /// They have moved here with the session and could not be planned. Each use tries again.
    pub(crate) dormant: HashMap<String, SavedStatement>,
    /// The names that the proxy has not been told of. `None` without a proxy.
    pub(crate) changed: Option<BTreeSet<String>>,
}

/// A prepared statement as it moves to another node.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct SavedStatement {
    pub text: Arc<str>,
    pub parameters: Vec<u32>,
    pub results: Option<Vec<u32>>,
    pub since: i64,
    pub command: Option<Arc<str>>,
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
        if self.by_name.remove(name).is_some() | self.dormant.remove(name).is_some() {
            self.note_change(name);
        }
    }

    #[inline]
    pub fn has_dormant(&self) -> bool {
        !self.dormant.is_empty()
    }

    pub(crate) fn clear(&mut self) {
        let names = self.by_name.drain().map(|(name, _)| name);
        let names = names.chain(self.dormant.drain().map(|(name, _)| name));
        if let Some(changed) = &mut self.changed {
            changed.extend(names);
        }
    }

    fn note_change(&mut self, name: &str) {
        if let Some(changed) = &mut self.changed {
            changed.insert(name.to_owned());
        }
    }

    /// `None` for a statement that is gone.
    pub(crate) fn take_changed(&mut self) -> Vec<(String, Option<SavedStatement>)> {
        let changed = self.changed.as_mut().map(std::mem::take).unwrap_or_default();
        let saved = |name: String| {
            let saved = self.by_name.get(&name).map(NamedStatement::saved);
            (name, saved)
        };
        changed.into_iter().map(saved).collect()
    }

    pub(crate) fn deallocate(&mut self, name: Option<&str>) -> SqlResult<Outcome> {
        let tag = match name {
            Some(name) => {
                if !self.dormant.contains_key(name) {
                    self.get(name)?;
                }
                self.close(name);
                "DEALLOCATE"
            }
            None => {
                self.clear();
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

impl NamedStatement {
    pub fn restored(prepared: Arc<Prepared>, saved: &SavedStatement) -> Self {
        Self { prepared, since: saved.since, command: saved.command.clone() }
    }

    pub fn saved(&self) -> SavedStatement {
        let Prepared { text, param_types, columns, .. } = &*self.prepared;
        SavedStatement {
            text: text.clone(),
            parameters: param_types.iter().map(|ty| ty.oid()).collect(),
            results: columns.as_ref().map(|all| all.iter().map(|own| own.ty.oid()).collect()),
            since: self.since,
            command: self.command.clone(),
        }
    }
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
        self.prepared.dormant.remove(name);
        self.prepared.note_change(name);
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
