//! One node, from an empty engine to SQL sessions, built from parts that the caller supplies.
//!
//! ```text
//! config.rs        Parts, Host and Config: what a node is built from
//! runtime.rs       Runtime: owns the node's tasks, and ends them
//! start.rs         the steps of a start
//! start/edge.rs    the same for an edge node
//! edges.rs         what a gateway of edge nodes needs of SQL
//! components.rs    Components: the running layers, and their clean stop
//! in_memory.rs     a node without a disk or a port, for tests
//! identity.rs      the node's own records in its engine
//! joining.rs       how an empty node founds or joins a cluster
//! others.rs        what this node remembers of the others between starts
//! twins.rs         only one copy of a node runs
//! registry.rs      the cluster's register of nodes, and how empty nodes get an identity
//! decommission.rs  a node leaves for good
//! recovery.rs      the survivors become a cluster after a majority was lost
//! upgrade.rs       raises the cluster version
//! settings.rs      brings live settings to the components that obey them
//! overload.rs      starts admission control
//! placement.rs     brings the placement rules to the leaders
//! catalog_copy.rs  the catalog on a node without the system range
//! heard_role.rs    whether the cluster is read-only, across a restart
//! saved_plans.rs   the history of plans, across a restart
//! range_checks.rs  replicas compare their contents
//! key_usage.rs     which encryption keys the nodes' files need
//! required_encryption.rs  whether a node may start without a key
//! view.rs          what the node tells of its cluster: virtual tables
//! watch.rs         what the node sees happen, for shanghai.events
//! version1.rs      how format 1 stored the identity and the registry
//! ```
//!
//! A [`Node`] is a [`Runtime`] with the [`Components`] that run on it. A caller that drives the runtime itself, or has tasks to
//! run there while the node starts, uses the two separately. The binary does so for its listeners.
//!
//! Invariants, as absences: this crate opens no file, listens on no port, handles no signal and never ends the process. It knows
//! neither PostgreSQL's protocol nor the HTTP port.

mod catalog_copy;
mod components;
mod config;
pub mod decommission;
mod edges;
mod heard_role;
pub mod identity;
mod in_memory;
#[cfg(test)]
#[path = "../../query/tests/it/support/mod.rs"]
mod in_process_cluster;
mod joining;
mod key_usage;
mod others;
mod overload;
mod placement;
mod range_checks;
pub mod recovery;
pub mod registry;
mod required_encryption;
mod runtime;
mod saved_plans;
mod settings;
mod start;
mod twins;
mod upgrade;
mod version1;
mod view;
mod watch;

pub use components::Components;
pub use config::{Config, Host, NoHost, Parts};
pub use required_encryption::permit_plain_start;
pub use runtime::Runtime;

/// A running node. Dropping it kills it, as a crash of its process would: every task ends, and no other node is told.
pub struct Node {
    runtime: Runtime,
    /// `None` only during the drop.
    components: Option<Components>,
}

impl Node {
    /// Returns when the node serves SQL. An empty node waits for a majority of its cluster first. `runtime` must have worker
    /// threads, because nothing else drives it.
    ///
    /// # Errors
    /// Those of [`Components::start`].
    pub async fn start(runtime: Runtime, parts: Parts, config: Config) -> anyhow::Result<Self> {
        let starting = runtime.run(async move {
            let components = Components::start(parts, config).await?;
            components.declare_ready()?;
            anyhow::Ok(components)
        });
        let components = Some(starting.await?);
        Ok(Self { runtime, components })
    }

    /// Call their asynchronous methods through [`Runtime::run`]. Otherwise the tasks that those spawn belong to the caller.
    pub fn components(&self) -> &Components {
        self.components.as_ref().expect("they are taken only by the drop")
    }

    pub fn runtime(&self) -> &Runtime {
        &self.runtime
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        self.runtime.shut_down();
        // Destructors spawn clean-up tasks. They must go to the stopped runtime, which discards them, and not to the caller's.
        let _entered = self.runtime.handle().enter();
        self.components = None;
    }
}
