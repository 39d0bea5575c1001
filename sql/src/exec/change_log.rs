//! What a transaction writes into its database's change log (`core_domain::change_log`), for `feeds` to read.
//!
//! An entry is a sequence of records, in the order of the statements. Each is its length as a little-endian `u32`, and then a
//! [`Record`] in postcard. New kinds of records go at the end of the enum.

use super::context::ExecContext;
use crate::error::{SqlError, SqlResult};
use bytes::{Buf, Bytes, BytesMut};
use catalog::persistence::ObjectKey;
use catalog::publication::Action;
use catalog::{Catalog, Oid, TableDescriptor};
use core_domain::{Key, KvWrites, TableId, Value};
use planner::DdlPlan;
use serde::{Deserialize, Serialize};
use std::collections::HashSet;
use std::sync::Arc;

const LENGTH_BYTES: usize = size_of::<u32>();

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Record {
    /// Rows as they are stored. An update has no `old` if its replica identity is the same in `new`.
    Row {
        table: Oid,
        action: Action,
        old: Option<Value>,
        new: Option<Value>,
    },
    Truncate {
        tables: Vec<Oid>,
        cascade: bool,
        restart_identity: bool,
    },
    Message {
        is_transactional: bool,
        prefix: String,
        content: Bytes,
    },
    /// The transaction has changed these records of the catalog. Its later rows follow them.
    Schema(Vec<(Key, Option<Value>)>),
    /// A subscription writes what follows.
    Replicated,
}

impl Record {
    pub fn append_to(&self, log: TableId, txn: &dyn KvWrites) -> SqlResult<()> {
        let mut bytes = Vec::with_capacity(256);
        bytes.resize(LENGTH_BYTES, 0);
        let mut bytes = postcard::to_extend(self, bytes)
            .map_err(|error| SqlError::internal(error.to_string()))?;
        let length = (bytes.len() - LENGTH_BYTES) as u32;
        bytes[..LENGTH_BYTES].copy_from_slice(&length.to_le_bytes());
        Ok(txn.append(log, &bytes)?)
    }

    /// Removes the first record from `entry`, if all of it is there.
    pub fn split_first(entry: &mut BytesMut) -> Option<BytesMut> {
        let length = u32::from_le_bytes(*entry.first_chunk()?) as usize;
        (entry.len() >= LENGTH_BYTES + length).then(|| {
            entry.advance(LENGTH_BYTES);
            entry.split_to(length)
        })
    }

    /// # Errors
    /// XX001.
    pub fn decode(record: &[u8]) -> SqlResult<Self> {
        postcard::from_bytes(record)
            .map_err(|error| SqlError::new("XX001", format!("a change log is damaged: {error}")))
    }
}

/// The log that takes this action on a row of `table`, if there is one.
///
/// # Errors
/// Those of [`Catalog::publishes`], whether or not there is a log.
pub(crate) fn log_for(
    table: &TableDescriptor,
    action: Action,
    catalog: &Catalog,
) -> SqlResult<Option<TableId>> {
    Ok(catalog.publishes(table, action)?.then(|| log_of(table.database, catalog)).flatten())
}

pub(crate) fn log_of(database: Oid, catalog: &Catalog) -> Option<TableId> {
    catalog.database(database)?.change_log
}

/// For a statement that has turned the catalog of `ctx` into `after`.
pub(crate) fn log_schema_change(
    plan: &DdlPlan,
    after: &Arc<Catalog>,
    ctx: &ExecContext,
) -> SqlResult<()> {
    let is_elsewhere = plan.is_local()
        || matches!(plan, DdlPlan::CreateDatabase { .. } | DdlPlan::DropDatabase { .. });
    let Some(log) = log_of(ctx.database, &ctx.catalog).filter(|_| !is_elsewhere) else {
        return Ok(());
    };
    let (before, after) = (ctx.catalog.without_temporary(), after.without_temporary());
    if let DdlPlan::Truncate { tables, cascade, restart_identity, .. } = plan {
        let changed = before.changed_tables(&after).filter_map(|(old, new)| old.zip(new));
        let emptied = changed.filter(|(old, new)| old.id != new.id).map(|(old, _)| old);
        let (named, mut seen) =
            (tables.iter().flat_map(|oid| before.partition_tree(*oid)), HashSet::new());
        let tables =
            named.chain(emptied).map(|table| table.oid).filter(|oid| seen.insert(*oid)).collect();
        // New storage changes nothing in how rows are decoded.
        return Record::Truncate { tables, cascade: *cascade, restart_identity: *restart_identity }
            .append_to(log, &*ctx.txn);
    }
    let mut records = before.changed_records(&after);
    records.retain(|(object, _)| {
        !matches!(
            object,
            ObjectKey::Role(_)
                | ObjectKey::Comment(_)
                | ObjectKey::Setting(_)
                | ObjectKey::Acl(_)
                | ObjectKey::DefaultAcl(_)
        )
    });
    if records.is_empty() {
        return Ok(());
    }
    Record::Schema(records.into_iter().map(|(object, value)| (object.key(), value)).collect())
        .append_to(log, &*ctx.txn)
}
