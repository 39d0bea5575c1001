//! PostgreSQL's aggregates as functions of DataFusion.

use super::counts::{Counts, distinct_count};
use super::lower::BATCH_ROWS;
use super::packed_states::PackedStates;
use super::picks::picks;
use super::row_groups::Groups;
use super::sums::{ExactSum, FloatSum, Sums};
use crate::arrays::{arrow_type, compares_natively};
use arrow::array::{Array, ArrayRef, BooleanArray, new_empty_array};
use arrow::buffer::NullBuffer;
use arrow::datatypes::{DataType, Field, FieldRef};
use datafusion_common::{Result, ScalarValue, internal_err};
use datafusion_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion_expr::{
    Accumulator, AggregateUDFImpl, EmitTo, GroupsAccumulator, Signature, Volatility,
};
use datafusion_functions_aggregate_common::min_max::{MaxAccumulator, MinAccumulator};
use datum::SqlType;
use executor::rows::CallShape;
use expr::OwnedContext;
use parking_lot::Mutex;
use plan::physical::Step;
use std::cmp::Ordering as Order;
use std::fmt;
use std::hash::{Hash, Hasher};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

/// Which accumulator computes an aggregate.
pub(super) enum Method {
    Count,
    /// Of integers of this type, without GROUP BY.
    DistinctCount(DataType),
    /// Of integers, numerics or double precision.
    Sum {
        is_average: bool,
    },
    /// The value that compares so with all others, or else the first.
    Pick(Option<Order>),
    Rows(Arc<CallShape>, OwnedContext),
}

/// One call. It equals only itself.
pub(super) struct AggregateFunction {
    method: Method,
    result: SqlType,
    step: Step,
    signature: Signature,
    /// Runs that its accumulators have spilled.
    runs: Arc<AtomicU64>,
    /// Groups in one batch of a run.
    batch_rows: AtomicUsize,
}

impl AggregateFunction {
    pub fn new(method: Method, result: SqlType) -> Self {
        let signature = Signature::variadic_any(Volatility::Stable);
        let (runs, batch_rows) = (Arc::default(), BATCH_ROWS.into());
        Self { method, result, step: Step::Whole, signature, runs, batch_rows }
    }

    /// It gives its states as bytes instead of its results, or takes those instead of its arguments.
    pub fn in_step(self, step: Step) -> Self {
        Self { step, ..self }
    }

    /// To be called before its GROUP BY starts.
    pub fn set_batch_rows(&self, rows: usize) {
        self.batch_rows.store(rows, Ordering::Relaxed);
    }

    fn groups(&self) -> Result<Box<dyn GroupsAccumulator>> {
        let whole = self.whole_groups()?;
        Ok(match self.step {
            Step::Whole => whole,
            step => Box::new(PackedStates::new(whole, self.state_types(), step)),
        })
    }

    fn whole_groups(&self) -> Result<Box<dyn GroupsAccumulator>> {
        let result = self.result.clone();
        Ok(match &self.method {
            Method::Count => Box::new(Counts::default()),
            Method::DistinctCount(_) => return internal_err!("a distinct count has no groups"),
            Method::Sum { is_average } if result == SqlType::Float8 => {
                Box::new(Sums::<FloatSum>::new(*is_average, result))
            }
            Method::Sum { is_average } => Box::new(Sums::<ExactSum>::new(*is_average, result)),
            Method::Pick(order) => picks(*order, result),
            Method::Rows(shape, context) => {
                let batch_rows = self.batch_rows.load(Ordering::Relaxed);
                Box::new(Groups::new(shape.clone(), context.clone(), self.runs.clone(), batch_rows))
            }
        })
    }

    fn state_types(&self) -> Vec<DataType> {
        match &self.method {
            Method::Count => vec![DataType::Int64],
            Method::DistinctCount(ty) => vec![DataType::new_list(ty.clone(), true)],
            Method::Sum { .. } if self.result == SqlType::Float8 => {
                vec![DataType::Float64, DataType::Int64]
            }
            Method::Sum { .. } => vec![arrow_type(&SqlType::Numeric), DataType::Int64],
            Method::Pick(_) => vec![arrow_type(&self.result)],
            Method::Rows(..) => vec![DataType::LargeBinary],
        }
    }
}

