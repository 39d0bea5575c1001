//! Runs a plan in a transaction that has been begun.
//!
//! ```text
//! context.rs        ExecContext: all that one execution works with
//! host.rs           what it may ask of its session and server
//! limits.rs         its time limits
//! dispatch.rs       hands a plan to the executor for its kind
//! calls.rs          expressions that call routines
//! nested.rs         the entry through which routines run statements
//! roles.rs          the role for code that a statement runs implicitly
//! rows/             the row executor, for the optimizer's plans
//! relational/       their large parts, on DataFusion
//! spill.rs          temporary files
//! vector/           expressions, a column at a time
//! runtime_filter.rs tests that a join or a top-N sort gives to the scans below it
//! oltp/             reads of one table that need no optimizer
//! access.rs         the rows of a table, by keys and spans of an index
//! inverted/         the same by an inverted index
//! nearest/          vector indexes
//! partitions.rs     the partitions that a statement needs
//! hits.rs           those rows before they are decoded
//! stored_filter.rs  conditions that are tested on them, here or at the range
//! columns/          the column cache, for scans of whole tables
//! prefetch.rs       keys that were read ahead for a subquery
//! statistics/       what the optimizer knows of tables
//! write/            the Write operator: constraints, indexes, foreign keys, RETURNING
//! copy/             COPY in both directions
//! ddl/              schema changes and their backfills
//! explain/          EXPLAIN
//! outcome.rs        what a statement answers: a row stream, a tag, or a COPY
//! parts.rs          queries that lock their rows as the client fetches them
//! suspended.rs      queries that call volatile functions only for the rows that are fetched
//! current_rows.rs   the rows that WHERE CURRENT OF means
//! row_locks.rs      errors and clean-up of row locks
//! displaced.rs      snapshot rows whose unique values the transaction has reused
//! table_code.rs     a table's codecs and compiled constraints
//! usage.rs          counts scans and changes of each table and index
//! stored_row.rs     rows that are sent without being decoded
//! sequence.rs       sequence values, in cached blocks
//! number_blocks.rs  hidden row ids, in cached blocks
//! ```
//!
//! This folder and those in it may import `error`, `cpu` and `settings`, and no other part of this
//! crate. A test checks that.

pub mod access;
pub mod built_in_routines;
pub mod calls;
pub mod change_log;
pub mod columns;
pub mod context;
pub mod copy;
pub mod current_rows;
pub mod ddl;
pub mod dispatch;
pub mod displaced;
pub mod explain;
pub mod hits;
pub mod host;
#[cfg(test)]
#[path = "../../../crates/query/tests/it/support/mod.rs"]
mod in_process_cluster;
mod inverted;
pub mod limits;
pub mod nearest;
pub mod nested;
pub mod number_blocks;
pub mod oltp;
pub mod outcome;
pub mod partitions;
pub mod parts;
pub mod point;
pub mod prefetch;
pub mod relational;
mod roles;
pub mod row_locks;
pub mod row_subqueries;
pub mod rows;
mod runtime_filter;
pub mod sequence;
pub mod spill;
pub mod statistics;
pub mod stored_filter;
pub mod stored_row;
pub mod suspended;
pub mod table_code;
pub mod usage;
mod vector;
pub mod write;
