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
//! This file has the messages, and `service.rs` the nodes' side. Any node takes the order for one that is down.

mod service;

pub(crate) use service::Decommissions;

use async_trait::async_trait;
use bytes::Bytes;
use cluster::Handler;
use core_domain::NodeId;
use serde::{Deserialize, Serialize};

/// A call is the [`record`](core_domain::record) of a [`Request`], and its answer that of a [`Progress`].
pub const SERVICE: &str = "departure";
/// The previous release has only this one. A call is one byte, [`GO`] or zero, and its answer is [`Held::encode`].
pub const FORMAT_7_SERVICE: &str = "decommission";
pub const GO: u8 = 1;

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Request {
    /// `None`: the node that is asked.
    pub node: Option<NodeId>,
    pub action: Action,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Action {
    Begin,
    Cancel,
    Watch,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Progress {
    pub is_leaving: bool,
    pub held: Held,
    pub is_down: bool,
    /// Why the decommission cannot finish now.
    pub obstacle: Option<String>,
}

/// What the node still holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Held {
    pub replicas: u64,
    /// Provisional transactions from before the order that are not in their tables yet.
    pub writes: u64,
}

impl Held {
    /// Both numbers, eight bytes each.
    pub fn encode(self) -> Bytes {
        [self.replicas.to_be_bytes(), self.writes.to_be_bytes()].concat().into()
    }

    pub fn decode(answer: &[u8]) -> Option<Self> {
        let (replicas, writes) = answer.split_first_chunk()?;
        let writes = u64::from_be_bytes(writes.try_into().ok()?);
        Some(Self { replicas: u64::from_be_bytes(*replicas), writes })
    }
}

/// An edge node's answer to every order.
pub(crate) struct EdgeRefusal;

#[async_trait]
impl Handler for EdgeRefusal {
    async fn handle(&self, _: Bytes) -> Result<Bytes, String> {
        Err("this is an edge node, which has no replicas. Stop its clients, wait until shanghai.edges shows no backlog, \
             and call shanghai.remove_edge(). Give orders for other nodes to a node of the centre"
            .to_owned())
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
