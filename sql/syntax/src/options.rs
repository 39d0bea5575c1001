//! The parts of statements that need no binding. Plans hold them as the parser has made them.

use crate::schema::{Parallel, Volatility};
use core_domain::IsolationLevel;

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
        /// Each with its schema, if one is given. `None` for ALL.
        names: Option<Vec<(Option<String>, String)>>,
        deferred: bool,
    },
}

/// The rest of a CREATE TABLE AS EXECUTE.
#[derive(Clone, Debug)]
pub struct ExecuteInto {
    /// The statement's text up to EXECUTE.
    pub before: String,
    pub with_data: bool,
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

/// What CREATE, ALTER or DROP SUBSCRIPTION does. The session checks names, options and privileges.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SubscriptionAction {
    Create {
        connection: crate::schema::Secret,
        publications: Vec<String>,
    },
    Connection(crate::schema::Secret),
    Publications(crate::schema::ListEdit, Vec<String>),
    Refresh,
    Enable(bool),
    Set,
    Skip,
    /// The role's OID, which the binder looks up.
    Owner(u32),
    Rename(String),
    Drop {
        if_exists: bool,
    },
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ExplainFormat {
    #[default]
    Text,
    Json,
    Yaml,
    Xml,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FetchDirection {
    /// NEXT is `Forward(Some(1))`; ALL is `Forward(None)`.
    Forward(Option<u64>),
    Backward(Option<u64>),
    First,
    Last,
    Absolute(i64),
    Relative(i64),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CopyTarget {
    /// STDIN or STDOUT: the client's connection.
    Client,
    File(String),
    Program(String),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SetOperator {
    Union,
    Intersect,
    Except,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FrameMode {
    Rows,
    Range,
    Groups,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FrameExclude {
    NoOthers,
    CurrentRow,
    Group,
    Ties,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ObjectKind {
    Table,
    View,
    MaterializedView,
    Index,
    Sequence,
    Schema,
}

impl ObjectKind {
    pub fn word(self) -> &'static str {
        match self {
            Self::Table => "table",
            Self::View => "view",
            Self::MaterializedView => "materialized view",
            Self::Index => "index",
            Self::Sequence => "sequence",
            Self::Schema => "schema",
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RoleOptions {
    pub superuser: Option<bool>,
    pub create_db: Option<bool>,
    pub create_role: Option<bool>,
    pub inherit: Option<bool>,
    pub login: Option<bool>,
    pub replication: Option<bool>,
    pub bypass_rls: Option<bool>,
    pub connection_limit: Option<i32>,
    /// `Some(None)`: PASSWORD NULL. As written: a password, or already a SCRAM verifier.
    pub password: Option<Option<String>>,
    /// As written; a timestamptz or 'infinity'.
    pub valid_until: Option<String>,
}

/// What both CREATE FUNCTION and ALTER FUNCTION can set.
#[derive(Clone, Debug)]
pub enum RoutineOption {
    Volatility(Volatility),
    Strict(bool),
    SecurityDefiner(bool),
    Leakproof(bool),
    Parallel(Parallel),
    Cost(f32),
    Rows(f32),
    /// DEFAULT and RESET remove the clause.
    Set(String, SettingValue),
    SetFromCurrent(String),
    ResetAll,
}
