//! The oracle's side of epoch leases (rule 24): it evaluates a commit that advances the schema epoch only when no node can be
//! relying on an earlier one.
//!
//! ```text
//! node 2   ── Lease ──▶ oracle       holds a lease for a second
//! node 3   ── Commit of a schema change ──▶ oracle ── RevokeLease ──▶ node 2, or else its lease expires
//!          ◀── Committed ─────────────────────┘       no lease is granted meanwhile
//! ```
//!
//! The holders are known only in memory, so a new oracle waits for all leases that the last one may have granted.

use crate::routing::range_service::{Envelope, Reply, encode};
use crate::routing::request_kinds::may_advance_epoch;
use crate::routing::sender::RangeSender;
use core_domain::NodeId;
use core_domain::planted::{PlantedBug, is_planted};
use core_domain::probes::CodeProbe;
use futures::future::join_all;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep, sleep_until, timeout_at};
use transactions::{Group, RangeError, RangeRequest, RangeResponse};

pub(crate) const EPOCH_LEASE: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(crate) struct EpochLeases {
    granted: Mutex<Granted>,
    /// When this node's own lease was last revoked. A renewal that was sent until then does not count.
    pub revoked: Mutex<Option<std::time::Instant>>,
}

#[derive(Default)]
struct Granted {
    expiries: BTreeMap<NodeId, Instant>,
    /// Commits under way that advance the epoch.
    suspensions: usize,
}

/// No lease is granted while it exists.
struct Suspension<'a>(&'a EpochLeases);

impl EpochLeases {
    /// Call it before the holder's timestamps are allocated: a commit that advances the epoch after that must find it.
    pub fn try_grant(&self, holder: NodeId) -> bool {
        let mut granted = self.granted.lock();
        if granted.suspensions == 0 {
            granted.expiries.insert(holder, Instant::now() + EPOCH_LEASE);
        }
        granted.suspensions == 0
    }

    /// Also returns the holders.
    fn suspend(&self) -> (Suspension<'_>, BTreeMap<NodeId, Instant>) {
        let (mut granted, now) = (self.granted.lock(), Instant::now());
        granted.suspensions += 1;
        granted.expiries.retain(|_, expiry| *expiry > now);
        (Suspension(self), granted.expiries.clone())
    }
}

impl Drop for Suspension<'_> {
    fn drop(&mut self) {
        self.0.granted.lock().suspensions -= 1;
    }
}

impl RangeSender {
    /// Has the leader on this node evaluate `request`.
    pub(crate) async fn evaluate(
        &self,
        group: &Arc<dyn Group>,
        request: RangeRequest,
    ) -> Result<RangeResponse, RangeError> {
        let _suspension = match may_advance_epoch(&request) {
            true => Some(Box::pin(self.end_leases(group)).await?),
            false => None,
        };
        self.evaluator.execute(group, request).await
    }

    async fn end_leases(&self, system: &Arc<dyn Group>) -> Result<Suspension<'_>, RangeError> {
        let (suspension, holders) = self.epoch_leases.suspend();
        if is_planted(PlantedBug::EpochsAreNotAnnounced) {
            return Ok(suspension);
        }
        let revoked = holders.into_iter().map(|(holder, expiry)| self.revoke(holder, expiry));
        join_all(revoked).await;
        self.outwait_earlier_oracle(system).await.map(|()| suspension)
    }

    async fn revoke(&self, holder: NodeId, expiry: Instant) {
        let others = self.liveness.others();
        if let Some((_, address)) = others.iter().find(|(node, _)| *node == holder) {
            let call = self.call(address, encode(&Envelope::RevokeLease), EPOCH_LEASE);
            // Another node may have its address by now.
            if let Ok(Ok(Reply::LeaseRevoked(node))) = timeout_at(expiry, call).await
                && node == holder
            {
                self.epoch_leases.granted.lock().expiries.remove(&holder);
                return;
            }
        }
        CodeProbe::EpochLeaseOutwaited.reach();
        sleep_until(expiry).await;
    }

    async fn outwait_earlier_oracle(&self, system: &Arc<dyn Group>) -> Result<(), RangeError> {
        // The only voter grants no leases.
        while system.descriptor().voters().nth(1).is_some() {
            let left = EPOCH_LEASE.saturating_sub(self.evaluator.oracle_age(system).await?);
            if left.is_zero() {
                break;
            }
            sleep(left).await;
        }
        Ok(())
    }
}
