//! Strong table locks in replicated state (rule 22).
//!
//! Messages between nodes make a strong lock wait for other sessions, but a node can miss them. So the lock is also *recorded*
//! before its holder goes on, by a small transaction that advances the schema epoch.
//!
//! ```text
//! /system/epoch/table_locks             all grants that are held
//! /system/epoch/table_unlocks           the grants that were removed last; its versions are the history of all
//! /system/lock_holder/<txn>/<number>    never written: the holder locks this key before it records a grant
//! ```
//!
//! A grant is removed only under the lock on its holder's key. By then the holder has ended, or has lost that lock and cannot
//! commit (rule 3). So any transaction may remove a grant, and the grants of a crashed node need no timer of their own.

use crate::prepared::TableLock;
use core_domain::hash::HashMap;
use core_domain::history::{Export, Versions};
use core_domain::key::EPOCH_PATH;
use core_domain::{
    Key, KvError, KvResult, KvStore, KvTransaction, LockMode, LockedValue, Span, Timestamp, TxnId,
    TxnOptions, WaitPolicy, record,
};
use parking_lot::RwLock;
use serde::{Deserialize, Serialize};
use sql_base::cpu::Passing;
use sql_base::latch::Latch;
use sql_error::{SqlError, SqlResult};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use syntax::locks::TableLockMode;

const HOLDERS_PATH: &str = "lock_holder/";

/// Names the locks that one statement has recorded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct GrantId {
    pub holder: TxnId,
    /// Counts the holder's grants.
    pub number: u32,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Grant {
    pub id: GrantId,
    pub locks: Vec<TableLock>,
}

/// The new values of the two keys.
struct Update {
    held: Vec<Grant>,
    released: Vec<Grant>,
}

/// Recorded locks by table.
#[derive(Default)]
pub(crate) struct Grants(HashMap<u32, Vec<(TableLockMode, GrantId)>>);

/// This node's copy of the locks that are held.
#[derive(Default)]
pub(crate) struct LockRecords {
    held: RwLock<Arc<Grants>>,
    /// When `held` was read. It is current until the schema epoch passes this.
    read_at: AtomicU64,
    loading: Latch,
}

impl GrantId {
    pub fn key(self) -> Key {
        Key::system(&format!("{HOLDERS_PATH}{}/{}", self.holder.0, self.number))
    }

    pub fn is_key(key: &Key) -> bool {
        Span::prefix(Key::system(HOLDERS_PATH)).contains(key)
    }
}

impl Grants {
    fn of<'g>(grants: impl IntoIterator<Item = &'g Grant>) -> Self {
        let mut by_table = Self::default();
        for Grant { id, locks } in grants {
            for (table, mode) in locks {
                by_table.0.entry(*table).or_default().push((*mode, *id));
            }
        }
        by_table
    }

    /// Another transaction's grant that conflicts with a lock of `txn`.
    pub fn against(&self, txn: TxnId, (table, mode): TableLock) -> Option<GrantId> {
        let mut grants = self.0.get(&table)?.iter();
        grants.find(|(held, id)| id.holder != txn && held.conflicts_with(mode)).map(|(_, id)| *id)
    }
}

impl LockRecords {
    /// The locks held as of every timestamp that this node has seen, if that needs no read.
    pub fn known(&self, kv: &dyn KvStore) -> Option<Arc<Grants>> {
        self.known_at(kv.catalog_changed())
    }

    fn known_at(&self, epoch: Timestamp) -> Option<Arc<Grants>> {
        let read_at = self.read_at.load(Ordering::Acquire);
        (read_at != 0 && epoch.0 <= read_at).then(|| self.held.read().clone())
    }

    /// The locks held at `at` or later. `at` must be safe from garbage collection.
    pub async fn held(&self, kv: &dyn KvStore, at: Timestamp) -> KvResult<Arc<Grants>> {
        let epoch = kv.catalog_changed();
        match self.known_at(epoch) {
            Some(held) => Ok(held),
            None => Box::pin(self.load(kv, epoch, at)).await,
        }
    }

    async fn load(
        &self,
        kv: &dyn KvStore,
        epoch: Timestamp,
        at: Timestamp,
    ) -> KvResult<Arc<Grants>> {
        let _one_at_a_time = self.loading.lock().await;
        if let Some(held) = self.known_at(epoch) {
            return Ok(held);
        }
        let at = at.max(kv.catalog_changed());
        let newest = versions(kv, held_key(), None, at).await?;
        let held = Arc::new(Grants::of(newest.iter().flat_map(|(_, held)| held)));
        *self.held.write() = held.clone();
        self.read_at.store(at.0, Ordering::Release);
        Ok(held)
    }
}

