//! The state that each node has once, and that code in every layer reads: cluster time, the source of randomness, the
//! reports of its background services, and in a simulation the scheduler.
//!
//! Several nodes can run in one process. Each thread of a node's runtime is bound to that node's [`NodeScope`], so a task finds
//! its node's state without a parameter. A thread that is bound to no node uses a default scope, which the process shares.

use crate::blocking::Scheduler;
use crate::services::Registry;
use rand::distr::uniform::{SampleRange, SampleUniform};
use rand::distr::{Distribution, StandardUniform};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use std::cell::Cell;
use std::sync::atomic::AtomicI64;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

static DEFAULT: NodeScope = NodeScope {
    cluster_base: AtomicI64::new(0),
    seeded: None,
    scheduler: None,
    services: Registry::new(),
};

thread_local! {
    static CURRENT: Cell<&'static NodeScope> = const { Cell::new(&DEFAULT) };
}

/// Where a node's random numbers come from.
#[derive(Clone, Copy, Debug)]
pub enum Randomness {
    /// A secure generator that the operating system seeds.
    System,
    /// A repeatable sequence, for tests. Each node, and each start of a node, needs its own seed: nodes tell each other apart
    /// by random numbers.
    Seeded(u64),
}

pub struct NodeScope {
    /// Cluster time minus monotonic time, in microseconds. Zero until it is set.
    pub(crate) cluster_base: AtomicI64,
    seeded: Option<Mutex<StdRng>>,
    pub(crate) scheduler: Option<Arc<dyn Scheduler>>,
    pub(crate) services: Registry,
}

impl NodeScope {
    pub fn new(randomness: Randomness, scheduler: Option<Arc<dyn Scheduler>>) -> Self {
        let seeded = match randomness {
            Randomness::System => None,
            Randomness::Seeded(seed) => Some(Mutex::new(StdRng::seed_from_u64(seed))),
        };
        Self { cluster_base: AtomicI64::new(0), seeded, scheduler, services: Registry::new() }
    }

    /// Makes this the scope of the calling thread, and returns the previous one.
    pub fn bind_thread(&'static self) -> &'static Self {
        CURRENT.replace(self)
    }

    pub(crate) fn current() -> &'static Self {
        CURRENT.get()
    }
}

/// A random value from the current node's source.
pub fn random<T>() -> T
where
    StandardUniform: Distribution<T>,
{
    match seeded() {
        Some(mut generator) => generator.random(),
        None => rand::random(),
    }
}

/// A random value in `range`, which must not be empty, from the current node's source.
pub fn random_range<T: SampleUniform>(range: impl SampleRange<T>) -> T {
    match seeded() {
        Some(mut generator) => generator.random_range(range),
        None => rand::random_range(range),
    }
}

fn seeded() -> Option<MutexGuard<'static, StdRng>> {
    let generator = NodeScope::current().seeded.as_ref()?;
    Some(generator.lock().unwrap_or_else(PoisonError::into_inner))
}
