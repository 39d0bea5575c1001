//! How an empty node gets its identity: it founds a cluster, alone or with the nodes of `--join`, or joins theirs.

use crate::config::Config;
use crate::identity::{self, Saved};
use crate::registry::{self, Joiner};
use anyhow::{Result, bail};
use cluster::discovery::{self, Resolved};
use cluster::formation::HELLO_SERVICE;
use cluster::identities::ForeignContact;
use cluster::{Greeter, Identity, Step, Transport};
use core_domain::{ClusterId, NodeId};
use replication::RAFT_SERVICE;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};
use storage::Engine;

const GREETING_INTERVAL: Duration = Duration::from_millis(300);
/// Nodes that are started together come up within moments, so the first pauses are shorter: each is a quarter of the time so far.
const GREETING_INTERVAL_MIN: Duration = Duration::from_millis(20);
/// Different failures to join that an edge node logs.
const REASONS_MAX: usize = 100;
/// How long a majority of the founders waits for the others. A running member of an earlier cluster calls within this time.
const ABSENT_FOUNDER_TIMEOUT: Duration = Duration::from_secs(3);

/// Returns the node's identity, and the addresses that `--join` stands for. An empty node resolves the names again and
/// again, until it has found its cluster. `greeter` answers other nodes from now on.
///
/// # Errors
/// Of the disk.
pub async fn take_identity(
    config: &Config,
    engine: &dyn Engine,
    transport: &dyn Transport,
    greeter: &Arc<Greeter>,
    has_keys: bool,
) -> Result<(Saved, Vec<String>)> {
    greeter.set_has_password(config.initial_password.is_some());
    greeter.set_has_keys(has_keys);
    let saved = identity::load(engine)?;
    match (saved.as_ref().map(|saved| saved.is_edge), config.is_edge) {
        (Some(true), false) => {
            bail!("this data directory is that of an edge node: start it with --edge")
        }
        (Some(false), true) => bail!(
            "this data directory is that of an ordinary node, and --edge needs an empty one. Decommission this node first"
        ),
        (_, true) if config.join.is_empty() => bail!("--edge needs --join"),
        (_, true) => {
            let saved = match saved {
                Some(saved) => saved,
                None => join_as_edge(config, engine, transport, has_keys).await?,
            };
            return Ok((saved, Vec::new()));
        }
        (_, false) => {}
    }
    if let Some(saved) = saved {
        let Resolved { addresses, failure } = discovery::resolve(&config.join).await;
        if let Some(failure) = failure {
            tracing::warn!("--join: {failure}; using the addresses that this node has saved");
        }
        greeter.set_join(addresses.clone());
        greeter.set_identity(saved.identity.clone());
        transport.register(HELLO_SERVICE, greeter.clone());
        return Ok((saved, addresses));
    }
    if config.join.is_empty() {
        let founders = vec![transport.local_address().to_owned()];
        let identity = Identity {
            node: NodeId(1),
            cluster: Some(ClusterId(core_domain::random())),
            founders,
            recovery: 0,
        };
        return Ok((remember(engine, identity, true)?, Vec::new()));
    }
    transport.register(HELLO_SERVICE, greeter.clone());
    let (began, mut told, mut majority_since) = (Instant::now(), String::new(), None);
    loop {
        let resolved = discovery::resolve(&config.join).await;
        greeter.set_join(resolved.addresses.clone());
        let reason = match (greeter.step(transport).await, obstacle(&resolved, config.expect_nodes))
        {
            (Step::Join { via }, _) => {
                let joiner = Joiner::Member { listed_as: greeter.listed_as() };
                match registry::ask_to_join(transport, &via, joiner, has_keys).await {
                    Ok(identity) => {
                        tracing::info!(node = %identity.node, %via, "joining the cluster");
                        let is_founder = identity.node.0 as usize <= identity.founders.len();
                        return Ok((remember(engine, identity, is_founder)?, resolved.addresses));
                    }
                    Err(error) => format!("failed to join: {error:#}"),
                }
            }
            (_, Some(reason)) | (Step::Wait(reason), None) => reason,
            (Step::Found(identity), None) => 'found: {
                let silent = greeter.silent().join(", ");
                let waited = majority_since.get_or_insert_with(Instant::now).elapsed();
                if let Some(reason) = earlier_cluster(transport, &identity) {
                    break 'found reason;
                }
                if !silent.is_empty() {
                    if waited < ABSENT_FOUNDER_TIMEOUT {
                        break 'found format!("no answer from {silent} yet");
                    }
                    tracing::warn!(
                        "founding a new, empty cluster without {silent}. If data is left there, see \"Two clusters\" in the runbook"
                    );
                }
                tracing::info!(node = %identity.node, founders = ?identity.founders, "bootstrapping a new cluster");
                let saved = remember(engine, identity, true)?;
                greeter.set_identity(saved.identity.clone());
                return Ok((saved, resolved.addresses));
            }
        };
        if reason != told {
            tracing::info!("waiting to form a cluster: {reason}");
            told = reason;
        }
        tokio::time::sleep((began.elapsed() / 4).clamp(GREETING_INTERVAL_MIN, GREETING_INTERVAL))
            .await;
    }
}

/// Asks the addresses of `--join` in turn, until one admits this node. An edge node never founds a cluster.
async fn join_as_edge(
    config: &Config,
    engine: &dyn Engine,
    transport: &dyn Transport,
    has_keys: bool,
) -> Result<Saved> {
    let mut told = BTreeSet::new();
    loop {
        for via in &config.join {
            let reason = match registry::ask_to_join(transport, via, Joiner::Edge, has_keys).await {
                Ok(identity) => {
                    tracing::info!(node = %identity.node, %via, "joining the cluster as an edge node");
                    let saved = Saved { is_edge: true, ..new_record(identity, false) };
                    identity::save(engine, &saved)?;
                    return Ok(saved);
                }
                Err(error) => format!("{error:#}"),
            };
            if told.len() < REASONS_MAX && told.insert(reason.clone()) {
                tracing::warn!(
                    "waiting to join as an edge node, which needs cluster version 9: {reason}"
                );
            }
        }
        tokio::time::sleep(GREETING_INTERVAL).await;
    }
}

/// Why the cluster of `founder` must not be founded: it exists already, and one of its members has called.
fn earlier_cluster(transport: &dyn Transport, founder: &Identity) -> Option<String> {
    transport.foreign_contacts(RAFT_SERVICE).into_iter().find_map(|contact| match contact {
        ForeignContact::Call { from, cluster, founders, .. } if founders == founder.founders.join(",") => Some(format!(
            "these addresses have founded cluster {cluster} before, and its member at {from} is running. Add that member to --join"
        )),
        ForeignContact::Call { .. } | ForeignContact::Refusal { .. } => None,
    })
}

/// Why no cluster may be founded from this list yet. Joining an existing one is safe with any part of it.
fn obstacle(resolved: &Resolved, expected: usize) -> Option<String> {
    let count = resolved.addresses.len();
    let too_few =
        || format!("--join has {count} of the {expected} addresses that --expect-nodes asks for");
    resolved.failure.clone().or_else(|| (count < expected).then(too_few))
}

fn remember(engine: &dyn Engine, identity: Identity, is_founder: bool) -> Result<Saved> {
    let saved = new_record(identity, is_founder);
    identity::save(engine, &saved)?;
    Ok(saved)
}

fn new_record(identity: Identity, is_founder: bool) -> Saved {
    Saved { identity, founded: !is_founder, incarnation: 0, is_recovering: false, is_edge: false }
}
