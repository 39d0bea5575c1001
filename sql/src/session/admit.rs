//! A session's part in admission control: new transactions wait for a turn, and the session's limits end its waits for slow leaders.

use super::{Session, SessionCore};
use crate::error::SqlResult;
use admission::Priority;
use admission::wait_limit::{self, Interrupt};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The state of a session that waits for admission, as nodes report it to each other. It is shown as `active`, with [`WAIT_EVENT`].
const QUEUED: &str = "queued";
const WAIT_EVENT: (&str, &str) = ("IPC", "Admission");

/// The state to show for a session that reports `state`, and the wait event that it implies.
pub(crate) fn shown_state(state: &str) -> (&str, Option<(&'static str, &'static str)>) {
    match state {
        QUEUED => ("active", Some(WAIT_EVENT)),
        state => (state, None),
    }
}

impl Session {
    /// Whether a transaction that begins now must call [`await_admission`](Self::await_admission).
    pub fn needs_admission(&self) -> bool {
        admission::controller().is_overloaded(Instant::now())
    }

    /// Waits for the turn of a new transaction, before its first statement is parsed.
    ///
    /// # Errors
    /// The wait was cancelled, or took longer than `statement_timeout`.
    pub async fn await_admission(&mut self) -> SqlResult<()> {
        self.follow_system_settings();
        if self.core.settings.lock().show("admission_control")? == "off" {
            return Ok(());
        }
        // Other sessions may wait for an advisory lock that outlives its transaction.
        let priority =
            if self.core.advisory.is_in_use() { Priority::Running } else { Priority::New };
        self.core.clear_cancel();
        self.note_activity(QUEUED, Some(&Arc::default()));
        let admitted = tokio::select! {
            biased;
            error = self.limits().reached(&self.core) => Err(error),
            () = admission::controller().enqueue(priority) => Ok(()),
        };
        self.note_activity(self.idle_state(), None);
        admitted
    }
}

impl SessionCore {
    /// Runs the session's task. A cancel request and `statement_timeout` then end the waits that the session cannot drop, such as
    /// those of a commit.
    pub fn limit_waits<F: Future>(self: Arc<Self>, task: F) -> impl Future<Output = F::Output> {
        let limit = move |waited: Duration| {
            let has_timed_out =
                self.effective().statement_timeout.is_some_and(|limit| waited >= limit);
            match self.is_cancelled() {
                true => Some(Interrupt::Cancelled),
                false => has_timed_out.then_some(Interrupt::TimedOut),
            }
        };
        wait_limit::scope(Arc::new(limit), task)
    }
}
