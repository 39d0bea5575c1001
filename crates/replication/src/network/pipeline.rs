//! The stream of appends to one follower.
//!
//! ```text
//! a near follower   append ─▶ answer, append ─▶ answer      what gathers meanwhile leaves as one
//! a far follower    append ─────────────────▶ answer
//!                        append ─────────────────▶ answer   new entries do not wait for the network
//! ```
//!
//! openraft dates a lease by the last request that it has handed out for the acknowledged entries. An answer is therefore withheld
//! if a request without entries was taken after its own: the next answer stands for both.

use super::append::Append;
use super::message::Reply;
use super::{Link, SHARED_ENVELOPE_BYTES_MAX, judge};
use crate::raft_types::{LogId, TypeConfig};
use cluster::TransportError;
use futures::future::{BoxFuture, FutureExt};
use futures::stream::FuturesOrdered;
use futures::{Stream, StreamExt};
use openraft::LogIdOptionExt;
use openraft::base::BoxStream;
use openraft::errors::RPCError;
use openraft::network::RPCOption;
use openraft::raft::{AppendEntriesRequest, AppendEntriesResponse, StreamAppendResult};
use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::Instant;

/// So long a follower may wait to hear that entries are committed: later ones tell it along with themselves.
const COMMIT_PATIENCE: Duration = Duration::from_millis(20);
/// Between two appends that overlap. A near follower has answered by then.
const OVERLAP_GAP: Duration = Duration::from_millis(2);
const IN_FLIGHT_MAX: usize = 16;

pub(super) type Answers<'s> =
    BoxStream<'s, Result<StreamAppendResult<TypeConfig>, RPCError<TypeConfig>>>;

type Request = AppendEntriesRequest<TypeConfig>;

struct Pipeline<'s> {
    link: &'s mut Link,
    option: RPCOption,
    /// `None` once it has ended.
    requests: Option<BoxStream<'static, Request>>,
    /// How many requests without entries were taken from openraft.
    empty_requests: Arc<AtomicU64>,
    /// Oldest first, like `replies`.
    in_flight: VecDeque<Flight>,
    replies: FuturesOrdered<BoxFuture<'static, Result<Reply, TransportError>>>,
}

struct Flight {
    append: Append,
    sent: Instant,
    /// It may overtake the one before, so a refusal means nothing.
    overlaps: bool,
    /// [`Pipeline::empty_requests`] when it was taken.
    empty_requests: u64,
}

/// Sends `requests`, and ends after the first answer that is not a full success.
pub(super) fn answers(
    link: &mut Link,
    requests: impl Stream<Item = Request> + Send + Unpin + 'static,
    option: RPCOption,
) -> Answers<'_> {
    let empty_requests = Arc::new(AtomicU64::new(0));
    let count = empty_requests.clone();
    let counted = requests.inspect(move |request| {
        count.fetch_add(u64::from(request.entries.is_empty()), Ordering::Relaxed);
    });
    let requests = Some(gather_commits(counted, link.wanted.clone()).boxed());
    let (in_flight, replies) = Default::default();
    let pipeline = Pipeline { link, option, requests, empty_requests, in_flight, replies };
    Box::pin(futures::stream::unfold(Some(pipeline), |pipeline| async move {
        let mut pipeline = pipeline?;
        Some(match pipeline.next_answer().await.transpose()? {
            Ok((append, response)) => {
                let goes_on = matches!(response, AppendEntriesResponse::Success);
                let answer = response.into_stream_result(append.previous, append.last);
                (Ok(answer), goes_on.then_some(pipeline))
            }
            Err(error) => (Err(error), None),
        })
    }))
}

