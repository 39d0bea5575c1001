//! Clauses of schema statements that need no binding, so the catalog takes them as the parser produces them.
//!
//! Descriptors store the types that derive `Serialize`. The names of their variants and fields are part of the format on disk.

use datum::Datum;
use serde::{Deserialize, Serialize};

type Oid = u32;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum ForeignKeyAction {
    #[default]
    NoAction,
    Restrict,
    Cascade,
    SetNull,
    SetDefault,
}

impl ForeignKeyAction {
    /// pg_constraint.confdeltype.
    pub fn code(self) -> u8 {
        match self {
            ForeignKeyAction::NoAction => b'a',
            ForeignKeyAction::Restrict => b'r',
            ForeignKeyAction::Cascade => b'c',
            ForeignKeyAction::SetNull => b'n',
            ForeignKeyAction::SetDefault => b'd',
        }
    }

    pub fn sql(self) -> &'static str {
        match self {
            ForeignKeyAction::NoAction => "NO ACTION",
            ForeignKeyAction::Restrict => "RESTRICT",
            ForeignKeyAction::Cascade => "CASCADE",
            ForeignKeyAction::SetNull => "SET NULL",
            ForeignKeyAction::SetDefault => "SET DEFAULT",
        }
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum ForeignKeyMatch {
    #[default]
    Simple,
    Full,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PartitionStrategy {
    Range,
    List,
    Hash,
}

impl PartitionStrategy {
    pub fn name(self) -> &'static str {
        match self {
            Self::Range => "range",
            Self::List => "list",
            Self::Hash => "hash",
        }
    }
}

/// FOR VALUES.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PartitionBound<V = Datum> {
    Default,
    List(Vec<V>),
    /// Includes `from` and excludes `to`.
    Range {
        from: Vec<RangeValue<V>>,
        to: Vec<RangeValue<V>>,
    },
    Hash {
        modulus: u32,
        remainder: u32,
    },
}

impl<V> PartitionBound<V> {
    /// Converts each value. `convert` also gets the position of the value's key part.
    pub fn try_map<W, E>(
        &self,
        mut convert: impl FnMut(usize, &V) -> Result<W, E>,
    ) -> Result<PartitionBound<W>, E> {
        let mut end = |values: &[RangeValue<V>]| -> Result<Vec<_>, E> {
            let converted = values.iter().enumerate().map(|(at, value)| match value {
                RangeValue::Min => Ok(RangeValue::Min),
                RangeValue::Value(value) => convert(at, value).map(RangeValue::Value),
                RangeValue::Max => Ok(RangeValue::Max),
            });
            converted.collect()
        };
        Ok(match self {
            Self::Default => PartitionBound::Default,
            Self::Range { from, to } => PartitionBound::Range { from: end(from)?, to: end(to)? },
            Self::List(values) => {
                let values = values.iter().map(|value| convert(0, value));
                PartitionBound::List(values.collect::<Result<_, E>>()?)
            }
            &Self::Hash { modulus, remainder } => PartitionBound::Hash { modulus, remainder },
        })
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RangeValue<V = Datum> {
    Min,
    Value(V),
    Max,
}

pub const TEMPORARY_SCHEMA_NAME: &str = "pg_temp_1";

/// What statements and the search path call the temporary schema.
pub const TEMPORARY_ALIAS: &str = "pg_temp";

pub fn names_temporary_schema(name: &str) -> bool {
    name == TEMPORARY_ALIAS || name == TEMPORARY_SCHEMA_NAME
}

/// What a commit does to a temporary table.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum OnCommit {
    #[default]
    PreserveRows,
    DeleteRows,
    Drop,
}

/// A view's `WITH (...)`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ViewOptions {
    /// The view's own conditions are evaluated before any of the query that reads it.
    pub security_barrier: bool,
    /// Its relations are read with the privileges of the querying role, not of the view's owner.
    pub security_invoker: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub check_option: Option<CheckOption>,
}

impl ViewOptions {
    pub fn is_default(&self) -> bool {
        *self == Self::default()
    }

    /// As `pg_class.reloptions` lists them.
    pub fn texts(self) -> Vec<String> {
        let all = [
            ("security_barrier", self.security_barrier),
            ("security_invoker", self.security_invoker),
        ];
        all.into_iter()
            .filter(|(_, is_on)| *is_on)
            .map(|(name, _)| format!("{name}=true"))
            .chain(self.check_option.map(|option| format!("check_option={}", option.name())))
            .collect()
    }
}

