//! What a statement means: the binder's answer, and all that the executors read.
//!
//! ```text
//! Planned ── Plan ─┬─ Oltp(OltpPlan)    one table by key or index: straight key-value work    oltp.rs
//!                  ├─ Query(QueryPlan)  a tree of `Rel`, optimized into a physical plan
//!                  ├─ Write(WritePlan)  INSERT, UPDATE, DELETE, whatever finds the rows       write.rs
//!                  ├─ Ddl(DdlPlan)      names resolved as far as the catalog does not do it   ddl.rs
//!                  ├─ Copy(CopyPlan)                                                          copy.rs
//!                  ├─ Txn, Session, Utility   transactions, settings, maintenance             session.rs
//!                  └─ Explain, Prepare, Execute, cursors                                      here
//! ```
//!
//! Every expression in a plan is bound: columns are positions, functions are resolved, casts are
//! explicit, parameters are `Expr::Param` with an inferred type. A plan holds no text to be parsed
//! later and no name to be looked up, with two exceptions: DDL (which must look at the newest
//! catalog anyway) and the names of prepared statements, cursors and settings.
//!
//! Row layouts, which every `Expr::Column` index refers to:
//!
//! ```text
//! OltpPlan filter, ties, project       [table columns by ordinal]
//! Rel node                             [fields of its input]; of a join [left fields, right fields]
//! UPDATE set                           [old row by ordinal][extra columns of a Rel source]
//! UPDATE and DELETE recheck            [old row by ordinal]
//! UPDATE returning                     [new row by ordinal][extra columns]
//! DELETE returning                     [old row by ordinal][extra columns]
//! INSERT returning                     [new row by ordinal]
//! ON CONFLICT DO UPDATE set, filter    [existing row by ordinal][excluded row by ordinal]
//! checks, generated                    [new row by ordinal]
//! ```

pub(crate) mod copy;
pub(crate) mod ddl;
pub(crate) mod oltp;
pub(crate) mod session;
pub(crate) mod write;

use crate::hints::Steerable;
use crate::optimize::Plans;
use crate::rel::{CteId, Rel};
use catalog::Oid;
use copy::{CopyDirection, CopyPlan};
use datum::{ColumnType, SqlType};
use ddl::DdlPlan;
use expr::Expr;
use oltp::OltpPlan;
use session::{JobPlan, RangesPlan, SessionPlan, UtilityPlan};
use syntax::options::{ExplainFormat, FetchDirection, TxnPlan};
use write::WritePlan;

/// A bound statement.
#[derive(Clone, Debug)]
pub struct Planned {
    pub plan: Plan,
    /// The type of each parameter, `$1` first.
    pub params: Vec<SqlType>,
    pub param_modifiers: Vec<expr::ParamModifier>,
    /// The error of a constant expression, which every execution raises.
    pub failure: Option<sql_error::SqlError>,
    /// What Describe answers; `None` for a statement that returns no rows.
    pub columns: Option<Vec<OutColumn>>,
    /// Whether the plan stays right until the catalog, the search path or the parameter types
    /// change. False for statements whose plan depends on anything else, and for DDL.
    pub cacheable: bool,
    /// Its result depends on whether two expressions are the same, as in `SELECT a / 10 ... GROUP BY ROLLUP (a / 10, a)`.
    /// With parameters in place of its literals the statement would mean something else.
    pub depends_on_literals: bool,
    pub tag: Tag,
    /// Relations the plan reads or writes, for privileges, `EXPLAIN` and dependency records.
    pub uses: Vec<RelationUse>,
    /// The routines that it calls, inlined ones included.
    pub routines: Vec<Oid>,
    /// The defined types and row types that it names.
    pub types: Vec<Oid>,
    /// AS OF SYSTEM TIME: what it reads is read as of then.
    pub as_of: Option<std::sync::Arc<str>>,
    /// Uses a type, a function or a clause that came with this release. Older nodes could not read what a schema change stores of it.
    pub is_late: bool,
    /// Calls `pg_notify`.
    pub notifies: bool,
    /// Calls that, or another function whose effect ends with its transaction: what it reads must be read to the end
    /// before that commits.
    pub acts_until_end: bool,
    /// Warnings about options of the statement that have no effect.
    pub ignored: Vec<String>,
    /// One of its expressions calls a user-defined routine. Triggers and indexes are not part of a plan.
    pub calls_routines: bool,
    /// It calls a function that reads or changes the state of a sequence.
    pub calls_sequences: bool,
    /// It is a query that calls volatile functions, so it matters how many of its rows are made.
    pub is_volatile_query: bool,
    /// The [variables](syntax::Variables) that it reads.
    pub variables: Vec<usize>,
    /// The variable that holds the name of the cursor in WHERE CURRENT OF.
    pub cursor_variable: Option<usize>,
    /// If it has hints, or the optimizer plans some of it.
    pub steerable: Option<std::sync::Arc<Steerable>>,
}

