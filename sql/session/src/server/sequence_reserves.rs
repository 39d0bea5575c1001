//! Keeps this node's reserves of sequence values filled while it is connected.

use super::Server;
use catalog::Catalog;
use catalog::sequence_reserves::{self, Wanted};
use core_domain::services::{Service, Tracker};
use core_domain::{Feature, NodeState};
use executor::sequence::reserves::Round;
use futures::future::BoxFuture;
use sql_error::SqlResult;
use std::sync::{Arc, Weak};
use std::time::Duration;

const ROUND_INTERVAL: Duration = Duration::from_secs(1);

/// The background task. It sends no request while no reserve is wanted or held.
pub fn upkeep(server: &Arc<Server>) -> BoxFuture<'static, ()> {
    let server = Arc::downgrade(server);
    Box::pin(Service::ClusterMetadata.task(move |tracker| follow(server, tracker)))
}

async fn follow(server: Weak<Server>, tracker: Tracker) {
    let mut cache = WantedCache::default();
    loop {
        tokio::time::sleep(ROUND_INTERVAL).await;
        let Some(server) = server.upgrade() else { return };
        if let Err(error) = tracker.attempt(run_round(&server, &mut cache)).await {
            tracing::debug!(
                target: "sql::sequence",
                %error, "failed to fill the reserves of sequences"
            );
        }
    }
}

async fn run_round(server: &Server, cache: &mut WantedCache) -> SqlResult<()> {
    let Some(known) = server.catalog.peek() else { return Ok(()) };
    if server.require_feature(Feature::SequenceReserves).is_err() {
        return Ok(());
    }
    let is_wanted = !cache.get(server, &known).is_empty() && member_count(server) > 1;
    if !is_wanted && !server.sequences.has_reserves() {
        return Ok(());
    }
    // A timestamp brings the schema epoch. An outdated catalog could drop a reserve that is still wanted.
    server.kv.now().await?;
    server.catalog.catch_up().await?;
    let catalog = server.catalog.peek().unwrap_or(known);
    let round = Round {
        node: server.config.node,
        nodes: member_count(server),
        catalog: &catalog,
        wanted: cache.get(server, &catalog),
    };
    server.sequences.keep_reserves(&round).await
}

fn member_count(server: &Server) -> u64 {
    let gone = NodeState::Decommissioned.to_string();
    server.config.cluster_view.nodes().iter().filter(|node| node.state != gone).count() as u64
}

/// Spares most rounds a pass over all tables.
#[derive(Default)]
struct WantedCache {
    /// The catalog's version, and whether privileges are enforced.
    key: Option<(u64, bool)>,
    wanted: Wanted,
}

impl WantedCache {
    fn get(&mut self, server: &Server, catalog: &Catalog) -> &Wanted {
        let is_enforced = server.settings.current().text("privileges") == "enforced";
        let key = Some((catalog.version(), is_enforced));
        if self.key != key {
            (self.key, self.wanted) = (key, sequence_reserves::wanted(catalog, is_enforced));
        }
        &self.wanted
    }
}
