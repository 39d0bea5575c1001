//! Provisional writes: kept by nodes until the tables they are meant for take them (protocol.md,
//! rule 19).
//!
//! ```text
//! an eventual session writes ─▶ hint: dot, changes ─▶ this node's disk, and others' ─▶ acknowledged
//! later, by a transaction    ─▶ compared with what the table holds now ─▶ written, merged, or lost on record
//! ```

use crate::id::TableId;
use crate::key::{Key, Value};
use crate::time::Timestamp;
use crate::token::Dot;
use async_trait::async_trait;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// One transaction's provisional writes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hint {
    pub dot: Dot,
    /// Milliseconds since 1970 by its node's clock, but later than every hint that the node knew.
    pub written_ms: u64,
    /// The latest hint of each life of a node that its writer may have seen beside its snapshot: these come first.
    pub after: Vec<Dot>,
    pub changes: Vec<HintChange>,
}

impl Hint {
    /// As a message has it, nearly.
    pub fn bytes(&self) -> u64 {
        HintChange::bytes(&self.changes)
    }

    /// Of each change.
    pub fn tables(&self) -> impl Iterator<Item = TableId> {
        self.changes.iter().filter_map(|change| change.key.table())
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HintChange {
    pub key: Key,
    /// `None` deletes.
    pub value: Option<Value>,
    /// What its writer found there; `None`: it did not look.
    pub seen: Option<Seen>,
}

/// A row as a provisional writer found it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Seen {
    /// `None`: there was none.
    pub value: Option<Value>,
    /// The snapshot. Provisional writes that were known then lay over it.
    pub at: Timestamp,
}

impl HintChange {
    /// Of all `changes`.
    pub fn bytes(changes: &[HintChange]) -> u64 {
        let size = |change: &HintChange| {
            let seen = change.seen.as_ref().and_then(|seen| seen.value.as_ref());
            let values = change.value.iter().chain(seen).map(|value| value.len()).sum::<usize>();
            change.key.len() + values
        };
        changes.iter().map(size).sum::<usize>() as u64
    }
}

/// What the commit of provisional writes left.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LeftHint {
    pub dot: Dot,
    /// Nodes that have it on disk, this one included.
    pub nodes: usize,
}

/// A node's hand-off log, as whoever drains it sees it.
#[async_trait]
pub trait HandOff: Send + Sync {
    /// Hints that this node should bring into their tables now, what comes first before what comes after it.
    fn due(&self) -> Vec<Arc<Hint>>;

    /// All that are known here and not in their tables yet.
    fn pending(&self) -> Vec<Arc<Hint>>;

    /// The latest hint of each life of a node, those included that some snapshots here lack though their tables have
    /// them: whoever sees these has seen all.
    fn latest(&self) -> Vec<Dot>;

    /// Copies that other nodes turned out to lack, and were given, since the start of this node.
    fn repaired(&self) -> u64;

    /// The tables have these since then.
    async fn drained(&self, drained: &[(Dot, Timestamp)]);
}
