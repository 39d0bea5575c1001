//! The nodes that read the queue, and how far each has got. Entries that all of them have read are deleted.
//!
//! ```text
//! /system/notify/readers/<process>   Reader, as a record; the name is a random number in hexadecimal
//! /system/notify/proxied             empty; a session behind a proxy has listened
//!
//! a node's first LISTEN   commit its record ─▶ read where the queue ends ─▶ listen from there
//! deletion                read the records and the queue in one snapshot ─▶ delete up to the slowest reader
//! ```
//!
//! The order of those steps makes locks unnecessary. A deletion whose snapshot lacks a node's record sees only entries that
//! were committed before that record, and the node begins after those.
//!
//! A record may lag behind its node, which only keeps more. It lapses when it has not been renewed for as long as entries are
//! kept at most. Whatever goes wrong here, a node notices a gap in the numbers of the entries, so no loss is silent.
//!
//! A listener behind a proxy has no record while it moves between two nodes. So once there has been one, the queue may always be read.

use super::queue::KEPT;
use core_domain::{
    Key, KvReads, KvResult, KvStore, KvTransaction, LockMode, NodeId, ScanOptions, Span,
    StatementMode, Timestamp, TxnOptions, Value, WaitPolicy, record,
};
use serde::{Deserialize, Serialize};
use sql_error::{SqlError, SqlResult, sqlstate};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

const READERS: &str = "notify/readers/";
const PROXIED: &str = "notify/proxied";
/// How often a node writes its record at least.
pub(crate) const RENEWAL_INTERVAL: Duration = Duration::from_secs(60);
/// A write may meet a change of the leader, and can safely be repeated.
const ATTEMPTS_MAX: u32 = 3;

#[derive(Serialize, Deserialize)]
struct Reader {
    node: NodeId,
    /// The number of the last entry that it no longer needs.
    position: u64,
    written: Timestamp,
}

/// One process's view of the records.
pub(crate) struct Readers {
    kv: Arc<dyn KvStore>,
    node: NodeId,
    own: Key,
    has_noted_proxied: AtomicBool,
}

impl Readers {
    pub fn new(kv: Arc<dyn KvStore>, node: NodeId) -> Self {
        let own = Key::system(&format!("{READERS}{:016x}", core_domain::random::<u64>()));
        Self { kv, node, own, has_noted_proxied: AtomicBool::new(false) }
    }

    /// Stores this process's position; `None`: it reads no more.
    ///
    /// # Errors
    /// 58030.
    pub(crate) async fn publish(&self, position: Option<u64>) -> SqlResult<()> {
        let reader =
            |written| position.map(|position| Reader { node: self.node, position, written });
        self.register(&self.own, |now| reader(now).map(|own| record::encode(&own).into())).await
    }

    /// Before a session behind a proxy listens.
    ///
    /// # Errors
    /// 58030.
    pub(crate) async fn note_proxied(&self) -> SqlResult<()> {
        if !self.has_noted_proxied.load(Ordering::Acquire) {
            self.register(&Key::system(PROXIED), |_| Some(Value::new())).await?;
            self.has_noted_proxied.store(true, Ordering::Release);
        }
        Ok(())
    }

    /// Whether a session that has begun to listen before this call may read the queue. A lapsed record counts, because its node
    /// learns of a loss only from the queue.
    ///
    /// # Errors
    /// Of the store.
    pub(crate) async fn may_exist(&self) -> SqlResult<bool> {
        let txn = self.kv.begin(TxnOptions { read_only: true, ..TxnOptions::default() }).await?;
        txn.begin_statement(StatementMode::Strong).await?;
        let spans = [Span::point(Key::system(PROXIED)), Span::prefix(Key::system(READERS))];
        let options = ScanOptions { rows_max: 1, ..ScanOptions::default() };
        let page = txn.scan_spans(&spans, options, None).await?;
        Ok(!page.rows.is_empty() || page.finished < spans.len())
    }

    async fn register(
        &self,
        key: &Key,
        value: impl Fn(Timestamp) -> Option<Value>,
    ) -> SqlResult<()> {
        let mut attempt = 1;
        loop {
            match self.write(key, &value).await.map_err(SqlError::from) {
                Ok(()) => return Ok(()),
                Err(error) if error.sqlstate == sqlstate::IO_ERROR => return Err(error),
                // The client's own transaction is not concerned, so it must not get this one's error.
                Err(error) if attempt == ATTEMPTS_MAX => {
                    let message = "could not register this node for notifications";
                    return Err(SqlError::new(sqlstate::IO_ERROR, message)
                        .with_detail(error.message.clone()));
                }
                Err(_) => attempt += 1,
            }
        }
    }

    /// Deletes the records that earlier processes of this node have left.
    ///
    /// # Errors
    /// Of the store.
    pub(crate) async fn forget_earlier_processes(&self) -> SqlResult<()> {
        self.forget_processes_of(self.node).await
    }

    /// Deletes the records of `node`, except that of this process.
    ///
    /// # Errors
    /// Of the store.
    pub(crate) async fn forget_processes_of(&self, node: NodeId) -> SqlResult<()> {
        let txn = self.kv.begin(TxnOptions { read_only: true, ..TxnOptions::default() }).await?;
        txn.begin_statement(StatementMode::Strong).await?;
        for (key, reader) in all(&*txn).await? {
            if reader.node == node && key != self.own {
                self.write(&key, |_| None).await?;
            }
        }
        Ok(())
    }

    /// The number of the last entry that no node needs, in the snapshot of `txn`, which is of `now`. `None`: no node listens.
    ///
    /// # Errors
    /// Of the store.
    pub(super) async fn slowest(
        &self,
        txn: &dyn KvTransaction,
        now: Timestamp,
    ) -> SqlResult<Option<u64>> {
        let oldest = now.minus(KEPT + RENEWAL_INTERVAL);
        let readers = all(txn).await?.into_iter().map(|(_, reader)| reader);
        Ok(readers.filter(|reader| reader.written >= oldest).map(|reader| reader.position).min())
    }

    /// `value` gets the present time.
    async fn write(&self, key: &Key, value: impl Fn(Timestamp) -> Option<Value>) -> KvResult<()> {
        let txn = self.kv.begin(TxnOptions::default()).await?;
        let written = txn.begin_statement(StatementMode::Strong).await?;
        txn.lock(std::slice::from_ref(key), LockMode::Exclusive, WaitPolicy::Wait(None)).await?;
        match value(written) {
            Some(value) => txn.put(key.clone(), value)?,
            None => txn.delete(key.clone())?,
        }
        txn.commit().await.map(drop)
    }
}

async fn all(txn: &dyn KvReads) -> SqlResult<Vec<(Key, Reader)>> {
    let (mut readers, mut rest) = (Vec::new(), Some(Span::prefix(Key::system(READERS))));
    while let Some(span) = rest {
        let page = txn.scan(&span, ScanOptions::default()).await?;
        for (key, value) in page.rows {
            let reader = record::decode(format_args!("value of {key}"), &value)
                .map_err(|error| SqlError::new(sqlstate::DATA_CORRUPTED, error.to_string()))?;
            readers.push((key, reader));
        }
        rest = page.rest;
    }
    Ok(readers)
}