/// Rows that are written through a view must be visible in it; with `Cascaded` also in the views below it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CheckOption {
    Local,
    Cascaded,
}

impl CheckOption {
    pub fn name(self) -> &'static str {
        match self {
            Self::Local => "local",
            Self::Cascaded => "cascaded",
        }
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum ParameterMode {
    #[default]
    In,
    Out,
    InOut,
    Variadic,
    /// A column of RETURNS TABLE.
    Table,
}

impl ParameterMode {
    pub fn is_input(self) -> bool {
        matches!(self, Self::In | Self::InOut | Self::Variadic)
    }

    pub fn is_output(self) -> bool {
        matches!(self, Self::Out | Self::InOut | Self::Table)
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Volatility {
    Immutable,
    Stable,
    #[default]
    Volatile,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Parallel {
    Safe,
    Restricted,
    #[default]
    Unsafe,
}

/// Where a cast applies. Each includes the later ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum CastContext {
    Implicit,
    Assignment,
    Explicit,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum TriggerTiming {
    Before,
    After,
    InsteadOf,
}

impl TriggerTiming {
    pub fn sql(self) -> &'static str {
        match self {
            Self::Before => "BEFORE",
            Self::After => "AFTER",
            Self::InsteadOf => "INSTEAD OF",
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub enum TriggerEvent {
    Insert,
    Delete,
    Update,
    Truncate,
}

impl TriggerEvent {
    pub fn sql(self) -> &'static str {
        match self {
            Self::Insert => "INSERT",
            Self::Delete => "DELETE",
            Self::Update => "UPDATE",
            Self::Truncate => "TRUNCATE",
        }
    }
}

/// What CREATE CONSTRAINT TRIGGER adds. The constraint has the trigger's name.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TriggerConstraint {
    /// In `pg_constraint`.
    pub oid: Oid,
    pub deferrable: bool,
    pub initially_deferred: bool,
    /// FROM.
    pub referenced_table: Option<Oid>,
}

/// Under which `session_replication_role` a trigger fires.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum TriggerEnabled {
    #[default]
    Origin,
    Replica,
    Always,
    Disabled,
}

impl TriggerEnabled {
    /// `is_replica`: the session's `session_replication_role` is `replica`.
    #[inline]
    pub fn fires(self, is_replica: bool) -> bool {
        match self {
            Self::Origin => !is_replica,
            Self::Replica => is_replica,
            Self::Always => true,
            Self::Disabled => false,
        }
    }
}

/// What ENABLE TRIGGER and DISABLE TRIGGER name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TriggerSelector {
    Named(String),
    User,
    /// Also foreign keys, which PostgreSQL enforces with triggers.
    All,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum PolicyCommand {
    #[default]
    All,
    Select,
    Insert,
    Update,
    Delete,
}

/// Decides which privileges an object can have.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum SecurableKind {
    Database,
    Schema,
    /// Or a view.
    Table,
    Column,
    Sequence,
    Function,
    Type,
    LargeObject,
}

impl SecurableKind {
    pub fn word(self) -> &'static str {
        match self {
            Self::Database => "database",
            Self::Schema => "schema",
            Self::Table => "table",
            Self::Column => "column",
            Self::Sequence => "sequence",
            Self::Function => "function",
            Self::Type => "type",
            Self::LargeObject => "large object",
        }
    }
}

/// The options of a membership that a GRANT or REVOKE names. REVOKE sets its option to false.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MembershipOptions {
    pub admin: Option<bool>,
    pub inherit: Option<bool>,
    pub set: Option<bool>,
}

/// What tells a consumer which row an update or a deletion means. `I` names an index.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReplicaIdentity<I = Oid> {
    #[default]
    Default,
    Nothing,
    Full,
    /// As `Nothing` once the index is dropped.
    Index(I),
}

impl ReplicaIdentity {
    /// `pg_class.relreplident`.
    pub fn letter(self) -> u8 {
        match self {
            Self::Default => b'd',
            Self::Nothing => b'n',
            Self::Full => b'f',
            Self::Index(_) => b'i',
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ListEdit {
    Add,
    Set,
    Drop,
}

/// A text that `Debug` does not show.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Secret(pub String);

impl std::fmt::Debug for Secret {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("<secret>")
    }
}

/// The kinds of text search objects that statements can create.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum SearchClass {
    Configuration,
    Dictionary,
}

impl SearchClass {
    pub fn word(self) -> &'static str {
        match self {
            Self::Configuration => "text search configuration",
            Self::Dictionary => "text search dictionary",
        }
    }
}
