//! What ends a statement before it is done: a cancel request, `statement_timeout`,
//! `transaction_timeout`; and a wait for a lock: `lock_timeout`.
//!
//! Nothing here makes a timer where none is asked for.

use super::SessionCore;
use admission::wait_limit::Interrupt;
use core_domain::{ConsistencyLevel, WaitLimit};
use futures::future::BoxFuture;
use locks::Client;
use sql_base::limits::Limits;
use sql_error::SqlError;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep_until};

impl SessionCore {
    /// Returns when the statement must end, and says why.
    pub async fn limit_reached(&self, limits: Limits) -> SqlError {
        tokio::select! {
            () = self.cancelled() => cancelled(self),
            () = at(limits.statement) => timed_out(),
            () = at(limits.transaction) => transaction_timed_out(),
        }
    }

    /// As `limit_reached`, for a wait for a lock that begins now.
    async fn lock_limit_reached(&self, limits: Limits) -> SqlError {
        let patience = at(limits.lock.map(|limit| Instant::now() + limit));
        tokio::select! {
            error = self.limit_reached(limits) => error,
            () = patience => SqlError::lock_timeout(),
        }
    }
}

/// Clears the session's deadline when its statement ends.
pub(crate) struct RunningTimeout(pub Arc<SessionCore>);

impl Drop for RunningTimeout {
    fn drop(&mut self) {
        self.0.deadline.renew(None);
    }
}

impl WaitLimit for SessionCore {
    fn is_reached(&self, waited: Duration) -> bool {
        self.is_cancelled()
            || self.has_timed_out(waited)
            || self.effective().lock_timeout.is_some_and(|limit| waited >= limit)
    }
}

impl SessionCore {
    /// Whether `statement_timeout` ends a request that has `waited`. Outside a statement, each request gets the whole time.
    pub(crate) fn has_timed_out(&self, waited: Duration) -> bool {
        self.is_past_deadline()
            || self.effective().statement_timeout.is_some_and(|limit| waited >= limit)
    }

    fn is_past_deadline(&self) -> bool {
        self.deadline.get().is_some_and(|deadline| Instant::now() >= deadline)
    }

    /// Why a commit has stopped waiting at a fence.
    pub(crate) fn fence_wait_ended(&self) -> SqlError {
        let effective = self.effective();
        let never = |limit: Option<Duration>| limit.unwrap_or(Duration::MAX);
        if self.is_cancelled() {
            cancelled(self)
        } else if !self.is_past_deadline()
            && never(effective.lock_timeout) < never(effective.statement_timeout)
        {
            SqlError::lock_timeout()
        } else {
            timed_out()
        }
    }
}

async fn at(deadline: Option<Instant>) {
    match deadline {
        Some(deadline) => sleep_until(deadline).await,
        None => std::future::pending().await,
    }
}

/// What `pg_cancel_backend` and `pg_terminate_backend` do to a statement.
pub(crate) fn cancelled(core: &SessionCore) -> SqlError {
    match core.is_terminated() {
        true => Interrupt::Terminated.into(),
        false => Interrupt::Cancelled.into(),
    }
}

pub(crate) fn timed_out() -> SqlError {
    Interrupt::TimedOut.into()
}

pub(crate) fn transaction_timed_out() -> SqlError {
    SqlError::fatal("25P04", "terminating connection due to transaction timeout")
}

impl Client for SessionCore {
    fn pid(&self) -> i32 {
        self.pid
    }

    fn consistency(&self) -> ConsistencyLevel {
        self.effective().consistency
    }

    fn holds_advisory_locks(&self) -> bool {
        self.advisory.is_in_use()
    }

    fn limit_reached(&self, limits: Limits) -> BoxFuture<'_, SqlError> {
        Box::pin(SessionCore::limit_reached(self, limits))
    }

    fn lock_limit_reached(&self, limits: Limits) -> BoxFuture<'_, SqlError> {
        Box::pin(SessionCore::lock_limit_reached(self, limits))
    }
}
