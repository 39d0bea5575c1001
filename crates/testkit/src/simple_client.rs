//! A session over PostgreSQL's simple protocol that keeps what drivers throw away: command tags,
//! warnings, the order of both.
//!
//! ```text
//! Query "UPDATE t SET n = 1"   ──▶
//!                              ◀──  CommandComplete "UPDATE 3", ReadyForQuery       → ["UPDATE 3"]
//! ```
//!
//! What it does not do: TLS, passwords, COPY, parameters.

use crate::client::Server;
use crate::protocol::{Connection, Reply};
use std::io;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::runtime::Runtime;

pub struct SimpleClient<S = TcpStream> {
    connection: Connection<S>,
    /// As `pg_backend_pid()`; zero if the server did not say.
    pub pid: i32,
}

impl SimpleClient {
    /// # Errors
    /// Nobody listens, or the server refuses the user.
    pub async fn connect(server: &Server) -> io::Result<Self> {
        let stream = TcpStream::connect(("127.0.0.1", server.port)).await?;
        stream.set_nodelay(true)?;
        Self::log_in(stream, &server.user, &server.database).await
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> SimpleClient<S> {
    /// # Errors
    /// The stream breaks, or the server refuses the user.
    pub async fn log_in(stream: S, user: &str, database: &str) -> io::Result<Self> {
        let mut client = Self { connection: Connection::new(stream), pid: 0 };
        client.connection.start_up(&[("user", user), ("database", database)]);
        match client.answer().await?.into_iter().find(|line| line.starts_with("FATAL")) {
            Some(refusal) => Err(io::Error::other(refusal)),
            None => Ok(client),
        }
    }

    /// Sends one query and answers its lines: rows as `1|abc|NULL`, tags as `UPDATE 3`, errors and
    /// notices as `ERROR 40001: could not serialize ...`; last what has come by LISTEN since the last query,
    /// as `notification channel: payload`.
    ///
    /// # Errors
    /// The connection broke.
    pub async fn query(&mut self, sql: &str) -> io::Result<Vec<String>> {
        self.connection.query(sql);
        self.answer().await
    }

    /// Everything up to ReadyForQuery, or up to a fatal error.
    async fn answer(&mut self) -> io::Result<Vec<String>> {
        let mut lines = Vec::new();
        let mut notices_end = 0;
        let mut notifications = Vec::new();
        loop {
            let reply = match self.connection.reply().await {
                Ok(reply) => reply,
                Err(_) if lines.iter().any(|line: &String| line.starts_with("FATAL")) => {
                    return Ok(lines);
                }
                Err(error) => return Err(error),
            };
            match reply {
                Reply::Row(values) => lines.push(row(&values)),
                Reply::Tag(tag) => {
                    lines.push(tag);
                    notices_end = lines.len();
                }
                Reply::Error(report) => lines.push(report.to_string()),
                // Before the rows of its statement, whenever it came.
                Reply::Notice(report) => {
                    lines.insert(notices_end, report.to_string());
                    notices_end += 1;
                }
                Reply::ProcessId(pid) => self.pid = pid,
                Reply::Notification { channel, payload } => {
                    notifications.push(format!("notification {channel}: {payload}"));
                }
                Reply::Ready(_) => {
                    lines.append(&mut notifications);
                    return Ok(lines);
                }
                Reply::Parameter { .. } | Reply::Other(_) => {}
            }
        }
    }
}

/// The same for threads: beside a node of a [`Network`](crate::Network), sockets have to be made there.
pub struct BlockingClient {
    client: SimpleClient,
    runtime: Runtime,
    timeout: Duration,
}

impl BlockingClient {
    /// `timeout` is that of each answer.
    ///
    /// # Errors
    /// As [`SimpleClient::connect`]; `TimedOut`.
    pub fn connect(server: &Server, timeout: Duration) -> io::Result<Self> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let connect = async { tokio::time::timeout(timeout, SimpleClient::connect(server)).await };
        let client = runtime.block_on(connect)??;
        Ok(Self { client, runtime, timeout })
    }

    /// # Errors
    /// As [`SimpleClient::query`]; `TimedOut`, after which nothing more can be asked.
    pub fn query(&mut self, sql: &str) -> io::Result<Vec<String>> {
        let answer = async { tokio::time::timeout(self.timeout, self.client.query(sql)).await };
        self.runtime.block_on(answer)?
    }
}

/// An empty text is `(empty)`, so that no line is.
fn row(values: &[Option<String>]) -> String {
    let shown = values.iter().map(|value| match value.as_deref() {
        None => "NULL",
        Some("") => "(empty)",
        Some(text) => text,
    });
    shown.collect::<Vec<_>>().join("|")
}
