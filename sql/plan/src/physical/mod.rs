//! The physical plan: what the executors run and EXPLAIN prints. `optimize` makes it from a `Rel`.
//!
//! `select o.total from users u join orders o on o.user_id = u.id where u.email = $1`:
//!
//! ```text
//! Project [#2]
//!   Join Inner, Lookup, on #0 = #0            [u.id][o.user_id, o.total]
//!     Read users, index users_email = $1      [u.id]
//!     Read orders, index orders_user = #0     [o.user_id, o.total]; #0 is of the left row
//! ```
//!
//! `Expr::Column` is a position in the operator's input. `Expr::Subquery` is a correlation variable: one of the
//! `bindings` of the nearest [`Apply`] above. `Expr::OuterColumn` does not occur.
//!
//! A plan is right for any statistics, and for any parameter values that set its query's switches alike; those only decide how fast it is. Operators share
//! their parts through `Arc`, so running a cached plan copies no expression.

mod estimate;
mod portable;

pub use estimate::{Estimate, bounded};

use crate::access::Access;
use crate::partitions::PartitionTree;
use crate::rel::{
    AggregateCall, ApplyKind, CteId, Field, ProjectItem, Rel, RowSource, Sample, SortKey,
    TableFunctionCall, VirtualTableRef, WindowCall,
};
use catalog::{Oid, TableDescriptor};
use datum::Datum;
use expr::{EvalContext, Expr};
use serde::{Deserialize, Serialize};
use std::collections::HashMap;
use std::sync::Arc;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Node {
    pub op: Op,
    pub fields: Vec<Field>,
    pub estimate: Estimate,
}

datum::thread_safe!(Node);

#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Op {
    Read(Arc<Read>),
    Values(Arc<[Vec<Expr>]>),
    Functions {
        functions: Arc<[TableFunctionCall]>,
        ordinality: bool,
    },
    Filter {
        input: Arc<Node>,
        predicate: Arc<Expr>,
    },
    /// Runs `input` only if `condition`, which reads no column, holds.
    Gate {
        input: Arc<Node>,
        condition: Arc<Expr>,
    },
    Project {
        input: Arc<Node>,
        exprs: Arc<[Expr]>,
    },
    ProjectSet {
        input: Arc<Node>,
        items: Arc<[ProjectItem]>,
    },
    Join(Arc<Join>),
    Apply(Arc<Apply>),
    Aggregate(Arc<Aggregate>),
    Sort(Arc<Sort>),
    Limit(Arc<Limit>),
    /// The first row of each run of equal `keys`.
    DistinctOn {
        input: Arc<Node>,
        keys: Arc<[Expr]>,
    },
    /// The rows of each input in turn.
    Append(Arc<[Arc<Node>]>),
    /// DataFusion runs the input, down to the operators that only the row executor has.
    Vectorized(Arc<Node>),
    Exchange(Arc<Exchange>),

    // The others run only on the session's node. They must come last: serde does not count them when it deserializes.
    /// Keeps each row with the sample's probability.
    #[serde(skip)]
    Sample {
        input: Arc<Node>,
        sample: Arc<Sample>,
    },
    /// A system relation's `columns`, by ordinal.
    #[serde(skip)]
    Virtual {
        table: VirtualTableRef,
        /// It may leave out the rows with other keys. A filter or a join above tests the key again.
        key: Option<Arc<SystemKey>>,
        columns: Arc<[usize]>,
    },
    /// Fields: [input][one per call]. The calls share their partition and order, by which the input is sorted.
    #[serde(skip)]
    Window {
        input: Arc<Node>,
        calls: Arc<[WindowCall]>,
    },
    /// INTERSECT, or else EXCEPT.
    #[serde(skip)]
    SetOp {
        intersect: bool,
        all: bool,
        left: Arc<Node>,
        right: Arc<Node>,
    },
    /// Each query runs at most once, and only as far as it is read. It may read the ones before it.
    #[serde(skip)]
    With {
        queries: Vec<WithQuery>,
        body: Arc<Node>,
    },
    /// The rows of a WITH query, of a writing one, or of the working table of a [`Recursion`].
    #[serde(skip)]
    WithRef {
        id: CteId,
        name: String,
        /// Only the rows for which these pairs are equal, by a hash table: the first over the row, the second over no row.
        keys: Arc<[(Expr, Expr)]>,
    },
    #[serde(skip)]
    Recursion(Arc<Recursion>),
    #[serde(skip)]
    Lock(Arc<Lock>),
    #[serde(skip)]
    DynamicAppend(Arc<DynamicAppend>),
    /// The right side of a lookup join, if that is more than one read. The read that `input` begins with, or each arm of that union,
    /// computes its keys from *key rows*: the fields `keys` of the join's left rows.
    #[serde(skip)]
    Keyed {
        input: Arc<Node>,
        keys: Arc<[usize]>,
    },
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Read {
    #[serde(with = "portable::descriptor")]
    pub table: Arc<TableDescriptor>,
    pub alias: Option<String>,
    pub access: Access,
    /// What the access does not guarantee, over the table's columns by ordinal.
    pub filter: Option<Expr>,
    /// The ordinals of the output. The number of the table's columns stands for the hidden row id.
    pub columns: Vec<usize>,
    /// An operator above relies on the order of its rows.
    pub keeps_order: bool,
    pub division: Division,
}

