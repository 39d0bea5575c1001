//! Waits for a large transaction. Its uncommitted versions are its locks, so waiters queue on one key that stands for all of them.

use super::Locker;
use super::acquire::Held;
use crate::context::RangeContext;
use crate::context::proposal::Obstacle;
use crate::lock_table::TXN_EXPIRY;
use crate::request::{ForeignIntent, RangeError};
use crate::state::gate::GateState;
use crate::state::hidden::{Hidden, Met, Stage};
use core_domain::{Key, KvError, LockMode, TxnId, WaitPolicy};
use std::time::Duration;

/// How long somebody waits for a transaction whose end nobody will announce.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// How long somebody waits before looking again.
const ROOM_WAIT_MAX: Duration = Duration::from_secs(1);

impl RangeContext<'_> {
    /// Whether this leader has not heard of the large transaction `txn` for so long that it has expired.
    pub(crate) fn is_abandoned(&self, state: &GateState, txn: TxnId) -> bool {
        let now = self.now();
        now >= state.since + TXN_EXPIRY && !self.node.locks.lock().is_alive(txn, now)
    }

    /// Does nothing if `txn` lives after all, and has begun to commit.
    pub(crate) async fn roll_back_abandoned(&self, txn: TxnId) -> Result<(), RangeError> {
        tracing::warn!(%txn, "rolling back an abandoned large transaction");
        Box::pin(self.end_open(txn)).await
    }

    /// A write of `key` has `met` another transaction's version. If that transaction lives, the writer has lost a lock. If not,
    /// no lock request may ever find it: index entries and catalog records are written under the locks of other keys.
    pub(crate) fn obstacle_to_write(&self, state: &GateState, key: &Key, met: &Met) -> Obstacle {
        let other = met.mark.start;
        match met.stage {
            Stage::Open if self.is_abandoned(state, other) => Obstacle::Abandoned(other),
            _ => KvError::Conflict { key: key.clone(), other }.into(),
        }
    }
}

impl Locker<'_> {
    /// Waits until what was met is out of the way, or has changed.
    pub(crate) async fn wait_for(
        &self,
        met: Met,
        txn: TxnId,
        key: &Key,
        wait: WaitPolicy,
        deadline: Option<Duration>,
    ) -> Result<(), RangeError> {
        let other = met.mark.start;
        match met.stage {
            Stage::Committing(flight) => {
                return self.landed(&flight).await;
            }
            Stage::Prepared { primary, min_commit } => {
                let key = key.clone();
                let foreign =
                    ForeignIntent { key, txn: other, primary, min_commit, is_fence: false };
                return Err(RangeError::Intents(vec![foreign]));
            }
            Stage::Open => {}
        }
        if self.is_abandoned(&self.gate.state.lock(), other) {
            return self.roll_back_abandoned(other).await;
        }
        let room = waiting_room(other);
        let mode = LockMode::KeyShare;
        // Not for ever at this node: the range may be led elsewhere by now.
        let acquired = self.acquire(txn, &room, mode, (None, wait), deadline);
        let Ok(held) = tokio::time::timeout(ROOM_WAIT_MAX, acquired).await else { return Ok(()) };
        let held = held.map_err(|error| about_key(error, key))?;
        if let Held::Yes = held {
            self.node.locks.lock().release_keys(txn, [&room]);
        }
        let still_open = {
            let state = self.gate.state.lock();
            state.hidden_of(other).is_none_or(Hidden::is_undecided)
        };
        if still_open {
            // After a change of leader nobody announces its end.
            if deadline.is_some_and(|deadline| self.now() >= deadline) {
                return Err(KvError::LockTimeout { key: key.clone() }.into());
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }
}

/// The key under which others wait for the end of a large transaction.
pub(crate) fn waiting_room(txn: TxnId) -> Key {
    Key::from([&[0xff; 2][..], &txn.0.to_be_bytes()].concat())
}

/// The same error, about the key that was asked for.
fn about_key(error: RangeError, key: &Key) -> RangeError {
    let key = key.clone();
    let RangeError::Kv(error) = error else { return error };
    RangeError::Kv(match error {
        KvError::Deadlock { waiter, holder, .. } => KvError::Deadlock { key, waiter, holder },
        KvError::LockTimeout { .. } => KvError::LockTimeout { key },
        other => other,
    })
}
