//! Reports this node's open transactions to an index job or a new replication slot, which waits for the older ones.

use super::Server;
use catalog::Oid;
use serde::{Deserialize, Serialize};
use std::sync::atomic::Ordering;
use syntax::locks::TableLockMode;

/// The open transactions of one node's sessions.
#[derive(Serialize, Deserialize)]
pub struct OpenTransactions {
    pub node: u64,
    /// Statements that begin from now on are planned on this version of the catalog, or a later one.
    pub catalog_version: u64,
    /// Those that hold the table to write or lock rows.
    pub holders: Vec<u64>,
    pub others: Vec<u64>,
}

impl Server {
    pub fn open_transactions(&self, table: Oid) -> OpenTransactions {
        // A transaction that begins from now on must not pass for an older one.
        self.kv.discard_early_ids();
        // In this order: a transaction that takes the lock after the look at the locks finds this version.
        let catalog_version = self.catalog.known_version().unwrap_or_default();
        let sessions = self.sessions();
        let ids = sessions.iter().flat_map(|core| [&core.txn_id, &core.assigned_id]);
        let mut others: Vec<u64> = ids.map(|id| id.load(Ordering::Relaxed)).collect();
        let held = self.locks.tables().held().into_iter();
        let held =
            held.filter(|held| held.table == table && held.mode != TableLockMode::AccessShare);
        let holders: Vec<u64> = held.map(|held| held.owner).collect();
        others.retain(|txn| *txn != 0 && !holders.contains(txn));
        OpenTransactions { node: self.config.node.0, catalog_version, holders, others }
    }

    /// Every transaction in the database counts as a holder, except that of the session `asker`.
    pub fn open_in_database(&self, database: Oid, asker: i32) -> OpenTransactions {
        self.kv.discard_early_ids();
        let mut sessions = self.sessions();
        sessions.retain(|core| core.database_oid == database && core.pid != asker);
        let ids = sessions.iter().flat_map(|core| [&core.txn_id, &core.assigned_id]);
        let holders = ids.map(|id| id.load(Ordering::Relaxed)).filter(|id| *id != 0).collect();
        OpenTransactions {
            node: self.config.node.0,
            catalog_version: 0,
            holders,
            others: Vec::new(),
        }
    }
}
