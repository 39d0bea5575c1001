//! Row locks and advisory locks. The leader of a key's range grants them, and returns the key's newest version.

use crate::error::KvResult;
use crate::key::{Key, Value};
use crate::time::Timestamp;
use async_trait::async_trait;
use serde::{Deserialize, Serialize};
use std::time::Duration;

#[async_trait]
pub trait KvLocks: Send + Sync {
    /// Locks `keys` in their order, and returns their values in that order.
    ///
    /// # Errors
    /// `Conflict` under REPEATABLE READ and SERIALIZABLE, for a key that another transaction has changed since the snapshot.
    /// For `KeyShare`, only a deletion counts.
    async fn lock(
        &self,
        keys: &[Key],
        mode: LockMode,
        wait: WaitPolicy,
    ) -> KvResult<Vec<LockedValue>>;

    /// As [`lock`](Self::lock), but a change since the snapshot is no conflict. Uniqueness checks need the present state.
    async fn claim(
        &self,
        keys: &[Key],
        mode: LockMode,
        wait: WaitPolicy,
    ) -> KvResult<Vec<LockedValue>>;

    /// The statement is about to lock `keys` in [`LockMode::KeyShare`]. They go out beside its next request that does not
    /// wait, which saves a round trip. Only `lock` makes them count.
    fn expect_key_shares(&self, keys: Vec<Key>);

    /// Releases or weakens the locks of `keys` before the transaction ends.
    ///
    /// # Errors
    /// A leader did not answer. Its locks end with the transaction.
    async fn unlock(&self, keys: &[Key], what: Unlock) -> KvResult<()>;

    /// Whether the transaction has locked `key` in [`LockMode::ForUpdate`], whatever it has requested since.
    fn holds_for_update(&self, key: &Key) -> bool;

    /// Proves that the advisory locks were held at every timestamp that this node has seen since their grant. It asks the
    /// leader only if the [schema epoch](super::TimestampOracle::catalog_changed) has moved.
    ///
    /// # Errors
    /// `Aborted` if one was lost, which ends the transaction. `Unavailable`.
    async fn prove_advisory_locks(&self) -> KvResult<()>;
}

/// What [`KvLocks::unlock`] releases.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unlock {
    /// The whole lock, unless the key has a buffered write. A key that is not locked is skipped.
    All,
    /// What the last `lock` or `claim` added, even if that call failed or was dropped. Earlier locks stay as they were.
    LastRequest,
    /// The right to change the row. A key that has not been written is held [`unchanging`](LockMode::unchanging) from now on.
    WriteAccess,
}

/// A row lock's strength. Conflicts: see [`LockMode::conflicts_with`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum LockMode {
    /// The key exists and stays: foreign keys.
    KeyShare,
    Share,
    /// An update that leaves the key columns alone.
    NoKeyExclusive,
    /// Delete, update of key columns, insert.
    Exclusive,
    /// FOR NO KEY UPDATE: as exclusive as the update would be, but the row stays as it is.
    ForNoKeyUpdate,
    /// FOR UPDATE, likewise.
    ForUpdate,
    /// Waits until no transaction is changing the row, as an INSERT does that has found a duplicate. It is held only until
    /// the request is answered.
    Unchanged,
}

impl LockMode {
    const WEAKEST_FIRST: [LockMode; 7] = {
        use LockMode::*;
        [Unchanged, KeyShare, Share, ForNoKeyUpdate, NoKeyExclusive, ForUpdate, Exclusive]
    };

    /// PostgreSQL's table of row-lock conflicts (manual, 13.3.2). `Unchanged` conflicts only with the modes that change the row.
    pub fn conflicts_with(self, other: LockMode) -> bool {
        let strength = |mode| match mode {
            LockMode::Unchanged | LockMode::KeyShare => 0,
            LockMode::Share => 1,
            LockMode::ForNoKeyUpdate | LockMode::NoKeyExclusive => 2,
            LockMode::ForUpdate | LockMode::Exclusive => 3,
        };
        match (self, other) {
            (LockMode::Unchanged, mode) | (mode, LockMode::Unchanged) => {
                matches!(mode, LockMode::NoKeyExclusive | LockMode::Exclusive)
            }
            (a, b) => strength(a) + strength(b) >= 3,
        }
    }

    /// Whether this mode conflicts with every mode that `wanted` conflicts with, so that its holder need not request that.
    pub fn covers(self, wanted: LockMode) -> bool {
        let mut others = Self::WEAKEST_FIRST.into_iter();
        self == wanted || others.all(|o| self.conflicts_with(o) || !wanted.conflicts_with(o))
    }

    /// The mode of the same strength that does not change the row.
    pub fn unchanging(self) -> LockMode {
        match self {
            LockMode::NoKeyExclusive => LockMode::ForNoKeyUpdate,
            LockMode::Exclusive => LockMode::ForUpdate,
            other => other,
        }
    }

    /// The weakest mode that covers both.
    pub fn and(self, other: LockMode) -> LockMode {
        if self == other {
            return self;
        }
        let mut modes = Self::WEAKEST_FIRST.into_iter();
        let both = modes.find(|mode| mode.covers(self) && mode.covers(other));
        both.unwrap_or(LockMode::Exclusive)
    }
}

/// What to do when another transaction holds the lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum WaitPolicy {
    /// Wait, at most this long; `None`: until it is free or a deadlock is found.
    Wait(Option<Duration>),
    /// Fail with `LockNotAvailable`.
    NoWait,
    /// Leave the key out.
    SkipLocked,
}

/// The answer to a lock request for one key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LockedValue {
    /// Locked. `value` is the newest one (own buffered write, else newest committed), `committed_at`
    /// the timestamp of the newest committed version, a deletion's included (zero: none ever). From
    /// `there_since` until then the row was there all the time; perhaps also before.
    Locked { value: Option<Value>, committed_at: Timestamp, there_since: Timestamp },
    /// `SkipLocked` met another's lock.
    Skipped,
}
