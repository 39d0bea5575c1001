//! Folding: merges the delta of a segment into its columns, without reading the row store.
//!
//! ```text
//! only updates         ─▶ encode the changed columns again; share the keys and the other columns
//! inserts or deletes   ─▶ encode the keys and all columns again; split a segment that has outgrown its size
//! ```
//!
//! The result has the same rows at the same timestamps, so a fold does not affect the scans of older snapshots.

use super::cache::ColumnCache;
use super::column::Column;
use super::delta::{Change, Delta, Slots, spliced};
use super::keys::Keys;
use super::segment::{Segment, arrow_error, segment_rows};
use arrow::array::{ArrayRef, AsArray, UInt32Array};
use arrow::compute::take;
use catalog::rows::RowView;
use core_domain::probes::CodeProbe;
use core_domain::{Key, PackedRows, Span};
use executor::table_code::TableCode;
use sql_base::memory::shared_batch_bytes_max;
use sql_error::SqlResult;
use std::sync::Arc;

/// A segment may exceed its size by one part in so many before it is split.
const GROWTH_SHARE: usize = 8;

/// Replaces a cached segment by its folded form, unless its delta changes meanwhile. The columns that `code` does not describe
/// are dropped, because their values cannot be read from the delta.
///
/// # Errors
/// XX001 if a row is damaged, or has a value that an outdated `code` cannot read.
pub(super) fn fold(cache: &ColumnCache, code: &TableCode, segment: &Segment) -> SqlResult<()> {
    let Some(delta) = segment.delta.as_deref() else { return Ok(()) };
    let mut rows = Vec::with_capacity(delta.rows.len());
    for ((_, value), change) in delta.iter() {
        rows.push((RowView::new(value)?, change));
    }
    let folding = Folding { code, segment, delta, rows };
    let parts = match delta.deleted.is_empty() && delta.changes.iter().all(|own| own.replaces) {
        true => vec![folding.with_same_keys()?],
        false => folding.with_new_keys()?,
    };
    let is_replaced = cache.replace(code.table.id, segment, parts);
    CodeProbe::SegmentFolded.reach_if(is_replaced);
    Ok(())
}

struct Folding<'a> {
    code: &'a TableCode,
    segment: &'a Segment,
    delta: &'a Delta,
    rows: Vec<(RowView<'a>, Change)>,
}

impl Folding<'_> {
    /// Those of the segment in which the delta has no external value.
    fn columns(&self) -> Vec<(usize, Arc<Column>)> {
        let mut columns = self.segment.columns_of(self.code);
        for (row, _) in self.rows.iter().filter(|(row, _)| row.has_externals()) {
            columns.retain(|(ordinal, _)| !row.is_external(self.code.slot(*ordinal)));
        }
        columns
    }

    fn with_same_keys(&self) -> SqlResult<Segment> {
        let mut columns = self.columns();
        for (ordinal, column) in &mut columns {
            let slots = Slots::of([self.code.slot(*ordinal)]);
            if self.delta.changes.iter().any(|change| change.affects(slots)) {
                *column = encoded(self.values(*ordinal, column)?)?;
            }
        }
        let Segment { span, keys, stored_bytes, .. } = self.segment;
        Ok(self.part(span.clone(), keys.clone(), columns, *stored_bytes))
    }

    fn with_new_keys(&self) -> SqlResult<Vec<Segment>> {
        let (keys, stored_bytes) = (self.keys(), self.stored_bytes());
        let count = part_count(keys.len(), segment_rows())
            .max(part_count(stored_bytes, shared_batch_bytes_max()))
            .min(keys.len().max(1));
        let rows_of = |part: usize| keys.len() * part / count..keys.len() * (part + 1) / count;
        let mut columns = vec![Vec::<(usize, Arc<Column>)>::new(); count];
        for (ordinal, column) in self.columns() {
            let all = self.values(ordinal, &column)?;
            if count == 1 {
                columns[0].push((ordinal, encoded(all)?));
                continue;
            }
            for (part, own) in columns.iter_mut().enumerate() {
                // A slice would keep the values of the other parts in memory.
                let rows = UInt32Array::from_iter_values(rows_of(part).map(|row| row as u32));
                own.push((ordinal, encoded(take(&all, &rows, None).map_err(arrow_error)?)?));
            }
        }
        let (mut parts, mut start) = (Vec::new(), self.segment.span.start.clone());
        for (part, columns) in columns.into_iter().enumerate() {
            let end = match part + 1 == count {
                true => self.segment.span.end.clone(),
                false => Key::from(keys.get(rows_of(part).end).0),
            };
            let own_keys: PackedRows = rows_of(part).map(|row| keys.get(row)).collect();
            let span = Span::new(std::mem::replace(&mut start, end.clone()), end);
            parts.push(self.part(
                span,
                Arc::new(Keys::new(&own_keys)),
                columns,
                stored_bytes / count,
            ));
        }
        Ok(parts)
    }

    /// The keys of all current rows, without values.
    fn keys(&self) -> PackedRows {
        let (old, mut all, mut key) = (&self.segment.keys, PackedRows::default(), Vec::new());
        let mut inserted = self.delta.iter().filter(|(_, change)| !change.replaces).peekable();
        let mut deleted = self.delta.deleted.iter().peekable();
        for row in 0..old.len() {
            while let Some(((own, _), _)) = inserted.next_if(|(_, own)| own.place as usize == row) {
                all.push(own, &[]);
            }
            if deleted.next_if(|own| **own as usize == row).is_none() {
                old.read(row, &mut key);
                all.push(&key, &[]);
            }
        }
        inserted.for_each(|((own, _), _)| all.push(own, &[]));
        all
    }

    /// An estimate: the sizes of the deleted and the replaced rows are not known.
    fn stored_bytes(&self) -> usize {
        let (len, deleted) = (self.segment.keys.len(), self.delta.deleted.len());
        let inserted = self.delta.iter().filter(|(_, change)| !change.replaces);
        let inserted: usize = inserted.map(|((key, value), _)| key.len() + value.len()).sum();
        self.segment.stored_bytes * (len - deleted) / len.max(1) + inserted
    }

    /// The current values of a column.
    fn values(&self, ordinal: usize, column: &Column) -> SqlResult<ArrayRef> {
        let old = column.decode(None).map_err(arrow_error)?;
        spliced(old, (self.code, ordinal), &self.rows, &self.delta.deleted)
    }

    fn part(
        &self,
        span: Span,
        keys: Arc<Keys>,
        columns: Vec<(usize, Arc<Column>)>,
        stored_bytes: usize,
    ) -> Segment {
        // Updates may have lengthened the values far beyond the estimate.
        let payload_bytes: usize = columns.iter().map(|(_, own)| own.payload_bytes()).sum();
        let (origin, valid) = (self.segment.origin, self.segment.valid.clone());
        Segment::new(self.code, span, origin, valid, stored_bytes.max(payload_bytes), keys, columns)
    }
}

fn encoded(array: ArrayRef) -> SqlResult<Arc<Column>> {
    // Views would keep the buffers of all earlier folds in memory.
    let compacted = array.as_binary_view_opt().map(|views| Arc::new(views.gc()) as ArrayRef);
    Column::new(compacted.unwrap_or(array)).map(Arc::new).map_err(arrow_error)
}

/// Into how many parts so many rows or bytes are split.
fn part_count(size: usize, size_max: usize) -> usize {
    if size > size_max + size_max / GROWTH_SHARE { size.div_ceil(size_max) } else { 1 }
}
