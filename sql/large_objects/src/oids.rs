//! Gives out the OIDs of new large objects, from blocks that a node reserves in a transaction of its own.

use catalog::large_objects::{Part, Storage, address};
use catalog::{FIRST_NORMAL_OID, Oid};
use core_domain::{KvReads, KvStore, ReadAt, ScanOptions, TableId};
use parking_lot::Mutex;
use sql_base::cpu::Passing;
use sql_base::records;
use sql_error::SqlResult;
use std::collections::HashMap;
use std::ops::Range;

const BLOCK: u32 = 256;

/// What is left of this node's block, by the storage of a database's large objects.
#[derive(Default)]
pub struct OidBlocks(Mutex<HashMap<TableId, Range<Oid>>>);

impl OidBlocks {
    /// An object may have it already: a client can choose any OID, and the counter wraps around.
    pub(super) async fn next(&self, kv: &dyn KvStore, storage: Storage) -> SqlResult<Oid> {
        loop {
            if let Some(oid) = self.0.lock().get_mut(&storage.0).and_then(Range::next) {
                return Ok(oid);
            }
            let block = reserve(kv, storage).await?;
            self.0.lock().insert(storage.0, block);
        }
    }
}

async fn reserve(kv: &dyn KvStore, storage: Storage) -> SqlResult<Range<Oid>> {
    let _passing = Passing::begin();
    let (txn, key) = (records::begin(kv).await?, storage.counter_key());
    let stored = records::lock_value(&*txn, &key).await?;
    let counter = stored.and_then(|bytes| bytes.first_chunk().copied()).map(Oid::from_be_bytes);
    let first = counter.filter(|next| *next < Oid::MAX - BLOCK).unwrap_or(FIRST_NORMAL_OID);
    let first = first.max(last_restored(&*txn, storage).await? + 1);
    txn.put(key, (first + BLOCK).to_be_bytes().to_vec().into())?;
    txn.commit().await?;
    Ok(first..first + BLOCK)
}

/// A restored dump has taken a long run of OIDs. Very high ones are ignored, since they would use up the counter.
async fn last_restored(txn: &dyn KvReads, storage: Storage) -> SqlResult<Oid> {
    let options = ScanOptions {
        read_at: ReadAt::Latest,
        reverse: true,
        rows_max: 1,
        ..ScanOptions::default()
    };
    let mut rest = Some(storage.of_objects(Part::Metadata, 0..=1 << 30));
    while let Some(span) = rest {
        let page = txn.scan(&span, options).await?;
        if let Some((key, _)) = page.rows.first() {
            return Ok(address(key).0);
        }
        rest = page.rest;
    }
    Ok(0)
}
