//! GROUP BY and DISTINCT as DataFusion's aggregates.
//!
//! ```text
//! few groups    each partition aggregates its own rows, and one thread merges their states
//! many groups   the rows are dealt out by their keys, and each partition aggregates its own groups
//! ```

use super::aggregate::{AggregateFunction, Method};
use super::exchange::{gathered, hashed};
use super::keys::KeyForm;
use super::lower::{Lowered, Lowering, Slot, forget_targets, may_widen, reading};
use super::stage::{Plan, checked, partitions};
use super::{source, widths};
use crate::arrays::{arrow_type, compares_natively};
use crate::runtime_filter::RuntimeFilters;
use datafusion_common::Result;
use datafusion_expr::AggregateUDF;
use datafusion_physical_expr::PhysicalExpr;
use datafusion_physical_expr::aggregate::{AggregateExprBuilder, AggregateFunctionExpr};
use datafusion_physical_expr::expressions::lit;
use datafusion_physical_plan::aggregates::{AggregateExec, AggregateMode, PhysicalGroupBy};
use datum::SqlType;
use executor::rows::shape_of;
use expr::Expr;
use plan::AggregateCall;
use plan::physical::{Aggregate, Step};
use sql_base::memory;
use std::cmp::Ordering;
use std::sync::Arc;

/// Groups are few if there are at most so many, with at least so many rows each.
const FEW_GROUPS_MAX: f64 = 100_000.0;
const FEW_GROUP_ROWS_MIN: f64 = 16.0;

/// What a hash table takes for each group, key and call, roughly.
const GROUP_PART_BYTES: usize = 32;
/// Rows are dealt out only if the tables are expected to fit this share of the budget. Tables that spill would compete for it.
const DEALT_SHARE: usize = 2;

type Physical = Arc<dyn PhysicalExpr>;

/// The estimates of one GROUP BY.
#[derive(Clone, Copy)]
struct Sizes {
    rows: f64,
    groups: f64,
}

#[derive(Clone)]
struct Call {
    sql: AggregateCall,
    /// That of its function, except that counts are merged by `sum`.
    name: &'static str,
    /// `Whole`, unless it gives or takes states as bytes.
    step: Step,
}

impl Call {
    fn new(sql: AggregateCall, step: Step) -> Self {
        let own = sql.function.def.name;
        let (name, step) = match (step, sql.merged_by()) {
            _ if sql.distinct => (own, Step::Whole),
            (Step::Final, Some(merging)) => (merging, Step::Whole),
            (_, Some(_)) => (own, Step::Whole),
            (step, None) => (own, step),
        };
        Self { sql, name, step }
    }
}

/// What DataFusion computes for each group.
#[derive(Default)]
struct Outputs {
    keys: Vec<(Physical, String)>,
    calls: Vec<Arc<AggregateFunctionExpr>>,
    filters: Vec<Option<Physical>>,
}

impl Lowering {
    /// `groups`: how many are expected.
    pub(super) fn aggregate(&mut self, plan: &Aggregate, groups: f64) -> Result<Lowered> {
        let (keys, mut calls) = (&plan.groups, plan.calls.clone());
        let exprs = Vec::from_iter(calls.iter_mut().flat_map(AggregateCall::exprs_mut));
        let is_volatile = exprs.iter().any(|expr| expr.is_volatile());
        let needed = reading(keys.iter().chain(exprs.iter().map(|expr| &**expr)));
        let mut input = self.lower_input(&plan.input, &needed, plan.is_parallel)?;
        if is_volatile {
            forget_targets(&mut input.slots);
        }
        let sizes = Sizes { rows: plan.input.estimate.rows, groups };
        let input = self.guard_arguments(input, plan, &mut calls)?;
        let calls = Vec::from_iter(calls.into_iter().map(|sql| Call::new(sql, plan.step)));
        let Lowered { plan, slots } = match counted_distinctly(keys, &calls) {
            Some(counted) => self.group_twice(input, keys, counted, &calls, sizes)?,
            None => self.group(input, keys, &calls, sizes)?,
        };
        Ok(Lowered { plan: if self.is_parallel { plan } else { gathered(plan) }, slots })
    }

    /// Groups by `counted` too, and then merges those groups. Unlike sets of distinct values, that can spill and run on all cores.
    fn group_twice(
        &self,
        input: Lowered,
        groups: &[Expr],
        counted: &Expr,
        calls: &[Call],
        sizes: Sizes,
    ) -> Result<Lowered> {
        let keys = Vec::from_iter(groups.iter().chain([counted]).cloned());
        let others = Vec::from_iter(calls.iter().filter(|call| !call.sql.distinct).cloned());
        let input = self.group(input, &keys, &others, Sizes { groups: sizes.rows, ..sizes })?;
        let types = keys.iter().map(Expr::ty).chain(others.iter().map(|call| &call.sql.ty));
        let columns =
            Vec::from_iter(types.enumerate().map(|(at, ty)| Expr::column(at, ty.clone())));
        let mut results = columns[keys.len()..].iter();
        let merging = |Call { sql, name, step }: &Call| {
            let (name, argument) = match (*name, sql.distinct) {
                (name, true) => (name, columns.get(groups.len())),
                ("count", false) => ("sum", results.next()),
                (name, false) => (name, results.next()),
            };
            let args = Vec::from_iter(argument.cloned());
            Call {
                name,
                step: *step,
                sql: AggregateCall { args, distinct: false, filter: None, ..sql.clone() },
            }
        };
        self.group(
            input,
            &columns[..groups.len()],
            &Vec::from_iter(calls.iter().map(merging)),
            sizes,
        )
    }

