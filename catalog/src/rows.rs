//! How rows become values.
//!
//! ```text
//! byte  0            format (high nibble: 1, or 2 if it has external values) and width of offsets (low nibble: 1, 2 or 4 bytes)
//! bytes 1..3         n, number of slots, little-endian
//! n bits             NULL mask, lowest bit first; padded to bytes
//! n * width          end of each slot's payload, counted from the payloads' start, little-endian
//! then               payloads, one after the other: `datum::codec`
//! 0, 8 or 16 bytes   its [`Lineage`]: `origin`, then `rekeyed`, little-endian; zeros at the end are left out
//! 0 or 4 bytes       its [`xmin`](crate::xmin), as a payload; from format 8 on
//! ```
//!
//! Slot `i` belongs to column id `i + 1`: ids are never reused, so adding or dropping a column never
//! rewrites a row. A column whose slot is beyond `n` was added after the row was written and reads
//! as its `missing` value; a dropped column's slot is written as NULL from then on, empty. Types
//! are not in the row: a change of type that changes payloads rewrites the table.
//!
//! From format 9 on, a slot that is NULL by the mask and still has a payload holds the [`Pointer`] of an external value.
//!
//! Example: `(a int4, b text, c int4)`, row (7, 'hi', NULL):
//!
//! ```text
//! 11  03 00  04  01 03 03  07 68 69
//! ```

use crate::xmin::{self, FROZEN};
use crate::{ColumnDescriptor, ColumnId, Result, TableDescriptor};
use core_domain::{Key, TableId, TxnId, Value};
use datum::external::{External, Pointer};
use datum::{ColumnType, Datum, SqlType, codec};
use sql_error::SqlError;

const FORMAT: u8 = 1;
const FORMAT_WITH_EXTERNALS: u8 = 2;
const HEADER_BYTES: usize = 3;
const XMIN_BYTES: usize = 4;
const XMIN_SLOT: usize = ColumnId::XMIN.0 as usize - 1;

/// What the values of two versions under one key do not tell of each other. An update hands it on; most rows have none,
/// which is zero.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Lineage {
    /// Versions that differ in it are of different rows: who has put the row where another may have been, and a mark
    /// of each key that it has [`moved`](Self::moved) from and to.
    pub origin: u64,
    /// Who was the last to change what is unique about it, or anything while holding it FOR UPDATE: PostgreSQL's
    /// `HEAP_KEYS_UPDATED`.
    pub rekeyed: TxnId,
    /// For a row that is being written. No version hands it on, so [`of`](Self::of) does not read it.
    pub xmin: Option<u32>,
}

impl Lineage {
    /// Of a row that `txn` puts where another may have been.
    pub fn born_in(txn: TxnId) -> Self {
        Self { origin: txn.0, ..Self::default() }
    }

    /// Of the same row under another key. If it comes back, it is what it was.
    pub fn moved(self, from: &Key, to: &Key) -> Self {
        // FNV-1a, 64 bits.
        let mark = |key: &Key| {
            let step =
                |hash: u64, byte: &u8| (hash ^ u64::from(*byte)).wrapping_mul(0x100_0000_01b3);
            key.as_ref().iter().fold(0xcbf2_9ce4_8422_2325_u64, step)
        };
        Self { origin: self.origin ^ mark(from) ^ mark(to), ..self }
    }

    /// Of a stored row.
    ///
    /// # Errors
    /// XX001 for bytes that no [`RowEncoder`] wrote.
    pub fn of(value: &[u8]) -> Result<Self> {
        let Some((words @ ([] | [_] | [_, _]), [] | [_, _, _, _])) =
            RowView::new(value)?.trailer().map(<[u8]>::as_chunks)
        else {
            return Err(SqlError::corrupt_catalog("row lineage"));
        };
        let word = |at: usize| words.get(at).copied().map_or(0, u64::from_le_bytes);
        Ok(Self { origin: word(0), rekeyed: TxnId(word(1)), xmin: None })
    }

