//! An edge node's hints are merged by its gateway, so that no lock waits for the link.
//!
//! ```text
//! edge node ── Request: a batch ──▶ gateway: batch.rs ──▶ the leaders
//!           ◀─ Answer: which hints are in their tables, and since when
//! ```
//!
//! The gateway keeps nothing between requests, and the progress records make a repeated batch harmless. Both messages are
//! [`record`]s. A later release must go on reading the request, including the field names of [`Hint`].

use super::batch::{Batch, Outcome, Size, merge_batch, weight};
use super::failures::Failures;
use admission::Priority;
use bytes::Bytes;
use core_domain::blocking::suspendable;
use core_domain::edge::{Edge, LinkState};
use core_domain::services::{Blocker, Service, Tracker};
use core_domain::token::Dot;
use core_domain::{DotSet, Hint, NodeId, record};
use serde::{Deserialize, Serialize};
use session::Server;
use session::server::sites;
use sql_error::sqlstate;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::{Semaphore, oneshot};

/// Batches of each kind that a gateway merges at once.
const IN_ORDER_AT_ONCE: usize = 8;
const AHEAD_AT_ONCE: usize = 4;
const SINGLE_AT_ONCE: usize = 256;
/// Bytes of the requests that it holds, the waiting ones included.
const HELD_BYTES_MAX: usize = 64 << 20;
const TURN_TIMEOUT: Duration = Duration::from_secs(10);

const BATCH_HINTS_MAX: usize = 4096;
const BATCH_BYTES_MIN: u64 = 4 << 10;
const BATCH_BYTES_FIRST: u64 = 16 << 10;
const BATCH_BYTES_MAX: u64 = 4 << 20;
/// Batches grow while the link carries one in half of this time, and shrink above it. The node's contacts, which time out after
/// five seconds, share the link.
const LINK_TIME_MAX: Duration = Duration::from_secs(3);
const ANSWER_TIMEOUT: Duration = Duration::from_secs(30);
/// A single hint above this size cannot be made to fit a slow link. It gets one more second for each [`BATCH_BYTES_MIN`].
const LARGE_HINT_BYTES: u64 = 32 << 10;
const LINK_CHECK_INTERVAL: Duration = Duration::from_millis(200);
const BUSY_PAUSE: Duration = Duration::from_secs(2);

#[derive(Serialize, Deserialize)]
struct Request {
    hints: Vec<Hint>,
    passed: Option<DotSet>,
    /// As [`Failures::ages`].
    failing: Vec<(Dot, Duration)>,
}

#[derive(Serialize, Deserialize)]
enum Answer {
    Tried {
        outcome: Outcome,
        failing: Vec<(Dot, Duration)>,
        /// The time at the gateway. The rest of the call was the link's.
        took: Duration,
    },
    /// The gateway has too many batches, and has not looked at this one.
    Busy,
}

/// Merges the batches that edge nodes send to this node.
pub struct EdgeMerges {
    server: Arc<Server>,
    turns: Turns,
    bytes: Arc<Semaphore>,
}

/// An edge node whose oldest hint waits for a lock sends that hint alone, and others only ahead of it. So it takes no turn from
/// the backlogs that can be merged in order.
struct Turns {
    in_order: Arc<Semaphore>,
    ahead: Arc<Semaphore>,
    /// A single hint costs what a client's transaction does.
    single: Arc<Semaphore>,
}

/// Sends an edge node's batches, and fits their size to its link.
pub(super) struct Uplink {
    bytes_max: u64,
}

impl EdgeMerges {
    pub fn new(server: Arc<Server>) -> Self {
        Self { server, turns: Turns::new(), bytes: Arc::new(Semaphore::new(HELD_BYTES_MAX)) }
    }

