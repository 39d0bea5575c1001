//! How rows and index entries become keys.
//!
//! ```text
//! row             /table/<id>/1/<primary key columns>          value: rows.rs
//!   without key   /table/<id>/1/<hidden int8>
//! unique index    /table/<id>/<index>/<columns>                value: the row key's columns
//! other index     /table/<id>/<index>/<columns><row key>       value: empty
//! inverted index  /table/<id>/<index>/<term><row key>          see `plan::access::inverted`
//! vector index    /table/<id>/<index>/<record>                 see `sql::exec::nearest`
//! large value     /table/<id>/<2^32 - 2>/<value id><chunk>     see chunks.rs
//! moved row       /table/<id>/<2^32 - 1>/<row key>             only ever deleted: see `sql::exec::partitions`
//! sequence        /system/sequence/<oid, ten digits>           value: SequenceState
//! ```
//!
//! Columns are encoded by `datum::memcmp`, each in its own direction and with its own place for
//! NULL, so byte order is index order. An entry of a unique index with a NULL among its columns is
//! keyed like one of a non-unique index, since NULLs do not collide (unless NULLS NOT DISTINCT).
//!
//! In a [hash-sharded](shards) index a shard byte comes before the columns, and byte order is index order only within a shard.
//! Index entries hold a row key without that byte: [`RowKeys::suffix`] removes it, and [`RowKeys::of_suffix`] computes it again.
//!
//! If the index stores INCLUDE columns, each entry's value begins with them: the length of their part, and then for each its length
//! plus one (zero is NULL) and its [payload](datum::codec). Lengths are LEB128.
//!
//! Example: `t(a int primary key, b text unique)`, table 6.100, row (7, 'x'):
//!
//! ```text
//! 02 00000006 00000064 00000001 <7>          row
//! 02 00000006 00000064 00000002 <'x'>        -> <7>
//! ```
//!
//! What keys do not do: hold a value exactly. `1.0` and `1.00` are one key; rows hold every column.

mod shards;

pub use shards::{Interval, ordered_part, shard_of};

use crate::descriptor::table::{self, ROWS_INDEX};
use crate::{Catalog, IndexDescriptor, Oid, Result, SequenceDescriptor, TableDescriptor};
use core_domain::key::TABLE_KEY_HEADER;
use core_domain::kv::Run;
use core_domain::{Key, Span, Value};
use datum::{Collator, ColumnType, Datum, SqlType, TypeContext, codec, memcmp};
use shards::shard_byte;
use sql_error::SqlError;
use std::ops::Bound;

/// Encodes keys of one index of one table; made once per plan.
#[derive(Clone, Debug)]
pub struct IndexKeys {
    prefix: Key,
    columns: Vec<KeyColumn>,
    /// Entries without NULLs carry no row key.
    unique: bool,
    nulls_not_distinct: bool,
    /// The ordinals and types of the columns that its values have.
    included: Vec<(usize, SqlType)>,
    /// The prefix of the table's rows, to get from an entry to its row.
    rows: Key,
    shards: Option<u8>,
    /// Those of the table's rows.
    row_shards: Option<u8>,
}

#[derive(Clone, Debug)]
struct KeyColumn {
    ordinal: usize,
    ty: ColumnType,
    descending: bool,
    nulls_first: bool,
    /// Keys hold its sort keys in place of texts.
    collator: Option<Collator>,
}

/// Encodes the keys of a table's rows.
#[derive(Clone, Debug)]
pub struct RowKeys {
    /// No columns: a hidden row id.
    keys: IndexKeys,
    /// The same with that id as its column.
    row_ids: Option<IndexKeys>,
}

/// An entry of a secondary index.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IndexEntry {
    pub key: Key,
    pub value: Value,
    /// Another row with this key would be a duplicate: lock and look before writing.
    pub exclusive: bool,
}

