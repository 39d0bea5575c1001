//! An aggregate in the two steps of a distributed plan. The state of each group travels as one bytea, in Arrow's row format.

use arrow::array::{ArrayRef, AsArray, BooleanArray};
use arrow::datatypes::DataType;
use arrow::row::{RowConverter, SortField};
use datafusion_common::{Result, internal_err};
use datafusion_expr::{EmitTo, GroupsAccumulator};
use plan::physical::Step;
use std::sync::Arc;

pub(super) struct PackedStates {
    inner: Box<dyn GroupsAccumulator>,
    state_types: Vec<DataType>,
    step: Step,
}

impl PackedStates {
    pub fn new(inner: Box<dyn GroupsAccumulator>, state_types: Vec<DataType>, step: Step) -> Self {
        Self { inner, state_types, step }
    }

    fn converter(&self) -> Result<RowConverter> {
        Ok(RowConverter::new(self.state_types.iter().cloned().map(SortField::new).collect())?)
    }
}

impl GroupsAccumulator for PackedStates {
    fn update_batch(
        &mut self,
        values: &[ArrayRef],
        groups: &[usize],
        filter: Option<&BooleanArray>,
        total_groups: usize,
    ) -> Result<()> {
        if self.step != Step::Final {
            return self.inner.update_batch(values, groups, filter, total_groups);
        }
        let converter = self.converter()?;
        let (parser, packed) = (converter.parser(), values[0].as_binary::<i32>());
        let rows = (0..groups.len()).map(|row| parser.parse(packed.value(row)));
        self.inner.merge_batch(&converter.convert_rows(rows)?, groups, total_groups)
    }

    fn evaluate(&mut self, emit_to: EmitTo) -> Result<ArrayRef> {
        if self.step != Step::Partial {
            return self.inner.evaluate(emit_to);
        }
        let states = self.inner.state(emit_to)?;
        Ok(Arc::new(self.converter()?.convert_columns(&states)?.try_into_binary()?))
    }

    fn state(&mut self, emit_to: EmitTo) -> Result<Vec<ArrayRef>> {
        self.inner.state(emit_to)
    }

    fn merge_batch(
        &mut self,
        states: &[ArrayRef],
        groups: &[usize],
        total_groups: usize,
    ) -> Result<()> {
        self.inner.merge_batch(states, groups, total_groups)
    }

    fn convert_to_state(&self, _: &[ArrayRef], _: Option<&BooleanArray>) -> Result<Vec<ArrayRef>> {
        internal_err!("partial aggregation is never skipped")
    }

    fn size(&self) -> usize {
        self.inner.size()
    }
}