    /// Its fields: [groups][calls]. A group whose values are not their own key is shown by its first value.
    fn group(
        &self,
        input: Lowered,
        groups: &[Expr],
        calls: &[Call],
        sizes: Sizes,
    ) -> Result<Lowered> {
        let (eval, filters) = (&self.context.eval, Arc::new(RuntimeFilters::default()));
        let (mut outputs, mut slots) = (Outputs::default(), Vec::new());
        for (at, group) in groups.iter().enumerate() {
            let form = KeyForm::equality(group.ty(), input.is_stored(group));
            outputs.keys.push((input.physical(group, form, eval)?, format!("k{at}")));
            slots.push(Some(match (group, form) {
                (Expr::Column { index, .. }, KeyForm::Itself) => {
                    let mut slot = Slot { at, ..input.slot(*index)?.clone() };
                    // A scan may drop only some rows of a group. Such a group must not be seen.
                    slot.targets.push((filters.clone(), at));
                    slot
                }
                (_, KeyForm::Itself) => Slot { at, ..Slot::default() },
                _ => {
                    let first =
                        AggregateFunction::new(Method::Pick(None), group.sql_type().clone());
                    let arguments = vec![input.physical(group, KeyForm::Itself, eval)?];
                    let call = AggregateExprBuilder::new(Arc::new(first.into()), arguments);
                    Slot { at: groups.len() + outputs.add(call, None, &input)?, ..Slot::default() }
                }
            }));
        }
        for call in calls {
            let filter =
                call.sql.filter.as_ref().map(|own| input.physical(own, KeyForm::Itself, eval));
            let at = outputs.add(
                self.call(call, !groups.is_empty(), &input)?,
                filter.transpose()?,
                &input,
            )?;
            slots.push(Some(Slot { at: groups.len() + at, ..Slot::default() }));
        }
        let keeps_rows = calls.iter().any(|call| call.sql.distinct || !call.sql.order.is_empty());
        let few_max = FEW_GROUPS_MAX.min(sizes.rows / FEW_GROUP_ROWS_MIN).max(FEW_GROUP_ROWS_MIN);
        let parts = 1 + outputs.keys.len() + outputs.calls.len();
        let entries = if keeps_rows { sizes.rows / parts as f64 } else { sizes.groups };
        let fits = entries * (parts * GROUP_PART_BYTES + self.row_bytes) as f64
            <= (memory::budget() / DEALT_SHARE) as f64;
        let plan = if partitions(&input.plan) == 1 {
            outputs.aggregating(input.plan)?
        } else if sizes.groups <= few_max && !keeps_rows {
            outputs.aggregating_in_two_steps(input.plan)?
        } else if fits && !groups.is_empty() && !groups.iter().any(may_widen) {
            let keys = outputs.keys.iter().map(|(key, _)| key.clone()).collect();
            outputs.aggregating(hashed(input.plan, keys))?
        } else {
            outputs.aggregating(gathered(input.plan))?
        };
        Ok(Lowered { plan: source::screened(checked(plan, &eval.facts), filters), slots })
    }

    /// DataFusion computes the arguments of grouped aggregates for all rows, and applies FILTER afterwards. So each
    /// filter becomes a column, and arguments are computed only where that is true.
    fn guard_arguments(
        &self,
        input: Lowered,
        plan: &Aggregate,
        calls: &mut [AggregateCall],
    ) -> Result<Lowered> {
        if calls.iter().all(|call| call.filter.is_none()) {
            return Ok(input);
        }
        let fields = plan.input.fields.iter().zip(&input.slots).enumerate();
        let passed = fields
            .map(|(at, (field, slot))| slot.as_ref().map(|_| Expr::column(at, field.ty.clone())));
        let mut columns = Vec::from_iter(passed);
        for call in calls {
            let Some(filter) = &mut call.filter else { continue };
            let passes = Expr::column(columns.len(), SqlType::Bool);
            columns.push(Some(std::mem::replace(filter, passes.clone())));
            let values = call.args.iter_mut().chain(call.order.iter_mut().map(|key| &mut key.expr));
            for value in
                values.filter(|value| !matches!(value, Expr::Column { .. } | Expr::Const(..)))
            {
                let (branches, ty) = (vec![(passes.clone(), value.clone())], value.ty().clone());
                *value = Expr::Case { branches, otherwise: None, ty };
            }
        }
        input.project(&Vec::from_iter(columns.iter().map(Option::as_ref)), &self.context.eval)
    }

