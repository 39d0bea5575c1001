//! The interfaces of a running statement: what an operator is, what it runs with, and what it may ask of the crates above.
//!
//! ```text
//! Operator::next(&QueryContext) ─▶ ExecContext ─▶ Host ─▶ Shared ─▶ VectorizedEngine ─▶ more operators
//!                 one subplan      one statement  session  node
//!
//! operator.rs     Operator, and the Input through which a reader pulls from it
//! query.rs        QueryContext, which may hold these three:
//!   with_frame.rs   the rows of a WITH query
//!   shared_scan.rs  one scan that several threads read
//!   unfetched.rs    the rows that a cursor has found and not locked
//! context.rs      ExecContext          roles.rs   the role for code that it runs implicitly
//! host.rs         what the session implements
//! engine.rs       what the crate `vectorized` implements
//! ```
//!
//! No operator is implemented here.

mod context;
mod engine;
mod host;
mod operator;
mod query;
mod roles;
mod shared_scan;
mod unfetched;
mod with_frame;

pub use context::{ChosenPartitions, ExecContext, Named};
pub use engine::{ColumnRead, ColumnScan, Fragment, ScanStep, VectorizedEngine};
pub(crate) use host::disk_gate;
pub use host::{
    AuthorityHost, ClusterHost, Host, RoutineHost, Shared, TransactionHost, TriggerCall, groups_of,
};
pub(crate) use operator::{ALL, BATCH_ROWS, has_room};
pub use operator::{Batch, Demand, Input, Operator};
pub use query::QueryContext;
pub use shared_scan::cut_span;
pub use shared_scan::{SharedScan, between, cut_at, readers_max};
pub(crate) use unfetched::{Pending, Unfetched};
pub(crate) use with_frame::{Frame, FrameState};
