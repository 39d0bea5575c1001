//! One client's socket: frames in, a buffer of messages out.
//!
//! A frame is a type byte, a length that counts itself, and a body. The input buffer grows with the
//! bytes that arrive, never with what a length promises; a length beyond the limit of its message
//! type ends the session before anything is read for it, and before authentication every type has
//! the small limit. Answers gather in [`Outgoing`] and leave on
//! [`Channel::flush`]: at Sync, at Flush, and whenever [`FLUSH_BYTES`] are waiting, which is also
//! what slows a query down to the pace of the client that reads it.

mod proxy;

use crate::outgoing::Outgoing;
use bytes::{Buf, Bytes, BytesMut};
use frontend::{BadFrame, SMALL_BYTES_MAX};
use metering::OutOfMemory;
use sql::{Metrics, SqlError};
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use tls::{Presented, ServerStream};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, DuplexStream, ReadBuf};
use tokio::net::{TcpStream, UnixStream};

/// With this many bytes waiting, rows wait until they have left.
pub const FLUSH_BYTES: usize = 64 * 1024;
/// Buffers that grew beyond this are given back when they are empty.
const KEEP_BYTES: usize = 1024 * 1024;
const READ_BYTES: usize = 8 * 1024;
const READ_BYTES_MAX: usize = 512 * 1024;

/// A typed message, its body not yet looked at.
#[derive(Debug)]
pub struct Frame {
    pub tag: u8,
    pub body: Bytes,
    /// The node has no memory for the body, which is empty here.
    pub refusal: Option<OutOfMemory>,
}

/// Why no frame came.
#[derive(Debug)]
pub enum ReadFailure {
    /// The stream no longer makes sense: FATAL 08P01 with this message.
    Garbage(String),
    /// The client went away, tidily or within a message.
    Gone(io::Error),
}

impl From<BadFrame> for ReadFailure {
    fn from(bad: BadFrame) -> ReadFailure {
        ReadFailure::Garbage(bad.to_string())
    }
}

impl From<io::Error> for ReadFailure {
    fn from(error: io::Error) -> ReadFailure {
        ReadFailure::Gone(error)
    }
}

pub enum Stream {
    Plain(TcpStream),
    /// With the certificate that the client has seen.
    Tls(Box<ServerStream<TcpStream>>, Arc<Presented>),
    Unix(UnixStream),
    Memory(DuplexStream),
    /// Stands for a stream while its session has it.
    Lent,
}

impl Stream {
    /// Returns once a client that has just connected has sent something, or has left.
    pub async fn speaks(&self) {
        let _ = match self {
            Stream::Plain(stream) => stream.peek(&mut [0]).await.map(drop),
            Stream::Unix(stream) => stream.readable().await,
            Stream::Tls(..) | Stream::Memory(_) | Stream::Lent => Ok(()),
        };
    }
}

pub struct Channel {
    stream: Stream,
    input: BytesMut,
    /// Bytes of a refused message that are still to come, and are thrown away.
    discarding: usize,
    pub out: Outgoing,
    /// Bytes of `out` that have left.
    sent: usize,
    /// Bytes that left before those in `out`.
    sent_before: usize,
    message_bytes_max: usize,
    /// `None` before the node serves SQL.
    metrics: Option<Arc<Metrics>>,
    /// Set if the other end is a proxy that can move the session.
    pub(crate) proxy: Option<Box<proxy::ProxyLine>>,
}

impl Channel {
    /// Takes only small messages until [`Channel::authenticated`].
    pub fn new(stream: Stream) -> Channel {
        Channel {
            stream,
            input: BytesMut::new(),
            discarding: 0,
            out: Outgoing::default(),
            sent: 0,
            sent_before: 0,
            message_bytes_max: SMALL_BYTES_MAX,
            metrics: None,
            proxy: None,
        }
    }

    /// Counts its bytes and errors from now on.
    pub fn count_in(&mut self, metrics: &Arc<Metrics>) {
        self.metrics = Some(metrics.clone());
    }

    /// Adds an ErrorResponse to what waits to be sent.
    pub fn error(&mut self, error: &SqlError) {
        self.metrics.iter().for_each(|metrics| metrics.count_error(error));
        self.out.error(error);
    }

    /// From now on, messages that carry data may have up to `message_bytes_max`.
    pub fn authenticated(&mut self, message_bytes_max: usize) {
        self.message_bytes_max = message_bytes_max;
    }

    /// The client has proved that it has the key of the first. Nothing else is checked yet.
    pub fn client_certificates(&self) -> &[tls::CertificateDer<'static>] {
        let Stream::Tls(stream, _) = &self.stream else { return &[] };
        stream.get_ref().1.peer_certificates().unwrap_or_default()
    }

    /// Without the client's certificate, which is not verified yet.
    pub fn tls_info(&self) -> Option<sql::TlsInfo> {
        let Stream::Tls(stream, _) = &self.stream else { return None };
        let (version, cipher, bits) = tls::description::negotiated(stream.get_ref().1)?;
        Some(sql::TlsInfo { version: version.to_owned(), cipher, bits, client: None })
    }