impl RowKeys {
    pub fn new(table: &TableDescriptor) -> Self {
        let prefix = Key::index_prefix(table.id, ROWS_INDEX);
        let keys = match table.index_by_id(ROWS_INDEX) {
            Some(index) => IndexKeys::new(table, index),
            None => IndexKeys {
                rows: prefix.clone(),
                prefix,
                columns: Vec::new(),
                included: Vec::new(),
                unique: true,
                nulls_not_distinct: false,
                shards: None,
                row_shards: None,
            },
        };
        let row_id = || KeyColumn {
            ordinal: table.columns.len(),
            ty: ColumnType::plain(SqlType::Int8),
            descending: false,
            nulls_first: false,
            collator: None,
        };
        let row_ids = || IndexKeys { columns: vec![row_id()], ..keys.clone() };
        Self { row_ids: keys.columns.is_empty().then(row_ids), keys }
    }

    /// For ranges of the rows' own index, in which a hidden row id counts as a column.
    pub fn range_keys(&self) -> &IndexKeys {
        self.row_ids.as_ref().unwrap_or(&self.keys)
    }

    /// The hidden row id in a row's `key`, if the table has one.
    pub fn row_id(&self, key: &Key) -> Option<i64> {
        let ty = &self.row_ids.as_ref()?.columns[0].ty;
        memcmp::decode(ty, false, false, &mut Self::suffix(key)).ok()?.as_i64()
    }

    /// Whether rows need a fresh hidden id: `hidden` instead of `of_row`.
    pub fn is_hidden(&self) -> bool {
        self.keys.columns.is_empty()
    }

    /// Every row of the table.
    pub fn span(&self) -> Span {
        Span::prefix(self.keys.prefix.clone())
    }

    /// The key of a row given all its columns, in ordinal order.
    ///
    /// # Errors
    /// Values that a key cannot hold (too long, not indexable).
    pub fn of_row(&self, row: &[Datum]) -> Result<Key> {
        let mut buf = self.keys.buffer(usize::MAX, 0);
        self.write_of_row(row, &mut buf)?;
        Ok(buf.into())
    }

    /// The same in `key`, whose contents it replaces.
    ///
    /// # Errors
    /// As [`of_row`](Self::of_row).
    pub fn write_of_row(&self, row: &[Datum], key: &mut Vec<u8>) -> Result<()> {
        debug_assert!(!self.is_hidden(), "a hidden row id is not in the row");
        self.keys.write_columns(row, key)
    }

    /// The key of the row whose primary key columns, in key order, are `values`.
    pub fn of_values(&self, values: &[Datum]) -> Result<Key> {
        self.keys.prefix_of(values)
    }

    pub fn hidden(&self, id: i64) -> Key {
        let mut buf = self.keys.begin(0, 1 + size_of::<i64>());
        memcmp::encode(&Datum::Int8(id), &SqlType::Int8, false, false, &mut buf)
            .expect("an int8 always has a key");
        buf.into()
    }

    /// Key spans over the primary key: [`IndexKeys::interval`].
    pub fn keys(&self) -> &IndexKeys {
        &self.keys
    }

    /// The key's columns, as kept in index entries.
    pub fn suffix(key: &Key) -> &[u8] {
        ordered_part(key.as_slice())
    }

    /// The reverse of [`suffix`](Self::suffix).
    pub fn of_suffix(&self, suffix: &[u8]) -> Key {
        self.keys.row_with(suffix)
    }

    /// The same in `key`, whose contents it replaces.
    #[inline]
    pub fn write_of_suffix(&self, suffix: &[u8], key: &mut Vec<u8>) {
        key.clear();
        key.extend_from_slice(self.keys.prefix.as_slice());
        key.extend_from_slice(suffix);
        self.keys.insert_shard(key);
    }
}

impl IndexKeys {
    pub fn new(table: &TableDescriptor, index: &IndexDescriptor) -> Self {
        let first_expression = table.first_expression();
        let columns = index.columns.iter().zip(table.index_ordinals(index));
        let columns = columns.enumerate().map(|(at, (column, ordinal))| KeyColumn {
            collator: index.collator(at).cloned(),
            ordinal,
            ty: match ordinal.checked_sub(first_expression) {
                Some(at) => index.expressions[at].ty.clone(),
                None => table.columns[ordinal].ty.clone(),
            },
            descending: column.descending,
            nulls_first: column.nulls_first,
        });
        Self {
            prefix: Key::index_prefix(table.id, index.id),
            columns: columns.collect(),
            included: (table.included_ordinals(index).into_iter())
                .map(|at| (at, table.columns[at].ty.ty.clone()))
                .collect(),
            unique: index.unique,
            nulls_not_distinct: index.nulls_not_distinct,
            rows: Key::index_prefix(table.id, ROWS_INDEX),
            shards: index.shards,
            row_shards: table.shards_of(ROWS_INDEX),
        }
    }

