//! Some thousand neighboring rows of a table as columns, and the rows that have changed since those were built.
//!
//! ```text
//! keys      a  b  c  d  e        built once
//! columns   1  2  3  4  5
//! kept      ✓  ·  ✓  ·  ✓        the delta: b was updated, d deleted and f inserted
//! rows      b → …   f → …        whole stored rows
//! ```
//!
//! A segment never changes. A newer one shares its keys and columns.

use super::column::Column;
use super::keys::Keys;
use crate::error::{SqlError, SqlResult};
use crate::exec::relational::{ColumnBuilder, arrow_type, batch_bytes_max};
use crate::exec::table_code::TableCode;
use catalog::rows::RowView;
use core_domain::{PackedRows, RangeVersion, Span, Timestamp};
use datafusion::arrow::buffer::BooleanBuffer;
use datafusion::arrow::datatypes::DataType;
use datafusion::arrow::error::ArrowError;
use std::ops::{Range, RangeInclusive};
use std::sync::Arc;

/// A delta may hold or replace one in so many rows, and a few more. Beyond that, scans gain from building the segment again.
const DELTA_SHARE: usize = 16;
const DELTA_ROWS_MIN: usize = 16;
const DELTA_BYTES_MAX: usize = 256 << 10;

#[derive(Clone)]
pub(super) struct Segment {
    pub span: Span,
    pub origin: RangeVersion,
    /// It has the committed rows of these timestamps.
    pub valid: RangeInclusive<Timestamp>,
    /// Of the whole rows from which the columns were built, up to the limit that held then.
    pub stored_bytes: usize,
    pub keys: Arc<Keys>,
    columns: Vec<(Shape, Arc<Column>)>,
    pub delta: Option<Arc<Delta>>,
}

/// All that decides how a column's values follow from stored rows. Schema changes can alter it without a rewrite.
#[derive(Clone, PartialEq, Eq)]
struct Shape {
    slot: usize,
    data_type: DataType,
    missing: Option<Vec<u8>>,
}

pub(super) struct Delta {
    /// The rows of the columns that have not changed.
    pub kept: BooleanBuffer,
    /// In key order.
    pub rows: PackedRows,
    /// For each of those, how many keys of the columns lie below it.
    pub places: Vec<u32>,
}

/// Collects ascending rows for a segment.
pub(super) struct SegmentBuilder<'a> {
    code: &'a TableCode,
    columns: Vec<(usize, ColumnBuilder)>,
    keys: PackedRows,
    stored_bytes: usize,
}

impl Shape {
    fn of(code: &TableCode, ordinal: usize) -> Self {
        let column = &code.table.columns[ordinal];
        let (data_type, missing) = (arrow_type(&column.ty.ty), column.missing.clone());
        Self { slot: code.slot(ordinal), data_type, missing }
    }
}

impl Segment {
    /// The timestamp of `valid` that is closest to `at`.
    pub fn nearest(&self, at: Timestamp) -> Timestamp {
        at.clamp(*self.valid.start(), *self.valid.end())
    }

    pub fn has_column(&self, code: &TableCode, ordinal: usize) -> bool {
        let wanted = Shape::of(code, ordinal);
        self.columns.iter().any(|(shape, _)| *shape == wanted)
    }

    pub fn has_columns_of(&self, other: &Self) -> bool {
        other.columns.iter().all(|(wanted, _)| self.columns.iter().any(|(own, _)| own == wanted))
    }

    pub fn column(&self, slot: usize) -> Option<&Column> {
        self.columns.iter().find(|(shape, _)| shape.slot == slot).map(|(_, column)| &**column)
    }

    /// The rows of the columns whose keys lie in `span`.
    pub fn positions(&self, span: &Span) -> Range<usize> {
        self.keys.position(span.start.as_ref())..self.keys.position(span.end.as_ref())
    }

    pub fn bytes(&self) -> usize {
        let columns = self.columns.iter().map(|(_, own)| size_of::<Shape>() + own.bytes());
        let delta = self.delta.as_ref().map_or(0, |delta| {
            delta.kept.len() / 8 + delta.rows.bytes() + delta.rows.len() * size_of::<[u32; 5]>()
        });
        size_of::<Self>() + self.keys.bytes() + columns.sum::<usize>() + delta
    }

    pub fn delta_rows_max(&self) -> usize {
        self.keys.len() / DELTA_SHARE + DELTA_ROWS_MIN
    }

