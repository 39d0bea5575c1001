//! Plans: what the binder and the optimizer make, and the executors run.
//!
//! ```text
//! Statement ── binder ──▶ Planned, with a Rel for each query ── optimizer ──▶ physical::Node
//!
//! statement/    `Planned`, and the plan of each kind of statement
//! steering      the pin and the hints of one execution
//! optimize      the optimizer's interface
//! hints/        hints, and the outlines of plans
//! options       the settings that the optimizer heeds
//! physical/     the operators that the executors run
//! access/       the ways to a table's rows, and their spans of keys
//! rel/          the relational tree of a bound query
//! implication   whether conditions imply a partial index's predicate
//! conditions    facts about expressions
//! keys          which expressions and types can bound a key
//! partition_pruning  the partitions that conditions allow
//! partitions    the bound keys of a partitioned table
//! collation     the collation that an expression derives
//! stack         stack for deep plans
//! ```
//!
//! Invariants: nothing here chooses between plans, performs I/O or reads a clock. Nothing here knows DataFusion or transactions.

pub mod access;
mod collation;
pub mod conditions;
pub mod hints;
mod implication;
pub mod keys;
pub mod optimize;
mod options;
mod partition_pruning;
mod partitions;
pub mod physical;
mod rel;
pub mod stack;
mod statement;
pub mod steering;

pub use access::{Access, KeyBound, KeyPart, KeyRange, PatternKind};
pub use collation::{Collation, innermost};
pub use implication::implies;
pub use partition_pruning::is_key_part;
pub use partitions::{PartitionConstraint, PartitionTree, Route};
pub use rel::again::SourceRows;
pub use rel::label::Label;
pub use rel::walk::NODES_PER_OPERATOR;
pub use rel::{
    AggregateCall, ApplyKind, Cte, CteId, Field, Frame, FrameBound, JoinKind, ProjectItem, Rel,
    RelNode, RowLock, RowSource, Sample, SetCall, SortKey, SourceId, TableFunctionCall,
    TableFunctionSource, VirtualTableRef, WindowCall, WindowFunction, one_row,
};
pub use statement::copy::{CopyDirection, CopyField, CopyFrom, CopyPlan};
pub use statement::ddl::programs::{AlterRoutine, PolicyChange, RoutineChange, TriggerChange};
pub use statement::ddl::{
    AlterDatabase, AlterRelation, AlterSchema, AlterSequence, AlterTable, CommentTarget, DdlPlan,
    LargeObjectChange, NewConstraint,
};
pub use statement::oltp::OltpPlan;
pub use statement::session::{JobPlan, MaintainedTable, RangesPlan, SessionPlan, UtilityPlan};
pub use statement::write::{
    Check, ConflictAction, DeleteOp, InsertOp, InsertSource, MergeAction, MergeOp, OnConflict,
    PolicyChecks, Returning, RowCheck, Subqueries, TargetSource, UndecidedArbiters, UpdateOp,
    WriteOp, WritePlan,
};
pub use statement::{
    CallPlan, CursorPlan, ExecutePlan, ExplainOptions, ExplainPlan, FetchPlan, OutColumn, Plan,
    Planned, PreparePlan, QueryPlan, RelationUse, Tag, WithPart,
};