    fn write(self, out: &mut Vec<u8>) {
        if self.origin != 0 || self.rekeyed != TxnId::default() {
            out.extend_from_slice(&self.origin.to_le_bytes());
        }
        if self.rekeyed != TxnId::default() {
            out.extend_from_slice(&self.rekeyed.0.to_le_bytes());
        }
        if let Some(xmin) = self.xmin {
            codec::write_datum(&Datum::Oid(xmin), out);
        }
    }
}

/// The external values of a stored row, also those in dropped columns.
pub type Externals = Vec<(ColumnId, Pointer)>;

/// Whether a stored row has external values.
#[inline]
pub fn has_externals(value: &[u8]) -> bool {
    value.first().is_some_and(|head| head >> 4 == FORMAT_WITH_EXTERNALS)
}

/// # Errors
/// XX001 for bytes that no [`RowEncoder`] wrote.
#[inline]
pub fn externals_of(value: &[u8]) -> Result<Externals> {
    if has_externals(value) { RowView::new(value)?.externals() } else { Ok(Vec::new()) }
}

/// The pointer in a [`Slot::External`].
///
/// # Errors
/// XX001 if it is damaged.
pub fn read_pointer(stored: &[u8]) -> Result<Pointer> {
    Pointer::read(stored).ok_or_else(|| SqlError::corrupt_catalog("pointer to a large value"))
}

/// Encodes rows of one version of a table.
#[derive(Clone, Debug)]
pub struct RowEncoder {
    /// For each slot, the ordinal of its column; dropped columns have none.
    slots: Vec<Option<usize>>,
    table: TableId,
}

impl RowEncoder {
    pub fn new(table: &TableDescriptor) -> Self {
        let columns = &table.columns[..table.columns.len() - usize::from(table.has_xmin())];
        let last = columns.last().map_or(0, |c| usize::from(c.id.0));
        let mut slots = vec![None; last];
        for (ordinal, column) in columns.iter().enumerate() {
            slots[usize::from(column.id.0) - 1] = Some(ordinal);
        }
        Self { slots, table: table.id }
    }

    /// `row` holds every live column, in ordinal order.
    pub fn encode(&self, row: &[Datum]) -> Value {
        self.encode_with(row, Lineage::default())
    }

    /// As [`encode`](Self::encode), of a row that takes the place of another, or of its own last version.
    pub fn encode_with(&self, row: &[Datum], lineage: Lineage) -> Value {
        let mut out = Vec::with_capacity(self.slots.len() * 20 + 32);
        self.append(row, lineage, &mut out);
        Value::copy_from_slice(&out)
    }

    /// The same, at the end of `out`.
    pub fn append(&self, row: &[Datum], lineage: Lineage, out: &mut Vec<u8>) {
        let write =
            |_, ordinal: usize, payload: &mut Vec<u8>| self.write_value(&row[ordinal], payload);
        self.append_slots(lineage, out, write);
    }

    /// The row `old` with new values, by ordinal, in some columns. The others are copied without being decoded. `None` if
    /// `old` is damaged, or was written before a column was added.
    pub fn encode_changed(
        &self,
        old: &RowView<'_>,
        changed: impl Fn(usize) -> bool,
        row: &[Datum],
        lineage: Lineage,
    ) -> Option<Value> {
        let mut out = Vec::with_capacity(self.slots.len() * 5 + old.payload.len() + 40);
        self.append_changed(old, changed, row, lineage, &mut out)
            .then(|| Value::copy_from_slice(&out))
    }

    /// The same, at the end of `out`. False in place of `None`.
    #[must_use]
    pub fn append_changed(
        &self,
        old: &RowView<'_>,
        changed: impl Fn(usize) -> bool,
        row: &[Datum],
        lineage: Lineage,
        out: &mut Vec<u8>,
    ) -> bool {
        let mut is_whole = true;
        let write = |slot, ordinal: usize, payload: &mut Vec<u8>| match old.slot(slot) {
            _ if changed(ordinal) => self.write_value(&row[ordinal], payload),
            Ok(Slot::Payload(bytes)) => {
                payload.extend_from_slice(bytes);
                true
            }
            Ok(Slot::External(pointer)) => {
                payload.extend_from_slice(pointer);
                false
            }
            Ok(Slot::Null) => false,
            Ok(Slot::Absent) | Err(_) => {
                is_whole = false;
                false
            }
        };
        self.append_slots(lineage, out, write);
        is_whole
    }

