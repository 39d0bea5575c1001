//! The registry's record of the nodes that leave the cluster, or have left it: `/system/departures`, a [`record`].
//!
//! ```text
//! member ──decommission──▶ leaving ──down, and no range names it──▶ removed
//!        ◀────cancel─────
//! member ──down for good, and no range names it──▶ removed ──up again──▶ member
//! ```
//!
//! It is one key, so a transaction that locks it decides alone. Clusters below version 8 have none.

use crate::registry::{self, Entry};
use anyhow::Result;
use core_domain::{Key, KvError, KvReads, KvStore, KvTransaction, NodeId, ReadAt, Value, record};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Departures {
    /// Decommissioned nodes, whether or not they still have replicas.
    pub leaving: BTreeSet<NodeId>,
    /// Nodes whose decommission was called off. Their own disks may still say otherwise.
    pub cancelled: BTreeSet<NodeId>,
    /// Nodes that `shanghai recover` has given up, or at whose address an empty node has joined.
    pub lost: BTreeSet<NodeId>,
    /// Nodes that the cluster no longer expects.
    pub removed: BTreeSet<NodeId>,
}

impl Departures {
    pub fn set_leaving(&mut self, node: NodeId, is_leaving: bool) {
        if is_leaving {
            self.cancelled.remove(&node);
            self.leaving.insert(node);
        } else {
            self.leaving.remove(&node);
            self.cancelled.insert(node);
        }
    }
}

impl Entry for Departures {
    fn encode(&self) -> Value {
        record::encode(self).into()
    }

    fn decode(key: &Key, value: &[u8]) -> Result<Self, KvError> {
        record::decode(format_args!("value of {key}"), value)
            .map_err(|error| KvError::Corruption(error.to_string()))
    }
}

fn key() -> Key {
    Key::system("departures")
}

/// # Errors
/// The system range is unavailable.
pub async fn read(kv: &dyn KvStore) -> Result<Departures> {
    registry::in_transaction(kv, |txn| Box::pin(async move { read_in(&*txn).await })).await
}

async fn read_in(txn: &dyn KvReads) -> Result<Departures, KvError> {
    let stored = txn.get(&key(), ReadAt::Snapshot).await?;
    stored.map_or_else(|| Ok(Departures::default()), |value| Departures::decode(&key(), &value))
}

/// Applies `edit` to the locked record, and returns the result with what `edit` has returned. It may be called again.
///
/// # Errors
/// The system range is unavailable.
pub async fn change<T: Send + 'static>(
    kv: &dyn KvStore,
    edit: impl Fn(&mut Departures) -> T + Send + Sync + 'static,
) -> Result<(Departures, T)> {
    let edit = Arc::new(edit);
    registry::in_transaction(kv, |txn| {
        let edit = edit.clone();
        Box::pin(async move {
            let before: Departures =
                registry::read_locked(&*txn, &key()).await?.unwrap_or_default();
            let mut after = before.clone();
            let outcome = edit(&mut after);
            if after != before {
                txn.put(key(), after.encode())?;
            }
            Ok((after, outcome))
        })
    })
    .await
}

/// The registered nodes that are neither decommissioned nor removed, with their addresses.
///
/// # Errors
/// The system range is unavailable.
pub async fn members(kv: &dyn KvStore) -> Result<BTreeMap<NodeId, String>> {
    let (mut nodes, departures) = (registry::addresses(kv).await?, read(kv).await?);
    nodes
        .retain(|node, _| !departures.leaving.contains(node) && !departures.removed.contains(node));
    Ok(nodes)
}

/// Records that the nodes at `address` are lost, since an empty node joins from there. Unlike the equal addresses, the
/// record outlasts a move of the new node.
pub(super) async fn give_up_nodes_at(
    txn: &dyn KvTransaction,
    address: &str,
) -> Result<(), KvError> {
    let mut former = registry::read_addresses(txn).await?;
    former.retain(|_, known| known == address);
    if former.is_empty() {
        return Ok(());
    }
    let mut departures: Departures = registry::read_locked(txn, &key()).await?.unwrap_or_default();
    departures.lost.extend(former.into_keys());
    txn.put(key(), departures.encode())
}

/// Records that all registered nodes but the `survivors` are lost.
///
/// # Errors
/// The system range is unavailable.
pub async fn give_up_all_but(kv: &dyn KvStore, survivors: impl Fn(NodeId) -> bool) -> Result<()> {
    let registered = registry::addresses(kv).await?.into_keys();
    let lost: Vec<NodeId> = registered.filter(|node| !survivors(*node)).collect();
    change(kv, move |departures| departures.lost.extend(&lost)).await.map(drop)
}
