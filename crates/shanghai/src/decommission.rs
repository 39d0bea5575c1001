//! Taking a node out of its cluster for good.
//!
//! ```text
//! shanghai decommission ─▶ the registry records that the node leaves, if the others can take its replicas
//!                       ─▶ it gives its leaderships away; leaders elsewhere replace its replicas
//!                       ─▶ provisional writes, which may be on its disk alone, come into their tables
//!                       ─▶ it has none left: stop it
//! ```
//!
//! From the order on, the node acknowledges a provisional write only once it is in its tables, and keeps no copies
//! for other nodes. So only the writes from before are waited for, however many clients go on writing.
//!
//! This file is the command, and `service.rs` the nodes' side. Any node takes the order for one that is down.

mod service;

pub use service::{Decommissions, causes};

use crate::operator::Access;
use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use clap::Args;
use cluster::{Transport, TransportError};
use core_domain::{NodeId, record};
use serde::{Deserialize, Serialize};
use std::time::{Duration, Instant};

/// A call is the [`record`] of a [`Request`], and its answer that of a [`Progress`].
const SERVICE: &str = "departure";
/// The previous release has only this one. A call is one byte, [`GO`] or zero, and its answer is [`Held::encode`].
const FORMAT_7_SERVICE: &str = "decommission";
const GO: u8 = 1;
const ORDER_TIMEOUT: Duration = Duration::from_secs(60);
const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);
/// Until then, a leader that has not heard of the order may still send the node a replica.
const NEWS_TIME: Duration = Duration::from_secs(3);
/// After so long without progress, the command says where to look.
const STALL_NOTICE_INTERVAL: Duration = Duration::from_secs(30);
/// A node that seems down may only be cut off, and go on acknowledging provisional writes.
const ADVICE_IF_DOWN: &str = "it does not answer, and may hold the only copy of provisional writes. \
    If its disk still exists, start or reconnect the node and run this command again before you erase it";

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct Request {
    /// `None`: the node that is asked.
    node: Option<NodeId>,
    action: Action,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Action {
    Begin,
    Cancel,
    Watch,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Progress {
    is_leaving: bool,
    held: Held,
    is_down: bool,
    /// Why the decommission cannot finish now.
    obstacle: Option<String>,
}

/// What the node still holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Held {
    replicas: u64,
    /// Provisional transactions from before the order that are not in their tables yet.
    writes: u64,
}

impl Held {
    /// Both numbers, eight bytes each.
    fn encode(self) -> Bytes {
        [self.replicas.to_be_bytes(), self.writes.to_be_bytes()].concat().into()
    }

    fn decode(answer: &[u8]) -> Option<Self> {
        let (replicas, writes) = answer.split_first_chunk()?;
        let writes = u64::from_be_bytes(writes.try_into().ok()?);
        Some(Self { replicas: u64::from_be_bytes(*replicas), writes })
    }
}

#[derive(Args)]
pub struct Order {
    /// Where the node that goes is reached by other nodes; with --node, any running node
    #[arg(long, value_name = "HOST:PORT", default_value = crate::config::RPC_ADDR)]
    rpc_addr: String,
    /// The id of the node that goes, which may be down
    #[arg(long, value_name = "ID")]
    node: Option<u64>,
    /// The node stays after all
    #[arg(long)]
    cancel: bool,
    #[command(flatten)]
    access: Access,
}

/// Gives the order, and waits until the node holds nothing.
///
/// # Errors
/// The node does not answer, no other nodes can take its replicas, or the decommission is called off.
pub async fn run(order: Order) -> Result<()> {
    let transport = order.access.transport()?;
    if order.cancel {
        let progress = order.send(&*transport, Action::Cancel).await?;
        println!("the node stays, with {} replicas", progress.held.replicas);
        return Ok(());
    }
    let mut progress = order.send(&*transport, Action::Begin).await?;
    let began = Instant::now();
    let (mut told, mut told_at, mut total) = (None, began, 0);
    loop {
        ensure!(progress.is_leaving, "the decommission was called off");
        let Held { replicas, writes } = progress.held;
        let is_done = (replicas, writes) == (0, 0) && progress.obstacle.is_none();
        if is_done && began.elapsed() >= NEWS_TIME {
            let next = if progress.is_down { ADVICE_IF_DOWN } else { "stop it" };
            println!("the node has no replicas left: {next}");
            return Ok(());
        }
        total = replicas.max(total);
        if told.as_ref() != Some(&progress) {
            let moved = total - replicas;
            let writes = match progress.is_down {
                true => "provisional writes unknown".to_owned(),
                false => format!("{writes} provisional writes to merge"),
            };
            println!("{moved} of {total} replicas moved to other nodes, {writes}");
            progress.obstacle.iter().for_each(|obstacle| println!("waiting: {obstacle}"));
            (told, told_at) = (Some(progress), Instant::now());
        } else if told_at.elapsed() >= STALL_NOTICE_INTERVAL {
            println!(
                "still waiting: a large range may be on its way; if not, `shanghai status` tells what is wrong"
            );
            told_at = Instant::now();
        }
        tokio::time::sleep(PROGRESS_INTERVAL).await;
        progress = order.send(&*transport, Action::Watch).await?;
    }
}

impl Order {
    async fn send(&self, transport: &dyn Transport, action: Action) -> Result<Progress> {
        let place = || format!("the node at {}", self.rpc_addr);
        let request = record::encode(&Request { node: self.node.map(NodeId), action }).into();
        match transport.call(&self.rpc_addr, SERVICE, request, ORDER_TIMEOUT).await {
            Err(TransportError::Refused { reason, .. }) if reason.contains("no service") => {
                ensure!(self.node.is_none(), "{} is starting, or too old for --node", place());
                let is_leaving = action != Action::Cancel;
                let message = Bytes::from(vec![if is_leaving { GO } else { 0 }]);
                let answer =
                    transport.call(&self.rpc_addr, FORMAT_7_SERVICE, message, ORDER_TIMEOUT);
                let held = Held::decode(&answer.await.with_context(place)?);
                let held = held.context("the node's answer is of another version")?;
                Ok(Progress { is_leaving, held, is_down: false, obstacle: None })
            }
            answer => Ok(record::decode("the node's answer", &answer.with_context(place)?)?),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_answer_for_the_previous_release_has_both_numbers() {
        let held = Held { replicas: 7, writes: 1 };
        assert_eq!(Held::decode(&held.encode()), Some(held));
        assert_eq!(Held::decode(&[0; 8]), None);
    }
}