    /// `write` gets a slot and its column's ordinal. It appends the payload, and returns false for NULL and for a pointer.
    fn append_slots(
        &self,
        lineage: Lineage,
        out: &mut Vec<u8>,
        mut write: impl FnMut(usize, usize, &mut Vec<u8>) -> bool,
    ) {
        // The offsets are written at full width, and narrowed once the length of the payloads is known.
        const FULL: usize = size_of::<u32>();
        let (n, head) = (self.slots.len(), out.len());
        let mask = head + HEADER_BYTES;
        let ends = mask + n.div_ceil(8);
        let payloads = ends + n * FULL;
        out.resize(payloads, 0);
        let mut format = FORMAT;
        for (slot, ordinal) in self.slots.iter().enumerate() {
            let start = out.len();
            if !ordinal.is_some_and(|ordinal| write(slot, ordinal, out)) {
                out[mask + slot / 8] |= 1 << (slot % 8);
                format = if out.len() > start { FORMAT_WITH_EXTERNALS } else { format };
            }
            let end = (out.len() - payloads) as u32;
            out[ends + slot * FULL..][..FULL].copy_from_slice(&end.to_le_bytes());
        }
        let width = match out.len() - payloads {
            0..=0xff => 1,
            0x100..=0xffff => 2,
            _ => FULL,
        };
        let [low, high] = (n as u16).to_le_bytes();
        out[head..mask].copy_from_slice(&[(format << 4) | width as u8, low, high]);
        for slot in 0..n {
            for byte in 0..width {
                out[ends + slot * width + byte] = out[ends + slot * FULL + byte];
            }
        }
        out.drain(ends + n * width..payloads);
        lineage.write(out);
    }

    /// False for NULL, which has no payload, and for a pointer.
    fn write_value(&self, value: &Datum, payload: &mut Vec<u8>) -> bool {
        match value {
            Datum::Null => {}
            Datum::External(own) if own.table == self.table.to_u64() => own.pointer.write(payload),
            value => {
                codec::write_datum(value, payload);
                return true;
            }
        }
        false
    }
}

/// Decodes some columns of rows of a table; made once per plan.
#[derive(Clone, Debug)]
pub struct RowDecoder {
    columns: Vec<Wanted>,
    table: TableId,
}

#[derive(Clone, Debug)]
struct Wanted {
    slot: usize,
    ty: SqlType,
    missing: Datum,
}

impl RowDecoder {
    /// `wanted` are ordinals, in the order in which the values are to come out.
    pub fn new(table: &TableDescriptor, wanted: impl IntoIterator<Item = usize>) -> Self {
        let columns = wanted.into_iter().map(|ordinal| {
            let column = &table.columns[ordinal];
            let missing = column.missing.as_ref().and_then(|m| decode_missing(m, &column.ty).ok());
            Wanted {
                slot: usize::from(column.id.0) - 1,
                ty: column.ty.ty.clone(),
                missing: missing.unwrap_or_default(),
            }
        });
        Self { columns: columns.collect(), table: table.id }
    }

    /// Every column, in ordinal order.
    pub fn all(table: &TableDescriptor) -> Self {
        Self::new(table, 0..table.columns.len())
    }

    /// # Errors
    /// XX001 for bytes that no [`RowEncoder`] wrote.
    pub fn decode(&self, value: &[u8]) -> Result<Vec<Datum>> {
        let mut row = Vec::with_capacity(self.columns.len());
        self.decode_into(value, &mut row)?;
        Ok(row)
    }

    /// Appends the wanted columns to `row`.
    ///
    /// # Errors
    /// XX001 for bytes that no [`RowEncoder`] wrote.
    pub fn decode_into(&self, value: &[u8], row: &mut Vec<Datum>) -> Result<()> {
        let view = RowView::new(value)?;
        for column in &self.columns {
            row.push(match view.slot(column.slot)? {
                Slot::Absent => column.missing.clone(),
                Slot::Null => Datum::Null,
                Slot::External(pointer) => {
                    External::new(self.table.to_u64(), read_pointer(pointer)?, column.ty.clone())
                        .into()
                }
                Slot::Payload(bytes) => codec::read_datum(&column.ty, bytes)
                    .map_err(|e| SqlError::corrupt_catalog(format_args!("row: {e}")))?,
            });
        }
        Ok(())
    }
}

