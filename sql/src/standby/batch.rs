//! One transaction of a standby, which applies versions of the primary and moves the position.
//!
//! Rows keep their keys and values, and need no locks, because nothing else writes them. They spill like those of any large
//! transaction. A few keys are not copied as they are:
//!
//! ```text
//! the catalog's version          the next one here, so that every node loads the change as it loads a local one
//! whether it is read-only        each cluster keeps its own
//! next OID, next row id          never fall, so that no block which a node has cached is given out again
//! dropped and kept spans         become dropped spans here, and are erased when no snapshot here needs them
//! ```

use super::overtaken;
use super::state::{Following, Position, State};
use bytes::Bytes;
use catalog::temporary::FIRST_TEMPORARY_GROUP;
use catalog::{Catalog, ObjectKey, persistence};
use core_domain::dropped::{dropped_rows, dropped_span, kept_rows};
use core_domain::history::Versions;
use core_domain::{
    Key, KvTransaction, PackedRows, Span, Timestamp, TxnSettings, Value, WaitPolicy,
};
use executor::number_blocks;
use session::Server;
use sql_base::records;
use sql_error::SqlResult;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The least with which a transaction sends long parts, which the replicas ingest.
const TRANSACTION_MEMORY: u64 = 32 << 20;

/// Changed records of the catalog. `None` deletes one.
pub(super) type Records = BTreeMap<Key, Option<Value>>;

pub(super) struct Batch<'a> {
    server: &'a Server,
    pub txn: Arc<dyn KvTransaction>,
    catalog: Records,
    next_row_id: Option<i64>,
    /// The newest version of a key comes first, and a page may end between two.
    last: Option<Key>,
}

impl<'a> Batch<'a> {
    /// Rows hold the ids of the primary's transactions up to `upto`, which must be in the past here too.
    pub async fn begin(server: &'a Server, upto: Timestamp) -> SqlResult<Self> {
        if server.kv.now().await? <= upto {
            server.kv.advance_oracle(upto).await?;
        }
        let txn = records::begin(&*server.kv).await?;
        let memory_bytes_max = Some(TRANSACTION_MEMORY);
        txn.configure(TxnSettings { memory_bytes_max, ..TxnSettings::default() });
        Ok(Self { server, txn, catalog: Records::new(), next_row_id: None, last: None })
    }

    /// Deletes the objects of `own`, a new cluster's catalog, unless versions of them follow. Its roles are built in.
    pub fn replace_catalog(&mut self, own: &Catalog) {
        let objects = persistence::objects(own).filter(|own| !matches!(own, ObjectKey::Role(_)));
        self.catalog.extend(objects.map(|object| (object.key(), None)));
    }

    pub async fn add(&mut self, page: Bytes) -> SqlResult<()> {
        for version in Versions(page) {
            let version = version?;
            self.put(version.key, version.value)?;
        }
        Ok(self.txn.spill().await?)
    }

    /// Takes the versions of a key newest first.
    pub fn put(&mut self, key: Key, value: Option<Value>) -> SqlResult<()> {
        if key.is_system() && (dropped_rows().contains(&key) || kept_rows().contains(&key)) {
            // The primary deletes the row once it has erased the span, possibly within the same interval.
            let span = value.map(|value| dropped_span(&key, &value)).transpose()?;
            if let Some(span) = span.filter(is_permanent) {
                self.txn.drop_span(&span)?;
            }
            return Ok(());
        }
        if self.last.replace(key.clone()).as_ref() == Some(&key) {
            return Ok(());
        }
        if key.is_catalog() {
            if key == persistence::read_only_key() {
                return Ok(());
            }
            // Copies, since a slice would keep its whole page in memory.
            let value = value.as_deref().map(Value::copy_from_slice);
            self.catalog.insert(Key::from(key.as_slice()), value);
        } else if key.is_system() && key == number_blocks::key() {
            self.next_row_id = Some(number_blocks::decode(value.as_ref())?);
        } else if let Some(value) = value {
            self.txn.put(key, value)?;
        } else {
            self.txn.delete(key)?;
        }
        Ok(())
    }

