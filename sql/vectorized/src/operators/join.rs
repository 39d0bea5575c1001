//! Lowers hash joins: their keys, columns and runtime filters.

use super::distributed::Participant;
use super::exchange::gathered;
use super::hash_join::HashJoin;
use super::kernel::Kernel;
use super::keys::KeyForm;
use super::lower::{Lowered, Lowering, Needed, Slot, compacted, forget_targets, reading};
use super::stage::{checked, schema_of};
use crate::arrays::arrow_type;
use crate::runtime_filter::RuntimeFilter;
use sql_base::memory;

use arrow::datatypes::DataType;

use datafusion_common::config::ConfigOptions;
use datafusion_common::{JoinSide, JoinType as DfJoinType, Result};
use datafusion_physical_plan::coop::CooperativeExec;
use datafusion_physical_plan::joins::utils::{ColumnIndex, JoinFilter};

use expr::{Expr, OwnedContext};

use plan::keys::key_column;
use plan::physical::{Join, JoinMethod, JoinType, Routing};
use std::sync::{Arc, OnceLock};

/// A join with more keys runs on the row executor: DataFusion compares each key with each while it plans.
const KEYS_MAX: usize = 32;

/// A join can make any number of rows of few, so it yields to the runtime now and then. Of joins below each other, one in so many does.
/// Each takes from the task's budget (128 in Tokio) before it polls its input, so a long chain of them would never get a row.
const JOINS_PER_YIELD: usize = 16;

/// A join on one integer uses an array as its table, if that has at most one entry for so many bytes of the memory budget, or if at
/// least this share of its entries is used.
const BUDGET_PER_ARRAY_ENTRY: usize = 4096;
const ARRAY_DENSITY_MIN: f64 = 0.08;

pub(super) fn configure(options: &mut ConfigOptions) {
    options.execution.perfect_hash_join_small_build_threshold =
        memory::budget() / BUDGET_PER_ARRAY_ENTRY;
    options.execution.perfect_hash_join_min_key_density = ARRAY_DENSITY_MIN;
}

pub(super) fn is_hash_join(join: &Join) -> bool {
    join.method != JoinMethod::Lookup
        && !join.keeps_order
        && (1..=KEYS_MAX).contains(&join.on.len())
}

impl Lowering {
    pub(super) fn join(&mut self, join: &Join, needed: &Needed) -> Result<Lowered> {
        let ([of_left, of_right], hashes_left) =
            (needed_below(join, needed), join.method == JoinMethod::HashLeft);
        self.joins += 1;
        let (left, right) =
            (self.lower(&join.left, &of_left)?, self.lower(&join.right, &of_right)?);
        self.joins -= 1;

        let eval = &self.context.eval;
        let (build, probe) = if hashes_left { (&left, &right) } else { (&right, &left) };
        let (mut on, mut filters) = (Vec::new(), Vec::new());
        let has_all_keys = !matches!(join.hashed_routing(), Some(Routing::Repartition(_)));
        for (a, b) in &join.on {
            let (hashed, probing) = if hashes_left { (a, b) } else { (b, a) };
            let is_stored = build.is_stored(hashed) && probe.is_stored(probing) && a.ty() == b.ty();
            let form = KeyForm::equality(a.ty(), is_stored);
            on.push((build.physical(hashed, form, eval)?, probe.physical(probing, form, eval)?));
            if let Some(field) = integer_column(probing).filter(|_| drops_unmatched_probes(join))
                && has_all_keys
                && !probe.slot(field)?.targets.is_empty()
            {
                let filter = Arc::new(RuntimeFilter::Keys(OnceLock::new()));
                probe.push_down(field, &filter)?;
                filters.push((build.kernel(hashed, KeyForm::Itself, eval)?, filter));
            }
        }
        let filter =
            join.filter.as_ref().map(|own| join_filter(own, [&left, &right], hashes_left, eval));
        let kind = match join.kind {
            JoinType::Inner => DfJoinType::Inner,
            JoinType::Left => DfJoinType::Left,
            JoinType::Full => DfJoinType::Full,
            JoinType::Semi => DfJoinType::LeftSemi,
            JoinType::Anti => DfJoinType::LeftAnti,
        };
        let kind = if hashes_left { kind } else { kind.swap() };
        let inputs = [gathered(build.plan.clone()), probe.plan.clone()];
        let (slots, projection) = compacted(joined_slots(join, left, right), needed);
        let fragment = Participant::of(&self.context);
        let [hashed, _] = join.hashed_and_probing();
        let join = HashJoin {
            on,
            kind,
            filter: filter.transpose()?,
            projection,
            filters,
            are_filters_shared: !matches!(join.hashed_routing(), None | Some(Routing::ToOwner(_)))
                && fragment.as_ref().is_some_and(|own| own.workers.len() > 1),
            own_part: fragment.and_then(|own| own.kept_part(hashed, eval)),
            facts: eval.facts.clone(),
        };
        let mut plan = join.plan(inputs)?;
        if self.joins.is_multiple_of(JOINS_PER_YIELD) {
            plan = Arc::new(CooperativeExec::new(plan));
        }
        Ok(Lowered { plan: checked(plan, &eval.facts), slots })
    }
}

