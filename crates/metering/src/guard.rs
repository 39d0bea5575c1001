//! Guarded computations and their checkpoints. Outside a guard, checkpoints do nothing.

use crate::allocator::{GROWING, balance};
use crate::gauge::{INSTALLED, OutOfMemory};
use std::any::{Any, TypeId};
use std::cell::Cell;
use std::convert::Infallible;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::ptr;

/// The cost of a small step: a function call, a comparison, one row. A unit is the cost of looking at one byte.
pub const STEP: usize = 32;

/// Work between two checks for cancellation: some tens of microseconds.
pub const UNITS_PER_CHECK: usize = 64 << 10;

/// The multiple of its input that is reserved for a function or a parser before it starts: a buffer that has doubled, and a copy.
pub const ALLOWANCE: usize = 3;

type Payload = Box<dyn Any + Send>;

struct Guard<'a> {
    interrupt: &'a dyn Fn() -> Option<Payload>,
    error_type: TypeId,
    /// The thread's balance at the start.
    start: isize,
    /// The growth since the start that the last claim covers.
    granted: Cell<usize>,
    claimed: Cell<usize>,
    /// Units of work since `interrupt` was last called.
    unchecked: Cell<usize>,
}

thread_local! {
    /// Null, or the `Guard` in a running call of `guarded` or `exempt`.
    static CURRENT: Cell<*const ()> = const { Cell::new(ptr::null()) };
}

/// Runs `work`, whose checkpoints call `interrupt` now and then. Within another guard, that one stays in charge.
///
/// # Errors
/// Those of `work` and `interrupt`, and [`OutOfMemory`].
#[inline]
pub fn guarded<T, E: From<OutOfMemory> + Send + 'static>(
    interrupt: impl Fn() -> Result<(), E>,
    work: impl FnOnce() -> Result<T, E>,
) -> Result<T, E> {
    if is_guarded() {
        return work();
    }
    let interrupt = || interrupt().err().map(|error| Box::new(error) as Payload);
    let guard = Guard::new(&interrupt, TypeId::of::<E>());
    guard.enter();
    match catch_unwind(AssertUnwindSafe(work)) {
        Ok(result) => result,
        Err(payload) => Err(error_of(payload)),
    }
}

/// [`guarded`], for callers without a statement that could be cancelled. It reserves `bytes` first.
///
/// # Errors
/// Those of `work`, and [`OutOfMemory`].
#[inline]
pub fn bounded<T, E: From<OutOfMemory> + Send + 'static>(
    bytes: usize,
    work: impl FnOnce() -> Result<T, E>,
) -> Result<T, E> {
    guarded(
        || Ok(()),
        || {
            reserve(bytes);
            work()
        },
    )
}

/// Suspends the guard for `work` that waits or runs statements. No checkpoint unwinds out of it.
///
/// Code that switches stacks must do so in here, because the guard belongs to the stack.
pub fn unguarded<T>(work: impl FnOnce() -> T) -> T {
    struct Resume(*const ());
    impl Drop for Resume {
        fn drop(&mut self) {
            CURRENT.set(self.0);
        }
    }
    with_guard(|guard| guard.release());
    let _resume = Resume(CURRENT.replace(ptr::null()));
    work()
}

/// Runs `work` without claims or interrupts, for a caller that cannot fail and repeats what has succeeded before.
pub fn exempt<T>(work: impl FnOnce() -> T) -> T {
    unguarded(|| {
        let guard = Guard::new(&|| None, TypeId::of::<Infallible>());
        guard.granted.set(usize::MAX);
        guard.enter();
        work()
    })
}

/// Unwinds to the guard with `error`, past callers that would take it for bad input. [`exempt`] work goes on.
///
/// # Errors
/// `error`, if no guard expects its type.
#[cold]
pub fn raise<E: Send + 'static>(error: E) -> Result<(), E> {
    let mut expected = None;
    with_guard(|guard| expected = Some(guard.error_type));
    if expected == Some(TypeId::of::<E>()) {
        stop(Box::new(error));
    } else if expected != Some(TypeId::of::<Infallible>()) {
        return Err(error);
    }
    Ok(())
}

/// A checkpoint before `bytes` are allocated or appended to a buffer.
#[cfg_attr(not(debug_assertions), inline)]
pub fn reserve(bytes: usize) {
    with_guard(|guard| guard.reserve(bytes));
}

