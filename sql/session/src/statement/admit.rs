//! A session's part in admission control: new transactions wait for a turn, statements wait for the share of their role, and the session's limits end its waits for slow leaders.

use crate::session_core::{QUEUED, SessionCore};
use crate::state::Session;
use admission::Priority;
use admission::wait_limit::{self, Interrupt};
use sql_base::cpu;
use sql_error::SqlResult;
use std::sync::Arc;
use std::time::{Duration, Instant};

impl Session {
    /// Whether a client's message with a statement must wait in [`await_admission`](Self::await_admission).
    pub fn needs_admission(&mut self, begins_transaction: bool) -> bool {
        let needs_turn = cpu::needs_turn(begins_transaction);
        if !begins_transaction {
            return needs_turn;
        }
        forget_admission_wait(self);
        cpu::begin_short_work();
        needs_turn || is_overloaded()
    }

    /// Waits for a turn, before the statement is parsed.
    ///
    /// # Errors
    /// The wait was cancelled, or took longer than `statement_timeout`.
    pub async fn await_admission(&mut self, begins_transaction: bool) -> SqlResult<()> {
        self.follow_system_settings();
        let is_controlled =
            begins_transaction && self.core.settings.lock().show("admission_control")? != "off";
        // Other sessions may wait for an advisory lock that outlives its transaction.
        let priority =
            if self.core.advisory.is_in_use() { Priority::Running } else { Priority::New };
        self.core.clear_cancel();
        self.note_activity(QUEUED, Some(&Arc::default()));
        let began = Instant::now();
        let turns = async {
            // The turn of the account comes second, because it lasts for only one poll.
            if is_controlled && is_overloaded() {
                let _passing = cpu::Passing::begin();
                admission::controller().enqueue(priority).await;
            }
            cpu::turn().await;
        };
        let admitted = tokio::select! {
            biased;
            error = self.core.limit_reached(self.limits()) => Err(error),
            () = turns => Ok(()),
        };
        self.queued = began.elapsed();
        self.note_activity(self.txn.idle_state(), None);
        if begins_transaction { admitted } else { self.noting(admitted) }
    }
}

fn is_overloaded() -> bool {
    admission::controller().is_overloaded(cpu::poll_began())
}

/// The statement that waited is over, so the wait must not count toward the next one's `statement_timeout`.
pub(super) fn forget_admission_wait(session: &mut Session) {
    session.queued = Duration::ZERO;
}

impl SessionCore {
    /// Runs the session's task. A cancel request and `statement_timeout` then end the waits that the session cannot drop, such as
    /// those of a commit.
    pub fn limit_waits<F: Future>(self: Arc<Self>, task: F) -> impl Future<Output = F::Output> {
        let limit = move |waited: Duration| match self.is_cancelled() {
            true if self.is_terminated() => Some(Interrupt::Terminated),
            true => Some(Interrupt::Cancelled),
            false => self.has_timed_out(waited).then_some(Interrupt::TimedOut),
        };
        wait_limit::scope(Arc::new(limit), task)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::in_process_cluster::Cluster;
    use crate::{ConnectParams, Server, ServerConfig};
    use core_domain::{ClusterId, KvError, RangeId};

    async fn connect() -> Session {
        let config = ServerConfig::single(ClusterId(1), [7; 32]);
        functions::install();
        let server = Server::new(
            Cluster::start(&[1]).await.kv(1),
            config,
            &optimizer::CostBased,
            Default::default(),
        );
        let (user, database) = ("shanghai".to_owned(), "shanghai".to_owned());
        let params = ConnectParams { user, database, ..ConnectParams::default() };
        server.connect(params).await.unwrap()
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn a_terminated_session_ends_its_wait_with_57p01() {
        let session = connect().await;
        session.core.terminate();
        let waited =
            session.core.clone().limit_waits(async { wait_limit::reached(Duration::ZERO) });
        let reason = waited.await.unwrap().reason().to_owned();
        let error = sql_error::SqlError::from(KvError::Unavailable { range: RangeId(1), reason });
        assert_eq!(error.sqlstate, "57P01");
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn the_wait_for_admission_and_all_later_waits_share_one_statement_timeout() {
        let mut session = connect().await;
        let limit = session.prepare("set statement_timeout = '1h'", &[]).await.unwrap();
        session.execute(&limit, Vec::new()).await.unwrap();
        let (core, hour) = (session.core.clone(), Duration::from_secs(3600));
        let new_request =
            || core.clone().limit_waits(async { wait_limit::reached(Duration::ZERO) });

        session.queued = hour;
        let timeout = session.start_timeout();
        assert_eq!(new_request().await, Some(Interrupt::TimedOut));
        assert!(session.limits().statement.unwrap() <= tokio::time::Instant::now());
        drop(timeout);

        let _next = session.start_timeout();
        assert_eq!(new_request().await, None);
        let deadline = session.limits().statement;
        tokio::time::sleep(Duration::from_millis(2)).await;
        assert_eq!(session.limits().statement, deadline);
    }
}
