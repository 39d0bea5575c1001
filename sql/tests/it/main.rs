//! Statements through sessions. One binary, since each would link DataFusion.

mod collations;
mod constraints;
mod copying;
mod deep_calls;
mod explain;
mod fast_paths;
mod golden_plans;
mod hand_off;
mod harness;
mod hash_partitions;
mod ignored_options;
#[path = "../../../crates/query/tests/it/support/mod.rs"]
mod in_process_cluster;
mod large_statements;
mod lenient_syntax;
mod locks;
mod long_computations;
mod notification_queue;
mod notifications;
mod online_indexes;
mod parallel;
mod past;
mod peers;
mod queries;
mod schema;
mod set_config;
mod settings;
mod settings_reference;
mod side_by_side;
mod spilling;
mod statements;
mod statistics;
mod temporary;
mod transactions;
mod used_definitions;
mod wide_rows;