/// How the workers of a distributed plan share a read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Division {
    /// A node that runs it reads all of it.
    Whole,
    /// Each worker reads only the spans that it was assigned.
    BySpans,
    /// The same, and rows that are equal in the first column of the table's key go to one worker.
    Aligned,
}

/// A column by which a system relation is looked up.
#[derive(Clone, Debug)]
pub struct SystemKey {
    pub ordinal: usize,
    /// Each is a value or an array of them. In a lookup join they are over the left row.
    pub values: Vec<Expr>,
}

/// Moves the rows of `input` between the nodes of a distributed plan. The optimizer makes none: they depend on where the rows are
/// when the plan runs.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Exchange {
    pub input: Arc<Node>,
    pub routing: Routing,
    /// The fields that are sent. The others arrive as NULL.
    pub columns: Vec<usize>,
    /// The coordinator runs `input`, instead of the workers.
    pub is_from_coordinator: bool,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Routing {
    /// To the coordinator.
    Gather,
    /// To every worker.
    Broadcast,
    /// To the worker that a hash of these keys selects.
    Repartition(Vec<Expr>),
    /// To every worker, for the runtime filters of the hash join above. The join then keeps only what `Repartition` would have sent.
    BroadcastAndKeep(Vec<Expr>),
    /// To the worker that reads the rows with this integer key, in the aligned read that probes the hash join above.
    ToOwner(Box<Expr>),
}

/// Fields: [left][right], and [left] alone for Semi and Anti.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Join {
    pub kind: JoinType,
    pub method: JoinMethod,
    pub left: Arc<Node>,
    pub right: Arc<Node>,
    /// Equal pairs of one type: the first over the left row, the second over the right row.
    pub on: Vec<(Expr, Expr)>,
    /// The rest of the condition, over [left][right].
    pub filter: Option<Expr>,
    /// An operator above relies on the order of the left rows.
    pub keeps_order: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum JoinType {
    Inner,
    Left,
    Full,
    Semi,
    Anti,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum JoinMethod {
    /// The right rows are hashed by `on`; without `on`, each is tried. Keeps the left order.
    HashRight,
    /// The left rows are hashed.
    HashLeft,
    /// `right` is a [`Read`] whose keys are computed from the left row, many rows at a time, or [`Op::Keyed`].
    /// Keeps the left order.
    Lookup,
}

/// Runs `right` for each left row. Fields: [left][what `kind` adds].
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Apply {
    /// Its tests are over [left][right].
    pub kind: ApplyKind,
    pub left: Arc<Node>,
    pub right: Arc<Node>,
    /// The correlation variables of `right`, over the left row.
    pub bindings: Vec<Expr>,
    /// As in `RelNode::Apply`.
    pub guard: Option<Expr>,
    /// Equal bindings give the same right rows, so these may be kept.
    pub is_repeatable: bool,
    /// `right` calls volatile functions.
    pub is_volatile: bool,
    /// If the test is `a = b` of ANY or `a <> b` of ALL: the pairs of their fields. Each has one of `a` over the left row, and one of
    /// `b` of its type over the right row.
    pub hashed: Vec<(Expr, Expr)>,
}

/// Fields: [groups][calls]. Without groups there is exactly one row. DISTINCT is an aggregate without calls.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Aggregate {
    pub input: Arc<Node>,
    pub groups: Vec<Expr>,
    pub calls: Vec<AggregateCall>,
    /// The input is sorted by these of `groups`, so a group is complete when one of them changes.
    pub presorted: Vec<usize>,
    /// The input may be computed by several threads, in any order.
    pub is_parallel: bool,
    pub step: Step,
}

