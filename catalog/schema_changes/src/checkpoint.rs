//! What a job stores so that another node can continue its schema change.
//!
//! The job commits rows and index entries before the catalog names their storage. So that storage must have numbers that no other
//! change gets, and the statement must get the same numbers when it runs again.

use crate::change::CatalogChange;
use crate::private::{SchemaLocks, has_switched_results};
use catalog::{Catalog, IndexId, ObjectKey, Oid, TableDescriptor, persistence};
use core_domain::{Span, TableId, Timestamp};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::ops::Range;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ChangeCheckpoint {
    pub numbers: Numbers,
    /// The timestamp at which the rows are read.
    pub at: Timestamp,
    /// What `now()` and `statement_timestamp()` have returned.
    pub clock: (i64, i64),
    /// For each step: the storage that it reads, and the span that it fills.
    pub steps: Vec<(TableId, Span)>,
    /// So many steps are complete.
    pub finished: usize,
    /// What the next step has yet to read. Empty if it has not begun.
    pub unread: Vec<Span>,
    /// How many rows that step has read.
    pub rows: u64,
}

/// The numbers of a change's new objects.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Numbers {
    pub oids: Range<Oid>,
    pub index_ids: IndexIds,
}

/// Index ids that the committed descriptors of their tables have skipped.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct IndexIds(BTreeMap<Oid, Range<IndexId>>);

impl IndexIds {
    /// Skips so many ids in each of these tables. The tables keep their versions, because their definitions stay the same.
    pub fn reserve(change: &mut CatalogChange, counts: &BTreeMap<Oid, u32>) -> Self {
        let mut reserved = BTreeMap::new();
        for (oid, count) in counts {
            let Some(table) = change.catalog.table(*oid) else { continue };
            let ids = table.next_index..table.next_index + count;
            change.put_table(TableDescriptor { next_index: ids.end, ..(**table).clone() });
            reserved.insert(*oid, ids);
        }
        Self(reserved)
    }

    pub fn contains(&self, table: Oid, id: IndexId) -> bool {
        self.0.get(&table).is_some_and(|ids| ids.contains(&id))
    }

    /// New indexes of `change` get these ids first.
    pub fn lend_to(&self, change: &mut CatalogChange) {
        change.reserved_index_ids.clone_from(&self.0);
    }
}

/// Whether rows that were converted under the catalog `then` are right under `now`, for a change that has these `locks`. A
/// conversion can use types, routines and the like without locking them, so none of those may have changed.
pub fn is_undisturbed(then: &Catalog, now: &Catalog, locks: &SchemaLocks) -> bool {
    let is_harmless = |object: &ObjectKey| match object {
        ObjectKey::Table(_)
        | ObjectKey::View(_)
        | ObjectKey::Sequence(_)
        | ObjectKey::Database(_)
        | ObjectKey::Role(_)
        | ObjectKey::Comment(_)
        | ObjectKey::Acl(_)
        | ObjectKey::DefaultAcl(_) => true,
        ObjectKey::Schema(_)
        | ObjectKey::Type(_)
        | ObjectKey::Extension(_)
        | ObjectKey::Collation(_)
        | ObjectKey::TextSearch(_)
        | ObjectKey::Routine(_)
        | ObjectKey::Setting(_) => false,
    };
    !has_switched_results(then, now)
        && persistence::changed_records(then, now).iter().all(|(object, _)| is_harmless(object))
        && !SchemaLocks::of_change(then, now, then.next_oid()).conflicts_with(locks)
}
