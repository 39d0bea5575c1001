//! Tells which keys of a large transaction's part the leader must read, by one search of the change index.
//!
//! The write filter cannot tell: it lacks the versions of large transactions, and a part must notice those of its own copies.

use crate::state::hidden::View;
use core_domain::planted::{PlantedBug, is_planted};
use core_domain::{Key, Span, Timestamp, TxnId};
use storage::{ChangeIndex, StorageResult};

/// The keys beyond so many listed spans are read.
const SPANS_MAX: usize = 4096;

/// The keys that may have an undecided version, or one that is newer than a transaction's start.
pub(super) struct ChangedKeys {
    /// Descending, without the spans that the caller has passed.
    listed: Vec<Span>,
    /// Where `listed` is complete.
    known: Span,
}

impl ChangedKeys {
    /// `None` if the index cannot tell. The caller must have latched the keys that it asks about before it took `view`.
    pub fn find(
        index: &ChangeIndex,
        view: &View,
        txn: TxnId,
        span: &Span,
    ) -> StorageResult<Option<Self>> {
        let after = view.conflicts_stored_above(Timestamp(txn.0));
        let Some(changed) = index.changed(after, Timestamp::MAX) else { return Ok(None) };
        let (mut listed, known) = changed.within(span, SPANS_MAX)?;
        listed.reverse();
        Ok(Some(Self { listed, known }))
    }

    /// Whether `key` is certainly not one of them. The keys must ascend from one call to the next.
    pub fn excludes(&mut self, key: &Key) -> bool {
        while self.listed.pop_if(|span| span.end <= *key).is_some() {}
        let is_listed = self.listed.last().is_some_and(|span| span.contains(key));
        (self.known.contains(key) && !is_listed) || is_planted(PlantedBug::PartsReadNoKeys)
    }
}