/// A checkpoint before `units` of work, for both memory and cancellation.
#[cfg_attr(not(debug_assertions), inline)]
pub fn charge(units: usize) {
    with_guard(|guard| {
        guard.reserve(0);
        guard.unchecked.set(guard.unchecked.get().saturating_add(units));
        if guard.unchecked.get() >= UNITS_PER_CHECK {
            guard.check_interrupt();
        }
    });
}

/// A checkpoint in one round of a loop.
#[cfg_attr(not(debug_assertions), inline)]
pub fn step() {
    charge(STEP);
}

pub trait Metered: Iterator + Sized {
    /// The same items with a [`step`] for each, after reserving the vector that collects them.
    fn metered(self) -> impl Iterator<Item = Self::Item> {
        reserve(self.size_hint().0.saturating_mul(size_of::<Self::Item>()));
        self.inspect(|_| step())
    }
}

impl<I: Iterator> Metered for I {}

#[cfg_attr(not(debug_assertions), inline)]
pub(crate) fn is_guarded() -> bool {
    !CURRENT.get().is_null()
}

#[inline]
fn with_guard(visit: impl FnOnce(&Guard<'_>)) {
    #[allow(unsafe_code)]
    // SAFETY: no guard is moved after it is entered, and each clears the pointer when it is dropped.
    if let Some(guard) = unsafe { CURRENT.get().cast::<Guard<'_>>().as_ref() } {
        visit(guard);
    }
}

#[cold]
fn error_of<E: From<OutOfMemory> + 'static>(payload: Payload) -> E {
    match payload.downcast::<OutOfMemory>().map_err(|other| other.downcast::<E>()) {
        Ok(refusal) => (*refusal).into(),
        Err(Ok(error)) => *error,
        Err(Err(panic)) => resume_unwind(panic),
    }
}

/// `resume_unwind` does not call the panic hook. In a destructor that runs during a panic, it would abort.
fn stop(payload: Payload) {
    if !std::thread::panicking() {
        resume_unwind(payload);
    }
}

impl<'a> Guard<'a> {
    #[cfg_attr(not(debug_assertions), inline)]
    fn new(interrupt: &'a dyn Fn() -> Option<Payload>, error_type: TypeId) -> Self {
        let granted = Cell::new(INSTALLED.get().map_or(usize::MAX, |own| own.unclaimed_bytes));
        Self {
            interrupt,
            error_type,
            start: balance(),
            granted,
            claimed: Cell::new(0),
            unchecked: Cell::new(0),
        }
    }

    #[cfg_attr(not(debug_assertions), inline)]
    fn enter(&self) {
        GROWING.set(0);
        CURRENT.set(ptr::from_ref(self).cast());
    }

    /// Before the next checkpoint, the growing block may move to one of twice its size, and other collections may grow too.
    #[inline]
    fn reserve(&self, bytes: usize) {
        let growth = balance().wrapping_sub(self.start).max(0) as usize;
        let growing = GROWING.get().min(growth);
        let wanted = bytes.max(growing).saturating_add(growing).max(growth / 2);
        if growth.saturating_add(wanted) > self.granted.get() {
            self.claim(growth, wanted);
        }
    }

    #[cold]
    fn claim(&self, growth: usize, wanted: usize) {
        let Some(installed) = INSTALLED.get() else { return };
        self.release();
        let bytes = wanted.saturating_add(installed.unclaimed_bytes);
        match installed.gauge.claim(bytes) {
            Ok(()) => {
                self.claimed.set(bytes);
                self.granted.set(growth.saturating_add(bytes));
            }
            Err(refusal) => stop(Box::new(refusal)),
        }
    }

    #[inline]
    fn release(&self) {
        if self.claimed.get() > 0
            && let Some(installed) = INSTALLED.get()
        {
            installed.gauge.release(self.claimed.take());
            self.granted.set(installed.unclaimed_bytes);
        }
    }

    #[cold]
    fn check_interrupt(&self) {
        self.unchecked.set(0);
        if let Some(error) = (self.interrupt)() {
            stop(error);
        }
    }
}

impl Drop for Guard<'_> {
    #[cfg_attr(not(debug_assertions), inline)]
    fn drop(&mut self) {
        CURRENT.set(ptr::null());
        self.release();
    }
}
