//! What a node remembers of the other nodes from one start to the next.
//!
//! Gossip begins with nothing at each start. The saved addresses are its seeds, and the saved ids let the transport check
//! the very first connections. A node that is not heard of stays on record, however often this one restarts meanwhile.

use crate::identity::{self, Others};
use anyhow::Result;
use cluster::{Identity, Member, Membership, Transport};
use core_domain::{NodeId, NodeState};
use replication::Store;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use storage::Engine;

const INTERVAL: Duration = Duration::from_millis(250);

/// Tells the transport where the nodes were when this one last ran.
pub fn recall(transport: &dyn Transport, identity: &Identity, saved: &Others) {
    transport.set_joined_founders(saved.joined_founders.clone());
    if saved.addresses.is_empty() {
        return;
    }
    saved.addresses.iter().for_each(|address| transport.remember(address, None));
    // The first ranges name the founders by these addresses. A later node may have taken one over.
    for (node, address) in (1..).map(NodeId).zip(&identity.founders) {
        if !saved.addresses.contains(address) {
            transport.remember(address, Some(node));
        }
    }
    saved.nodes.iter().for_each(|(node, address)| transport.remember(address, Some(*node)));
}

/// Tells the groups here where the others listen, also while there is no quorum to register with, and writes it down.
pub async fn follow(
    store: Arc<Store>,
    membership: Arc<Membership>,
    transport: Arc<dyn Transport>,
    founders: usize,
    mut saved: Others,
) {
    let engine = store.engine().clone();
    loop {
        tokio::time::sleep(INTERVAL).await;
        store.hear_of(&membership.peers());
        let others = updated(&saved, &membership, founders);
        if others == saved {
            continue;
        }
        transport.set_joined_founders(others.joined_founders.clone());
        match identity::save_others(&*engine, &others) {
            Ok(()) => {
                if saved.addresses.len() <= 1 && others.addresses.len() > 1 {
                    identity::flush(&engine).await;
                }
                saved = others;
            }
            Err(error) => tracing::warn!("failed to persist the other nodes' addresses: {error:#}"),
        }
    }
}

/// Writes down what gossip knows now.
///
/// # Errors
/// Of the disk.
pub fn save(engine: &dyn Engine, membership: &Membership, identity: &Identity) -> Result<()> {
    let saved = identity::load_others(engine)?;
    identity::save_others(engine, &updated(&saved, membership, identity.founders.len()))
}

fn updated(saved: &Others, membership: &Membership, founders: usize) -> Others {
    let mut views = membership.members();
    // Of several nodes at one address, the last in this order is there.
    views.sort_by_key(|view| (view.state != NodeState::Dead, view.member.incarnation));
    let (mut nodes, mut joined_founders) = (saved.nodes.clone(), saved.joined_founders.clone());
    let (removed, is_alone) = (membership.removed(), views.len() <= 1);
    nodes.retain(|node, _| !removed.contains(node));
    for Member { node, address, state, .. } in views.into_iter().map(|view| view.member) {
        nodes.retain(|other, at| *other != node && *at != address);
        if state != NodeState::Decommissioned {
            nodes.insert(node, address);
        }
        if state != NodeState::Joining && node.0 <= founders as u64 {
            joined_founders.insert(node);
        }
    }
    let mut addresses: BTreeSet<&String> = nodes.values().collect();
    if is_alone && saved.nodes.len() <= 1 && saved.addresses.len() > 1 {
        // A record of format 7 has addresses without ids.
        addresses.extend(&saved.addresses);
    }
    let addresses = addresses.into_iter().cloned().collect();
    Others { addresses, starts: membership.starts(), nodes, joined_founders }
}
