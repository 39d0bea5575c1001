//! Waiting for a client that does not read.
//!
//! A write that would block keeps the session's locks, so it listens to what ends other waits:
//!
//! ```text
//! in a statement       cancel request, statement_timeout       the statement fails, 57014
//! between statements   the idle time-outs, lost notifications  the session ends
//! always               pg_terminate_backend, transaction_timeout, a drain   the session ends
//! ```
//!
//! The idle time-outs do not apply in a statement: clients may work through a result slowly. The
//! buffer holds only whole messages, so an error can follow whatever is still unsent.

use crate::channel::Channel;
use crate::connection::Connection;
use crate::drain::Drain;
use crate::failure::Failure;
use crate::limits::{idle, stalled_in_drain};
use core_domain::out_of_line;
use futures::FutureExt as _;
use sql::TransactionStatus;
use std::io;
use tokio::time::Instant;

impl Connection {
    /// Between two rows: makes the statement wait while the client is behind.
    #[inline]
    pub(crate) async fn pace_rows(&mut self) -> Result<(), Failure> {
        if !self.channel.is_full() {
            return Ok(());
        }
        self.flush_in_statement().await
    }

    pub(crate) async fn flush_in_statement(&mut self) -> Result<(), Failure> {
        if let Some(flushed) = self.channel.flush().now_or_never() {
            return Ok(flushed?);
        }
        let Connection { channel, session, limits, drain, .. } = self;
        let flushed = async { Ok(flush_until_stalled(channel, drain).await) };
        Ok(Box::pin(limits.bound(session, flushed)).await??)
    }

    /// Sends everything while no statement runs. The session has been idle `since` then, or now.
    pub(crate) async fn flush_idle(&mut self, since: Option<Instant>) -> Result<(), Failure> {
        match self.channel.flush().now_or_never() {
            Some(flushed) => Ok(flushed?),
            None => out_of_line(|| self.wait_idle(since)).await,
        }
    }

    async fn wait_idle(&mut self, since: Option<Instant>) -> Result<(), Failure> {
        let Connection { channel, session, drain, .. } = self;
        let may_notify = session.status() == TransactionStatus::Idle;
        tokio::select! {
            biased;
            flushed = flush_until_stalled(channel, drain) => Ok(flushed?),
            missed = session.core().missed_notifications(), if may_notify => Err(missed.into()),
            Err(error) = idle(session, since, false) => Err(error.into()),
        }
    }

    /// What came from other sessions, and from this one.
    pub(crate) async fn send_notifications(
        &mut self,
        since: Option<Instant>,
    ) -> Result<(), Failure> {
        while let Some(notification) = self.session.next_notification()? {
            match self.escort {
                Some(_) => self.report_notification(&notification),
                None => self.channel.out.notification(&notification),
            }
            if self.channel.is_full() {
                self.flush_idle(since).await?;
            }
        }
        self.report_queue_place();
        Ok(())
    }
}

/// A drain waits for a client that reads slowly, but not for one that has stopped.
async fn flush_until_stalled(channel: &mut Channel, drain: &Drain) -> io::Result<()> {
    loop {
        let unsent = channel.unsent_bytes();
        tokio::select! {
            biased;
            flushed = channel.flush() => return flushed,
            () = stalled_in_drain(drain) => {}
        }
        if channel.unsent_bytes() == unsent {
            return Err(io::Error::new(io::ErrorKind::TimedOut, "not reading during a drain"));
        }
    }
}

/// Awaits a statement. With the `core` of its session, the statement's notices are sent meanwhile.
pub(crate) async fn with_progress<T>(
    channel: &mut Channel,
    core: Option<std::sync::Arc<sql::SessionCore>>,
    statement: impl Future<Output = T>,
) -> T {
    let mut loan = channel.lend();
    let Some(core) = core else { return statement.await };
    // A client that is gone ends the sending, and not the statement.
    let sending = Box::pin(async {
        loop {
            let notices = core.next_notices().await;
            loan.with(|channel| notices.iter().for_each(|notice| channel.out.notice(notice)));
            if loan.flush().await.is_err() {
                break;
            }
        }
        std::future::pending().await
    });
    tokio::select! {
        // After RAISE the statement yields once, and may then keep the thread until its end.
        biased;
        never = sending => never,
        outcome = statement => outcome,
    }
}
