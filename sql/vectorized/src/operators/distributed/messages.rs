//! What the nodes of a run send each other.
//!
//! ```text
//! coordinator ── Start ──▶ worker      answered at a failure, or after a second
//!             ── Poll ───▶             the same, again and again: a worker that is not polled ends its part
//! any node    ── Deliver ▶ any node    the next page of an exchange
//! coordinator ── End ────▶ worker
//! ```
//!
//! A message is the binary's format number and postcard. Plans differ between releases, so only nodes of one format work together.

use super::alignment::Owners;
use bytes::Bytes;
use core_domain::record::FORMAT;
use core_domain::{NodeId, SharedSnapshot, Span};
use datum::TypeContext;
use executor::profile::Actual;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use sql_error::{SqlError, sqlstate};
use std::collections::BTreeMap;

/// The classes of SQLSTATEs that are about a node, and not about the query or its rows.
const NODE_ERROR_CLASSES: [&str; 8] = ["08", "40", "53", "55", "57", "58", "72", "XX"];

pub(super) fn is_node_error(sqlstate: &str) -> bool {
    NODE_ERROR_CLASSES.iter().any(|class| sqlstate.starts_with(class))
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct RunId {
    pub coordinator: NodeId,
    pub number: u64,
}

#[derive(Serialize, Deserialize)]
pub enum Request {
    Start(Box<Start>),
    Poll(RunId),
    Deliver(Delivery),
    End(RunId),
}

pub type Answer = Result<(), SentError>;

#[derive(Clone, Serialize, Deserialize)]
pub struct Start {
    pub run: RunId,
    pub team: Team,
    pub plan: SentPlan,
    pub shares: Shares,
    pub database: u32,
    /// The login role, whose limits the workers obey. Zero if the query has none.
    pub role: u32,
    /// The coordinator's transaction. Workers do not hold the query back while others wait for that.
    pub txn: u64,
    pub snapshot: SharedSnapshot,
    pub types: TypeContext,
    pub statement_timestamp: i64,
    /// Names and values.
    pub settings: Vec<(String, String)>,
    pub is_profiled: bool,
}

/// What every participant knows of the others.
#[derive(Clone, Serialize, Deserialize)]
pub struct Team {
    /// Ascending. The coordinator may be one.
    pub workers: Vec<NodeId>,
    /// Of the aligned reads, by the numbers of their nodes.
    pub owners: BTreeMap<usize, Owners>,
}

/// What one worker reads: ascending spans for divided reads, by the numbers of their nodes.
pub type Shares = BTreeMap<usize, Vec<Span>>;

#[derive(Clone, Serialize, Deserialize)]
pub struct SentPlan {
    pub(super) bytes: Bytes,
    pub(super) schema: [u8; 32],
}

#[derive(Serialize, Deserialize)]
pub struct Delivery {
    pub run: RunId,
    pub(super) address: PageAddress,
    pub(super) end: Option<End>,
    /// In Arrow's IPC format. It comes last, so that the message's buffer does not grow again after it.
    pub(super) rows: Option<Bytes>,
}

#[derive(Clone, Copy, Serialize, Deserialize)]
pub(super) struct PageAddress {
    pub exchange: usize,
    pub sender: NodeId,
    /// Counts the pages from that sender to this receiver.
    pub page: u64,
}

/// No page follows.
#[derive(Clone, Serialize, Deserialize)]
pub(super) enum End {
    Complete,
    /// Of a Gather.
    Reported(Report),
    /// The receiver fails with this if it needs the rows.
    Failed(SentError),
}

/// What a worker has done.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Report {
    /// The nodes that have served its reads.
    pub replicas: Vec<NodeId>,
    /// For EXPLAIN ANALYZE, by the numbers of the plan's nodes.
    pub actuals: Vec<(usize, Actual)>,
}

#[derive(Clone, Serialize, Deserialize)]
pub struct SentError {
    sqlstate: String,
    message: String,
    detail: Option<String>,
    hint: Option<String>,
    /// Another node, if that is at fault.
    culprit: Option<NodeId>,
}

/// Why a run has ended.
#[derive(Clone)]
pub(super) struct Failure {
    pub error: SqlError,
    /// The run may succeed without this node.
    pub culprit: Option<NodeId>,
}

impl Failure {
    pub fn unreachable(node: NodeId, reason: &str) -> Self {
        let error =
            SqlError::new(sqlstate::IO_ERROR, format!("node {} does not answer: {reason}", node.0));
        Self { error, culprit: Some(node) }
    }

    /// `node` has answered with `sent`.
    pub fn reported_by(node: NodeId, sent: SentError) -> Self {
        let is_of_node = is_node_error(&sent.sqlstate);
        Self { culprit: sent.culprit.or(is_of_node.then_some(node)), error: sent.into() }
    }
}

impl From<SqlError> for Failure {
    fn from(error: SqlError) -> Self {
        Self { error, culprit: None }
    }
}

impl From<Failure> for SentError {
    fn from(Failure { error, culprit }: Failure) -> Self {
        Self { culprit, ..error.into() }
    }
}

impl From<SqlError> for SentError {
    fn from(error: SqlError) -> Self {
        let (sqlstate, message) = (error.sqlstate.clone(), error.message.clone());
        let (detail, hint) = (error.detail.clone(), error.hint.clone());
        Self { sqlstate, message, detail, hint, culprit: None }
    }
}

impl From<SentError> for SqlError {
    fn from(sent: SentError) -> Self {
        let mut error = Self::new(sent.sqlstate, sent.message);
        (error.detail, error.hint) = (sent.detail, sent.hint);
        error
    }
}

/// # Errors
/// It has a part that is not portable.
pub fn encode<T: Serialize>(message: &T) -> Result<Bytes, String> {
    postcard::to_vec(&(FORMAT, message)).map(Bytes::from).map_err(|error| error.to_string())
}

/// # Errors
/// It comes from another release.
pub fn decode<T: DeserializeOwned>(message: &[u8]) -> Result<T, String> {
    match postcard::take_from_bytes::<u32>(message) {
        Ok((FORMAT, rest)) => postcard::from_bytes(rest).map_err(|error| error.to_string()),
        _ => Err("the nodes run different releases".to_owned()),
    }
}
