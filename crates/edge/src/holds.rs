//! At a gateway: keeps the timestamp of a long catch-up readable, as a running query would.
//!
//! A cut needs one whole pass at one timestamp. Under a short `gc_retention` no pass over a large table would be fast enough. A hold
//! lasts no longer than the default retention, so it changes nothing in a cluster that has that.

use core_domain::{KvResult, KvStore, Timestamp, TxnOptions};
use parking_lot::Mutex;
use placement::GC_RETENTION;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// A hold ends when no page was asked for during this time.
const IDLE_MAX: Duration = Duration::from_secs(15);

/// When each held timestamp was last asked for.
#[derive(Default)]
pub struct Holds(Arc<Mutex<BTreeMap<Timestamp, Instant>>>);

impl Holds {
    /// An edge node is going to ask for more pages at `at`.
    ///
    /// # Errors
    /// The oracle does not answer.
    pub async fn renew(&self, kv: &dyn KvStore, at: Timestamp) -> KvResult<()> {
        if let Some(asked) = self.0.lock().get_mut(&at) {
            *asked = Instant::now();
            return Ok(());
        }
        let age = kv.now().await?.physical_ms().saturating_sub(at.physical_ms());
        let Some(left) = GC_RETENTION.checked_sub(Duration::from_millis(age)) else {
            return Ok(());
        };
        let options = TxnOptions { read_only: true, as_of: Some(at), ..TxnOptions::default() };
        let (reader, holds) = (kv.begin(options).await?, self.0.clone());
        if holds.lock().insert(at, Instant::now()).is_some() {
            return Ok(());
        }
        tokio::spawn(async move {
            let idle_at = || holds.lock().get(&at).map(|asked| *asked + IDLE_MAX);
            let idling = async {
                while let Some(end) = idle_at().filter(|end| *end > Instant::now()) {
                    tokio::time::sleep_until(end).await;
                }
            };
            let _ = tokio::time::timeout(left, idling).await;
            holds.lock().remove(&at);
            drop(reader);
        });
        Ok(())
    }
}
