//! One row of a provisional transaction that met another change, or was refused: a line of
//! `shanghai.conflicts`.
//!
//! Where nobody has decided yet, the rows of both sides are kept beside the record, each under a key of
//! its own: together they may be larger than one value.

use super::{decode, encode};
use catalog::conflict::former::FormerStorage;
use core_domain::token::Dot;
use core_domain::{Hint, Key, KvReads, KvWrites, ReadAt, ScanOptions, Span, Value};
use datum::{Datum, TypeContext};
use executor::table_code::TableCode;
use serde::{Deserialize, Serialize};
use sql_base::Row;
use sql_error::{SqlError, SqlResult};
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use system_tables::ConflictInfo;

const TEXT_CHARS_MAX: usize = 10_000;
/// Of a written row that no table can take, so that its text may be the only way to read it. It leaves room for the rest
/// of the record.
const STRANDED_TEXT_BYTES_MAX: usize = 2 << 20;
/// Of a side, which the store takes as one value.
pub(super) const RECORDED_BYTES_MAX: usize = 5 << 19;
pub(super) const CONFLICTS: &str = "handoff/conflict/";
const SIDE_ROWS: &str = "handoff/side/";
/// Added to the node of a restored conflict, whose id a node of the new cluster could otherwise give out again.
const RESTORED_NODES: u64 = 1_000_000;
const SIDES: [&str; 3] = ["before", "ours", "theirs"];

/// Where a record is: `3/1/2/0` is row 0 of node 3's hint 2 of its life 1.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ConflictId {
    pub dot: Dot,
    pub number: u32,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ConflictRecord {
    table: String,
    /// The row's.
    pub key: Key,
    strategy: String,
    pub outcome: String,
    /// Somebody has to decide, and the sides are kept for that.
    pub is_open: bool,
    reason: Option<String>,
    before: Option<String>,
    ours: Option<String>,
    theirs: Option<String>,
    pub written_ms: u64,
}

/// Rows as the table stores them. `None`: there was none.
#[derive(Clone, Debug, Default)]
pub(crate) struct Sides {
    pub before: Option<Value>,
    pub ours: Option<Value>,
    pub theirs: Option<Value>,
}

impl ConflictId {
    /// # Errors
    /// 22P02 for what is none.
    pub fn parse(text: &str) -> SqlResult<Self> {
        let parts: Option<Vec<u64>> = text.split('/').map(|part| part.parse().ok()).collect();
        let parsed = match parts.as_deref() {
            Some([node, incarnation, counter, number]) => u32::try_from(*number).ok().map(|n| {
                let dot = Dot {
                    node: core_domain::NodeId(*node),
                    incarnation: *incarnation,
                    counter: *counter,
                };
                Self { dot, number: n }
            }),
            _ => None,
        };
        parsed.ok_or_else(|| {
            SqlError::new("22P02", format!("invalid id of a conflict: \"{text}\""))
                .with_hint("shanghai.conflicts has the ids.")
        })
    }

    fn path(self) -> String {
        let Dot { node, incarnation, counter } = self.dot;
        format!("{:020}/{incarnation:020}/{counter:020}/{:020}", node.0, self.number)
    }

    pub fn key(self) -> Key {
        Key::system(&format!("{CONFLICTS}{}", self.path()))
    }

    fn side_keys(self) -> [Key; 3] {
        SIDES.map(|side| Key::system(&format!("{SIDE_ROWS}{}/{side}", self.path())))
    }
}

impl std::fmt::Display for ConflictId {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}/{}", self.dot, self.number)
    }
}

impl ConflictRecord {
    /// `rows`: before, ours, theirs.
    pub fn new(
        code: &TableCode,
        hint: &Hint,
        key: &Key,
        rows: [Option<&Row>; 3],
        (strategy, outcome): (&str, &str),
        reason: Option<String>,
    ) -> Self {
        let [before, ours, theirs] = rows.map(|row| row.map(|row| row_text(code, row)));
        Self {
            table: code.quoted_name(),
            key: key.clone(),
            strategy: strategy.to_owned(),
            outcome: outcome.to_owned(),
            is_open: false,
            reason,
            before,
            ours,
            theirs,
            written_ms: hint.written_ms,
        }
    }

    /// Nothing of its hint was written.
    pub fn refused(self, reason: &str) -> Self {
        let outcome = "refused".to_owned();
        Self { outcome, is_open: true, reason: Some(reason.to_owned()), ..self }
    }

    /// Of a row that has no place in a table.
    pub fn stranded(
        hint: &Hint,
        key: &Key,
        table: String,
        [before, mut ours]: [Option<String>; 2],
        reason: &str,
    ) -> Self {
        if let Some(text) = ours.as_mut().filter(|text| text.len() > STRANDED_TEXT_BYTES_MAX) {
            text.truncate(text.floor_char_boundary(STRANDED_TEXT_BYTES_MAX));
            text.push('…');
        }
        Self {
            table,
            key: key.clone(),
            strategy: "none".to_owned(),
            outcome: "refused".to_owned(),
            is_open: true,
            reason: Some(reason.to_owned()),
            before: before.map(cut),
            ours,
            theirs: None,
            written_ms: hint.written_ms,
        }
    }

    pub fn table(&self) -> &str {
        &self.table
    }

    pub fn strategy(&self) -> &str {
        &self.strategy
    }

    pub fn decode(stored: &[u8]) -> SqlResult<Self> {
        decode(stored)
    }