    /// The prefix, in a [`buffer`](Self::buffer).
    fn begin(&self, columns: usize, more: usize) -> Vec<u8> {
        let mut buf = self.buffer(columns, more);
        buf.extend_from_slice(self.prefix.as_slice());
        buf
    }

    /// Room for the prefix, so many columns and `more` bytes.
    fn buffer(&self, columns: usize, more: usize) -> Vec<u8> {
        let width = |column: &KeyColumn| match column.ty.ty {
            SqlType::Int2 => 3,
            SqlType::Int4 => 5,
            SqlType::Int8 => 9,
            _ => 20,
        };
        let width: usize = self.columns.iter().take(columns).map(width).sum();
        Vec::with_capacity(self.prefix.len() + usize::from(self.is_sharded()) + width + more)
    }

    fn write_columns(&self, row: &[Datum], key: &mut Vec<u8>) -> Result<()> {
        key.clear();
        key.extend_from_slice(self.prefix.as_slice());
        self.columns.iter().try_for_each(|column| column.encode(&row[column.ordinal], key))?;
        self.insert_shard(key);
        Ok(())
    }

    /// Completes a `key` that has the prefix and all columns.
    #[inline]
    fn insert_shard(&self, key: &mut Vec<u8>) {
        if let Some(count) = self.shards {
            key.insert(TABLE_KEY_HEADER, shard_byte(&key[TABLE_KEY_HEADER..], count));
        }
    }

    #[inline]
    fn row_with(&self, suffix: &[u8]) -> Key {
        match self.row_shards {
            None => Key::concat([self.rows.as_slice(), suffix]),
            Some(count) => {
                Key::concat([self.rows.as_slice(), &[shard_byte(suffix, count)], suffix])
            }
        }
    }

    /// The entry for a row, given its key and all its columns, with those of `TableDescriptor::with_keys_of`.
    ///
    /// # Errors
    /// Values that a key cannot hold.
    pub fn entry(&self, row: &[Datum], row_key: &Key) -> Result<IndexEntry> {
        let suffix = RowKeys::suffix(row_key);
        let mut key = self.buffer(usize::MAX, if self.unique { 0 } else { suffix.len() });
        let exclusive = self.write_key(row, suffix, &mut key)?;
        let mut value = Vec::new();
        self.write_value(row, exclusive.then_some(suffix), &mut value);
        Ok(IndexEntry { key: key.into(), value: value.into(), exclusive })
    }

