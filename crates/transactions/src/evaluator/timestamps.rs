//! The local oracle, the schema epoch and the timeline.

use super::Evaluator;
use crate::clock::ClusterClock;
use crate::context::RangeContext;
use crate::group::Group;
use crate::request::{RangeError, RangeRequest, RangeResponse};
use cluster::{Peer, Transport};
use core_domain::kv::Counter;
use core_domain::{Timeline, Timestamp};
use replication::{SYSTEM_RANGE, Store};
use std::sync::Arc;
use std::time::Duration;

impl Evaluator {
    /// Keeps cluster time for as long as `store` lives, and makes the oracle follow it.
    pub fn start_cluster_clock(
        &self,
        store: &Arc<Store>,
        transport: Arc<dyn Transport>,
        peers: Arc<dyn Fn() -> Vec<Peer> + Send + Sync>,
    ) -> Arc<ClusterClock> {
        let clock = ClusterClock::start(store, transport, peers);
        self.node.oracle.follow(clock.clone());
        clock
    }

    pub fn cluster_clock(&self) -> Option<&Arc<ClusterClock>> {
        self.node.oracle.cluster_clock()
    }

    /// This node's copy of the timeline. It is empty until the cluster version allows one.
    pub fn timeline(&self) -> Arc<Timeline> {
        self.node.oracle.timeline()
    }

    /// A timestamp that is at least `age` older than `now`, which was just allocated on this node.
    pub fn rewind(&self, now: Timestamp, age: Duration) -> Timestamp {
        self.node.oracle.rewind(now, age)
    }

    /// Allocates a timestamp without waiting, if this node serves the oracle and its window has room.
    pub fn try_draw(&self, system: &dyn Group) -> Option<Timestamp> {
        let first = self.node.oracle.try_draw(system, 1)?;
        self.report_call(system, || {
            let drawn = RangeResponse::Drawn { first, catalog: self.catalog_changed() };
            (RangeRequest::Draw { count: 1, changes: false }, drawn)
        });
        Some(first)
    }

    /// The next value of `counter` without waiting, if this node serves the oracle.
    pub fn try_take(&self, system: &dyn Group, counter: &Counter) -> Option<i64> {
        self.node.oracle.try_take(system, counter)
    }

    /// Gives back the unused part of the oracle's window if `group` is the system range.
    pub async fn release_window(&self, group: &Arc<dyn Group>) {
        self.node.oracle.release_window(group).await;
    }

    /// If this node serves the oracle, every timestamp below this was issued before the node started.
    pub fn issued_before_start(&self) -> Timestamp {
        self.node.oracle.issued_before_start()
    }

    /// For how long this node has been serving the oracle.
    ///
    /// # Errors
    /// It does not lead the `system` range.
    pub async fn oracle_age(&self, system: &Arc<dyn Group>) -> Result<Duration, RangeError> {
        let gate = self.node.gates.get(SYSTEM_RANGE);
        RangeContext::new(&self.node, system, &gate).admit().await?;
        let since = gate.state.lock().since;
        Ok(self.node.clock.monotonic().saturating_sub(since))
    }

    /// The newest schema epoch that this node knows.
    pub fn catalog_changed(&self) -> Timestamp {
        self.node.oracle.catalog_changed()
    }

    /// Call it before this node uses a timestamp that came with `epoch`.
    pub fn hear_of_epoch(&self, epoch: Timestamp) {
        self.node.oracle.catalog_changes(epoch);
    }
}
