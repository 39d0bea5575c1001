//! Some thousand neighboring rows of a table as columns, with a delta of the rows that have changed since those were built.
//!
//! A segment never changes. A patched one shares its keys and columns.

use super::column::Column;
use super::delta::Delta;
use super::keys::Keys;
use crate::arrays::{ColumnBuilder, arrow_type};
use arrow::datatypes::DataType;
use arrow::error::ArrowError;
use catalog::rows::{RowView, Slot};
use core_domain::limits::Limit;
use core_domain::{PackedRows, RangeVersion, Span, Timestamp};
use executor::table_code::TableCode;
use sql_base::memory::shared_batch_bytes_max;
use sql_error::{SqlError, SqlResult};
use std::ops::{Range, RangeInclusive};
use std::sync::Arc;

/// One batch of DataFusion.
const SEGMENT_ROWS: usize = 8192;

#[derive(Clone)]
pub(super) struct Segment {
    pub span: Span,
    pub origin: RangeVersion,
    /// It has the committed rows of these timestamps.
    pub valid: RangeInclusive<Timestamp>,
    /// Of the whole rows from which the columns were built, up to the limit that held then. An estimate after a fold.
    pub stored_bytes: usize,
    pub keys: Arc<Keys>,
    columns: Arc<ColumnSet>,
    /// Identifies the rows from which the columns were built. The keys cannot, because a fold may keep them.
    base: Arc<()>,
    pub delta: Option<Arc<Delta>>,
}

/// Shared as a whole, because every scan makes a copy of every segment.
struct ColumnSet {
    list: Vec<(Shape, Arc<Column>)>,
    bytes: usize,
}

/// All that decides how a column's values follow from stored rows. Schema changes can alter it without a rewrite.
#[derive(Clone, PartialEq, Eq)]
struct Shape {
    slot: usize,
    data_type: DataType,
    missing: Option<Vec<u8>>,
}

/// Collects ascending rows for a segment. The segment lacks the columns that have an external value.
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

impl ColumnSet {
    fn new(list: Vec<(Shape, Arc<Column>)>) -> Arc<Self> {
        let bytes = list.iter().map(|(_, own)| size_of::<Shape>() + own.bytes()).sum();
        Arc::new(Self { list, bytes })
    }

    fn find(&self, wanted: &Shape) -> Option<&Arc<Column>> {
        self.list.iter().find(|(shape, _)| shape == wanted).map(|(_, column)| column)
    }
}

impl Segment {
    /// One without a delta. Each of `columns` has its ordinal.
    pub fn new(
        code: &TableCode,
        span: Span,
        origin: RangeVersion,
        valid: RangeInclusive<Timestamp>,
        stored_bytes: usize,
        keys: Arc<Keys>,
        columns: Vec<(usize, Arc<Column>)>,
    ) -> Self {
        let list = columns.into_iter().map(|(ordinal, column)| (Shape::of(code, ordinal), column));
        let (columns, base) = (ColumnSet::new(list.collect()), Arc::new(()));
        Self { span, origin, valid, stored_bytes, keys, columns, base, delta: None }
    }

    /// The timestamp of `valid` that is closest to `at`.
    pub fn nearest(&self, at: Timestamp) -> Timestamp {
        at.clamp(*self.valid.start(), *self.valid.end())
    }

