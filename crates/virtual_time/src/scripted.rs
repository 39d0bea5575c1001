//! Runs a test on one thread, with a clock that skips ahead whenever all tasks wait.
//!
//! A timeout then costs no real time, and a slow machine changes nothing. Computing takes no time, so a loop that never waits for
//! a timer or a disk stops the clock.

use crate::fiber::{self, Fiber};
use crate::system::{self, Clocks};
use core_domain::blocking::Scheduler;
use core_domain::{NodeScope, Randomness};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::time::Instant;

const STACK_BYTES: usize = 32 << 20;

/// `#[apply(simulated!)]` makes an `async fn` a test that goes through [`run`].
#[macro_export]
macro_rules! simulated {
    ($(#[$attribute:meta])* async fn $name:ident() $body:block) => {
        #[test]
        $(#[$attribute])*
        fn $name() {
            $crate::run(async || $body);
        }
    };
}

/// `SHANGHAI_SEED`, or 1, decides all random numbers. Only once in a process.
pub fn run(test: impl AsyncFnOnce() + Send + 'static) {
    // A new thread has not drawn the seeds of its hash maps yet.
    let name = std::thread::current().name().unwrap_or_default().to_owned();
    let thread = std::thread::Builder::new().name(name).stack_size(STACK_BYTES);
    let running = thread.spawn(|| run_here(test)).expect("a thread can be started");
    running.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic));
}

fn run_here(test: impl AsyncFnOnce()) {
    let seed = std::env::var("SHANGHAI_SEED").map_or(1, |text| text.parse().expect("a number"));
    system::enter(seed, Clocks::after(0));
    let scope = NodeScope::new(Randomness::Seeded(seed), Some(Arc::new(FixedDelays)));
    Box::leak(Box::new(scope)).bind_thread();
    let began = Instant::now();
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .start_paused(true)
        // Tokio advances its own clock only while it is parked.
        .on_thread_unpark(move || {
            system::set_clocks(Clocks::after(began.elapsed().as_millis() as u64));
        })
        .build()
        .expect("it needs no resource");
    runtime.block_on(test());
}

struct FixedDelays;

impl Scheduler for FixedDelays {
    fn blocking_delay(&self) -> Duration {
        Duration::ZERO
    }

    fn sync_delay(&self) -> Duration {
        Duration::from_millis(1)
    }

    fn suspendable<'a>(
        &self,
        future: Pin<&'a mut (dyn Future<Output = ()> + 'a)>,
    ) -> Pin<Box<dyn Future<Output = ()> + Send + 'a>> {
        Box::pin(Fiber::new(future))
    }

    fn block_on(&self, poll: &mut dyn FnMut(&mut Context<'_>) -> Poll<()>) {
        fiber::block_on(poll);
    }
}
