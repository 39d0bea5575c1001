//! Edge nodes, as the layers above and below them see them (docs/design/edges.md).
//!
//! An edge node has no Raft replica and is no member of gossip. It dials one *gateway*, an ordinary node, and pulls a copy of some
//! tables and of the catalog from it. No other node calls an edge node, or waits for one.
//!
//! ```text
//! commits      ──10──14──17──────23──25─────▶
//! the copy        ▲ 12        ▲ 20       ▲ 26     a *cut*: the copy has all its spans as of that timestamp
//! ```
//!
//! The copy lacks the versions that were replaced between two cuts, so it can be read at a cut and at no other timestamp.

use crate::id::NodeId;
use crate::key::{Key, Span};
use crate::node::Locality;
use crate::time::Timestamp;
use async_trait::async_trait;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::time::Duration;

/// This node's copy and its link to the cluster, if it is an edge node.
#[async_trait]
pub trait Edge: Send + Sync {
    /// The newest cut. `None` before the first, and while a damaged copy is replaced.
    fn newest_cut(&self) -> Option<Cut>;

    /// The cut at exactly `at`, unless garbage collection has passed it.
    fn cut_at(&self, at: Timestamp) -> Option<Cut>;

    /// Pulls at once, and waits for a cut at or above `at`. Returns false if there is none after `wait_max`.
    async fn reach(&self, at: Timestamp, wait_max: Duration) -> bool;

    fn link(&self) -> LinkState;

    /// For health, metrics and views.
    fn status(&self) -> EdgeStatus;

    /// Whether the last call to a gateway has succeeded.
    fn is_connected(&self) -> bool {
        matches!(self.link(), LinkState::Connected(_))
    }

    /// The timestamp of the newest cut, or zero.
    fn position(&self) -> Timestamp {
        self.newest_cut().map_or(Timestamp::ZERO, |cut| cut.at)
    }
}

/// How the last call to a gateway has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LinkState {
    /// The node has just started, or is looking for another gateway.
    Dialing,
    /// With the gateway's id.
    Connected(NodeId),
    /// No address of `--join` has answered.
    CutOff,
}

#[derive(Clone, Debug)]
pub struct EdgeStatus {
    pub link: LinkState,
    /// Since the last answer of a gateway. `None` if there was none since the start.
    pub silence: Option<Duration>,
    /// How long `link` has been `Connected` without a break. Zero while it is not.
    pub connected_for: Duration,
    /// Why the last call to a gateway has failed, until one succeeds.
    pub failure: Option<String>,
    /// A gateway has answered that call with a refusal, so the network is not the cause.
    pub is_refused: bool,
    pub position: Timestamp,
    /// The tables that the rules name, and that the newest cut lacks.
    pub tables_missing: u64,
    /// Since the start, after compression.
    pub bytes_sent: u64,
    pub bytes_received: u64,
}

/// A snapshot of the cluster, as far as an edge node has it.
#[derive(Clone, Debug)]
pub struct Cut {
    pub at: Timestamp,
    /// They ascend, and do not overlap.
    pub spans: Arc<[Span]>,
}

impl Cut {
    pub fn has_key(&self, key: &Key) -> bool {
        self.first_ending_after(key).is_some_and(|own| own.contains(key))
    }

    pub fn has_all_of(&self, span: &Span) -> bool {
        self.first_ending_after(&span.start).is_some_and(|own| own.contains_span(span))
    }

    pub fn has_some_of(&self, span: &Span) -> bool {
        self.first_ending_after(&span.start).is_some_and(|own| own.overlaps(span))
    }

    fn first_ending_after(&self, key: &Key) -> Option<&Span> {
        self.spans.get(self.spans.partition_point(|own| own.end <= *key))
    }
}

/// A table that an edge node copies, or some system keys.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct CopiedTable {
    /// Its OID, which outlasts a rewrite. Zero for system keys.
    pub table: u32,
    /// Its rows, each of its indexes, and its large values. They ascend, have ends, and have no span of another table between them.
    pub spans: Vec<Span>,
}

/// What an edge node tells its gateway about once a second.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct EdgeReport {
    pub node: NodeId,
    /// Rises at every start.
    pub incarnation: u64,
    pub locality: Locality,
    pub sql_address: String,
    pub release: String,
    /// The newest cluster version that its binary accepts.
    pub binary_version: u32,
    pub position: Timestamp,
    pub tables_missing: u64,
    /// Its provisional transactions that are not merged yet.
    pub backlog: u64,
    /// It takes no more provisional writes.
    pub is_disk_full: bool,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cut_knows_its_spans_and_the_gaps_between_them() {
        let key = |byte: u8| Key::from(vec![byte]);
        let span = |start, end| Span::new(key(start), key(end));
        let cut = Cut { at: Timestamp(1), spans: [span(2, 4), span(6, 8)].into() };
        let keys: Vec<u8> = (0..10).filter(|byte| cut.has_key(&key(*byte))).collect();
        assert_eq!(keys, [2, 3, 6, 7]);
        assert!(cut.has_all_of(&span(6, 8)) && !cut.has_all_of(&span(3, 7)));
        assert!(cut.has_some_of(&span(4, 7)) && !cut.has_some_of(&span(4, 6)));
        assert!(cut.has_some_of(&Span::all()) && !cut.has_all_of(&Span::new(key(6), Key::MIN)));
    }
}
