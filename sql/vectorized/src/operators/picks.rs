//! Aggregates that pick one of their values: `min`, `max`, and the value that shows a group's key.

use super::aggregate::for_counted_rows;
use crate::arrays::{ColumnBuilder, arrow_type, decimals, read};
use crate::fault::from_sql;
use crate::kernels::ordered_bits;
use arrow::array::{ArrayRef, ArrowNativeTypeOp, ArrowPrimitiveType, AsArray, BooleanArray};
use arrow::datatypes::{DataType, Float64Type, Int16Type, Int32Type, Int64Type};
use datafusion_common::{Result, internal_err};
use datafusion_expr::{EmitTo, GroupsAccumulator};
use datafusion_functions_aggregate_common::aggregate::groups_accumulator::prim_op::PrimitiveGroupsAccumulator;
use datum::{Datum, Numeric, SqlType};
use std::cmp::Ordering;

struct Picks {
    /// A value replaces its group's if it compares so with it. With `None`, the first stays.
    order: Option<Ordering>,
    ty: SqlType,
    /// By group.
    best: Vec<Datum>,
    /// What those hold outside themselves.
    bytes: usize,
}

pub(super) fn picks(order: Option<Ordering>, ty: SqlType) -> Box<dyn GroupsAccumulator> {
    match (order, arrow_type(&ty)) {
        (Some(order), DataType::Int16) => of_integers::<Int16Type>(order),
        (Some(order), DataType::Int32) => of_integers::<Int32Type>(order),
        (Some(order), DataType::Int64) => of_integers::<Int64Type>(order),
        _ => Box::new(Picks { order, ty, best: Vec::new(), bytes: 0 }),
    }
}

fn of_integers<T: ArrowPrimitiveType<Native: Ord> + Send>(
    order: Ordering,
) -> Box<dyn GroupsAccumulator> {
    let is_min = order.is_lt();
    let pick = move |best: &mut T::Native, value: T::Native| {
        *best = if is_min { value.min(*best) } else { value.max(*best) };
    };
    let worst = if is_min { T::Native::MAX_TOTAL_ORDER } else { T::Native::MIN_TOTAL_ORDER };
    Box::new(
        PrimitiveGroupsAccumulator::<T, _>::new(&T::DATA_TYPE, pick).with_starting_value(worst),
    )
}

impl GroupsAccumulator for Picks {
    fn update_batch(
        &mut self,
        values: &[ArrayRef],
        groups: &[usize],
        filter: Option<&BooleanArray>,
        total_groups: usize,
    ) -> Result<()> {
        let (Self { order, ty, best, bytes }, values) = (self, &values[0]);
        best.resize(total_groups, Datum::Null);
        let floats = values.as_primitive_opt::<Float64Type>().map(|own| &own.values()[..]);
        let numerics = values.as_binary_view_opt().map(|own| &own.views()[..]);
        let texts = values.as_string_opt::<i32>();
        // Without decoding the value, where that is possible.
        let compare = |row: usize, best: &Datum| match best {
            Datum::Float8(best) => Some(ordered_bits(floats?[row]).cmp(&ordered_bits(*best))),
            Datum::Text(best) => Some(texts?.value(row).cmp(&**best)),
            Datum::Numeric(best) => {
                let (mantissa, scale) = decimals::unpacked(numerics?[row])?;
                Some(Numeric::new(mantissa.into(), scale.into()).cmp(best))
            }
            _ => None,
        };
        from_sql(for_counted_rows(values, filter, |row| {
            let best = &mut best[groups[row]];
            let may_win = |order| compare(row, best).is_none_or(|own| own == order);
            if best.is_null() || order.is_some_and(may_win) {
                let value = read(values, row, ty)?;
                if best.is_null() || *order == Some(datum::compare_as(ty, &value, best)) {
                    *bytes = *bytes + held_bytes(&value) - held_bytes(best);
                    *best = value;
                }
            }
            Ok(())
        }))
    }

    fn merge_batch(
        &mut self,
        states: &[ArrayRef],
        groups: &[usize],
        total_groups: usize,
    ) -> Result<()> {
        self.update_batch(states, groups, None, total_groups)
    }

    fn evaluate(&mut self, emit_to: EmitTo) -> Result<ArrayRef> {
        let taken = emit_to.take_needed(&mut self.best);
        let mut column = ColumnBuilder::new(&self.ty, taken.len());
        for value in taken {
            self.bytes -= held_bytes(&value);
            from_sql(column.append(&value))?;
        }
        Ok(column.finish())
    }

    fn state(&mut self, emit_to: EmitTo) -> Result<Vec<ArrayRef>> {
        Ok(vec![self.evaluate(emit_to)?])
    }

    fn convert_to_state(&self, _: &[ArrayRef], _: Option<&BooleanArray>) -> Result<Vec<ArrayRef>> {
        internal_err!("partial aggregation is never skipped")
    }

    fn size(&self) -> usize {
        self.bytes + self.best.capacity() * size_of::<Datum>()
    }
}

fn held_bytes(value: &Datum) -> usize {
    value.size_bytes().saturating_sub(size_of::<Datum>())
}
