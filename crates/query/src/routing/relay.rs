//! Calls to a node that this one does not hear, by way of another: links fail between two nodes, too.
//!
//! ```text
//! n1 ──╳── n3, which leads      n1 ─▶ n2: Relay ─▶ n3      and back the same way
//! ```
//!
//! Which node is in between changes with every call: it may not reach the other either.

use crate::routing::range_service::{
    Envelope, RANGE_SERVICE, ROWS_SERVICE, Reply, Unanswered, decode, encode,
};
use crate::routing::sender::{Miss, RangeSender};
use bytes::Bytes;
use cluster::TransportError;
use core_domain::NodeId;
use placement::Heard;
use std::collections::HashMap;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// Of several nodes that have had `address`, only the last one counts: a replaced node stays silent for ever.
fn silent_node_at(heard: &HashMap<NodeId, Heard>, address: &str) -> Option<NodeId> {
    let there = heard.iter().filter(|(_, heard)| heard.address == address);
    let (node, last) = there.max_by_key(|(_, heard)| heard.at)?;
    last.is_silent().then_some(*node)
}

impl RangeSender {
    /// The node to ask if `address` is another's that has been silent; `None`: it is called itself.
    pub(crate) fn detour(&self, address: &str) -> Option<String> {
        let silent = silent_node_at(&self.liveness.heard(), address)?;
        let between = self.liveness.reachable().into_iter().filter(|(node, _)| *node != silent);
        let mut between: Vec<String> = between.map(|(_, address)| address).collect();
        let turn = self.detours.fetch_add(1, Ordering::Relaxed);
        (!between.is_empty()).then(|| between.swap_remove(turn % between.len()))
    }

    pub(crate) async fn relay(
        &self,
        between: &str,
        address: &str,
        service: &'static str,
        payload: Bytes,
        timeout: Duration,
        keeps_waiting: &(dyn Fn() -> bool + Sync),
    ) -> Result<Reply, Miss> {
        let payload = payload.to_vec();
        let has_rows = service == ROWS_SERVICE;
        let question =
            encode(&Envelope::Relay { address: address.into(), has_rows, payload, timeout });
        // The second leg shows no progress here.
        let timeout = timeout + replication::transfer_time(question.len());
        let answer = match self
            .transport
            .call_while(between, service, question, timeout, keeps_waiting)
            .await
        {
            Ok(bytes) => decode(&bytes).map_err(Miss::Maybe)?,
            Err(error @ TransportError::TimedOut { .. }) => {
                return Err(Miss::Maybe(format!("on the way to {address}: {error}")));
            }
            Err(error) => return Err(Miss::Not(error.to_string())),
        };
        match answer {
            Reply::Relayed(Ok(reply)) => decode(&reply.into()).map_err(Miss::Maybe),
            Reply::Relayed(Err(Unanswered { reason, may_be_done: true })) => {
                Err(Miss::Maybe(reason))
            }
            Reply::Relayed(Err(Unanswered { reason, .. })) => Err(Miss::Not(reason)),
            _ => Err(Miss::Maybe(format!("{between} sent an unexpected response"))),
        }
    }

    /// Makes a call in another node's place.
    pub(crate) async fn pass_on(
        &self,
        address: &str,
        has_rows: bool,
        payload: Bytes,
        timeout: Duration,
    ) -> Result<Vec<u8>, Unanswered> {
        if !self.liveness.others().iter().any(|(_, known)| known == address) {
            let reason = format!("{address} is not a known node");
            return Err(Unanswered { reason, may_be_done: false });
        }
        let service = if has_rows { ROWS_SERVICE } else { RANGE_SERVICE };
        let is_alive = || self.liveness.hears_from(address);
        let answer = self.transport.call_while(address, service, payload, timeout, &is_alive).await;
        answer.map(|reply| reply.to_vec()).map_err(|error| Unanswered {
            may_be_done: matches!(error, TransportError::TimedOut { .. }),
            reason: error.to_string(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use placement::Vitals;
    use std::time::Instant;

    #[test]
    fn a_replaced_node_causes_no_detour_to_its_successor() {
        let ago = |seconds| Heard {
            at: Instant::now().checked_sub(Duration::from_secs(seconds)).unwrap(),
            address: "a:1".into(),
            round_trip: Duration::ZERO,
            round_trip_min: Duration::ZERO,
            vitals: Vitals::default(),
        };
        let mut heard: HashMap<_, _> = (1..30).map(|id| (NodeId(id), ago(60 - id))).collect();
        assert_eq!(silent_node_at(&heard, "a:1"), Some(NodeId(29)));
        heard.insert(NodeId(30), ago(0));
        assert_eq!(silent_node_at(&heard, "a:1"), None);
    }
}
