//! The marks of a table that edge nodes may copy: when a row was deleted, and which provisional write changed it last.
//!
//! The merge of a provisional write needs them after garbage collection has removed a deleted row's versions.
//!
//! ```text
//! key     /table/<id>/<2^32 - 4>/<primary key>
//! value   <1 if the row was deleted, else 0> <when the mark was stored, in ms since 1970, 8 bytes BE> <writer>
//!
//! key     /system/handoff/switched/<storage id, 8 bytes BE>
//! value   <timestamp, 8 bytes BE>
//! ```
//!
//! The writer is empty for an ordinary deletion, and otherwise defined in `sql/src/handoff/marks.rs`.
//!
//! A *switch* is a schema change that begins or ends the keeping of marks in a storage. The system key has the last one. A mark
//! from before it may not be of its row's last deletion.

use crate::conflict::has_strategy;
use crate::placement::NONVOTER_LOCALITIES;
use crate::{Catalog, ObjectKey, Result, TableDescriptor, difference};
use core_domain::key::{MARKS_INDEX, TABLE_KEY_HEADER};
use core_domain::{Key, Span, TableId, Timestamp, Value};
use sql_error::{SqlError, sqlstate};
use std::collections::BTreeSet;

const SWITCHES: &str = "handoff/switched/";

/// The value of a mark.
#[derive(Clone, Copy, Debug)]
pub struct StoredMark<'a> {
    pub is_deletion: bool,
    /// Earlier than its commit.
    pub stored_ms: u64,
    pub writer: &'a [u8],
}

impl<'a> StoredMark<'a> {
    pub fn encode(&self) -> Value {
        let (kind, stored_ms) = ([u8::from(self.is_deletion)], self.stored_ms.to_be_bytes());
        [kind.as_slice(), stored_ms.as_slice(), self.writer].concat().into()
    }

    /// # Errors
    /// XX001.
    pub fn decode(value: &'a [u8]) -> Result<Self> {
        let (kind, rest) =
            value.split_first().filter(|(kind, _)| **kind <= 1).ok_or_else(damaged)?;
        let (stored_ms, writer) = rest.split_first_chunk::<8>().ok_or_else(damaged)?;
        Ok(Self { is_deletion: *kind == 1, stored_ms: u64::from_be_bytes(*stored_ms), writer })
    }
}

/// Whether the table keeps marks: it has a conflict strategy, and its placement rule has `nonvoter_localities`.
pub fn are_kept(table: &TableDescriptor, catalog: &Catalog) -> bool {
    has_strategy(table, catalog) && has_nonvoters(table, catalog)
}

/// The key of the mark of the row at `row` in `table`.
pub fn key(table: TableId, row: &Key) -> Key {
    let prefix = Key::index_prefix(table, MARKS_INDEX);
    Key::concat([prefix.as_slice(), &row.as_slice()[TABLE_KEY_HEADER..]])
}

/// All marks of a table.
pub fn span(table: TableId) -> Span {
    Span::prefix(Key::index_prefix(table, MARKS_INDEX))
}

/// The storages that both catalogs have, and that keep marks in only one of them.
pub fn switched(before: &Catalog, after: &Catalog) -> BTreeSet<TableId> {
    let mut storages = BTreeSet::new();
    let mut compare = |new: &TableDescriptor| {
        if let Some(old) = before.table(new.oid).filter(|old| old.id == new.id)
            && !new.is_partitioned()
            && are_kept(old, before) != are_kept(new, after)
        {
            storages.insert(new.id);
        }
    };
    for (old, new) in difference::changed_tables(before, after) {
        if let Some((old, new)) = old.zip(new)
            && (old.options.plain != new.options.plain || old.parent() != new.parent())
        {
            for leaf in after.leaf_partitions(new.oid) {
                compare(leaf);
            }
        }
    }
    for changed in difference::changed_objects(before, after) {
        if let ObjectKey::Setting((database, 0)) = changed {
            for table in after.tables_of(database) {
                compare(table);
            }
        }
    }
    storages
}

pub fn switch_key(table: TableId) -> Key {
    Key::concat([Key::system(SWITCHES).as_slice(), &table.to_u64().to_be_bytes()])
}

/// The switches of all storages.
pub fn switches() -> Span {
    Span::prefix(Key::system(SWITCHES))
}

pub fn encode_switch(table: TableId, at: Timestamp) -> (Key, Value) {
    (switch_key(table), Value::copy_from_slice(&at.0.to_be_bytes()))
}

/// # Errors
/// XX001.
pub fn decode_switch(key: &Key, value: &[u8]) -> Result<(TableId, Timestamp)> {
    let number = |bytes: &[u8]| bytes.last_chunk::<8>().map(|own| u64::from_be_bytes(*own));
    let (table, at) = number(key.as_slice()).zip(number(value)).ok_or_else(damaged)?;
    Ok((TableId::from_u64(table), Timestamp(at)))
}

/// The nearest setting counts, as in [`placement_rules`](crate::placement_rules).
fn has_nonvoters(table: &TableDescriptor, catalog: &Catalog) -> bool {
    let of_parents = catalog.ancestors(table.oid).map(|parent| &parent.options.plain);
    let of_database = catalog.settings.get(&(table.database, 0));
    let lists = std::iter::once(&table.options.plain).chain(of_parents).chain(of_database);
    let nearest = lists.flatten().find(|(name, _)| name == NONVOTER_LOCALITIES);
    nearest.is_some_and(|(_, localities)| !localities.trim().is_empty())
}

fn damaged() -> SqlError {
    SqlError::new(sqlstate::DATA_CORRUPTED, "a mark of a changed row is damaged")
}
