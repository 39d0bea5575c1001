//! A TCP listener that holds a bounded number of connections, so that one port cannot use up the
//! process's file descriptors.
//!
//! When it is full, a new connection displaces the most idle one: first those that have never sent
//! a byte, oldest first, then the one that has been silent for longest. Authenticated ones go last,
//! and among them those of ordinary nodes, so that no number of edge nodes displaces one of these.
//! Refusing the newcomer instead would let idle sockets lock out health checks and other nodes.

use futures::Stream;
use futures::task::AtomicWaker;
use parking_lot::Mutex;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// After `accept` has failed, and for a displaced connection to close.
const PAUSE: Duration = Duration::from_millis(50);
const CONNECTIONS_MAX_DEFAULT: usize = 256;

pub struct BoundedListener {
    listener: TcpListener,
    places: Arc<Semaphore>,
    open: Mutex<Vec<Weak<Activity>>>,
    began: Instant,
}

/// An accepted connection. Its reads and writes fail once it is displaced.
pub struct Connection {
    stream: TcpStream,
    activity: Arc<Activity>,
    began: Instant,
    _place: OwnedSemaphorePermit,
}

/// Ends a [`Connection`] from another task.
#[derive(Clone)]
pub(crate) struct Closer(Arc<Activity>);

#[derive(Default)]
struct Activity {
    /// Microseconds since the listener began; zero before the first byte.
    last_read: AtomicU64,
    is_displaced: AtomicBool,
    is_authenticated: AtomicBool,
    /// It has asked for a service that edge nodes do not call.
    is_preferred: AtomicBool,
    task: AtomicWaker,
}

impl BoundedListener {
    pub fn new(listener: TcpListener, connections_max: usize) -> Self {
        let places = Arc::new(Semaphore::new(connections_max));
        Self { listener, places, open: Mutex::default(), began: Instant::now() }
    }

    /// Its connections, without end.
    pub(crate) fn incoming(self) -> impl Stream<Item = Connection> + Send + Unpin {
        let next = |listener: Self| async move { Some((listener.accept().await, listener)) };
        Box::pin(futures::stream::unfold(self, next))
    }

    async fn accept(&self) -> Connection {
        let stream = loop {
            match self.listener.accept().await {
                Ok((stream, _)) => break stream,
                Err(error) => tracing::warn!(%error, "accepting a connection failed"),
            }
            tokio::time::sleep(PAUSE).await;
        };
        // Without it each answer waits 40 ms for the acknowledgement of the one before. It fails
        // only on a connection that has ended.
        let _ = stream.set_nodelay(true);
        let place = loop {
            if self.places.available_permits() == 0 {
                self.displace_most_idle();
            }
            let place = tokio::time::timeout(PAUSE, self.places.clone().acquire_owned()).await;
            if let Ok(Ok(place)) = place {
                break place;
            }
        };
        let activity = Arc::<Activity>::default();
        let mut open = self.open.lock();
        open.retain(|activity| activity.strong_count() > 0);
        open.push(Arc::downgrade(&activity));
        Connection { stream, activity, began: self.began, _place: place }
    }

    fn displace_most_idle(&self) {
        let open = self.open.lock();
        let staying = open.iter().filter_map(Weak::upgrade);
        let staying = staying.filter(|activity| !activity.is_displaced.load(Ordering::Acquire));
        // Of equals, the first: they are in the order of their arrival.
        if let Some(idle) = staying.min_by_key(|activity| {
            (
                activity.is_authenticated.load(Ordering::Relaxed),
                activity.is_preferred.load(Ordering::Relaxed),
                activity.last_read.load(Ordering::Relaxed),
            )
        }) {
            Closer(idle).close();
        }
    }
}

impl Closer {
    pub fn close(&self) {
        self.0.is_displaced.store(true, Ordering::Release);
        self.0.task.wake();
    }

    /// A full listener displaces the connections without this mark first.
    pub fn mark_preferred(&self) {
        self.0.is_preferred.store(true, Ordering::Relaxed);
    }
}

impl From<TcpListener> for BoundedListener {
    fn from(listener: TcpListener) -> Self {
        Self::new(listener, CONNECTIONS_MAX_DEFAULT)
    }
}

impl Connection {
    /// # Errors
    /// The connection has ended.
    pub fn peer_addr(&self) -> io::Result<SocketAddr> {
        self.stream.peer_addr()
    }

    /// Waits for the first byte, and leaves it to be read. `None` if the connection ends before.
    pub(crate) async fn first_byte(&mut self) -> Option<u8> {
        let mut byte = [0];
        let peek = |context: &mut Context<'_>| {
            self.stream(context)?.poll_peek(context, &mut ReadBuf::new(&mut byte))
        };
        (std::future::poll_fn(peek).await.ok()? == 1).then_some(byte[0])
    }

    pub(crate) fn closer(&self) -> Closer {
        Closer(self.activity.clone())
    }

    pub(crate) fn mark_authenticated(&self) {
        self.activity.is_authenticated.store(true, Ordering::Relaxed);
    }

    fn stream(&mut self, context: &Context<'_>) -> io::Result<Pin<&mut TcpStream>> {
        self.activity.task.register(context.waker());
        match self.activity.is_displaced.load(Ordering::Acquire) {
            true => Err(io::ErrorKind::ConnectionAborted.into()),
            false => Ok(Pin::new(&mut self.stream)),
        }
    }
}

impl AsyncRead for Connection {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        ready!(self.stream(context)?.poll_read(context, buffer))?;
        let now = self.began.elapsed().as_micros() as u64;
        self.activity.last_read.store(now.max(1), Ordering::Relaxed);
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Connection {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.stream(context)?.poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.stream(context)?.poll_write_vectored(context, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_preferred_connection_outlasts_a_busier_one() {
        let socket = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = socket.local_addr().unwrap();
        let listener = BoundedListener::new(socket, 2);
        let _clients = [
            TcpStream::connect(address).await.unwrap(),
            TcpStream::connect(address).await.unwrap(),
        ];
        let (member, edge) = (listener.accept().await, listener.accept().await);
        member.closer().mark_preferred();
        member.activity.last_read.store(1, Ordering::Relaxed);
        edge.activity.last_read.store(2, Ordering::Relaxed);
        listener.displace_most_idle();
        let is_displaced = |own: &Connection| own.activity.is_displaced.load(Ordering::Acquire);
        assert!(is_displaced(&edge) && !is_displaced(&member));
    }
}
