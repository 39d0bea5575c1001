//! The rows of a segment that pass a filter, as Arrow arrays in key order.

use super::segment::{Segment, arrow_error};
use crate::error::{SqlError, SqlResult};
use crate::exec::outcome::Row;
use crate::exec::relational::{ColumnBuilder, read_rows};
use crate::exec::runtime_filter::RuntimeFilter;
use crate::exec::stored_filter::StoredFilter;
use crate::exec::table_code::TableCode;
use crate::exec::vector::Program;
use catalog::rows::RowView;
use core_domain::Span;
use datafusion::arrow::array::{
    Array, ArrayRef, BooleanArray, MutableArrayData, UInt32Array, make_array,
};
use datafusion::arrow::buffer::BooleanBuffer;
use datafusion::arrow::compute::filter;
use expr::{EvalContext, Expr};
use std::sync::Arc;

/// A runtime filter that has dropped less than a quarter of a segment's rows is left out for so many segments.
const RESTING_SEGMENTS: usize = 7;

/// What a scan wants of each row.
pub(crate) struct Query {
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
pub(crate) struct Columns {
    pub arrays: Vec<ArrayRef>,
    pub rows: usize,
}

/// The rows of a segment that pass the stored filter.
struct Passing<'s> {
    /// Among the rows of the columns.
    built: BooleanBuffer,
    /// The rows of the delta, each with its place.
    changed: Vec<(RowView<'s>, u32)>,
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

    /// Returns the result for `span`. `None` if the filter cannot be tested on these
    /// columns, or fails. A scan of the rows then reports that, unless a LIMIT ends it before.
    ///
    /// # Errors
    /// XX001 if a value is damaged.
    pub(super) fn select(
        &mut self,
        segment: &Segment,
        span: &Span,
        eval: &EvalContext<'_>,
    ) -> SqlResult<Option<(Columns, Examined)>> {
        let Some(Passing { built, changed, examined }) = self.passing(segment, span) else {
            return Ok(None);
        };
        let built_rows = built.count_set_bits();
        if built_rows + changed.len() == 0 {
            return Ok(Some((Columns { arrays: Vec::new(), rows: 0 }, examined)));
        }
        let is_decoded = !self.output.is_empty() || self.rest.is_some();
        let positions = (is_decoded && built_rows < built.len())
            .then(|| UInt32Array::from_iter_values(built.set_indices_u32()));
        let before = |(_, place): &(RowView<'_>, u32)| match &positions {
            Some(positions) => positions.values().partition_point(|position| position < place),
            None => *place as usize,
        };
        let places = Vec::from_iter(changed.iter().map(before));
        let decode = |ordinal: &usize| {
            let column = segment.column(self.code.slot(*ordinal));
            let column = column.ok_or_else(|| SqlError::internal("a segment lacks a column"))?;
            let old = column.decode(positions.as_ref()).map_err(arrow_error)?;
            if changed.is_empty() {
                return Ok(old);
            }
            let mut new = ColumnBuilder::new(self.type_of(*ordinal), changed.len());
            changed.iter().try_for_each(|(row, _)| new.append_column(&self.code, row, *ordinal))?;
            spliced(&old, &new.finish(), &places)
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

    fn passing<'s>(&mut self, segment: &'s Segment, span: &Span) -> Option<Passing<'s>> {
        let (len, positions) = (segment.keys.len(), segment.positions(span));
        let mut built = match positions.len() == len {
            true => BooleanBuffer::new_set(len),
            false => BooleanBuffer::collect_bool(len, |row| positions.contains(&row)),
        };
        let (mut changed, mut examined) = (Vec::new(), 0);
        if let Some(delta) = &segment.delta {
            built = &built & &delta.kept;
            let rows = delta.rows.iter().zip(&delta.places);
            for ((_, value), place) in rows.filter(|((key, _), _)| span.contains_bytes(key)) {
                let row = RowView::new(value).ok()?;
                changed.extend(self.stored.holds(&row)?.then_some((row, *place)));
                examined += 1;
            }
        }
        examined += built.count_set_bits();
        let mut screened = built.count_set_bits();
        let built = match self.screens.iter().any(|screen| screen.excludes(segment)) {
            true => BooleanBuffer::new_unset(len),
            false => {
                let built = self.stored.matching(&|slot| segment.column(slot), built)?;
                screened = built.count_set_bits();
                self.screens.iter_mut().fold(built, |among, screen| screen.passing(segment, among))
            }
        };
        screened -= built.count_set_bits();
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

/// `old`, with each value of `new` after as many of its values as `places` says.
fn spliced(old: &ArrayRef, new: &ArrayRef, places: &[usize]) -> SqlResult<ArrayRef> {
    let [old, new] = [old, new].map(|array| array.to_data());
    let mut all = MutableArrayData::new(vec![&old, &new], false, old.len() + new.len());
    let mut copied = 0;
    for (at, place) in places.iter().enumerate() {
        all.try_extend(0, copied, *place).map_err(arrow_error)?;
        all.try_extend(1, at, at + 1).map_err(arrow_error)?;
        copied = *place;
    }
    all.try_extend(0, copied, old.len()).map_err(arrow_error)?;
    Ok(make_array(all.freeze()))
}