    /// The same without allocating: its key and its value, in `buffer`.
    ///
    /// # Errors
    /// As [`entry`](Self::entry).
    pub fn write_entry<'b>(
        &self,
        row: &[Datum],
        row_key: &[u8],
        buffer: &'b mut Vec<u8>,
    ) -> Result<(&'b [u8], &'b [u8])> {
        let suffix = ordered_part(row_key);
        let exclusive = self.write_key(row, suffix, buffer)?;
        let key_bytes = buffer.len();
        self.write_value(row, exclusive.then_some(suffix), buffer);
        Ok(buffer.split_at(key_bytes))
    }

    /// Returns whether the entry is exclusive.
    fn write_key(&self, row: &[Datum], suffix: &[u8], key: &mut Vec<u8>) -> Result<bool> {
        self.write_columns(row, key)?;
        let is_exclusive = self.unique
            && (self.nulls_not_distinct || !self.ordinals().any(|at| row[at].is_null()));
        if !is_exclusive {
            key.extend_from_slice(suffix);
        }
        Ok(is_exclusive)
    }

    #[inline]
    fn write_value(&self, row: &[Datum], suffix: Option<&[u8]>, out: &mut Vec<u8>) {
        if !self.included.is_empty() {
            let all = out.len();
            for (at, _) in &self.included {
                let start = out.len();
                codec::write_datum(&row[*at], out);
                insert_length(out.len() - start + usize::from(!row[*at].is_null()), start, out);
            }
            insert_length(out.len() - all, all, out);
        }
        let suffix = suffix.unwrap_or_default();
        out.reserve_exact(suffix.len());
        out.extend_from_slice(suffix);
    }

    /// The part of an entry's value that has its INCLUDE columns, and the rest: the row key's columns if the entry is exclusive.
    #[inline]
    pub fn split_value<'v>(&self, value: &'v [u8]) -> (&'v [u8], &'v [u8]) {
        if self.included.is_empty() {
            return (&[], value);
        }
        let mut rest = value;
        let bytes = take_length(&mut rest).map_or(0, |length| length.min(rest.len()));
        value.split_at(value.len() - rest.len() + bytes)
    }

    /// Of the INCLUDE columns that its entries have.
    pub fn included(&self) -> impl Iterator<Item = usize> {
        self.included.iter().map(|(ordinal, _)| *ordinal)
    }

    /// Puts those of them that are among `ordinals` into their places in a table's `row`.
    ///
    /// # Errors
    /// XX001 for bytes that are no value of this index.
    pub fn decode_included(
        &self,
        mut value: &[u8],
        ordinals: &[usize],
        row: &mut [Datum],
    ) -> Result<()> {
        let damaged = || SqlError::corrupted("damaged INCLUDE columns in an index entry");
        take_length(&mut value).ok_or_else(damaged)?;
        for (at, ty) in &self.included {
            let length = take_length(&mut value).ok_or_else(damaged)?;
            let payload = value.split_off(..length.saturating_sub(1)).ok_or_else(damaged)?;
            if ordinals.contains(at) {
                row[*at] = if length == 0 { Datum::Null } else { codec::read_datum(ty, payload)? };
            }
        }
        Ok(())
    }

    /// The key of the row that an entry stands for.
    ///
    /// # Errors
    /// XX001 for bytes that are no entry of this index.
    pub fn row_key(&self, entry: impl AsRef<[u8]>, value: &[u8]) -> Result<Key> {
        let (entry, (_, value)) = (entry.as_ref(), self.split_value(value));
        let suffix = if value.is_empty() {
            let mut rest = ordered_part(entry);
            for column in &self.columns {
                let (desc, first) = (column.descending, column.nulls_first);
                memcmp::skip(&column.ty.ty, desc, first, &mut rest)
                    .map_err(|e| corrupt_key(&entry.into(), &e))?;
            }
            rest
        } else {
            value
        };
        Ok(self.row_with(suffix))
    }

    /// The entry's columns, in index order. Exact only where [`memcmp::is_lossless`].
    ///
    /// # Errors
    /// XX001 for bytes that are no entry of this index.
    pub fn decode(&self, entry: &Key) -> Result<Vec<Datum>> {
        let mut rest = ordered_part(entry.as_slice());
        let decode =
            |column: &KeyColumn| column.decode(&mut rest).map_err(|e| corrupt_key(entry, &e));
        self.columns.iter().map(decode).collect()
    }

    /// As [`decode`](Self::decode), for the columns `ordinals` alone, which go to their places in a table's `row`.
    ///
    /// # Errors
    /// XX001 for bytes that are no entry of this index.
    pub fn decode_into(&self, entry: &[u8], ordinals: &[usize], row: &mut [Datum]) -> Result<()> {
        let mut rest = ordered_part(entry);
        for column @ KeyColumn { ordinal, ty, descending, nulls_first, .. } in &self.columns {
            let read = match ordinals.contains(ordinal) {
                true => column.decode(&mut rest).map(|own| row[*ordinal] = own),
                false => memcmp::skip(&ty.ty, *descending, *nulls_first, &mut rest),
            };
            read.map_err(|e| corrupt_key(&entry.into(), &e))?;
        }
        Ok(())
    }

    /// Every entry of the index.
    pub fn all(&self) -> Span {
        Span::prefix(self.prefix.clone())
    }

    /// The type of the index's column number `at`.
    pub fn column_type(&self, at: usize) -> &SqlType {
        &self.columns[at].ty.ty
    }

    pub fn is_descending(&self, at: usize) -> bool {
        self.columns[at].descending
    }

    /// Ordinals of the indexed columns, in index order.
    pub fn ordinals(&self) -> impl Iterator<Item = usize> {
        self.columns.iter().map(|c| c.ordinal)
    }

    /// Encoded leading columns: the full key, if there are as many values as columns.
    ///
    /// # Errors
    /// Values that a key cannot hold. In a sharded index, fewer values than columns: their entries have no common prefix.
    pub fn prefix_of(&self, values: &[Datum]) -> Result<Key> {
        if self.is_sharded() && values.len() < self.columns.len() {
            return Err(SqlError::internal("a part of a sharded key has no prefix"));
        }
        let mut buf = self.unsharded_prefix_of(values)?;
        self.insert_shard(&mut buf);
        Ok(buf.into())
    }

    #[inline]
    fn unsharded_prefix_of(&self, values: &[Datum]) -> Result<Vec<u8>> {
        let mut buf = self.begin(values.len(), 0);
        for (column, value) in self.columns.iter().zip(values) {
            column.encode(value, &mut buf)?;
        }
        Ok(buf)
    }

    /// The spans of the entries whose leading columns equal `values`, ascending.
    ///
    /// # Errors
    /// Values that a key cannot hold.
    pub fn spans_of(&self, values: &[Datum]) -> Result<Vec<Span>> {
        let mut spans = Vec::with_capacity(1);
        self.push_spans(self.interval(values, None)?, &mut spans);
        Ok(spans)
    }

    /// In each shard, the key that divides the entries before `values` from the others.
    ///
    /// # Errors
    /// Values that a key cannot hold.
    pub fn boundaries_at(&self, values: &[Datum]) -> Result<Vec<Key>> {
        let mut spans = Vec::new();
        self.push_spans(Interval { only_shard: None, ..self.interval(values, None)? }, &mut spans);
        Ok(spans.into_iter().map(|span| span.start).collect())
    }

    /// The entries whose first column has none of `values`. Some of the intervals may be empty.
    ///
    /// # Errors
    /// Values that a key cannot hold.
    pub fn gaps(&self, values: &[Datum]) -> Result<Vec<Interval>> {
        let prefix = |value| self.unsharded_prefix_of(std::slice::from_ref(value)).map(Key::from);
        let mut taken: Vec<Key> = values.iter().map(prefix).collect::<Result<_>>()?;
        taken.sort_unstable();
        taken.dedup();
        let (Span { mut start, end }, mut gaps) = (self.all(), Vec::new());
        for span in taken.into_iter().map(Span::prefix) {
            gaps.push(Interval::of(Span::new(std::mem::replace(&mut start, span.end), span.start)));
        }
        gaps.push(Interval::of(Span::new(start, end)));
        Ok(gaps)
    }

    /// The entries whose leading columns equal `equal` and, if `range` is given, whose next column
    /// lies in it. NULLs in that next column are never in a range, as in SQL; without a range they
    /// are. NULLs in `equal` match entries with NULL (IS NULL).
    ///
    /// # Errors
    /// Values that a key cannot hold.
    pub fn interval(
        &self,
        equal: &[Datum],
        range: Option<(Bound<&Datum>, Bound<&Datum>)>,
    ) -> Result<Interval> {
        let prefix = Key::from(self.unsharded_prefix_of(equal)?);
        let (Some((lower, upper)), Some(column)) = (range, self.columns.get(equal.len())) else {
            let count = self.shards.filter(|_| equal.len() >= self.columns.len());
            let only_shard = count.map(|count| shard_byte(ordered_part(prefix.as_slice()), count));
            return Ok(Interval { unsharded: Span::prefix(prefix), only_shard });
        };
        // In a descending column, large values come first.
        let (first, last) = if column.descending { (upper, lower) } else { (lower, upper) };
        let at = |datum: &Datum| {
            let mut buf = self.buffer(1, prefix.len());
            buf.extend_from_slice(prefix.as_slice());
            column.encode(datum, &mut buf).map(|()| Key::from(buf))
        };
        let start = match first {
            Bound::Included(datum) => at(datum)?,
            Bound::Excluded(datum) => after(at(datum)?),
            Bound::Unbounded if column.nulls_first => after(at(&Datum::Null)?),
            Bound::Unbounded => prefix.clone(),
        };
        let end = match last {
            Bound::Included(datum) => after(at(datum)?),
            Bound::Excluded(datum) => at(datum)?,
            Bound::Unbounded if column.nulls_first => after(prefix),
            Bound::Unbounded => at(&Datum::Null)?,
        };
        // An empty range must not become one that wraps round.
        if !end.is_empty() && end < start {
            return Ok(Interval::of(Span::new(start.clone(), start)));
        }
        Ok(Interval::of(Span::new(start, end)))
    }
}

