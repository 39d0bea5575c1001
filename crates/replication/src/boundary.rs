//! The boundary at the start of a range: what keeps it in place, and whether a merge is removing it.
//!
//! An *owner* is the key of something that needs the boundary: the boundary's own key after `SPLIT AT`, a table's first
//! key at both ends of `SPLIT APART`. Dropping a span removes the owners within it. A boundary with an owner is *sticky*,
//! and is never merged away. One without a record is owned by its own key, like all those made before format 6.
//!
//! Both records lie in the family `txn`, so snapshots carry them:
//!
//! ```text
//! key txn_key(start of the range, 0)                 bytes 1, 8, then a CBOR record of `Boundary`
//! key txn_key(start of the range, id of a range)     bytes 1, 8: this range has absorbed that one
//! ```
//!
//! The second is kept for good. It tells a frozen replica what became of its merge, however late it asks.

use crate::descriptor::RangeDescriptor;
use crate::error::{ReplicationError, Result, storage_error};
use core_domain::{Generation, Key, RangeId, Span, TxnId, record};
use serde::{Deserialize, Serialize};
use storage::{Cf, EngineReader, WriteBatch, keyspace};

/// `storage::hidden::is_record` keeps garbage collection away from values that begin so.
const HEADER: [u8; 2] = [1, 8];

/// What a range records about its start.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Boundary {
    pub owners: Vec<Key>,
    pub freeze: Option<Freeze>,
}

/// A range has stopped serving, so that its left neighbor can absorb it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Freeze {
    pub left: RangeId,
    pub left_start: Key,
    /// The merge is applied under this generation of the left range, or never.
    pub left_generation: Generation,
    /// The generation that the freeze gave to the frozen range.
    pub generation: Generation,
}

/// A change of a boundary's owners.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum OwnerChange {
    Add(Key),
    RemoveWithin(Span),
}

/// A command that makes, keeps or removes a boundary.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum BoundaryCommand {
    /// As [`Body::Split`](crate::Body::Split), and the new boundary has these owners.
    Split {
        at: Key,
        right: RangeId,
        owners: Vec<Key>,
    },
    ChangeOwners(OwnerChange),
    /// In the right range's log. Refused if the boundary is sticky.
    Freeze(Freeze),
    /// In the right range's log, once the merge can no longer be applied.
    Thaw,
    /// In the left range's log: it takes over the span of `right`, which is frozen on every node.
    Merge {
        right: RangeDescriptor,
        freeze: Freeze,
    },
    /// In the left range's log: raises the generation, so that a merge still on its way is refused.
    AbandonMerge,
}

impl Boundary {
    /// The boundary at `start`, which must be the start of a replica on this node.
    ///
    /// # Errors
    /// Of the disk, or `Damaged`.
    pub fn read(reader: &dyn EngineReader, start: &Key) -> Result<Self> {
        let stored = reader.get(Cf::Txn, &boundary_key(start)).map_err(storage_error)?;
        match stored.as_deref().and_then(|stored| stored.strip_prefix(&HEADER[..])) {
            Some(body) => record::decode("a range boundary", body)
                .map_err(|error| ReplicationError::Damaged(error.to_string())),
            None => Ok(Self { owners: vec![start.clone()], freeze: None }),
        }
    }

    /// Returns whether the owners are different afterwards.
    pub fn change_owners(&mut self, change: &OwnerChange) -> bool {
        let before = self.owners.len();
        match change {
            OwnerChange::Add(owner) if self.owners.contains(owner) => {}
            OwnerChange::Add(owner) => self.owners.push(owner.clone()),
            OwnerChange::RemoveWithin(span) => self.owners.retain(|owner| !span.contains(owner)),
        }
        self.owners.len() != before
    }

    pub(crate) fn write(&self, batch: &mut WriteBatch, start: &Key) {
        batch.put(Cf::Txn, boundary_key(start), [&HEADER[..], &record::encode(self)[..]].concat());
    }
}

/// Replaces the boundary at the start of `right` by the record that the range at `left_start` has absorbed it.
pub(crate) fn record_merge(batch: &mut WriteBatch, left_start: &Key, right: &RangeDescriptor) {
    batch.delete(Cf::Txn, boundary_key(&right.span.start));
    batch.put(Cf::Txn, merge_key(left_start, right.range), HEADER.to_vec());
}

/// Whether the range that began at `left_start` has absorbed `right`.
pub(crate) fn has_merged(
    reader: &dyn EngineReader,
    left_start: &Key,
    right: RangeId,
) -> Result<bool> {
    Ok(reader.get(Cf::Txn, &merge_key(left_start, right)).map_err(storage_error)?.is_some())
}

fn boundary_key(start: &Key) -> Vec<u8> {
    keyspace::txn_key(start.as_ref(), TxnId(0))
}

fn merge_key(left_start: &Key, right: RangeId) -> Vec<u8> {
    keyspace::txn_key(left_start.as_ref(), TxnId(right.0))
}
