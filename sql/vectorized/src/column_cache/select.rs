//! The rows of a segment that pass a filter, as Arrow arrays in key order.

use super::delta::{Change, Slots, spliced};
use super::filter::all_matching;
use super::segment::{Segment, arrow_error};
use crate::arrays::rows as read_rows;
use crate::kernels::Program;
use crate::runtime_filter::RuntimeFilter;
use arrow::array::{Array, ArrayRef, BooleanArray, BooleanBufferBuilder, UInt32Array};
use arrow::buffer::BooleanBuffer;
use arrow::compute::filter;
use catalog::rows::{RowView, Slot};
use core_domain::Span;
use executor::stored_filter::StoredFilter;
use executor::table_code::TableCode;
use expr::{EvalContext, Expr};
use sql_base::Row;
use sql_error::{SqlError, SqlResult};
use std::sync::Arc;

/// A runtime filter that has dropped less than a quarter of a segment's rows is left out for so many segments.
const RESTING_SEGMENTS: usize = 7;
/// If at most one in so many rows fails, copying the runs between those is faster than gathering the others.
const GAP_SHARE: usize = 128;

/// What a scan wants of each row.
pub struct Query {
    pub code: Arc<TableCode>,
    /// The ordinals of the result's columns.
    pub output: Vec<usize>,
    pub stored: Arc<StoredFilter>,
    /// The rest of the filter, and the ordinals of its columns. It calls no routine and no volatile function.
    rest: Option<(Program, Vec<usize>)>,
    screens: Vec<Screen>,
}

/// A runtime filter on one column.
struct Screen {
    filter: Arc<RuntimeFilter>,
    slot: usize,
    /// It is not applied to so many more segments.
    rests_for: usize,
}

/// How many rows a segment had for a scan, and how many of those that passed its stored filter the runtime filters dropped.
pub(super) struct Examined {
    pub rows: usize,
    pub screened: usize,
}

/// The result's columns for some rows.
pub struct Columns {
    pub arrays: Vec<ArrayRef>,
    pub rows: usize,
}

/// The rows of a segment that pass the stored filter.
struct Passing<'s> {
    /// Among the rows of the columns.
    built: BooleanBuffer,
    /// The rows of the delta, which `built` does not include.
    changed: Vec<(RowView<'s>, Change)>,
    examined: Examined,
}

impl Query {
    /// `rest` is over the table's row. Each of `filters` has the position of its column in `output`.
    pub fn new(
        code: Arc<TableCode>,
        output: Vec<usize>,
        (stored, rest): (Arc<StoredFilter>, Option<&Expr>),
        filters: &[(usize, Arc<RuntimeFilter>)],
        eval: &EvalContext<'_>,
    ) -> Self {
        let rest = rest.map(|rest| {
            let (ordinals, mut placed) = (rest.columns(), rest.clone());
            placed.map_columns(&|ordinal| ordinals.partition_point(|own| *own < ordinal));
            (Program::new(&placed, eval), ordinals)
        });
        let screen = |(at, filter): &(usize, Arc<RuntimeFilter>)| Screen {
            filter: filter.clone(),
            slot: code.slot(output[*at]),
            rests_for: 0,
        };
        let screens = filters.iter().map(screen).collect();
        Self { code, output, stored, rest, screens }
    }

    /// Returns the result for `span`. `slots` has the columns of the output and of the whole filter. `None` if the filter cannot be
    /// tested on these columns, or fails. A scan of the rows then reports that, unless a LIMIT ends it before.
    ///
    /// # Errors
    /// XX001 if a value is damaged.
    pub(super) fn select(
        &mut self,
        segment: &Segment,
        span: &Span,
        slots: Slots,
        eval: &EvalContext<'_>,
    ) -> SqlResult<Option<(Columns, Examined)>> {
        let Some(Passing { built, mut changed, examined }) = self.passing(segment, span, slots)
        else {
            return Ok(None);
        };
        let built_rows = built.count_set_bits();
        if built_rows + changed.len() == 0 {
            return Ok(Some((Columns { arrays: Vec::new(), rows: 0 }, examined)));
        }
        let is_decoded = !self.output.is_empty() || self.rest.is_some();
        let (positions, gaps) = match is_decoded {
            true => positions_to_decode(built, &mut changed, segment.delta.is_some()),
            false => (None, Vec::new()),
        };
        let decode = |ordinal: &usize| {
            let column = segment.column(self.code.slot(*ordinal));
            let column = column.ok_or_else(|| SqlError::internal("a segment lacks a column"))?;
            let old = column.decode(positions.as_ref()).map_err(arrow_error)?;
            spliced(old, (&*self.code, *ordinal), &changed, &gaps)
        };
        let arrays = self.output.iter().map(decode).collect::<SqlResult<_>>()?;
        let mut result = Columns { arrays, rows: built_rows + changed.len() };
        if let Some((rest, ordinals)) = &self.rest {
            let input = |ordinal: &usize| match self.output.iter().position(|own| own == ordinal) {
                Some(at) => Ok(result.arrays[at].clone()),
                None => decode(ordinal),
            };
            let inputs = ordinals.iter().map(input).collect::<SqlResult<Vec<_>>>()?;
            let Ok(passes) = rest.holds(&inputs, result.rows, eval) else {
                return Ok(None);
            };
            result = result.filtered(&passes)?;
        }
        Ok(Some((result, examined)))
    }

    /// # Errors
    /// XX000 if a value is damaged.
    pub fn rows_of(&self, columns: &Columns) -> SqlResult<Vec<Row>> {
        read_rows(&columns.arrays, columns.rows, self.output.iter().map(|at| self.type_of(*at)))
    }

