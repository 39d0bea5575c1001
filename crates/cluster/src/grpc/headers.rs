//! The headers that carry a stream's [`Introduction`].
//!
//! | Header | Content |
//! |---|---|
//! | `cluster` | The caller's cluster id, in hexadecimal digits |
//! | `founders` | The addresses that founded the caller's cluster |
//! | `recovery` | The caller's recovery number |
//! | `node` | The caller's node id |
//! | `joined` | The founders that the caller has seen as members |
//! | `to` | The node that the caller expects at the address that it dialed |
//!
//! A node of format 7 sends only the first three, and ignores the others. For such a caller, the called node looks up the
//! dialed address itself, which HTTP/2 carries as `:authority`.

use crate::identities::{Introduction, Kin};
use core_domain::{ClusterId, NodeId};
use tonic::metadata::MetadataMap;

const CLUSTER_HEADER: &str = "cluster";
const FOUNDERS_HEADER: &str = "founders";
const RECOVERY_HEADER: &str = "recovery";
const NODE_HEADER: &str = "node";
const JOINED_HEADER: &str = "joined";
const TO_HEADER: &str = "to";

impl Introduction {
    pub(super) fn write(&self, headers: &mut MetadataMap) {
        let Self { caller, to } = self;
        let joined: Vec<String> = caller.joined.iter().map(|node| node.0.to_string()).collect();
        for (name, value) in [
            (CLUSTER_HEADER, caller.cluster.map(|ClusterId(id)| format!("{id:x}"))),
            (FOUNDERS_HEADER, caller.founders.clone()),
            (RECOVERY_HEADER, caller.recovery.map(|recovery| recovery.to_string())),
            (NODE_HEADER, caller.node.map(|node| node.0.to_string())),
            (JOINED_HEADER, (!joined.is_empty()).then(|| joined.join(","))),
            (TO_HEADER, to.map(|node| node.0.to_string())),
        ] {
            // Addresses are ASCII.
            if let Some(value) = value.and_then(|value| value.parse().ok()) {
                headers.insert(name, value);
            }
        }
    }

    pub(super) fn read(headers: &MetadataMap) -> Self {
        let text = |name| headers.get(name).and_then(|value| value.to_str().ok());
        let node = |digits: &str| digits.parse().ok().map(NodeId);
        let cluster = text(CLUSTER_HEADER).and_then(|id| u128::from_str_radix(id, 16).ok());
        let caller = Kin {
            cluster: cluster.map(ClusterId),
            founders: text(FOUNDERS_HEADER).map(str::to_owned),
            recovery: text(RECOVERY_HEADER).and_then(|number| number.parse().ok()),
            node: text(NODE_HEADER).and_then(node),
            joined: text(JOINED_HEADER).unwrap_or_default().split(',').filter_map(node).collect(),
        };
        Self { caller, to: text(TO_HEADER).and_then(node) }
    }
}
