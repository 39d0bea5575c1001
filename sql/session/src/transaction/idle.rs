//! Lets garbage collection pass a READ COMMITTED transaction while its session waits for the client.
//!
//! ```text
//! every 2 seconds   allocate a timestamp ─▶ prove the table locks up to it ─▶ release the older snapshots
//! ```
//!
//! The proof comes first, because it reads the history of recorded locks, which is collected like any other. A round that fails or is
//! interrupted changes nothing.

use crate::server::Server;
use crate::state::Session;
use crate::state::transaction::Transaction;
use core_domain::{CommitCheck, KvResult, KvTransaction};
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep_until};

/// As often as a node reports its oldest snapshot.
const INTERVAL: Duration = Duration::from_secs(2);

impl Session {
    /// Run it while waiting for the client between two statements, and drop it before the next one.
    pub async fn release_idle_snapshots(&self) -> Infallible {
        let Some(kv) = self.txn.kv.as_ref().filter(|_| !self.txn.keeps_a_snapshot(&self.core))
        else {
            std::future::pending::<Infallible>().await
        };
        let next_round = &self.txn.idle.next_round;
        loop {
            let due = *next_round.lock().get_or_insert_with(|| Instant::now() + INTERVAL);
            sleep_until(due).await;
            if let Err(error) = Box::pin(release_snapshots(&self.txn, &self.server, kv)).await {
                tracing::debug!(
                    target: "sql::session::idle",
                    %error, "an idle transaction still holds back garbage collection"
                );
            }
            *next_round.lock() = None;
        }
    }
}

async fn release_snapshots(
    txn: &Transaction,
    server: &Server,
    kv: &Arc<dyn KvTransaction>,
) -> KvResult<()> {
    // Whatever can still read at an earlier snapshot, such as a cursor or a portal, needs a handle of the transaction for that.
    if Arc::strong_count(kv) > 1 {
        return Ok(());
    }
    let now = server.kv.now().await?;
    if let Some(check) = txn.table_check(&**kv) {
        check.verify(now).await?;
    }
    *txn.idle.released_at.lock() = now;
    kv.release_snapshots(now);
    Ok(())
}
