//! OIDs for new objects. A node leases a block from the catalog's counter, in a small transaction of its own.
//!
//! Catalog queries and dumps order by OID, so OIDs should ascend in the order of creation on all nodes. A node therefore
//! uses its block only until another node leases one. Blocks start small, and grow while one node does all the creating.

use super::Server;
use catalog::builtin::BOOTSTRAP_ROLE;
use catalog::temporary::TEMPORARY_SCHEMA;
use catalog::{Catalog, Oid, persistence};
use core_domain::{KvLocks, LockMode, WaitPolicy};
use parking_lot::Mutex;
use schema_changes::CatalogChange;
use sql_base::cpu::Passing;
use sql_base::records;
use sql_error::{SqlError, SqlResult, sqlstate};
use std::ops::Range;
use std::time::Duration;

const BLOCK_MIN: u32 = 32;
const BLOCK_MAX: u32 = 1024;
/// A commit holds the version key for less than this, as a rule.
const LEASE_WAIT_MAX: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(crate) struct OidBlock {
    block: Mutex<Block>,
}

#[derive(Default)]
struct Block {
    free: Range<Oid>,
    /// Of the last lease.
    size: u32,
}

impl Block {
    /// Whether the counter stands at `next_oid` without a later lease than this.
    fn is_latest(&self, next_oid: Oid) -> bool {
        self.free.end >= next_oid
    }

    fn take(&mut self, count: u32) -> Option<Oid> {
        let first = self.free.start;
        self.free.start = Some(first + count).filter(|end| *end <= self.free.end)?;
        Some(first)
    }
}

impl Server {
    /// What [`take_oids`](Self::take_oids) will probably return. No object of `newest` has this OID or a higher one.
    pub(crate) fn expected_oid(&self, newest: &Catalog) -> Oid {
        let block = self.oids.block.lock();
        if block.is_latest(newest.next_oid()) { block.free.start } else { newest.next_oid() }
    }

    /// The first of `count` consecutive OIDs for a statement of `txn`.
    ///
    /// # Errors
    /// What ends a lock wait; 54000 if the cluster has used up its OIDs.
    pub async fn take_oids(
        &self,
        count: u32,
        newest: &Catalog,
        txn: &dyn KvLocks,
        wait: WaitPolicy,
    ) -> SqlResult<Oid> {
        loop {
            let taken = {
                let mut block = self.oids.block.lock();
                if block.is_latest(newest.next_oid()) { block.take(count) } else { None }
            };
            if let Some(first) = taken {
                return Ok(first);
            }
            match self.lease_oids(count).await {
                // A lease whose outcome is unknown only leaves a gap.
                Err(error)
                    if error.retryable
                        || error.sqlstate == sqlstate::LOCK_NOT_AVAILABLE
                        || error.sqlstate == sqlstate::STATEMENT_COMPLETION_UNKNOWN =>
                {
                    // DDL from before the cluster version rose may have the key. Deadlock detection must see this wait.
                    txn.claim(&[persistence::version_key()], LockMode::Unchanged, wait).await?;
                }
                leased => return leased,
            }
        }
    }

    /// Leases a block, and takes `count` OIDs from it.
    async fn lease_oids(&self, count: u32) -> SqlResult<Oid> {
        let _passing = Passing::begin();
        let txn = records::begin(&*self.kv).await?;
        let newest = self.lock_catalog(&*txn, WaitPolicy::Wait(Some(LEASE_WAIT_MAX))).await?;
        let start = newest.next_oid();
        let size = match &*self.oids.block.lock() {
            block if block.free.end == start => (2 * block.size).min(BLOCK_MAX),
            _ => BLOCK_MIN,
        };
        let end = start + size.max(count);
        if end > TEMPORARY_SCHEMA {
            return Err(SqlError::new(
                sqlstate::PROGRAM_LIMIT_EXCEEDED,
                "the cluster has used up its OIDs",
            ));
        }
        let mut change = CatalogChange::new(&newest, 0, BOOTSTRAP_ROLE, &[]);
        change.skip_oids(end - start);
        let update = change.finish();
        records::write(&*txn, update.writes)?;
        let committed = txn.commit().await?.timestamp;
        let first = {
            let mut block = self.oids.block.lock();
            let first = if block.free.end == start { block.free.start } else { start };
            if block.free.end <= start {
                *block = Block { free: first + count..end, size };
            }
            first
        };
        self.catalog.install(update.catalog, committed);
        Ok(first)
    }
}
