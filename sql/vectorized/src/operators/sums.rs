//! `sum` and `avg` of integers, numerics and double precision, a column at a time.
//!
//! The state of a group is its sum and its count, as two columns.

use super::aggregate::for_counted_rows;
use crate::arrays::{ColumnBuilder, decimals, read};
use crate::fault::from_sql;
use crate::kernels::Exact;
use arrow::array::{ArrayRef, AsArray, BooleanArray, Int64Array};
use arrow::datatypes::{Float64Type, Int64Type};
use datafusion_common::{Result, internal_err};
use datafusion_expr::{EmitTo, GroupsAccumulator};
use datum::{Datum, Numeric, SqlType};
use sql_error::{SqlError, SqlResult, sqlstate};
use std::sync::Arc;

pub(super) trait Sum: Default + Send + Sync + 'static {
    /// Of [`total`](Self::total).
    const TYPE: SqlType;

    /// Adds each of `values` that counts to the sum of its group. `weight`: how many values a row stands for. Returns the bytes by which
    /// the sums have grown.
    fn add_all(
        sums: &mut [(Self, i64)],
        values: &ArrayRef,
        groups: &[usize],
        filter: Option<&BooleanArray>,
        weight: impl Fn(usize) -> i64,
    ) -> SqlResult<usize>;

    fn total(&self) -> Datum;
}

pub(super) struct Sums<S> {
    /// By group: the sum and the count.
    sums: Vec<(S, i64)>,
    /// What those hold outside themselves, at most.
    heap_bytes: usize,
    is_average: bool,
    result: SqlType,
}

impl<S: Sum> Sums<S> {
    pub fn new(is_average: bool, result: SqlType) -> Self {
        Self { sums: Vec::new(), heap_bytes: 0, is_average, result }
    }

    fn take(&mut self, emit_to: EmitTo) -> Vec<(S, i64)> {
        let taken = emit_to.take_needed(&mut self.sums);
        self.heap_bytes =
            self.heap_bytes / (self.sums.len() + taken.len()).max(1) * self.sums.len();
        taken
    }

    fn result_of(&self, total: Datum, count: i64) -> SqlResult<Datum> {
        Ok(match total {
            _ if count == 0 => Datum::Null,
            Datum::Float8(total) if self.is_average => Datum::Float8(total / count as f64),
            Datum::Numeric(total) if self.is_average => {
                Datum::Numeric(total.div(&Numeric::from(count))?)
            }
            Datum::Numeric(total) if self.result == SqlType::Int8 => Datum::Int8(total.to_i64()?),
            total => total,
        })
    }
}

impl<S: Sum> GroupsAccumulator for Sums<S> {
    fn update_batch(
        &mut self,
        values: &[ArrayRef],
        groups: &[usize],
        filter: Option<&BooleanArray>,
        total_groups: usize,
    ) -> Result<()> {
        self.sums.resize_with(total_groups, Default::default);
        self.heap_bytes += from_sql(S::add_all(&mut self.sums, &values[0], groups, filter, |_| 1))?;
        Ok(())
    }

    fn merge_batch(
        &mut self,
        states: &[ArrayRef],
        groups: &[usize],
        total_groups: usize,
    ) -> Result<()> {
        self.sums.resize_with(total_groups, Default::default);
        let counts = states[1].as_primitive::<Int64Type>().values();
        self.heap_bytes +=
            from_sql(S::add_all(&mut self.sums, &states[0], groups, None, |row| counts[row]))?;
        Ok(())
    }

    fn evaluate(&mut self, emit_to: EmitTo) -> Result<ArrayRef> {
        let sums = self.take(emit_to);
        let mut column = ColumnBuilder::new(&self.result, sums.len());
        for (sum, count) in sums {
            from_sql(self.result_of(sum.total(), count).and_then(|value| column.append(&value)))?;
        }
        Ok(column.finish())
    }

    fn state(&mut self, emit_to: EmitTo) -> Result<Vec<ArrayRef>> {
        let sums = self.take(emit_to);
        let mut totals = ColumnBuilder::new(&S::TYPE, sums.len());
        from_sql(sums.iter().try_for_each(|(sum, _)| totals.append(&sum.total())))?;
        let counts = Int64Array::from_iter_values(sums.iter().map(|(_, count)| *count));
        Ok(vec![totals.finish(), Arc::new(counts)])
    }

    fn convert_to_state(&self, _: &[ArrayRef], _: Option<&BooleanArray>) -> Result<Vec<ArrayRef>> {
        internal_err!("partial aggregation is never skipped")
    }