/// A row's parts, not yet decoded. For readers that go straight to columns of their own.
#[derive(Clone, Copy, Debug)]
pub struct RowView<'a> {
    slots: usize,
    width: usize,
    has_externals: bool,
    mask: &'a [u8],
    ends: &'a [u8],
    payload: &'a [u8],
}

/// What a row holds for a column.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Slot<'a> {
    /// Written before the column was added.
    Absent,
    Null,
    Payload(&'a [u8]),
    /// See [`read_pointer`].
    External(&'a [u8]),
}

impl<'a> RowView<'a> {
    /// # Errors
    /// XX001 if the header does not fit the bytes.
    #[inline]
    pub fn new(value: &'a [u8]) -> Result<Self> {
        let damaged = || SqlError::corrupt_catalog("row header");
        let &[head, low, high, ref rest @ ..] = value else { return Err(damaged()) };
        let has_externals = head >> 4 == FORMAT_WITH_EXTERNALS;
        if head >> 4 != FORMAT && !has_externals {
            let what = format_args!("row has unknown format {}", head >> 4);
            return Err(SqlError::corrupt_catalog(what));
        }
        let width = usize::from(head & 0x0f);
        let slots = usize::from(u16::from_le_bytes([low, high]));
        if !matches!(width, 1 | 2 | 4) {
            return Err(damaged());
        }
        let (mask, rest) = rest.split_at_checked(slots.div_ceil(8)).ok_or_else(damaged)?;
        let (ends, payload) = rest.split_at_checked(slots * width).ok_or_else(damaged)?;
        Ok(Self { slots, width, has_externals, mask, ends, payload })
    }

    #[inline]
    pub fn has_externals(&self) -> bool {
        self.has_externals
    }

    /// Whether the value in `slot` is external.
    #[inline]
    pub fn is_external(&self, slot: usize) -> bool {
        self.has_externals && matches!(self.slot(slot), Ok(Slot::External(_)))
    }

    /// # Errors
    /// XX001 if the row is damaged.
    pub fn externals(&self) -> Result<Externals> {
        let mut all = Vec::new();
        for slot in (0..self.slots).filter(|_| self.has_externals) {
            if let Slot::External(pointer) = self.slot(slot)? {
                all.push((ColumnId(slot as u16 + 1), read_pointer(pointer)?));
            }
        }
        Ok(all)
    }

    /// The slot of column id `slot + 1`.
    ///
    /// # Errors
    /// XX001 if offsets do not fit the payload.
    #[inline]
    pub fn slot(&self, slot: usize) -> Result<Slot<'a>> {
        if slot >= self.slots {
            return Ok(if slot == XMIN_SLOT { self.xmin_slot() } else { Slot::Absent });
        }
        if self.mask[slot / 8] & (1 << (slot % 8)) != 0 {
            return if self.has_externals { self.masked_slot(slot) } else { Ok(Slot::Null) };
        }
        self.bytes_of(slot).map(Slot::Payload)
    }

    #[cold]
    fn masked_slot(&self, slot: usize) -> Result<Slot<'a>> {
        self.bytes_of(slot).map(|own| if own.is_empty() { Slot::Null } else { Slot::External(own) })
    }

    #[inline]
    fn bytes_of(&self, slot: usize) -> Result<&'a [u8]> {
        let start = if slot == 0 { 0 } else { self.end(slot - 1) };
        self.payload
            .get(start..self.end(slot))
            .ok_or_else(|| SqlError::corrupt_catalog("row offsets"))
    }

    /// # Errors
    /// XX001 if it is damaged.
    pub fn xmin(&self) -> Result<Datum> {
        match self.xmin_slot() {
            Slot::Payload(bytes) => codec::read_datum(&SqlType::Xid, bytes)
                .map_err(|e| SqlError::corrupt_catalog(format_args!("xmin: {e}"))),
            Slot::Absent | Slot::Null | Slot::External(_) => Ok(Datum::Oid(xmin::FROZEN)),
        }
    }

    #[cold]
    fn xmin_slot(&self) -> Slot<'a> {
        match self.trailer().map(<[u8]>::as_chunks::<8>) {
            Some((_, rest)) if rest.len() == XMIN_BYTES => Slot::Payload(rest),
            _ => Slot::Absent,
        }
    }

    /// What follows the payloads. `None` if the offsets do not fit.
    fn trailer(&self) -> Option<&'a [u8]> {
        self.payload.get(self.slots.checked_sub(1).map_or(0, |last| self.end(last))..)
    }

    /// Appends the row with NULL in all but `slots`, which ascend, and without its lineage.
    ///
    /// # Errors
    /// XX001 if offsets do not fit the payload.
    pub fn project(&self, slots: &[usize], out: &mut Vec<u8>) -> Result<()> {
        let count = slots.last().map_or(0, |last| self.slots.min(last + 1));
        let head = out.len();
        out.push((FORMAT << 4) | self.width as u8);
        out.extend_from_slice(&(count as u16).to_le_bytes());
        let mask = out.len();
        let ends = mask + count.div_ceil(8);
        let payloads = ends + count * self.width;
        out.resize(payloads, 0);
        for slot in 0..count {
            match self.slot(slot)? {
                Slot::Payload(bytes) if slots.binary_search(&slot).is_ok() => {
                    out.extend_from_slice(bytes)
                }
                Slot::External(pointer) if slots.binary_search(&slot).is_ok() => {
                    out[head] = (FORMAT_WITH_EXTERNALS << 4) | self.width as u8;
                    out[mask + slot / 8] |= 1 << (slot % 8);
                    out.extend_from_slice(pointer);
                }
                _ => out[mask + slot / 8] |= 1 << (slot % 8),
            }
            let end = ((out.len() - payloads) as u32).to_le_bytes();
            out[ends + slot * self.width..][..self.width].copy_from_slice(&end[..self.width]);
        }
        Ok(())
    }

    #[inline]
    fn end(&self, slot: usize) -> usize {
        let at = slot * self.width;
        match self.width {
            1 => usize::from(self.ends[at]),
            2 => usize::from(u16::from_le_bytes([self.ends[at], self.ends[at + 1]])),
            _ => {
                let bytes = [0, 1, 2, 3].map(|i| self.ends[at + i]);
                u32::from_le_bytes(bytes) as usize
            }
        }
    }
}

