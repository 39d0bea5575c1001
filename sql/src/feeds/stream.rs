//! A slot's stream after START_REPLICATION. A task decodes a little ahead of the connection, so feedback and keepalives go on
//! while a range is unavailable.

use super::claim::Claim;
use super::decoder::{Batch, Decoder, Step};
use super::position;
use catalog::feeds::StreamState;
use core_domain::services::Service;
use core_domain::time::cluster_micros;
use datum::Lsn;
use pgstream::{Feedback, Frame};
use session::Server;
use sql_error::{About, SqlError, SqlResult};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::task::JoinSet;

const POLL_INTERVAL: Duration = Duration::from_millis(100);
const BATCH_BYTES: usize = 128 << 10;
const BATCH_STEPS: usize = 500;

pub struct ChangeStream {
    claim: Arc<Claim>,
    decoded: mpsc::Receiver<SqlResult<Decoded>>,
    state: StreamState,
    _decoding: JoinSet<()>,
}

struct Decoded {
    batch: Batch,
    position: Lsn,
    has_caught_up: bool,
}

impl ChangeStream {
    pub(crate) fn new(claim: Arc<Claim>, decoder: Decoder) -> Self {
        let ((sender, decoded), mut decoding) = (mpsc::channel(1), JoinSet::new());
        let state = StreamState { sent: decoder.position, ..StreamState::default() };
        claim.progress().stream_began = Some(tokio::time::Instant::now());
        decoding.spawn(decode(claim.server().clone(), decoder, sender));
        Self { claim, decoded, state, _decoding: decoding }
    }

    /// The next frames, if any. The caller must send them before any later keepalive. Cancel-safe.
    ///
    /// # Errors
    /// The stream has ended.
    pub async fn next(&mut self) -> SqlResult<Vec<Frame>> {
        let decoded = self.decoded.recv().await;
        let mut progress = self.claim.progress();
        progress.failure.clone().map_or(Ok(()), Err)?;
        let Decoded { batch, position, has_caught_up } =
            decoded.ok_or_else(|| SqlError::internal("the decoder has crashed"))??;
        self.state.sent = position;
        self.state.has_caught_up |= has_caught_up;
        progress.stream = Some(self.state);
        progress.sent_transactions += batch.transactions;
        progress.sent_bytes += batch.bytes as u64;
        let sent = cluster_micros();
        Ok(batch
            .messages
            .into_iter()
            .map(|own| Frame::Data { at: own.at, sent, message: own.message })
            .collect())
    }

    pub fn keepalive(&self, wants_reply: bool) -> Frame {
        Frame::Keepalive { end: self.state.sent, sent: cluster_micros(), wants_reply }
    }

    /// A consumer cannot confirm what it has not been sent.
    pub fn note(&mut self, feedback: &Feedback) {
        self.state.reported = [feedback.written, feedback.flushed, feedback.applied];
        self.state.replied_at = Some(cluster_micros());
        let mut progress = self.claim.progress();
        progress.confirmed = progress.confirmed.max(Some(feedback.flushed.min(self.state.sent)));
        progress.stream = Some(self.state);
    }

    /// Stores the confirmed position, and releases the slot. Dropping the stream does the same in the background.
    ///
    /// # Errors
    /// The consumer may get some transactions again.
    pub async fn finish(self) -> SqlResult<()> {
        self.claim.finish().await
    }
}

async fn decode(
    server: Arc<Server>,
    mut decoder: Decoder,
    sender: mpsc::Sender<SqlResult<Decoded>>,
) {
    let (mut last, tracker) = (Step::End, Service::Slots.tracker());
    loop {
        let mut batch = Batch::default();
        let filled = tracker.attempt(fill(&server, &mut decoder, &mut last, &mut batch)).await;
        let decoded = Decoded {
            batch,
            position: decoder.position,
            has_caught_up: filled.is_ok() && last == Step::End,
        };
        if sender.send(Ok(decoded)).await.is_err() {
            return;
        }
        match filled {
            Ok(()) if last != Step::End => continue,
            Ok(()) => {}
            // A node that is cut off ends the stream, so that the consumer turns to another.
            Err(error)
                if matches!(error.about, Some(About::Range(_)))
                    && server.kv.now().await.is_ok() =>
            {
                tracing::debug!(
                    target: "sql::feeds::stream",
                    %error, "a change feed waits for a range"
                );
            }
            Err(error) => return drop(sender.send(Err(error)).await),
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

async fn fill(
    server: &Server,
    decoder: &mut Decoder,
    last: &mut Step,
    batch: &mut Batch,
) -> SqlResult<()> {
    if *last == Step::End {
        decoder.extend(position::boundary_before(server.kv.now().await?)).await?;
        *last = Step::AfterTransaction;
    }
    for _ in 0..BATCH_STEPS {
        *last = decoder.step(batch).await?;
        if *last != Step::AfterTransaction || batch.bytes >= BATCH_BYTES {
            break;
        }
    }
    Ok(())
}
