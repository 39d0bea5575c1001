//! The optimizer: from a bound query to the cheapest physical plan.
//!
//! ```text
//! Rel ──import──▶ logical tree ──rewrite──▶ ──prune──▶ normal form ──build──▶ physical::Node
//!                 └───────── once per statement ─────────┘           └ per statistics and parameters ┘
//!
//! cost_based         implements `plan::optimize::Optimizer`
//! cache              keeps a query's plans between executions
//! steps              runs the steps in order
//! validate/          checks the result of each step, in builds with debug assertions
//! build/             physical operators; the order and methods of joins
//! read/              the cheapest access to one table
//! estimate, cost     selectivities, and the cost model
//! access/            the accesses that conditions allow
//! partitions         expands scans of partitioned tables
//! prune              removes what nothing reads
//! rewrite/           moves conditions down
//! import             flattens views and subqueries, and defers the select list
//! decorrelate        subqueries as joins
//! logical            the tree; every column has one number in the whole query
//! partition_pruning  the partitions that a plan was made for
//! switches           conditions that parameters turn off
//! index_constants    parameters whose values let a partial index or an indexed expression serve
//! plain_conditions   negations and range tests as plain comparisons
//! folding            expressions of constants
//! conditions         conditions made from others
//! ```
//!
//! Invariants: nothing here performs I/O, waits or reads a clock. Apart from switches and partition pruning, statistics and
//! parameter values steer only the estimates: every plan is right for all of them.

mod access;
mod build;
mod cache;
mod conditions;
mod cost;
mod cost_based;
mod decorrelate;
mod estimate;
mod folding;
mod import;
mod index_constants;
mod logical;
mod partition_pruning;
mod partitions;
mod plain_conditions;
mod prune;
mod read;
mod rewrite;
mod steps;
mod switches;
mod validate;

pub use cost_based::CostBased;