/// A result column as RowDescription shows it.
#[derive(Clone, Debug, PartialEq)]
pub struct OutColumn {
    pub name: String,
    pub ty: ColumnType,
    /// Zero unless the column is a table's column.
    pub table_oid: Oid,
    pub attnum: i16,
    /// `None` for the default one.
    pub collation: Option<Oid>,
    /// The same for each field of an anonymous record. Empty if all have the default one.
    pub field_collations: Vec<Option<Oid>>,
}

/// A relation named by a statement, views included, and which of its columns (ordinals).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RelationUse {
    pub relation: Oid,
    pub columns: Vec<usize>,
}

/// The command tag, without the row count that `counts_rows` asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Tag(pub &'static str);

impl Tag {
    /// "SELECT 3", "INSERT 0 1", "UPDATE 2": the executor appends the number.
    pub fn counts_rows(self) -> bool {
        matches!(
            self.0,
            "SELECT" | "INSERT" | "UPDATE" | "DELETE" | "MERGE" | "FETCH" | "MOVE" | "COPY"
        )
    }

    /// As CommandComplete sends it.
    pub fn render(self, rows: u64) -> String {
        match self.0 {
            "INSERT" => Self::with_count(&["INSERT 0 "], rows),
            tag if self.counts_rows() => Self::with_count(&[tag, " "], rows),
            tag => tag.to_string(),
        }
    }

    /// `words`, followed by the number of `rows`. Every statement ends with this, and `format!` takes several times as long.
    pub fn with_count(words: &[&str], rows: u64) -> String {
        let (mut text, mut digits) = (String::with_capacity(32), [0; 20]);
        words.iter().for_each(|word| text.push_str(word));
        let digits = datum::text::decimal(rows.cast_signed(), &mut digits);
        text.extend(digits.iter().map(|digit| char::from(*digit)));
        text
    }
}

#[derive(Clone, Debug)]
pub enum Plan {
    /// Nothing but blanks and comments: EmptyQueryResponse.
    Empty,
    Oltp(Box<OltpPlan>),
    Query(Box<QueryPlan>),
    Write(Box<WritePlan>),
    /// `WITH w AS (INSERT ... RETURNING ...) SELECT ...`: every write runs to its end and its
    /// rows are kept under its CTE id, for `RelNode::CteRef`; then `body` runs. All see
    /// the same snapshot.
    WithWrites {
        writes: Vec<(CteId, WithPart)>,
        body: Box<Plan>,
    },
    /// `WHERE id = (SELECT max(id) FROM ...)`: each of `queries` has one column and at most one row; `body` knows
    /// their values as parameters, from number `first` on (from zero), and may find rows by them.
    WithValues {
        first: usize,
        queries: Vec<Plan>,
        body: Box<Plan>,
    },
    Ddl(Box<DdlPlan>),
    Copy(Box<CopyPlan>),
    Txn(TxnPlan),
    Session(SessionPlan),
    Utility(UtilityPlan),
    Ranges(RangesPlan),
    Job(Box<JobPlan>),
    Call(Box<CallPlan>),
    /// A block of PL/pgSQL.
    Do(std::sync::Arc<str>),
    Explain(Box<ExplainPlan>),
    Prepare(PreparePlan),
    Execute(ExecutePlan),
    Deallocate(Option<String>),
    DeclareCursor(Box<CursorPlan>),
    Fetch(FetchPlan),
    /// `None`: CLOSE ALL.
    CloseCursor(Option<String>),
    Listen(String),
    /// `None`: UNLISTEN *.
    Unlisten(Option<String>),
    Notify {
        channel: String,
        payload: String,
    },
}

datum::thread_safe!(Plan);

/// An item of WITH that runs before the statement's body.
#[derive(Clone, Debug)]
pub enum WithPart {
    Write(Box<WritePlan>),
    /// A query that several parts read, and that must run only once. `is_read_in_part`: each of them may stop early, so
    /// it runs only as far as they read.
    Query {
        query: Box<QueryPlan>,
        is_read_in_part: bool,
    },
}

