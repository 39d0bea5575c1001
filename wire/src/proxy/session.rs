//! One client's task. It moves bytes between two sockets, and the session to another node when it must or should.

use super::Proxy;
use super::failover::{Fate, Plan};
use super::link::{Link, Miss, READ_BYTES};
use super::login::{self, LoggedIn, Login, RETRY_PAUSE};
use super::nodes::{Health, Node, Placement};
use super::record::KEPT_BYTES_MAX;
use super::relay::{Relay, Stop};
use crate::channel::Stream;
use crate::connection::shutting_down;
use crate::listeners::Peer;
use crate::outgoing::Outgoing;
use crate::proxy_protocol::{CancelKey, Opening, Report, unexpected};
use crate::serve::{prepare_socket, refuse};
use crate::startup::read_request;
use bytes::BytesMut;
use frontend::{StartupPacket, decode_startup};
use sql::{Severity, SqlError};
use std::future::poll_fn;
use std::io;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::time::{Instant, sleep, timeout, timeout_at};

/// Beyond the wait for a node.
const STARTUP_TIMEOUT: Duration = Duration::from_secs(60);
const GOODBYE_TIMEOUT: Duration = Duration::from_secs(5);
/// With so many bytes waiting for one side, the other is not read.
const WAITING_BYTES_MAX: usize = 128 << 10;
/// How long a session stays on a node before it moves for balance, and after such a move has failed.
const SETTLING: Duration = Duration::from_secs(1);
const SETTLING_AFTER_FAILURE: Duration = Duration::from_secs(60);
/// The client's next statement waits for a move for balance.
const BALANCING_TIMEOUT: Duration = Duration::from_secs(1);

/// A replay may take twice the time of its original and this. It may be waiting for a lock that the same application holds.
const REPLAY_MARGIN: Duration = Duration::from_secs(15);

/// Why a session leaves its node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Cause {
    Balance,
    Drain,
    Disconnect,
    Silence,
    Isolation,
    /// The node was away for a moment, and the leaders have freed the transaction's locks.
    LostLock,
    /// The replay there has diverged, or takes too long.
    Divergence,
}

impl Cause {
    fn label(self) -> &'static str {
        match self {
            Self::Balance => "balance",
            Self::Drain => "drain",
            Self::Disconnect => "disconnect",
            Self::Silence => "silence",
            Self::Isolation => "isolation",
            Self::LostLock => "lost_lock",
            Self::Divergence => "divergence",
        }
    }
}

/// The session is over. The client gets the error, if there is one.
struct End(Option<SqlError>);

pub(super) async fn serve(proxy: Arc<Proxy>, stream: Stream, peer: Peer) {
    if let Stream::Plain(socket) = &stream
        && let Err(error) = prepare_socket(socket)
    {
        tracing::debug!(%peer, %error, "failed to set socket options");
    }
    let starting =
        timeout(STARTUP_TIMEOUT + proxy.config.failover_timeout, start(proxy, stream, peer));
    let Ok(Some(mut session)) = Box::pin(starting).await else { return };
    let End(error) = session.run().await;
    session.close(error).await;
}

async fn start(proxy: Arc<Proxy>, stream: Stream, peer: Peer) -> Option<Box<Session>> {
    let (tls, asks_for_certificate) = (proxy.config.tls.as_deref(), proxy.config.key.is_some());
    let request = timeout(STARTUP_TIMEOUT, read_request(stream, peer, tls, asks_for_certificate));
    let (mut channel, packet) = request.await.ok()??;
    if let Ok(StartupPacket::Cancel { pid, secret }) = decode_startup(&packet) {
        login::cancel(&proxy, &packet, (pid, secret), channel.tls_info().is_some()).await;
        return None;
    }
    if Opening::read(&packet).is_some() {
        refuse(channel, &unexpected()).await;
        return None;
    }
    let login = Login::new(&proxy, &mut channel, peer.0?, packet);
    let wants_tls = login.wants_tls();
    let LoggedIn { placement, link, key } = match login.run().await {
        Ok(logged_in) => logged_in,
        Err(error) => {
            refuse(channel, &error).await;
            return None;
        }
    };
    proxy.cancel_keys.lock().insert(key, (placement.0.clone(), key));
    let (client, from_client) = channel.into_parts();
    Some(Box::new(Session {
        proxy,
        client,
        from_client,
        has_client_ended: false,
        link,
        placement,
        relay: Relay::new(),
        unflushed: [false; 2],
        wants_tls,
        key,
        settled_at: Instant::now() + SETTLING,
        busy_since: None,
        counts: (0, 0),
    }))
}

