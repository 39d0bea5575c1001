//! Provisional writes: kept by nodes until the tables they are meant for take them (protocol.md,
//! rule 19).
//!
//! ```text
//! an eventual session writes ─▶ hint: dot, changes ─▶ this node's disk, and others' ─▶ acknowledged
//! later, by a transaction    ─▶ compared with what the table holds now ─▶ written, merged, or lost on record
//! ```

use crate::dot_set::DotSet;
use crate::error::KvResult;
use crate::id::TableId;
use crate::key::{Key, Span, Value};
use crate::kv::ScanOptions;
use crate::scan::SpansPage;
use crate::time::Timestamp;
use crate::token::Dot;
use crate::write_buffer::BufferedWrite;
use async_trait::async_trait;
use serde::{Deserialize, Serialize};
use std::fmt::Debug;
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

/// A bounded number of hints, in the order of their writing.
#[derive(Debug, Default)]
pub struct HintPage {
    pub hints: Vec<Arc<Hint>>,
    /// If this is set, `hints` is not empty, and a next page may have more.
    pub has_more: bool,
}

/// The provisional writes that a snapshot lacks. They stay the same for as long as this is held. Its reads may block on the disk, briefly.
pub trait Overlay: Debug + Send + Sync {
    /// `None` if no hint changes `key`.
    ///
    /// # Errors
    /// Of the disk.
    fn get(&self, key: &Key) -> KvResult<Option<BufferedWrite>>;

    /// Applies the writes to `page`, which answered a scan of `spans`. The result may end earlier, and may be empty.
    ///
    /// # Errors
    /// Of the disk.
    fn lay_over(
        &self,
        spans: &[Span],
        options: &ScanOptions,
        page: SpansPage,
    ) -> KvResult<SpansPage>;
}

/// A node's hand-off log, as whoever drains it sees it.
#[async_trait]
pub trait HandOff: Send + Sync {
    /// The first page of the hints that this node should bring into their tables now, apart from `skipped`.
    ///
    /// # Errors
    /// Of the disk.
    async fn due(&self, skipped: &DotSet) -> KvResult<HintPage>;

    /// The hints that are known here and not in their tables yet. It reads no disk.
    fn waiting(&self) -> DotSet;

    /// Whether a snapshot at `at` has the writes of `dot`, a hint that this node has appended.
    fn is_merged_at(&self, dot: Dot, at: Timestamp) -> bool;

    /// The first page of those, apart from `skipped`. It may block on the disk, briefly.
    ///
    /// # Errors
    /// Of the disk.
    fn pending(&self, skipped: &DotSet) -> KvResult<HintPage>;

    /// The latest hint of each life of a node, those included that some snapshots here lack though their tables have
    /// them: whoever sees these has seen all.
    fn latest(&self) -> Vec<Dot>;

    /// A timestamp from which the tables have `dot` and the earlier hints of its origin, if this node has learned of one.
    fn drained_since(&self, dot: Dot) -> Option<Timestamp>;

    /// Copies that other nodes turned out to lack, and were given, since the start of this node.
    fn repaired(&self) -> u64;

    /// The tables have these since then.
    async fn drained(&self, drained: &[(Dot, Timestamp)]);
}
