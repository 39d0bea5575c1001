//! The record of what this cluster is to other clusters. Every change of role or position locks it first.
//!
//! ```text
//!            ┌────────────────────── promote ───────────────────────┐
//!            ▼                                                      │
//!         Primary ── follow, if empty ──▶ Copying ──────────────▶ Applied
//!          │   ▲                                                   ▲   ▲
//!          ▼   │ unfinished work                                   │   │
//!         Fencing ──▶ Fenced ── follow ────────────────────────────┘   │
//!                        └───── follow, discarding ──▶ Rewinding ──────┘
//! ```

use super::batch::{Records, write_catalog};
use catalog::persistence;
use core_domain::standby::{read_only_key, state_key};
use core_domain::{Key, KvTransaction, Timestamp, WaitPolicy, record};
use serde::{Deserialize, Serialize};
use session::Server;
use session::server::peers::Question;
use sql_base::records;
use sql_error::SqlResult;
use std::time::Duration;
use syntax::schema::Secret;

#[derive(Clone, Serialize, Deserialize)]
pub(super) enum State {
    /// With its origin, if it was a standby before.
    Primary(Option<Origin>),
    /// Read-only, but no standby has been told, so the fence can still be lifted. `attempt` tells the callers apart.
    Fencing {
        attempt: u64,
        origin: Option<Origin>,
    },
    /// No data has changed since `at`, and `successor` may be a primary by now.
    Fenced {
        successor: String,
        at: Timestamp,
    },
    Standby(Following),
}

#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Following {
    pub connection: Secret,
    pub delay: Duration,
    pub primary: Identity,
    /// This cluster's own recovery number.
    pub recovery: u64,
    /// The job that follows. Each call of `standby_follow` starts a new one.
    pub job: u64,
    pub position: Position,
    /// The SQLSTATE and the message of the last attempt, if that has failed.
    pub failure: Option<(String, String)>,
}

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Position {
    /// The rows at `at` are here up to the key `from`, and the catalog is not.
    Copying { at: Moment, from: Key },
    /// This cluster's data at its own timestamp `to` is the primary's at `then`.
    Rewinding { to: Timestamp, then: Moment },
    /// The data here is exactly the primary's at this moment.
    Applied(Moment),
}

/// On the primary's timeline.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Moment {
    pub at: Timestamp,
    /// Microseconds since 1970.
    pub time: i64,
}

/// A recovery may lose commits, so it ends the history that a standby follows.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Identity {
    pub cluster: String,
    pub recovery: u64,
}

/// Where two histories meet: the data of `primary` at `taken` is the promoted cluster's at its timestamp `own`.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Origin {
    pub primary: Identity,
    pub taken: Moment,
    pub own: Timestamp,
}

impl Identity {
    pub fn of(server: &Server) -> Self {
        let recovery = server.config.cluster_view.recovery();
        Self { cluster: server.config.cluster.to_string(), recovery }
    }
}

impl State {
    pub async fn read(server: &Server) -> SqlResult<Self> {
        let txn = records::begin_reading(&*server.kv).await?;
        Ok(records::read_record(&*txn, &state_key()).await?.unwrap_or(Self::Primary(None)))
    }

    pub async fn lock(txn: &dyn KvTransaction) -> SqlResult<Self> {
        Ok(records::claim_record(txn, &state_key()).await?.unwrap_or(Self::Primary(None)))
    }

    /// For a change that leaves the cluster read-only. It must be the last write: the gate lets a transaction pass only
    /// while this record is in its buffer.
    pub async fn commit(&self, txn: &dyn KvTransaction) -> SqlResult<Timestamp> {
        records::put_record(txn, state_key(), self)?;
        Ok(txn.commit().await?.timestamp)
    }

    /// Also opens or closes the gate, and tells the nodes. Returns how many provisional transactions wait on those that
    /// answer, and the nodes that do not. `changed` is written to the catalog too.
    pub async fn commit_role(
        &self,
        server: &Server,
        txn: &dyn KvTransaction,
        mut changed: Records,
    ) -> SqlResult<(usize, Vec<u64>)> {
        let is_read_only = !matches!(self, Self::Primary(_));
        records::lock_value(txn, &read_only_key()).await?;
        records::put_record(txn, read_only_key(), &is_read_only)?;
        let known = server.lock_catalog(txn, WaitPolicy::Wait(None)).await?;
        changed.insert(persistence::read_only_key(), Some(record::encode(&is_read_only).into()));
        let new = write_catalog(txn, &known, changed).await?;
        let since = self.commit(txn).await?;
        server.catalog.install(new, since);
        let here = server.report_for_role(is_read_only, since);
        let question = Question::ReadOnly { is_read_only, since };
        let (mut pending, unheard) = server.ask_all::<usize>(&question).await;
        let mut unheard = unheard.nodes();
        match here {
            Ok(count) => pending.push(count),
            Err(error) => {
                tracing::warn!(target: "sql::standby", %error, "failed to save the cluster's role");
                unheard.push(server.config.node.0);
            }
        }
        Ok((pending.iter().sum(), unheard))
    }

    /// The primary's time up to which this cluster has its data. A promotion keeps it.
    pub fn replay_time(&self) -> Option<i64> {
        match self {
            Self::Standby(Following { position: Position::Applied(moment), .. }) => {
                Some(moment.time)
            }
            Self::Primary(origin) => origin.as_ref().map(|origin| origin.taken.time),
            Self::Standby(_) | Self::Fencing { .. } | Self::Fenced { .. } => None,
        }
    }
}