    fn size(&self) -> usize {
        self.heap_bytes + self.sums.capacity() * size_of::<(S, i64)>()
    }
}

/// `mantissa × 10^-scale + rest`. Its scale is the largest of its values'.
#[derive(Default)]
pub(super) struct ExactSum {
    mantissa: i64,
    scale: u8,
    /// What has not fit.
    rest: Option<Box<Numeric>>,
}

impl ExactSum {
    /// Returns the bytes by which it has grown.
    #[inline]
    fn add(&mut self, mantissa: i64, scale: u8) -> usize {
        match self.mantissa.checked_add(mantissa) {
            Some(sum) if scale == self.scale => {
                self.mantissa = sum;
                0
            }
            _ if mantissa == 0 && scale < self.scale => 0,
            _ => self.add_unlike(mantissa, scale),
        }
    }

    fn add_unlike(&mut self, mantissa: i64, scale: u8) -> usize {
        let common = scale.max(self.scale);
        let lifted =
            |own: i64, from: u8| own.checked_mul(10i64.checked_pow((common - from).into())?);
        let both = lifted(self.mantissa, self.scale).zip(lifted(mantissa, scale));
        if let Some(sum) = both.and_then(|(own, other)| own.checked_add(other)) {
            (self.mantissa, self.scale) = (sum, common);
            return 0;
        }
        let full = Numeric::new(self.mantissa.into(), self.scale.into());
        (self.mantissa, self.scale) = (mantissa, scale);
        self.add_to_rest(&full)
    }

    fn add_to_rest(&mut self, number: &Numeric) -> usize {
        let bytes = |rest: &Numeric| Datum::Numeric(rest.clone()).size_bytes();
        let before = self.rest.as_deref().map_or(0, bytes);
        let rest = self.rest.get_or_insert_default();
        **rest = rest.add(number);
        bytes(rest).saturating_sub(before)
    }
}

impl Sum for ExactSum {
    const TYPE: SqlType = SqlType::Numeric;

    fn add_all(
        sums: &mut [(Self, i64)],
        values: &ArrayRef,
        groups: &[usize],
        filter: Option<&BooleanArray>,
        weight: impl Fn(usize) -> i64,
    ) -> SqlResult<usize> {
        let mut grown = 0;
        if let Some(numbers) = values.as_binary_view_opt() {
            let views = &numbers.views()[..];
            for_counted_rows(values, filter, |row| {
                let (sum, count) = &mut sums[groups[row]];
                *count += weight(row);
                if let Some((mantissa, scale)) = decimals::unpacked(views[row]) {
                    grown += sum.add(mantissa, scale);
                } else if let Datum::Numeric(number) = read(values, row, &SqlType::Numeric)? {
                    grown += sum.add_to_rest(&number);
                }
                Ok::<_, SqlError>(())
            })?;
            return Ok(grown);
        }
        let integers =
            Exact::of(values).ok_or_else(|| SqlError::internal("a sum of no numbers"))?.values;
        for_counted_rows(values, filter, |row| {
            let (sum, count) = &mut sums[groups[row]];
            *count += weight(row);
            grown += sum.add(integers[row], 0);
            Ok::<_, SqlError>(())
        })?;
        Ok(grown)
    }

    fn total(&self) -> Datum {
        let own = Numeric::new(self.mantissa.into(), self.scale.into());
        Datum::Numeric(self.rest.as_ref().map(|rest| rest.add(&own)).unwrap_or(own))
    }
}

#[derive(Default)]
pub(super) struct FloatSum(f64);

impl Sum for FloatSum {
    const TYPE: SqlType = SqlType::Float8;

    fn add_all(
        sums: &mut [(Self, i64)],
        values: &ArrayRef,
        groups: &[usize],
        filter: Option<&BooleanArray>,
        weight: impl Fn(usize) -> i64,
    ) -> SqlResult<usize> {
        let numbers = values.as_primitive::<Float64Type>().values();
        let added = for_counted_rows(values, filter, |row| {
            let (Self(sum), count) = &mut sums[groups[row]];
            let next = *sum + numbers[row];
            if next.is_infinite() && sum.is_finite() && numbers[row].is_finite() {
                return Err(());
            }
            (*sum, *count) = (next, *count + weight(row));
            Ok(())
        });
        added.map(|()| 0).map_err(|()| {
            SqlError::new(sqlstate::NUMERIC_VALUE_OUT_OF_RANGE, "value out of range: overflow")
        })
    }

    fn total(&self) -> Datum {
        Datum::Float8(self.0)
    }
}