impl KeyColumn {
    fn decode(&self, input: &mut &[u8]) -> datum::Result<Datum> {
        if self.collator.is_none() {
            return memcmp::decode(&self.ty, self.descending, self.nulls_first, input);
        }
        let key =
            memcmp::decode(&self.ty.ty.clone().into(), self.descending, self.nulls_first, input)?;
        datum::typmod::apply(Collator::value_of(&key), &self.ty, true)
    }

    fn encode(&self, datum: &Datum, buf: &mut Vec<u8>) -> Result<()> {
        let key = self.collator.as_ref().map(|collator| collator.key(&self.ty.ty, datum));
        memcmp::encode(
            key.as_ref().unwrap_or(datum),
            &self.ty.ty,
            self.descending,
            self.nulls_first,
            buf,
        )
        .map_err(|e| SqlError::new("54000", e.to_string()))
    }
}

fn insert_length(mut length: usize, at: usize, out: &mut Vec<u8>) {
    let mut end = at;
    while length >= 0x80 {
        out.insert(end, length as u8 | 0x80);
        (length, end) = (length >> 7, end + 1);
    }
    out.insert(end, length as u8);
}

fn take_length(input: &mut &[u8]) -> Option<usize> {
    let count = input.iter().take(5).position(|byte| *byte < 0x80)? + 1;
    Some(
        input
            .split_off(..count)?
            .iter()
            .rev()
            .fold(0, |sum, byte| sum << 7 | usize::from(byte & 0x7f)),
    )
}