impl Pipeline<'_> {
    async fn next_answer(
        &mut self,
    ) -> Result<Option<(Append, AppendEntriesResponse<TypeConfig>)>, RPCError<TypeConfig>> {
        loop {
            let request =
                next_request(&mut self.requests, &self.in_flight, &mut self.link.appended);
            let reply = tokio::select! {
                biased;
                Some(reply) = self.replies.next() => judge(reply)?,
                Some(request) = request => {
                    let append = self.link.prepare(request, &self.option)?;
                    self.send(append, self.empty_requests.load(Ordering::Relaxed));
                    continue;
                }
                else => return Ok(None),
            };
            let is_success = matches!(reply, Reply::Append(AppendEntriesResponse::Success));
            let Some(flight) = self.in_flight.pop_front_if(|it| is_success || !it.overlaps) else {
                self.send_again();
                continue;
            };
            let response = self.link.conclude(&flight.append, reply).await?;
            if !is_success || flight.empty_requests == self.empty_requests.load(Ordering::Relaxed) {
                return Ok(Some((flight.append, response)));
            }
        }
    }

    fn send(&mut self, append: Append, empty_requests: u64) {
        self.replies.push_back(self.link.dispatch(&append).boxed());
        let (sent, overlaps) = (Instant::now(), !self.in_flight.is_empty());
        self.in_flight.push_back(Flight { append, sent, overlaps, empty_requests });
    }

    fn send_again(&mut self) {
        self.replies = FuturesOrdered::new();
        for flight in std::mem::take(&mut self.in_flight) {
            self.send(flight.append, flight.empty_requests);
        }
    }
}

/// Waits until another append may leave, and then for its request. `None`: none will before the next answer.
async fn next_request(
    requests: &mut Option<BoxStream<'static, Request>>,
    in_flight: &VecDeque<Flight>,
    appended: &mut watch::Receiver<u64>,
) -> Option<Request> {
    if let Some(Flight { append, sent, .. }) = in_flight.back() {
        // Behind a large one, the link's bandwidth is the limit.
        if in_flight.len() == IN_FLIGHT_MAX || append.envelope.len() > SHARED_ENVELOPE_BYTES_MAX {
            return None;
        }
        // In this order, an append that no entry follows sets no timer.
        appended.wait_for(|end| *end > append.last.next_index()).await.ok()?;
        tokio::time::sleep_until(*sent + OVERLAP_GAP).await;
    }
    let request = requests.as_mut()?.next().await;
    if request.is_none() {
        *requests = None;
    }
    request
}

/// Tells how far the log is committed no more often than every [`COMMIT_PATIENCE`], unless a request waits for it: the
/// follower then applies several entries at once, and requests that say nothing else are left out if the next one comes
/// soon.
fn gather_commits(
    requests: impl Stream<Item = AppendEntriesRequest<TypeConfig>> + Unpin,
    wanted: watch::Receiver<u64>,
) -> impl Stream<Item = AppendEntriesRequest<TypeConfig>> {
    let told = Told { committed: None, stands_until: Instant::now() };
    futures::stream::unfold(Some((requests, wanted, told)), |state| async move {
        let (mut requests, mut wanted, mut told) = state?;
        let mut next = requests.next().await?;
        let patience = tokio::time::sleep(COMMIT_PATIENCE);
        let mut patience = std::pin::pin!(patience);
        while next.entries.is_empty() {
            let is_wanted = async {
                let _ = wanted.wait_for(|wanted| told.lacks(*wanted)).await;
            };
            next = tokio::select! {
                later = requests.next() => match later {
                    Some(later) => later,
                    None => return Some((next, None)),
                },
                () = &mut patience => break,
                () = is_wanted => break,
            };
        }
        let now = Instant::now();
        // What is held back comes at the latest when the last of these entries is committed. If it is already, as for
        // the slower follower, openraft has no more to say.
        let more_comes =
            next.entries.last().is_some_and(|last| next.leader_commit < Some(last.log_id));
        if !more_comes || now >= told.stands_until || told.lacks(*wanted.borrow()) {
            told = Told { committed: next.leader_commit, stands_until: now + COMMIT_PATIENCE };
        }
        next.leader_commit = told.committed;
        Some((next, Some((requests, wanted, told))))
    })
}

/// How far a follower has heard that the log is committed.
struct Told {
    committed: Option<LogId>,
    stands_until: Instant,
}

impl Told {
    fn lacks(&self, index: u64) -> bool {
        index > self.committed.index().unwrap_or(0)
    }
}