    /// What binds an authentication to this connection, if it has TLS with a certificate that allows it.
    pub fn end_point_hash(&self) -> Option<&[u8]> {
        match &self.stream {
            Stream::Tls(_, presented) => presented.end_point_hash.as_deref(),
            Stream::Plain(_) | Stream::Unix(_) | Stream::Memory(_) | Stream::Lent => None,
        }
    }

    /// Known only to the two ends of this TLS connection.
    pub(crate) fn keying_material(&self, label: &[u8]) -> Option<[u8; 32]> {
        let Stream::Tls(stream, _) = &self.stream else { return None };
        stream.get_ref().1.export_keying_material([0; 32], label, None).ok()
    }

    /// The stream, and what has arrived and was not taken.
    pub(crate) fn into_parts(self) -> (Stream, BytesMut) {
        (self.stream, self.input)
    }

    pub fn is_tcp_in_clear(&self) -> bool {
        matches!(self.stream, Stream::Plain(_))
    }

    /// The bare stream, to be wrapped in TLS. Bytes that arrived in clear after the request for TLS
    /// were not written by whoever asked (CVE-2021-23222).
    pub fn into_plain(self) -> Result<TcpStream, ReadFailure> {
        match self.stream {
            Stream::Plain(stream) if self.input.is_empty() => Ok(stream),
            Stream::Plain(_) => {
                Err(ReadFailure::Garbage("received unencrypted data after SSL request".into()))
            }
            Stream::Tls(..) | Stream::Unix(_) | Stream::Memory(_) | Stream::Lent => {
                Err(ReadFailure::Garbage("invalid SSL request within TLS".into()))
            }
        }
    }

    /// The next message. Cancel-safe: dropping the future loses nothing.
    pub async fn read_frame(&mut self) -> Result<Frame, ReadFailure> {
        loop {
            if let Some(frame) = self.take_frame()? {
                return Ok(frame);
            }
            self.fill().await?;
        }
    }

    /// The next start-up packet: a length and a body, no type. Cancel-safe.
    pub async fn read_startup(&mut self) -> Result<Bytes, ReadFailure> {
        loop {
            if let Some(length) = frontend::startup_bytes(&self.input)?
                && self.input.len() >= length
            {
                let mut body = self.input.split_to(length);
                body.advance(4);
                return Ok(body.freeze());
            }
            self.fill().await?;
        }
    }

    /// `data` and that of the CopyData messages that have arrived behind it. Many clients send one message for each row.
    pub fn join_copy_data(&mut self, data: Bytes) -> Bytes {
        if data.len() >= READ_BYTES || !self.input.starts_with(b"d") {
            return data;
        }
        let mut joined = BytesMut::with_capacity(2 * READ_BYTES);
        joined.extend_from_slice(&data);
        // A malformed message stays in the input, for the next read to report.
        while joined.len() < READ_BYTES
            && self.input.starts_with(b"d")
            && frontend::frame_bytes(&self.input, READ_BYTES_MAX).is_ok()
            && let Ok(Some(frame)) = self.take_frame()
        {
            joined.extend_from_slice(&frame.body);
        }
        joined.freeze()
    }

    /// Whether a whole Sync has arrived already and comes next. It depends on how the client's bytes were cut into packets,
    /// so it may choose a faster way, but never another answer.
    pub fn sync_is_next(&self) -> bool {
        self.input.starts_with(b"S\0\0\0\x04")
    }

    /// Sends everything that waits in `out`. Cancel-safe: the next call goes on within the message.
    pub async fn flush(&mut self) -> io::Result<()> {
        if self.has_reports_ahead() {
            self.flush_ahead().await?;
        }
        if self.out.bytes().is_empty() {
            return Ok(());
        }
        while let left @ [_, ..] = &self.out.bytes()[self.sent..] {
            match self.stream.write(left).await? {
                0 => return Err(io::ErrorKind::WriteZero.into()),
                count => self.sent += count,
            }
        }
        self.stream.flush().await?;
        self.metrics.iter().for_each(|metrics| metrics.bytes_sent.inc_by(self.sent as u64));
        self.out.clear(KEEP_BYTES);
        self.sent_before += std::mem::take(&mut self.sent);
        Ok(())
    }

    /// Whether so much waits that it should leave before more is added.
    #[inline]
    pub fn is_full(&self) -> bool {
        self.out.bytes().len() >= FLUSH_BYTES
    }

    pub fn unsent_bytes(&self) -> usize {
        self.out.bytes().len() - self.sent
    }

    /// Where in the connection's output the next message will begin.
    pub fn position(&self) -> usize {
        self.sent_before + self.out.bytes().len()
    }

    /// Takes back the rows from `position` on. False, and it takes back none, if anything from there on has left.
    pub fn withdraw_rows(&mut self, position: usize) -> bool {
        let is_unsent = position >= self.sent_before + self.sent;
        if is_unsent {
            self.out.remove_rows(position - self.sent_before);
        }
        is_unsent
    }

    /// Says goodbye to the stream; errors no longer matter to anyone.
    pub async fn close(mut self) {
        let _ = self.flush().await;
        let _ = self.stream.shutdown().await;
    }

