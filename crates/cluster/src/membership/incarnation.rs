//! Keeps a node's incarnation above those that its peers have on record.
//!
//! Of two members with one address or one node id, gossip believes the higher incarnation. A node starts from the wall
//! clock, which is usually enough. But the node that it replaces may have had a clock that was ahead, and so may its own
//! directory before it was restored from a copy. So a node asks each new peer for the highest incarnation of its address
//! and id, and continues above that. A node of format 7 has no such service.

use super::{Event, Membership, PACKET_TIMEOUT};
use crate::transport::{Handler, Transport, TransportError};
use async_trait::async_trait;
use bytes::Bytes;
use core_domain::planted::{PlantedBug, is_planted};
use core_domain::{NodeId, record};
use futures::future::join_all;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;

pub const INCARNATION_SERVICE: &str = "incarnation";
const ASK_INTERVAL: Duration = Duration::from_secs(10);

/// The answer is the highest incarnation of a member with this id or this address.
#[derive(Serialize, Deserialize)]
pub(super) struct Question {
    pub node: NodeId,
    pub address: String,
}

pub(super) struct IncarnationService(pub Arc<Membership>);

#[async_trait]
impl Handler for IncarnationService {
    async fn handle(&self, payload: Bytes) -> Result<Bytes, String> {
        let question = record::decode("a question", &payload).map_err(|error| error.to_string())?;
        let (answer, answered) = oneshot::channel();
        // Without the task that gossips, `answer` is dropped.
        let _ = self.0.events.send(Event::Highest(question, answer));
        let highest: u64 = answered.await.map_err(|_| "the gossip task has stopped")?;
        Ok(record::encode(&highest).into())
    }
}

/// Asks the peers whenever [`Membership::may_be_outranked`] is notified, and now and then anyway.
pub(super) async fn stay_ahead(membership: Arc<Membership>, transport: Arc<dyn Transport>) {
    let question = Question { node: membership.me.node, address: membership.me.address.clone() };
    let question = Bytes::from(record::encode(&question));
    while !is_planted(PlantedBug::WipedNodeStaysUnseen) {
        let _ = tokio::time::timeout(ASK_INTERVAL, membership.may_be_outranked.notified()).await;
        let peers = membership.addresses_up();
        let ask = |peer| {
            let (transport, question) = (&transport, question.clone());
            async move { transport.call(peer, INCARNATION_SERVICE, question, PACKET_TIMEOUT).await }
        };
        for answer in join_all(peers.iter().map(String::as_str).map(ask)).await {
            match answer {
                Ok(answer) => {
                    if let Ok(highest) = record::decode("an incarnation", &answer) {
                        let _ = membership.events.send(Event::Outrank(highest));
                    }
                }
                Err(TransportError::Refused { .. }) => {}
                Err(TransportError::TimedOut { .. } | TransportError::Unreachable { .. }) => {
                    membership.may_be_outranked.notify_one();
                }
            }
        }
        tokio::time::sleep(PACKET_TIMEOUT).await;
    }
}
