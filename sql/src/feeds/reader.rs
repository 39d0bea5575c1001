//! Reads the entries of a change log in commit order, in one pass and without a sort of them all.
//!
//! The log is in the order of transaction ids, and no transaction commits below its id. So once the export has reached the id
//! X, it has seen all that committed below X. Only the transactions that were open at X wait in memory.
//!
//! A call that fails can be repeated.

use super::position::{Numbering, Positions};
use bytes::{Bytes, BytesMut};
use core_domain::change_log::{entries, writer_of};
use core_domain::history::{Export, ExportedVersion, Versions};
use core_domain::{KvStore, TableId, Timestamp, TxnId};
use executor::change_log::Record;
use sql_error::{SqlError, SqlResult, sqlstate};
use std::collections::BTreeMap;

/// A larger entry is only counted at first, and read again when its turn comes.
const KEPT_BYTES_MAX: usize = 32 << 10;

/// The transactions that commit between two boundaries of milliseconds.
pub(super) struct LogReader {
    log: TableId,
    pub upto: Timestamp,
    chunks: Exported,
    /// The entry that the export is in.
    open: Option<Scanned>,
    complete: BTreeMap<(Timestamp, TxnId), Scanned>,
    numbering: Numbering,
}

/// One transaction's records.
pub(super) struct Entry {
    pub txn: TxnId,
    pub commit: Timestamp,
    pub positions: Positions,
    unread: BytesMut,
    chunks: Exported,
}

/// The versions of an export, one at a time.
pub(super) struct Exported {
    page: Versions,
    rest: Option<Export>,
}

struct Scanned {
    txn: TxnId,
    commit: Timestamp,
    records: u64,
    uncounted: BytesMut,
    kept: Option<BytesMut>,
}

impl LogReader {
    pub fn new(log: TableId, after: Timestamp, upto: Timestamp) -> Self {
        let export = (after < upto)
            .then(|| Export::new(entries(log, TxnId(0), TxnId(upto.0)), Some(after), upto));
        let (complete, numbering) = Default::default();
        Self { log, upto, chunks: Exported::new(export), open: None, complete, numbering }
    }

    pub async fn next(&mut self, kv: &dyn KvStore) -> SqlResult<Option<Entry>> {
        while !self.is_first_certain() {
            let Some(ExportedVersion { key, commit, value }) = self.chunks.next(kv).await? else {
                self.close_entry()?;
                break;
            };
            // Deletions only trim the log.
            let Some(chunk) = value else { continue };
            let txn = writer_of(&key).ok_or_else(damaged)?;
            if self.open.as_ref().is_some_and(|open| open.txn != txn) {
                self.close_entry()?;
            }
            let empty = Scanned {
                txn,
                commit,
                records: 0,
                uncounted: BytesMut::new(),
                kept: Some(BytesMut::new()),
            };
            self.open.get_or_insert(empty).add(&chunk);
        }
        let Some((_, Scanned { txn, commit, records, kept, .. })) = self.complete.pop_first()
        else {
            return Ok(None);
        };
        // The slot's hold follows the consumer, and garbage collection may then pass the start of the export.
        self.chunks.rest.iter_mut().for_each(|rest| rest.after = Some(commit.prev()));
        let again = kept
            .is_none()
            .then(|| Export::new(entries(self.log, txn, txn), Some(commit.prev()), commit));
        let positions = self.numbering.place(commit, records)?;
        Ok(Some(Entry {
            txn,
            commit,
            positions,
            unread: kept.unwrap_or_default(),
            chunks: Exported::new(again),
        }))
    }

    fn is_first_certain(&self) -> bool {
        let first = self.complete.keys().next().zip(self.open.as_ref());
        first.is_some_and(|((commit, _), open)| commit.0 < open.txn.0)
    }

    fn close_entry(&mut self) -> SqlResult<()> {
        let Some(mut entry) = self.open.take() else { return Ok(()) };
        if !std::mem::take(&mut entry.uncounted).is_empty() || entry.commit.0 < entry.txn.0 {
            return Err(damaged());
        }
        self.complete.insert((entry.commit, entry.txn), entry);
        Ok(())
    }
}

impl Scanned {
    fn add(&mut self, chunk: &[u8]) {
        self.kept.take_if(|kept| kept.len() + chunk.len() > KEPT_BYTES_MAX);
        self.kept.iter_mut().for_each(|kept| kept.extend_from_slice(chunk));
        self.uncounted.extend_from_slice(chunk);
        while Record::split_first(&mut self.uncounted).is_some() {
            self.records += 1;
        }
    }
}

impl Entry {
    pub async fn next(&mut self, kv: &dyn KvStore) -> SqlResult<Option<Record>> {
        loop {
            if let Some(record) = Record::split_first(&mut self.unread) {
                return Record::decode(&record).map(Some);
            }
            let Some(chunk) = self.chunks.next(kv).await? else { return Ok(None) };
            self.unread.extend_from_slice(&chunk.value.ok_or_else(damaged)?);
        }
    }
}

impl Exported {
    pub fn new(export: Option<Export>) -> Self {
        Self { page: Versions(Bytes::new()), rest: export }
    }

    pub async fn next(&mut self, kv: &dyn KvStore) -> SqlResult<Option<ExportedVersion>> {
        while self.page.0.is_empty()
            && let Some(rest) = self.rest.clone()
        {
            let page = kv.export(rest).await?;
            (self.page, self.rest) = (Versions(page.versions), page.rest);
        }
        Ok(self.page.next().transpose()?)
    }
}

fn damaged() -> SqlError {
    SqlError::new(sqlstate::DATA_CORRUPTED, "an entry of a change log is damaged")
}
