//! `shanghai decommission`: gives a node the order to leave, and reports the progress (`node::decommission`).

use crate::operator::Access;
use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use clap::Args;
use cluster::{Transport, TransportError};
use core_domain::{NodeId, record};
use node::decommission::{Action, FORMAT_7_SERVICE, GO, Held, Progress, Request, SERVICE};
use std::time::{Duration, Instant};

const ORDER_TIMEOUT: Duration = Duration::from_secs(60);
const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);
/// Until then, a leader that has not heard of the order may still send the node a replica.
const NEWS_TIME: Duration = Duration::from_secs(3);
/// After so long without progress, the command says where to look.
const STALL_NOTICE_INTERVAL: Duration = Duration::from_secs(30);
/// A node that seems down may only be cut off, and go on acknowledging provisional writes.
const ADVICE_IF_DOWN: &str = "it does not answer, and may hold the only copy of provisional writes. \
    If its disk still exists, start or reconnect the node and run this command again before you erase it";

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
