//! Keeps this node's reserves of sequence values filled while it is connected.
//!
//! Every reserve that any node takes advances the schema epoch. So an edge node does not check its reserves in each new epoch, but
//! at most once in [`EDGE_RECHECK_INTERVAL`]. While its schema and the epoch stay the same and it uses no values, it sends no request.

use super::Server;
use catalog::Catalog;
use catalog::sequence_reserves::{self, Wanted};
use core_domain::edge::{Cut, Edge};
use core_domain::services::{Service, Tracker};
use core_domain::{Feature, NodeState, Span, Timestamp};
use executor::sequence::reserves::Round;
use futures::future::BoxFuture;
use sql_error::SqlResult;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::time::Instant;

const ROUND_INTERVAL: Duration = Duration::from_secs(1);
/// After each round of an edge node.
const EDGE_PAUSE: Duration = Duration::from_secs(4);
const EDGE_RECHECK_INTERVAL: Duration = Duration::from_secs(30);

/// The background task. It sends no request while no reserve is wanted or held.
pub fn upkeep(server: &Arc<Server>) -> BoxFuture<'static, ()> {
    let server = Arc::downgrade(server);
    Box::pin(Service::ClusterMetadata.task(move |tracker| follow(server, tracker)))
}

/// The same for an edge node.
pub fn upkeep_on_edge(server: &Arc<Server>) -> BoxFuture<'static, ()> {
    let server = Arc::downgrade(server);
    Box::pin(Service::ClusterMetadata.task(move |tracker| follow_on_edge(server, tracker)))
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
    let is_wanted = !cache.get(server, &known, None).is_empty() && member_count(server) > 1;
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
        wanted: cache.get(server, &catalog, None),
    };
    server.sequences.keep_reserves(&round).await
}

async fn follow_on_edge(server: Weak<Server>, tracker: Tracker) {
    let (mut cache, mut last, mut pause) = (WantedCache::default(), None, Duration::ZERO);
    loop {
        tokio::time::sleep(pause).await;
        let Some(server) = server.upgrade() else { return };
        let edge = server.kv.edge().filter(|edge| edge.is_connected());
        pause = ROUND_INTERVAL;
        let Some(edge) = edge else {
            tracker.finish();
            continue;
        };
        if !is_due(&server, edge, &mut cache, last.as_ref()).await {
            tracker.finish();
            continue;
        }
        pause += EDGE_PAUSE;
        last = match tracker.attempt(run_edge_round(&server, edge, &mut cache)).await {
            Ok(checked) => checked,
            Err(error) => {
                tracing::debug!(
                    target: "sql::sequence",
                    %error, "failed to fill the reserves of sequences"
                );
                None
            }
        };
    }
}

/// What a successful round of an edge node has gone by.
struct Checked {
    key: Option<WantedKey>,
    epoch: Timestamp,
    at: Instant,
}

/// It asks no other node.
async fn is_due(
    server: &Server,
    edge: &dyn Edge,
    cache: &mut WantedCache,
    last: Option<&Checked>,
) -> bool {
    let Some(cut) = edge.newest_cut() else { return false };
    let Ok(catalog) = server.catalog.follow_copy(edge).await else { return false };
    let wanted = cache.get(server, &catalog, Some(&cut));
    if wanted.is_empty() && !server.sequences.has_reserves() {
        return false;
    }
    server.sequences.needs_round(wanted)
        || last.is_none_or(|last| {
            let may_be_reset = server.kv.catalog_changed() > last.epoch;
            last.key != cache.key || (may_be_reset && last.at.elapsed() >= EDGE_RECHECK_INTERVAL)
        })
}

/// `None` if the node has lost its copy meanwhile.
async fn run_edge_round(
    server: &Server,
    edge: &dyn Edge,
    cache: &mut WantedCache,
) -> SqlResult<Option<Checked>> {
    let epoch = server.kv.catalog_changed();
    server.catalog.catch_up().await?;
    let Some(cut) = edge.newest_cut() else { return Ok(None) };
    // Another catalog may name a storage that the cut lacks, and its reserve would be dropped.
    let catalog = server.catalog.at(cut.at).await?;
    let node = server.config.node;
    let round = Round {
        node,
        // Edge nodes are no members, but all that have joined earlier have lower ids.
        nodes: member_count(server).max(node.0).max(2),
        catalog: &catalog,
        wanted: cache.get(server, &catalog, Some(&cut)),
    };
    server.sequences.keep_reserves(&round).await?;
    Ok(Some(Checked { key: cache.key.clone(), epoch, at: Instant::now() }))
}

fn member_count(server: &Server) -> u64 {
    let gone = NodeState::Decommissioned.to_string();
    server.config.cluster_view.nodes().iter().filter(|node| node.state != gone).count() as u64
}

/// The catalog's version, whether privileges are enforced, and the spans of an edge node's copy.
type WantedKey = (u64, bool, Option<Arc<[Span]>>);

/// Spares most rounds a pass over all tables.
#[derive(Default)]
struct WantedCache {
    key: Option<WantedKey>,
    wanted: Wanted,
}

impl WantedCache {
    fn get(&mut self, server: &Server, catalog: &Catalog, copy: Option<&Cut>) -> &Wanted {
        let is_enforced = server.settings.current().text("privileges") == "enforced";
        let key = Some((catalog.version(), is_enforced, copy.map(|cut| cut.spans.clone())));
        if self.key != key {
            (self.key, self.wanted) = (key, sequence_reserves::wanted(catalog, is_enforced, copy));
        }
        &self.wanted
    }
}
