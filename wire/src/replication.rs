//! A replication connection's commands, and the CopyBoth conversation after START_REPLICATION.
//!
//! Feedback is read also while the socket is full, so a slow consumer is not taken for a dead one.

use crate::connection::{Connection, Ended, shutting_down};
use crate::drain::Stage;
use crate::failure::Failure;
use crate::limits::interruption;
use frontend::Formats;
use futures::FutureExt;
use pgstream::{Feedback, Frame};
use sql::{ChangeStream, Reply, SqlError};
use sql_error::sqlstate;
use std::io::{Error, ErrorKind};
use std::time::Duration;
use tokio::time::{Instant, timeout};

/// A keepalive tells an idle consumer how far it may confirm. Many consumers report only after a second of silence, or when asked.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(1);
/// A consumer that has been silent for so long is asked for its position.
const ASK_AFTER: Duration = Duration::from_secs(5);
const FEEDBACK_INTERVAL: Duration = Duration::from_millis(100);

impl Connection {
    /// Returns false if `text` is SQL.
    pub(crate) async fn replication_command(&mut self, text: &str) -> Result<bool, Failure> {
        let tag = match sql::replication_command(&mut self.session, text).await? {
            None => return Ok(false),
            Some(Reply::Done(tag, None)) => tag,
            Some(Reply::Done(tag, Some((columns, row)))) => {
                self.channel.out.row_description(&columns, Formats::TEXT);
                self.channel.out.data_row(&row, &columns, Formats::TEXT, &self.session)?;
                tag
            }
            Some(Reply::Stream(mut stream)) => {
                self.send_notices();
                self.channel.out.copy_both_response();
                let streamed = self.stream(&mut stream).await;
                self.session.end_replication_command();
                streamed.and(stream.finish().await.map_err(Failure::from))?;
                self.channel.out.copy_done();
                self.channel.out.command_complete("COPY 0");
                "START_REPLICATION"
            }
        };
        self.end_statement(&Ended::Complete(tag.into()));
        Ok(true)
    }

    /// Until the consumer sends CopyDone.
    async fn stream(&mut self, stream: &mut ChangeStream) -> Result<(), Failure> {
        let (core, silence_max) =
            (self.session.core().clone(), self.session.consumer_timeout().unwrap_or(Duration::MAX));
        let (mut heard, mut kept_alive, mut is_reply_due) =
            (Instant::now(), None::<Instant>, false);
        loop {
            while let Some(frame) = self.channel.read_frame().now_or_never().transpose()? {
                heard = Instant::now();
                match frame.tag {
                    b'd' => {
                        let feedback = Feedback::decode(frame.body)
                            .map_err(|error| SqlError::fatal(&error.sqlstate, &error.message))?;
                        is_reply_due |= feedback
                            .inspect(|own| stream.note(own))
                            .is_some_and(|own| own.wants_reply);
                    }
                    b'c' => return Ok(()),
                    b'H' | b'S' => {}
                    b'X' => return Err(Error::from(ErrorKind::UnexpectedEof).into()),
                    tag => {
                        return Err(SqlError::fatal(
                            sqlstate::PROTOCOL_VIOLATION,
                            format!("invalid standby message type {tag:#04x}"),
                        )
                        .into());
                    }
                }
            }
            if core.is_cancelled() || core.is_terminated() {
                return Err(interruption(&core).into());
            }
            if self.drain.has_reached(Stage::AwaitPools) {
                return Err(shutting_down().into());
            }
            if heard.elapsed() > silence_max {
                tracing::warn!(
                    pid = core.pid,
                    "ended a change feed, because its consumer was silent for wal_sender_timeout"
                );
                return Err(Error::from(ErrorKind::TimedOut).into());
            }
            let Ok(flushed) = timeout(FEEDBACK_INTERVAL, self.channel.flush()).await else {
                continue;
            };
            flushed?;
            let mut frames =
                timeout(FEEDBACK_INTERVAL, stream.next()).await.unwrap_or(Ok(Vec::new()))?;
            if std::mem::take(&mut is_reply_due)
                || kept_alive
                    .is_none_or(|last| last.elapsed() >= KEEPALIVE_INTERVAL.min(silence_max / 4))
            {
                frames.push(stream.keepalive(heard.elapsed() >= ASK_AFTER.min(silence_max / 4)));
                kept_alive = Some(Instant::now());
            }
            self.send_notices();
            frames.iter().try_for_each(|frame| self.send_frame(frame))?;
        }
    }

    fn send_frame(&mut self, frame: &Frame) -> Result<(), SqlError> {
        let out = &mut self.channel.out;
        let mark = out.begin(b'd');
        frame.encode(&mut out.bytes);
        out.end(mark)
    }
}
