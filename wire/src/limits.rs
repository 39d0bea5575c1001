//! What ends a wait: cancel requests, `statement_timeout`, `transaction_timeout`,
//! `idle_session_timeout`, `idle_in_transaction_session_timeout`, `pg_terminate_backend`.
//!
//! `Session::execute` minds its own limits; the rows that a statement streams afterwards are asked
//! for here, and so is everything about a client that says nothing.

use crate::drain::{Drain, Stage};
use sql::{Session, SqlError, SqlResult, TransactionStatus};
use std::future::pending;
use std::time::Duration;
use tokio::task::coop::unconstrained;
use tokio::time::{Instant, sleep, sleep_until};

/// How long a drain waits for a client that neither reads its answers nor sends its COPY data.
const STALL_TIMEOUT: Duration = Duration::from_secs(3);

/// When the running statement's time is over; `None`: never.
#[derive(Clone, Copy, Debug, Default)]
pub struct Limits {
    statement: Option<Instant>,
    /// Of a statement that was its own transaction when it began.
    transaction: Option<Instant>,
}

impl Limits {
    pub fn statement_begins(&mut self, session: &Session) {
        let after = |timeout: Duration| Instant::now() + timeout;
        let [statement, transaction] = session.timeouts();
        *self = Limits { statement: statement.map(after), transaction: transaction.map(after) };
    }

    /// The statement has committed, and only its rows are left to send: a time-out would report as
    /// failed what has happened.
    pub fn statement_committed(&mut self) {
        self.statement = None;
    }

    /// `work`, a part of the running statement, unless the statement is to end before that.
    pub async fn bound<T>(
        &self,
        session: &mut Session,
        work: impl Future<Output = SqlResult<T>>,
    ) -> SqlResult<T> {
        let core = session.core().clone();
        let in_block = session.status() != TransactionStatus::Idle;
        let transaction = match in_block {
            true => session.transaction_deadline(),
            false => self.transaction,
        };
        let interrupted = if core.is_cancelled() {
            interruption(&core)
        } else {
            // Work that has used up its task's budget must not starve the clock that ends it.
            let end = unconstrained(async {
                tokio::select! {
                    () = core.cancelled() => interruption(&core),
                    error = self.expired(transaction) => error,
                }
            });
            tokio::select! {
                biased;
                done = work => return done,
                interrupted = end => interrupted,
            }
        };
        session.fail();
        Err(interrupted)
    }

    /// Waits until the running statement's time is over, or its transaction's.
    pub async fn expired(&self, transaction: Option<Instant>) -> SqlError {
        tokio::select! {
            () = at(self.statement) => {
                SqlError::new("57014", "canceling statement due to statement timeout")
            }
            () = at(transaction) => transaction_over(),
        }
    }
}

/// Waits with a client that says nothing, `since` then or now. If the session `may_speak`, answers when
/// there are notifications, with the moment since when it has been idle.
///
/// # Errors
/// Fatal: why the session is to be ended.
pub async fn idle(
    session: &Session,
    since: Option<Instant>,
    may_speak: bool,
) -> SqlResult<Instant> {
    let since = since.unwrap_or_else(Instant::now);
    let core = session.core();
    tokio::select! {
        () = at(session.idle_timeout().map(|timeout| since + timeout)) => {
            let (sqlstate, which) = match session.status() {
                TransactionStatus::Idle => ("57P05", "idle-session timeout"),
                TransactionStatus::InTransaction | TransactionStatus::Failed => {
                    ("25P03", "idle-in-transaction timeout")
                }
            };
            Err(SqlError::fatal(sqlstate, format!("terminating connection due to {which}")))
        }
        () = core.called(may_speak) => match core.is_terminated() {
            true => Err(interruption(core)),
            false => Ok(since),
        },
        () = at(session.transaction_deadline()) => Err(transaction_over()),
        never = session.release_idle_snapshots() => match never {},
    }
}

/// Returns when a drain has waited long enough for a client that makes no progress.
pub async fn stalled_in_drain(drain: &Drain) {
    drain.reached(Stage::AwaitTransactions).await;
    sleep(STALL_TIMEOUT).await;
}

fn transaction_over() -> SqlError {
    SqlError::fatal("25P04", "terminating connection due to transaction timeout")
}

pub(crate) fn interruption(core: &sql::SessionCore) -> SqlError {
    if core.is_terminated() {
        SqlError::fatal("57P01", "terminating connection due to administrator command")
    } else {
        SqlError::new("57014", "canceling statement due to user request")
    }
}

async fn at(deadline: Option<Instant>) {
    match deadline {
        Some(deadline) => sleep_until(deadline).await,
        None => pending().await,
    }
}