    /// For rows of the first copy. Returns the last key.
    pub async fn insert(&self, page: Bytes) -> SqlResult<Option<Key>> {
        let mut rows = PackedRows::default();
        for version in Versions(page) {
            let version = version?;
            if let Some(value) = &version.value {
                rows.push(version.key.as_slice(), value);
            }
        }
        let last = rows.keys().last().map(Key::from);
        if last.is_some() {
            self.send(rows).await?;
            self.txn.spill().await?;
        }
        Ok(last)
    }

    /// Waits until the leaders have checked all inserted rows.
    pub async fn finish_inserts(&self) -> SqlResult<()> {
        self.send(PackedRows::default()).await
    }

    async fn send(&self, rows: PackedRows) -> SqlResult<()> {
        let taken = self.txn.insert(rows, WaitPolicy::Wait(None)).await?;
        if taken.is_some() { Err(overtaken()) } else { Ok(()) }
    }

    /// # Errors
    /// 40001 unless the standby is still where `from` says.
    pub async fn commit(self, from: &Following, to: Position) -> SqlResult<()> {
        let (server, txn) = (self.server, &*self.txn);
        let stored = match State::lock(txn).await? {
            State::Standby(own) if own.primary == from.primary && own.position == from.position => {
                own
            }
            _ => return Err(overtaken()),
        };
        let change = if self.catalog.is_empty() {
            None
        } else {
            let known = server.lock_catalog(txn, WaitPolicy::Wait(None)).await?;
            Some((write_catalog(txn, &known, self.catalog).await?, known))
        };
        if let Some(theirs) = self.next_row_id {
            number_blocks::advance(txn, move |own| own.max(theirs)).await?;
        }
        let state = State::Standby(Following { position: to, failure: None, ..stored });
        let committed = state.commit(txn).await?;
        if let Some((new, old)) = change {
            server.catalog.install(new.clone(), committed);
            server.statistics.schema_changed();
            split_off_new_databases(server, &old, &new).await;
        }
        Ok(())
    }
}

/// Each cluster has its own temporary tables, under the same ids.
pub(super) fn is_permanent(span: &Span) -> bool {
    span.start < Key::group_start(FIRST_TEMPORARY_GROUP)
}

/// Writes the successor of `known`, whose version key `txn` has locked. A catalog that does not load is never stored.
pub(super) async fn write_catalog(
    txn: &dyn KvTransaction,
    known: &Catalog,
    mut changed: Records,
) -> SqlResult<Arc<Catalog>> {
    let theirs = changed.get(&persistence::next_oid_key()).and_then(Option::as_deref);
    let theirs = theirs.and_then(|bytes| <[u8; 4]>::try_from(bytes).ok());
    let next_oid = theirs.map_or(0, u32::from_be_bytes).max(known.next_oid());
    let version = known.version() + 1;
    changed.insert(persistence::next_oid_key(), Some(next_oid.to_be_bytes().to_vec().into()));
    changed.insert(persistence::version_key(), Some(version.to_be_bytes().to_vec().into()));
    let new = Arc::new(persistence::with_records(known, changed.clone())?);
    for write in changed {
        records::write(txn, vec![write])?;
        txn.spill().await?;
    }
    Ok(new)
}

async fn split_off_new_databases(server: &Server, old: &Catalog, new: &Catalog) {
    let groups: Vec<u32> = new
        .databases()
        .filter(|database| old.database(database.oid).is_none())
        .map(|database| database.group)
        .collect();
    for group in groups {
        if let Err(error) = server.kv.split_at(&Key::group_start(group)).await {
            tracing::warn!(target: "sql::standby", %error, group, "failed to split off a database's range");
        }
    }
}
