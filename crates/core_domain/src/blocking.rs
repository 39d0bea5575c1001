//! The one way for a node's code to block a thread.
//!
//! A real node hands such work to other threads. A simulated node has none: its [`Scheduler`] turns the work into tasks, so that
//! their order follows from a seed.
//!
//! | Function | Real node | Simulated node |
//! |---|---|---|
//! | [`spawn_blocking`] | Tokio's pool | A task that starts after a delay |
//! | [`spawn_thread`] | A thread | The same |
//! | [`block_in_place`] | Another thread takes over the worker | A plain call |
//! | [`block_on`] | The same, and this thread waits | The stack of the enclosing [`suspendable`] is set aside |
//!
//! Code that calls tokio's or the standard library's functions instead makes a simulation unrepeatable.

use crate::scope::NodeScope;
use std::future::poll_fn;
use std::io;
use std::pin::{Pin, pin};
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::task::JoinHandle;

/// What replaces the threads of a simulated node.
pub trait Scheduler: Send + Sync {
    /// How long the next piece of blocking work waits before it runs.
    fn blocking_delay(&self) -> Duration;

    /// How long the next sync of the Raft log takes.
    fn sync_delay(&self) -> Duration;

    /// Polls `future` on a stack that [`block_on`](Self::block_on) can set aside.
    fn suspendable<'a>(
        &self,
        future: Pin<&'a mut (dyn Future<Output = ()> + 'a)>,
    ) -> Pin<Box<dyn Future<Output = ()> + Send + 'a>>;

    /// Returns when `poll` is ready. Other tasks run meanwhile.
    fn block_on(&self, poll: &mut dyn FnMut(&mut Context<'_>) -> Poll<()>);
}

/// `None` on a real node.
pub fn scheduler() -> Option<&'static dyn Scheduler> {
    NodeScope::current().scheduler.as_deref()
}

pub fn spawn_blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> JoinHandle<T> {
    let Some(scheduler) = scheduler() else { return tokio::task::spawn_blocking(work) };
    let delay = scheduler.blocking_delay();
    tokio::spawn(async move {
        tokio::time::sleep(delay).await;
        work()
    })
}

/// For long work that a shutdown must not wait for.
///
/// # Errors
/// The operating system has refused a thread.
pub fn spawn_thread(name: &str, work: impl FnOnce() + Send + 'static) -> io::Result<()> {
    if scheduler().is_some() {
        drop(spawn_blocking(work));
        return Ok(());
    }
    std::thread::Builder::new().name(name.to_owned()).spawn(work).map(drop)
}

pub fn block_in_place<T>(work: impl FnOnce() -> T) -> T {
    match scheduler() {
        Some(_) => work(),
        None => tokio::task::block_in_place(work),
    }
}

/// Runs `future` to its end, for code that cannot await. The calling task must be [`suspendable`].
pub fn block_on<F: Future>(future: F) -> F::Output {
    metering::unguarded(|| wait_for(future))
}

fn wait_for<F: Future>(future: F) -> F::Output {
    let Some(scheduler) = scheduler() else {
        return tokio::task::block_in_place(|| Handle::current().block_on(future));
    };
    let (mut future, mut output) = (pin!(future), None);
    scheduler.block_on(&mut |context| future.as_mut().poll(context).map(|it| output = Some(it)));
    output.expect("the scheduler returns only when the future is ready")
}

/// Runs a future that may call [`block_on`].
pub async fn suspendable<F: Future>(future: F) -> F::Output {
    let mut future = pin!(future);
    let Some(scheduler) = scheduler() else { return future.await };
    let mut output = None;
    {
        let erased = poll_fn(|context| future.as_mut().poll(context).map(|it| output = Some(it)));
        let erased = pin!(erased);
        let running = scheduler.suspendable(erased);
        running.await;
    }
    output.expect("the scheduler's future ends only when this one has")
}
