//! One port for TLS and for clear text, told apart by the first byte that a client sends.

use crate::listener::{BoundedListener, Closer, Connection};
use futures::StreamExt;
use futures::stream::BoxStream;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;
use tls::ServerStream;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_util::either::Either;

pub const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);

/// A connection that is ready for its protocol.
pub struct Accepted {
    stream: Either<Connection, Box<ServerStream<Connection>>>,
    pub peer: SocketAddr,
}

impl BoundedListener {
    /// Its connections, without end. `handshake` gets those that begin with TLS, and refuses one by returning `None`. A slow
    /// client holds up no other.
    pub fn accepting<F>(
        self,
        handshake: impl Fn(Connection, SocketAddr) -> F + Clone + Send + 'static,
    ) -> BoxStream<'static, Accepted>
    where
        F: Future<Output = Option<ServerStream<Connection>>> + Send,
    {
        let accept = move |mut connection: Connection| {
            let handshake = handshake.clone();
            async move {
                let peer = connection.peer_addr().ok()?;
                if connection.first_byte().await? != tls::HANDSHAKE_BYTE {
                    return Some(Accepted { stream: Either::Left(connection), peer });
                }
                let handshake = handshake(connection, peer);
                let stream = tokio::time::timeout(HANDSHAKE_TIMEOUT, handshake).await.ok()??;
                Some(Accepted { stream: Either::Right(Box::new(stream)), peer })
            }
        };
        // The listener bounds their number.
        self.incoming()
            .map(accept)
            .buffer_unordered(usize::MAX)
            .filter_map(std::future::ready)
            .boxed()
    }
}

impl Accepted {
    pub fn is_tls(&self) -> bool {
        matches!(self.stream, Either::Right(_))
    }

    pub(crate) fn closer(&self) -> Closer {
        match &self.stream {
            Either::Left(connection) => connection.closer(),
            Either::Right(stream) => stream.get_ref().0.closer(),
        }
    }
}

impl AsyncRead for Accepted {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(context, buffer)
    }
}

impl AsyncWrite for Accepted {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(context, slices)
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
