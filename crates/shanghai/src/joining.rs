//! How an empty node gets its identity: it founds a cluster, alone or with the nodes of `--join`, or joins theirs.

use crate::config::Config;
use crate::identity::{self, Saved};
use crate::registry;
use anyhow::Result;
use cluster::discovery::{self, Resolved};
use cluster::formation::HELLO_SERVICE;
use cluster::{Greeter, GrpcTransport, Identity, Step, Transport};
use core_domain::{ClusterId, NodeId};
use std::sync::Arc;
use std::time::Duration;
use storage::Engine;

const GREETING_INTERVAL: Duration = Duration::from_millis(300);

/// Returns the node's identity, and the addresses that `--join` stands for. An empty node resolves the names again and
/// again, until it has found its cluster.
///
/// # Errors
/// Of the disk.
pub async fn take_identity(
    config: &Config,
    engine: &dyn Engine,
    transport: &GrpcTransport,
) -> Result<(Saved, Vec<String>)> {
    if let Some(saved) = identity::load(engine)? {
        let Resolved { addresses, failure } = discovery::resolve(&config.join).await;
        if let Some(failure) = failure {
            tracing::warn!("--join: {failure}; using the addresses that this node has saved");
        }
        transport.register(
            HELLO_SERVICE,
            greeter(config, addresses.clone(), Some(saved.identity.clone())),
        );
        return Ok((saved, addresses));
    }
    if config.join.is_empty() {
        let founders = vec![transport.local_address().to_owned()];
        let identity = Identity {
            node: NodeId(1),
            cluster: Some(ClusterId(rand::random())),
            founders,
            recovery: 0,
        };
        return Ok((remember(engine, identity, true)?, Vec::new()));
    }
    let greeter = greeter(config, Vec::new(), None);
    transport.register(HELLO_SERVICE, greeter.clone());
    let mut told = String::new();
    loop {
        let resolved = discovery::resolve(&config.join).await;
        greeter.set_join(resolved.addresses.clone());
        let reason = match (greeter.step(transport).await, obstacle(&resolved, config.expect_nodes))
        {
            (Step::Join { via }, _) => {
                match registry::ask_to_join(transport, &via, greeter.listed_as()).await {
                    Ok(identity) => {
                        tracing::info!(node = %identity.node, %via, "joining the cluster");
                        let is_founder = identity.node.0 as usize <= identity.founders.len();
                        return Ok((remember(engine, identity, is_founder)?, resolved.addresses));
                    }
                    Err(error) => format!("failed to join: {error:#}"),
                }
            }
            (_, Some(reason)) | (Step::Wait(reason), None) => reason,
            (Step::Found(identity), None) => {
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
        tokio::time::sleep(GREETING_INTERVAL).await;
    }
}

fn greeter(config: &Config, join: Vec<String>, identity: Option<Identity>) -> Arc<Greeter> {
    let greeter = Greeter::new(join, identity);
    greeter.set_has_password(config.initial_password.is_some());
    greeter
}

/// Why no cluster may be founded from this list yet. Joining an existing one is safe with any part of it.
fn obstacle(resolved: &Resolved, expected: usize) -> Option<String> {
    let count = resolved.addresses.len();
    let too_few =
        || format!("--join has {count} of the {expected} addresses that --expect-nodes asks for");
    resolved.failure.clone().or_else(|| (count < expected).then(too_few))
}

fn remember(engine: &dyn Engine, identity: Identity, is_founder: bool) -> Result<Saved> {
    let saved = Saved { identity, founded: !is_founder, incarnation: 0, is_recovering: false };
    identity::save(engine, &saved)?;
    Ok(saved)
}
