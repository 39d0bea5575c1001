//! A connection to PostgreSQL or Shanghai: simple queries, COPY TO STDOUT and replication streams.
//!
//! tokio-postgres has no replication mode, so this is built on its protocol crate.

use crate::reader::Reader;
use crate::{Canceller, ConnInfo, Error, Feedback, Frame, Result, connect};
use bytes::{Buf, Bytes, BytesMut};
use futures::future::BoxFuture;
use postgres_protocol::message::frontend;
use std::sync::Arc;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

/// PostgreSQL's own limit.
const MESSAGE_BYTES_MAX: usize = 1 << 30;
/// For a longer message, the process must have the memory.
const UNCHECKED_BYTES_MAX: usize = 16 << 20;
const RESULT_BYTES_MAX: usize = 256 << 20;
const READ_BYTES: usize = 64 << 10;

pub trait Socket: AsyncRead + AsyncWrite + Send + Sync + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Sync + Unpin> Socket for T {}

/// Connects to a host and port in place of the operating system.
pub type Dialer =
    Arc<dyn Fn(&str, u16) -> BoxFuture<'static, std::io::Result<Box<dyn Socket>>> + Send + Sync>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    Sql,
    /// SQL and replication commands.
    Replication,
    /// SQL with the settings of the role and the database, as an application gets them.
    Application,
}

/// A row of a result.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TextRow(pub Vec<Option<String>>);

impl TextRow {
    pub fn get(&self, column: usize) -> Option<&str> {
        self.0.get(column)?.as_deref()
    }

    /// Empty for NULL.
    pub fn text(&self, column: usize) -> &str {
        self.get(column).unwrap_or_default()
    }

    /// # Errors
    /// 08P01 if the value is no `T`.
    pub fn parse<T: std::str::FromStr>(&self, column: usize) -> Result<T> {
        self.text(column).parse().map_err(|_| Error::protocol("a result has an unexpected value"))
    }
}

pub struct Client {
    socket: Box<dyn Socket>,
    input: BytesMut,
    /// The last warning of the server. The caller may take it.
    pub warning: Option<String>,
    /// It does not go through a [`Dialer`].
    pub canceller: Canceller,
}

impl Client {
    /// Tries the servers of `info` in turn. Values come in UTF-8 and, except in [`Mode::Application`], in styles that lose nothing.
    ///
    /// # Errors
    /// That of the last server.
    pub async fn connect(info: &ConnInfo, mode: Mode, dialer: Option<&Dialer>) -> Result<Self> {
        connect::connect(info, mode, dialer).await
    }

    pub(crate) fn new(socket: Box<dyn Socket>) -> Self {
        Self { socket, input: BytesMut::new(), warning: None, canceller: Canceller::default() }
    }

    /// The rows of all statements in `sql`.
    ///
    /// # Errors
    /// The server's, after which the connection can be used again; or class 08.
    pub async fn query(&mut self, sql: &str) -> Result<Vec<TextRow>> {
        self.send(|out| frontend::query(sql, out)).await?;
        self.until_ready().await
    }

    /// The first row, or an empty one.
    ///
    /// # Errors
    /// As [`query`](Self::query).
    pub async fn row(&mut self, sql: &str) -> Result<TextRow> {
        Ok(self.query(sql).await?.into_iter().next().unwrap_or_default())
    }

    /// Begins COPY TO STDOUT or START_REPLICATION.
    ///
    /// # Errors
    /// As [`query`](Self::query).
    pub async fn start_copy(&mut self, command: &str) -> Result<()> {
        self.send(|out| frontend::query(command, out)).await?;
        match self.receive().await? {
            (b'H' | b'W', _) => Ok(()),
            (b'E', body) => {
                // After a fatal error the connection just ends.
                let _ = self.until_ready().await;
                Err(server_error(body))
            }
            (tag, _) => Err(unexpected(tag)),
        }
    }

    /// The next row of a COPY; `None` at its end.
    ///
    /// # Errors
    /// The connection is of no more use.
    pub async fn copy_data(&mut self) -> Result<Option<Bytes>> {
        match self.receive().await? {
            (b'd', data) => Ok(Some(data)),
            (b'c', _) => self.until_ready().await.map(|_| None),
            (b'E', body) => Err(server_error(body)),
            (tag, _) => Err(unexpected(tag)),
        }
    }

    /// The next frame of a stream. Cancel-safe.
    ///
    /// # Errors
    /// The connection is of no more use.
    pub async fn frame(&mut self) -> Result<Frame> {
        match self.receive().await? {
            (b'd', data) => Frame::decode(data),
            (b'E', body) => Err(server_error(body)),
            _ => Err(Error::new("08006", "the publisher has ended the stream")),
        }
    }

    /// # Errors
    /// 08006.
    pub async fn send_feedback(&mut self, feedback: Feedback) -> Result<()> {
        self.send(|out| frontend::CopyData::new(&feedback.encode()[..]).map(|data| data.write(out)))
            .await
    }