impl WithPart {
    #[must_use]
    pub fn as_write(&self) -> Option<&WritePlan> {
        match self {
            WithPart::Write(write) => Some(write),
            WithPart::Query { .. } => None,
        }
    }
}

impl Plan {
    /// The query or write that it runs or explains, if it wraps one, and else itself.
    pub fn innermost(&self) -> &Self {
        match self {
            Plan::Explain(explain) => explain.plan.plan.innermost(),
            Plan::DeclareCursor(cursor) => &cursor.query.plan,
            Plan::Copy(copy) if let CopyDirection::To { query } = &copy.direction => &query.plan,
            Plan::Ddl(ddl) if let DdlPlan::CreateTableAs { query, .. } = &**ddl => &query.plan,
            other => other,
        }
    }

    /// Whether it may change data or schema: refused in a read-only transaction (25006).
    pub fn writes(&self) -> bool {
        match self {
            Plan::Write(_) | Plan::WithWrites { .. } | Plan::Ddl(_) => true,
            Plan::WithValues { queries, body, .. } => {
                body.writes() || queries.iter().any(Plan::writes)
            }
            Plan::Copy(copy) => match &copy.direction {
                CopyDirection::From(_) => true,
                CopyDirection::To { query } => query.plan.writes(),
            },
            Plan::DeclareCursor(cursor) => cursor.query.plan.writes(),
            Plan::Oltp(oltp) => oltp.lock.is_some(),
            Plan::Query(query) => query.locks_rows,
            Plan::Explain(explain) => explain.options.analyze && explain.plan.plan.writes(),
            Plan::Empty
            | Plan::Txn(_)
            | Plan::Session(_)
            | Plan::Utility(_)
            | Plan::Ranges(_)
            | Plan::Job(_)
            | Plan::Call(_)
            | Plan::Do(_)
            | Plan::Prepare(_)
            | Plan::Execute(_)
            | Plan::Deallocate(_)
            | Plan::Fetch(_)
            | Plan::CloseCursor(_)
            | Plan::Listen(_)
            | Plan::Unlisten(_)
            | Plan::Notify { .. } => false,
        }
    }
}

#[derive(Clone, Debug)]
pub struct CallPlan {
    pub routine: std::sync::Arc<expr::BoundRoutine>,
    /// Of the input parameters.
    pub args: Vec<Expr>,
    /// For each output parameter, the variable that is its argument.
    pub outputs: Vec<Option<usize>>,
}

/// A query that `optimize` plans when it runs.
#[derive(Clone, Debug)]
pub struct QueryPlan {
    pub rel: Rel,
    pub plans: Plans,
    pub locks_rows: bool,
}

#[derive(Clone, Debug)]
pub struct ExplainPlan {
    pub options: ExplainOptions,
    pub plan: Planned,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ExplainOptions {
    pub analyze: bool,
    pub verbose: bool,
    /// `None`: as by default.
    pub costs: Option<bool>,
    pub timing: Option<bool>,
    pub summary: Option<bool>,
    pub buffers: bool,
    pub settings: bool,
    pub wal: bool,
    /// GENERIC_PLAN: the values of parameters are unknown.
    pub generic: bool,
    /// Shows the outline of the plan.
    pub hints: bool,
    pub format: ExplainFormat,
    /// Of the explained statement.
    pub query_id: i64,
}

/// PREPARE: the session binds `text` as it would bind a Parse message.
#[derive(Clone, Debug)]
pub struct PreparePlan {
    pub name: String,
    /// One entry per declared type; `Unknown` where the statement leaves it to be inferred.
    pub params: Vec<SqlType>,
    pub statement: syntax::Statement,
}

/// EXECUTE: arguments are constant expressions of their own types; the session casts each to its
/// parameter's type by assignment (`expr::coerce_assign`).
#[derive(Clone, Debug)]
pub struct ExecutePlan {
    pub name: String,
    pub args: Vec<Expr>,
    pub into: Option<syntax::options::ExecuteInto>,
}

#[derive(Clone, Debug)]
pub struct CursorPlan {
    pub name: String,
    pub binary: bool,
    /// `None`: as far as it costs nothing.
    pub scroll: Option<bool>,
    /// It matters when, and how often, its functions are called.
    pub is_volatile: bool,
    pub hold: bool,
    pub query: Planned,
}

#[derive(Clone, Debug)]
pub struct FetchPlan {
    pub cursor: String,
    pub direction: FetchDirection,
    /// MOVE: no rows are returned.
    pub is_move: bool,
}
