//! What a standby asks its primary. It logs in at the SQL port as a superuser, and sends each request as
//! `SELECT shanghai.standby_exchange('<request>')`. Requests and replies are [`record`]s in hexadecimal.
//!
//! The primary keeps no state for a connection, so any of its nodes can answer the next request.

use super::refusal;
use super::state::{Identity, Moment, Origin};
use bytes::Bytes;
use core_domain::history::Export;
use core_domain::{Span, Timestamp, record};
use pgstream::{Client, ConnInfo, Mode};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use session::Server;
use sql_error::{SqlError, SqlResult, sqlstate};
use std::collections::VecDeque;
use std::time::Duration;

/// After so long without a reply, the standby connects again.
const REPLY_TIMEOUT: Duration = Duration::from_secs(30);
/// Unless the connection string has its own. With these, TCP gives up on a host that has lost its power after three seconds,
/// however long a live one takes to reply.
const CONNECTION_DEFAULTS: [(&str, &str); 5] = [
    ("application_name", "standby"),
    ("user", "shanghai"),
    ("keepalives_idle", "1"),
    ("keepalives_interval", "1"),
    ("tcp_user_timeout", "3000"),
];
const HURRIED_CONNECT_SECONDS: &str = "1";
/// In one request.
pub(super) const EXPORTS_MAX: usize = 64;

#[derive(Serialize, Deserialize)]
pub(super) struct Envelope {
    /// The standby's cluster id and cluster version.
    pub standby: String,
    pub version: u32,
    /// The cluster that must answer. `None` only with [`Request::Hello`].
    pub primary: Option<Identity>,
    pub request: Request,
}

#[derive(Serialize, Deserialize)]
pub(super) enum Request {
    /// Answered by a [`Greeting`].
    Hello,
    /// Places the standby's hold. Answered by its [`Moment`].
    Start,
    /// The standby has committed everything up to `after`. Answered by an [`Interval`].
    Next { after: Timestamp, delay: Duration },
    /// Answered by a [`Page`].
    Page(Vec<Export>),
    /// Stops the primary's writes for good. Answered by a timestamp above its last commit.
    Fence,
}

#[derive(Serialize, Deserialize)]
pub(super) struct Greeting {
    pub identity: Identity,
    pub now: Timestamp,
    /// `None` unless it is writable, and was a standby before.
    pub origin: Option<Origin>,
    pub are_privileges_enforced: bool,
    /// How long its garbage collection waits for a standby.
    pub hold_max: Duration,
}

#[derive(Serialize, Deserialize)]
pub(super) struct Interval {
    /// Not above the start if there is nothing to apply yet.
    pub end: Moment,
    /// False if the standby is so far behind that more is due at once.
    pub is_last: bool,
    /// What had been dropped at the start, and need not be copied.
    pub dropped: Vec<Span>,
}

#[derive(Serialize, Deserialize)]
pub(super) struct Page {
    /// As in an [`ExportPage`](core_domain::history::ExportPage). Older versions of rows may be left out.
    pub versions: Bytes,
    pub rest: Vec<Export>,
}

/// A standby's connection to its primary. It is of no use after an error.
pub(super) struct Link {
    client: Client,
    standby: String,
    version: u32,
    pub primary: Option<Identity>,
}

impl Link {
    /// If it `is_hurried`, it soon passes over a host that does not answer.
    ///
    /// # Errors
    /// 42601 or 55000 for the connection string; class 08; the primary's.
    pub async fn connect(
        server: &Server,
        connection: &str,
        primary: Option<Identity>,
        is_hurried: bool,
    ) -> SqlResult<Self> {
        let mut info: ConnInfo = connection.parse()?;
        if info.get("host").or(info.get("hostaddr")).is_none() {
            return Err(refusal("the connection string must name the primary's hosts"));
        }
        for (name, value) in CONNECTION_DEFAULTS {
            info = info.or(name, value);
        }
        if is_hurried {
            info = info.or("connect_timeout", HURRIED_CONNECT_SECONDS);
        }
        let client = Client::connect(&info, Mode::Sql, server.config.dialer.as_ref()).await?;
        let version = server.config.cluster_view.cluster_version().active();
        Ok(Self { client, standby: Identity::of(server).cluster, version, primary })
    }

    pub async fn call<T: DeserializeOwned>(&mut self, request: Request) -> SqlResult<T> {
        let (standby, primary) = (self.standby.clone(), self.primary.clone());
        let envelope = Envelope { standby, version: self.version, primary, request };
        let sql = format!("SELECT shanghai.standby_exchange('{}')", encode(&envelope));
        match tokio::time::timeout(REPLY_TIMEOUT, self.client.row(&sql)).await {
            Ok(row) => decode(row?.text(0)),
            Err(_) => {
                Err(SqlError::new(sqlstate::CONNECTION_FAILURE, "the primary does not answer"))
            }
        }
    }
}

/// The exports of some spans, which are fetched one page at a time.
pub(super) struct Pages(VecDeque<Export>);

impl Pages {
    pub fn new(spans: Vec<Span>, after: Option<Timestamp>, upto: Timestamp) -> Self {
        let spans = spans.into_iter().filter(|span| !span.is_empty());
        Self(spans.map(|span| Export::new(span, after, upto)).collect())
    }

    /// A page may be empty although more follows.
    pub async fn fetch(&mut self, link: &mut Link) -> SqlResult<Option<Bytes>> {
        if self.0.is_empty() {
            return Ok(None);
        }
        let count = self.0.len().min(EXPORTS_MAX);
        let exports: Vec<Export> = self.0.drain(..count).collect();
        let page: Page = link.call(Request::Page(exports)).await?;
        for export in page.rest.into_iter().rev() {
            self.0.push_front(export);
        }
        Ok(Some(page.versions))
    }
}

pub(super) fn encode(message: &impl Serialize) -> String {
    let mut text = String::new();
    datum::hex::push_hex(&record::encode(message), &mut text);
    text
}

/// # Errors
/// 22023 or 08P01 if `text` is no `T`.
pub(super) fn decode<T: DeserializeOwned>(text: &str) -> SqlResult<T> {
    record::decode("a message between a standby and its primary", &datum::text::parse_hex(text)?)
        .map_err(|error| SqlError::new(sqlstate::PROTOCOL_VIOLATION, error.to_string()))
}
