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

use crate::state::gate::Offer;
use crate::{Evaluator, Group, RangeError};
use core_domain::{Key, LockMode, RangeId, TxnId};
use replication::{Leadership, RangeDescriptor};
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::time::Duration;

/// What is in flight longer is not waited for.
const LANDING_TIMEOUT: Duration = Duration::from_millis(500);
const LANDING_CHECK_INTERVAL: Duration = Duration::from_millis(1);

/// What goes along with a range's leadership.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HeldLocks {
    /// The term that ends.
    pub term: u64,
    pub holders: Vec<Holder>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Holder {
    pub txn: TxnId,
    /// How much longer it counts as alive, unless it is heard of.
    pub left: Duration,
    pub locks: Vec<(Key, LockMode)>,
}

impl Evaluator {
    /// To be held for a whole transfer. Otherwise one that fails would resume the range while another's copy is under way.
    pub async fn transfer_turn(&self, range: RangeId) -> tokio::sync::OwnedMutexGuard<()> {
        self.gate(range).transferring.clone().lock_owned().await
    }

    /// Stops evaluating for a range that is led here, and answers its locks.
    ///
    /// # Errors
    /// `NotLeader` if it is not; `NoQuorum` while more is locked than can go along.
    pub async fn hand_over(&self, group: &Arc<dyn Group>) -> Result<HeldLocks, RangeError> {
        let not_leader = || RangeError::NotLeader { range: group.range(), leader: group.leader() };
        let term = match group.leadership() {
            Leadership::Serving { term } | Leadership::Unconfirmed { term } => term,
            Leadership::Follower => return Err(not_leader()),
        };
        if self.locks.lock().is_crowded_in(&group.descriptor().span) {
            let reason = "too many locks to transfer with the leadership".into();
            return Err(RangeError::NoQuorum { range: group.range(), reason });
        }
        let (flights, locks_count) = self.gate(group.range()).give_way(term);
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
        let held = || self.locks.lock().held_in(&group.descriptor().span, self.clock.monotonic());
        Ok(HeldLocks { term, holders: if locks_count { held() } else { Vec::new() } })
    }

    /// The hand-over failed: if this node still leads, it serves again, with the locks that it has.
    pub fn resume(&self, range: RangeId) {
        self.gate(range).resume();
    }

    /// Orders the copies that [`hand_over`](Self::hand_over) makes in one term. To be called right after it.
    pub fn copy_serial(&self, range: RangeId) -> u64 {
        self.gate(range).copy_serial()
    }

    /// At the node that is to lead `descriptor`'s range: takes the locks that come along.
    pub fn take_over(&self, descriptor: &RangeDescriptor, held: HeldLocks, serial: u64) {
        let HeldLocks { term, holders } = held;
        let (offer, is_empty) = (Offer { term, serial }, holders.is_empty());
        let take =
            || self.locks.lock().take_over(&descriptor.span, holders, self.clock.monotonic());
        self.gate(descriptor.range).keep_offer(offer, is_empty, &descriptor.span, take);
    }
}