/// `ColumnDescriptor::missing`: one byte (0: NULL, 1: a value) and the payload.
pub fn encode_missing(datum: &Datum, _ty: &ColumnType) -> Vec<u8> {
    let mut out = vec![u8::from(!datum.is_null())];
    if !datum.is_null() {
        codec::write_datum(datum, &mut out);
    }
    out
}

/// What rows without the column read as.
///
/// # Errors
/// XX001 for bytes that are no such value.
pub fn decode_missing(bytes: &[u8], ty: &ColumnType) -> Result<Datum> {
    match bytes.split_first() {
        Some((0, [])) => Ok(Datum::Null),
        Some((1, payload)) => codec::read_datum(&ty.ty, payload)
            .map_err(|e| SqlError::corrupt_catalog(format_args!("missing value: {e}"))),
        _ => Err(SqlError::corrupt_catalog("missing value")),
    }
}

impl TableDescriptor {
    /// The table with `xmin` as its last column. It serves only to read rows.
    #[must_use]
    pub fn with_xmin(&self) -> Self {
        let ty = ColumnType::plain(SqlType::Xid);
        let mut table = self.clone();
        table.columns.push(ColumnDescriptor {
            id: ColumnId::XMIN,
            name: "xmin".to_owned(),
            not_null: false,
            default: None,
            missing: Some(encode_missing(&Datum::Oid(FROZEN), &ty)),
            generated: None,
            identity: None,
            default_sequences: Vec::new(),
            not_null_name: None,
            not_null_scope: crate::NotNullScope::Plain,
            collation: None,
            ty,
        });
        table
    }

    pub fn has_xmin(&self) -> bool {
        self.columns.last().is_some_and(|last| last.id == ColumnId::XMIN)
    }
}
