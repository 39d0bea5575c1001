//! Has the replicas of a range compare their contents: when SQL asks, and slowly in the background.

use async_trait::async_trait;
use bytes::Bytes;
use cluster::Handler;
use core_domain::services::Tracker;
use core_domain::{KvStore, NodeId, RangeId, StatementMode, TxnOptions, record};
use replication::Store;
use settings::system::SystemSettings;
use std::sync::Arc;
use std::time::{Duration, Instant};
use system_tables::RangeCheckInfo;
use tokio::sync::watch;

/// The request is a range's id and the answer a [`RangeCheckInfo`], each as a [`record`].
pub const CHECK_SERVICE: &str = "check";
const TICK: Duration = Duration::from_secs(1);

pub struct RangeChecker {
    pub store: Arc<Store>,
    pub kv: Arc<dyn KvStore>,
}

impl RangeChecker {
    /// # Errors
    /// The range is not led here, or has no quorum.
    pub async fn check(&self, range: RangeId, is_paced: bool) -> anyhow::Result<RangeCheckInfo> {
        // Its snapshot holds garbage collection back.
        let reading =
            self.kv.begin(TxnOptions { read_only: true, ..TxnOptions::default() }).await?;
        let check = self
            .store
            .check_range(range, reading.begin_statement(StatementMode::Strong).await?, is_paced)
            .await?;
        let ids = |nodes: Vec<NodeId>| nodes.into_iter().map(|node| node.0).collect();
        Ok(RangeCheckInfo {
            range: range.0,
            agreeing: ids(check.agreeing),
            differing: ids(check.differing),
            problems: check
                .failed
                .iter()
                .map(|(node, reason)| format!("node {}: {reason}", node.0))
                .collect(),
            bytes: check.bytes,
        })
    }

    /// Goes round the ranges that this node leads, once in each `range_check_interval`. A lone replica is read too, which finds
    /// damaged blocks.
    pub async fn check_in_turn(
        self: Arc<Self>,
        settings: watch::Receiver<Arc<SystemSettings>>,
        tracker: Tracker,
    ) {
        // The first is chosen at random, so that a node which often restarts comes to all of them.
        let (mut last, mut began) = (None, Instant::now());
        let mut pause = TICK;
        loop {
            tokio::time::sleep(pause).await;
            let interval = settings.borrow().duration("range_check_interval");
            let is_led_here = |replica: &&Arc<replication::Replica>| {
                replica.leader().is_some_and(|leader| leader.node == self.store.node())
            };
            let mut led: Vec<RangeId> = self
                .store
                .groups()
                .iter()
                .filter(is_led_here)
                .map(|replica| replica.range())
                .collect();
            let turn = interval.checked_div(led.len() as u32).filter(|turn| !turn.is_zero());
            pause = turn.map_or(TICK, |turn| turn.min(TICK));
            if turn.is_none_or(|turn| began.elapsed() < turn) {
                continue;
            }
            led.sort();
            let next = last.map_or_else(
                || core_domain::random_range(0..led.len()),
                |last| led.partition_point(|range| *range <= last),
            );
            let range = led[next % led.len()];
            (last, began) = (Some(range), Instant::now());
            match tracker.long_step(self.check(range, true)).await {
                Ok(check) => tracing::debug!(?check, "compared the replicas of a range"),
                Err(error) => {
                    tracing::info!(%range, "failed to compare the replicas of a range: {error:#}")
                }
            }
        }
    }
}

#[async_trait]
impl Handler for RangeChecker {
    async fn handle(&self, payload: Bytes) -> Result<Bytes, String> {
        let range =
            record::decode("the range to check", &payload).map_err(|error| error.to_string())?;
        let check = self.check(range, false).await.map_err(|error| format!("{error:#}"))?;
        Ok(record::encode(&check).into())
    }
}
