//! Many calls over one stream, in any order of their answers.
//!
//! ```text
//! CallStream::call ─▶ frames ─▶ HTTP/2 stream ─▶ answer_calls ─▶ a task for each handler
//!        ▲                                                                │
//!        └──── by number ◀── listen ◀── HTTP/2 stream ◀── frames ◀────────┘
//! ```
//!
//! A call that is given up is not sent any more, or ends its handler, as does the end of the stream.

use super::codec::{Frame, FrameCodec, HEAD_BYTES, Kind};
use super::parts::{Incoming, Outgoing, Window};
use super::{Handlers, MESSAGE_BYTES_MAX, classify, lost, unreachable};
use crate::identities::Introduction;
use crate::transport::TransportError;
use crate::versions::Versions;
use bytes::Bytes;
use futures::{FutureExt, Stream, StreamExt};
use parking_lot::Mutex;
use std::collections::HashMap;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};
use tokio::task::AbortHandle;
use tokio::time::Instant;
use tokio_util::sync::{CancellationToken, DropGuard};
use tonic::metadata::MetadataValue;
use tonic::transport::Channel;
use tonic::{Request, Response, Status, Streaming};

/// The header that names the service that a stream's calls are for.
pub(super) const SERVICE_HEADER: &str = "service";
/// Tasks of answered calls that are remembered at least before they are forgotten.
const FORGET_EVERY: usize = 64;
/// How often a call that has timed out asks whether to keep waiting.
const OVERDUE_INTERVAL: Duration = Duration::from_millis(100);
const PAYLOAD_BYTES_MAX: usize = MESSAGE_BYTES_MAX - HEAD_BYTES;

type Answer = Result<Bytes, TransportError>;

/// The calling end.
pub(super) struct CallStream {
    pub versions: Versions,
    address: Arc<str>,
    outgoing: Arc<Outgoing>,
    waiting: Arc<Mutex<Waiting>>,
    _wanted: DropGuard,
}

#[derive(Default)]
struct Waiting {
    calls: HashMap<u64, Caller>,
    last: u64,
    ended: bool,
    /// Set if the stream ended because the peer refused it.
    refusal: Option<TransportError>,
}

struct Caller {
    answer: oneshot::Sender<Answer>,
    /// When the call was made, or a part of it or of its answer last arrived.
    progressed: Instant,
}

impl CallStream {
    /// Opens it in the background; what is called meanwhile leaves as soon as it can.
    pub fn open(
        channel: Channel,
        window: Arc<Window>,
        address: &str,
        service: &'static str,
        introduction: Introduction,
        versions: Versions,
    ) -> Arc<Self> {
        let (outgoing, queued) = Outgoing::new(window);
        let waiting = Arc::new(Mutex::new(Waiting::default()));
        let unwanted = CancellationToken::new();
        let stream = Self {
            versions,
            address: address.into(),
            outgoing: outgoing.clone(),
            waiting: waiting.clone(),
            _wanted: unwanted.clone().drop_guard(),
        };
        let address = stream.address.clone();
        tokio::spawn(async move {
            let calls = still_wanted(queued, waiting.clone());
            let answers = tokio::select! {
                answers = open(channel, &address, (service, introduction, versions), calls) => answers,
                // Or those that nobody waits for would queue up for a node that is out of reach.
                () = unwanted.cancelled() => return,
            };
            let end = match answers {
                Ok(answers) => {
                    let listening = listen(answers, &address, &waiting, &outgoing);
                    let end = unwanted.run_until_cancelled(listening).await;
                    end.unwrap_or_else(|| lost(&address))
                }
                Err(error) => error,
            };
            let mut waiting = waiting.lock();
            waiting.ended = true;
            waiting.refusal = matches!(end, TransportError::Refused { .. }).then(|| end.clone());
            outgoing.abandon();
            for (_, caller) in waiting.calls.drain() {
                let _ = caller.answer.send(Err(end.clone())); // The caller may be gone.
            }
        });
        Arc::new(stream)
    }

    /// No call will be answered any more.
    pub fn has_ended(&self) -> bool {
        self.waiting.lock().ended
    }

