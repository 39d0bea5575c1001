//! Lets garbage collection pass a READ COMMITTED transaction while its session waits for the client.
//!
//! ```text
//! every 2 seconds   allocate a timestamp ─▶ prove the table locks up to it ─▶ release the older snapshots
//! ```
//!
//! The proof comes first, because it reads the history of recorded locks, which is collected like any other. A round that fails or is
//! interrupted changes nothing.

use super::Session;
use core_domain::planted::{PlantedBug, is_planted};
use core_domain::{CommitCheck, KvResult, KvTransaction, ReplicationMode, Timestamp};
use parking_lot::Mutex;
use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::time::{Instant, sleep_until};

/// As often as a node reports its oldest snapshot.
const INTERVAL: Duration = Duration::from_secs(2);

/// The rounds of one transaction.
#[derive(Default)]
pub(crate) struct Idle {
    /// Statements do not put it off, or a transaction of many short ones would never have a round.
    next_round: Mutex<Option<Instant>>,
    released_at: Mutex<Timestamp>,
}

impl Idle {
    /// The table locks have held until then, and older versions may be gone. Zero before the first round.
    pub fn released_at(&self) -> Timestamp {
        *self.released_at.lock()
    }
}

impl Session {
    /// Run it while waiting for the client between two statements, and drop it before the next one.
    pub async fn release_idle_snapshots(&self) -> Infallible {
        let Some(kv) = self.txn.kv.as_ref().filter(|_| !self.keeps_a_snapshot()) else {
            return std::future::pending().await;
        };
        let next_round = &self.txn.idle.next_round;
        loop {
            let due = *next_round.lock().get_or_insert_with(|| Instant::now() + INTERVAL);
            sleep_until(due).await;
            if let Err(error) = Box::pin(self.release_snapshots(kv)).await {
                tracing::debug!(
                    target: "sql::session::idle",
                    %error, "an idle transaction still holds back garbage collection"
                );
            }
            *next_round.lock() = None;
        }
    }

    fn keeps_a_snapshot(&self) -> bool {
        self.txn.isolation.keeps_snapshot()
            || self.txn.as_of.is_some()
            || self.txn.replication == Some(ReplicationMode::Provisional)
            || self.core.has_exported_snapshot.load(Ordering::Relaxed)
            || is_planted(PlantedBug::IdleTransactionHoldsGarbage)
    }

    async fn release_snapshots(&self, kv: &Arc<dyn KvTransaction>) -> KvResult<()> {
        // Whatever can still read at an earlier snapshot, such as a cursor or a portal, needs a handle of the transaction for that.
        if Arc::strong_count(kv) > 1 {
            return Ok(());
        }
        let now = self.server.kv.now().await?;
        if let Some(check) = self.table_check(&**kv) {
            check.verify(now).await?;
        }
        *self.txn.idle.released_at.lock() = now;
        kv.release_snapshots(now);
        Ok(())
    }
}
