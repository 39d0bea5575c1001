//! The plans that a node's statements have run with, and how long they took.
//!
//! ```text
//! report.rs     adds up the histories of several nodes
//! history.rs    the statements of one node: their bounds, and which of them must be saved
//! statement.rs  the plans of one statement, and when a new one counts as slower
//! ```
//!
//! Invariants: nothing here performs I/O or reads a clock, and nothing holds a literal or a parameter's value.

mod history;
mod report;
mod statement;

pub use history::{Changes, History, Report, Selection, StatementKey};
pub use report::merge;
pub use statement::{Execution, Finding, PinUse, StatementHistory};
