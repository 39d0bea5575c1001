//! Transactions whose node has died: others go on as soon as nobody says that he runs them, not only when they have not
//! been heard of for `TXN_EXPIRY`.
//!
//! ```text
//! locks     a leader notices a quiet holder that others wait for     \
//! intents   who meets some finds them undecided for a while           ─▶ asks all nodes ─▶ it is rolled back
//! ```
//!
//! That may be done to any transaction at any time: its commit finds out, and is refused. So nothing depends on whether a
//! node that is silent still runs it.

use crate::intents::resolver::IntentResolver;
use crate::routing::range_service::{Envelope, Reply, encode};
use core_domain::TxnId;
use core_domain::services::Tracker;
use futures::future::join_all;
use std::sync::Weak;
use std::time::Duration;
use transactions::TXN_EXPIRY;

const INTERVAL: Duration = Duration::from_millis(250);

/// Frees the locks that such transactions hold at leaders here.
pub(crate) async fn watch(resolver: Weak<IntentResolver>, tracker: Tracker) {
    loop {
        tokio::time::sleep(INTERVAL).await;
        let Some(resolver) = resolver.upgrade() else { return };
        let quiet = resolver.sender.evaluator().quiet_holders().into_iter().map(|txn| {
            let resolver = resolver.clone();
            async move {
                if resolver.is_orphan(txn).await {
                    resolver.sender.evaluator().free_orphan(txn);
                }
            }
        });
        tracker.begin_step();
        join_all(quiet).await;
        tracker.finish();
    }
}

impl IntentResolver {
    /// Whether no node runs `txn`: each says so, or does not answer and has been silent for a while. One that was never
    /// heard of may run it.
    pub(crate) async fn is_orphan(&self, txn: TxnId) -> bool {
        // Whoever has just started does not know the others yet.
        if self.registry.runs(txn) || self.sender.liveness.age() < TXN_EXPIRY {
            return false;
        }
        let asked = self.sender.liveness.others().into_iter().map(|(node, address)| async move {
            let question = encode(&Envelope::Runs { txn });
            match self.sender.call(&address, question, self.sender.tuning.call_timeout).await {
                Ok(Reply::Runs(runs)) => !runs,
                Ok(_) | Err(_) => self.sender.liveness.is_silent(node),
            }
        });
        join_all(asked).await.into_iter().all(|is_gone| is_gone)
    }
}
