//! Hand-written tests of whole simulated clusters. A script reads like a test of real processes, but its waits take no real time.
//!
//! ```text
//! #[apply(simulated_cluster!)]
//! fn rows_survive_a_crash(site: Site) {
//!     let nodes = site.found_three();
//!     nodes[0].session().commit("CREATE TABLE t AS SELECT 1 AS n");
//!     nodes[0].kill();
//!     nodes[1].session().until("TABLE t", "1");
//! }
//! ```
//!
//! ```text
//! node.rs    one machine: its faults, its health and an operator's commands
//! client.rs  a connection to it
//! tasks.rs   waiting, and work in the background
//! ```
//!
//! A script must wait only through this module: a real sleep, thread or lock would stop every node. The
//! [numbered rules](crate::rules) are checked throughout, and the first panic of the script or of a node fails the test.

mod client;
mod node;
mod tasks;

pub use admin::status::{Health, Status};
pub use node::Node;
pub use tasks::{Pending, await_progress, sleep, until};
pub use virtual_time::apply;

use crate::faults::accidents::{self, Undo};
use crate::inspect;
use crate::schedule::ClusterPlan;
use crate::timeline::{self, Log};
use crate::world::{Side, World};
use core_domain::record::FORMAT;
use std::cell::Cell;
use std::rc::Rc;
use virtual_time::fiber::Stacks;

const LOG_FILTER: &str = "info,openraft=error,audit=warn,simulator=debug";

/// `#[apply(simulated_cluster!)]` makes a function of a [`Site`] a test that goes through [`run`].
#[macro_export]
macro_rules! simulated_cluster {
    ($(#[$attribute:meta])* fn $name:ident($site:ident: $kind:ty) $body:block) => {
        #[test]
        $(#[$attribute])*
        fn $name() {
            $crate::script::run(|$site: $kind| $body);
        }
    };
}

/// `SHANGHAI_SEED`, or 1.
pub fn seed() -> u64 {
    std::env::var("SHANGHAI_SEED").map_or(1, |text| text.parse().expect("a number"))
}

/// Runs `script` in a world without machines, and prints the timeline. Only once in a process.
///
/// # Panics
/// The script or a node has panicked, or a rule was broken.
pub fn run<T: Send + 'static>(script: impl FnOnce(Site) -> T + Send + 'static) -> T {
    let (stacks, usual_hook) = (Stacks::reserve(), std::panic::take_hook());
    let simulate = move || {
        let world = World::create(seed(), ClusterPlan { nodes: 0, ..Default::default() }, stacks);
        let log = Log(LOG_FILTER.parse().expect("a valid filter"));
        tracing::subscriber::set_global_default(log).expect("this is the first run");
        let outcome = Rc::new(Cell::new(None));
        let result = outcome.clone();
        world
            .run(async move { result.set(Some(tasks::on_fiber(|| script(Site { world })).await)) });
        timeline::failure().map_or_else(|| Ok(outcome.take()), Err)
    };
    let ended = World::thread().spawn(simulate).expect("a thread can be started").join();
    std::panic::set_hook(usual_hook);
    match ended.expect("the simulator does not panic") {
        Ok(outcome) => outcome.expect("the script has ended"),
        Err(failure) => panic!("seed {} fails {failure}", seed()),
    }
}

/// The machines of one test, and the network between them.
#[derive(Clone, Copy)]
pub struct Site {
    world: &'static World,
}

/// A broken link. The drop repairs it.
#[must_use]
pub struct Cut {
    _undo: Undo,
}

impl Site {
    /// Starts one node for each locality. They found a cluster together, or join the running one. Returns when all serve.
    pub fn start<const N: usize>(self, localities: [&str; N]) -> [&'static Node; N] {
        let nodes = localities.map(|locality| self.prepare(locality));
        nodes.iter().for_each(|node| node.start());
        nodes.iter().for_each(|node| node.wait_ready());
        nodes
    }

    /// Starts an edge node, which dials the other machines. Returns when it serves.
    pub fn start_edge(self, locality: &str) -> &'static Node {
        let node = self.prepare(locality);
        self.world.machine_by_index(node.index()).is_edge.set(true);
        node.start();
        node.wait_ready();
        node
    }

    /// A machine whose node is not started yet. `locality` may be empty.
    pub fn prepare(self, locality: &str) -> &'static Node {
        let machine = self.world.add_machine(FORMAT);
        let tiers = (!locality.is_empty()).then(|| locality.parse().expect("a valid locality"));
        machine.locality.replace(tiers.unwrap_or_default());
        Node::stopped(self.world, machine)
    }

    /// Starts a second cluster, whose first node makes it follow the running one. It does not wait for the first copy.
    pub fn start_standby<const N: usize>(self) -> [&'static Node; N] {
        let nodes = [""; N].map(|locality| self.prepare(locality));
        for node in nodes {
            self.world.assign_to_standby(self.world.machine_by_index(node.index()));
            node.start();
        }
        nodes.iter().for_each(|node| node.wait_ready());
        let (mut session, follow) = (nodes[0].session(), Side::Primary.follow_sql());
        until(|| session.ask(&follow).map_err(|failure| failure.message));
        nodes
    }

    /// Three founders without localities, each with a replica of every range.
    pub fn found_three(self) -> [&'static Node; 3] {
        let nodes = self.start([""; 3]);
        self.await_replicas();
        nodes
    }

    /// Waits until every range has a leader and all its replicas, and every node sees all others as live.
    pub fn await_replicas(self) {
        until(|| inspect::replicas_are_complete(self.world));
        let (machines, live) =
            (self.world.machines(), "SELECT count(*) FROM shanghai.nodes WHERE state = 'live'");
        for machine in &machines {
            let mut session = client::connect(machine).expect("it serves");
            session.until(live, &machines.len().to_string());
        }
    }

    /// Holds back the packets from one node to another.
    pub fn cut(self, from: &Node, to: &Node) -> Cut {
        Cut { _undo: accidents::cut_links(self.world, vec![(from.index(), to.index())]) }
    }
}
