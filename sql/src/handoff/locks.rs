//! The locks of a merge, which return what their keys hold.

use core_domain::{
    Key, KvLocks, KvTransaction, LockMode, LockedValue, ReadAt, Timestamp, Value, WaitPolicy,
};
use sql_error::SqlResult;
use std::collections::HashMap;
use std::time::Duration;

/// A row that stays locked for longer is tried again in the next round, so that the hints of other nodes can go on.
pub(super) const LOCK_TIMEOUT: Duration = Duration::from_secs(2);

/// The newest value of a key, and the timestamp of its last commit.
pub(super) type Locked = (Option<Value>, Timestamp);

/// What was locked for several hints at once.
#[derive(Default)]
pub(super) struct Ahead {
    untouched: HashMap<Key, Locked>,
    /// The last commit of each key that an earlier hint may have changed.
    taken: HashMap<Key, Timestamp>,
}

impl Ahead {
    pub async fn lock(&mut self, kv: &dyn KvLocks, keys: Vec<Key>) -> SqlResult<()> {
        let wait = WaitPolicy::Wait(Some(LOCK_TIMEOUT));
        let locked = kv.lock(&keys, LockMode::Exclusive, wait).await?;
        for (key, locked) in keys.into_iter().zip(locked) {
            self.untouched.insert(key, granted(locked)?);
        }
        Ok(())
    }

    pub async fn take(&mut self, kv: &dyn KvTransaction, key: &Key) -> SqlResult<Locked> {
        if let Some((key, found)) = self.untouched.remove_entry(key) {
            self.taken.insert(key, found.1);
            return Ok(found);
        }
        match self.taken.get(key).copied() {
            // The transaction's own write answers this, while a second lock would ask the leader.
            Some(committed_at) => Ok((kv.get(key, ReadAt::Latest).await?, committed_at)),
            None => lock(kv, key).await,
        }
    }
}

pub(super) async fn lock(kv: &dyn KvLocks, key: &Key) -> SqlResult<Locked> {
    lock_in(kv, key, LockMode::Exclusive).await
}

pub(super) async fn lock_in(kv: &dyn KvLocks, key: &Key, mode: LockMode) -> SqlResult<Locked> {
    let wait = WaitPolicy::Wait(Some(LOCK_TIMEOUT));
    let locked = kv.lock(std::slice::from_ref(key), mode, wait).await?.pop();
    granted(locked.unwrap_or(LockedValue::Skipped))
}

fn granted(locked: LockedValue) -> SqlResult<Locked> {
    match locked {
        LockedValue::Locked { value, committed_at, .. } => Ok((value, committed_at)),
        LockedValue::Skipped => Err(executor::write::lock_refused()),
    }
}
