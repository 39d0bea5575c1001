//! Verifies a transaction's [`CommitCheck`]s for its commit timestamp (rule 22).
//!
//! ```text
//! the coordinator picks the timestamp   allocate C ─▶ verify up to C ─▶ commit at C
//! a leader picks it                     allocate F ─▶ verify up to F ─▶ commit at F or above
//!                                            ▲                            │ the schema epoch has passed F
//!                                            └────────────────────────────┘
//! ```
//!
//! A stream of schema changes could keep the second loop from ending, so a commit falls back to two phases.

use crate::commit::phases::{Commit, Failure};
use core_domain::probes::CodeProbe;
use core_domain::{CommitCheck, KvResult, Timestamp};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

/// After so many refusals by leaders, the coordinator picks the timestamp itself.
const REFUSALS_MAX: u32 = 2;

#[derive(Default)]
pub(crate) struct Checks {
    checks: Vec<Arc<dyn CommitCheck>>,
    refusals: AtomicU32,
}

impl Checks {
    pub fn add(&mut self, check: Arc<dyn CommitCheck>) {
        self.checks.push(check);
    }

    pub fn is_empty(&self) -> bool {
        self.checks.is_empty()
    }

    pub async fn verify(&self, at: Timestamp) -> KvResult<()> {
        for check in &self.checks {
            check.verify(at).await?;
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

impl Commit {
    /// The lower bound for a commit timestamp that a leader picks.
    pub(crate) async fn verified_floor(&self) -> KvResult<Timestamp> {
        let floor = self.draw().await?;
        self.checks.verify(floor).await?;
        Ok(floor)
    }

    /// Ends a commit in one phase that got no [`verified_floor`](Self::verified_floor). An earlier attempt may have
    /// succeeded, which only the primary's leader knows.
    pub(crate) async fn give_up(&self, error: core_domain::KvError) -> Result<Timestamp, Failure> {
        match self.sent.load(Ordering::Relaxed) {
            true => Box::pin(self.roll_back(Failure::No(error), &[])).await,
            false => Err(Failure::No(error)),
        }
    }
}