struct Session {
    proxy: Arc<Proxy>,
    client: Stream,
    from_client: BytesMut,
    has_client_ended: bool,
    link: Link,
    placement: Placement,
    relay: Relay,
    /// Whether TLS may hold back bytes for the client, and for the node.
    unflushed: [bool; 2],
    wants_tls: bool,
    /// As the client knows it.
    key: CancelKey,
    settled_at: Instant,
    /// `None` while it is idle.
    busy_since: Option<Instant>,
    /// Its moves, and its replays.
    counts: (u32, u32),
}

impl Drop for Session {
    fn drop(&mut self) {
        self.proxy.cancel_keys.lock().remove(&self.key);
    }
}

impl Session {
    async fn run(&mut self) -> End {
        loop {
            let moved = match self.forward().await {
                Ok(Cause::Balance) => Box::pin(self.move_for_balance()).await,
                Ok(cause) => Box::pin(self.fail_over(cause)).await,
                Err(end) => return end,
            };
            if let Err(error) = moved {
                tracing::warn!(%error, detail = error.detail, "closed a session that could not move");
                self.proxy.closures.inc();
                return End(Some(error));
            }
        }
    }

    async fn close(mut self: Box<Self>, error: Option<SqlError>) {
        let mut out =
            Outgoing { bytes: std::mem::take(&mut self.relay.to_client), ..Outgoing::default() };
        if let Some(mut error) = error.filter(|_| !self.relay.is_within_message) {
            error.severity = Severity::Fatal;
            out.error(&error);
        }
        // The node frees the session's locks before a slow client has read its last messages.
        self.link.socket = Box::new(tokio::io::empty());
        let goodbye = async {
            self.client.write_all(&out.bytes).await?;
            self.client.shutdown().await
        };
        let _ = timeout(GOODBYE_TIMEOUT, goodbye).await;
    }

    /// Returns when the session is to leave its node.
    async fn forward(&mut self) -> Result<Cause, End> {
        let node = self.placement.0.clone();
        let mut woken = pin!(node.woken());
        let mut is_stopping = self.proxy.stopping.is_cancelled();
        let original = self.busy_since.map_or(Duration::ZERO, |since| since.elapsed());
        let mut overdue = pin!(sleep(2 * original + REPLAY_MARGIN));
        poll_fn(|context| {
            loop {
                let has_more = match self.exchange(context) {
                    Ok(has_more) => has_more,
                    Err(outcome) => return Poll::Ready(outcome),
                };
                self.busy_since =
                    (!self.relay.is_idle()).then(|| self.busy_since.unwrap_or_else(Instant::now));
                if has_more {
                    continue;
                }
                if self.relay.catch_up.is_some() && overdue.as_mut().poll(context).is_ready() {
                    return Poll::Ready(Ok(Cause::Divergence));
                }
                if self.relay.is_idle() && self.relay.to_client.is_empty() {
                    if is_stopping {
                        return Poll::Ready(Err(End(Some(shutting_down()))));
                    }
                    if node.has_surplus() && self.is_ready_to_balance() && node.take_surplus() {
                        return Poll::Ready(Ok(Cause::Balance));
                    }
                }
                std::task::ready!(woken.as_mut().poll(context));
                woken.set(node.woken());
                is_stopping = self.proxy.stopping.is_cancelled();
                if let Some(cause) = self.reason_to_flee(&node) {
                    return Poll::Ready(if self.relay.is_closing {
                        Err(End(None))
                    } else {
                        Ok(cause)
                    });
                }
            }
        })
        .await
    }