    /// Whether the columns of both were built from the same rows.
    pub fn is_kin_of(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.base, &other.base)
    }

    /// Whether both share their columns and their delta, and so differ at most in `valid`.
    pub fn is_copy_of(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.columns, &other.columns)
            && self.delta.as_ref().map(Arc::as_ptr) == other.delta.as_ref().map(Arc::as_ptr)
    }

    /// Its rows have grown, or `query_memory` has been lowered.
    pub fn is_oversized(&self) -> bool {
        self.stored_bytes > 2 * shared_batch_bytes_max()
    }

    /// See [`Delta::load`].
    pub fn delta_load(&self) -> usize {
        self.delta.as_ref().map_or(0, |delta| delta.load())
    }

    pub fn has_column(&self, code: &TableCode, ordinal: usize) -> bool {
        self.columns.find(&Shape::of(code, ordinal)).is_some()
    }

    pub fn has_columns_of(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.columns, &other.columns)
            || other.columns.list.iter().all(|(wanted, _)| self.columns.find(wanted).is_some())
    }

    pub fn column(&self, slot: usize) -> Option<&Column> {
        self.columns.list.iter().find(|(shape, _)| shape.slot == slot).map(|(_, column)| &**column)
    }

    /// Those of its columns that `code` describes, each with its ordinal.
    pub fn columns_of(&self, code: &TableCode) -> Vec<(usize, Arc<Column>)> {
        let column = |at: usize| Some((at, self.columns.find(&Shape::of(code, at))?.clone()));
        (0..code.width()).filter_map(column).collect()
    }

    /// The slots of the columns that are known to have the values of `row` at `position`.
    pub fn equal_slots(&self, position: usize, row: &RowView<'_>) -> impl Iterator<Item = usize> {
        self.columns.list.iter().filter_map(move |(shape, column)| {
            let is_equal = match row.slot(shape.slot).ok()? {
                Slot::Payload(stored) => column.has_value(position, Some(stored)),
                Slot::Null => column.has_value(position, None),
                Slot::External(_) => false,
                Slot::Absent => shape.missing.is_none() && column.has_value(position, None),
            };
            is_equal.then_some(shape.slot)
        })
    }

    /// The rows of the columns whose keys lie in `span`.
    pub fn positions(&self, span: &Span) -> Range<usize> {
        self.keys.position(span.start.as_ref())..self.keys.position(span.end.as_ref())
    }

    pub fn bytes(&self) -> usize {
        let delta = self.delta.as_ref().map_or(0, |delta| delta.bytes());
        size_of::<Self>() + self.keys.bytes() + self.columns.bytes + delta
    }

    pub fn without_column(&self, slot: usize) -> Self {
        let others = self.columns.list.iter().filter(|(shape, _)| shape.slot != slot);
        Self { columns: ColumnSet::new(others.cloned().collect()), ..self.clone() }
    }

    /// With the columns of `other`, which was built from the same rows.
    pub fn with_columns_of(self, other: &Self) -> Self {
        if self.has_columns_of(other) {
            return self;
        }
        let own = self.columns.list.iter().filter(|(shape, _)| other.column(shape.slot).is_none());
        let columns = ColumnSet::new(own.chain(&other.columns.list).cloned().collect());
        let delta = self.delta.as_ref().map(|delta| Arc::new(delta.uncompared()));
        Self { columns, delta, ..self }
    }

    /// The same rows, which have not changed between `valid` and `at`.
    pub fn unchanged_at(&self, at: Timestamp) -> Self {
        let valid = at.min(*self.valid.start())..=at.max(*self.valid.end());
        Self { valid, ..self.clone() }
    }

    /// The segment at `at`, when the ascending spans `changed` have exactly `rows`.
    pub fn patched(&self, changed: &[Span], rows: &PackedRows, at: Timestamp) -> Self {
        let delta = Some(Arc::new(Delta::patched(self, changed, rows)));
        Self { valid: at..=at, delta, ..self.clone() }
    }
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
            if row.has_externals() {
                self.columns.retain(|(ordinal, _)| !row.is_external(self.code.slot(*ordinal)));
            }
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
        let stored_bytes = stored_bytes.min(shared_batch_bytes_max());
        let column = |(ordinal, builder): (usize, ColumnBuilder)| {
            let column = Column::new(builder.finish()).map_err(arrow_error)?;
            Ok((ordinal, Arc::new(column)))
        };
        let columns = columns.into_iter().map(column).collect::<SqlResult<_>>()?;
        let keys = Arc::new(Keys::new(&keys));
        Ok(Segment::new(code, span, origin, at..=at, stored_bytes, keys, columns))
    }
}

/// The rows of a full segment.
pub(super) fn segment_rows() -> usize {
    Limit::SegmentRows.of(SEGMENT_ROWS)
}

#[allow(clippy::needless_pass_by_value, reason = "for map_err")]
pub(super) fn arrow_error(error: ArrowError) -> SqlError {
    SqlError::internal(format!("column cache: {error}"))
}