/// The first key after all that start with `key`; no table key is all 0xff, so there is one.
fn after(key: Key) -> Key {
    key.prefix_end().unwrap_or_default()
}

fn corrupt_key(key: &Key, error: &impl std::fmt::Display) -> SqlError {
    SqlError::corrupt_catalog(format_args!("key {key}: {error}"))
}

/// A key as people read it: `/shanghai/accounts/accounts_pkey/25001`. What the catalog does not know
/// (the start of a database, a dropped table) is shown by its number.
pub fn readable(key: &Key, catalog: &Catalog) -> String {
    let Some(id) = key.table() else { return key.to_string() };
    let Some(table) = catalog.table_by_storage(id) else {
        let database = catalog.databases().find(|database| database.group == id.group);
        return match database {
            Some(database) if id.number == 0 && key.len() == TABLE_KEY_HEADER - 4 => {
                format!("/{}", database.name)
            }
            _ => key.to_string(),
        };
    };
    let database = catalog.databases().find(|database| database.group == id.group);
    let mut text = format!("/{}/{}", database.map_or("", |d| d.name.as_str()), table.name);
    let Some(number) = key.index() else { return text };
    let Some(index) = table.index_by_id(number) else {
        let rest = &key.as_slice()[TABLE_KEY_HEADER..];
        text.push_str(&format!("/{number}/{}", rest.escape_ascii()));
        return text;
    };
    text.push_str(&format!("/{}", index.name));
    let mut rest = &key.as_slice()[TABLE_KEY_HEADER..];
    if let Some(shard) = index.shards.and(shard_of(key.as_slice())) {
        text.push_str(&format!("/shard {shard}"));
        rest = ordered_part(key.as_slice());
    }
    let columns = IndexKeys::new(table, index).columns;
    for column in columns.into_iter().filter(|_| index.is_ordered()) {
        if rest.is_empty() {
            return text;
        }
        let Ok(value) = column.decode(&mut rest) else { break };
        let value = match value {
            Datum::Null => "NULL".to_owned(),
            value => datum::text::to_string(&value, &column.ty.ty, &TypeContext::default()),
        };
        text.push_str(&format!("/{value}"));
    }
    if !rest.is_empty() {
        text.push_str(&format!("/{}", rest.escape_ascii()));
    }
    text
}