    /// Dropping the future gives the call up. `timeout` counts from the last progress.
    pub async fn call(
        &self,
        payload: Bytes,
        timeout: Duration,
        keep_waiting: &(dyn Fn() -> bool + Sync),
    ) -> Answer {
        let address = || self.address.to_string();
        if payload.len() > PAYLOAD_BYTES_MAX {
            let reason = format!("a call of {} bytes is too large", payload.len());
            return Err(TransportError::Refused { address: address(), reason });
        }
        let (answer, answered) = oneshot::channel();
        let call = {
            let mut waiting = self.waiting.lock();
            if let Some(refusal) = &waiting.refusal {
                return Err(refusal.clone());
            }
            if waiting.ended {
                return Err(unreachable(&self.address, "the connection has ended"));
            }
            waiting.last += 1;
            let call = waiting.last;
            waiting.calls.insert(call, Caller { answer, progressed: Instant::now() });
            call
        };
        let _pending = Pending { stream: self, call };
        let send_and_time_out = async {
            let sending = async {
                self.outgoing.send(call, Kind::Call, payload).await;
                std::future::pending().await
            };
            tokio::select! {
                biased;
                () = sending => {}
                () = self.stalls(call, timeout, keep_waiting) => {}
            }
        };
        tokio::select! {
            biased;
            answer = answered => answer.unwrap_or_else(|_| Err(lost(&self.address))),
            () = send_and_time_out => Err(TransportError::TimedOut { address: address(), after: timeout }),
        }
    }

    /// Ends when `call` has made no progress for `timeout`, and `keep_waiting` returns false.
    async fn stalls(&self, call: u64, timeout: Duration, keep_waiting: &(dyn Fn() -> bool + Sync)) {
        let mut left = timeout;
        while !left.is_zero() {
            tokio::time::sleep(left).await;
            let progressed = self.waiting.lock().calls.get(&call).map(|caller| caller.progressed);
            // Without an entry, its answer is being handed over.
            left = progressed.map_or(timeout, |at| timeout.saturating_sub(at.elapsed()));
            if left.is_zero() && keep_waiting() {
                left = OVERDUE_INTERVAL;
            }
        }
    }
}

/// A call that may still be answered.
struct Pending<'a> {
    stream: &'a CallStream,
    call: u64,
}

impl Drop for Pending<'_> {
    fn drop(&mut self) {
        let mut waiting = self.stream.waiting.lock();
        if waiting.ended {
            // It may have queued a part since.
            self.stream.outgoing.abandon();
        } else if waiting.calls.remove(&self.call).is_some() {
            self.stream.outgoing.signal(self.call, Kind::GivenUp);
        }
    }
}

/// Without the calls that were given up before they could leave.
fn still_wanted(
    calls: mpsc::UnboundedReceiver<Frame>,
    waiting: Arc<Mutex<Waiting>>,
) -> impl Stream<Item = Frame> {
    received(calls).filter(move |frame| {
        let is_wanted = frame.kind != Kind::Call || waiting.lock().calls.contains_key(&frame.call);
        std::future::ready(is_wanted)
    })
}

