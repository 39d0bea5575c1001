//! Runs a plan in a transaction that has been begun. Each module imports only those below it.
//!
//! ```text
//! Statements
//!   statement          the entry, and what a statement answers
//!   copy, explain, analyze
//!   partition_choice   the partitions that an execution can use, known before it begins
//!   vector_build       the tree of a new vector index
//!   fill               the rows of CREATE TABLE AS
//!   parts              queries that lock their rows as the client fetches them
//!   dispatch           hands a query or a write to the executor for its kind
//!   built_in_routines  functions that run statements, such as crosstab
//!   nested             the entry through which routines run statements
//! Executors
//!   write              changes of rows: constraints, indexes, foreign keys, triggers, RETURNING
//!   row_subqueries     subqueries over a written row
//!   oltp, point        reads of one table that need no optimizer
//!   rows               the row operators, for the optimizer's plans
//! What the executors share
//!   stream             rows as they are asked for
//!   suspended          queries that call volatile functions only for the rows that are fetched
//!   calls, projection  expressions on a row, with and without calls of routines
//!   distribution       whether a plan might run on other nodes
//!   change_log         the records of published tables
//!   large_objects      connects statements to the crate of that name
//!   row_locks          errors and clean-up of row locks
//!   partitions         the partitions that a statement needs
//!   pages              reads a table ahead of a schema change
//!   access             the rows of a table, by keys and spans of an index
//!   inverted, vector_index  the same by those kinds of index
//!   execution          operators' interface and contexts; traits for the session and the vectorized executor
//! State of a statement or a transaction
//!   deferred           checks and triggers that wait for COMMIT
//!   displaced          snapshot rows whose unique values the transaction has reused
//!   unseen             hides the writes of WITH queries from the rest of their statement
//!   current_rows       the rows that WHERE CURRENT OF means
//!   prefetch           keys that were read ahead for a subquery
//!   profile            counters for EXPLAIN ANALYZE
//!   progress           how far a schema change has come
//! Tables
//!   hits, stored_row   rows before they are decoded
//!   large_values       fetches the values that are stored outside their rows
//!   stored_filter      conditions that are tested on them, here or at the range
//!   table_code         a table's codecs and compiled constraints
//!   vector_queue       the changed rows of a vector index
//!   statistics, usage  what the optimizer knows of tables; counts of scans and changes
//!   sequence, number_blocks  sequence values and hidden row ids, in cached blocks
//! ```
//!
//! Invariants: nothing here knows a session except as [`Host`](execution::Host) and [`Nested`](nested::Nested). Nothing here
//! depends on DataFusion or Arrow. No statement's transaction begins or commits here.

pub mod access;
pub mod analyze;
pub mod built_in_routines;
pub mod calls;
pub mod change_log;
pub mod copy;
pub mod current_rows;
pub mod deferred;
pub mod dispatch;
pub mod displaced;
pub mod distribution;
pub mod execution;
pub mod explain;
pub mod fill;
pub mod hits;
#[cfg(test)]
#[path = "../../../crates/query/tests/it/support/mod.rs"]
mod in_process_cluster;
mod inverted;
pub mod large_objects;
pub mod large_values;
pub mod nested;
pub mod number_blocks;
pub mod oltp;
pub mod pages;
pub mod partition_choice;
mod partitions;
pub mod parts;
pub mod point;
mod prefetch;
pub mod profile;
pub mod progress;
pub mod projection;
mod row_locks;
mod row_subqueries;
pub mod rows;
pub mod sequence;
pub mod statement;
pub mod statistics;
pub mod stored_filter;
pub mod stored_row;
pub mod stream;
pub mod suspended;
pub mod table_code;
mod unseen;
mod usage;
pub mod vector_build;
pub mod vector_index;
pub mod vector_queue;
pub mod write;