/// Where a sequence's state is.
pub fn sequence_key(sequence: Oid) -> Key {
    Key::system(&format!("sequence/{sequence:010}"))
}

/// The states of all sequences.
pub fn sequences_span() -> Span {
    Span::prefix(Key::system("sequence/"))
}

/// A sequence's value.
///
/// ```text
/// byte  0      format (1)
/// bytes 1..9   last_value, big-endian
/// byte  9      is_called
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SequenceState {
    pub last_value: i64,
    /// False: `last_value` is what nextval gives next.
    pub is_called: bool,
}

impl SequenceState {
    const FORMAT: u8 = 1;

    pub fn initial(sequence: &SequenceDescriptor) -> Self {
        Self { last_value: sequence.start, is_called: false }
    }

    pub fn encode(self) -> Value {
        let mut buf = Vec::with_capacity(10);
        buf.push(Self::FORMAT);
        buf.extend_from_slice(&self.last_value.to_be_bytes());
        buf.push(u8::from(self.is_called));
        buf.into()
    }

    /// # Errors
    /// XX001 for bytes that `encode` never wrote.
    pub fn decode(value: &[u8]) -> Result<Self> {
        match value {
            [Self::FORMAT, number @ .., called @ (0 | 1)] => {
                let number = number.try_into();
                let number = number.map_err(|_| SqlError::corrupt_catalog("sequence state"))?;
                Ok(Self { last_value: i64::from_be_bytes(number), is_called: *called == 1 })
            }
            _ => Err(SqlError::corrupt_catalog("sequence state")),
        }
    }

    /// What nextval answers, and the state after it.
    ///
    /// # Errors
    /// 2200H at the end of a sequence that does not cycle.
    pub fn next(self, sequence: &SequenceDescriptor) -> Result<(i64, SequenceState)> {
        let step = || {
            let next = self.last_value.checked_add(sequence.increment);
            next.filter(|n| (sequence.min..=sequence.max).contains(n))
        };
        let value = match self.is_called {
            false => self.last_value,
            true => match step() {
                Some(value) => value,
                None if sequence.cycle && sequence.increment > 0 => sequence.min,
                None if sequence.cycle => sequence.max,
                None => {
                    let (word, limit) = match sequence.increment > 0 {
                        true => ("maximum", sequence.max),
                        false => ("minimum", sequence.min),
                    };
                    let what = format!(
                        "nextval: reached {word} value of sequence \"{}\" ({limit})",
                        sequence.name
                    );
                    return Err(SqlError::new("2200H", what));
                }
            },
        };
        Ok((value, SequenceState { last_value: value, is_called: true }))
    }

    /// The next `count` values, or as many as come before the sequence ends or cycles, and the state after them.
    ///
    /// # Errors
    /// As [`next`](Self::next).
    pub fn next_run(self, sequence: &SequenceDescriptor, count: u64) -> Result<(Run, Self)> {
        let (first, state) = self.next(sequence)?;
        let limit = if sequence.increment > 0 { sequence.max } else { sequence.min };
        let steps = (i128::from(limit) - i128::from(first)) / i128::from(sequence.increment);
        let count = u64::try_from(steps.max(0) + 1).map_or(count, |left| left.min(count));
        let run = Run { first, step: sequence.increment, count };
        Ok((run, Self { last_value: run.last().unwrap_or(first), ..state }))
    }
}

impl SequenceDescriptor {
    /// Where its value is stored.
    pub fn key(&self) -> core_domain::Key {
        match self.storage {
            Some(id) => core_domain::Key::index_prefix(id, table::ROWS_INDEX),
            None => sequence_key(self.oid),
        }
    }
}
