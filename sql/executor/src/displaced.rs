//! Rows that a kept snapshot shows, though the transaction has given their unique values to rows of its own.
//!
//! ```text
//! A  BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT …    (1, 'old')
//! B  DELETE FROM t WHERE id = 1
//! A  INSERT INTO t VALUES (1, 'new')                    whether a value is free is asked of the present
//! A  SELECT * FROM t                                    (1, 'old'), (1, 'new'), as in PostgreSQL
//! ```
//!
//! A key holds one value, and the transaction's own write hides the snapshot's. So the old row and its index entries are
//! kept here from the moment when their place is claimed, and scans of the snapshot show them before what has taken it.
//!
//! Such a row has changed since the snapshot: locking it is 40001, and so is seeing both under SERIALIZABLE. A join tells
//! it from the transaction's own row by its values: if these are the same, it finds both.

use crate::table_code::TableCode;
use core_domain::write_buffer::covered_span;
use core_domain::{
    IsolationLevel, Key, KvError, KvSavepoints, KvTransaction, ScanOptions, Span, TxnId, Value,
};
use datum::Datum;
use parking_lot::Mutex;
use sql_base::memory::Kept;
use sql_error::SqlResult;
use std::collections::BTreeMap;

/// Those of one transaction. They outlast ROLLBACK TO: it stays true that the snapshot shows them.
#[derive(Default)]
pub struct Displaced {
    /// By the rows' keys, and by those of all their index entries.
    rows: Mutex<BTreeMap<Key, OldRow>>,
    kept: Kept,
}

/// A row as the snapshot has it stored.
#[derive(Clone)]
pub struct OldRow {
    pub key: Key,
    pub value: Value,
}

/// What a scan finds under a key.
pub enum Shown {
    /// A row or an index entry, as in any scan.
    Stored(Value),
    /// The row itself, also if an index is scanned.
    Displaced(OldRow),
}

impl Displaced {
    /// Keeps `row`, whose index entries have the keys `entries`.
    ///
    /// # Errors
    /// 53200.
    pub fn keep(&self, txn: &dyn KvSavepoints, row: OldRow, entries: Vec<Key>) -> SqlResult<()> {
        self.kept.bytes(row.value.len())?;
        let mut rows = self.rows.lock();
        for key in entries.into_iter().chain([row.key.clone()]) {
            self.kept.bytes(size_of::<(Key, OldRow)>() + key.len())?;
            txn.watch_writes(&key);
            rows.insert(key, row.clone());
        }
        Ok(())
    }

    pub fn has(&self, key: &Key) -> bool {
        self.rows.lock().contains_key(key)
    }

    /// Whether `row` is the one that is kept under `key`.
    ///
    /// # Errors
    /// That one is damaged.
    pub fn has_row(&self, code: &TableCode, key: &Key, row: &[Datum]) -> SqlResult<bool> {
        let Some(old) = self.rows.lock().get(key).cloned() else { return Ok(false) };
        let old = code.decode_all(&old.value)?;
        // An external value is not fetched for this. Two rows that differ only there count as one.
        let is_same = |(old, own): (&Datum, &Datum)| {
            old.is_external() && !own.is_null() || expr::is_identical(old, own)
        };
        Ok(old.iter().zip(row).all(is_same))
    }

    pub fn touches(&self, span: &Span) -> bool {
        self.rows.lock().range(&span.start..).next().is_some_and(|(key, _)| span.contains(key))
    }

    /// One page of the snapshot, and what is left of `span`. It may have more rows than `options` ask for.
    ///
    /// # Errors
    /// Those of the scan. 40001 under SERIALIZABLE.
    pub async fn scan(
        &self,
        txn: &dyn KvTransaction,
        span: &Span,
        options: ScanOptions,
    ) -> SqlResult<(Vec<(Key, Shown)>, Option<Span>)> {
        let page = txn.scan(span, options).await?;
        let covered = covered_span(span, options.reverse, page.rest.as_ref());
        let is_serializable = txn.options().isolation == IsolationLevel::Serializable;
        let rows = self.rows.lock();
        let mut shown = Vec::with_capacity(page.rows.len() + 1);
        for (key, row) in rows.range(&covered.start..).take_while(|(key, _)| covered.contains(key))
        {
            if is_serializable && txn.has_written(key, 0) {
                return Err(changed(key).into());
            }
            shown.push((key.clone(), Shown::Displaced(row.clone())));
        }
        // Where nothing lies on top, the page has the old row once more.
        let is_other = |(key, _): &(Key, Value)| !rows.contains_key(key) || txn.has_written(key, 0);
        let others = page.rows.into_iter().filter(is_other);
        shown.extend(others.map(|(key, value)| (key, Shown::Stored(value))));
        shown.sort_by(|(a, _), (b, _)| a.cmp(b));
        if options.reverse {
            shown.reverse();
        }
        Ok((shown, page.rest))
    }
}

/// 40001 for the displaced row under `key`.
pub fn changed(key: &Key) -> KvError {
    KvError::Conflict { key: key.clone(), other: TxnId(0) }
}
