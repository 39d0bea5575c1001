//! The threshold of a top-N: once N rows have come, a row whose first key is worse than all of theirs is dropped at once. That happens in
//! each partition before the sort, and in the scans below.

use super::keys::KeyForm;
use super::lower::Lowered;
use super::stage::{Plan, filtered, mapped};
use crate::kernels::{Exact, bits};
use crate::runtime_filter::{RuntimeFilter, Threshold};
use arrow::array::BooleanArray;
use arrow::datatypes::DataType;
use datafusion_common::Result;
use expr::{Expr, OwnedContext};
use parking_lot::Mutex;
use plan::SortKey;
use std::collections::BinaryHeap;
use std::sync::Arc;

/// The plan of `input`, without rows that cannot be among the first `count`. The threshold must not reach scans whose rows go to
/// other nodes: those would see groups that have lost rows.
pub(super) fn thresholded(
    input: &Lowered,
    key: &SortKey,
    count: usize,
    reaches_scans: bool,
    eval: &OwnedContext,
) -> Result<Plan> {
    let form = KeyForm::ordering(key.expr.ty(), input.is_stored(&key.expr));
    let kernel = input.kernel(&key.expr, form, eval)?;
    let is_integer =
        matches!(kernel.arrow_type(), DataType::Int16 | DataType::Int32 | DataType::Int64);
    if !is_integer || key.expr.is_volatile() {
        return Ok(input.plan.clone());
    }
    let filter =
        Arc::new(RuntimeFilter::Threshold(Threshold::new(key.descending, key.nulls_first)));
    if let (Expr::Column { index, .. }, KeyForm::Itself | KeyForm::Mantissa(_)) = (&key.expr, form)
        && reaches_scans
    {
        input.push_down(*index, &filter)?;
    }
    // The ranks of the best rows so far, the worst on top.
    let best = Mutex::new(BinaryHeap::<i64>::new());
    Ok(mapped(input.plan.clone(), input.plan.schema(), move |batch| {
        let keys = kernel.values(&batch)?;
        let (RuntimeFilter::Threshold(threshold), Some(exact)) = (&*filter, Exact::of(&keys))
        else {
            return Ok(batch);
        };
        let candidates = filter.passing_in(&bits::filled(batch.num_rows(), true), &keys);
        let is_value = |row: &usize| exact.nulls.as_ref().is_none_or(|nulls| nulls.is_valid(*row));
        let mut best = best.lock();
        for rank in
            candidates.set_indices().filter(is_value).map(|row| threshold.rank(exact.values[row]))
        {
            if best.len() < count {
                best.push(rank);
            } else if let Some(mut worst) = best.peek_mut().filter(|worst| rank < **worst) {
                *worst = rank;
            }
        }
        if let Some(worst) = best.peek().filter(|_| best.len() == count) {
            threshold.lower_to(*worst);
        }
        drop(best);
        filtered(batch, &BooleanArray::new(filter.passing_in(&candidates, &keys), None))
    }))
}
