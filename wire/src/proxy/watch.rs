//! Pings one node ten times a second. Silence is counted in intervals, so a stall of the proxy itself is no node's fault.

use super::Proxy;
use super::link::{Link, Miss};
use super::nodes::{Health, Node};
use crate::proxy_protocol::{Instruction, Opening, Report, unexpected};
use std::convert::Infallible;
use std::io::ErrorKind;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

const INTERVAL: Duration = Duration::from_millis(100);
/// Intervals without an answer.
const SILENT_AFTER: u32 = 10;
const LOST_AFTER: u32 = 100;
/// Every so many pings ask for the cluster's nodes.
const DISCOVER_EVERY: u32 = 5;
/// After that, a new connection is tried.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(3);

/// Ends when the node has left the cluster.
pub(super) async fn watch(proxy: Arc<Proxy>, node: Arc<Node>) {
    let missed = AtomicU32::new(0);
    let count_silence = async {
        while !proxy.nodes.forget_if_gone(&node) {
            sleep(INTERVAL).await;
            match missed.fetch_add(1, Ordering::Relaxed) {
                LOST_AFTER.. => node.set_health(Health::Lost),
                SILENT_AFTER.. => node.set_health(Health::Silent),
                _ => {}
            }
        }
    };
    let keep_pinging = async {
        let mut logged = String::new();
        loop {
            let Err(miss) = ping(&proxy, &node, &missed).await;
            let (is_refusal, reason) = match &miss {
                Miss::Refused(error) | Miss::Final(error) => (true, error.message.clone()),
                // A node closes this connection every minute.
                Miss::Unreachable(error) if error.kind() == ErrorKind::UnexpectedEof => {
                    (false, logged.clone())
                }
                Miss::Unreachable(error) => (
                    matches!(error.kind(), ErrorKind::ConnectionRefused | ErrorKind::Other),
                    error.to_string(),
                ),
            };
            if is_refusal {
                missed.store(0, Ordering::Relaxed);
                node.set_health(Health::Refusing);
            }
            if reason != logged {
                tracing::warn!(node = %node.address, %reason, "failed to ping a node");
                logged = reason;
            }
            sleep(INTERVAL).await;
        }
    };
    tokio::select! {
        biased;
        () = count_silence => {}
        never = keep_pinging => never,
    }
}

async fn ping(proxy: &Proxy, node: &Node, missed: &AtomicU32) -> Result<Infallible, Miss> {
    let opening = timeout(ANSWER_TIMEOUT, Link::open(&proxy.config, &node.address, false));
    let mut link = opening.await.map_err(|_| Miss::silent())??;
    let (mut out, mut count) = (Vec::new(), 0_u32);
    Opening::Watch.write(&mut out);
    loop {
        let pass =
            count.is_multiple_of(DISCOVER_EVERY).then(|| proxy.discovery_pass.lock().clone());
        Instruction::Ping { pass: pass.flatten() }.write(&mut out);
        let sent = Instant::now();
        link.send(&std::mem::take(&mut out)).await?;
        let answer =
            timeout(ANSWER_TIMEOUT, link.receive_report()).await.map_err(|_| Miss::silent())??;
        let Report::Pong { node: id, is_ready, addresses } = answer else {
            return Err(unexpected().into());
        };
        missed.store(0, Ordering::Relaxed);
        node.note_pong(id, sent.elapsed());
        node.set_health(if is_ready { Health::Ready } else { Health::Isolated });
        addresses.inspect(|addresses| proxy.nodes.learn(addresses));
        count = count.wrapping_add(1);
        sleep(INTERVAL).await;
    }
}
