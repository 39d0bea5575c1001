//! Waits for a prepared transaction. Its locks are intents that stay until the commit that finishes it is resolved.
//!
//! A waiter polls, and has no place in the lock table. A prepared transaction waits for nothing, so it is part of no deadlock.

use super::Locker;
use crate::request::RangeError;
use core_domain::{Key, KvError, WaitPolicy};
use std::time::Duration;

const POLL_INTERVAL: Duration = Duration::from_millis(20);

impl Locker<'_> {
    /// A prepared transaction holds `key`. Returns when the request should be evaluated again.
    ///
    /// # Errors
    /// `LockNotAvailable` or `LockTimeout` if the request may wait no longer.
    pub(crate) async fn pause_for_prepared(
        &self,
        key: &Key,
        wait: WaitPolicy,
        deadline: Option<Duration>,
    ) -> Result<(), RangeError> {
        if !matches!(wait, WaitPolicy::Wait(_)) {
            return Err(KvError::LockNotAvailable { key: key.clone() }.into());
        }
        if deadline.is_some_and(|deadline| self.now() >= deadline) {
            return Err(KvError::LockTimeout { key: key.clone() }.into());
        }
        tokio::time::sleep(POLL_INTERVAL).await;
        Ok(())
    }
}
