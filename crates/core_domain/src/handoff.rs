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

/// A set of counters, as the first and last of each run. The runs ascend, and do not touch.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Counters(Vec<(u64, u64)>);

impl Counters {
    pub fn runs(&self) -> &[(u64, u64)] {
        &self.0
    }

    pub fn contains(&self, counter: u64) -> bool {
        let at = self.0.partition_point(|(_, last)| *last < counter);
        self.0.get(at).is_some_and(|(first, _)| *first <= counter)
    }

    pub fn insert(&mut self, counter: u64) {
        let start = self.0.partition_point(|(_, last)| last + 1 < counter);
        let end = self.0.partition_point(|(first, _)| *first <= counter + 1);
        let join = |all: (u64, u64), run: (u64, u64)| (all.0.min(run.0), all.1.max(run.1));
        let joined = self.0.drain(start..end).fold((counter, counter), join);
        self.0.insert(start, joined);
    }

    /// Removes the run that directly follows `counter`, and returns its last.
    pub fn take_after(&mut self, counter: u64) -> Option<u64> {
        self.0.first().is_some_and(|(first, _)| *first == counter + 1).then(|| self.0.remove(0).1)
    }
}

/// All merged hints of one incarnation of a node, while some of them are ahead of a blocked one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MergedAhead {
    /// This hint and all before it are merged.
    pub upto: Dot,
    pub ahead: Counters,
    /// Snapshots from here on have them.
    pub at: Timestamp,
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

    /// Needs [`Feature::MergesAhead`](crate::Feature::MergesAhead).
    async fn merged_ahead(&self, merged: Vec<MergedAhead>);

    /// The tables have these since then, and all earlier hints of their incarnations.
    async fn drained(&self, drained: &[(Dot, Timestamp)]);
}
