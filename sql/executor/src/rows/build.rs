//! The operator for each node of a physical plan.

use super::hand_over::{Vectorized, needs_vectorized};
use super::{
    aggregate, apply, dynamic_append, functions, join, lock, lookup, read, sets, sort, streaming,
    window_stream, with,
};
use crate::execution::{Demand, Input, Operator};
use plan::physical::{JoinMethod, Node, Op};
use plan::stack::with_stack;
use std::sync::Arc;

impl Input {
    /// Does no work yet.
    pub fn open(node: &Arc<Node>, demand: Demand) -> Self {
        Self::new(node, demand, with_stack(|| operator(node, demand)))
    }

    /// Frees the rows of this run, and makes it ready for another.
    pub(super) fn rewind(&mut self) {
        if !self.try_rewind() {
            *self = Self::open(&self.node, self.demand);
        }
    }
}

fn operator(node: &Arc<Node>, demand: Demand) -> Box<dyn Operator> {
    let whole = |input| Input::open(input, Demand::All);
    let passed = |input| Input::open(input, demand);
    match &node.op {
        Op::Join(_) | Op::Aggregate(_) if needs_vectorized(node) => Box::new(Vectorized::new(node)),
        Op::Exchange(_) => Box::new(Vectorized::new(node)),
        Op::Read(plan) => Box::new(read::Reader::new(node, plan)),
        Op::Sample { input, sample } => Box::new(streaming::Sample::new(whole(input), sample)),
        Op::Virtual { .. } => Box::new(super::system::SystemRead::new(node)),
        Op::Values(rows) => Box::new(functions::Values::new(rows)),
        Op::Functions { functions, ordinality } => {
            Box::new(functions::Functions::new(functions, *ordinality))
        }
        Op::Filter { input, predicate } => {
            Box::new(streaming::Filter::new(passed(input), predicate))
        }
        Op::Gate { input, condition } => Box::new(streaming::Gate::new(passed(input), condition)),
        Op::Project { input, exprs } => Box::new(streaming::Project::new(passed(input), exprs)),
        Op::ProjectSet { input, items } => {
            Box::new(functions::ProjectSet::new(whole(input), items))
        }
        Op::Join(plan) if plan.method == JoinMethod::Lookup => {
            Box::new(lookup::LookupJoin::new(plan))
        }
        Op::Join(plan) => Box::new(join::HashJoin::new(plan)),
        Op::Apply(plan) => Box::new(apply::Apply::new(plan)),
        Op::Aggregate(plan) => Box::new(aggregate::Aggregate::new(node, plan)),
        Op::Window { input, calls } => Box::new(window_stream::Window::new(whole(input), calls)),
        Op::Sort(plan) => Box::new(sort::Sort::new(node, plan)),
        Op::Limit(plan) => Box::new(streaming::Limit::new(plan, demand)),
        Op::DistinctOn { input, keys } => Box::new(sets::DistinctOn::new(whole(input), keys)),
        Op::Append(arms) => Box::new(streaming::Append::new(arms, demand)),
        Op::DynamicAppend(plan) => Box::new(dynamic_append::DynamicAppend::new(plan, demand)),
        Op::Keyed { input, .. } => operator(input, demand),
        Op::SetOp { intersect, all, left, right } => {
            Box::new(sets::SetOp::new(*intersect, *all, whole(left), whole(right)))
        }
        Op::With { queries, body } => Box::new(with::With::new(queries, passed(body))),
        Op::WithRef { id, keys, .. } if keys.is_empty() => Box::new(with::WithRef::new(*id)),
        Op::WithRef { id, keys, .. } => Box::new(with::KeyedRef::new(*id, keys)),
        Op::Recursion(plan) => Box::new(with::Recursion::new(plan)),
        Op::Lock(plan) => Box::new(lock::Lock::new(plan, demand)),
        Op::Vectorized(input) => Box::new(Vectorized::new(input)),
    }
}