    /// Reads and writes what can be without waiting. Returns whether there may be more.
    fn exchange(&mut self, context: &mut Context<'_>) -> Result<bool, Result<Cause, End>> {
        let Self { relay, link, client, from_client, unflushed, .. } = self;
        let (mut has_read, mut has_node_ended) = (false, false);
        let reads_client = !self.has_client_ended && from_client.len() <= KEPT_BYTES_MAX;
        if reads_client && relay.to_node.len() < WAITING_BYTES_MAX {
            let count = read(client, from_client, context);
            (has_read, self.has_client_ended) = (count.is_some(), count == Some(0));
        }
        if relay.to_client.len() < WAITING_BYTES_MAX {
            let count = read(&mut link.socket, &mut link.input, context);
            (has_read, has_node_ended) = (has_read || count.is_some(), count == Some(0));
        }
        let taken = relay.take_from_node(&mut link.input);
        match taken.and_then(|()| relay.take_from_client(from_client, self.has_client_ended)) {
            Err(Stop::Broken(error)) => return Err(Err(End(Some(error)))),
            Err(Stop::Ended) => return Err(Err(End(None))),
            _ if has_node_ended && relay.is_closing => return Err(Err(End(None))),
            Err(_) if relay.is_closing => return Err(Err(End(None))),
            Err(Stop::Leaving) => return Err(Ok(Cause::Drain)),
            Err(Stop::LostLock) => return Err(Ok(Cause::LostLock)),
            Err(Stop::Diverged) => return Err(Ok(Cause::Divergence)),
            Ok(()) if has_node_ended => return Err(Ok(Cause::Disconnect)),
            Ok(()) => {}
        }
        let to_node = write(&mut link.socket, &mut relay.to_node, &mut unflushed[1], context);
        // The node's last words may still be readable.
        let to_node = to_node.unwrap_or_else(|_| !std::mem::take(&mut relay.to_node).is_empty());
        let to_client = write(client, &mut relay.to_client, &mut unflushed[0], context);
        Ok(to_client.map_err(|_| Err(End(None)))? || to_node || has_read)
    }

    fn is_ready_to_balance(&self) -> bool {
        !self.relay.is_closing
            && Instant::now() >= self.settled_at
            && self.relay.can_move_unnoticed()
    }

    /// A node that only seems to have failed is left if the client would not notice. Otherwise the session waits a while.
    fn reason_to_flee(&self, node: &Arc<Node>) -> Option<Cause> {
        let (health, relay) = (node.health(), &self.relay);
        let cause = match health {
            Health::Isolated => Cause::Isolation,
            Health::Silent | Health::Lost => Cause::Silence,
            Health::Ready | Health::Unknown | Health::Refusing => return None,
        };
        let is_stuck = health == Health::Lost && (!relay.is_idle() || relay.is_plain);
        let may_leave = is_stuck || relay.can_move_unnoticed();
        (may_leave && self.proxy.nodes.better_than(node).is_some()).then_some(cause)
    }

    async fn fail_over(&mut self, cause: Cause) -> Result<(), SqlError> {
        self.link.socket = Box::new(tokio::io::empty());
        self.relay.detach();
        self.relay.cannot_replay |= cause == Cause::Divergence;
        self.relay.crashes += u32::from(
            matches!(cause, Cause::Disconnect | Cause::LostLock) && !self.relay.is_idle(),
        );
        self.relay.check_movable()?;
        let (deadline, mut has_committed) =
            (Instant::now() + self.proxy.config.failover_timeout, false);
        let (proxy, mut last_miss) = (self.proxy.clone(), Miss::silent());
        let avoided = (cause != Cause::Divergence).then(|| self.placement.0.clone());
        while Instant::now() < deadline {
            for node in proxy.nodes.candidates(avoided.as_ref()) {
                let moving = timeout_at(deadline, self.move_to(&node, cause, &mut has_committed));
                match moving.await.unwrap_or_else(|_| Err(Miss::silent())) {
                    Ok(()) => return Ok(()),
                    Err(miss) if miss.is_transient() => last_miss = miss,
                    Err(miss) => return Err(self.relay.explain_closure(miss.into_error())),
                }
            }
            sleep(RETRY_PAUSE).await;
        }
        Err(self.relay.explain_closure(last_miss.into_error()))
    }

