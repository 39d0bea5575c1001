//! Everything around the nodes: machines, the network, the object store, and time.
//!
//! ```text
//! each millisecond:  deliver packets ─▶ run each machine's process ─▶ run the clients, faults and checks
//! ```
//!
//! ```text
//! machine.rs    clocks, and a supervisor that restarts the node
//! process.rs    one start of a node
//! disk.rs       the engine, and its faults
//! network.rs    links, and packets on their way
//! transport.rs  a process's connections and calls
//! proxy.rs      the proxy, and its connections to the nodes
//! sql_links.rs  the connections between a primary and its standby
//! bucket.rs     the object store
//! ```
//!
//! Computing takes no time, and a node's tasks switch only where they await. So races between threads are not simulated.

mod bucket;
mod disk;
mod machine;
mod network;
mod process;
mod proxy;
mod sql_links;
mod transport;

pub use disk::{DURABLE_WRITES, Disk};
pub use machine::Machine;
pub use process::{Process, Serving};
pub use proxy::Proxy;
pub use sql_links::{Side, SqlLinks};

use crate::dice::Dice;
use crate::schedule::ClusterPlan;
use crate::timeline::{self, now_ms};
use bucket::Bucket;
use cluster::Transport;
use core_domain::ClusterVersion;
use core_domain::probes::CodeProbe;
use core_domain::record::FORMAT;
use core_domain::version::PREVIOUS;
use network::Network;
use std::cell::{Cell, RefCell};
use std::sync::Arc;
use std::time::Duration;
use tokio::task::LocalSet;
use tokio_util::sync::CancellationToken;
use transport::{Endpoint, SimulatedTransport};
use virtual_time::fiber::Stacks;
use virtual_time::system::{self, Clocks};

/// As a real node's threads have.
const STACK_BYTES: usize = 32 << 20;
/// The place in the network from which an operator's commands come. No machine has this index.
const OPERATOR_MACHINE: usize = 255;

pub struct World {
    pub plan: ClusterPlan,
    pub network: Arc<Network>,
    pub bucket: Arc<Bucket>,
    pub sql_links: SqlLinks,
    /// While it is false, the clients' connections are refused.
    pub admits_clients: Cell<bool>,
    /// Faults so far that have destroyed synced data on one machine.
    pub disks_lost: Cell<usize>,
    /// The last one that has begun.
    pub long_hold: Cell<Hold>,
    /// A seed's edge nodes, once they have their tables.
    pub ready_edges: RefCell<Vec<&'static Machine>>,
    /// For each probe: its count, and the machine that has raised it last.
    probes: RefCell<[(u64, usize); CodeProbe::ALL.len()]>,
    machines: RefCell<Vec<&'static Machine>>,
    addresses_given: Cell<u32>,
    dice: RefCell<Dice>,
}

/// A client that waits within a transaction.
#[derive(Clone, Copy, Default)]
pub struct Hold {
    pub machine: usize,
    pub ends_ms: u64,
}

impl World {
    /// The thread on which to create a world.
    pub fn thread() -> std::thread::Builder {
        std::thread::Builder::new().stack_size(STACK_BYTES)
    }

