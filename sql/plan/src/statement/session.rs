//! Transaction control, settings, and statements that only administer.

use syntax::locks::TableLockMode;
use syntax::options::{DiscardTarget, SettingScope, SettingValue, SubscriptionAction};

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
        selection: schema_changes::restore::Selection,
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
