//! Temporary tables, views, sequences and routines: a layer that one session lays over the shared catalog.
//!
//! The layer is never stored. Its objects are told from shared ones by their OIDs, and their rows by their table group,
//! which belongs to one run of one node.

use crate::{Oid, Result};
use core_domain::TableId;
use datum::defined::ARRAY_OID_OFFSET;
use sql_error::{SqlError, sqlstate};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use syntax::schema::OnCommit;

/// Every session's temporary schema has this OID. Those of its objects follow.
pub const TEMPORARY_SCHEMA: Oid = 1 << 29;
/// Table groups from here on hold temporary rows.
pub const FIRST_TEMPORARY_GROUP: u32 = 1 << 31;

pub fn is_temporary(oid: Oid) -> bool {
    (TEMPORARY_SCHEMA..ARRAY_OID_OFFSET).contains(&oid)
}

pub fn is_temporary_storage(id: TableId) -> bool {
    id.group >= FIRST_TEMPORARY_GROUP
}

/// Numbers for the temporary objects of all sessions of a node.
#[derive(Debug)]
pub struct TemporaryIds {
    group: u32,
    oids: AtomicU64,
    tables: AtomicU64,
    versions: AtomicU64,
}

impl TemporaryIds {
    /// No other node, and no other run of this one, may have `group`.
    pub fn new(group: u32) -> Self {
        Self { group, oids: 0.into(), tables: 1.into(), versions: 1.into() }
    }

    /// OIDs wrap around, so the caller skips those that it still uses.
    pub fn oid(&self) -> Oid {
        let count = u64::from(ARRAY_OID_OFFSET - TEMPORARY_SCHEMA - 1);
        TEMPORARY_SCHEMA + 1 + (self.oids.fetch_add(1, Ordering::Relaxed) % count) as Oid
    }

    pub fn storage(&self) -> Result<TableId> {
        let number = self.tables.fetch_add(1, Ordering::Relaxed).try_into().map_err(|_| {
            SqlError::new(
                sqlstate::PROGRAM_LIMIT_EXCEEDED,
                "this node has used up its numbers for temporary tables",
            )
            .with_hint("Restart the node.")
        })?;
        Ok(TableId::new(self.group, number))
    }

    pub fn version(&self) -> u64 {
        self.versions.fetch_add(1, Ordering::Relaxed)
    }
}

/// What a catalog knows of its temporary objects besides their descriptors.
#[derive(Clone, Debug)]
pub struct Layer {
    pub ids: Arc<TemporaryIds>,
    /// No other state of any session's layer on this node has it.
    pub version: u64,
    /// Of the tables that do not preserve their rows.
    pub on_commit: BTreeMap<Oid, OnCommit>,
}

impl PartialEq for Layer {
    fn eq(&self, other: &Self) -> bool {
        self.version == other.version
    }
}
