//! The binary as its users meet it: real processes, psql, pgbench, drivers. One test program, so
//! that it links once.

mod activity;
mod backups;
mod bulk_loads;
mod catalog_parity;
mod chinook;
mod client_authentication;
mod clients;
mod cluster;
mod cluster_settings;
mod cold_start;
mod consistency;
mod conversations;
mod crash;
mod dashboard;
mod debug_bundle;
mod decommission;
mod demo;
mod deployment;
mod differential;
mod distributed;
mod dumps;
mod edges;
mod encryption_at_rest;
mod expiry;
mod failed_writes;
mod feeds;
mod formats;
mod full_disks;
mod gaps;
mod guards;
mod handoff;
mod health;
mod heavy_sql;
mod helm_chart;
mod histories;
mod hostile;
mod hypopg;
mod idle_transactions;
mod index_advice;
mod large_cursors;
mod login_rules;
mod logins;
mod lost_writes;
mod manual;
mod merges;
mod notify;
mod online_changes;
mod operations;
mod packages;
mod partitions;
mod past;
mod pgbench;
mod placement;
mod plan_control;
mod planted_bugs;
mod privileges;
mod prometheus;
mod proxy;
mod psql;
mod random_conversations;
mod recover;
mod remote_reads;
mod repair;
mod repairs;
mod resource_limits;
mod resources;
mod routines;
mod saved_files;
mod scale_out;
mod schema_changes;
mod scripts;
mod search_indexes;
mod second_opinion;
mod secure_clients;
mod semantics;
mod sessions;
mod sharded_keys;
mod shell;
mod sizes;
mod slow_links;
mod splits;
mod stalls;
mod statistics;
mod stored_definitions;
mod suspended_queries;
mod table_locks;
mod temporary;
mod traces;
mod upgrades;
mod user_code;

use std::path::{Path, PathBuf};
use testkit::NodeProcess;

/// The binary under test, built with the same profile.
fn binary() -> &'static Path {
    Path::new(env!("CARGO_BIN_EXE_shanghai"))
}

fn node() -> NodeProcess {
    NodeProcess::single(binary())
}

fn node_at(major: testkit::Major) -> NodeProcess {
    let node = node();
    testkit::psql(&node.server(), &format!("ALTER SYSTEM SET {}", major.setting()));
    node
}

/// SQL for a text of about so many `bytes`, which stays as large when it is compressed.
fn incompressible(bytes: usize) -> String {
    format!("(SELECT string_agg(md5(part::text), '') FROM generate_series(1, {}) part)", bytes / 32)
}

/// A file of the workspace.
fn file(path: &str) -> PathBuf {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").join(path);
    path.canonicalize().unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

/// Whether `make soak` runs: longer versions of the same tests.
fn soak() -> bool {
    std::env::var_os("SHANGHAI_SOAK").is_some()
}
