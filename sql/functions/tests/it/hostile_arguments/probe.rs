//! Observes one call: what it allocates beyond its claims, and how long it computes between checks for cancellation.

use super::subjects::Subject;
use datum::{Datum, TypeContext};
use expr::{EvalContext, SessionFacts};
use metering::{Counting, Gauge, OutOfMemory, balance};
use sql_error::SqlError;
use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Mutex;
use std::time::Duration;

/// A thread that would allocate so much more than it has claimed is stopped for good, and the walk reports that it never ended.
const OVERDRAFT_BYTES_MAX: isize = 1 << 30;

pub struct Observation {
    /// The most bytes that it held beyond its claims and a quarter more.
    pub overdraft: usize,
    /// The most processor time without a check.
    pub deaf: Duration,
    /// What is wrong at any size.
    pub fault: Option<&'static str>,
}

/// Calls `subject` on arguments of about so many `bytes`. Its memory is capped, and it is cancelled after a number of checks.
pub fn observe(subject: &Subject, args: &[Datum], bytes: usize) -> Observation {
    metering::install(Cap, 1 << 10);
    let types = TypeContext::default();
    // The work that earlier calls have left uncounted would move the first check.
    EvalContext::new(&types, &expr::NoSession).charge(metering::UNITS_PER_CHECK).unwrap();
    let checks = Checks {
        left: (bytes / 512).min(1024) as isize,
        last: processor_time(),
        deaf: Duration::ZERO,
    };
    let session = Session(Mutex::new(checks));
    START.set(balance());
    CAP.set(128 * bytes);
    OVERDRAFT.set(0);
    ALLOWED.set(balance());
    let result = catch_unwind(AssertUnwindSafe(|| {
        (subject.call)(args, &EvalContext::new(&types, &session))
    }));
    ALLOWED.set(UNOBSERVED);
    let Checks { left, last, deaf } = session.0.into_inner().unwrap();
    let fault = match result {
        Err(_) => Some("panics"),
        Ok(Err(error)) if error.sqlstate == "57014" => None,
        Ok(_) => (left < 0).then_some("swallows a cancel"),
    };
    Observation {
        overdraft: OVERDRAFT.get() as usize,
        deaf: deaf.max(processor_time() - last),
        fault,
    }
}

struct Session(Mutex<Checks>);

struct Checks {
    left: isize,
    last: Duration,
    deaf: Duration,
}

impl SessionFacts for Session {
    fn check_cancel(&self) -> expr::Result<()> {
        let (mut checks, now) = (self.0.lock().unwrap(), processor_time());
        *checks =
            Checks { left: checks.left - 1, last: now, deaf: checks.deaf.max(now - checks.last) };
        if checks.left < 0 { Err(SqlError::new("57014", "cancelled")) } else { Ok(()) }
    }

    fn sleep(&self, _: Duration) -> expr::Result<()> {
        Ok(())
    }
}

/// Of this thread, so that a busy machine makes no difference.
#[allow(unsafe_code)]
pub fn processor_time() -> Duration {
    let mut time = libc::timespec { tv_sec: 0, tv_nsec: 0 };
    // SAFETY: `time` is valid for writing.
    assert_eq!(unsafe { libc::clock_gettime(libc::CLOCK_THREAD_CPUTIME_ID, &mut time) }, 0);
    Duration::new(time.tv_sec as u64, time.tv_nsec as u32)
}

const UNOBSERVED: isize = isize::MAX / 2;

thread_local! {
    /// The thread's balance when the call began, and the highest that its claims allow.
    static START: Cell<isize> = const { Cell::new(0) };
    static ALLOWED: Cell<isize> = const { Cell::new(UNOBSERVED) };
    static CAP: Cell<usize> = const { Cell::new(0) };
    static OVERDRAFT: Cell<isize> = const { Cell::new(0) };
}

struct Cap;

impl Gauge for Cap {
    fn claim(&self, bytes: usize) -> Result<(), OutOfMemory> {
        if ALLOWED.get() == UNOBSERVED {
            return Ok(());
        }
        let held = (balance() - START.get()).max(0) as usize;
        let left_bytes = CAP.get().saturating_sub(held);
        if bytes > left_bytes {
            return Err(OutOfMemory { wanted_bytes: bytes, left_bytes });
        }
        ALLOWED.set(ALLOWED.get().max(START.get() + (held + bytes) as isize * 5 / 4));
        Ok(())
    }

    fn release(&self, _: usize) {}
}

struct Audited;

#[global_allocator]
static ALLOCATOR: Counting<Audited> = Counting(Audited);

/// The balance includes the block that is about to be allocated.
fn audit() {
    let overdraft = balance() - ALLOWED.get();
    if overdraft > 0 {
        OVERDRAFT.set(OVERDRAFT.get().max(overdraft));
        if overdraft > OVERDRAFT_BYTES_MAX {
            std::thread::sleep(Duration::MAX);
        }
    }
}

#[allow(unsafe_code)]
// SAFETY: each call is passed on unchanged.
unsafe impl GlobalAlloc for Audited {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        audit();
        unsafe { System.alloc(layout) }
    }

    unsafe fn realloc(&self, block: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        audit();
        unsafe { System.realloc(block, layout, size) }
    }

    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        unsafe { System.dealloc(block, layout) }
    }
}