impl fmt::Debug for AggregateFunction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl PartialEq for AggregateFunction {
    fn eq(&self, other: &Self) -> bool {
        std::ptr::eq(self, other)
    }
}

impl Eq for AggregateFunction {}

impl Hash for AggregateFunction {
    fn hash<H: Hasher>(&self, state: &mut H) {
        std::ptr::hash(self, state);
    }
}

impl AggregateUDFImpl for AggregateFunction {
    /// Not the function's own: DataFusion assumes the semantics of its `min` and `max` from the name, and asks for their
    /// state after every batch.
    fn name(&self) -> &'static str {
        "aggregate"
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(arrow_type(if self.step == Step::Partial { &SqlType::Bytea } else { &self.result }))
    }

    fn accumulator(&self, _: AccumulatorArgs<'_>) -> Result<Box<dyn Accumulator>> {
        match &self.method {
            Method::DistinctCount(ty) => return distinct_count(ty),
            Method::Pick(Some(order)) if compares_natively(&self.result) => {
                let ty = arrow_type(&self.result);
                return Ok(match order {
                    Order::Less => Box::new(MinAccumulator::try_new(&ty)?),
                    _ => Box::new(MaxAccumulator::try_new(&ty)?),
                });
            }
            _ => {}
        }
        let (mut groups, no_states) = (self.groups()?, self.state_types());
        groups.merge_batch(&Vec::from_iter(no_states.iter().map(new_empty_array)), &[], 1)?;
        Ok(Box::new(OneGroup { groups: Mutex::new(groups), zeros: Vec::new() }))
    }

    fn groups_accumulator_supported(&self, _: AccumulatorArgs<'_>) -> bool {
        true
    }

    fn create_groups_accumulator(
        &self,
        _: AccumulatorArgs<'_>,
    ) -> Result<Box<dyn GroupsAccumulator>> {
        self.groups()
    }

    fn state_fields(&self, args: StateFieldsArgs<'_>) -> Result<Vec<FieldRef>> {
        let field = |(at, ty)| Arc::new(Field::new(format!("{}[{at}]", args.name), ty, true));
        Ok(self.state_types().into_iter().enumerate().map(field).collect())
    }
}

/// Calls `add` for each row whose value is not NULL and that passes `filter`, until it fails.
#[inline]
pub(super) fn for_counted_rows<E>(
    values: &dyn Array,
    filter: Option<&BooleanArray>,
    mut add: impl FnMut(usize) -> Result<(), E>,
) -> Result<(), E> {
    let passing = filter.map(|own| NullBuffer::new(own.values().clone()));
    let passing = NullBuffer::union(passing.as_ref(), filter.and_then(Array::nulls));
    let counted = NullBuffer::union(values.nulls(), passing.as_ref());
    let all = counted.is_none().then_some((0, values.len()));
    // With this one call of `add`, the compiler inlines it.
    for (start, end) in counted.iter().flat_map(NullBuffer::valid_slices).chain(all) {
        for row in start..end {
            add(row)?;
        }
    }
    Ok(())
}

/// An aggregate without GROUP BY.
struct OneGroup {
    /// The lock only makes it `Sync`.
    groups: Mutex<Box<dyn GroupsAccumulator>>,
    /// The group of each row.
    zeros: Vec<usize>,
}

impl fmt::Debug for OneGroup {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("OneGroup")
    }
}

impl Accumulator for OneGroup {
    fn update_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        self.zeros.resize(values[0].len(), 0);
        self.groups.get_mut().update_batch(values, &self.zeros, None, 1)
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        ScalarValue::try_from_array(&self.groups.get_mut().evaluate(EmitTo::All)?, 0)
    }

    fn size(&self) -> usize {
        self.groups.lock().size()
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        self.groups
            .get_mut()
            .state(EmitTo::All)?
            .iter()
            .map(|own| ScalarValue::try_from_array(own, 0))
            .collect()
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        self.zeros.resize(states[0].len(), 0);
        self.groups.get_mut().merge_batch(states, &self.zeros, 1)
    }
}