async fn open(
    channel: Channel,
    address: &str,
    (service, introduction, versions): (&'static str, Introduction, Versions),
    calls: impl Stream<Item = Frame> + Send + 'static,
) -> Result<Streaming<Frame>, TransportError> {
    let mut grpc = tonic::client::Grpc::new(channel)
        .max_decoding_message_size(MESSAGE_BYTES_MAX)
        .max_encoding_message_size(MESSAGE_BYTES_MAX);
    grpc.ready().await.map_err(|error| unreachable(address, error))?;
    let mut request = Request::new(calls);
    request.metadata_mut().insert(SERVICE_HEADER, MetadataValue::from_static(service));
    introduction.write(request.metadata_mut());
    let path = versions.write(request.metadata_mut());
    let response = grpc.streaming(request, path, FrameCodec).await;
    response.map(Response::into_inner).map_err(|status| classify(address, &status, versions))
}

/// Hands out answers until the stream ends: what that means for the calls that got none.
async fn listen(
    mut answers: Streaming<Frame>,
    address: &str,
    waiting: &Mutex<Waiting>,
    outgoing: &Outgoing,
) -> TransportError {
    let mut parts = Incoming::default();
    while let Ok(Some(Frame { call, kind, payload })) = answers.message().await {
        if let Kind::Part | Kind::Received = kind {
            if kind == Kind::Received {
                outgoing.acknowledge();
            } else if parts.add(call, &payload) {
                outgoing.signal(call, Kind::Received);
            } else {
                break;
            }
            let mut waiting = waiting.lock();
            parts.retain(|call| waiting.calls.contains_key(&call));
            if let Some(caller) = waiting.calls.get_mut(&call) {
                caller.progressed = Instant::now();
            }
            continue;
        }
        let payload = parts.complete(call, payload);
        let Some(caller) = waiting.lock().calls.remove(&call) else { continue };
        let answer = match kind {
            Kind::Answer => Ok(payload),
            Kind::Refusal => {
                let reason = String::from_utf8_lossy(&payload).into_owned();
                Err(TransportError::Refused { address: address.into(), reason })
            }
            Kind::GivenUp | Kind::Call | Kind::Part | Kind::Received => Err(lost(address)),
        };
        let _ = caller.answer.send(answer); // The caller may be gone.
    }
    lost(address)
}

fn received<T>(mut queue: mpsc::UnboundedReceiver<T>) -> impl Stream<Item = T> {
    futures::stream::poll_fn(move |context| queue.poll_recv(context))
}

/// The answering end: answers to what comes in, each as soon as it is there. `own` may yet become known.
/// `refusal` is asked at each call; a call that it gives a reason for reaches no handler.
pub(super) fn answer_calls(
    service: Arc<str>,
    handlers: Handlers,
    refusal: impl Fn() -> Option<String> + Send + Sync + 'static,
    mut calls: Streaming<Frame>,
    window: Arc<Window>,
    stopping: CancellationToken,
) -> impl Stream<Item = Result<Frame, Status>> {
    let (answers, queued) = Outgoing::new(window);
    tokio::spawn(stopping.run_until_cancelled_owned(async move {
        let mut running = Running::default();
        let mut parts = Incoming::default();
        while let Ok(Some(Frame { call, kind, payload })) = calls.message().await {
            match kind {
                Kind::Part if parts.add(call, &payload) => answers.signal(call, Kind::Received),
                Kind::Part => return,
                Kind::Received => answers.acknowledge(),
                Kind::Call => {
                    if let Some(reason) = refusal() {
                        parts.retain(|other| other != call);
                        answers.send(call, Kind::Refusal, reason.into()).await;
                        continue;
                    }
                    let payload = parts.complete(call, payload);
                    let answering = answer(service.clone(), handlers.clone(), payload);
                    let answers = answers.clone();
                    running.start(call, async move {
                        let (kind, payload) = answering.await;
                        answers.send(call, kind, payload).await;
                    });
                }
                Kind::GivenUp | Kind::Answer | Kind::Refusal => {
                    parts.retain(|other| other != call);
                    running.end(call);
                }
            }
        }
    }));
    received(queued).map(Ok)
}

/// One that nobody could make or send is given up: whatever else the stream carries goes on.
async fn answer(service: Arc<str>, handlers: Handlers, payload: Bytes) -> (Kind, Bytes) {
    let Some(handler) = handlers.read().get(&*service).cloned() else {
        return (Kind::Refusal, format!("no service {service:?} here").into());
    };
    match AssertUnwindSafe(handler.handle(payload)).catch_unwind().await {
        Ok(Ok(answer)) if answer.len() <= PAYLOAD_BYTES_MAX => (Kind::Answer, answer),
        Ok(Ok(answer)) => {
            tracing::error!(%service, bytes = answer.len(), "dropped an RPC response that exceeds the size limit");
            (Kind::GivenUp, Bytes::new())
        }
        Ok(Err(reason)) => (Kind::Refusal, reason.into()),
        Err(_) => {
            tracing::error!(%service, "an RPC handler panicked");
            (Kind::GivenUp, Bytes::new())
        }
    }
}

/// Tasks by the calls that they answer; they end with this.
#[derive(Default)]
struct Running {
    tasks: HashMap<u64, AbortHandle>,
    /// How many there may be before ended ones are looked for.
    room: usize,
}

impl Running {
    fn start(&mut self, call: u64, task: impl Future<Output = ()> + Send + 'static) {
        if self.tasks.len() >= self.room {
            self.tasks.retain(|_, task| !task.is_finished());
            self.room = 2 * self.tasks.len() + FORGET_EVERY;
        }
        self.tasks.insert(call, tokio::spawn(task).abort_handle());
    }

    fn end(&mut self, call: u64) {
        if let Some(task) = self.tasks.remove(&call) {
            task.abort();
        }
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        self.tasks.values().for_each(AbortHandle::abort);
    }
}
