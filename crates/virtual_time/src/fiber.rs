//! Lets a task block without a thread: each poll runs on a stack of its own, which is set aside while the task waits.
//!
//! ```text
//! runtime ─▶ Fiber::poll ─▶ │ session ─▶ nextval() ─▶ block_on ─┐
//! runtime ◀─ Pending ◀──────│───────────────────────────────────┘  other tasks run
//! runtime ─▶ Fiber::poll ─▶ │                         block_on returns ─▶ ...
//! ```
//!
//! A real node cannot do this, because its tasks move between threads and compiled code may keep the address of a thread-local.

#![allow(unsafe_code)]

use corosensei::stack::DefaultStack;
use corosensei::{Coroutine, CoroutineResult, Yielder};
use std::cell::RefCell;
use std::marker::PhantomData;
use std::pin::Pin;
use std::task::{Context, Poll, Waker};

/// As a real node's threads have. Only the pages that are touched take memory.
const STACK_BYTES: usize = 32 << 20;
/// More than the tasks that are blocked at one time.
const STACKS_RESERVED: usize = 64;

/// The fiber that is running.
struct Running {
    yielder: *const Yielder<Waker, ()>,
    waker: Waker,
}

thread_local! {
    static FREE_STACKS: RefCell<Vec<DefaultStack>> = const { RefCell::new(Vec::new()) };
    static RUNNING: RefCell<Option<Running>> = const { RefCell::new(None) };
}

/// Stacks that were mapped before the simulation's thread, and so lie above its stack. `plan::stack::with_stack` measures the distance
/// to the end of that one, and would otherwise map a new segment for each statement.
pub struct Stacks(Vec<DefaultStack>);

impl Stacks {
    pub fn reserve() -> Self {
        Self((0..STACKS_RESERVED).map(|_| new_stack()).collect())
    }

    /// Gives them to the calling thread's fibers.
    pub fn install(self) {
        FREE_STACKS.set(self.0);
    }
}

fn new_stack() -> DefaultStack {
    DefaultStack::new(STACK_BYTES).expect("there is address space for a stack")
}

pub struct Fiber<'a> {
    /// A poll of `future` that has blocked. Dropping it unwinds its stack.
    blocked: Option<Coroutine<Waker, (), Poll<()>>>,
    future: *mut (dyn Future<Output = ()> + 'a),
    _borrow: PhantomData<&'a mut ()>,
}

// SAFETY: a simulation has one thread.
unsafe impl Send for Fiber<'_> {}

impl<'a> Fiber<'a> {
    pub fn new(future: Pin<&'a mut (dyn Future<Output = ()> + 'a)>) -> Self {
        // SAFETY: the pointer is only ever pinned again.
        let future = std::ptr::from_mut(unsafe { future.get_unchecked_mut() });
        Self { blocked: None, future, _borrow: PhantomData }
    }

    fn begin_poll(&self) -> Coroutine<Waker, (), Poll<()>> {
        let (future, stack) = (self.future, FREE_STACKS.with_borrow_mut(Vec::pop));
        let poll = move |yielder: &Yielder<Waker, ()>, waker: Waker| {
            RUNNING.set(Some(Running { yielder, waker: waker.clone() }));
            // SAFETY: the future is pinned and borrowed for `'a`, and only one poll of it exists at a time.
            unsafe { Pin::new_unchecked(&mut *future) }.poll(&mut Context::from_waker(&waker))
        };
        // SAFETY: the coroutine is dropped with the fiber, so within `'a`.
        unsafe { Coroutine::with_stack_unchecked(stack.unwrap_or_else(new_stack), poll) }
    }
}

impl Future for Fiber<'_> {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        let mut poll = self.blocked.take().unwrap_or_else(|| self.begin_poll());
        let outer = RUNNING.take();
        let step = poll.resume(context.waker().clone());
        RUNNING.set(outer);
        match step {
            CoroutineResult::Yield(()) => {
                self.blocked = Some(poll);
                Poll::Pending
            }
            CoroutineResult::Return(polled) => {
                FREE_STACKS.with_borrow_mut(|stacks| stacks.push(poll.into_stack()));
                polled
            }
        }
    }
}

/// Sets the running fiber aside until `poll` is ready.
pub fn block_on(poll: &mut dyn FnMut(&mut Context<'_>) -> Poll<()>) {
    const OUTSIDE: &str = "a task that is not `suspendable` has called `block_on`";
    let (yielder, mut waker) = RUNNING.with_borrow(|running| {
        let running = running.as_ref().expect(OUTSIDE);
        (running.yielder, running.waker.clone())
    });
    while poll(&mut Context::from_waker(&waker)).is_pending() {
        // SAFETY: this code runs on that yielder's coroutine.
        waker = unsafe { &*yielder }.suspend(());
        RUNNING.set(Some(Running { yielder, waker: waker.clone() }));
    }
}