    /// Makes the calling thread the simulation's. A process can have one world.
    pub fn create(seed: u64, plan: ClusterPlan, stacks: Stacks) -> &'static Self {
        let dice = Dice::new(seed);
        system::enter(dice.fork("system").draw(), true_clocks());
        stacks.install();
        // Its base must not be later than any machine's clock.
        core_domain::time::monotonic_micros();
        plan.shrunk_limits.iter().for_each(|limit| limit.shrink());
        let world: &Self = Box::leak(Box::new(Self {
            network: Network::new(dice.fork("network"), plan.latency_ms, plan.jitter_ms),
            bucket: Bucket::new(dice.fork("bucket")),
            sql_links: SqlLinks::new(),
            admits_clients: Cell::new(true),
            disks_lost: Cell::new(0),
            long_hold: Cell::default(),
            ready_edges: RefCell::default(),
            probes: RefCell::new([(0, 0); _]),
            machines: RefCell::default(),
            addresses_given: Cell::new(0),
            dice: RefCell::new(dice.fork("machines")),
            plan,
        }));
        for _ in 0..world.plan.nodes {
            world.add_machine(if world.plan.starts_on_previous_release {
                PREVIOUS
            } else {
                FORMAT
            });
        }
        crate::rules::watch(world);
        world
    }

    /// Runs until `scenario` has ended, or something has failed. Its tasks see true time, and may be spawned with `spawn_local`.
    pub fn run(&'static self, scenario: impl Future<Output = ()> + 'static) {
        self.fail_on_panics();
        let mut builder = tokio::runtime::Builder::new_current_thread();
        let runtime =
            builder.enable_time().start_paused(true).build().expect("it needs no resource");
        let tasks = LocalSet::new();
        let scenario = tasks.spawn_local(scenario);
        while !scenario.is_finished() && timeline::failure().is_none() {
            self.network.tick();
            for machine in self.all_machines() {
                machine.tick(self);
                self.note_probes(machine);
            }
            system::set_clocks(true_clocks());
            tasks.block_on(&runtime, async { tokio::time::sleep(Duration::from_millis(1)).await });
            timeline::tick();
        }
        // Destructors of unfinished work would only add to the timeline.
        std::mem::forget((tasks, runtime));
    }

    fn note_probes(&self, machine: &Machine) {
        for (probe, last) in CodeProbe::ALL.iter().zip(&mut *self.probes.borrow_mut()) {
            if probe.count() != last.0 {
                // The first cluster's faults must not hit the standby.
                let index = if machine.is_standby.get() { last.1 } else { machine.index };
                *last = (probe.count(), index);
            }
        }
    }

    /// The machine that has reached `probe` last, or else the first.
    pub fn last_at(&self, probe: CodeProbe) -> &'static Machine {
        self.machine_by_index(self.probes.borrow()[probe as usize].1)
    }

    /// Tokio would end only the task.
    fn fail_on_panics(&self) {
        let network = self.network.clone();
        std::panic::set_hook(Box::new(move |panic| {
            let machine = timeline::running_machine();
            if machine.is_some_and(|machine| network.has_ended(machine)) {
                return;
            }
            tracing::debug!("{}", std::backtrace::Backtrace::capture());
            let place = panic
                .location()
                .map_or_else(String::new, |at| format!("{}:{}", at.file(), at.line()));
            timeline::fail(
                &format!("the panic at {place}"),
                panic.payload_as_str().unwrap_or_default(),
            );
        }));
    }

    pub fn draw(&self) -> u64 {
        self.dice.borrow_mut().draw()
    }

    /// Its node starts in the next millisecond.
    pub fn add_machine(&self, binary_version: u32) -> &'static Machine {
        let (index, drift_max) = (self.machines.borrow().len(), self.plan.drift_ppm_max);
        let drift_ppm = self.dice.borrow_mut().within(0..=2 * drift_max).cast_signed()
            - drift_max.cast_signed();
        let machine = Box::leak(Box::new(Machine::new(
            index,
            self.new_address(index),
            self.plan.locality_of(index).parse().expect("a valid locality"),
            binary_version,
            drift_ppm,
        )));
        self.machines.borrow_mut().push(machine);
        machine
    }

    /// An unused address, which leads to `machine`. It is numeric, so no resolver is asked.
    fn new_address(&self, machine: usize) -> String {
        self.addresses_given.set(self.addresses_given.get() + 1);
        let address = format!("192.0.2.{}:5434", self.addresses_given.get());
        self.network.links().routes.insert(address.clone(), machine);
        address
    }

    /// Its old address leads nowhere afterwards.
    pub fn change_address(&self, machine: &Machine) {
        let old = machine.address.replace(self.new_address(machine.index));
        self.network.links().routes.remove(&old);
    }

    /// That of a command which talks to nodes, and belongs to no cluster. Only the scenario's tasks may use it.
    pub fn operator_transport(&self) -> Arc<dyn Transport> {
        let (place, version) =
            ((OPERATOR_MACHINE, String::new()), ClusterVersion::new(FORMAT, PREVIOUS));
        let (runtime, ended) = (tokio::runtime::Handle::current(), CancellationToken::new());
        Arc::new(SimulatedTransport(Endpoint::listen(
            &self.network,
            place,
            version,
            runtime,
            ended,
        )))
    }

    fn all_machines(&self) -> Vec<&'static Machine> {
        self.machines.borrow().clone()
    }

    /// Those that belong to the cluster, whether or not they run.
    pub fn machines(&self) -> Vec<&'static Machine> {
        let is_member = |machine: &&Machine| {
            !machine.is_retired.get() && !machine.is_edge.get() && !machine.is_standby.get()
        };
        self.machines.borrow().iter().copied().filter(is_member).collect()
    }

    /// The `nth` of [`machines`](Self::machines), counted round and round.
    pub fn machine(&self, nth: usize) -> &'static Machine {
        let machines = self.machines();
        machines[nth % machines.len()]
    }

    pub fn edges(&self) -> Vec<&'static Machine> {
        self.ready_edges.borrow().clone()
    }

    /// `None` until the edge nodes have their tables.
    pub fn edge(&self, nth: usize) -> Option<&'static Machine> {
        self.ready_edges.borrow().get(nth).copied()
    }

    /// It may have left the cluster.
    pub fn machine_by_index(&self, index: usize) -> &'static Machine {
        self.machines.borrow()[index]
    }

    /// The `--join` of a process that starts now.
    fn join_list(&self, own: &Machine) -> Vec<String> {
        let machines = if own.is_standby.get() { self.standby_machines() } else { self.machines() };
        let addresses: Vec<String> = machines.iter().map(|machine| machine.address()).collect();
        if addresses.len() > 1 || own.is_edge.get() { addresses } else { Vec::new() }
    }
}

fn true_clocks() -> Clocks {
    Clocks::after(now_ms())
}

pub async fn sleep_ms(ms: u64) {
    if ms > 0 {
        tokio::time::sleep(Duration::from_millis(ms)).await;
    }
}
