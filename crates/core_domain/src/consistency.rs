//! What a session asks for, and the receipt for what it got.

use crate::id::NodeId;
use crate::round_trips::RoundTrips;
use crate::time::Timestamp;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::str::FromStr;
use std::time::Duration;

/// The guarantee a session asks for: `SET consistency`. Ordered by strength.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub enum ConsistencyLevel {
    Eventual,
    Causal,
    #[default]
    Strong,
}

impl ConsistencyLevel {
    pub const NAMES: [&'static str; 3] = ["strong", "causal", "eventual"];

    pub fn as_str(self) -> &'static str {
        match self {
            ConsistencyLevel::Strong => "strong",
            ConsistencyLevel::Causal => "causal",
            ConsistencyLevel::Eventual => "eventual",
        }
    }
}

impl fmt::Display for ConsistencyLevel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl FromStr for ConsistencyLevel {
    type Err = ();

    fn from_str(s: &str) -> Result<Self, ()> {
        match s.to_ascii_lowercase().as_str() {
            "strong" => Ok(ConsistencyLevel::Strong),
            "causal" => Ok(ConsistencyLevel::Causal),
            "eventual" => Ok(ConsistencyLevel::Eventual),
            _ => Err(()),
        }
    }
}

/// A transaction's isolation, as PostgreSQL names it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum IsolationLevel {
    /// A fresh snapshot for each statement.
    #[default]
    ReadCommitted,
    /// One snapshot for the whole transaction; a write to a row changed since is 40001.
    RepeatableRead,
    /// REPEATABLE READ plus validation of everything read.
    Serializable,
    /// Served as READ COMMITTED, as in PostgreSQL.
    ReadUncommitted,
}

impl IsolationLevel {
    pub fn as_str(self) -> &'static str {
        match self {
            IsolationLevel::ReadCommitted => "read committed",
            IsolationLevel::RepeatableRead => "repeatable read",
            IsolationLevel::Serializable => "serializable",
            IsolationLevel::ReadUncommitted => "read uncommitted",
        }
    }

    /// Whether all statements of a transaction read its first one's snapshot.
    pub fn keeps_snapshot(self) -> bool {
        match self {
            IsolationLevel::ReadCommitted | IsolationLevel::ReadUncommitted => false,
            IsolationLevel::RepeatableRead | IsolationLevel::Serializable => true,
        }
    }
}

/// What a reading statement asks for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReadWish {
    pub level: ConsistencyLevel,
    /// Causal: everything that was committed up to it must be seen.
    pub after: Timestamp,
    /// At every level: the schema that the statement follows exists since then.
    pub floor: Timestamp,
    /// At causal and eventual: up to here that schema is known to be the right one.
    pub ceiling: Option<Timestamp>,
    /// What was acknowledged longer ago than this must be seen.
    pub staleness_max: Option<Duration>,
    /// How long a replica may take to get so far.
    pub wait_max: Duration,
    /// Strong: the statement is likely to need several requests, so it pays to have the local replicas confirmed.
    pub reads_widely: bool,
}

/// The receipt for one statement: `SHOW last_guarantee`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Guarantee {
    pub asked: ConsistencyLevel,
    pub served: ConsistencyLevel,
    /// The snapshot read; zero if the statement read nothing.
    pub read_timestamp: Timestamp,
    /// How long ago, at most, something was acknowledged that the snapshot lacks. `Duration::MAX`:
    /// not known, on a node that has been cut off since its start.
    pub staleness: Duration,
    /// Nodes whose replicas answered.
    pub replicas: Vec<NodeId>,
    /// Time spent waiting for locks, leaders or the token.
    pub waited: Duration,
    /// Requests that went to a node that did not lead the range any more.
    pub redirects: u32,
    /// A majority has confirmed the snapshot and what leaders answered: `strong_reads`.
    pub by_quorum: bool,
    /// The session fills it in when the statement has ended.
    pub round_trips: RoundTrips,
}

impl Guarantee {
    /// Extends the receipt to a statement that has run as a part of this one.
    pub fn cover(&mut self, nested: &Self) {
        self.served = self.served.min(nested.served);
        self.staleness = self.staleness.max(nested.staleness);
        self.waited += nested.waited;
        self.redirects += nested.redirects;
        self.by_quorum &= nested.by_quorum;
        for replica in &nested.replicas {
            if !self.replicas.contains(replica) {
                self.replicas.push(*replica);
            }
        }
    }
}

impl fmt::Display for Guarantee {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let replicas: Vec<String> = self.replicas.iter().map(NodeId::to_string).collect();
        let staleness_ms = match self.staleness == Duration::MAX {
            true => "unknown".to_owned(),
            false => self.staleness.as_millis().to_string(),
        };
        write!(
            f,
            "asked={} served={} read_timestamp={} staleness_ms={staleness_ms} replicas={} waited_ms={} redirects={}",
            self.asked,
            self.served,
            self.read_timestamp.0,
            replicas.join(","),
            self.waited.as_millis(),
            self.redirects
        )?;
        let RoundTrips { all, to_oracle } = self.round_trips;
        write!(f, " round_trips={all} oracle_trips={to_oracle}")?;
        if self.by_quorum { f.write_str(" strong_reads=quorum") } else { Ok(()) }
    }
}
