//! Ranges that have grown too large are split in their middle, by the nodes that lead them.
//!
//! ```text
//! every `size_check_interval`:   each range led here ─▶ about how many bytes? ─▶ its middle ─▶ split
//! ```
//!
//! One at rest has its turn more rarely: it grows only on paper, when RocksDB writes what it had in memory.
//! A split is an entry in the range's log: what is under way is evaluated again after it.

use crate::boundaries::Boundaries;
use core_domain::Key;
use core_domain::blocking::spawn_blocking;
use core_domain::services::{ToBlocker, Tracker};
use replication::{Leadership, Replica, SYSTEM_RANGE};
use std::sync::{Arc, Weak};

/// Of so many rounds, ranges at rest take part in one.
const ROUNDS_AT_REST: u32 = 12;

pub(crate) async fn watch(boundaries: Weak<Boundaries>, tracker: Tracker) {
    for round in 0u32.. {
        let Some(tuning) = boundaries.upgrade().map(|boundaries| boundaries.node.tuning.clone())
        else {
            return;
        };
        tokio::time::sleep(tuning.size_check_interval).await;
        let Some(boundaries) = boundaries.upgrade() else { return };
        let has_turn = |replica: &Arc<Replica>| {
            may_split(replica) && (!replica.is_at_rest() || round.is_multiple_of(ROUNDS_AT_REST))
        };
        let replicas = boundaries.node.store.led_here().into_iter().filter(has_turn).collect();
        let measuring = move || find_large(replicas, tuning.range_bytes_max.get());
        let mut failure = None;
        tracker.begin_long_step();
        // Those that a panic kept from being measured are measured again.
        for (replica, middle) in spawn_blocking(measuring).await.unwrap_or_default() {
            if let Err(error) = boundaries.split_until_merged(&middle).await {
                tracing::info!(range = %replica.range(), %error, "failed to split a large range: will retry");
                failure = Some(error.to_blocker());
            } else {
                tracker.progress();
            }
        }
        tracker.end_attempt(failure);
    }
}

/// The oracle and the catalog stay where they are.
fn may_split(replica: &Replica) -> bool {
    replica.range() != SYSTEM_RANGE && replica.leadership() != Leadership::Follower
}

/// Each with its middle. Asks the disk.
fn find_large(replicas: Vec<Arc<Replica>>, bytes_max: u64) -> Vec<(Arc<Replica>, Key)> {
    let middle = |replica: &Replica| -> replication::Result<_> {
        let bytes = replica.approximate_bytes()?;
        let middle = if bytes > bytes_max { replica.middle()? } else { None };
        if let Some(at) = &middle {
            tracing::info!(range = %replica.range(), bytes, %at, "splitting a large range");
        }
        Ok(middle)
    };
    let mut large = Vec::new();
    for replica in replicas {
        match middle(&replica) {
            Ok(middle) => large.extend(middle.map(|middle| (replica, middle))),
            Err(error) => tracing::info!(range = %replica.range(), %error, "not measured"),
        }
    }
    large
}