    /// Answers what [`ClusterView::ask_to_merge`](crate::ClusterView::ask_to_merge) has sent.
    ///
    /// # Errors
    /// The request cannot be read, its edge node is removed or unknown here, or this node is stopping.
    pub async fn answer(&self, payload: Bytes) -> Result<Bytes, String> {
        let arrived = Instant::now();
        let busy = || Bytes::from(record::encode(&Answer::Busy));
        let size = payload.len().min(HELD_BYTES_MAX) as u32;
        let Ok(room) = self.bytes.clone().try_acquire_many_owned(size) else { return Ok(busy()) };
        let request: Request = record::decode("a batch of provisional writes", &payload)
            .map_err(|error| error.to_string())?;
        drop(payload);
        let turns = self.turns.for_batch(request.hints.len(), request.passed.is_some());
        let turn = tokio::time::timeout(TURN_TIMEOUT, turns.acquire_owned()).await;
        let Ok(Ok(turn)) = turn else { return Ok(busy()) };
        // The edge node learns of its removal only with its next report.
        sites::admit_writers(&self.server, request.hints.iter().map(|hint| hint.dot.node))?;
        let (server, (answered, answer)) = (self.server.clone(), oneshot::channel());
        // In a task of its own, so that a link that breaks interrupts no transaction.
        Service::ProvisionalMerges.spawn(|tracker| {
            suspendable(async move {
                let _permits = (room, turn);
                // The edge node may be gone.
                let _ = answered.send(merge_request(&server, request, &tracker, arrived).await);
            })
        });
        let answer: Answer = answer.await.map_err(|_| "the merge was interrupted".to_owned())?;
        Ok(record::encode(&answer).into())
    }
}

impl Turns {
    fn new() -> Self {
        let [in_order, ahead, single] = [IN_ORDER_AT_ONCE, AHEAD_AT_ONCE, SINGLE_AT_ONCE]
            .map(|count| Arc::new(Semaphore::new(count)));
        Self { in_order, ahead, single }
    }

    fn for_batch(&self, hints: usize, is_ahead: bool) -> Arc<Semaphore> {
        Arc::clone(match (hints, is_ahead) {
            (1, _) => &self.single,
            (_, true) => &self.ahead,
            (_, false) => &self.in_order,
        })
    }
}

async fn merge_request(
    server: &Arc<Server>,
    request: Request,
    tracker: &Tracker,
    arrived: Instant,
) -> Answer {
    let Request { hints, passed, failing } = request;
    let hints: Vec<Arc<Hint>> = hints.into_iter().map(Arc::new).collect();
    // Edge nodes have backlogs every day, and the records of all are in the system range.
    let batch = Batch { hints: &hints, passed: passed.as_ref(), records_repeats: false };
    let mut failures = Failures::from_ages(failing);
    tracker.begin_step();
    let mut outcome =
        merge_batch(server, batch, &mut failures, Some(tracker), Some(Priority::Job)).await;
    if let Some(failure) = outcome.failure.as_mut().filter(|failure| failure.is_locked)
        && let Some(holder) = tracker.waiting().and_then(|waiting| waiting.blocker)
    {
        failure.blocker = holder;
    }
    tracker.finish();
    Answer::Tried { outcome, failing: failures.ages(), took: arrived.elapsed() }
}

impl Uplink {
    pub fn new() -> Self {
        Self { bytes_max: BATCH_BYTES_FIRST }
    }

    pub fn batch_size(&self) -> Size {
        Size { hints_max: BATCH_HINTS_MAX, bytes_max: self.bytes_max }
    }

