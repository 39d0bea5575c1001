//! Reads the publisher's stream. Whole transactions are applied in batches, each of which commits with its last position.

use super::apply::Applier;
use super::publisher::Publisher;
use super::refetch::refetch;
use super::snapshot::Snapshot;
use super::{Attempts, done_already, is_transient, lock_own, store, subscriber};
use catalog::feeds::{SubscribedTable, Subscription, SubscriptionActivity};
use core_domain::services::Blocker;
use core_domain::time::cluster_micros;
use datum::Lsn;
use executor::write::replicated::MISSING_ROW;
use jobs::Run;
use pgstream::pgoutput::Message;
use pgstream::{Feedback, Frame, Mode};
use session::Server;
use sql_base::records;
use sql_error::{SqlError, SqlResult, sqlstate};
use std::convert::Infallible;
use std::time::Duration;
use tokio::time::{Instant, timeout};

/// A batch ends when nothing has come for the first time, or when it is as old as the second.
const BATCH_GAP: Duration = Duration::from_millis(5);
const BATCH_AGE_MAX: Duration = Duration::from_millis(200);
/// For feedback, and for commits that have only a position.
const REPORT_INTERVAL: Duration = Duration::from_millis(500);
const SILENCE_MAX: Duration = Duration::from_secs(60);

struct Stream<'a> {
    run: &'a Run<Server>,
    attempts: &'a mut Attempts,
    publisher: Publisher,
    applier: Applier,
    /// Its `received` is the position that the next commit stores.
    activity: SubscriptionActivity,
    /// The commit position of the last transaction that has begun, and whether more of it is to come.
    commit: Lsn,
    is_in_transaction: bool,
    /// The transactions in the open batch.
    batched: usize,
    began: Instant,
    reported: Instant,
    heard: Instant,
    extension: Option<Extension>,
}

/// The open batch has met rows that have expired here, and goes on up to the snapshot from which they will be read.
struct Extension {
    snapshot: Snapshot,
    /// `commit` and `batched` of the stream when it met the first, for errors.
    cause: (Lsn, usize),
}

pub(super) async fn follow(
    run: &Run<Server>,
    subscription: Subscription,
    tables: Vec<SubscribedTable>,
    attempts: &mut Attempts,
) -> SqlResult<Infallible> {
    let session = subscriber::for_subscription(&run.server, &subscription).await?;
    run.server.background_waiters.add_session(session.core(), &run.tracker);
    run.tracker.blocked_by(Blocker::Publisher);
    let mut publisher = Publisher::connect(&run.server, &subscription, Mode::Replication).await?;
    publisher.start(&subscription).await?;
    run.progress.lock().fraction = 1.0;
    let (pid, now) = (Some(session.core().pid), Instant::now());
    let mut stream = Stream {
        run,
        attempts,
        publisher,
        activity: SubscriptionActivity {
            pid,
            received: subscription.applied,
            error: None,
            ..subscription.activity.clone()
        },
        applier: Applier::new(session, run.tracker.clone(), subscription, tables),
        commit: Lsn(0),
        is_in_transaction: false,
        batched: 0,
        began: now,
        reported: now,
        heard: now,
        extension: None,
    };
    loop {
        if let Err(error) = stream.step().await {
            return Err(stream.explain(error));
        }
    }
}

