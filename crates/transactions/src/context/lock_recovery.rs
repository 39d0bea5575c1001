//! Restores the row locks of the last leader, and keeps the lock horizon that makes this safe (rule 27).
//!
//! ```text
//! allocate S ─▶ a majority confirms this term ─▶ each live node restamps its locks with S, and lists them
//!     ▲                                              │ one has not answered: it may restamp later
//!     └────────────── again, without it ◀────────────┤
//!                                                    ▼
//!                              install the locks ─▶ replicate the horizon S ─▶ serve
//! ```
//!
//! So a lock whose stamp reaches the horizon is in the lock table before anything is granted. The confirmation puts S below the
//! stamps of all later leaders.

use super::RangeContext;
use crate::lock_horizon::LockHorizon;
use crate::reclaim::{Claim, Reclaim};
use crate::request::RangeError;
use crate::state::gate::Admission;
use core_domain::planted::{PlantedBug, is_planted};
use core_domain::probes::CodeProbe;
use core_domain::{Timestamp, TxnId};
use futures::future::join_all;
use replication::{Applied, Command};
use std::cmp::Reverse;

/// Beyond this, the horizon rises instead. The locks that are held then stay, but would not outlive their leader.
const LAPSED_MAX: usize = 1000;

impl RangeContext<'_> {
    /// Fills the lock table for the term of `admission`, in which `drawn` was allocated and nothing is served yet. `stored` is the
    /// range's horizon. Returns the new stamp, or `None` if the term or the range has changed meanwhile.
    pub(super) async fn restore_locks(
        &self,
        admission: &Admission,
        stored: LockHorizon,
        drawn: Timestamp,
    ) -> Result<Option<Timestamp>, RangeError> {
        let _turn = self.gate.horizon_turn.lock().await;
        let span = &admission.descriptor.span;
        let mut request =
            Reclaim { range: self.gate.range, span: span.clone(), horizon: stored, stamp: drawn };
        let restoring = self.gate.restoring.lock().await;
        let Some(mut claims) = self.collect_claims(admission, &mut request).await? else {
            return Ok(None);
        };
        // Of two claims that conflict, one is from a transaction that has ended at the last leader.
        claims.sort_by_key(|claim| (claim.is_ending, Reverse(claim.newest_seen), claim.txn));
        let mut horizon = LockHorizon::new(&span.start, request.stamp);
        {
            let mut state = self.gate.state.lock();
            let leads = self.group.leadership().term() == Some(admission.term);
            if !leads || !state.begin_restoring(admission, &self.node.locks) {
                return Ok(None);
            }
            let (mut table, expires) = (self.node.locks.lock(), self.node.expiry());
            for Claim { txn, locks, .. } in claims {
                if table.restore(txn, &locks, expires) {
                    CodeProbe::LocksRestored.reach();
                } else {
                    horizon.lapsed.insert(txn);
                }
            }
        }
        drop(restoring);
        if is_planted(PlantedBug::LockHorizonStays) {
            return Ok(Some(request.stamp));
        }
        Ok(self.replicate_horizon(admission, &horizon).await?.then_some(request.stamp))
    }

    /// Raises `request.stamp` until every node that was sent it has answered. `None` if the term or the range has changed.
    async fn collect_claims(
        &self,
        Admission { term, descriptor }: &Admission,
        request: &mut Reclaim,
    ) -> Result<Option<Vec<Claim>>, RangeError> {
        let Some(holders) = self.node.holders.get() else { return Ok(Some(Vec::new())) };
        let mut nodes = holders.nodes();
        loop {
            self.confirm().await?;
            // After a split, the stamp could lie above the horizon of the right half's leader.
            if self.group.leadership().term() != Some(*term)
                || self.group.descriptor().generation != descriptor.generation
            {
                return Ok(None);
            }
            let answers = join_all(nodes.iter().map(|node| holders.claims(*node, request))).await;
            if answers.iter().all(Option::is_some) {
                return Ok(Some(answers.into_iter().flatten().flatten().collect()));
            }
            CodeProbe::ReclaimRepeated.reach();
            let mut answers = answers.iter();
            nodes.retain(|_| answers.next().is_some_and(Option::is_some));
            request.stamp = self.allocate_unserved(*term).await?;
        }
    }

    /// The stamp for what is granted under `admission` from now on. The first lock of a replicated range gives it a horizon.
    pub(crate) async fn lock_stamp(&self, admission: &Admission) -> Result<Timestamp, RangeError> {
        let stamp = self.gate.state.lock().lock_stamp;
        match self.node.needs_horizon(stamp, &admission.descriptor) {
            true => Box::pin(self.create_horizon(admission)).await,
            false => Ok(stamp),
        }
    }

    async fn create_horizon(&self, admission: &Admission) -> Result<Timestamp, RangeError> {
        let drawn = self.node.source()?.draw_confirmed().await?;
        let _turn = self.gate.horizon_turn.lock().await;
        let horizon = LockHorizon::new(&admission.descriptor.span.start, drawn);
        let is_missing = || {
            let state = self.gate.state.lock();
            state.serves(admission) && state.lock_stamp == Timestamp::ZERO
        };
        if is_missing() && self.replicate_horizon(admission, &horizon).await? {
            let mut state = self.gate.state.lock();
            if state.serves(admission) {
                state.lock_stamp = drawn;
            }
        }
        Ok(self.gate.state.lock().lock_stamp)
    }

    /// Replicates that `txns` may lose locks in this range without their coordinators knowing, and then calls `free`. Returns
    /// false, and does not call it, if the term or the range has changed meanwhile.
    pub(crate) async fn record_lapses(
        &self,
        admission: &Admission,
        txns: &[TxnId],
        free: impl FnOnce() + Send,
    ) -> Result<bool, RangeError> {
        let start = &admission.descriptor.span.start;
        // Before the turn: the oracle may need that to start.
        let raised = match LockHorizon::load(self.engine(), start)?.lapsed.len() >= LAPSED_MAX {
            true => self.node.source()?.draw_confirmed().await?,
            false => Timestamp::ZERO,
        };
        let _turn = self.gate.horizon_turn.lock().await;
        let mut horizon = LockHorizon::load(self.engine(), start)?;
        if horizon.stamp() != Timestamp::ZERO && !is_planted(PlantedBug::LapsesAreNotRecorded) {
            horizon.lapsed.extend(txns);
            if raised > horizon.stamp() {
                horizon = LockHorizon::new(start, raised);
            }
            if !self.replicate_horizon(admission, &horizon).await? {
                return Ok(false);
            }
            CodeProbe::LapseRecorded.reach();
        }
        let mut state = self.gate.state.lock();
        if !state.serves(admission) {
            return Ok(false);
        }
        // In one step, or a lock could get the new stamp and then be freed.
        state.lock_stamp = horizon.stamp();
        free();
        Ok(true)
    }

    /// False if the term or the range has changed.
    async fn replicate_horizon(
        &self,
        admission: &Admission,
        horizon: &LockHorizon,
    ) -> Result<bool, RangeError> {
        let Admission { term, descriptor } = admission;
        let ops = vec![horizon.op(&descriptor.span.start)];
        let command = Command::write(descriptor.range, descriptor.generation, *term, ops);
        match self.while_led(self.group.propose(command)).await?.map_err(RangeError::from) {
            Ok(applied) => Ok(applied == Applied::Ok),
            // The request that is waiting for this has had no effect.
            Err(RangeError::OutcomeUnknown { range, reason }) => {
                Err(RangeError::NoQuorum { range, reason })
            }
            Err(error) => Err(error),
        }
    }
}
