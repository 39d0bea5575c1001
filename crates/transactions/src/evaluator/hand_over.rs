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
//! Where any of this fails, the new leader asks the coordinators for their locks (rule 27). A copy counts only in the term after
//! the old leader's: in a later one another node may have led, and granted its locks to other transactions.
//!
//! If the copy gets no answer, the old leader serves on, and the copy goes stale. After Raft's transfer message it never
//! serves in that term again. So a copy counts only once that message has followed it.

use super::Evaluator;
use crate::group::{Group, not_leader};
use crate::lock_table::hand_over::HeldLocks;
use crate::request::RangeError;
use crate::state::gate::{Admission, Contents, Offer};
use core_domain::probes::CodeProbe;
use core_domain::{Generation, RangeId};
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

    /// Whether the copy that [`hand_over`](Self::hand_over) has just made has all locks of the range. `before` is the range's
    /// descriptor from before that call.
    pub fn is_copy_complete(
        &self,
        group: &dyn Group,
        before: &RangeDescriptor,
        held: &HeldLocks,
    ) -> bool {
        let admission = Admission { term: held.term, descriptor: group.descriptor() };
        admission.descriptor.generation == before.generation
            && held.is_uncut()
            && self.node.gates.get(group.range()).state.lock().has_all_locks(&admission)
    }

    /// The hand-over failed: if this node still leads, it serves again, with the locks that it has.
    pub fn resume(&self, range: RangeId) {
        self.node.gates.get(range).resume();
    }

    /// Orders the copies that [`hand_over`](Self::hand_over) makes in one term. To be called right after it.
    pub fn copy_serial(&self, range: RangeId) -> u64 {
        self.node.gates.get(range).copy_serial()
    }

    /// At the node that is to lead `descriptor`'s range: takes the locks that come along. `complete_in` is the generation
    /// in which they are all of the range's.
    pub fn take_over(
        &self,
        descriptor: &RangeDescriptor,
        held: HeldLocks,
        serial: u64,
        complete_in: Option<Generation>,
    ) {
        let HeldLocks { term, holders } = held;
        let (offer, is_empty) = (Offer { term, serial }, holders.is_empty());
        let is_complete = complete_in == Some(descriptor.generation);
        let copy = Contents { is_empty, is_complete };
        CodeProbe::LocksHandedOver.reach_if(!is_empty);
        let take = || {
            self.node.locks.lock().take_over(&descriptor.span, holders, self.node.clock.monotonic())
        };
        self.node.gates.get(descriptor.range).keep_offer(offer, copy, &descriptor.span, take);
    }
}
