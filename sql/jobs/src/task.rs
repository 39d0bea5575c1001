//! What each kind of job stores: its arguments, and how far it has come.

use backup::Link;
use catalog::Oid;
use core_domain::services::Service;
use core_domain::{Span, Timestamp, TxnId};
use schema_changes::checkpoint::ChangeCheckpoint;
use schema_changes::restore::{Reservation, Selection};
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// What a job does, and how far it has durably got.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Task {
    Backup(BackupTask),
    Restore(RestoreTask),
    Index(IndexTask),
    Expiry(ExpiryTask),
    Subscription(SubscriptionTask),
    /// Needs cluster version 9.
    Change(ChangeTask),
    /// Needs cluster version 9.
    Standby(StandbyTask),
}

impl Task {
    pub fn kind(&self) -> &'static str {
        match self {
            Self::Backup(backup) => backup.kind(),
            Self::Restore(_) => "restore",
            Self::Expiry(_) => "expiry",
            Self::Index(index) => index.kind(),
            Self::Subscription(_) => "subscription",
            Self::Standby(_) => "standby",
            Self::Change(change) if change.creates_index => "create index",
            Self::Change(_) => "schema change",
        }
    }

    pub(crate) fn service(&self) -> Service {
        match self {
            Self::Backup(_) => Service::Backups,
            Self::Restore(_) => Service::Restores,
            Self::Expiry(_) => Service::Expiry,
            Self::Index(_) | Self::Change(_) => Service::IndexBuilds,
            Self::Subscription(_) => Service::Subscriptions,
            Self::Standby(_) => Service::Standby,
        }
    }

    /// The moment that it saves or restores, once that is known.
    pub(crate) fn as_of(&self) -> Option<Timestamp> {
        match self {
            Self::Backup(backup) => backup.finished.map(|link| link.end),
            Self::Restore(restore) => Some(restore.at),
            Self::Index(_)
            | Self::Subscription(_)
            | Self::Standby(_)
            | Self::Expiry(_)
            | Self::Change(_) => None,
        }
    }

    /// Where a schema change has committed rows that the catalog does not name yet.
    pub fn staged_spans(&self) -> impl Iterator<Item = &Span> {
        let checkpoint =
            if let Self::Change(change) = self { change.checkpoint.as_ref() } else { None };
        checkpoint.into_iter().flat_map(|own| &own.steps).map(|(_, span)| span)
    }

    /// Jobs with the same queue run one after the other.
    pub fn queue(&self) -> Option<&str> {
        match self {
            Self::Backup(backup) => Some(&backup.url),
            Self::Restore(_)
            | Self::Index(_)
            | Self::Subscription(_)
            | Self::Standby(_)
            | Self::Expiry(_)
            | Self::Change(_) => None,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct BackupTask {
    pub url: String,
    pub is_full: bool,
    /// The schedule's: it obeys `backup_full_interval` and `backup_retention`.
    pub is_scheduled: bool,
    /// A hold that this job has placed, and that no backup needs yet.
    pub new_hold: Option<Timestamp>,
    /// Its data files are being written, and no node may write its manifest.
    pub writing: Option<Link>,
    pub finished: Option<Link>,
}

impl BackupTask {
    pub fn new(url: String, is_full: bool) -> Self {
        Self { url, is_full, is_scheduled: false, new_hold: None, writing: None, finished: None }
    }

    pub fn scheduled(url: String) -> Self {
        Self { is_scheduled: true, ..Self::new(url, false) }
    }

    pub fn kind(&self) -> &'static str {
        match self.writing.or(self.finished).map(Link::is_full) {
            Some(true) => "full backup",
            Some(false) => "incremental backup",
            None => "backup",
        }
    }
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct RestoreTask {
    pub url: String,
    /// The start of the chain.
    pub chain: Timestamp,
    pub at: Timestamp,
    pub selection: Selection,
    /// Those of the statement's session.
    pub database: Oid,
    pub role: Oid,
    pub search_path: Vec<String>,
    pub reservation: Option<Reservation>,
    /// The last file that is loaded: the end of its backup, and its number there.
    pub checkpoint: Option<(Timestamp, usize)>,
}

/// An online schema change outside a transaction block.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ChangeTask {
    pub creates_index: bool,
    /// `None` if only its own session can run it.
    pub statement: Option<ChangeStatement>,
    /// The change's own transaction sets it.
    pub has_committed: bool,
    /// Its spans are erased if the job ends while it has one.
    pub checkpoint: Option<Box<ChangeCheckpoint>>,
}

/// What another node needs in order to run the statement.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ChangeStatement {
    pub sql: String,
    pub role: Oid,
    pub database: Oid,
    pub settings: Vec<(String, String)>,
    /// The tables that it names, each with a digest of its definition before the change.
    pub tables: Vec<(Oid, Vec<u8>)>,
}

/// CREATE or DROP INDEX CONCURRENTLY, as a node of format 8 or earlier has stored it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct IndexTask {
    pub goal: Goal,
    pub index: Oid,
    pub name: String,
    /// That of the statement. It limits each wait for older transactions.
    pub lock_timeout: Option<Duration>,
    /// The transaction that holds the advisory locks of the statement's session.
    pub advisory_holder: Option<TxnId>,
    /// `Some` once every writer maintains the index.
    pub checkpoint: Option<Checkpoint>,
}

impl IndexTask {
    pub fn kind(&self) -> &'static str {
        match self.goal {
            Goal::Create => "create index",
            Goal::Drop => "drop index",
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Goal {
    Create,
    Drop,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Checkpoint {
    /// The rows that are left. Writers have added the entries of the rows beyond it.
    pub rest: Option<Span>,
    pub rows: u64,
    pub rows_done: u64,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ExpiryTask {
    pub table: Oid,
}

/// The position is in the record of the standby, which outlives its jobs.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct StandbyTask {}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct SubscriptionTask {
    pub subscription: Oid,
}
