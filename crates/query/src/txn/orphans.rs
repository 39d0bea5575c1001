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

use crate::routing::range_service::{Envelope, Reply, encode};
use crate::txn::coordinator::Shared;
use core_domain::TxnId;
use futures::future::join_all;
use std::sync::{Arc, Weak};
use std::time::Duration;
use transactions::TXN_EXPIRY;

const INTERVAL: Duration = Duration::from_millis(250);

/// Frees the locks that such transactions hold at leaders here.
pub(crate) async fn watch(shared: Weak<Shared>) {
    loop {
        tokio::time::sleep(INTERVAL).await;
        let Some(shared) = shared.upgrade() else { return };
        let quiet = shared.sender.evaluator().quiet_holders().into_iter().map(|txn| {
            let shared = shared.clone();
            async move {
                if shared.is_orphan(txn).await {
                    shared.sender.evaluator().free_orphan(txn);
                }
            }
        });
        join_all(quiet).await;
    }
}

impl Shared {
    /// Answers the others: from the first lock until the last intent is resolved.
    pub(crate) fn runs(&self, txn: TxnId) -> bool {
        self.alive.lock().contains_key(&txn)
            || self.finishing.lock().contains_key(&txn)
            || self.unresolved.lock().contains_key(&txn)
    }

    /// Tells the other nodes what runs here.
    pub(crate) fn answer_who_runs(self: &Arc<Self>) {
        let shared = Arc::downgrade(self);
        let runs = move |txn| shared.upgrade().is_none_or(|shared| shared.runs(txn));
        // Set once, at the start.
        let _ = self.sender.runs.set(Box::new(runs));
    }

    /// Whether no node runs `txn`: each says so, or does not answer and has been silent for a while. One that was never
    /// heard of may run it.
    pub(crate) async fn is_orphan(&self, txn: TxnId) -> bool {
        // Whoever has just started does not know the others yet.
        if self.runs(txn) || self.sender.age() < TXN_EXPIRY {
            return false;
        }
        let asked = self.sender.others().into_iter().map(|(node, address)| async move {
            let question = encode(&Envelope::Runs { txn });
            match self.sender.call(&address, question, self.sender.tuning.call_timeout).await {
                Ok(Reply::Runs(runs)) => !runs,
                Ok(_) | Err(_) => self.sender.is_silent(node),
            }
        });
        join_all(asked).await.into_iter().all(|is_gone| is_gone)
    }
}
