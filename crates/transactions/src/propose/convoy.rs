//! Prewrites of all ranges that are led here leave together: one frame to each follower and one sync of each log do for all.
//!
//! ```text
//! accounts   a ──┐        c ────────┐
//! tellers    a ──┤          b c ────┤
//! history    a ──┤          b c ────┤
//!                └─ first ─ applied ┴─ second ─ applied
//! ```
//!
//! If each range went by its own pace, a transaction would wait for the slowest of its ranges to come round, and that one
//! for the disk, which has just begun to sync another.
//!
//! A prewrite waits for the convoy under way no longer than [`PATIENCE`]: a range may be far from its majority, or without one.
//! After [`LATE_MAX`] such convoys in a row, it goes by its own pace until it is quick again. With many clients, the next convoy
//! is also held until most of them have joined it (hold.rs).

use super::hold::Hold;
use super::pipeline::Pump;
use core_domain::TxnId;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Notify, mpsc};
use tokio::time::Instant;

/// Longer than a round of busy nodes that are near each other: convoys that overlap are as bad as none.
pub(crate) const PATIENCE: Duration = Duration::from_millis(10);
/// Not one: a hiccup of the node makes all its ranges late.
pub(crate) const LATE_MAX: usize = 4;

pub(crate) struct Convoys {
    pub patience: Duration,
    state: Mutex<State>,
    /// The hold is over.
    filled: Notify,
}

#[derive(Default)]
struct State {
    /// Ranges that have something for the next one.
    next: Vec<Pump>,
    /// Their transactions, each once.
    waiting: Vec<TxnId>,
    /// Who has parts in the one under way.
    gone: Vec<TxnId>,
    /// A task sends one after the other.
    is_sending: bool,
    /// Of the next one.
    hold: Option<Hold>,
}

/// An entry's place in a convoy, to be dropped when it has landed.
pub(crate) type Seat = mpsc::Sender<()>;

impl Convoys {
    pub fn new(patience: Duration) -> Arc<Self> {
        Arc::new(Self { patience, state: Mutex::default(), filled: Notify::new() })
    }

    /// Has what waits at `pump` leave with the next convoy, unless other parts of `txn` have left already: whether it will.
    pub fn join(self: &Arc<Self>, pump: &Pump, txn: TxnId) -> bool {
        let mut state = self.state.lock();
        if state.gone.contains(&txn) {
            return false;
        }
        if !state.waiting.contains(&txn) {
            state.waiting.push(txn);
        }
        let waiting = state.waiting.len();
        if state.hold.take_if(|hold| hold.is_over(waiting)).is_some() {
            self.filled.notify_waiters();
        }
        if !state.next.contains(pump) {
            state.next.push(pump.clone());
        }
        if !std::mem::replace(&mut state.is_sending, true) {
            tokio::spawn(self.clone().send());
        }
        true
    }

    async fn send(self: Arc<Self>) {
        loop {
            self.fill().await;
            let pumps = {
                let mut state = self.state.lock();
                state.gone = std::mem::take(&mut state.waiting);
                state.is_sending = !state.next.is_empty();
                std::mem::take(&mut state.next)
            };
            if pumps.is_empty() {
                return;
            }
            let began = Instant::now();
            let (seat, mut seats) = mpsc::channel(1);
            pumps.iter().for_each(|pump| pump.depart(&seat));
            drop(seat);
            // Nothing is ever sent: it ends with the last seat.
            let has_landed = tokio::time::timeout(self.patience, seats.recv()).await.is_ok();
            let mut state = self.state.lock();
            let hold = Hold::after(began, Instant::now(), state.gone.len(), state.waiting.len());
            state.hold = hold.filter(|_| has_landed);
        }
    }

    /// Waits while the next convoy is held. One without any prewrite keeps its hold for the task that its first prewrite starts.
    async fn fill(&self) {
        let filled = self.filled.notified();
        let hold = {
            let state = self.state.lock();
            state.hold.filter(|_| !state.next.is_empty())
        };
        let Some(hold) = hold else { return };
        hold.wait(filled).await;
        // The first part of a transaction has filled it. Its other parts are about to join.
        tokio::task::yield_now().await;
    }
}
