//! Waits for a prepared transaction. Its locks are intents that stay until the commit that finishes it is resolved.
//!
//! A waiter polls, and has no place in the lock table. A prepared transaction waits for nothing, so it is part of no deadlock.

use super::Locker;
use crate::request::RangeError;
use core_domain::{Key, KvError, LockMode, LockWait, TxnId, WaitPolicy};
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;

const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Lists a wait for `pg_locks` until it is dropped.
pub(crate) struct ListedWait {
    all: Arc<Mutex<Vec<Arc<LockWait>>>>,
    wait: Arc<LockWait>,
}

impl Drop for ListedWait {
    fn drop(&mut self) {
        self.all.lock().retain(|wait| !Arc::ptr_eq(wait, &self.wait));
    }
}

impl Locker<'_> {
    /// A prepared transaction holds `key`. Returns when the request should be evaluated again. The caller keeps the result
    /// meanwhile, so that the list of waits has no gap.
    ///
    /// # Errors
    /// `LockNotAvailable` or `LockTimeout` if the request may wait no longer.
    pub(crate) async fn pause_for_prepared(
        &self,
        txn: TxnId,
        key: &Key,
        mode: LockMode,
        wait: WaitPolicy,
        deadline: Option<Duration>,
    ) -> Result<ListedWait, RangeError> {
        if !matches!(wait, WaitPolicy::Wait(_)) {
            return Err(KvError::LockNotAvailable { key: key.clone() }.into());
        }
        if deadline.is_some_and(|deadline| self.now() >= deadline) {
            return Err(KvError::LockTimeout { key: key.clone() }.into());
        }
        let blockers =
            self.gate.state.lock().intents.on(key).map(|on| on.prepared_against(mode).collect());
        let wait = LockWait {
            waiter: txn,
            key: key.clone(),
            mode,
            blockers: blockers.unwrap_or_default(),
        };
        let listed = ListedWait { all: self.node.prepared_waits.clone(), wait: Arc::new(wait) };
        listed.all.lock().push(listed.wait.clone());
        tokio::time::sleep(POLL_INTERVAL).await;
        Ok(listed)
    }
}
