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
//! outline/           the hints that reproduce a plan, and the verdicts on those that it was given
//! build/             physical operators; the order and methods of joins
//! decisions          what the builder has chosen at each operator
//! read/              the cheapest access to one table
//! estimate, cost     selectivities, and the cost model
//! guide/             what hints and the enable_* settings ask for
//! access/            the accesses that conditions allow
//! partitions         expands scans of partitioned tables
//! prune              removes what nothing reads
//! rewrite/           moves conditions down
//! import             flattens views and subqueries, and defers the select list
//! decorrelate        subqueries as joins
//! logical            the tree; every column has one number in the whole query
//! relations          the leaves that hints can name
//! partition_pruning  the partitions that a plan was made for
//! switches           conditions that parameters turn off
//! index_constants    parameters whose values let a partial index or an indexed expression serve
//! plain_conditions   negations and range tests as plain comparisons
//! folding            expressions of constants
//! conditions         conditions made from others
//! ```
//!
//! Invariants: nothing here performs I/O, waits or reads a clock. Apart from switches and partition pruning, statistics and
//! parameter values steer only the estimates: every plan is right for all of them. Hints choose only among such plans.

mod access;
mod build;
mod cache;
mod conditions;
mod cost;
mod cost_based;
mod decisions;
mod decorrelate;
mod estimate;
mod folding;
mod guide;
mod import;
mod index_constants;
mod logical;
mod outline;
mod partition_pruning;
mod partitions;
mod plain_conditions;
mod prune;
mod read;
mod relations;
mod rewrite;
mod steps;
mod switches;
mod validate;

pub use cost_based::CostBased;
