//! The vectorized executor: runs the large parts of plans on Arrow arrays, on one node or on several.
//!
//! [`Engine`] implements the row executor's [`VectorizedEngine`](executor::execution::VectorizedEngine). From the top down:
//!
//! ```text
//! operators/         sorts, aggregates and joins on DataFusion; exchanges between nodes
//! column_cache/      compressed columns for scans of whole tables
//! runtime_filter.rs  tests that a join or a top-N sort gives to the scans below it
//! kernels/           expressions, a column at a time
//! arrays/            datums in Arrow arrays
//! runtime.rs         the node's memory budget, for DataFusion
//! spill.rs           the node's spill files, for DataFusion
//! fault.rs           errors on their way through DataFusion
//! ```
//!
//! Invariants: no other crate depends on DataFusion or Arrow. No operator here writes a row. DataFusion's optimizer and
//! functions decide no result where they differ from PostgreSQL's.

mod arrays;
pub mod column_cache;
mod fault;
mod kernels;
mod operators;
mod runtime;
mod runtime_filter;
mod spill;

pub use operators::{Engine, distributed};