    /// The connection to the present node stays until the next one has the session.
    async fn move_for_balance(&mut self) -> Result<(), SqlError> {
        let Some(node) = self.proxy.nodes.better_than(&self.placement.0) else { return Ok(()) };
        let moved =
            timeout(BALANCING_TIMEOUT, self.move_to(&node, Cause::Balance, &mut false)).await;
        if !matches!(moved, Ok(Ok(()))) {
            self.settled_at = Instant::now() + SETTLING_AFTER_FAILURE;
        }
        Ok(())
    }

    async fn move_to(
        &mut self,
        node: &Arc<Node>,
        cause: Cause,
        has_committed: &mut bool,
    ) -> Result<(), Miss> {
        let placement = node.place();
        let (link, plan, key) = tokio::select! {
            biased;
            resumed = self.resume_at(node, has_committed) => resumed?,
            () = node.falls_silent() => return Err(Miss::silent()),
        };
        self.relay.detach();
        self.relay.attach(plan);
        self.proxy.cancel_keys.lock().insert(self.key, (node.clone(), key));
        (self.link, self.placement, self.counts) = (link, placement, self.counts_after(plan));
        self.settled_at = Instant::now() + SETTLING;
        self.proxy.moves.with_label_values(&[cause.label(), plan.fate.label()]).inc();
        tracing::debug!(node = %node.address, ?cause, fate = ?plan.fate, "moved a session");
        Ok(())
    }

    fn counts_after(&self, plan: Plan) -> (u32, u32) {
        let (moves, replays) = self.counts;
        (moves.saturating_add(1), replays.saturating_add(u32::from(plan.fate == Fate::Replayed)))
    }

    async fn resume_at(
        &mut self,
        node: &Node,
        has_committed: &mut bool,
    ) -> Result<(Link, Plan, CancelKey), Miss> {
        let (mut link, mut out) =
            (Link::open(&self.proxy.config, &node.address, self.wants_tls).await?, Vec::new());
        self.relay.resumption().ok_or_else(unexpected)?.write(&mut out);
        link.send(&std::mem::take(&mut out)).await?;
        let Report::Resolved { has_committed: is_committed, token } = link.receive_report().await?
        else {
            return Err(unexpected().into());
        };
        *has_committed |= is_committed;
        let planned =
            self.relay.resolve(is_committed, &token).and_then(|()| self.relay.plan(*has_committed));
        let plan = planned.map_err(Miss::Final)?;
        self.relay.describe(plan, self.counts_after(plan)).write(&mut out);
        link.send(&out).await?;
        let Report::Resumed { key, ticket } = link.receive_report().await? else {
            return Err(unexpected().into());
        };
        self.relay.saved.ticket = ticket;
        Ok((link, plan, key))
    }
}

/// `None` if nothing has arrived. An error counts as the end, which is zero bytes.
#[inline]
fn read(
    socket: &mut (impl AsyncRead + Unpin),
    input: &mut BytesMut,
    context: &mut Context<'_>,
) -> Option<usize> {
    if input.is_empty() && input.capacity() > WAITING_BYTES_MAX {
        *input = BytesMut::new();
    }
    // An empty buffer goes back to its start, which is in the cache.
    if input.is_empty() || input.capacity() - input.len() < READ_BYTES / 2 {
        input.reserve(READ_BYTES);
    }
    match pin!(socket.read_buf(input)).poll(context) {
        Poll::Ready(count) => Some(count.unwrap_or(0)),
        Poll::Pending => None,
    }
}

/// Returns whether it has written anything.
#[inline]
fn write(
    socket: &mut (impl AsyncWrite + Unpin),
    output: &mut Vec<u8>,
    is_unflushed: &mut bool,
    context: &mut Context<'_>,
) -> io::Result<bool> {
    let mut written = 0;
    while written < output.len() {
        match Pin::new(&mut *socket).poll_write(context, &output[written..])? {
            Poll::Ready(0) => return Err(io::ErrorKind::WriteZero.into()),
            Poll::Ready(count) => written += count,
            Poll::Pending => break,
        }
    }
    output.drain(..written);
    if output.is_empty() {
        output.shrink_to(2 * READ_BYTES);
    }
    if *is_unflushed || written > 0 {
        *is_unflushed = Pin::new(socket).poll_flush(context)?.is_pending();
    }
    Ok(written > 0)
}
