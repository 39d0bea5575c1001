//! `count`, a column at a time.

use arrow::array::{Array, ArrayRef, AsArray, BooleanArray, Int64Array};
use arrow::datatypes::{DataType, Int16Type, Int32Type, Int64Type};
use datafusion_common::{Result, internal_err};
use datafusion_expr::{Accumulator, EmitTo, GroupsAccumulator};
use datafusion_functions_aggregate_common::aggregate::count_distinct::PrimitiveDistinctCountAccumulator as Distinct;
use datafusion_functions_aggregate_common::aggregate::groups_accumulator::accumulate::accumulate_indices;
use std::sync::Arc;

/// By group.
#[derive(Default)]
pub(super) struct Counts(Vec<i64>);

impl GroupsAccumulator for Counts {
    fn update_batch(
        &mut self,
        values: &[ArrayRef],
        groups: &[usize],
        filter: Option<&BooleanArray>,
        total_groups: usize,
    ) -> Result<()> {
        self.0.resize(total_groups, 0);
        match (&mut self.0[..], filter) {
            ([only], None) => *only += (groups.len() - values[0].logical_null_count()) as i64,
            (counts, _) => {
                let nulls = values[0].logical_nulls();
                accumulate_indices(groups, nulls.as_ref(), filter, |group| counts[group] += 1);
            }
        }
        Ok(())
    }

    fn merge_batch(
        &mut self,
        states: &[ArrayRef],
        groups: &[usize],
        total_groups: usize,
    ) -> Result<()> {
        self.0.resize(total_groups, 0);
        for (group, count) in groups.iter().zip(states[0].as_primitive::<Int64Type>().values()) {
            self.0[*group] += count;
        }
        Ok(())
    }

    fn evaluate(&mut self, emit_to: EmitTo) -> Result<ArrayRef> {
        Ok(Arc::new(Int64Array::from(emit_to.take_needed(&mut self.0))))
    }

    fn state(&mut self, emit_to: EmitTo) -> Result<Vec<ArrayRef>> {
        Ok(vec![self.evaluate(emit_to)?])
    }

    fn convert_to_state(&self, _: &[ArrayRef], _: Option<&BooleanArray>) -> Result<Vec<ArrayRef>> {
        internal_err!("partial aggregation is never skipped")
    }

    fn size(&self) -> usize {
        self.0.capacity() * size_of::<i64>()
    }
}

/// `count(DISTINCT x)` of integers, without GROUP BY.
pub(super) fn distinct_count(ty: &DataType) -> Result<Box<dyn Accumulator>> {
    Ok(match ty {
        DataType::Int16 => Box::new(Distinct::<Int16Type>::new(ty)),
        DataType::Int32 => Box::new(Distinct::<Int32Type>::new(ty)),
        DataType::Int64 => Box::new(Distinct::<Int64Type>::new(ty)),
        _ => return internal_err!("{ty} is not an integer type"),
    })
}
