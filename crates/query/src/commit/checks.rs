//! Verifies a transaction's [`CommitCheck`]s for its commit timestamp (rule 22).
//!
//! ```text
//! the coordinator picks the timestamp   allocate C ─▶ verify up to C ─▶ commit at C
//! a leader picks it                     allocate F ─▶ verify up to F ─▶ commit at F or above
//!                                            ▲                            │ the schema epoch has passed F
//!                                            └────────────────────────────┘
//! ```
//!
//! If that leader is also the oracle, the coordinator verifies up to its last timestamp, and the leader allocates F itself. It
//! refuses in the same way if the epoch has passed what was verified.
//!
//! A stream of schema changes could keep the second loop from ending, so a commit falls back to two phases.

use crate::commit::phases::{Commit, Failure, Part};
use core_domain::probes::CodeProbe;
use core_domain::standby::WriteGuard;
use core_domain::{CommitCheck, KvResult, Timestamp, TxnId};
use replication::SYSTEM_RANGE;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use transactions::RangeRequest;

/// After so many refusals by leaders, the coordinator picks the timestamp itself.
const REFUSALS_MAX: u32 = 2;

#[derive(Default)]
pub(crate) struct Checks {
    checks: Vec<Arc<dyn CommitCheck>>,
    guard: Option<(Arc<dyn WriteGuard>, TxnId)>,
    refusals: AtomicU32,
}

impl Checks {
    pub fn add(&mut self, check: Arc<dyn CommitCheck>) {
        self.checks.push(check);
    }

    pub fn guard_with(&mut self, guard: Arc<dyn WriteGuard>, txn: TxnId) {
        self.guard = Some((guard, txn));
    }

    pub fn is_empty(&self) -> bool {
        self.checks.is_empty()
    }

    pub async fn verify(&self, at: Timestamp) -> KvResult<()> {
        for check in &self.checks {
            check.verify(at).await?;
        }
        // Last, because a check that reloads the catalog saves the guard a read.
        if let Some((guard, txn)) = &self.guard
            && !guard.try_verify(*txn)
        {
            guard.verify(*txn).await?;
        }
        Ok(())
    }

    /// A leader has answered `EpochAdvanced`: the commit begins again.
    pub fn note_refusal(&self) -> Failure {
        CodeProbe::CommitRefusedByEpoch.reach();
        self.refusals.fetch_add(1, Ordering::Relaxed);
        Failure::Moved
    }

    pub fn need_two_phases(&self) -> bool {
        self.refusals.load(Ordering::Relaxed) >= REFUSALS_MAX
    }
}

/// The lower bound for a commit timestamp that a leader picks.
#[derive(Clone, Copy)]
pub(crate) struct Floor {
    /// The checks hold up to here.
    pub at: Timestamp,
    /// `at` is older than the commit, and the leaders allocate the floor.
    is_left_to_leaders: bool,
}

impl Floor {
    pub fn wrap(self, request: RangeRequest) -> RangeRequest {
        if self.is_left_to_leaders {
            RangeRequest::WithNewFloor(Box::new(request))
        } else {
            request
        }
    }
}

impl Commit {
    pub(crate) async fn verified_floor(&self, parts: &[Part]) -> KvResult<Floor> {
        let is_first = self.checks.refusals.load(Ordering::Relaxed) == 0;
        let floor = match (self.early_floor, is_first) {
            (Some(at), true) => Some(Floor { at, is_left_to_leaders: false }),
            (None, true) => self.floor_for_leaders(parts),
            (_, false) => None,
        };
        let Some(floor) = floor else {
            return Ok(Floor { at: self.own_floor().await?, is_left_to_leaders: false });
        };
        CodeProbe::FloorAllocatedEarly.reach_if(!floor.is_left_to_leaders);
        self.checks.verify(floor.at).await?;
        Ok(floor)
    }

    pub(crate) async fn own_floor(&self) -> KvResult<Timestamp> {
        let floor = self.draw().await?;
        self.checks.verify(floor).await?;
        Ok(floor)
    }

    /// `None` unless another node leads all `parts` and the oracle.
    fn floor_for_leaders(&self, parts: &[Part]) -> Option<Floor> {
        let (sender, oracle) = (&self.context.sender, &self.context.oracle);
        let saves_trip = sender.is_led_elsewhere(SYSTEM_RANGE)
            && parts.iter().all(|part| sender.is_led_by_oracle(part.descriptor.range));
        let at = oracle.latest().max(Timestamp(self.txn.0));
        let is_possible = saves_trip
            && !self.by_quorum
            && !self.primary.is_system()
            && at >= oracle.catalog_changed();
        is_possible.then_some(Floor { at, is_left_to_leaders: true })
    }

    /// Ends a commit that got no [`verified_floor`](Self::verified_floor), or no room. An earlier attempt may have
    /// succeeded, which only the primary's leader knows.
    pub(crate) async fn give_up(&self, error: core_domain::KvError) -> Result<Timestamp, Failure> {
        match self.sent.load(Ordering::Relaxed) {
            true => Box::pin(self.roll_back(Failure::No(error), &[])).await,
            false => Err(Failure::No(error)),
        }
    }
}
