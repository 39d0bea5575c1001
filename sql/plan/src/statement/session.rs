//! Transaction control, settings, and statements that only administer.

use core_domain::IsolationLevel;
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TxnPlan {
    /// BEGIN and START TRANSACTION.
    Begin(TxnModes),
    /// BEGIN AS OF SYSTEM TIME and a constant.
    BeginPast {
        modes: TxnModes,
        as_of: std::sync::Arc<str>,
    },
    Commit {
        chain: bool,
    },
    Rollback {
        chain: bool,
    },
    /// PREPARE TRANSACTION and its identifier.
    Prepare(String),
    CommitPrepared(String),
    RollbackPrepared(String),
    Savepoint(String),
    Release(String),
    RollbackTo(String),
    /// SET TRANSACTION.
    SetTransaction(TxnModes),
    /// What `pg_export_snapshot()` has returned.
    SetSnapshot(String),
    /// SET SESSION CHARACTERISTICS AS TRANSACTION: `default_transaction_*`.
    SetSessionCharacteristics(TxnModes),
    SetConstraints {
        names: Option<Vec<String>>,
        deferred: bool,
    },
}

/// What BEGIN and SET TRANSACTION say; `None` where they are silent.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TxnModes {
    pub isolation: Option<IsolationLevel>,
    pub read_only: Option<bool>,
    pub deferrable: Option<bool>,
    /// START TRANSACTION, which is told apart by its tag alone.
    pub is_start: bool,
}

impl TxnModes {
    /// Of the command that begins with them.
    pub fn tag(&self) -> &'static str {
        if self.is_start { "START TRANSACTION" } else { "BEGIN" }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SessionPlan {
    Set {
        name: String,
        value: SettingValue,
        scope: SettingScope,
    },
    /// `SHOW name`; names are lower case ("timezone", "transaction_isolation").
    Show(String),
    ShowAll,
    /// `RESET name`.
    Reset(String),
    ResetAll,
    Discard(DiscardTarget),
    /// `None`: SET ROLE NONE.
    SetRole {
        role: Option<String>,
        local: bool,
    },
    /// `None`: DEFAULT.
    SetSessionAuthorization {
        role: Option<String>,
        local: bool,
    },
    /// ALTER SYSTEM SET / RESET.
    AlterSystem {
        name: Option<String>,
        value: SettingValue,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SettingScope {
    Session,
    /// SET LOCAL: until the end of the transaction.
    Local,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SettingValue {
    Default,
    /// The values as text, one for most settings, several for lists such as `search_path`.
    /// Numbers come as written, `ON`/`TRUE`/identifiers lower-cased, strings without quotes.
    /// SET TIME ZONE with an interval or number comes as "+02", "-03:30" or "INTERVAL ...".
    Values(Vec<String>),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DiscardTarget {
    All,
    Plans,
    Sequences,
    Temp,
}

/// A table that VACUUM or ANALYZE names.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MaintainedTable {
    pub oid: catalog::Oid,
    /// Empty: all.
    pub columns: Vec<catalog::ColumnId>,
}

/// Accepted and carried out as far as there is anything to do.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum UtilityPlan {
    /// No tables: all of the database.
    Vacuum {
        tables: Vec<MaintainedTable>,
        analyze: bool,
        full: bool,
        verbose: bool,
    },
    Analyze {
        tables: Vec<MaintainedTable>,
        verbose: bool,
    },
    Checkpoint,
    /// Of the one that is built in.
    CreateExtension,
    /// Indexes have no bloat to remove here; names were checked.
    Reindex(catalog::Securable),
    Cluster(Option<catalog::Securable>),
    LockTable {
        tables: Vec<catalog::Oid>,
        mode: TableLockMode,
        nowait: bool,
    },
}

/// Where rows are kept. Outside any transaction: no result of a query depends on it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RangesPlan {
    /// A range begins at each of these.
    SplitAt(Vec<core_domain::Key>),
    /// A range begins at each end of the span.
    SplitApart(core_domain::Span),
    /// The boundaries that were made for keys in these spans may be merged away.
    Unsplit(Vec<core_domain::Span>),
    TransferLeader {
        range: core_domain::RangeId,
        node: core_domain::NodeId,
    },
}

/// Backups and their jobs. Outside any transaction, and for superusers also while privileges are open.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum JobPlan {
    Subscription {
        name: String,
        action: SubscriptionAction,
        options: Vec<(String, String)>,
    },
    Backup {
        url: String,
        is_full: bool,
        is_detached: bool,
    },
    Restore {
        selection: catalog::change::restore::Selection,
        url: String,
        as_of: Option<std::sync::Arc<str>>,
        is_detached: bool,
    },
    ShowBackups {
        url: String,
    },
    Cancel {
        job: i64,
    },
}

/// PostgreSQL's table lock modes, weakest first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum TableLockMode {
    AccessShare,
    RowShare,
    RowExclusive,
    ShareUpdateExclusive,
    Share,
    ShareRowExclusive,
    Exclusive,
    AccessExclusive,
}