    /// The next message, if all of it has arrived.
    pub fn take_frame(&mut self) -> Result<Option<Frame>, ReadFailure> {
        if !self.take_instructions()? {
            return Ok(None);
        }
        let Some(frame_bytes) = frontend::frame_bytes(&self.input, self.message_bytes_max)? else {
            return Ok(None);
        };
        let frame = match frame_bytes <= self.input.len() {
            true => Some(self.split_frame(frame_bytes)),
            false if frame_bytes > KEEP_BYTES => self.grow_for(frame_bytes),
            false => None,
        };
        if let (Some(proxy), Some(_)) = (&mut self.proxy, &frame) {
            proxy.position += frame_bytes as u64;
        }
        Ok(frame)
    }

    #[inline]
    fn split_frame(&mut self, frame_bytes: usize) -> Frame {
        let tag = self.input[0];
        let mut body = self.input.split_to(frame_bytes);
        body.advance(5);
        if frame_bytes > KEEP_BYTES {
            self.input = BytesMut::from(&self.input[..]);
        }
        Frame { tag, body: body.freeze(), refusal: None }
    }

    /// Makes room for more of a long message, or returns its refusal. The buffer grows fourfold up to exactly the message's size, so
    /// the last move copies a quarter of it.
    fn grow_for(&mut self, frame_bytes: usize) -> Option<Frame> {
        if self.input.len() < self.input.capacity() {
            return None;
        }
        let sizes = std::iter::successors(Some(frame_bytes), |size| Some(size / 4));
        let size = sizes.take_while(|size| *size > self.input.len()).last().unwrap_or(frame_bytes);
        match metering::bounded(size, || Ok(BytesMut::with_capacity(size))) {
            Ok(mut grown) => {
                grown.extend_from_slice(&self.input);
                self.input = grown;
                None
            }
            Err(refusal) => {
                let input = std::mem::take(&mut self.input);
                self.discarding = frame_bytes - input.len();
                Some(Frame { tag: input[0], body: Bytes::new(), refusal: Some(refusal) })
            }
        }
    }

    /// Reads more, into room that is in proportion to what has arrived of the message.
    async fn fill(&mut self) -> Result<(), ReadFailure> {
        if self.has_reports_ahead() {
            self.finish_flush().await?;
            self.flush_ahead().await?;
        }
        // `grow_for` sizes the buffer for a long message.
        let declared = frontend::frame_bytes(&self.input, self.message_bytes_max).ok().flatten();
        if declared.is_none_or(|bytes| bytes <= KEEP_BYTES)
            || self.input.len() == self.input.capacity()
        {
            let least = if self.input.capacity() == 0 { READ_BYTES } else { 0 };
            let wanted = self.input.len().max(self.discarding).max(least);
            self.input.reserve(wanted.clamp(READ_BYTES / 2, READ_BYTES_MAX));
        }
        let count = self.stream.read_buf(&mut self.input).await?;
        if count == 0 {
            return Err(ReadFailure::Gone(io::ErrorKind::UnexpectedEof.into()));
        }
        self.metrics.iter().for_each(|metrics| metrics.bytes_received.inc_by(count as u64));
        let discarded = self.discarding.min(self.input.len());
        self.input.advance(discarded);
        self.discarding -= discarded;
        Ok(())
    }
}

impl AsyncRead for Stream {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Stream::Plain(stream) => Pin::new(stream).poll_read(context, buffer),
            Stream::Tls(stream, _) => Pin::new(stream).poll_read(context, buffer),
            Stream::Unix(stream) => Pin::new(stream).poll_read(context, buffer),
            Stream::Memory(stream) => Pin::new(stream).poll_read(context, buffer),
            Stream::Lent => Poll::Ready(Err(io::ErrorKind::NotConnected.into())),
        }
    }
}

impl AsyncWrite for Stream {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            Stream::Plain(stream) => Pin::new(stream).poll_write(context, bytes),
            Stream::Tls(stream, _) => Pin::new(stream).poll_write(context, bytes),
            Stream::Unix(stream) => Pin::new(stream).poll_write(context, bytes),
            Stream::Memory(stream) => Pin::new(stream).poll_write(context, bytes),
            Stream::Lent => Poll::Ready(Err(io::ErrorKind::NotConnected.into())),
        }
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Stream::Plain(stream) => Pin::new(stream).poll_flush(context),
            Stream::Tls(stream, _) => Pin::new(stream).poll_flush(context),
            Stream::Unix(stream) => Pin::new(stream).poll_flush(context),
            Stream::Memory(stream) => Pin::new(stream).poll_flush(context),
            Stream::Lent => Poll::Ready(Err(io::ErrorKind::NotConnected.into())),
        }
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Stream::Plain(stream) => Pin::new(stream).poll_shutdown(context),
            Stream::Tls(stream, _) => Pin::new(stream).poll_shutdown(context),
            Stream::Unix(stream) => Pin::new(stream).poll_shutdown(context),
            Stream::Memory(stream) => Pin::new(stream).poll_shutdown(context),
            Stream::Lent => Poll::Ready(Err(io::ErrorKind::NotConnected.into())),
        }
    }
}
