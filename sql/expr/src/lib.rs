//! Typed expressions: what an operator or function name means for given types, and what it computes.
//!
//! ```text
//!   planner                                expr                                   executors
//!   name + argument expressions ──▶ Resolver (PostgreSQL chapter 10) ──▶ Expr ──▶ expr.eval(&row, &ctx)
//!                                     │ registry: every overload             ──▶ bound.call(&args, &ctx)   (DataFusion UDFs)
//!                                     └─▶ aggregate / window / set calls     ──▶ Accumulator, WindowInput, rows
//! ```
//!
//! One worked example: `'12' + 1`. The planner hands `Expr::unknown("12", position)` and `Expr::int4(1)` to
//! `resolver.resolve_operator("+", ..)`; the unknown literal takes the other side's type, is parsed now ("invalid
//! input syntax" would carry its position), and the answer is a `Call` of the kernel for (int4, int4).
//!
//! ```text
//! tree.rs         Expr, and walks over it          context.rs     EvalContext, SessionFacts: what kernels may ask
//! evaluate.rs     Expr on one row                  registry.rs    FunctionDef, BoundFunction, the table of overloads
//! resolve/        names and types -> overloads     cast.rs        which casts exist, and their kernels
//! operators/      kernels behind operators         functions/     kernels behind names
//! regex/          regular expressions              ctype.rs       letters and their cases
//! aggregates/     accumulators                     window.rs      window functions over one partition
//! work.rs         cancellation of long loops       same.rs        when two expressions are the same
//! routine_call.rs calls of user-defined functions and aggregates
//! sql_json/       the functions behind SQL/JSON syntax
//! copy_names.rs   regclass and similar types in COPY
//! portable.rs     expressions in the plans that nodes send each other
//! defined/        enums, composite types and domains
//! value_set.rs    long IN lists as hash sets       print.rs       Expr as SQL text
//! jsonpath/       SQL/JSON paths over jsonb        routines.rs    functions by oid and name: regproc
//! ```
//!
//! Absences: expr knows no tables, no rows on disk, no sessions (it asks `SessionFacts`), no async, no parser.
//! Every kernel exists once per function and types; the row path and the DataFusion path call the same one.

pub mod aggregates;
mod args;
pub mod cast;
pub mod context;
pub mod copy_names;
mod ctype;
pub mod defined;
mod error;
mod evaluate;
mod functions;
mod json_build;
mod json_text;
mod jsonpath;
mod like;
mod operands;
mod operators;
mod portable;
pub mod print;
mod regex;
pub mod registry;
pub mod regoper;
pub mod resolve;
mod routine_call;
pub mod routines;
mod same;
pub mod session_facts;
mod sort_key;
pub mod sql_json;
pub mod tree;
mod value_set;
pub mod window;
pub mod work;

pub use aggregates::Accumulator;
pub use cast::BoundCast;
pub use context::{EvalContext, OwnedContext};
pub use ctype::Ctype;
pub use error::{EvalResult, ExprError, Result};
pub use evaluate::number_key;
pub use functions::replication::ReplicationCall;
pub use functions::sets::Integers;
pub use functions::{search, trigram};
pub use registry::{
    AggregateDef, ArgPattern, BoundFunction, FuncRef, FunctionDef, FunctionKind, Invocation,
    Kernel, RecordShape, Volatility,
};
pub use resolve::{
    AggregateCall, CallOptions, CoercionContext, ParamModifier, ParamTypes, ResolvedCall, Resolver,
    SetCall, WindowCall,
};
pub use routine_call::{AggregateSteps, BoundRoutine, RoutineForm};
pub use same::is_identical;
pub use session_facts::{NoSession, SessionFacts};
pub use tree::{BoolTest, Comparison, Expr, Position, Subscript};
pub use window::{Frame, WindowFunction, WindowInput, WindowValue};
