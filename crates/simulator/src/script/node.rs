//! One machine of a script: its faults, what its node reports, and an operator's commands.

use super::client;
use super::tasks::{until, wait};
use crate::faults::accidents::{self, Undo};
use crate::faults::operator;
use crate::inspect::{self, Finding};
use crate::world::{Disk, Machine, World};
use admin::status::{Health, Status};
use core_domain::NodeId;
use core_domain::edge::{Edge, EdgeStatus};
use node::decommission::{Action, Progress, Request};
use node::recovery::Survivors;
use std::cell::{Cell, RefCell};
use testkit::session::Session;

pub struct Node {
    world: &'static World,
    machine: &'static Machine,
    /// Keeps the supervisor from starting a process.
    outage: Cell<Option<Undo>>,
    pause: RefCell<Vec<Undo>>,
}

impl Node {
    pub(super) fn stopped(world: &'static World, machine: &'static Machine) -> &'static Self {
        let outage = Cell::new(Some(accidents::kill(world, machine)));
        Box::leak(Box::new(Self { world, machine, outage, pause: RefCell::default() }))
    }

    pub(super) fn index(&self) -> usize {
        self.machine.index
    }

    /// Does not wait for it.
    pub fn start(&self) {
        self.outage.take();
    }

    #[track_caller]
    pub fn wait_ready(&self) {
        until(|| inspect::is_serving(self.machine));
    }

    /// As SIGKILL, and unsynced writes may be lost too.
    pub fn kill(&self) {
        self.outage.set(Some(accidents::kill(self.world, self.machine)));
    }

    /// A clean stop.
    pub fn terminate(&self) {
        self.outage.set(Some(wait(accidents::stop(self.world, self.machine))));
    }

    /// Kills it, and returns when it serves again.
    #[track_caller]
    pub fn restart(&self) {
        self.kill();
        self.start();
        self.wait_ready();
    }

    /// Kills it, and leaves the machine out of the `--join` of later starts.
    pub fn retire(&self) {
        self.kill();
        self.machine.is_retired.set(true);
    }

    /// As SIGSTOP.
    pub fn pause(&self) {
        self.pause.replace(accidents::pause(self.world, self.machine));
    }

    pub fn resume(&self) {
        self.pause.take();
    }

    /// Kills it, and gives it an empty disk.
    pub fn lose_disk(&self) {
        self.kill();
        self.machine.disk.replace(Disk::empty());
    }

    /// Another program takes all the space, or gives it back.
    pub fn set_disk_full(&self, is_full: bool) {
        self.machine.disk().0.lock().fillings = u32::from(is_full);
    }

    /// As RocksDB does now and then. Garbage collection removes only the tombstones that a compaction has met.
    pub fn compact(&self) {
        self.machine.disk().compact();
    }

    /// It must be stopped.
    pub fn change_address(&self) {
        self.world.change_address(self.machine);
    }

    /// From its next start on, it acts as a release that knows cluster versions up to `version`.
    pub fn set_binary_version(&self, version: u32) {
        self.machine.binary_version.set(version);
    }

    /// Puts its wall clock ahead of the true time, or behind.
    pub fn set_clock_offset(&self, seconds: i64) {
        self.machine.wall_offset_ms.set(seconds * 1000);
    }

    /// It must serve.
    pub fn id(&self) -> u64 {
        self.machine.serving().expect("the node serves").components.identity.node.0
    }

    /// It must be an edge node that serves.
    pub fn edge_status(&self) -> EdgeStatus {
        let process = inspect::is_serving(self.machine).expect("the node serves");
        let kv = process.serving().expect("it was just asked").components.server.kv.clone();
        let status = wait(process.run(async move { kv.edge().map(Edge::status) }));
        status.flatten().expect("an edge node that lives")
    }

    /// Waits until the node serves.
    #[track_caller]
    pub fn session(&self) -> Session {
        until(|| self.try_session())
    }

    /// # Errors
    /// The node does not serve.
    pub fn try_session(&self) -> std::io::Result<Session> {
        client::connect(self.machine)
    }

    /// # Errors
    /// The node does not serve.
    pub fn health(&self) -> Finding<Health> {
        wait(inspect::health(self.machine))
    }

    #[track_caller]
    pub fn await_health(&self, is_wanted: impl Fn(&Health) -> bool) {
        until(|| match self.health()? {
            health if is_wanted(&health) => Ok(()),
            health => Err(format!("m{} reports {:?}", self.index(), health.causes)),
        });
    }

    #[track_caller]
    pub fn await_healthy(&self) {
        self.await_health(|health| health.status == Status::Healthy);
    }

    #[track_caller]
    pub fn await_cause(&self, kind: &str) {
        self.await_health(|health| health.causes.iter().any(|cause| cause.kind == kind));
    }

    /// One figure of `/metrics`. `name` has its labels, if any.
    #[track_caller]
    pub fn metric(&self, name: &str) -> f64 {
        let process = inspect::is_serving(self.machine).expect("the node serves");
        let status = process.serving().expect("it was just asked").status.clone();
        let text = wait(process.run(async move { status.metrics() }));
        let text = text.expect("the node lives").expect("its metrics are well formed");
        let figure = text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
        figure.and_then(|figure| figure.parse().ok()).expect(name)
    }

    /// As `shanghai decommission --node`, given to this node. Returns when `leaving` holds nothing.
    ///
    /// # Errors
    /// The order is refused.
    pub fn decommission(&self, leaving: u64) -> Finding<Progress> {
        let node = Some(NodeId(leaving));
        wait(operator::order(self.machine, Request { node, action: Action::Begin }))?;
        Ok(wait(operator::await_departure(self.machine, node)))
    }

    /// As `shanghai recover --yes`, given this node's address.
    #[track_caller]
    pub fn recover(&self) {
        let (transport, addresses) = (self.world.operator_transport(), [self.machine.address()]);
        let attempt = async || {
            let mut survivors = Survivors::find(transport.clone(), &addresses).await?;
            let plan = survivors.plan()?;
            anyhow::ensure!(!plan.is_empty(), "there is nothing to recover");
            survivors.recover(plan).await
        };
        until(|| wait(attempt()).map_err(|error| format!("{error:#}")));
    }
}
