//! A copy of the catalog, for a node that has no replica of the system range and starts while it is cut off.
//!
//! The node knows nothing of later schema changes then. So a copy counts as outdated until a leader has been
//! asked, and causal and eventual sessions read at the last timestamp at which it was the newest.

use super::Server;
use catalog::persistence;
use core_domain::{
    Key, KvStore, ReadWish, ScanOptions, StatementMode, Timestamp, TxnOptions, Value,
};
use serde::{Deserialize, Serialize};
use sql_error::SqlResult;

/// The catalog's stored records.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct CatalogCopy {
    /// When its last change was committed.
    pub committed: Timestamp,
    pub records: Vec<(Key, Value)>,
}

impl CatalogCopy {
    /// The catalog, unless its last change is still `known`, and a timestamp at which that holds.
    ///
    /// # Errors
    /// No leader answers.
    pub async fn take(
        kv: &dyn KvStore,
        known: Option<Timestamp>,
    ) -> SqlResult<Option<(Option<Self>, Timestamp)>> {
        let key = persistence::version_key();
        let version = kv.get(&key, &ReadWish::default()).await?;
        let Some(version) = version.filter(|version| version.value.is_some()) else {
            return Ok(None);
        };
        if known == Some(version.seen) {
            return Ok(Some((None, version.at)));
        }
        let txn = kv.begin(TxnOptions { read_only: true, ..TxnOptions::default() }).await?;
        let snapshot = txn.begin_statement(StatementMode::Strong).await?;
        let (mut rest, mut records) = (Some(persistence::span()), Vec::new());
        while let Some(span) = rest {
            let page = txn.scan(&span, ScanOptions::default()).await?;
            records.extend(page.rows);
            rest = page.rest;
        }
        // After a change between the two reads, the next round takes the copy.
        let is_same =
            records.iter().any(|(k, value)| *k == key && Some(value) == version.value.as_ref());
        Ok(is_same.then_some((Some(Self { committed: version.seen, records }), snapshot)))
    }
}

impl Server {
    /// Sessions use `copy` if no leader answers when the catalog is first needed.
    pub fn fall_back_on(&self, copy: CatalogCopy, newest_at: Timestamp) {
        self.catalog.fall_back_on(copy, newest_at);
    }
}