    fn passing<'s>(
        &mut self,
        segment: &'s Segment,
        span: &Span,
        slots: Slots,
    ) -> Option<Passing<'s>> {
        let (len, positions) = (segment.keys.len(), segment.positions(span));
        let mut built = match positions.len() == len {
            true => BooleanBuffer::new_set(len),
            false => BooleanBuffer::collect_bool(len, |row| positions.contains(&row)),
        };
        let (mut changed, mut examined, mut screened_changes) = (Vec::new(), 0, 0);
        if let Some(delta) = &segment.delta {
            let mut current = editable(&built);
            delta.deleted.iter().for_each(|place| current.set_bit(*place as usize, false));
            for (at, change) in delta.changes.iter().enumerate().filter(|own| own.1.affects(slots))
            {
                let (key, value) = delta.rows.get(at);
                if !span.contains_bytes(key) {
                    continue;
                }
                if change.replaces {
                    current.set_bit(change.place as usize, false);
                }
                examined += 1;
                let row = RowView::new(value).ok()?;
                if row.has_externals() && slots.intersects(Slots::external_in(&row)) {
                    return None;
                }
                if !self.stored.holds(&row)? {
                    continue;
                }
                match self.screens.iter().any(|screen| screen.excludes_row(segment, &row)) {
                    true => screened_changes += 1,
                    false => changed.push((row, *change)),
                }
            }
            built = current.finish();
        }
        examined += built.count_set_bits();
        let mut screened = built.count_set_bits();
        let built = match self.screens.iter().any(|screen| screen.excludes(segment)) {
            true => BooleanBuffer::new_unset(len),
            false => {
                let built = all_matching(self.stored.tests(), &|slot| segment.column(slot), built)?;
                screened = built.count_set_bits();
                self.screens.iter_mut().fold(built, |among, screen| screen.passing(segment, among))
            }
        };
        screened = screened - built.count_set_bits() + screened_changes;
        Some(Passing { built, changed, examined: Examined { rows: examined, screened } })
    }

    fn type_of(&self, ordinal: usize) -> &datum::SqlType {
        &self.code.table.columns[ordinal].ty.ty
    }
}

impl Screen {
    /// Whether the minimum and maximum show that it drops all rows of the columns.
    fn excludes(&self, segment: &Segment) -> bool {
        segment.column(self.slot).is_some_and(|column| {
            column.integers().is_some_and(|own| self.filter.excludes(own.min, own.max))
                && (column.nulls().is_none() || !self.filter.passes_null())
        })
    }

    /// The same for one row of the delta. Without it, every segment with a delta would give a top-N some rows to decode.
    fn excludes_row(&self, segment: &Segment, row: &RowView<'_>) -> bool {
        let (Some(column), Ok(Slot::Payload(stored))) =
            (segment.column(self.slot), row.slot(self.slot))
        else {
            return false;
        };
        column.integer_of(stored).is_some_and(|value| self.filter.excludes(value, value))
    }

    fn passing(&mut self, segment: &Segment, among: BooleanBuffer) -> BooleanBuffer {
        let column = segment.column(self.slot).and_then(|own| Some((own.integers()?, own.nulls())));
        let Some((integers, nulls)) = column.filter(|_| self.rests_for == 0) else {
            self.rests_for = self.rests_for.saturating_sub(1);
            return among;
        };
        let all = || integers.gather(None, |value| value);
        let passing = self.filter.passing(&among, nulls, |row| integers.get(row), all);
        if 4 * passing.count_set_bits() > 3 * among.count_set_bits() + among.len() / 64 {
            self.rests_for = RESTING_SEGMENTS;
        }
        passing
    }
}

impl Columns {
    /// Leaves it at most `rows` rows, and returns the others.
    pub fn split_off(&mut self, rows: usize) -> Option<Self> {
        let left = self.rows.checked_sub(rows).filter(|left| *left > 0)?;
        let arrays = self.arrays.iter().map(|array| array.slice(rows, left)).collect();
        self.arrays.iter_mut().for_each(|array| *array = array.slice(0, rows));
        self.rows = rows;
        Some(Self { arrays, rows: left })
    }

    fn filtered(&self, passes: &BooleanArray) -> SqlResult<Self> {
        let arrays = self.arrays.iter().map(|array| filter(array, passes).map_err(arrow_error));
        Ok(Self { arrays: arrays.collect::<SqlResult<_>>()?, rows: passes.true_count() })
    }
}

/// The rows of the columns to decode, `None` for all, and those of the decoded rows that are to be left out. It changes the places of
/// `changed` to positions among the decoded rows.
fn positions_to_decode(
    mut wanted: BooleanBuffer,
    changed: &mut [(RowView<'_>, Change)],
    has_delta: bool,
) -> (Option<UInt32Array>, Vec<u32>) {
    if !changed.is_empty() {
        // The old version of an updated row supplies the columns that have not changed.
        let mut with_old = editable(&wanted);
        for (_, change) in changed.iter().filter(|(_, change)| change.replaces) {
            with_old.set_bit(change.place as usize, true);
        }
        wanted = with_old.finish();
    }
    let unwanted = wanted.len() - wanted.count_set_bits();
    if unwanted == 0 {
        return (None, Vec::new());
    }
    if has_delta && unwanted <= wanted.len().div_ceil(GAP_SHARE) {
        let gaps = !&wanted;
        return (None, Vec::from_iter(gaps.set_indices_u32()));
    }
    let positions = UInt32Array::from_iter_values(wanted.set_indices_u32());
    for (_, change) in changed {
        change.place = positions.values().partition_point(|own| *own < change.place) as u32;
    }
    (Some(positions), Vec::new())
}

fn editable(mask: &BooleanBuffer) -> BooleanBufferBuilder {
    let mut copy = BooleanBufferBuilder::new(mask.len());
    copy.append_buffer(mask);
    copy
}
