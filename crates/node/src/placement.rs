//! Brings the placement rules from the catalog to the leaders of this node.

pub mod full_disk;

use core_domain::Live;
use core_domain::placement::Rules;
use core_domain::services::Tracker;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

const INTERVAL: Duration = Duration::from_millis(500);

/// Keeps `rules` up to date until the server is gone. Before this node is `registered` its list of nodes has guesses
/// in it, so it gets no rules, and places no replicas.
pub async fn follow_rules(
    server: Weak<sql::Server>,
    registered: Arc<AtomicBool>,
    rules: Live<Option<Arc<Rules>>>,
    tracker: Tracker,
) {
    while let Some(server) = server.upgrade() {
        if registered.load(Ordering::Acquire) {
            match tracker.attempt(server.placement_rules()).await {
                Ok(now) => rules.set(Some(Arc::new(now))),
                Err(error) => tracing::debug!(%error, "failed to read the placement rules"),
            }
        }
        drop(server);
        tokio::time::sleep(INTERVAL).await;
    }
}
