//! Places where a simulation makes something rare happen that the protocols must survive, as FoundationDB's `BUGGIFY` does.
//!
//! ```text
//! if FailPoint::WriterPresumedDead.is_hit() { return false; }
//! ```
//!
//! Faults of the network and the machines reach these states too, but seldom, and never between two parts of one node. Like a
//! [planted bug](crate::planted), the switch holds for the whole process, and exists only when this crate has debug assertions.

use crate::listed::listed_enum;
use std::sync::OnceLock;
use std::time::Duration;

listed_enum! {
    pub enum FailPoint {
        /// A request is slow on its way to a range's leader.
        RequestDelayed,
        /// The sender gives up on an attempt, which arrives later.
        RequestOvertaken,
        /// The leader's answer is slow.
        AnswerDelayed,
        /// The leader's answer is lost.
        AnswerLost,
        /// After an attempt without an answer, the sender gives up as if `unavailable_timeout` had passed.
        SenderGivesUp,
        /// An evaluated entry waits before it is proposed.
        ProposalDelayed,
        /// A leader frees the locks that others wait for, as if their holders were dead.
        HoldersPresumedDead,
        /// All locks on a node expire, also advisory ones.
        LocksExpired,
        /// A leader that is asked about an undecided transaction takes it for abandoned.
        WriterPresumedDead,
        /// A request for a strong table lock takes another node for silent.
        TableClaimMissed,
        /// The oracle fails to give its window back before a leader transfer.
        WindowKept,
        /// A commit waits for the disk on its own thread, as if its session had the node to itself.
        SessionSeemsAlone,
    }
}

/// Whether a fail point is hit, and how long its delay is if it has one. The text is the kind of the request, or empty.
pub type Decider = fn(FailPoint, &'static str) -> Option<Duration>;

static DECIDER: OnceLock<Decider> = OnceLock::new();

impl FailPoint {
    /// For the rest of the process.
    pub fn decide_by(decider: Decider) {
        DECIDER.get_or_init(|| decider);
    }

    #[inline(always)]
    pub fn are_armed() -> bool {
        cfg!(debug_assertions) && DECIDER.get().is_some()
    }

    /// The delay, if it is hit.
    #[inline(always)]
    pub fn hit(self, request: &'static str) -> Option<Duration> {
        if Self::are_armed() { DECIDER.get()?(self, request) } else { None }
    }

    #[inline(always)]
    pub fn is_hit(self) -> bool {
        self.hit("").is_some()
    }
}
