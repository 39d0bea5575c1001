//! The client's side of PostgreSQL's protocol, message by message, on any stream. All values are text.
//!
//! Requests gather in a buffer, and leave with the next call of [`Connection::reply`].

use std::fmt;
use std::io;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader};

/// Version 3.0.
const PROTOCOL: i32 = 3 << 16;

pub struct Connection<S> {
    stream: BufReader<S>,
    unsent: Vec<u8>,
}

#[derive(Clone, Debug, Hash)]
pub enum Reply {
    Row(Vec<Option<String>>),
    Tag(String),
    Error(Report),
    Notice(Report),
    Notification {
        channel: String,
        payload: String,
    },
    Parameter {
        name: String,
        value: String,
    },
    ProcessId(i32),
    /// With the transaction's status: `I`, `T` or `E`.
    Ready(u8),
    /// Its type.
    Other(u8),
}

#[derive(Clone, Debug, Hash)]
pub struct Report {
    pub severity: String,
    pub sqlstate: String,
    pub message: String,
    pub detail: String,
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}: {}", self.severity, self.sqlstate, self.message)
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> Connection<S> {
    pub fn new(stream: S) -> Self {
        Self { stream: BufReader::new(stream), unsent: Vec::new() }
    }

    pub fn start_up(&mut self, parameters: &[(&str, &str)]) {
        let texts = parameters.iter().flat_map(|(name, value)| [*name, *value]).chain([""]);
        self.push(b"", &[&PROTOCOL.to_be_bytes(), &terminated(texts)]);
    }

    pub fn query(&mut self, sql: &str) {
        self.push(b"Q", &[&terminated([sql])]);
    }

    /// All rows of a COPY FROM STDIN. The server ignores them if the statement has failed.
    pub fn copy_data(&mut self, rows: &str) {
        self.push(b"d", &[rows.as_bytes()]);
        self.push(b"c", &[]);
    }

    pub fn parse(&mut self, name: &str, sql: &str) {
        self.push(b"P", &[&terminated([name, sql]), &[0; 2]]);
    }

    /// Bind, Execute and Sync.
    pub fn execute(&mut self, name: &str, parameters: &[String]) {
        let mut values = (parameters.len() as i16).to_be_bytes().to_vec();
        for value in parameters {
            values.extend((value.len() as i32).to_be_bytes());
            values.extend(value.as_bytes());
        }
        self.push(b"B", &[&terminated(["", name]), &[0; 2], &values, &[0; 2]]);
        self.push(b"E", &[&[0; 5]]);
        self.push(b"S", &[]);
    }

    fn push(&mut self, kind: &[u8], body: &[&[u8]]) {
        let body = body.concat();
        self.unsent.extend(kind);
        self.unsent.extend((body.len() as i32 + 4).to_be_bytes());
        self.unsent.extend(body);
    }

    /// # Errors
    /// The connection has broken.
    pub async fn reply(&mut self) -> io::Result<Reply> {
        if !self.unsent.is_empty() {
            self.stream.write_all(&std::mem::take(&mut self.unsent)).await?;
        }
        let kind = self.stream.read_u8().await?;
        let length = self.stream.read_i32().await?;
        let mut body = vec![0; usize::try_from(length - 4).map_err(io::Error::other)?];
        self.stream.read_exact(&mut body).await?;
        Ok(decode(kind, &body))
    }
}

fn terminated<'a>(texts: impl IntoIterator<Item = &'a str>) -> Vec<u8> {
    texts.into_iter().flat_map(|text| text.bytes().chain([0])).collect()
}

fn decode(kind: u8, body: &[u8]) -> Reply {
    let pair = |bytes: &[u8]| {
        let mut texts = bytes.split(|byte| *byte == 0).map(text);
        (texts.next().unwrap_or_default(), texts.next().unwrap_or_default())
    };
    match kind {
        b'D' => Reply::Row(row(body)),
        b'C' => Reply::Tag(pair(body).0),
        b'E' => Reply::Error(report(body)),
        b'N' => Reply::Notice(report(body)),
        b'A' => {
            let (channel, payload) = pair(&body[4..]);
            Reply::Notification { channel, payload }
        }
        b'S' => {
            let (name, value) = pair(body);
            Reply::Parameter { name, value }
        }
        b'K' => Reply::ProcessId(body.first_chunk().map_or(0, |pid| i32::from_be_bytes(*pid))),
        b'Z' => Reply::Ready(body[0]),
        other => Reply::Other(other),
    }
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

fn row(body: &[u8]) -> Vec<Option<String>> {
    let (mut values, mut rest) = (Vec::new(), &body[2..]);
    while let Some((length, after)) = rest.split_first_chunk() {
        let length = usize::try_from(i32::from_be_bytes(*length)).ok();
        let (value, after) = after.split_at(length.unwrap_or(0));
        values.push(length.map(|_| text(value)));
        rest = after;
    }
    values
}

fn report(body: &[u8]) -> Report {
    let field = |wanted: u8| {
        let mut fields = body.split(|byte| *byte == 0).filter_map(<[u8]>::split_first);
        fields.find(|(kind, _)| **kind == wanted).map(|(_, value)| text(value)).unwrap_or_default()
    };
    Report {
        severity: field(b'S'),
        sqlstate: field(b'C'),
        message: field(b'M'),
        detail: field(b'D'),
    }
}
