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
//! Imports run down this list:
//!
//! ```text
//! portable, print      expressions in the plans that nodes send each other, and as SQL text
//! sql_json, sort_key   calls of functions that SQL cannot name
//! routine_call         calls of user-defined functions and aggregates
//! series, trigram      the parts of built-in functions that planners and executors share
//! query_rewrite        the same for `ts_rewrite`
//! copy_names           regclass and similar types in COPY
//! resolve              names and argument types to overloads
//! evaluate, needs      Expr on one row; the large values that it needs for that
//! cast                 which casts exist, and their kernels
//! regoper, routines    operators and functions by OID and by name
//! registry             the table of overloads, and the installed library that fills it
//! tree                 Expr, and the functions and casts that its nodes hold
//! accumulator, window  aggregates and window functions as executors drive them
//! work, limits         cancellation of long loops, and the largest value
//! context              EvalContext: all that an evaluation sees besides the row
//! session_facts        what kernels may ask of a session
//! bound_routine        a routine of the catalog with the types of one call
//! ctype, error         letters and their cases; the results of evaluation
//! ```
//!
//! Absences: expr knows no tables, no rows on disk, no sessions (it asks `SessionFacts`), no async, no parser. It registers no
//! overload: a program calls `functions::install` first, and a look-up without that panics.
//! Every kernel exists once per function and types; the row path and the DataFusion path call the same one.

mod accumulator;
mod bound_routine;
pub mod cast;
mod commit_timestamp;
mod context;
pub mod copy_names;
pub mod ctype;
mod error;
mod evaluate;
pub mod limits;
mod needs;
mod portable;
pub mod print;
pub mod query_rewrite;
pub mod registry;
pub mod regoper;
pub mod resolve;
mod routine_call;
pub mod routines;
pub mod series;
pub mod session_facts;
mod sort_key;
pub mod sql_json;
mod tree;
pub mod trigram;
mod window;
pub mod work;

pub use accumulator::Accumulator;
pub use bound_routine::{BoundRoutine, RoutineForm};
pub use cast::CoercionContext;
pub use context::{EvalContext, OwnedContext};
pub use ctype::Ctype;
pub use error::{EvalResult, Result, wrong_arguments};
pub use evaluate::stack_arrays;
pub use needs::Needs;
pub use resolve::{
    AggregateCall, CallOptions, ParamModifier, ParamTypes, ReleasedResults, ResolvedCall, Resolver,
    SetCall, WindowCall,
};
pub use series::Integers;
pub use session_facts::{NoSession, ReplicationCall, SessionFacts};
pub use tree::{
    AggregateDef, AggregateSteps, ArgPattern, BoolTest, BoundCast, BoundFunction, Comparison,
    DomainRules, Expr, FuncRef, FunctionDef, FunctionKind, IntegerOp, Invocation, Kernel, Position,
    RowPair, SetKernel, Subscript, TypeConstraints, Volatility, is_identical,
};
pub use window::{Frame, WindowFunction, WindowInput, WindowValue};
