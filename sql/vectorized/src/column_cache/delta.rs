//! The rows of a segment that have changed since its columns were built.
//!
//! ```text
//! keys      a  b  c  d  e
//! deleted            3           d was deleted
//! rows      b → …   f → …        whole stored rows
//! changes   1, replaces, {v}     b was updated, and only in the column v
//!           5, inserted
//! ```
//!
//! A scan that needs none of the columns that an update has changed reads the row from the columns, as if there were no delta.

use super::segment::{Segment, arrow_error, segment_rows};
use crate::arrays::ColumnBuilder;
use arrow::array::{Array, ArrayRef, MutableArrayData, make_array};
use catalog::rows::RowView;
use core_domain::{PackedRows, Span};
use executor::table_code::TableCode;
use sql_error::SqlResult;

/// A delta is due for folding once it has one in so many rows of a full segment, or so many bytes.
const DUE_SHARE: usize = 256;
const DUE_BYTES: usize = 16 << 10;

#[derive(Clone, Default)]
pub(super) struct Delta {
    /// The ascending positions in the columns whose keys no longer have a row.
    pub deleted: Vec<u32>,
    /// In key order.
    pub rows: PackedRows,
    /// One for each of `rows`.
    pub changes: Vec<Change>,
}

/// How a row of a delta relates to the columns.
#[derive(Clone, Copy)]
pub(super) struct Change {
    /// How many keys of the columns lie below it.
    pub place: u32,
    /// The columns have its key, at `place`.
    pub replaces: bool,
    /// Where its values may differ from those of the row that it replaces.
    slots: Slots,
}

/// A set of columns, by their slots. The last bit stands for all higher slots too.
#[derive(Clone, Copy)]
pub(super) struct Slots(u128);

impl Delta {
    /// The delta of `segment` when the ascending spans `changed` have exactly `rows`.
    pub fn patched(segment: &Segment, changed: &[Span], rows: &PackedRows) -> Self {
        let (none, mut new) = (Self::default(), Self::default());
        let old = segment.delta.as_deref().unwrap_or(&none);
        let is_changed = |key: &[u8]| {
            let after = changed.partition_point(|span| span.start.as_slice() <= key);
            changed[..after].last().is_some_and(|span| span.contains_bytes(key))
        };
        new.rows.reserve(old.rows.len() + rows.len(), old.rows.bytes() + rows.bytes());
        new.changes.reserve(old.rows.len() + rows.len());
        let mut fresh = rows.iter().peekable();
        for (row, change) in old.iter().filter(|(row, _)| !is_changed(row.0)) {
            while let Some(lower) = fresh.next_if(|own| own.0 < row.0) {
                new.push(lower, Change::of(segment, lower));
            }
            new.push(row, change);
        }
        fresh.for_each(|row| new.push(row, Change::of(segment, row)));

        let touched = changed.iter().flat_map(|span| segment.positions(span)).map(|at| at as u32);
        let is_deleted = |place: &u32| {
            let order = |own: &Change| (own.place, own.replaces);
            new.changes.binary_search_by_key(&(*place, true), order).is_err()
        };
        let mut deleted =
            Vec::from_iter(old.deleted.iter().copied().chain(touched).filter(is_deleted));
        deleted.sort_unstable();
        deleted.dedup();
        Self { deleted, ..new }
    }

    /// The same for a segment that has gained columns, with which its rows have not been compared.
    pub fn uncompared(&self) -> Self {
        let mut own = self.clone();
        own.changes.iter_mut().for_each(|change| change.slots = Slots::ALL);
        own
    }

    /// Each key and stored row, with its change.
    pub fn iter(&self) -> impl Iterator<Item = ((&[u8], &[u8]), Change)> {
        self.rows.iter().zip(self.changes.iter().copied())
    }

    /// Its size, in multiples of the size at which it is due for folding.
    pub fn load(&self) -> usize {
        let due_rows = (segment_rows() / DUE_SHARE).max(1);
        ((self.rows.len() + self.deleted.len()) / due_rows).max(self.rows.bytes() / DUE_BYTES)
    }