    fn call(
        &self,
        Call { sql: call, name, step }: &Call,
        is_grouped: bool,
        input: &Lowered,
    ) -> Result<AggregateExprBuilder> {
        let values = call.args.iter().chain(call.order.iter().map(|key| &key.expr));
        let values = values.map(|value| input.physical(value, KeyForm::Itself, &self.context.eval));
        let mut arguments = values.collect::<Result<Vec<_>>>()?;
        if arguments.is_empty() {
            arguments.push(lit(true));
        }
        let ours = |method| {
            Arc::new(AggregateUDF::from(
                AggregateFunction::new(method, call.ty.ty.clone()).in_step(*step),
            ))
        };
        let by_rows = || ours(Method::Rows(shape_of(call), self.context.eval.clone()));
        let is_plain = call.order.is_empty()
            && call.function.order.is_none()
            && call.function.routine.is_none();
        // Both steps must choose the same method.
        let ty = match step {
            Step::Whole => call.args.first().map(Expr::ty),
            Step::Partial | Step::Final => call.function.arg_types.first(),
        };
        let (name, ty) = (*name, ty.map_or(&SqlType::Bool, |ty| &ty.ty));
        let is_number = ty.is_integer() || matches!(ty, SqlType::Numeric | SqlType::Float8);
        let function = match name {
            _ if !is_plain => by_rows(),
            "count" if !call.distinct => ours(Method::Count),
            // DataFusion's distinct counts of several groups free no memory when they spill.
            "count" if ty.is_integer() && !is_grouped => {
                ours(Method::DistinctCount(arrow_type(ty)))
            }
            _ if call.distinct => by_rows(),
            "min" if is_number || compares_natively(ty) => ours(Method::Pick(Some(Ordering::Less))),
            "max" if is_number || compares_natively(ty) => {
                ours(Method::Pick(Some(Ordering::Greater)))
            }
            "sum" | "avg" if is_number => ours(Method::Sum { is_average: name == "avg" }),
            _ => by_rows(),
        };
        Ok(AggregateExprBuilder::new(function, arguments))
    }
}

impl Outputs {
    /// Returns its place among the calls.
    fn add(
        &mut self,
        call: AggregateExprBuilder,
        filter: Option<Physical>,
        input: &Lowered,
    ) -> Result<usize> {
        let at = self.calls.len();
        self.calls
            .push(Arc::new(call.schema(input.plan.schema()).alias(format!("a{at}")).build()?));
        self.filters.push(filter);
        Ok(at)
    }

    /// Each partition by itself.
    fn aggregating(self, input: Plan) -> Result<Plan> {
        let mode = if partitions(&input) == 1 {
            AggregateMode::Single
        } else {
            AggregateMode::SinglePartitioned
        };
        let (keys, schema) = (PhysicalGroupBy::new_single(self.keys), input.schema());
        Ok(widths::of_any_width(AggregateExec::try_new(
            mode,
            keys,
            self.calls,
            self.filters,
            input,
            schema,
        )?))
    }

    fn aggregating_in_two_steps(self, input: Plan) -> Result<Plan> {
        let (keys, schema) = (PhysicalGroupBy::new_single(self.keys), input.schema());
        let (merged_keys, unfiltered) = (keys.as_final(), vec![None; self.calls.len()]);
        let partial = AggregateExec::try_new(
            AggregateMode::Partial,
            keys,
            self.calls.clone(),
            self.filters,
            input,
            schema.clone(),
        )?;
        let states = gathered(widths::of_any_width(partial));
        let merged = AggregateExec::try_new(
            AggregateMode::Final,
            merged_keys,
            self.calls,
            unfiltered,
            states,
            schema,
        )?;
        Ok(widths::of_any_width(merged))
    }
}

/// `x`, if some calls are `count(DISTINCT x)`, and all others can be merged from their results for each `x`.
fn counted_distinctly<'c>(groups: &[Expr], calls: &'c [Call]) -> Option<&'c Expr> {
    let [counted] = calls.iter().find(|call| call.sql.distinct)?.sql.args.as_slice() else {
        return None;
    };
    let fits = |Call { name, sql, step }: &Call| {
        let is_mergeable = match *name {
            _ if *step != Step::Whole => false,
            "count" if sql.distinct => sql.filter.is_none() && sql.args.first() == Some(counted),
            // Without a group, the sum of no counts would be NULL.
            _ if sql.distinct || groups.is_empty() => false,
            "count" | "min" | "max" => true,
            "sum" => matches!(sql.ty.ty, SqlType::Int8 | SqlType::Numeric),
            _ => false,
        };
        is_mergeable && sql.function.routine.is_none() && sql.order.is_empty()
    };
    let is_key = !counted.is_volatile() && datum::memcmp::is_indexable(counted.sql_type());
    (is_key && calls.iter().all(fits)).then_some(counted)
}