impl Stream<'_> {
    async fn step(&mut self) -> SqlResult<()> {
        let wait =
            if self.batched > 0 && !self.is_in_transaction { BATCH_GAP } else { REPORT_INTERVAL };
        let frame = timeout(wait, self.publisher.client.frame()).await.ok().transpose()?;
        let is_quiet = frame.is_none();
        if is_quiet && self.is_in_transaction {
            self.run.tracker.blocked_by(Blocker::Publisher);
        } else {
            self.run.tracker.begin_step();
        }
        if let Some(warning) = self.publisher.client.warning.take() {
            tracing::warn!(
                target: "sql::subscriptions::stream",
                subscription = ?self.applier.subscription.name, ?warning, "the publisher warns"
            );
            self.run.update(|job| job.warnings = vec![warning]).await?;
        }
        match frame {
            Some(frame) => self.take(frame).await?,
            None if self.heard.elapsed() > SILENCE_MAX => {
                return Err(SqlError::new(
                    sqlstate::CONNECTION_FAILURE,
                    "the publisher has stopped answering",
                ));
            }
            None => {}
        }
        let stop = self.applier.subscription.options.stop_at;
        let has_stopped = stop.is_some_and(|stop| self.activity.received >= stop);
        let is_due = match self.batched {
            _ if self.is_in_transaction => false,
            _ if has_stopped => true,
            // An error stays on record until its transaction is past.
            0 => {
                self.began.elapsed() >= REPORT_INTERVAL
                    && self.activity.received >= self.attempts.singly_until
            }
            _ => {
                is_quiet
                    || self.began.elapsed() >= BATCH_AGE_MAX
                    || self.commit <= self.attempts.singly_until
            }
        };
        if is_due {
            Box::pin(self.commit_batch()).await?;
            self.run.tracker.finish();
        }
        if is_due || self.reported.elapsed() >= REPORT_INTERVAL {
            let (written, applied) = (self.activity.received, self.applier.subscription.applied);
            let wants_reply = self.heard.elapsed() >= REPORT_INTERVAL;
            self.publisher
                .client
                .send_feedback(Feedback {
                    written,
                    flushed: applied,
                    applied,
                    sent: cluster_micros(),
                    wants_reply,
                })
                .await?;
            self.reported = Instant::now();
        }
        if has_stopped { Box::pin(self.wait_at_stop()).await } else { Ok(()) }
    }

    /// Ends this attempt after `stop_timeout`: the stream has passed the start of the next transaction.
    async fn wait_at_stop(&mut self) -> SqlResult<()> {
        let Some(seconds) = self.applier.subscription.options.stop_timeout_s else {
            return std::future::pending().await;
        };
        tokio::time::sleep(Duration::from_secs(seconds.into())).await;
        let txn = records::begin(&*self.run.server.kv).await?;
        let mut own = lock_own(self.run, &*txn, self.applier.subscription.oid).await?;
        own.options.stop_at = None;
        store::save(&*txn, &own)?;
        txn.commit().await?;
        Err(SqlError::new(sqlstate::SERIALIZATION_FAILURE, "stop_lsn has timed out"))
    }

    async fn take(&mut self, frame: Frame) -> SqlResult<()> {
        let (Frame::Data { sent, .. } | Frame::Keepalive { sent, .. }) = frame;
        let (now, stop) =
            (cluster_micros(), self.applier.subscription.options.stop_at.unwrap_or(Lsn(u64::MAX)));
        (self.heard, self.activity.sent_at, self.activity.received_at) =
            (Instant::now(), Some(sent), Some(now));
        let (bytes, message) = match frame {
            Frame::Keepalive { .. } if self.is_in_transaction => return Ok(()),
            Frame::Keepalive { end, .. } => {
                self.activity.received = self.activity.received.max(end.min(stop));
                if self.batched == 0 {
                    self.activity.current_at = Some(now);
                }
                return Ok(());
            }
            Frame::Data { message, .. } => (message.len(), Message::decode(message)?),
        };
        if let (Message::Begin { commit, .. }, false) = (&message, self.is_in_transaction)
            && let Some(end) = self.extension.as_ref().map(|own| own.snapshot.position)
            && *commit >= end
        {
            self.activity.received = self.activity.received.max(end);
            Box::pin(self.commit_batch()).await?;
        }
        match (message, self.is_in_transaction) {
            (Message::Begin { commit, .. }, false) if commit >= stop => {
                self.activity.received = self.activity.received.max(stop)
            }
            (Message::Begin { commit, .. }, false)
                if commit >= self.applier.subscription.applied =>
            {
                if self.batched == 0 {
                    self.applier.session.begin_replicated().await?;
                    self.began = Instant::now();
                }
                (self.commit, self.is_in_transaction, self.batched) =
                    (commit, true, self.batched + 1);
            }
            (Message::Commit { end, time, .. }, true) => {
                (self.activity.received, self.is_in_transaction) = (end, false);
                self.activity.current_at = Some(now.saturating_sub(sent.saturating_sub(time)));
            }
            (Message::Begin { .. }, _) | (_, false) => {
                return Err(SqlError::new(
                    sqlstate::PROTOCOL_VIOLATION,
                    "the publisher has sent a message out of order",
                ));
            }
            (message, true) => {
                keeping_alive(
                    &mut self.publisher,
                    self.applier.subscription.applied,
                    self.applier.add(message, bytes, self.commit),
                )
                .await?
            }
        }
        Ok(())
    }

    /// Does not commit while the batch lacks expired rows.
    async fn commit_batch(&mut self) -> SqlResult<()> {
        keeping_alive(
            &mut self.publisher,
            self.applier.subscription.applied,
            self.applier.release(),
        )
        .await?;
        if !self.applier.expired.is_empty() && !Box::pin(self.restore_expired()).await? {
            self.began = Instant::now();
            return Ok(());
        }
        let Applier { session, subscription, .. } = &mut self.applier;
        let txn = session.begin_replicated().await?;
        let mut own = lock_own(self.run, &*txn, subscription.oid).await?;
        if own.applied != subscription.applied {
            return Err(done_already());
        }
        (own.applied, own.activity) = (self.activity.received, self.activity.clone());
        own.skip.take_if(|skip| *skip < own.applied);
        store::save(&*txn, &own)?;
        session.commit_replicated().await?;
        (*subscription, self.batched, self.began, self.attempts.failing_since) =
            (own, 0, Instant::now(), None);
        Ok(())
    }

    /// False if the stream has yet to reach the snapshot that has the rows.
    async fn restore_expired(&mut self) -> SqlResult<bool> {
        let applied = self.applier.subscription.applied;
        let extension = match self.extension.take() {
            Some(extension) => extension,
            None => {
                let exporting = Snapshot::export(self.run, &self.applier.subscription);
                let snapshot = keeping_alive(&mut self.publisher, applied, exporting).await?;
                Extension { snapshot, cause: (self.commit, self.batched) }
            }
        };
        let end = extension.snapshot.position;
        let restored = if self.applier.subscription.options.stop_at.is_some_and(|stop| stop < end) {
            let message = "an updated row has expired here, and the publisher is past stop_lsn";
            Err(SqlError::new(MISSING_ROW, message))
        } else if self.activity.received < end {
            self.extension = Some(extension);
            return Ok(false);
        } else {
            let reading = refetch(self.run, &mut self.applier, &extension.snapshot);
            keeping_alive(&mut self.publisher, applied, reading).await
        };
        if restored.is_err() {
            (self.commit, self.batched) = extension.cause;
            self.applier.conflict = Some("confl_update_missing");
        }
        restored.map(|()| true)
    }

    /// Names the transaction at fault, or has the next attempt find it.
    fn explain(self, error: SqlError) -> SqlError {
        if self.batched == 0 || is_transient(&error) {
            return error;
        }
        // An extended batch has several transactions even while each is written on its own.
        let was_batch = self.batched > 1 && self.commit > self.attempts.singly_until;
        (self.attempts.singly_until, self.attempts.was_batch) = (self.commit, was_batch);
        self.attempts.counters.extend(self.applier.conflict);
        error.add_context(format!("applying the transaction finished at {}", self.commit))
    }
}

/// The publisher drops a subscriber that is silent for long, and `work` may scan tables or wait for locks.
async fn keeping_alive<T>(
    publisher: &mut Publisher,
    applied: Lsn,
    work: impl Future<Output = SqlResult<T>>,
) -> SqlResult<T> {
    let mut work = std::pin::pin!(work);
    loop {
        if let Ok(done) = timeout(REPORT_INTERVAL, &mut work).await {
            return done;
        }
        let feedback = Feedback {
            written: applied,
            flushed: applied,
            applied,
            sent: cluster_micros(),
            wants_reply: false,
        };
        publisher.client.send_feedback(feedback).await?;
    }
}
