//! Records deletions in the tables that keep [marks](catalog::marks).

use super::writer::Writer;
use catalog::marks::{self, StoredMark};
use core_domain::time::cluster_micros;
use core_domain::{Key, LockMode};
use sql_error::SqlResult;

impl Writer<'_> {
    /// A provisional deletion is recorded when it is merged.
    pub(super) fn records_deletions(&self) -> bool {
        !self.ctx.is_provisional && marks::are_kept(&self.code.table, &self.ctx.catalog)
    }

    /// Marks `rows`, which are locked, as deleted by this transaction.
    pub(super) async fn record_deletions(&self, mut rows: Vec<Key>) -> SqlResult<()> {
        if rows.is_empty() {
            return Ok(());
        }
        rows.sort_unstable();
        rows.dedup();
        let keys: Vec<Key> =
            rows.into_iter().map(|row| marks::key(self.code.table.id, &row)).collect();
        // Expiry locks a mark without its row.
        self.ctx.txn.claim(&keys, LockMode::Exclusive, self.ctx.wait()).await?;
        let stored_ms = cluster_micros().cast_unsigned() / 1000;
        let value = StoredMark { is_deletion: true, stored_ms, writer: &[] }.encode();
        Ok(keys.into_iter().try_for_each(|key| self.ctx.txn.put(key, value.clone()))?)
    }
}
