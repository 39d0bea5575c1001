//! A machine: clocks, a disk, and a supervisor that keeps a node running on it.

use super::disk::Disk;
use super::process::{Process, Serving};
use super::{World, true_clocks};
use crate::timeline::{self, now_ms};
use core_domain::Locality;
use std::cell::{Cell, RefCell};
use std::sync::Arc;
use std::time::Duration;
use virtual_time::system::{self, Clocks};

/// After a process has ended itself.
const RESTART_DELAY_MS: u64 = 1000;
const MILLION: u64 = 1_000_000;

pub struct Machine {
    pub index: usize,
    pub address: RefCell<String>,
    pub locality: RefCell<Locality>,
    /// Its node is an edge node. No other machine dials it.
    pub is_edge: Cell<bool>,
    pub disk: RefCell<Arc<Disk>>,
    pub binary_version: Cell<u32>,
    /// Its node belongs to a second cluster, which follows the first.
    pub is_standby: Cell<bool>,
    pub wall_offset_ms: Cell<i64>,
    /// Faults under way that keep its process from running.
    pub pauses: Cell<u32>,
    /// Faults under way that keep its supervisor from starting a process.
    pub outages: Cell<u32>,
    /// It has left the cluster for good.
    pub is_retired: Cell<bool>,
    /// Of its monotonic clock, in millionths of the true rate.
    clock_rate: u64,
    process: Cell<Option<&'static Process>>,
    /// What the monotonic clock showed when the process last ran. Its runtime's clock shows the same.
    process_ms: Cell<u64>,
    next_start_ms: Cell<u64>,
}

impl Machine {
    pub(super) fn new(
        index: usize,
        address: String,
        locality: Locality,
        binary_version: u32,
        drift_ppm: i64,
    ) -> Self {
        Self {
            index,
            address: RefCell::new(address),
            locality: RefCell::new(locality),
            is_edge: Cell::new(false),
            disk: RefCell::new(Disk::empty()),
            binary_version: Cell::new(binary_version),
            is_standby: Cell::new(false),
            wall_offset_ms: Cell::new(0),
            pauses: Cell::new(0),
            outages: Cell::new(0),
            is_retired: Cell::new(false),
            clock_rate: MILLION.saturating_add_signed(drift_ppm),
            process: Cell::new(None),
            process_ms: Cell::new(0),
            next_start_ms: Cell::new(0),
        }
    }

    pub fn address(&self) -> String {
        self.address.borrow().clone()
    }

    pub fn disk(&self) -> Arc<Disk> {
        self.disk.borrow().clone()
    }

    pub fn process(&self) -> Option<&'static Process> {
        self.process.get().filter(|process| !process.ended.is_cancelled())
    }

    pub fn serving(&self) -> Option<&'static Serving> {
        self.process()?.serving()
    }

    /// Its process ends between two of its polls. `seed` chooses which unsynced writes are lost.
    pub fn kill(&self, seed: u64) {
        if let Some(process) = self.process() {
            process.ended.cancel();
            self.disk().crash(seed);
        }
        self.process.set(None);
    }

    /// Runs the process until its tasks wait for a later millisecond.
    pub(super) fn tick(&self, world: &World) {
        timeline::set_running_machine(Some(self.index));
        match self.process.get() {
            Some(process) if process.ended.is_cancelled() => {
                self.process.set(None);
                self.next_start_ms.set(now_ms() + RESTART_DELAY_MS);
            }
            Some(process) if self.pauses.get() == 0 => self.run(process),
            None if self.may_start() => {
                self.set_clocks(self.monotonic_ms());
                self.process.set(Some(Process::start(world, self)));
            }
            Some(_) | None => {}
        }
        timeline::set_running_machine(None);
    }

    fn may_start(&self) -> bool {
        self.outages.get() == 0 && !self.is_retired.get() && now_ms() >= self.next_start_ms.get()
    }

    /// The runtime's clock stands still while a task can run. It then skips to the end of the sleep, a millisecond on.
    fn run(&self, process: &Process) {
        // A slow clock has not left its last millisecond yet.
        let Some(behind_ms) = self.monotonic_ms().checked_sub(self.process_ms.get()) else {
            return;
        };
        self.set_clocks(self.monotonic_ms());
        process.runtime.block_on(async {
            if behind_ms > 0 {
                tokio::time::advance(Duration::from_millis(behind_ms)).await;
            }
            tokio::time::sleep(Duration::from_millis(1)).await;
        });
        self.process_ms.set(self.process_ms.get() + 1);
    }

    fn monotonic_ms(&self) -> u64 {
        true_clocks().monotonic_ms - now_ms() + now_ms() * self.clock_rate / MILLION
    }

    fn set_clocks(&self, monotonic_ms: u64) {
        self.process_ms.set(monotonic_ms);
        let wall_ms = true_clocks().wall_ms.saturating_add_signed(self.wall_offset_ms.get());
        system::set_clocks(Clocks { monotonic_ms, wall_ms });
    }
}
