//! Admission control: which work waits when a node has more than it can do (docs/design/admission.md).
//!
//! ```text
//! controller.rs  measures the runtime's scheduling delay, and hands out turns while it is too long
//! queue.rs       the order of the turns
//! meter.rs       makes a running task take a turn for each slice of processor time
//! compute.rs     limits the threads that compute outside the runtime
//! short_work.rs  measures the cores that short transactions need
//! solitude.rs    tells whether one session has the node to itself
//! writes.rs      slows writes while compactions are behind
//! stalls.rs      the recent periods in which the runtime stood still
//! wait_limit.rs  lets a session end a wait for a slow leader
//! ```
//!
//! Work that has been admitted holds nothing that other work waits for, so admission cannot deadlock. Nothing is refused, and no
//! guarantee depends on this crate. It knows nothing of SQL, ranges or other nodes.

mod compute;
mod controller;
mod meter;
mod queue;
mod short_work;
mod solitude;
mod stalls;
pub mod wait_limit;
mod writes;

pub use controller::{Controller, Turn};
pub use meter::Meter;
pub use queue::Priority;
pub use solitude::{Presence, is_alone};
pub use writes::WriteThrottle;

use std::cell::Cell;
use std::sync::LazyLock;

thread_local! {
    static CURRENT: Cell<Option<&'static Controller>> = const { Cell::new(None) };
}

/// The controller of the runtime that the calling thread belongs to. It admits everything until [`Controller::run`] runs.
pub fn controller() -> &'static Controller {
    /// For threads outside any node's runtime. It never runs.
    static IDLE: LazyLock<Controller> = LazyLock::new(Controller::default);
    CURRENT.get().unwrap_or_else(|| &IDLE)
}

/// Sets what [`controller`] returns on the calling thread, and returns the previous choice.
pub fn bind_thread(controller: Option<&'static Controller>) -> Option<&'static Controller> {
    CURRENT.replace(controller)
}
