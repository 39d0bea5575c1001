//! The index advisor: which indexes a recorded workload lacks, and which existing ones it could do without.
//!
//! ```text
//! statements ─▶ what their reads ask for ─▶ candidates ─▶ the best plan of each ─▶ drop what is not worth it ─▶ advice
//!               workload, needs             candidates    search                   search
//!
//! advice      the entry point; puts the findings together
//! hot_keys    indexes that get all inserts at one end
//! existing    unused and redundant indexes, and foreign keys without one
//! search      chooses among the candidates
//! sizes       the size of an index that does not exist
//! candidates  the indexes that could meet the needs
//! workload    the statements that the viewer may learn from, and what they write
//! needs       the conditions and orders of a read, as keys
//! planner     binds and prices a statement on any catalog
//! input       what the caller provides
//! ```
//!
//! Invariants:
//!
//! - Nothing here performs I/O, takes a lock or reads a clock.
//! - No statement is executed, and no routine is called: expressions are evaluated without a session.
//! - No advice rests on a statement that the viewer may not see, or on a table that it may not read in full.

mod advice;
mod candidates;
mod existing;
mod hot_keys;
mod input;
mod needs;
mod planner;
mod search;
mod sizes;
mod workload;

pub use advice::{Report, advise};
pub use input::{Author, Budget, Database, IndexUse, Observed, Recorded};
pub use sizes::index_bytes;
