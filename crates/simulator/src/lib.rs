//! Runs whole clusters, from SQL down to the storage engine, on one thread and in virtual time (docs/design/simulation.md).
//!
//! ```text
//! cli.rs       the command line
//! script/      hand-written tests on simulated clusters
//! search.rs    many seeds side by side
//! hunt.rs      how soon seeds find each planted bug
//! shrink.rs    makes a failing schedule small
//! child.rs     one run in a process of its own
//! run.rs       the phases of a run, and its last checks
//! schedule.rs  what a seed stands for: a cluster, faults and clients
//! workloads/   what clients do, and what they must see
//! edges.rs     the start and the return of a seed's edge nodes
//! standby/     a second cluster that follows the first
//! rules/       checks the rules of the transaction core from inside
//! faults/      what goes wrong
//! session.rs   a client's connections
//! inspect.rs   the true state of the cluster
//! chunks.rs    whether the rows and their large values agree
//! world/       machines, network, disks and clocks
//! timeline.rs  a run's log, hash and failure
//! dice.rs      random choices
//! ```
//!
//! Invariants, as absences: a run starts no thread, opens no socket, and reads no real clock or random byte. No code of a node is
//! replaced but its transport, its engine and its threads.

// The futures of statements nest deeply, and the check that they are `Send` follows them all.
#![recursion_limit = "256"]

mod child;
mod chunks;
pub mod cli;
mod dice;
mod edges;
mod faults;
mod hunt;
mod inspect;
mod rules;
mod run;
mod schedule;
pub mod script;
mod search;
mod session;
mod shrink;
mod standby;
mod timeline;
mod workloads;
mod world;
