//! How a change of the catalog is committed: under the lock on the version key, as the successor of the newest catalog.
//!
//! A transaction takes that lock last, after the [`SchemaLocks`] of its changes, and waits for no other DDL while it has it.

use super::{Server, catalog_cache};
use catalog::{Catalog, persistence};
use core_domain::{KvLocks, KvTransaction, LockMode, LockedValue, Unlock, WaitPolicy};
use schema_changes::CatalogUpdate;
use schema_changes::private::SchemaLocks;
use sql_base::records;
use sql_error::{SqlError, SqlResult, sqlstate};
use std::sync::Arc;

impl Server {
    /// Locks the version key, whatever the snapshot of `txn` shows there. Returns the newest catalog.
    ///
    /// # Errors
    /// What ends a lock wait.
    pub async fn lock_catalog(
        &self,
        txn: &dyn KvLocks,
        wait: WaitPolicy,
    ) -> SqlResult<Arc<Catalog>> {
        match txn.claim(&[persistence::version_key()], LockMode::Exclusive, wait).await?.first() {
            Some(LockedValue::Locked { value: Some(value), .. }) => {
                self.locked_catalog(persistence::decode_version(value)?).await
            }
            _ => Err(SqlError::internal("the catalog has no version")),
        }
    }

    /// The catalog of `version`, which the caller has found under its lock on the version key.
    ///
    /// # Errors
    /// 40001 if there is a later one, so that the lock was lost. 0A000 on an edge node.
    pub(crate) async fn locked_catalog(&self, version: u64) -> SqlResult<Arc<Catalog>> {
        self.require_centre("changing the schema")?;
        let mut newest = self.catalog.current().await?;
        if newest.version() < version {
            newest = self.catalog.refresh().await?;
        }
        if newest.version() == version {
            return Ok(newest);
        }
        let message = "could not serialize access due to a concurrent schema change";
        let mut error = SqlError::new(sqlstate::SERIALIZATION_FAILURE, message);
        error.retryable = true;
        Err(error)
    }

    /// For a job: writes the change that `make` derives from the newest catalog. It waits for the transactions that change
    /// related objects, and then calls `make` again.
    ///
    /// # Errors
    /// Those of `make`; 40P01.
    pub async fn change_catalog<T>(
        &self,
        txn: &dyn KvTransaction,
        make: impl Fn(&Catalog) -> SqlResult<(CatalogUpdate, T)>,
    ) -> SqlResult<(CatalogUpdate, T)> {
        let (wait, mut held) = (WaitPolicy::Wait(None), SchemaLocks::default());
        loop {
            let newest = self.locked_catalog(catalog_cache::lock(txn, wait).await?).await?;
            let (mut update, result) = make(&newest)?;
            let missing =
                SchemaLocks::of_change(&newest, &update.catalog, newest.next_oid()).without(&held);
            if missing.is_empty() {
                records::write(txn, std::mem::take(&mut update.writes))?;
                ddl::undo::record_commit(txn, (&newest, &update.catalog), &[]).await?;
                update.dropped_spans.iter().try_for_each(|span| txn.drop_span(span))?;
                return Ok((update, result));
            }
            txn.unlock(&[persistence::version_key()], Unlock::All).await?;
            acquire(txn, &missing, wait).await?;
            held.extend(&missing);
        }
    }
}

/// # Errors
/// What ends a lock wait.
pub async fn acquire(txn: &dyn KvLocks, locks: &SchemaLocks, wait: WaitPolicy) -> SqlResult<()> {
    for (mode, keys) in locks.requests() {
        txn.claim(&keys, mode, wait).await?;
    }
    Ok(())
}
