//! The binder: what the names and types of a statement mean, and the plan that follows.
//!
//! If `t` has the primary key `id int4`, then `select a from t where id = $1` becomes
//! `Planned { params: [Int4], columns: [a], plan: Oltp { access: PkGet { key: [$1] }, project: [#1] } }`.
//!
//! Each construct is bound by a function in the module named for it. The functions share one `Binder`, which holds the
//! scopes and what has been found so far.
//!
//! ```text
//! bind            the entry point
//! statement/      dispatch; COPY, EXPLAIN, settings, cursors, jobs
//! authorize/      checks the privileges that a bound statement needs
//! ddl/            the binder of schema statements
//! definitions/    stored SQL: views, defaults, checks, routine bodies
//! deparse/        prints a bound tree as SQL
//! query/          queries, expressions and writes
//! hinting         names relations for hints and pins
//! planned         a bound query as a plan
//! oltp            queries that one table's keys answer
//! simplify        EXISTS and IN as joins
//! xmin_order      refuses an ordering by xmin
//! types           type names
//! noting          fills in the notes
//! state           `Binder`
//! findings        what the statement uses and needs
//! notes           what the printer needs to know of a tree
//! scope           the visible columns, and the queries around
//! facts           name lookups for constants
//! built_in_names  where built-in objects stand in the search path
//! context         what the session provides
//! ```
//!
//! Invariants: nothing here performs I/O, waits, or reads a clock or statistics. No plan is returned for a statement that its role
//! may not run. A missing feature is an error that names it, never a plan that ignores it. Queries know nothing of `ddl`.

mod authorize;
mod bind;
mod built_in_names;
mod context;
mod ddl;
mod definitions;
mod deparse;
mod facts;
mod findings;
mod hinting;
mod notes;
mod noting;
mod oltp;
mod planned;
mod query;
mod scope;
mod simplify;
mod state;
mod statement;
mod types;
mod xmin_order;

pub use bind::{bind, constant};
pub use built_in_names::{hides_built_in, type_named};
pub use context::BindContext;
pub use definitions::borrowing::{Borrower, objects_within};
pub use definitions::expiration::check_expiration;
pub use definitions::{
    bind_trigger_condition, check_definition, domain_check, may_have_effects, objects_used,
    print_definition, respell_definition, row_filter, view_shape,
};
pub use query::from::partitions::{partition_constraint, partition_tree};
pub use query::scalar::inline::body_statements;
pub use query::scalar::routine_call::bound_routine;
pub use query::scalar::variables::{column_type, conversion, routine_variables};
