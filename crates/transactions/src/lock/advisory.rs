//! Advisory locks at the leader of the system range. Their holder is a transaction of its own, so no commit request
//! carries them. The schema epoch ties them to commits instead (rule 3):
//!
//! ```text
//! grant, renewal          the holder learns an epoch in which it had the lock
//! a lock lapses, or       before it answers the next grant, the leader advances the epoch, and replicates it as the
//! a new leader starts     *horizon*
//! commit                  needs a renewal if the epoch has moved (query's txn/advisory.rs)
//! ```
//!
//! A new leader restores a lock that its holder renews, unless the horizon is above the holder's epoch: then another
//! session may have had the lock in between. Before its first grant it has the nodes renew their locks. If one is
//! silent, or below cluster version 9, it waits [`TXN_EXPIRY`] instead, after which a holder without an answer has ended.
//! Safety depends on neither. A range with one replica does not wait.

use super::Locker;
use crate::lock_table::{Acquired, TXN_EXPIRY};
use crate::request::{RangeError, RangeResponse, check_keys};
use crate::state::gate::Admission;
use crate::state::horizon::{put_horizon, read_horizon};
use core_domain::{Key, KvError, LockMode, LockedValue, Timestamp, TxnId, WaitPolicy};
use replication::{Applied, Command};
use std::sync::atomic::Ordering;
use std::time::Duration;

impl Locker<'_> {
    /// As `lock_all`. Nothing is stored under these keys, so `there_since` carries the epoch of each grant.
    pub(crate) async fn lock_advisory(
        &self,
        txn: TxnId,
        keys: &[Key],
        held_before: &[Key],
        mode: LockMode,
        wait: WaitPolicy,
    ) -> Result<RangeResponse, RangeError> {
        loop {
            let (mut values, _) = self.lock_all(txn, keys, held_before, mode, wait, None).await?;
            if values.iter().all(|value| *value == LockedValue::Skipped) {
                return Ok(RangeResponse::Locked(values));
            }
            let admission = self.admit().await?;
            if !self.advance_horizon(&admission).await? {
                continue;
            }
            // First, so that a later lapse leads to a higher one.
            let epoch = self.node.oracle.catalog_changed();
            let mut is_held = true;
            for (key, value) in keys.iter().zip(&mut values) {
                if let LockedValue::Locked { there_since, .. } = value {
                    *there_since = epoch;
                    is_held &= self.node.locks.lock().holds(txn, key, mode);
                }
            }
            if is_held && self.still(&admission).await? {
                return Ok(RangeResponse::Locked(values));
            }
        }
    }

    /// Makes the horizon cover this term and every lapse so far. False if the range has changed meanwhile.
    async fn advance_horizon(&self, admission: &Admission) -> Result<bool, RangeError> {
        let horizon = &self.node.horizon;
        let needed = (admission.term, self.node.locks.lock().advisory_lapses());
        let mut covered = self.while_led(horizon.covered.lock()).await?;
        if *covered >= needed {
            return Ok(true);
        }
        let before = self.node.oracle.catalog_changed();
        let mut epoch = before;
        // A commit may lie one above the last timestamp that was allocated.
        while epoch <= before {
            epoch = self.draw(1, true).await?;
        }
        horizon.newest.fetch_max(epoch.0, Ordering::AcqRel);
        let ops = vec![put_horizon(epoch)];
        let generation = admission.descriptor.generation;
        let command = Command::write(self.group.range(), generation, admission.term, ops);
        if self.while_led(self.group.propose(command)).await?? != Applied::Ok {
            return Ok(false);
        }
        *covered = needed;
        Ok(true)
    }

    /// Returns an epoch in which `txn` has all these locks. It is known to have had them in `held_in`.
    ///
    /// # Errors
    /// `Aborted` if another transaction may have been granted one since.
    pub(crate) async fn renew(
        &self,
        txn: TxnId,
        renewed: &[(Key, LockMode)],
        held_in: Timestamp,
    ) -> Result<Timestamp, RangeError> {
        loop {
            let admission = self.admit().await?;
            check_keys(&admission.descriptor, renewed.iter().map(|(key, _)| key))?;
            // Not at all times: a late request would bring back a lock that its holder has released.
            let may_restore = self.takes_over(&admission) > Duration::ZERO
                && read_horizon(self.engine())? <= held_in;
            let (epoch, expires) = (self.node.oracle.catalog_changed(), self.node.expiry());
            let kept = {
                let mut locks = self.node.locks.lock();
                // Under the table's lock: a rival is in the table until after this has risen.
                let newest = Timestamp(self.node.horizon.newest.load(Ordering::Acquire));
                // Otherwise the locks have lapsed, and a late duplicate of a request has taken them again.
                let kept = !locks.began_after(txn, held_in)
                    && renewed.iter().all(|(key, mode)| {
                        locks.holds(txn, key, *mode)
                            || may_restore
                                && newest <= held_in
                                && matches!(
                                    locks.acquire(txn, key, *mode, false, expires),
                                    Acquired::Granted
                                )
                    });
                if kept {
                    locks.touch(txn, expires);
                }
                kept
            };
            if self.still(&admission).await? {
                return if kept { Ok(epoch) } else { Err(KvError::Aborted { txn }.into()) };
            }
        }
    }

    /// How much longer this leader restores the locks that were held under the one before it.
    fn takes_over(&self, admission: &Admission) -> Duration {
        if admission.descriptor.voters().count() < 2 {
            return Duration::ZERO;
        }
        let since = self.gate.state.lock().since;
        (since + TXN_EXPIRY).saturating_sub(self.now())
    }

    /// A new lock waits until live holders have renewed theirs; false if `deadline` comes first.
    pub(crate) async fn await_takeover(
        &self,
        admission: &Admission,
        deadline: Option<Duration>,
    ) -> bool {
        let left = self.takes_over(admission);
        let patience = deadline.map_or(left, |at| at.saturating_sub(self.now()).min(left));
        if left.is_zero() {
            return true;
        }
        tokio::select! {
            biased;
            true = self.collect_renewals(admission.term) => true,
            () = tokio::time::sleep(patience) => patience == left,
        }
    }

    /// Returns whether every node has renewed its locks in `term`, or is down.
    async fn collect_renewals(&self, term: u64) -> bool {
        let Some(holders) = self.node.holders.get().filter(|holders| holders.can_reclaim()) else {
            return false;
        };
        let mut renewed_in = self.node.horizon.renewed_in.lock().await;
        if *renewed_in < term && holders.renew_advisory_locks().await {
            *renewed_in = term;
        }
        *renewed_in >= term
    }
}
