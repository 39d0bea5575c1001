//! Keeps two copies of one data directory from running at once.
//!
//! Both would have one node id, and vote as one replica without knowing of each other. The process that has run longer has
//! taken part in the latest writes, so the other one ends: at its start if it knows where to look, and otherwise as soon as
//! gossip shows it its own id at another address.

use crate::config::Host;
use crate::identity::Others;
use anyhow::{Result, bail};
use cluster::formation::greet;
use cluster::{Greeter, Hello, Identity, Membership, Transport};
use futures::future::join_all;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// An answer takes less than this, so both twins agree on a greater difference of their ages.
const AGE_ERROR_MAX: Duration = Duration::from_secs(1);

/// Looks for a twin before this node's replicas start.
///
/// # Errors
/// One is running.
pub async fn refuse_second(
    transport: &dyn Transport,
    greeter: &Greeter,
    identity: &Identity,
    saved: &Others,
) -> Result<()> {
    if saved.addresses.len() <= 1 {
        // The copy of a node that is alone harms no other node.
        return Ok(());
    }
    let own = transport.local_address().to_owned();
    let mut addresses = BTreeSet::from([&own]);
    if saved.nodes.get(&identity.node).map_or(!saved.addresses.contains(&own), |was| *was != own) {
        addresses.extend(&saved.addresses);
    }
    match twins(transport, &greeter.hello(), addresses).await.first() {
        Some((address, _)) => bail!(refusal(identity, address)),
        None => Ok(()),
    }
}

/// Kills this node if an older twin appears. A clean stop would tell the other nodes that this id has left.
pub async fn watch(
    transport: Arc<dyn Transport>,
    greeter: Arc<Greeter>,
    membership: Arc<Membership>,
    host: Arc<dyn Host>,
) {
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        let (own, addresses) = (greeter.hello(), membership.namesakes());
        for (address, twin) in twins(&*transport, &own, addresses.iter().collect()).await {
            if let Some(identity) = own.identity.as_ref().filter(|_| yields_to(&own, &twin)) {
                tracing::error!("{}", refusal(identity, &address));
                return host.kill_node();
            }
        }
    }
}

async fn twins(
    transport: &dyn Transport,
    own: &Hello,
    addresses: BTreeSet<&String>,
) -> Vec<(String, Hello)> {
    let key = |hello: &Hello| hello.identity.as_ref().and_then(|it| Some((it.cluster?, it.node)));
    let answers = join_all(addresses.iter().map(|address| greet(transport, address))).await;
    let heard = addresses.into_iter().zip(answers);
    heard
        .filter_map(|(address, answer)| Some((address.clone(), answer.ok()??)))
        .filter(|(_, other)| {
            other.nonce != own.nonce && key(other).is_some_and(|it| Some(it) == key(own))
        })
        .collect()
}

fn yields_to(own: &Hello, twin: &Hello) -> bool {
    match own.uptime.zip(twin.uptime) {
        Some((age, theirs)) if age.abs_diff(theirs) > AGE_ERROR_MAX => age < theirs,
        Some(_) => own.nonce < twin.nonce,
        // A node of format 7 never ends by itself.
        None => true,
    }
}

fn refusal(identity: &Identity, address: &str) -> String {
    format!(
        "node {} is already running at {address}, so this data directory is a copy. To add a node, start it with an empty directory and --join",
        identity.node.0
    )
}