/// The grants that were released after `after`, each with the time of its release. It includes all that this node has heard of.
pub(super) async fn released_since(
    kv: &dyn KvStore,
    after: Timestamp,
) -> KvResult<Vec<(Timestamp, Grants)>> {
    let epoch = kv.catalog_changed();
    if epoch <= after {
        return Ok(Vec::new());
    }
    let versions = Box::pin(versions(kv, released_key(), Some(after), epoch)).await?;
    Ok(versions.iter().map(|(at, released)| (*at, Grants::of(released))).collect())
}

/// Records `grant`, unless another transaction's grant is in the way: then it returns that one. The holder must have
/// locked [`GrantId::key`].
pub(super) async fn record(kv: &dyn KvStore, grant: &Grant) -> SqlResult<Option<GrantId>> {
    let mut blocker = None;
    update(kv, Vec::new(), |held| {
        let others = Grants::of(&held);
        blocker = grant.locks.iter().find_map(|lock| others.against(grant.id.holder, *lock));
        let is_new = blocker.is_none() && held.iter().all(|own| own.id != grant.id);
        let held = held.into_iter().chain([grant.clone()]);
        is_new.then(|| Update { held: held.collect(), released: Vec::new() })
    })
    .await?;
    Ok(blocker)
}

/// Waits until the holders of `grants` have given them up or lost them, and removes them.
pub(super) async fn remove(kv: &dyn KvStore, grants: &[GrantId]) -> SqlResult<()> {
    update(kv, grants.iter().map(|grant| grant.key()).collect(), |held| {
        let (released, held): (Vec<Grant>, _) =
            held.into_iter().partition(|grant| grants.contains(&grant.id));
        (!released.is_empty()).then_some(Update { held, released })
    })
    .await
}

fn held_key() -> Key {
    Key::system(&format!("{EPOCH_PATH}table_locks"))
}

/// Written only under the lock on [`held_key`].
fn released_key() -> Key {
    Key::system(&format!("{EPOCH_PATH}table_unlocks"))
}

fn decode(value: &[u8]) -> KvResult<Vec<Grant>> {
    record::decode("the record of table locks", value)
        .map_err(|error| KvError::Corruption(error.to_string()))
}

/// Without `after`, only the version that is visible at `upto`.
async fn versions(
    kv: &dyn KvStore,
    key: Key,
    after: Option<Timestamp>,
    upto: Timestamp,
) -> KvResult<Vec<(Timestamp, Vec<Grant>)>> {
    let (mut rest, mut found) = (Some(Export::new(Span::point(key), after, upto)), Vec::new());
    while let Some(export) = rest {
        let page = kv.export(export).await?;
        for version in Versions(page.versions) {
            let version = version?;
            if let Some(value) = version.value {
                found.push((version.commit, decode(&value)?));
            }
        }
        rest = page.rest;
    }
    Ok(found)
}

/// Locks `keys` and then the record, and writes what `change` makes of the held grants. `change` must be idempotent.
async fn update(
    kv: &dyn KvStore,
    mut keys: Vec<Key>,
    mut change: impl FnMut(Vec<Grant>) -> Option<Update> + Send,
) -> SqlResult<()> {
    keys.push(held_key());
    let _passing = Passing::begin();
    loop {
        let txn = kv.begin(TxnOptions::default()).await?;
        let updated = try_update(&*txn, &keys, &mut change).await;
        txn.rollback().await;
        match updated {
            Err(KvError::OutcomeUnknown { .. }) => {}
            Err(error) if error.is_retryable() => {}
            updated => return updated.map_err(SqlError::from),
        }
    }
}

async fn try_update(
    txn: &dyn KvTransaction,
    keys: &[Key],
    change: &mut (impl FnMut(Vec<Grant>) -> Option<Update> + Send),
) -> KvResult<()> {
    let locked = txn.claim(keys, LockMode::Exclusive, WaitPolicy::Wait(None)).await?;
    let held = match locked.last() {
        Some(LockedValue::Locked { value: Some(value), .. }) => decode(value)?,
        _ => Vec::new(),
    };
    let Some(Update { held, released }) = change(held) else { return Ok(()) };
    txn.put(held_key(), record::encode(&held).into())?;
    if !released.is_empty() {
        txn.put(released_key(), record::encode(&released).into())?;
    }
    txn.commit().await.map(drop)
}
