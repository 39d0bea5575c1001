//! The cuts at which this node's copy may be read.

use core_domain::Timestamp;
use core_domain::edge::Cut;
use parking_lot::RwLock;
use std::collections::VecDeque;
use std::time::Duration;
use tokio::sync::watch;

#[derive(Default)]
pub struct Cuts {
    /// Ascending.
    all: RwLock<VecDeque<Cut>>,
    position: watch::Sender<Timestamp>,
}

impl Cuts {
    pub fn newest(&self) -> Option<Cut> {
        self.all.read().back().cloned()
    }

    pub fn at(&self, at: Timestamp) -> Option<Cut> {
        let all = self.all.read();
        all.binary_search_by_key(&at, |cut| cut.at).ok().map(|index| all[index].clone())
    }

    /// The engine must have all its versions.
    pub fn publish(&self, cut: Cut) {
        let (at, mut all) = (cut.at, self.all.write());
        let last = all.back().map(|last| last.at);
        assert!(last < Some(at), "rule 29: the cut at {at} follows that at {last:?}");
        all.push_back(cut);
        drop(all);
        self.position.send_replace(at);
    }

    /// The newest stays.
    pub fn forget_below(&self, oldest: Timestamp) {
        let mut all = self.all.write();
        let outdated = all.partition_point(|cut| cut.at < oldest).min(all.len().saturating_sub(1));
        all.drain(..outdated);
    }

    /// Call it before the copy is erased: a reader looks for its cut again after it has read.
    pub fn forget_all(&self) {
        self.all.write().clear();
        self.position.send_replace(Timestamp::ZERO);
    }

    /// Whether there is a cut at or above `at` within `wait_max`.
    pub async fn wait_for(&self, at: Timestamp, wait_max: Duration) -> bool {
        let mut position = self.position.subscribe();
        let reached = position.wait_for(|own| *own >= at && *own != Timestamp::ZERO);
        tokio::time::timeout(wait_max, reached).await.is_ok()
    }
}
