//! Taking a node out of its cluster for good, while it runs.
//!
//! ```text
//! shanghai decommission ─▶ the node says that it goes, also after a restart
//!                       ─▶ it gives its leaderships away; leaders elsewhere replace its replicas
//!                       ─▶ provisional writes, which may be on its disk alone, come into their tables
//!                       ─▶ it has none left: stop it
//! ```
//!
//! Refused without three others to take the replicas. A node that is dead needs no order: its replicas are
//! replaced by themselves.

use crate::identity;
use crate::operator::Access;
use anyhow::{Context, Result};
use async_trait::async_trait;
use bytes::Bytes;
use clap::Args;
use cluster::{Handler, Membership, Transport};
use core_domain::{KvStore, NodeState};
use replication::Store;
use replication::range::placement::VOTERS;
use std::sync::Arc;
use std::time::Duration;
use storage::Engine;

pub const DECOMMISSION_SERVICE: &str = "decommission";
const ORDER_TIMEOUT: Duration = Duration::from_secs(5);
const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);

/// The message is one byte, this or zero.
const GO: u8 = 1;

/// What the node still holds; the answer has both numbers, eight bytes each.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Held {
    replicas: u64,
    /// Provisional transactions that are not in their tables yet.
    writes: u64,
}

impl Held {
    fn encode(self) -> Bytes {
        [self.replicas.to_be_bytes(), self.writes.to_be_bytes()].concat().into()
    }

    fn decode(answer: &[u8]) -> Option<Self> {
        let (replicas, writes) = answer.split_first_chunk()?;
        let writes = u64::from_be_bytes(writes.try_into().ok()?);
        Some(Self { replicas: u64::from_be_bytes(*replicas), writes })
    }

    /// Why the node cannot go while so many others could take its replicas.
    fn obstacle(self, others: usize) -> Option<String> {
        let too_few = self.replicas > 0 && others < VOTERS;
        too_few.then(|| {
            format!(
                "its replicas need {VOTERS} other nodes, and {others} are live: start another one first"
            )
        })
    }
}

#[derive(Args)]
pub struct Order {
    /// Where the node that goes is reached by other nodes
    #[arg(long, value_name = "HOST:PORT", default_value = crate::config::RPC_ADDR)]
    rpc_addr: String,
    /// The node stays after all
    #[arg(long)]
    cancel: bool,
    #[command(flatten)]
    access: Access,
}

/// Gives the order, and waits until the node holds nothing.
///
/// # Errors
/// The node does not answer, or has nobody to give its replicas to.
pub async fn run(order: Order) -> Result<()> {
    let transport = order.access.transport()?;
    let mut told = None;
    loop {
        let message = Bytes::from(vec![if order.cancel { 0 } else { GO }]);
        let asked = transport.call(&order.rpc_addr, DECOMMISSION_SERVICE, message, ORDER_TIMEOUT);
        let answer = asked.await.with_context(|| format!("the node at {}", order.rpc_addr))?;
        let held = Held::decode(&answer).context("the node's answer is of another version")?;
        let Held { replicas, writes } = held;
        if order.cancel {
            println!("the node stays, with {replicas} replicas");
            return Ok(());
        }
        if (replicas, writes) == (0, 0) {
            println!("the node has no replicas left: stop it");
            return Ok(());
        }
        if told != Some(held) {
            println!(
                "{replicas} replicas to move to other nodes, {writes} provisional writes to merge"
            );
            told = Some(held);
        }
        tokio::time::sleep(PROGRESS_INTERVAL).await;
    }
}

/// At the node that is to go.
pub struct DecommissionService {
    pub engine: Arc<dyn Engine>,
    pub store: Arc<Store>,
    pub kv: Arc<dyn KvStore>,
    pub membership: Arc<Membership>,
}

impl DecommissionService {
    fn held(&self) -> Held {
        let waiting = self.kv.hand_off().map_or(0, |log| log.pending().len());
        Held { replicas: self.store.groups().len() as u64, writes: waiting as u64 }
    }

    /// Nodes that could take what this one has. Who is suspect may only be late.
    fn others(&self) -> usize {
        let others = self.membership.peers().into_iter();
        let others = others.filter(|peer| peer.node != self.store.node());
        others.filter(|peer| matches!(peer.state, NodeState::Live | NodeState::Suspect)).count()
    }
}

#[async_trait]
impl Handler for DecommissionService {
    async fn handle(&self, payload: Bytes) -> Result<Bytes, String> {
        let goes = payload.as_ref() == [GO];
        let before = identity::is_decommissioned(&*self.engine).map_err(|e| format!("{e:#}"))?;
        if goes
            && !before
            && let Some(obstacle) = self.held().obstacle(self.others())
        {
            return Err(obstacle);
        }
        if goes != before {
            identity::set_decommissioned(&*self.engine, goes).map_err(|e| format!("{e:#}"))?;
            tracing::info!(goes, "received a decommission request");
            self.membership.declare(match goes {
                true => NodeState::Decommissioned,
                false => NodeState::Live,
            });
        }
        Ok(self.held().encode())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_with_replicas_goes_only_if_three_others_can_take_them() {
        let held = Held { replicas: 7, writes: 1 };
        assert!(held.obstacle(2).is_some_and(|why| why.contains("2 are live")));
        assert_eq!(held.obstacle(3), None);
        assert_eq!(Held { replicas: 0, ..held }.obstacle(1), None);
        assert_eq!(Held::decode(&held.encode()), Some(held));
        assert_eq!(Held::decode(&[0; 8]), None);
    }
}
