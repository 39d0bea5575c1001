//! What functions may have the session do.

use crate::error::Result;
use datum::Lsn;
use sql_error::{SqlError, sqlstate};

/// The state of sequences, by OID. See also [`nextval`](super::SessionFacts::nextval).
pub trait SequenceAccess {
    fn currval(&self, _sequence: u32) -> Result<i64> {
        Err(SqlError::not_supported("currval()"))
    }

    fn setval(&self, _sequence: u32, _value: i64, _is_called: bool) -> Result<i64> {
        Err(SqlError::not_supported("setval()"))
    }

    fn lastval(&self) -> Result<i64> {
        Err(SqlError::new(
            sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE,
            "lastval is not yet defined in this session",
        ))
    }

    /// `last_value` and `is_called` of a sequence.
    fn sequence_data(&self, _sequence: u32) -> Result<(i64, bool)> {
        Err(SqlError::not_supported("pg_get_sequence_data()"))
    }

    /// `pg_sequence_last_value`.
    fn sequence_last_value(&self, _sequence: u32) -> Result<Option<i64>> {
        Err(SqlError::not_supported("pg_sequence_last_value()"))
    }
}

/// The advisory locks of the session.
pub trait AdvisoryLocking {
    /// `pg_advisory_lock` and its kin. True if taken; blocks unless `attempt`.
    fn advisory_lock(
        &self,
        _key: AdvisoryKey,
        _shared: bool,
        _until_commit: bool,
        _attempt: bool,
    ) -> Result<bool> {
        Err(SqlError::not_supported("advisory locking"))
    }

    /// True if it was held.
    fn advisory_unlock(&self, _key: AdvisoryKey, _shared: bool) -> Result<bool> {
        Err(SqlError::not_supported("advisory locking"))
    }

    fn advisory_unlock_all(&self) -> Result<()> {
        Ok(())
    }
}

/// The functions that accompany LISTEN and NOTIFY.
pub trait NotifyChannels {
    /// `pg_notify`.
    fn notify(&self, _channel: &str, _payload: &str) -> Result<()> {
        Err(SqlError::not_supported("pg_notify()"))
    }

    /// `pg_listening_channels`.
    fn listening_channels(&self) -> Vec<String> {
        Vec::new()
    }

    /// `pg_notification_queue_usage`: from 0 to 1.
    fn notification_queue_usage(&self) -> Result<f64> {
        Err(SqlError::not_supported("pg_notification_queue_usage()"))
    }
}

/// Acts on other sessions, replication slots and the cluster.
pub trait Administration {
    /// The name, the size and the time of the last change of each file that the node has spilled.
    fn temporary_files(&self) -> Result<Vec<(String, i64, i64)>> {
        Err(SqlError::not_supported("pg_ls_tmpdir()"))
    }

    fn cancel_backend(&self, _pid: i32, _terminate: bool) -> Result<bool> {
        Err(SqlError::not_supported("pg_cancel_backend()"))
    }

    /// Whether that session has ended within `timeout`.
    fn await_exit(&self, _pid: i32, _timeout: std::time::Duration) -> Result<bool> {
        Err(SqlError::not_supported("pg_terminate_backend()"))
    }

    /// `pg_blocking_pids`: the sessions that this one waits for.
    fn blocking_pids(&self, _pid: i32) -> Result<Vec<i32>> {
        Err(SqlError::not_supported("pg_blocking_pids()"))
    }

    /// The row as it is then.
    fn resolve_conflict(&self, _id: &str, _choice: &str) -> Result<Option<String>> {
        Err(SqlError::not_supported("resolve_conflict()"))
    }

    /// Only checks that the role may: ALTER SYSTEM takes effect by itself.
    fn reload_configuration(&self) -> Result<()> {
        Ok(())
    }

    /// The rows of the function's result.
    fn replication(&self, _call: ReplicationCall<'_>) -> Result<Vec<Vec<datum::Datum>>> {
        Err(SqlError::not_supported("a function of logical replication in this place"))
    }

    /// For a statement of the current database. False if there was no rule to remove.
    fn change_statement_rule(&self, _query_id: i64, _call: RuleCall<'_>) -> Result<bool> {
        Err(SqlError::not_supported("pinning a plan or blocking a statement in this place"))
    }

    /// The rows of the function's result.
    fn hypothetical_indexes(&self, _call: HypopgCall<'_>) -> Result<Vec<Vec<datum::Datum>>> {
        Err(SqlError::not_supported("a function of hypopg in this place"))
    }

    /// On all nodes.
    fn reset_statistics(&self, _reset: StatisticsReset) -> Result<()> {
        Err(SqlError::not_supported("resetting statistics"))
    }
}

/// One 64-bit key or two of 32 bits: two key spaces, as in PostgreSQL.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum AdvisoryKey {
    Big(i64),
    Pair(i32, i32),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StatisticsReset {
    /// The counters of the current database, its tables and its indexes.
    Database,
    /// Entries of pg_stat_statements. Zero matches any.
    Statements { role: u32, database: u32, id: i64 },
}

#[derive(Clone, Copy, Debug)]
pub enum RuleCall<'a> {
    PinPlan(i64),
    PinHints(&'a str),
    Unpin,
    /// With the reason.
    Block(&'a str),
    Unblock,
}

/// A call of a function of the extension `hypopg`. The numbers are OIDs of indexes.
#[derive(Clone, Copy, Debug)]
pub enum HypopgCall<'a> {
    /// With the text of CREATE INDEX statements.
    Create(&'a str),
    Drop(u32),
    Reset,
    List,
    Size(u32),
    Definition(u32),
    Hide(u32),
    Unhide(u32),
    UnhideAll,
    ListHidden,
}

/// A call of a function of logical replication, with its arguments.
#[derive(Clone, Debug)]
pub enum ReplicationCall<'a> {
    CurrentPosition,
    CreateSlot {
        name: &'a str,
        plugin: &'a str,
        is_temporary: bool,
    },
    DropSlot(&'a str),
    AdvanceSlot(&'a str, Lsn),
    /// Stops after the transaction that reaches `count` messages.
    Changes {
        slot: &'a str,
        upto: Option<Lsn>,
        count: Option<i64>,
        options: Vec<(String, String)>,
        consumes: bool,
    },
    Emit {
        is_transactional: bool,
        prefix: &'a str,
        content: &'a [u8],
    },
    PublishedTables(Vec<&'a str>),
    IsPublishable(u32),
    IdentityIndex(u32),
    /// With the id of the edge node.
    RemoveEdge(i64),
    Standby(StandbyCall<'a>),
}

/// A call of a function about standby clusters.
#[derive(Clone, Copy, Debug)]
pub enum StandbyCall<'a> {
    Follow {
        connection: &'a str,
        delay: std::time::Duration,
        discards_writes: bool,
    },
    Promote,
    /// `pg_promote`.
    EndRecovery,
    SwitchOver,
    /// With the id of the standby's cluster.
    Forget(&'a str),
    Status,
    /// `pg_last_xact_replay_timestamp`.
    ReplayTime,
    /// A request of a standby to its primary.
    Exchange(&'a str),
}