    pub fn without_column(&self, slot: usize) -> Self {
        let mut own = self.clone();
        own.columns.retain(|(shape, _)| shape.slot != slot);
        own
    }

    /// With the columns of `other`, which was built from the same rows.
    pub fn with_columns_of(mut self, other: &Self) -> Self {
        self.columns.retain(|(shape, _)| other.column(shape.slot).is_none());
        self.columns.extend(other.columns.iter().cloned());
        self
    }

    /// The same rows, which have not changed between `valid` and `at`.
    pub fn unchanged_at(&self, at: Timestamp) -> Self {
        let valid = at.min(*self.valid.start())..=at.max(*self.valid.end());
        Self { valid, ..self.clone() }
    }

    /// The segment at `at`, when the ascending spans `changed` have exactly `rows`. `None` if its delta would be too large.
    pub fn patched(&self, changed: &[Span], rows: &PackedRows, at: Timestamp) -> Option<Self> {
        let mut kept = match &self.delta {
            Some(delta) => Vec::from_iter(&delta.kept),
            None => vec![true; self.keys.len()],
        };
        changed.iter().for_each(|span| kept[self.positions(span)].fill(false));
        let is_changed = |key: &[u8]| {
            let after = changed.partition_point(|span| span.start.as_slice() <= key);
            changed[..after].last().is_some_and(|span| span.contains_bytes(key))
        };
        let old = self.delta.iter().flat_map(|own| own.rows.iter().zip(own.places.iter().copied()));
        let new = rows.iter().map(|row| (row, self.keys.position(row.0) as u32));
        let mut all = Vec::from_iter(old.filter(|((key, _), _)| !is_changed(key)).chain(new));
        all.sort_by_key(|((key, _), _)| *key);
        let delta = Delta {
            kept: kept.into(),
            rows: all.iter().map(|(row, _)| *row).collect(),
            places: all.iter().map(|(_, place)| *place).collect(),
        };
        let replaced = self.keys.len() - delta.kept.count_set_bits();
        let is_small = replaced.max(delta.rows.len()) <= self.delta_rows_max()
            && delta.rows.bytes() <= DELTA_BYTES_MAX;
        is_small.then(|| Self { valid: at..=at, delta: Some(Arc::new(delta)), ..self.clone() })
    }
}

/// How many more bytes of rows a patch may read.
pub(super) fn delta_bytes_left(rows: &PackedRows) -> usize {
    DELTA_BYTES_MAX.saturating_sub(rows.bytes())
}

impl<'a> SegmentBuilder<'a> {
    pub fn new(code: &'a TableCode, ordinals: &[usize]) -> Self {
        let builder = |at: &usize| (*at, ColumnBuilder::new(&code.table.columns[*at].ty.ty, 1024));
        let columns = ordinals.iter().map(builder).collect();
        Self { code, columns, keys: PackedRows::default(), stored_bytes: 0 }
    }

    pub fn len(&self) -> usize {
        self.keys.len()
    }

    pub fn stored_bytes(&self) -> usize {
        self.stored_bytes
    }

    /// # Errors
    /// XX001 if a row is damaged.
    pub fn append(&mut self, rows: &PackedRows) -> SqlResult<()> {
        for (key, value) in rows.iter() {
            let row = RowView::new(value)?;
            for (ordinal, builder) in &mut self.columns {
                builder.append_column(self.code, &row, *ordinal)?;
            }
            self.keys.push(key, &[]);
        }
        self.stored_bytes += rows.bytes();
        Ok(())
    }

    /// The rows must be all that `span` had at `at`.
    ///
    /// # Errors
    /// Only internal ones.
    pub fn finish(self, span: Span, origin: RangeVersion, at: Timestamp) -> SqlResult<Segment> {
        let Self { code, columns, keys, stored_bytes } = self;
        let stored_bytes = stored_bytes.min(batch_bytes_max());
        let column = |(ordinal, builder): (usize, ColumnBuilder)| {
            let column = Column::new(builder.finish()).map_err(arrow_error)?;
            Ok((Shape::of(code, ordinal), Arc::new(column)))
        };
        let columns = columns.into_iter().map(column).collect::<SqlResult<_>>()?;
        let keys = Arc::new(Keys::new(&keys));
        Ok(Segment { span, origin, valid: at..=at, stored_bytes, keys, columns, delta: None })
    }
}

#[allow(clippy::needless_pass_by_value, reason = "for map_err")]
pub(super) fn arrow_error(error: ArrowError) -> SqlError {
    SqlError::internal(format!("column cache: {error}"))
}