/// A distributed plan may compute an aggregate in two steps.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Step {
    Whole,
    /// Gives the state of each call: see [`AggregateCall::merged_by`].
    Partial,
    /// Each call takes such states as its argument, unless it is DISTINCT.
    Final,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Sort {
    pub input: Arc<Node>,
    pub keys: Vec<SortKey>,
    /// The input is already sorted by so many of the keys.
    pub presorted: usize,
    /// That order is only rough, as a vector index gives it. The first rows up to `bound` are taken, and sorted by all keys.
    pub is_rough: bool,
    /// Only the first rows are read: the LIMIT and OFFSET above.
    pub bound: Option<(Expr, Option<Expr>)>,
    /// As for an [`Aggregate`].
    pub is_parallel: bool,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Limit {
    pub input: Arc<Node>,
    /// int8 over no columns; NULL is no limit.
    pub limit: Option<Expr>,
    pub offset: Option<Expr>,
    /// WITH TIES.
    pub ties: Option<Vec<SortKey>>,
}

#[derive(Clone, Debug)]
pub struct WithQuery {
    pub id: CteId,
    pub name: String,
    pub node: Arc<Node>,
    /// As in `Cte`.
    pub is_read_in_part: bool,
}

/// As `RelNode::RecursiveUnion`.
#[derive(Debug)]
pub struct Recursion {
    pub id: CteId,
    pub name: String,
    pub all: bool,
    pub base: Arc<Node>,
    pub step: Arc<Node>,
}

/// FOR UPDATE and its kin, as `RelNode::LockRows`.
#[derive(Debug)]
pub struct Lock {
    pub input: Arc<Node>,
    pub sources: Vec<RowSource>,
    /// What `input` was planned from: READ COMMITTED evaluates it again over rows that have changed.
    pub query: Arc<Rel>,
    /// The values of the outer columns of `query`, by depth and index.
    pub outer: Vec<((usize, usize), Expr)>,
}

/// An Append that decides while it runs which arms it reads, or which arm gives the next row.
#[derive(Debug)]
pub struct DynamicAppend {
    pub arms: Vec<Arc<Node>>,
    /// Each arm is sorted by these keys, and the result is too. Without keys, the arms are read in turn.
    pub merge_keys: Vec<SortKey>,
    pub pruning: Option<RuntimePruning>,
}

/// Selects among arms that read partitions, by correlation variables and by the key rows of [`Op::Keyed`].
#[derive(Debug)]
pub struct RuntimePruning {
    pub tree: Arc<PartitionTree>,
    /// Over [key row][the partitioned table's columns]. The arms or the join test them again.
    pub conjuncts: Vec<Expr>,
    /// Zero if it does not prune by key rows.
    pub key_width: usize,
    /// The position of each partition's arm. The optimizer has pruned those without one.
    pub arms: HashMap<Oid, usize>,
}

impl RuntimePruning {
    /// The positions of the arms that can have rows for `key_row`.
    pub fn arms_for(&self, key_row: &[Datum], eval: &EvalContext<'_>) -> Vec<usize> {
        let leaves = self.tree.leaves_for(&self.conjuncts, self.key_width, key_row, eval);
        leaves.iter().filter_map(|leaf| self.arms.get(&leaf.oid).copied()).collect()
    }
}

impl Node {
    /// The nodes directly below.
    pub fn inputs(&self) -> Vec<&Arc<Node>> {
        match &self.op {
            Op::Read(_)
            | Op::Virtual { .. }
            | Op::Values(_)
            | Op::Functions { .. }
            | Op::WithRef { .. } => Vec::new(),
            Op::Sample { input, .. }
            | Op::Filter { input, .. }
            | Op::Gate { input, .. }
            | Op::Project { input, .. }
            | Op::ProjectSet { input, .. }
            | Op::Window { input, .. }
            | Op::DistinctOn { input, .. }
            | Op::Keyed { input, .. }
            | Op::Vectorized(input) => vec![input],
            Op::Exchange(exchange) => vec![&exchange.input],
            Op::Join(join) => vec![&join.left, &join.right],
            Op::Apply(apply) => vec![&apply.left, &apply.right],
            Op::Aggregate(aggregate) => vec![&aggregate.input],
            Op::Sort(sort) => vec![&sort.input],
            Op::Limit(limit) => vec![&limit.input],
            Op::Append(inputs) => inputs.iter().collect(),
            Op::DynamicAppend(append) => append.arms.iter().collect(),
            Op::SetOp { left, right, .. } => vec![left, right],
            Op::With { queries, body } => {
                queries.iter().map(|query| &query.node).chain([body]).collect()
            }
            Op::Recursion(recursion) => vec![&recursion.base, &recursion.step],
            Op::Lock(lock) => vec![&lock.input],
        }
    }
}
