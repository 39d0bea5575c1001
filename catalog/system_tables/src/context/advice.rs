//! What the index advisor has found.

use catalog::Oid;

/// In the order in which advice is listed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum AdviceKind {
    /// An index would make recorded statements cheaper.
    Missing,
    /// No index serves a foreign key.
    ForeignKey,
    /// All inserts go to one end of an index.
    HotKey,
    Redundant,
    Unused,
}

impl AdviceKind {
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Missing => "missing",
            Self::ForeignKey => "foreign_key",
            Self::HotKey => "hot_key",
            Self::Redundant => "redundant",
            Self::Unused => "unused",
        }
    }
}

/// A row of `shanghai.index_advice`.
#[derive(Clone, Debug)]
pub struct AdviceInfo {
    pub kind: AdviceKind,
    pub table: Oid,
    /// The existing index that it is about.
    pub index: Option<Oid>,
    /// The SQL that follows the advice.
    pub statement: String,
    pub reason: String,
    /// The estimated time that the recorded calls would have saved.
    pub gain_ms: Option<f64>,
    /// How many times as fast the statements of `query_ids` are estimated to be, together.
    pub speedup: Option<f64>,
    /// The estimated time that the recorded writes spend on the index.
    pub write_cost_ms: Option<f64>,
    pub size_bytes: Option<u64>,
    pub query_ids: Vec<i64>,
    /// Microseconds since 1970.
    pub unused_since: Option<i64>,
}

impl AdviceInfo {
    /// Without figures.
    pub fn new(kind: AdviceKind, table: Oid, statement: String, reason: String) -> Self {
        Self {
            kind,
            table,
            index: None,
            statement,
            reason,
            gain_ms: None,
            speedup: None,
            write_cost_ms: None,
            size_bytes: None,
            query_ids: Vec::new(),
            unused_since: None,
        }
    }
}
