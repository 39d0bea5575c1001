//! A node's epoch lease (rule 24). While it lasts, the node knows of every commit that has advanced the schema epoch,
//! so a statement needs no timestamp to learn of one.
//!
//! Each renewal also brings a block of timestamps that serve as *early ids* of transactions. A node holds a lease only while its
//! statements ask for one, because each holder costs every schema change a round trip.

use crate::routing::epoch_leases::EPOCH_LEASE;
use crate::timestamp::oracle_client::OracleClient;
use core_domain::{Timestamp, TxnId, out_of_line};
use replication::SYSTEM_RANGE;
use std::ops::Range;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};
use transactions::{RangeRequest, RangeResponse};

/// From the request on. The rest allows for clocks that run at different rates, as in a leader's lease.
const TRUSTED: Duration = Duration::from_millis(EPOCH_LEASE.as_millis() as u64 * 4 / 5);
const RENEWAL_INTERVAL: Duration = Duration::from_millis(200);
/// Renewals end when no statement has asked for so long.
const IDLE_MAX: Duration = Duration::from_secs(30);
/// Far more than a node's transactions between two renewals, and 64 microseconds of the oracle's time.
const EARLY_IDS: u32 = 1 << 14;

#[derive(Default)]
pub(crate) struct EpochLease {
    /// When the last granted renewal was sent.
    renewed: Option<Instant>,
    early_ids: Range<u64>,
    /// Renewals that were sent before this bring no ids.
    discarded: Option<Instant>,
    /// When a statement last asked, if renewals are running.
    wanted: Option<Instant>,
}

impl OracleClient {
    /// The last timestamp that this node has, if no commit has advanced the schema epoch since.
    pub(crate) fn recent(self: &Arc<Self>) -> Option<Timestamp> {
        if !self.sender.is_led_elsewhere(SYSTEM_RANGE) {
            return None;
        }
        let (mut lease, now) = (self.lease.lock(), Instant::now());
        if lease.wanted.replace(now).is_none() {
            tokio::spawn(out_of_line(|| keep_renewing(Arc::downgrade(self))));
        }
        let revoked = *self.sender.epoch_leases.revoked.lock();
        lease.renewed.filter(|renewed| now - *renewed < TRUSTED && Some(*renewed) > revoked)?;
        Some(self.latest()).filter(|latest| *latest >= self.catalog_changed())
    }

    /// An id below [`latest`](Self::latest), and as new as the schema. Call it only when `recent` has answered.
    pub(crate) fn take_early_id(&self) -> Option<TxnId> {
        let id = self.lease.lock().early_ids.next()?;
        (id >= self.catalog_changed().0).then_some(TxnId(id))
    }

    pub(crate) fn discard_early_ids(&self) {
        let mut lease = self.lease.lock();
        (lease.early_ids, lease.discarded) = (Range::default(), Some(Instant::now()));
    }

    async fn renew_lease(&self) {
        let (sent, request) = (Instant::now(), RangeRequest::Lease { count: EARLY_IDS + 1 });
        // Without an answer the lease lapses, and statements ask the oracle themselves.
        let answer = self.sender.to_range(SYSTEM_RANGE, request).await;
        let Ok(RangeResponse::Drawn { first, catalog }) = answer else { return };
        let last = Timestamp(first.0 + u64::from(EARLY_IDS));
        self.hear_of_catalog(catalog);
        self.note_latest(last);
        let mut lease = self.lease.lock();
        lease.renewed = Some(sent);
        let is_discarded = lease.discarded.is_some_and(|discarded| sent <= discarded);
        lease.early_ids = if is_discarded { Range::default() } else { first.0..last.0 };
    }
}

async fn keep_renewing(oracle: Weak<OracleClient>) {
    while let Some(oracle) = oracle.upgrade() {
        let next = tokio::time::sleep(RENEWAL_INTERVAL);
        if oracle.lease.lock().wanted.take_if(|wanted| wanted.elapsed() > IDLE_MAX).is_some() {
            return;
        }
        oracle.renew_lease().await;
        drop(oracle);
        next.await;
    }
}
