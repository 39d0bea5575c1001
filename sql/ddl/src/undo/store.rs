//! The rows from which removed objects can be brought back. Each value is a [`record`], except those of the history.
//!
//! ```text
//! /system/undo/weight                                  the weight of all entries; absent once the history is gone too
//! /system/undo/entries/<version><point>                an `Entry`
//! /system/undo/history/<version><point><catalog key>   0 if the key was absent at that point; else 1, and its value
//! ```
//!
//! `<version>` is the catalog version that a commit has made, in 20 digits. Its points have 10 digits: 0 is the catalog before
//! the commit, and *n* the one before its *n*th removing statement. A point has the keys that differ at the next one, or after
//! the commit. So the catalog at a point is the present one with, for each key, the first row from that point on.

use super::Loss;
use catalog::{Catalog, Oid, persistence};
use core_domain::dropped::{dropped_row, kept_row};
use core_domain::time::cluster_micros;
use core_domain::{Key, KvReads, KvTransaction, ReadAt, ScanOptions, Span, Value};
use serde::{Deserialize, Serialize};
use sql_base::memory::Kept;
use sql_base::records::{self, claim_record, put_record};
use sql_error::{SqlError, SqlResult};
use std::collections::BTreeMap;
use std::time::Duration;
use system_tables::RecoverableInfo;

/// A dropped database keeps a range of its own, so it weighs as much as so many other entries.
const DATABASE_WEIGHT: u64 = 20;

/// What one statement has removed.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Entry {
    pub point: Point,
    pub is_truncation: bool,
    pub role: String,
    /// Microseconds since 1970.
    pub removed_at: i64,
    pub weight: u64,
    /// Those that have not been brought back yet.
    pub objects: Vec<Removed>,
    pub spans: Vec<Span>,
    /// The stored states of the sequences that it has dropped or restarted.
    pub sequences: Vec<(Oid, Vec<u8>)>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Point {
    pub version: u64,
    pub number: u32,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Removed {
    pub kind: Kind,
    pub oid: Oid,
    pub database: Oid,
    /// Empty unless it is a table.
    pub schema: String,
    pub name: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Kind {
    Table,
    Schema,
    Database,
}

pub(super) fn weight_key() -> Key {
    Key::system("undo/weight")
}

pub(super) fn entries() -> Span {
    Span::prefix(Key::system("undo/entries/"))
}

pub(super) fn history() -> Span {
    Span::prefix(Key::system("undo/history/"))
}

impl Point {
    pub fn entry_key(self) -> Key {
        Key::system(&format!("undo/entries/{:020}{:010}", self.version, self.number))
    }

    pub fn history_prefix(self) -> Key {
        Key::system(&format!("undo/history/{:020}{:010}", self.version, self.number))
    }
}

impl Entry {
    pub fn expires_at(&self, retention: Duration) -> i64 {
        self.removed_at.saturating_add(retention.as_micros() as i64)
    }

    /// The store may erase its spans once `txn` has committed, and older readers have ended.
    pub fn release_spans(&mut self, txn: &dyn KvTransaction) -> SqlResult<()> {
        for span in std::mem::take(&mut self.spans) {
            let (key, value) = dropped_row(&span);
            txn.delete(kept_row(&span).0)?;
            txn.put(key, value)?;
        }
        Ok(())
    }
}

/// Call it in every transaction that commits `new` in place of `old`, with the catalog locked.
/// `losses` are those of its statements, in order.
///
/// # Errors
/// Those of the store.
pub async fn record_commit(
    txn: &dyn KvTransaction,
    (old, new): (&Catalog, &Catalog),
    losses: &[Loss],
) -> SqlResult<()> {
    let mut weight: u64 = claim_record(txn, &weight_key()).await?.unwrap_or(0);
    if weight == 0 && losses.is_empty() {
        return Ok(());
    }
    let states =
        Vec::from_iter([old].into_iter().chain(losses.iter().map(|own| &*own.before)).chain([new]));
    for (pair, number) in states.windows(2).zip(0..) {
        let prefix = Point { version: new.version(), number }.history_prefix();
        for (object, value) in persistence::changed_records(pair[1], pair[0]) {
            let key = [prefix.as_slice(), object.key().as_slice()].concat();
            let value = value.map_or(vec![0], |value| [&[1], &value[..]].concat());
            txn.put(key.into(), value.into())?;
        }
        txn.spill().await?;
    }
    for (loss, number) in losses.iter().zip(1..) {
        let mut entry = Entry::clone(&loss.entry);
        (entry.point, entry.removed_at) =
            (Point { version: new.version(), number }, cluster_micros());
        let has_database = entry.objects.iter().any(|own| own.kind == Kind::Database);
        entry.weight = if has_database { DATABASE_WEIGHT } else { 1 };
        weight += entry.weight;
        put_record(txn, entry.point.entry_key(), &entry)?;
    }
    if losses.is_empty() { Ok(()) } else { put_record(txn, weight_key(), &weight) }
}

/// The catalog at `point`, whose entry the transaction has locked. `committed` is a later one.
pub(super) async fn rewind(
    txn: &dyn KvReads,
    committed: &Catalog,
    point: Point,
) -> SqlResult<Catalog> {
    let (start, end) =
        (point.history_prefix(), Point { version: committed.version() + 1, number: 0 });
    let (mut earlier, mut rest) =
        (BTreeMap::new(), Some(Span::new(start.clone(), end.history_prefix())));
    let kept = Kept::new();
    while let Some(span) = rest {
        let page = txn
            .scan(&span, ScanOptions { read_at: ReadAt::Latest, ..ScanOptions::default() })
            .await?;
        for (key, value) in page.rows {
            let key = Key::from(&key.as_slice()[start.len()..]);
            if let std::collections::btree_map::Entry::Vacant(place) = earlier.entry(key) {
                kept.bytes(place.key().len() + value.len())?;
                place.insert(
                    (value.first() == Some(&1)).then(|| Value::copy_from_slice(&value[1..])),
                );
            }
        }
        rest = page.rest;
    }
    let mut rows = persistence::snapshot(committed);
    rows.retain(|(key, _)| !earlier.contains_key(key));
    rows.extend(earlier.into_iter().filter_map(|(key, value)| Some((key, value?))));
    rows.sort_by(|(a, _), (b, _)| a.cmp(b));
    Catalog::load(rows)?.ok_or_else(|| SqlError::corrupt_catalog("an earlier catalog is empty"))
}

/// The rows of `shanghai.recoverable`, newest first.
///
/// # Errors
/// Those of the store.
pub async fn list(txn: &dyn KvReads, retention: Duration) -> SqlResult<Vec<RecoverableInfo>> {
    let (entries, mut infos) = (records::read_all::<Entry>(txn, entries()).await?, Vec::new());
    for entry in entries.iter().rev() {
        infos.extend(entry.objects.iter().map(|object| RecoverableInfo {
            kind: match object.kind {
                Kind::Table => "table",
                Kind::Schema => "schema",
                Kind::Database => "database",
            },
            database: object.database,
            schema: (object.kind == Kind::Table).then(|| object.schema.clone()),
            name: object.name.clone(),
            command: if entry.is_truncation { "TRUNCATE" } else { "DROP" },
            role: entry.role.clone(),
            removed_at: entry.removed_at,
            expires_at: entry.expires_at(retention),
        }));
    }
    Ok(infos)
}
