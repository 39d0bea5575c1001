//! The owner of a node's tasks.
//!
//! Each node has a tokio runtime of its own. `tokio::spawn` and `spawn_blocking` put a task on the runtime of the task that calls
//! them, so everything that descends from a node's start belongs to that node, including the tasks of openraft and DataFusion.
//! Dropping the runtime drops them all.
//!
//! The runtime's threads are bound to the node's admission controller and [`NodeScope`]. Both are leaked, a few kilobytes for each
//! runtime, so that hot paths reach them without counting references.

use admission::Controller;
use core_domain::blocking::Scheduler;
use core_domain::{NodeScope, Randomness};
use std::io;
use std::sync::Arc;
use tokio::runtime::{Builder, Handle};

/// Binding and evaluating recurse. The depth is bounded, but the frames are large.
const STACK_BYTES: usize = 32 << 20;
/// A session that waits within an expression, for an advisory lock or asleep, keeps a thread.
const BLOCKING_THREADS_MAX: usize = 4096;

/// Dropping it cancels every task, and waits for the blocking ones. Unlike tokio's, it may be dropped by a task of another runtime.
pub struct Runtime {
    /// `None` after the shutdown.
    tokio: Option<tokio::runtime::Runtime>,
    handle: Handle,
    locals: Locals,
}

impl Runtime {
    /// `builder` chooses the scheduler and the number of workers. Its thread limits and hooks are replaced.
    ///
    /// # Errors
    /// The operating system has refused a resource.
    pub fn new(builder: &mut Builder, randomness: Randomness) -> io::Result<Self> {
        Self::build(builder.enable_all(), NodeScope::new(randomness, None))
    }

    /// A runtime without threads or sockets. It runs only within [`block_on`](Self::block_on), and its clock skips ahead whenever
    /// all its tasks wait.
    ///
    /// # Errors
    /// As [`new`](Self::new).
    pub fn simulated(seed: u64, scheduler: Arc<dyn Scheduler>) -> io::Result<Self> {
        let scope = NodeScope::new(Randomness::Seeded(seed), Some(scheduler));
        Self::build(Builder::new_current_thread().enable_time().start_paused(true), scope)
    }

    fn build(builder: &mut Builder, scope: NodeScope) -> io::Result<Self> {
        let controller: &'static Controller = Box::leak(Box::default());
        let locals = Locals { controller: Some(controller), scope: Box::leak(Box::new(scope)) };
        let tokio = builder
            .thread_stack_size(STACK_BYTES)
            .max_blocking_threads(BLOCKING_THREADS_MAX)
            .on_thread_start(move || {
                locals.bind_thread();
            })
            .on_thread_park(move || controller.worker_is_idle())
            .build()?;
        Ok(Self { handle: tokio.handle().clone(), tokio: Some(tokio), locals })
    }

    pub fn handle(&self) -> &Handle {
        &self.handle
    }

    /// Runs `future` on the calling thread, as a part of this node.
    pub fn block_on<F: Future>(&self, future: F) -> F::Output {
        let _restore = Restore(self.locals.bind_thread());
        self.tokio.as_ref().expect("only a drop shuts it down").block_on(future)
    }

    /// Runs `future` as a task of this node, for a caller on another runtime. A panic of the task continues in the caller.
    pub async fn run<T: Send + 'static>(
        &self,
        future: impl Future<Output = T> + Send + 'static,
    ) -> T {
        let outcome = self.handle.spawn(future).await;
        // The task cannot have been cancelled, because the runtime is still borrowed.
        outcome.unwrap_or_else(|error| std::panic::resume_unwind(error.into_panic()))
    }

    pub(crate) fn shut_down(&mut self) {
        let (Some(tokio), locals) = (self.tokio.take(), self.locals) else { return };
        let shut_down = move || {
            let _restore = Restore(locals.bind_thread());
            drop(tokio);
        };
        if Handle::try_current().is_ok() {
            // Tokio refuses to wait for a runtime's threads on a thread that runs tasks.
            std::thread::scope(|threads| drop(threads.spawn(shut_down)));
        } else {
            shut_down();
        }
    }
}

impl Drop for Runtime {
    fn drop(&mut self) {
        self.shut_down();
    }
}

/// Calls `action` when the current runtime drops its tasks.
pub(crate) fn on_shutdown(action: impl FnMut() + Send + 'static) {
    struct Guard<F: FnMut()>(F);

    impl<F: FnMut()> Drop for Guard<F> {
        fn drop(&mut self) {
            (self.0)();
        }
    }

    let guard = Guard(action);
    tokio::spawn(async move {
        let _guard = guard;
        std::future::pending::<()>().await;
    });
}

/// What a thread knows of the node that it works for.
#[derive(Clone, Copy)]
struct Locals {
    controller: Option<&'static Controller>,
    scope: &'static NodeScope,
}

impl Locals {
    /// Returns the thread's previous ones.
    fn bind_thread(self) -> Self {
        Self {
            controller: admission::bind_thread(self.controller),
            scope: self.scope.bind_thread(),
        }
    }
}

struct Restore(Locals);

impl Drop for Restore {
    fn drop(&mut self) {
        self.0.bind_thread();
    }
}