    pub fn bytes(&self) -> usize {
        let for_each_row = size_of::<Change>() + size_of::<[usize; 2]>();
        size_of_val(&*self.deleted) + self.rows.bytes() + self.rows.len() * for_each_row
    }

    fn push(&mut self, (key, value): (&[u8], &[u8]), change: Change) {
        self.rows.push(key, value);
        self.changes.push(change);
    }
}

impl Change {
    /// Whether a reader of `slots` needs the row of the delta.
    pub fn affects(&self, slots: Slots) -> bool {
        !self.replaces || self.slots.intersects(slots)
    }

    fn of(segment: &Segment, (key, value): (&[u8], &[u8])) -> Self {
        let place = segment.keys.position(key);
        let replaces = segment.keys.is_at(place, key);
        // The scan that needs a damaged row reports it.
        let slots = match RowView::new(value) {
            Ok(row) if replaces => Slots::all_except(segment.equal_slots(place, &row)),
            _ => Slots::ALL,
        };
        Self { place: place as u32, replaces, slots }
    }
}

impl Slots {
    const ALL: Self = Self(u128::MAX);
    const LAST: usize = 127;

    pub fn of(slots: impl IntoIterator<Item = usize>) -> Self {
        Self(slots.into_iter().fold(0, |bits, slot| bits | (1u128 << slot.min(Self::LAST))))
    }

    /// Those in which `row` has an external value. All if it is damaged.
    pub fn external_in(row: &RowView<'_>) -> Self {
        row.externals()
            .map_or(Self::ALL, |all| Self::of(all.iter().map(|(id, _)| usize::from(id.0) - 1)))
    }

    pub fn intersects(self, other: Self) -> bool {
        self.0 & other.0 != 0
    }

    fn all_except(slots: impl Iterator<Item = usize>) -> Self {
        Self(!Self::of(slots.filter(|slot| *slot < Self::LAST)).0)
    }
}

/// Applies rows of a delta to `old`, which has decoded values of the column `ordinal`, and removes the values at `gaps`. The places
/// of `rows` and the gaps are positions in `old`.
///
/// # Errors
/// XX001 if a row is damaged.
pub(super) fn spliced(
    old: ArrayRef,
    (code, ordinal): (&TableCode, usize),
    rows: &[(RowView<'_>, Change)],
    gaps: &[u32],
) -> SqlResult<ArrayRef> {
    let slots = Slots::of([code.slot(ordinal)]);
    let rows = Vec::from_iter(rows.iter().filter(|(_, change)| change.affects(slots)));
    if rows.is_empty() && gaps.is_empty() {
        return Ok(old);
    }
    let mut new = ColumnBuilder::new(&code.table.columns[ordinal].ty.ty, rows.len());
    // Each is a position in `old`, whether the value there is removed, and which new value comes before the next old one.
    let mut edits = Vec::from_iter(gaps.iter().map(|at| (*at as usize, true, None)));
    for (at, (row, change)) in rows.into_iter().enumerate() {
        new.append_column(code, row, ordinal)?;
        edits.push((change.place as usize, change.replaces, Some(at)));
    }
    edits.sort_unstable();

    let (old, new) = (old.to_data(), new.finish().to_data());
    let mut all = MutableArrayData::new(vec![&old, &new], false, old.len() + new.len());
    let mut passed = 0;
    for (place, removes, added) in edits {
        all.try_extend(0, passed, place).map_err(arrow_error)?;
        if let Some(at) = added {
            all.try_extend(1, at, at + 1).map_err(arrow_error)?;
        }
        passed = place + usize::from(removes);
    }
    all.try_extend(0, passed, old.len()).map_err(arrow_error)?;
    Ok(make_array(all.freeze()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_update_affects_only_the_readers_of_its_columns() {
        let slots = Slots::all_except([0, 2, 127, 300].into_iter());
        let update = Change { place: 0, replaces: true, slots };
        assert!(!update.affects(Slots::of([0, 2])) && !update.affects(Slots::of([])));
        // High slots share a bit, so they never count as unchanged.
        assert!([1, 127, 300].into_iter().all(|slot| update.affects(Slots::of([0, slot]))));
        assert!(Change { replaces: false, ..update }.affects(Slots::of([])));
    }
}
