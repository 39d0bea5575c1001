//! Ctrl-C cancels the running query, and nothing more is sent until a person has typed again.
//!
//! It ends a shell without a prompt, and one whose server does not answer the cancel request.

use super::reports::tell;
use anyhow::Result;
use pgstream::Canceller;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;
use tokio::signal::unix::{SignalKind, signal};

/// As a shell reports an end by SIGINT.
pub(super) const EXIT_STATUS: u8 = 130;
const CANCEL_TIMEOUT: Duration = Duration::from_secs(2);

/// The signal handler itself sets it. Ctrl-C also ends a program that writes our input, and that end must not pass for a complete input.
static IS_PENDING: AtomicBool = AtomicBool::new(false);
static RUNNING: Mutex<Option<Canceller>> = Mutex::new(None);

pub(super) fn is_pending() -> bool {
    IS_PENDING.load(Ordering::SeqCst)
}

pub(super) fn clear() {
    IS_PENDING.store(false, Ordering::SeqCst);
}

/// `None` between queries.
pub(super) fn set_running(canceller: Option<Canceller>) {
    *RUNNING.lock().unwrap_or_else(PoisonError::into_inner) = canceller;
}

#[allow(unsafe_code)]
pub(super) fn listen(has_prompt: bool) -> Result<()> {
    // SAFETY: the handler only stores to an atomic.
    unsafe {
        signal_hook_registry::register(libc::SIGINT, || IS_PENDING.store(true, Ordering::SeqCst))
    }?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let mut interrupts = runtime.block_on(async { signal(SignalKind::interrupt()) })?;
    std::thread::spawn(move || {
        while runtime.block_on(interrupts.recv()).is_some() {
            // While it is held the next query cannot begin, so the request cannot hit that one.
            let running = RUNNING.lock().unwrap_or_else(PoisonError::into_inner);
            let is_answered = running.as_ref().is_none_or(|canceller| {
                let cancel =
                    async { tokio::time::timeout(CANCEL_TIMEOUT, canceller.cancel()).await };
                runtime.block_on(cancel).is_ok()
            });
            if !is_answered {
                tell("The server has not answered the cancel request.");
            }
            if !has_prompt || !is_answered {
                std::process::exit(EXIT_STATUS.into());
            }
        }
    });
    Ok(())
}
