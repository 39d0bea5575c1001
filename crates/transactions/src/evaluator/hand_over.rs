//! A leader gives way to another: rule 2's second half.
//!
//! ```text
//! old leader                                              new leader
//! nothing is evaluated any more; what is in flight lands
//! what is locked ────────────────────────────────────────▶ keeps the copy
//! Raft's transfer ───────────────────────────────────────▶ the copy counts; leads, starts
//! waiters are told to ask there
//! ```
//!
//! Locks are only memory: where any of this fails, transactions that had some are refused at COMMIT. They count in the
//! term after the old leader's: in a later one somebody else may have led, and granted them to others.
//!
//! If the copy gets no answer, the old leader serves on, and the copy goes stale. After Raft's transfer message it never
//! serves in that term again. So a copy counts only once that message has followed it.

use super::Evaluator;
use crate::group::{Group, not_leader};
use crate::lock_table::hand_over::HeldLocks;
use crate::request::RangeError;
use crate::state::gate::Offer;
use core_domain::RangeId;
use core_domain::probes::CodeProbe;
use replication::{Leadership, RangeDescriptor};
use std::sync::Arc;
use std::time::Duration;

/// What is in flight longer is not waited for.
const LANDING_TIMEOUT: Duration = Duration::from_millis(500);
const LANDING_CHECK_INTERVAL: Duration = Duration::from_millis(1);

impl Evaluator {
    /// To be held for a whole transfer. Otherwise one that fails would resume the range while another's copy is under way.
    pub async fn transfer_turn(&self, range: RangeId) -> tokio::sync::OwnedMutexGuard<()> {
        self.node.gates.get(range).transferring.clone().lock_owned().await
    }

    /// Stops evaluating for a range that is led here, and answers its locks.
    ///
    /// # Errors
    /// `NotLeader` if it is not; `NoQuorum` while more is locked than can go along.
    pub async fn hand_over(&self, group: &Arc<dyn Group>) -> Result<HeldLocks, RangeError> {
        let term = match group.leadership() {
            Leadership::Serving { term } | Leadership::Unconfirmed { term } => term,
            Leadership::Follower => return Err(not_leader(&**group)),
        };
        if self.node.locks.lock().is_crowded_in(&group.descriptor().span) {
            let reason = "too many locks to transfer with the leadership".into();
            return Err(RangeError::NoQuorum { range: group.range(), reason });
        }
        let (flights, locks_count) = self.node.gates.get(group.range()).give_way(term);
        let landed = async {
            for flight in &flights {
                flight.landed().await;
                // Whoever proposed it holds it until its locks are free.
                while Arc::strong_count(flight) > 1 {
                    tokio::time::sleep(LANDING_CHECK_INTERVAL).await;
                }
            }
        };
        if tokio::time::timeout(LANDING_TIMEOUT, landed).await.is_err() {
            tracing::info!(range = %group.range(), "transferring leadership with proposals in flight");
        }
        self.release_window(group).await;
        let held = || {
            self.node.locks.lock().held_in(&group.descriptor().span, self.node.clock.monotonic())
        };
        Ok(HeldLocks { term, holders: if locks_count { held() } else { Vec::new() } })
    }

    /// The hand-over failed: if this node still leads, it serves again, with the locks that it has.
    pub fn resume(&self, range: RangeId) {
        self.node.gates.get(range).resume();
    }

    /// Orders the copies that [`hand_over`](Self::hand_over) makes in one term. To be called right after it.
    pub fn copy_serial(&self, range: RangeId) -> u64 {
        self.node.gates.get(range).copy_serial()
    }

    /// At the node that is to lead `descriptor`'s range: takes the locks that come along.
    pub fn take_over(&self, descriptor: &RangeDescriptor, held: HeldLocks, serial: u64) {
        let HeldLocks { term, holders } = held;
        let (offer, is_empty) = (Offer { term, serial }, holders.is_empty());
        CodeProbe::LocksHandedOver.reach_if(!is_empty);
        let take = || {
            self.node.locks.lock().take_over(&descriptor.span, holders, self.node.clock.monotonic())
        };
        self.node.gates.get(descriptor.range).keep_offer(offer, is_empty, &descriptor.span, take);
    }
}
