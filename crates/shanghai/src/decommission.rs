//! Taking a node out of its cluster for good, while it runs.
//!
//! ```text
//! shanghai decommission ─▶ the node says that it goes, also after a restart
//!                       ─▶ it gives its leaderships away; leaders elsewhere replace its replicas
//!                       ─▶ provisional writes, which may be on its disk alone, come into their tables
//!                       ─▶ it has none left: stop it
//! ```
//!
//! From the order on, the node acknowledges a provisional write only once it is in its tables, and keeps no copies
//! for other nodes. So only the writes from before are waited for, however many clients go on writing.
//!
//! Refused without three others to take the replicas, or if a placement rule leaves no node for one. A node that is dead
//! needs no order: its replicas are replaced after `dead_node_timeout`.

use crate::identity;
use crate::operator::Access;
use anyhow::{Context, Result};
use async_trait::async_trait;
use bytes::Bytes;
use clap::Args;
use cluster::{Handler, Membership, Transport};
use core_domain::placement::REPLICAS_DEFAULT;
use core_domain::token::Dot;
use core_domain::{KvStore, NodeState};
use query::TxnCoordinator;
use replication::Store;
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};
use storage::Engine;

pub const DECOMMISSION_SERVICE: &str = "decommission";
const ORDER_TIMEOUT: Duration = Duration::from_secs(5);
const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);
/// Until then, a leader that has not heard of the order may still send the node a replica.
const NEWS_TIME: Duration = Duration::from_secs(3);
/// After so long without progress, the command says where to look.
const STALL_NOTICE_INTERVAL: Duration = Duration::from_secs(30);

/// The message is one byte, this or zero.
const GO: u8 = 1;

/// What the node still holds; the answer has both numbers, eight bytes each.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Held {
    replicas: u64,
    /// Provisional transactions from before the order that are not in their tables yet.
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
        let too_few = self.replicas > 0 && others < REPLICAS_DEFAULT;
        too_few.then(|| {
            format!(
                "its replicas need {REPLICAS_DEFAULT} other nodes, and {others} are live: start another one first"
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
    let began = Instant::now();
    let (mut told, mut told_at, mut total) = (None, began, 0);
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
        if (replicas, writes) == (0, 0) && began.elapsed() >= NEWS_TIME {
            println!("the node has no replicas left: stop it");
            return Ok(());
        }
        total = replicas.max(total);
        if told != Some(held) {
            let moved = total - replicas;
            println!(
                "{moved} of {total} replicas moved to other nodes, {writes} provisional writes to merge"
            );
            (told, told_at) = (Some(held), Instant::now());
        } else if told_at.elapsed() >= STALL_NOTICE_INTERVAL {
            println!(
                "still waiting: a large range may be on its way; if not, `shanghai status` tells what is wrong"
            );
            told_at = Instant::now();
        }
        tokio::time::sleep(PROGRESS_INTERVAL).await;
    }
}

/// At the node that is to go.
pub struct DecommissionService {
    pub engine: Arc<dyn Engine>,
    pub store: Arc<Store>,
    pub coordinator: Arc<TxnCoordinator>,
    pub membership: Arc<Membership>,
    /// The provisional writes that were waiting when the order came.
    pub acknowledged: Mutex<Option<BTreeSet<Dot>>>,
}

impl DecommissionService {
    fn waiting(&self) -> BTreeSet<Dot> {
        let hints = self.coordinator.hand_off().map(|log| log.pending()).unwrap_or_default();
        hints.iter().map(|hint| hint.dot).collect()
    }

    fn replicas(&self) -> u64 {
        self.store.groups().len() as u64
    }

    fn obstacle(&self) -> Option<String> {
        let by_rule = || {
            let (range, rule) = self.coordinator.irreplaceable_replica()?;
            let place = if rule.localities.is_empty() {
                String::new()
            } else {
                format!(" in {}", rule.localities)
            };
            Some(format!(
                "range {} needs {} replicas{place}, and no other live node can take this one: start another node, or change the rule",
                range.0, rule.replicas
            ))
        };
        Held { replicas: self.replicas(), writes: 0 }.obstacle(self.others()).or_else(by_rule)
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
            && let Some(obstacle) = self.obstacle()
        {
            return Err(obstacle);
        }
        if goes != before {
            identity::set_decommissioned(&*self.engine, goes).map_err(|e| format!("{e:#}"))?;
            tracing::info!(goes, "received a decommission request");
        }
        let mut acknowledged = self.acknowledged.lock().unwrap_or_else(PoisonError::into_inner);
        // First: every write that the list below lacks is held back by this state.
        if goes != before || (goes && acknowledged.is_none()) {
            self.membership.declare(if goes { NodeState::Decommissioned } else { NodeState::Live });
        }
        let waiting = self.waiting();
        let writes =
            acknowledged.get_or_insert_with(|| waiting.clone()).intersection(&waiting).count();
        if !goes {
            *acknowledged = None;
        }
        Ok(Held { replicas: self.replicas(), writes: writes as u64 }.encode())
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
