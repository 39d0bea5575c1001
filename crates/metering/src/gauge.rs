//! Where threads claim the memory that they are about to allocate.

use crate::allocator::balance;
use std::cell::Cell;
use std::fmt;
use std::sync::OnceLock;

/// Knows how much memory the process has left.
pub trait Gauge: Send + Sync {
    /// Sets `bytes` aside, so that no other thread is promised the same memory.
    ///
    /// # Errors
    /// So many are not left.
    fn claim(&self, bytes: usize) -> Result<(), OutOfMemory>;

    /// Ends a claim. Its bytes are allocated by now, or not needed.
    fn release(&self, bytes: usize);
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OutOfMemory {
    pub wanted_bytes: usize,
    pub left_bytes: usize,
}

impl fmt::Display for OutOfMemory {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (wanted, left) = (self.wanted_bytes.div_ceil(1 << 20), self.left_bytes >> 20);
        write!(f, "The statement may need {wanted} MB more, and the node has {left} MB left.")
    }
}

pub(crate) struct Installed {
    pub gauge: Box<dyn Gauge>,
    pub unclaimed_bytes: usize,
}

pub(crate) static INSTALLED: OnceLock<Installed> = OnceLock::new();

thread_local! {
    /// The lowest balance seen since the running task was woken or last asked the gauge.
    static CHECKED: Cell<isize> = const { Cell::new(0) };
}

/// Sets the process's gauge, unless it has one. Work that grows by at most `unclaimed_bytes` never asks it, so small
/// statements go on while large ones are refused.
pub fn install(gauge: impl Gauge + 'static, unclaimed_bytes: usize) {
    INSTALLED.get_or_init(|| Installed { gauge: Box::new(gauge), unclaimed_bytes });
}

/// This thread begins to poll a task, which [`check`] must not blame for the allocations of earlier ones.
#[cfg_attr(not(debug_assertions), inline)]
pub fn begin_task() {
    CHECKED.set(balance());
}

/// The checkpoint for code that is not guarded, such as an executor's loop.
///
/// # Errors
/// The running task is growing, and the process has no memory left.
pub fn check() -> Result<(), OutOfMemory> {
    let Some(Installed { gauge, unclaimed_bytes }) = INSTALLED.get() else { return Ok(()) };
    CHECKED.set(CHECKED.get().min(balance()));
    if balance().abs_diff(CHECKED.get()) > *unclaimed_bytes && !crate::guard::is_guarded() {
        gauge.claim(*unclaimed_bytes)?;
        gauge.release(*unclaimed_bytes);
        CHECKED.set(balance());
    }
    Ok(())
}