    /// With its sides, if somebody has to decide.
    ///
    /// # Errors
    /// Of the transaction.
    pub fn save(&self, kv: &dyn KvWrites, id: ConflictId, sides: Sides) -> SqlResult<()> {
        kv.put(id.key(), encode(self))?;
        if self.is_open {
            for (key, side) in id.side_keys().into_iter().zip(sides.into_array()) {
                side.map_or(Ok(()), |row| kv.put(key, row))?;
            }
        }
        Ok(())
    }

    /// Somebody has decided.
    ///
    /// # Errors
    /// Of the transaction.
    pub fn close(self, kv: &dyn KvWrites, id: ConflictId, outcome: &str) -> SqlResult<()> {
        let outcome = outcome.to_owned();
        kv.put(id.key(), encode(&Self { outcome, is_open: false, ..self }))?;
        id.side_keys().into_iter().try_for_each(|key| kv.delete(key))?;
        Ok(())
    }
}

impl Sides {
    fn into_array(self) -> [Option<Value>; 3] {
        [self.before, self.ours, self.theirs]
    }

    /// # Errors
    /// Of the store.
    pub async fn load(kv: &dyn KvReads, id: ConflictId, at: ReadAt) -> SqlResult<Self> {
        let mut sides = kv.multi_get(&id.side_keys(), at).await?.into_iter();
        let mut next = || sides.next().flatten();
        Ok(Self { before: next(), ours: next(), theirs: next() })
    }
}

pub(super) fn read_former(stored: Option<&[u8]>) -> SqlResult<Option<FormerStorage>> {
    let former = stored.map(|stored| core_domain::record::decode("a former storage", stored));
    former.transpose().map_err(|error| SqlError::new("XX001", error.to_string()))
}

/// `id=7 name=carp`
pub(super) fn row_text(code: &TableCode, row: &Row) -> String {
    let types = TypeContext::default();
    let columns = code.table.columns.iter().zip(row).map(|(column, value)| match value {
        Datum::Null => format!("{}=null", column.name),
        value => {
            format!("{}={}", column.name, datum::text::to_string(value, &column.ty.ty, &types))
        }
    });
    cut(columns.collect::<Vec<_>>().join(" "))
}

/// A record has three rows, and must fit where one does.
fn cut(mut text: String) -> String {
    if let Some((at, _)) = text.char_indices().nth(TEXT_CHARS_MAX) {
        text.truncate(at);
        text.push('…');
    }
    text
}

/// Where the records are.
pub(crate) fn span() -> Span {
    Span::prefix(Key::system(CONFLICTS))
}

pub(crate) fn sides_span() -> Span {
    Span::prefix(Key::system(SIDE_ROWS))
}

/// Writes a record or a side from another cluster's backup, and ignores other keys. `moved` gives a row's key in this cluster.
///
/// # Errors
/// Of the transaction, or a record of an unknown format.
pub(crate) fn restore(
    txn: &dyn KvWrites,
    key: &Key,
    value: &Value,
    moved: impl Fn(Key) -> Option<Key>,
) -> SqlResult<()> {
    for prefix in [CONFLICTS, SIDE_ROWS] {
        let path = key
            .as_slice()
            .strip_prefix(Key::system(prefix).as_slice())
            .map(String::from_utf8_lossy);
        let Some((node, rest)) = path.as_ref().and_then(|path| path.split_once('/')) else {
            continue;
        };
        let node: u64 =
            node.parse().map_err(|_| SqlError::new("XX001", format!("{key} names no conflict")))?;
        let mut value = value.clone();
        if prefix == CONFLICTS {
            let record = ConflictRecord::decode(&value)?;
            value = encode(&ConflictRecord {
                key: moved(record.key.clone()).unwrap_or_else(|| record.key.clone()),
                ..record
            });
        }
        txn.put(Key::system(&format!("{prefix}{:020}/{rest}", node + RESTORED_NODES)), value)?;
    }
    Ok(())
}

/// All records, oldest first by node.
///
/// # Errors
/// Of the store, or a record of an unknown format.
pub(crate) async fn conflicts(txn: &dyn KvReads) -> SqlResult<Vec<ConflictInfo>> {
    let prefix = Key::system(CONFLICTS);
    let mut found = Vec::new();
    let mut former_tables = BTreeMap::new();
    let mut rest = Some(span());
    while let Some(span) = rest {
        let page = txn.scan(&span, ScanOptions::default()).await?;
        for (key, value) in page.rows {
            let record = ConflictRecord::decode(&value)?;
            let path = String::from_utf8_lossy(&key.as_slice()[prefix.len()..]).into_owned();
            let storage = record.key.table().unwrap_or_default();
            let former_table = match former_tables.entry(storage) {
                Entry::Occupied(known) => *known.get(),
                Entry::Vacant(unknown) => {
                    let stored = txn.get(&FormerStorage::key(storage), ReadAt::Snapshot).await?;
                    *unknown.insert(read_former(stored.as_deref())?.map(|former| former.table))
                }
            };
            found.push(ConflictInfo {
                id: ConflictId::parse(&path)?.to_string(),
                key: record.key,
                former_table,
                table: record.table,
                strategy: record.strategy,
                outcome: record.outcome,
                is_open: record.is_open,
                reason: record.reason,
                before: record.before,
                ours: record.ours,
                theirs: record.theirs,
                written: record.written_ms as i64 * 1000,
            });
        }
        rest = page.rest;
    }
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_is_read_as_it_is_shown() {
        let id = ConflictId::parse("3/1/20/4").unwrap();
        assert_eq!(id.to_string(), "3/1/20/4");
        assert_eq!(ConflictId::parse(&id.path()).unwrap(), id);
        for none in ["", "3/1/20", "3/1/20/4/5", "3/1/x/4", "-3/1/20/4"] {
            assert_eq!(ConflictId::parse(none).unwrap_err().sqlstate, "22P02", "{none}");
        }
    }
}
