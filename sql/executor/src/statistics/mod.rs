//! Table statistics: how they are computed, and what this node knows of them.
//!
//! ```text
//! sample.rs       a uniform sample of a table's rows, in bounded memory
//! summary.rs      a column's statistics from its sampled values; pure
//! combinations.rs the same for a group of columns
//! uncommitted.rs  the rows that a transaction has changed and the tables that it has analyzed
//! cache.rs        the statistics that the planner asks for
//! activity.rs     committed changes per table, and which table is due for an automatic analysis
//! ```
//!
//! ```text
//! writer, ANALYZE ─▶ uncommitted ── COMMIT ─▶ activity ─▶ background analysis ─▶ store ─▶ every node's cache
//!                                         └──────────────────────────────────────▲
//! ```
//!
//! The background tasks, and all reads and writes of stored statistics, are in `server/statistics`.

pub mod activity;
mod cache;
mod combinations;
pub mod sample;
mod summary;
pub mod uncommitted;

pub use cache::{Preview, Statistics};