    pub(crate) async fn send(
        &mut self,
        write: impl FnOnce(&mut BytesMut) -> std::io::Result<()>,
    ) -> Result<()> {
        let mut out = BytesMut::new();
        write(&mut out)?;
        self.socket.write_all(&out).await?;
        Ok(self.socket.flush().await?)
    }

    pub(crate) async fn send_while_reading(&mut self, out: &[u8]) -> Result<()> {
        let (mut reader, mut writer) = tokio::io::split(&mut self.socket);
        let write = async {
            writer.write_all(out).await?;
            writer.flush().await
        };
        let mut write = std::pin::pin!(write);
        loop {
            tokio::select! {
                biased;
                read = read_into(&mut self.input, &mut reader) => read?,
                written = &mut write => return Ok(written?),
            }
        }
    }

    pub(crate) async fn until_ready(&mut self) -> Result<Vec<TextRow>> {
        let (mut rows, mut bytes, mut failure) = (Vec::new(), 0, None);
        loop {
            match self.receive().await {
                Err(error) => return Err(failure.unwrap_or(error)),
                Ok((b'Z', _)) => return failure.map_or(Ok(rows), Err),
                Ok((b'E', body)) => failure = Some(server_error(body)),
                Ok((b'D', body)) => {
                    bytes += body.len();
                    let row = data_row(body)?;
                    bytes += (row.0.len() + 1) * size_of::<String>();
                    rows.push(row);
                }
                Ok((b'K', key)) => self.canceller.key = Bytes::copy_from_slice(&key),
                Ok((b'T' | b'C' | b'I', _)) => {}
                Ok((tag, _)) => return Err(unexpected(tag)),
            }
            if bytes > RESULT_BYTES_MAX {
                return Err(Error::new(
                    "54000",
                    "the server has sent a result of more than 256 MB",
                ));
            }
        }
    }

    /// The next message that is an answer. Cancel-safe.
    pub(crate) async fn receive(&mut self) -> Result<(u8, Bytes)> {
        loop {
            match self.take_message()? {
                Some((b'N', body)) if field(&body, b'V').as_deref() == Some("WARNING") => {
                    self.warning = field(&body, b'M')
                }
                Some((b'N' | b'S' | b'A', _)) => {}
                Some(message) => return Ok(message),
                None => self.read_more().await?,
            }
        }
    }

    pub(crate) async fn read_more(&mut self) -> Result<()> {
        read_into(&mut self.input, &mut self.socket).await
    }

    pub(crate) fn take_message(&mut self) -> Result<Option<(u8, Bytes)>> {
        let Some(mut header) = self.input.get(..5) else { return Ok(None) };
        let (tag, length) = (header.get_u8(), header.get_u32() as usize);
        if !(4..=MESSAGE_BYTES_MAX).contains(&length) {
            let message =
                format!("the server has sent a message of {length} bytes, and the limit is 1 GiB");
            return Err(Error::new("54000", message));
        }
        if length > UNCHECKED_BYTES_MAX.max(self.input.capacity()) {
            let missing = length + READ_BYTES - self.input.len();
            // Its values are copied when they are read.
            metering::bounded(2 * length, || Ok(())).map_err(
                |refusal: metering::OutOfMemory| {
                    Error::new("53200", format!("out of memory. {refusal}"))
                },
            )?;
            self.input.reserve(missing);
        }
        if self.input.len() <= length {
            return Ok(None);
        }
        let body = self.input.split_to(length + 1).freeze().slice(5..);
        if length > UNCHECKED_BYTES_MAX {
            self.input = BytesMut::from(&self.input[..]);
        }
        Ok(Some((tag, body)))
    }
}

async fn read_into(input: &mut BytesMut, socket: &mut (impl AsyncRead + Unpin)) -> Result<()> {
    if input.capacity() - input.len() < READ_BYTES / 8 {
        input.reserve(READ_BYTES);
    }
    match socket.read_buf(input).await? {
        0 => Err(Error::new("08006", "the server has closed the connection")),
        _ => Ok(()),
    }
}

pub(crate) fn data_row(body: Bytes) -> Result<TextRow> {
    let mut input = Reader(body);
    let values = (0..input.u16()?).map(|_| match input.u32()? {
        u32::MAX => Ok(None),
        length => Ok(Some(String::from_utf8_lossy(&input.take(length as usize)?).into_owned())),
    });
    values.collect::<Result<_>>().map(TextRow)
}

/// Of an ErrorResponse or a NoticeResponse.
fn field(body: &[u8], kind: u8) -> Option<String> {
    let value = body.split(|byte| *byte == 0).find_map(|field| field.strip_prefix(&[kind]))?;
    Some(String::from_utf8_lossy(value).chars().take(2000).collect())
}

pub(crate) fn server_error(body: Bytes) -> Error {
    let sqlstate = field(&body, b'C').filter(|code| code.len() == 5 && code.is_ascii());
    Error::new(sqlstate.as_deref().unwrap_or("08P01"), field(&body, b'M').unwrap_or_default())
}

pub(crate) fn unexpected(tag: u8) -> Error {
    Error::protocol(format_args!("unexpected message {tag:#04x}"))
}