    /// # Errors
    /// There is no answer, or the gateway is busy. The batch may have been merged.
    pub async fn merge(
        &mut self,
        server: &Server,
        edge: &dyn Edge,
        batch: Batch<'_>,
        failures: &mut Failures,
    ) -> Result<Outcome, Blocker> {
        let blocker = |sqlstate: &str| Blocker::Error(Some(sqlstate.to_owned()));
        let LinkState::Connected(gateway) = edge.link() else {
            return Err(blocker(sqlstate::CONNECTION_FAILURE));
        };
        let bytes: u64 = batch.hints.iter().map(|hint| weight(hint)).sum();
        let request = Request {
            hints: batch.hints.iter().map(|hint| Hint::clone(hint)).collect(),
            passed: batch.passed.cloned(),
            failing: failures.ages(),
        };
        let sent = Instant::now();
        match call(server, edge, gateway, request, bytes).await {
            Ok(Answer::Tried { outcome, failing, took }) => {
                *failures = Failures::from_ages(failing);
                if outcome.tried < batch.hints.len() && outcome.failure.is_none() {
                    // The gateway ran out of time, and the rest has to be sent again.
                    self.shrink_to(bytes / 2);
                } else {
                    self.note_link_time(bytes, sent.elapsed().saturating_sub(took));
                }
                Ok(outcome)
            }
            Ok(Answer::Busy) => {
                self.shrink_to(bytes / 2);
                tokio::time::sleep(BUSY_PAUSE).await;
                Err(blocker(sqlstate::INSUFFICIENT_RESOURCES))
            }
            Err(reason) => {
                tracing::debug!(
                    target: "sql::handoff::gateway",
                    %gateway, %reason, "no answer to a batch of provisional writes"
                );
                self.shrink_to(bytes / 4);
                Err(blocker(sqlstate::CONNECTION_FAILURE))
            }
        }
    }

    fn note_link_time(&mut self, bytes: u64, time: Duration) {
        if time > LINK_TIME_MAX {
            self.shrink_to(bytes / 2);
        } else if time < LINK_TIME_MAX / 2 {
            self.bytes_max = (2 * bytes).clamp(self.bytes_max, BATCH_BYTES_MAX);
        }
    }

    fn shrink_to(&mut self, bytes: u64) {
        self.bytes_max = bytes.clamp(BATCH_BYTES_MIN, self.bytes_max);
    }
}

/// Gives up when the node has lost `gateway`.
async fn call(
    server: &Server,
    edge: &dyn Edge,
    gateway: NodeId,
    request: Request,
    bytes: u64,
) -> Result<Answer, String> {
    let is_large = request.hints.len() == 1 && bytes > LARGE_HINT_BYTES;
    let extra = Duration::from_secs(if is_large { bytes / BATCH_BYTES_MIN } else { 0 });
    let payload = Bytes::from(record::encode(&request));
    drop(request);
    let lost = async {
        // A large hint may itself be the reason why a contact has timed out.
        while is_large || edge.link() == LinkState::Connected(gateway) {
            tokio::time::sleep(LINK_CHECK_INTERVAL).await;
        }
    };
    let asked = server.config.cluster_view.ask_to_merge(gateway, payload, ANSWER_TIMEOUT + extra);
    let answer = tokio::select! {
        biased;
        answer = asked => answer?,
        () = lost => return Err("the link is down".to_owned()),
    };
    record::decode("the answer of a gateway", &answer).map_err(|error| error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The size of a batch after many of them, on a link with a round trip of 600 ms.
    fn settled(mut uplink: Uplink, bytes_per_second: u64) -> u64 {
        for _ in 0..20 {
            let bytes = uplink.bytes_max;
            let time = Duration::from_millis(600 + 1000 * bytes / bytes_per_second);
            uplink.note_link_time(bytes, time);
        }
        uplink.bytes_max
    }

    #[test]
    fn blocked_edge_nodes_leave_the_turns_of_the_others_free() {
        let turns = Turns::new();
        let take = |hints, is_ahead| turns.for_batch(hints, is_ahead).try_acquire_owned().ok();
        let retries: Vec<_> = std::iter::from_fn(|| take(1, false)).collect();
        let ahead: Vec<_> = std::iter::from_fn(|| take(8, true)).collect();
        let others: Vec<_> = std::iter::from_fn(|| take(8, false)).collect();
        assert_eq!(
            [retries.len(), ahead.len(), others.len()],
            [SINGLE_AT_ONCE, AHEAD_AT_ONCE, IN_ORDER_AT_ONCE]
        );
    }

    #[test]
    fn batches_fit_the_speed_of_the_link() {
        assert_eq!(settled(Uplink::new(), 10 << 20), BATCH_BYTES_MAX);
        assert_eq!(settled(Uplink { bytes_max: BATCH_BYTES_MAX }, 12_500), 16 << 10);
        assert_eq!(settled(Uplink::new(), 100), BATCH_BYTES_MIN);
    }
}
