//! Ends the large transactions that have lost their coordinator. No request may ever meet their versions: those of a new table or
//! index have keys that no other transaction knows.
//!
//! ```text
//! open, with versions here   rolled back, and then swept. It cannot commit without this range's record.
//! open, without any          marked as swept, and stays open
//! ```
//!
//! The second kind is a copy that a split has made. Its transaction may have committed elsewhere, and a merge would spread a rollback
//! to a range that has not heard of that commit yet.

use super::Maintainer;
use crate::context::decision::Decision;
use crate::context::sweep::VersionSearch;
use crate::request::{ForeignIntent, RangeError};
use crate::state::gate::Admission;
use crate::state::hidden::{self, Hidden};
use core_domain::services::Tracker;
use core_domain::{Key, KvResult, Timestamp, TxnId};
use storage::EngineReader;

/// The large transactions that may have uncommitted versions in one range.
#[derive(Debug, Default)]
pub struct Leftovers {
    pub open: Vec<TxnId>,
    /// Only their primaries can decide these.
    pub committing: Vec<ForeignIntent>,
    pub rolled_back: Vec<TxnId>,
}

impl Leftovers {
    /// Reads the records of the range that begins at `start`, on any replica.
    ///
    /// # Errors
    /// Of the disk.
    pub fn read(reader: &dyn EngineReader, start: &Key) -> KvResult<Self> {
        let mut found = Self::default();
        for (txn, record) in hidden::unswept(reader, start)? {
            match record {
                Hidden::Open => found.open.push(txn),
                Hidden::RolledBack => found.rolled_back.push(txn),
                Hidden::Prepared { primary, min_commit } => {
                    let key = start.clone();
                    found.committing.push(ForeignIntent {
                        key,
                        txn,
                        primary,
                        min_commit,
                        is_fence: false,
                    });
                }
                Hidden::Committing(_) | Hidden::Committed(_) => {}
            }
        }
        Ok(found)
    }

    pub fn is_empty(&self) -> bool {
        self.open.is_empty() && self.committing.is_empty() && self.rolled_back.is_empty()
    }
}

impl Maintainer<'_> {
    /// Ends the open transactions `orphans`, and removes their versions and those of `rolled_back`.
    pub(crate) async fn clear_leftovers(
        &self,
        mut orphans: Vec<TxnId>,
        mut rolled_back: Vec<TxnId>,
        tracker: &Tracker,
    ) -> Result<(), RangeError> {
        let admission = self.admit_effects().await?;
        let descriptor = &admission.descriptor;
        let mut search = VersionSearch::new(&descriptor.span);
        while let Some(page) = search.next_page(self, &orphans).await? {
            let has_version = |txn: &mut TxnId| page.iter().any(|(writer, _)| writer == txn);
            let writers: Vec<TxnId> = orphans.extract_if(.., has_version).collect();
            for txn in writers {
                self.settle_orphan(&admission, txn, true).await?;
                rolled_back.push(txn);
            }
            tracker.progress();
        }
        for txn in orphans {
            self.settle_orphan(&admission, txn, false).await?;
        }
        self.sweep(rolled_back, vec![descriptor.span.clone()], descriptor.generation, tracker).await
    }

    /// Does nothing if `txn` has been heard of lately, or has begun to commit.
    async fn settle_orphan(
        &self,
        searched: &Admission,
        txn: TxnId,
        has_versions: bool,
    ) -> Result<(), RangeError> {
        self.decision(txn, Some(searched.descriptor.generation), |state, start| {
            let is_open = matches!(state.hidden_of(txn), Some(Hidden::Open));
            if !is_open || state.term != searched.term || !self.is_abandoned(state, txn) {
                return Ok(Decision::Was(Timestamp::MAX));
            }
            let (after, op) = if has_versions {
                tracing::warn!(%txn, range = %self.gate.range, "rolling back a large transaction that no node runs");
                (Hidden::RolledBack, Hidden::RolledBack.op(start, txn))
            } else {
                (Hidden::Open, Hidden::Open.swept_op(start, txn))
            };
            Ok(Decision::Propose { at: Timestamp::MAX, ops: vec![op], before: Hidden::Open, after })
        })
        .await
        .map(drop)
    }
}