impl TableLockMode {
    /// PostgreSQL's table of conflicts (manual, 13.3.1).
    pub fn conflicts_with(self, other: Self) -> bool {
        use TableLockMode::*;
        // The weakest that each is against; SHARE is not against itself.
        let weakest = match self {
            AccessShare => AccessExclusive,
            RowShare => Exclusive,
            RowExclusive => Share,
            ShareUpdateExclusive => ShareUpdateExclusive,
            Share | ShareRowExclusive => RowExclusive,
            Exclusive => RowShare,
            AccessExclusive => AccessShare,
        };
        other >= weakest && (self, other) != (Share, Share)
    }

    /// The other modes, which queries and writes take, do not conflict with each other.
    pub fn is_strong(self) -> bool {
        self > Self::RowExclusive
    }

    /// Whether nobody else may write meanwhile.
    pub fn keeps_writers_out(self) -> bool {
        self.conflicts_with(Self::RowExclusive)
    }

    /// As pg_locks has it.
    pub fn name(self) -> &'static str {
        match self {
            Self::AccessShare => "AccessShareLock",
            Self::RowShare => "RowShareLock",
            Self::RowExclusive => "RowExclusiveLock",
            Self::ShareUpdateExclusive => "ShareUpdateExclusiveLock",
            Self::Share => "ShareLock",
            Self::ShareRowExclusive => "ShareRowExclusiveLock",
            Self::Exclusive => "ExclusiveLock",
            Self::AccessExclusive => "AccessExclusiveLock",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::TableLockMode::{self, *};

    #[test]
    fn table_locks_conflict_as_postgresqls_do() {
        let modes = [
            AccessShare,
            RowShare,
            RowExclusive,
            ShareUpdateExclusive,
            Share,
            ShareRowExclusive,
            Exclusive,
            AccessExclusive,
        ];
        let row = |mode: TableLockMode| -> String {
            let conflicts = modes.iter().map(|other| mode.conflicts_with(*other));
            conflicts.map(|conflicts| if conflicts { 'X' } else { '.' }).collect()
        };
        let table = [
            ".......X", "......XX", "....XXXX", "...XXXXX", "..XX.XXX", "..XXXXXX", ".XXXXXXX",
            "XXXXXXXX",
        ];
        assert_eq!(modes.map(row), table);
    }
}

/// What CREATE, ALTER or DROP SUBSCRIPTION does. The session checks names, options and privileges.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SubscriptionAction {
    Create { connection: catalog::feeds::Secret, publications: Vec<String> },
    Connection(catalog::feeds::Secret),
    Publications(catalog::change::ListEdit, Vec<String>),
    Refresh,
    Enable(bool),
    Set,
    Skip,
    Owner(catalog::Oid),
    Rename(String),
    Drop { if_exists: bool },
}