/// The fields of the left rows, and of the right ones, that it takes to give these of the join.
pub(super) fn needed_below(join: &Join, needed: &Needed) -> [Needed; 2] {
    let (width, mut of_left) = (join.left.fields.len(), needed | &reading(&join.filter));
    let mut of_right: Needed =
        of_left.split_off(&width).iter().map(|field| field - width).collect();
    of_left.extend(reading(join.on.iter().map(|(left, _)| left)));
    of_right.extend(reading(join.on.iter().map(|(_, right)| right)));
    [of_left, of_right]
}

/// Whether a probe row without a partner adds nothing to the result.
fn drops_unmatched_probes(join: &Join) -> bool {
    match join.kind {
        JoinType::Inner | JoinType::Semi => true,
        JoinType::Left | JoinType::Anti => join.method == JoinMethod::HashLeft,
        JoinType::Full => false,
    }
}

/// The field whose values `expr` has, if both are held as integers.
fn integer_column(expr: &Expr) -> Option<usize> {
    let is_integer =
        matches!(arrow_type(expr.sql_type()), DataType::Int16 | DataType::Int32 | DataType::Int64);
    key_column(expr).filter(|_| is_integer)
}

/// The join's fields. DataFusion puts the columns of the hashed side first.
fn joined_slots(join: &Join, mut left: Lowered, mut right: Lowered) -> Vec<Option<Slot>> {
    if matches!(join.kind, JoinType::Inner | JoinType::Semi) {
        // A filter for one of two equal columns is one for the other.
        for (a, b) in join.on.iter().filter_map(|(a, b)| integer_column(a).zip(integer_column(b))) {
            if let (Some(a), Some(b)) = (&mut left.slots[a], &mut right.slots[b]) {
                let new = |(filters, at): &&(Arc<_>, usize)| {
                    !a.targets.iter().any(|(own, own_at)| Arc::ptr_eq(own, filters) && own_at == at)
                };
                let added = Vec::from_iter(b.targets.iter().filter(new).cloned());
                a.targets.extend(added);
                b.targets.clone_from(&a.targets);
            }
        }
    }
    let is_volatile = join.filter.iter().any(Expr::is_volatile);
    if is_volatile || join.kind == JoinType::Full {
        forget_targets(&mut left.slots);
    }
    if is_volatile || join.kind != JoinType::Inner {
        forget_targets(&mut right.slots);
    }
    if matches!(join.kind, JoinType::Semi | JoinType::Anti) {
        return left.slots;
    }
    let (first, second) = match join.method {
        JoinMethod::HashLeft => (&left, &mut right),
        JoinMethod::HashRight | JoinMethod::Lookup => (&right, &mut left),
    };
    let shift = first.plan.schema().fields().len();
    second.slots.iter_mut().flatten().for_each(|slot| slot.at += shift);
    left.slots.into_iter().chain(right.slots).collect()
}

/// DataFusion evaluates it on batches of just the columns that it reads.
fn join_filter(
    condition: &Expr,
    [left, right]: [&Lowered; 2],
    hashes_left: bool,
    eval: &OwnedContext,
) -> Result<JoinFilter> {
    let (fields, mut columns, mut types) = (condition.columns(), Vec::new(), Vec::new());
    for field in &fields {
        let (input, field, is_hashed) = match field.checked_sub(left.slots.len()) {
            None => (left, *field, hashes_left),
            Some(field) => (right, field, !hashes_left),
        };
        let index = input.slot(field)?.at;
        columns.push(ColumnIndex {
            index,
            side: if is_hashed { JoinSide::Left } else { JoinSide::Right },
        });
        types.push(input.plan.schema().field(index).data_type().clone());
    }
    let mut condition = condition.clone();
    condition.map_columns(&|field| fields.partition_point(|own| *own < field));
    let test = Arc::new(Kernel::new(&condition, KeyForm::Itself, eval));
    Ok(JoinFilter::new(test, columns, schema_of(types)))
}
