//! The records of replication slots and subscriptions. They change every second, and a restored cluster must not resume them. So
//! they are system rows outside the catalog: `sql::feeds` and `sql::subscriptions` store them, and system relations show them.
//!
//! Times are microseconds since 1970.

use crate::Oid;
use core_domain::{TableId, Timestamp};
use datum::Lsn;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;
use syntax::schema::Secret;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Slot {
    pub name: String,
    pub database: Oid,
    /// The change log that it reads.
    pub log: TableId,
    /// A slot is temporary until its creation is complete.
    pub is_temporary: bool,
    /// The cluster's recovery number when it was created. A recovery may lose changes.
    pub recovery: u64,
    /// The consumer has every transaction that commits below it. `None` until its creation is complete.
    pub confirmed: Option<Lsn>,
    /// No transaction that follows an older version of the catalog commits after the slot's start.
    pub settled_version: u64,
    pub holder: Option<SlotHolder>,
    /// The last heartbeat of a holder.
    pub heartbeat: Timestamp,
    pub sent_transactions: u64,
    pub sent_bytes: u64,
    /// When a streaming consumer was last known to work. `None`: it has had none, or SQL functions read it now. Format 9.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub streamed_at: Option<i64>,
}

/// The session that has claimed a slot.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct SlotHolder {
    /// Unique for each claim.
    pub claim: Timestamp,
    pub pid: i32,
    pub role: Oid,
    pub application_name: String,
    pub peer: Option<SocketAddr>,
    pub connected_at: i64,
    /// After START_REPLICATION.
    pub stream: Option<StreamState>,
}

#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct StreamState {
    pub has_caught_up: bool,
    pub sent: Lsn,
    /// What the consumer has written, flushed and applied.
    pub reported: [Lsn; 3],
    pub replied_at: Option<i64>,
}

/// A slot as users see it. `slot.holder` is `None` if its claim has lapsed.
#[derive(Clone, Debug)]
pub struct SlotInfo {
    pub slot: Slot,
    /// The age of the oldest change that it may still need. `None`: the slot is lost.
    pub lag: Option<Duration>,
    /// It will soon be lost.
    pub is_at_risk: bool,
    /// The ages of `StreamState::reported`.
    pub reported_lags: [Option<Duration>; 3],
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Subscription {
    pub oid: Oid,
    pub database: Oid,
    pub name: String,
    pub owner: Oid,
    pub connection: Secret,
    /// The role that has given `connection`. No other sees its password.
    pub connection_author: Oid,
    pub slot: Option<String>,
    pub publications: Vec<String>,
    pub options: SubscriptionOptions,
    /// The job that applies it. `None`: it is disabled.
    pub job: Option<u64>,
    /// Every transaction of the publisher that commits below it is applied. It commits with their rows.
    pub applied: Lsn,
    /// The commit position of a transaction to leave out.
    pub skip: Option<Lsn>,
    pub activity: SubscriptionActivity,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct SubscriptionOptions {
    pub is_binary: bool,
    pub disables_on_error: bool,
    pub requires_password: bool,
    pub runs_as_owner: bool,
    pub has_failover: bool,
    /// `origin = none`: the publisher leaves out what its own subscriptions have written.
    pub skips_replicated: bool,
    /// No transaction is applied that commits at or above it.
    pub stop_at: Option<Lsn>,
    /// The job removes `stop_at` when it has waited there for so long. Format 9.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stop_timeout_s: Option<u32>,
    /// The tables are defined as the publisher's, which has checked the rows. Format 9.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_mirror: bool,
}

/// What the job of a subscription has last reported.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct SubscriptionActivity {
    /// Of its session, while it streams.
    pub pid: Option<i32>,
    pub received: Lsn,
    /// Of the last message, by the publisher's clock and by this cluster's.
    pub sent_at: Option<i64>,
    pub received_at: Option<i64>,
    /// The tables show the publisher as of this time, by this cluster's clock.
    pub current_at: Option<i64>,
    /// Why it makes no progress.
    pub error: Option<String>,
    /// By their columns in `pg_stat_subscription_stats`.
    pub failures: BTreeMap<String, u64>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct SubscribedTable {
    pub table: Oid,
    /// Its schema and name at the last refresh.
    pub source: (String, String),
    /// Its copy has the transactions that commit below this position. `None`: it is not copied yet.
    pub copied: Option<Lsn>,
}

#[derive(Clone, Debug)]
pub struct SubscriptionInfo {
    pub subscription: Subscription,
    pub tables: Vec<SubscribedTable>,
}

impl SlotInfo {
    /// `pg_replication_slots.wal_status`.
    pub fn status(&self) -> &'static str {
        match self.lag {
            None => "lost",
            Some(_) if self.is_at_risk => "unreserved",
            Some(_) => "reserved",
        }
    }
}

impl Subscription {
    /// How far its tables are behind the publisher's, if that is known.
    pub fn lag(&self, now: i64) -> Option<Duration> {
        Some(Duration::from_micros(
            now.saturating_sub(self.activity.current_at?).try_into().unwrap_or(0),
        ))
    }

    pub fn status(&self) -> &'static str {
        match (&self.activity.error, self.job, self.activity.pid) {
            (Some(_), ..) => "failing",
            (None, None, _) => "disabled",
            (None, Some(_), None) => "starting",
            (None, Some(_), Some(_)) => "streaming",
        }
    }
}
