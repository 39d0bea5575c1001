//! Lets a session end a wait for a slow leader, which has no deadline of its own.
//!
//! A session cancels most work by dropping its future. It cannot drop a commit or a rollback halfway, so the waits inside those ask
//! for the limit of the task that they run in. A task without a limit waits for as long as the leader is alive.

use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

const CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// Tells whether a request that has waited for so long must give up.
pub type Limit = Arc<dyn Fn(Duration) -> Option<Interrupt> + Send + Sync>;

tokio::task_local! {
    static LIMIT: Limit;
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Interrupt {
    Cancelled,
    Terminated,
    TimedOut,
}

impl Interrupt {
    /// The reason in the error of the request that gave up.
    pub fn reason(self) -> &'static str {
        match self {
            Self::Cancelled => "the statement was canceled while the leader was busy",
            Self::Terminated => "the session was terminated while the leader was busy",
            Self::TimedOut => "the statement timed out while the leader was busy",
        }
    }

    /// The inverse of [`reason`](Self::reason).
    pub fn from_reason(reason: &str) -> Option<Self> {
        [Self::Cancelled, Self::Terminated, Self::TimedOut]
            .into_iter()
            .find(|known| known.reason() == reason)
    }
}

/// Runs `future` under `limit`. The tasks that it spawns do not inherit the limit.
pub fn scope<F: Future>(limit: Limit, future: F) -> impl Future<Output = F::Output> {
    LIMIT.scope(limit, future)
}

/// Whether the current task must give up a request that has `waited`.
pub fn reached(waited: Duration) -> Option<Interrupt> {
    LIMIT.try_with(|limit| limit(waited)).ok().flatten()
}

/// Waits for `future`, and for at least `wait_min` whatever the current task's limit says.
///
/// # Errors
/// The limit was reached, and `future` has been dropped.
pub async fn within<F: Future>(wait_min: Duration, future: F) -> Result<F::Output, Interrupt> {
    let (began, mut future, mut wait) = (Instant::now(), pin!(future), wait_min);
    loop {
        if let Ok(output) = tokio::time::timeout(wait, &mut future).await {
            return Ok(output);
        }
        if let Some(interrupt) = reached(began.elapsed()) {
            return Err(interrupt);
        }
        wait = CHECK_INTERVAL;
    }
}
