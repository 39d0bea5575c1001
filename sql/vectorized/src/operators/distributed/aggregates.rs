//! Places an aggregate whose input is divided among workers.
//!
//! ```text
//! by an aligned key       Whole                                    the result stays divided
//! few groups              Final ◀─ Gather ◀─ Partial
//! many groups             Final ◀─ Repartition ◀─ Partial          likewise
//! about one row in each   Whole ◀─ Repartition                     likewise
//! ```
//!
//! For DISTINCT calls, the partial step groups by their arguments too, and the final step computes them.

use super::placer::{Divided, Placed, Placer, USUAL_WORKERS, replaced};
use super::portable::with_inputs;
use crate::operators::lower::{Needed, is_plain, reading};
use datum::{Datum, SqlType};
use expr::Expr;
use plan::physical::{Aggregate, Estimate, Node, Op, Routing, Step};
use plan::{AggregateCall, Field};
use std::sync::Arc;

/// The coordinator merges so many groups.
const FEW_GROUPS_MAX: f64 = 20_000.0;
/// A guess: the share of the rows that have distinct arguments.
const DISTINCT_SHARE: f64 = 0.25;

impl Placer<'_> {
    pub(super) fn aggregate(&mut self, node: &Arc<Node>, plan: &Aggregate) -> Placed {
        let takes_any_order =
            |call: &AggregateCall| call.takes_any_order() || !call.order.is_empty();
        if plan.step != Step::Whole || !is_plain(plan) || !plan.calls.iter().all(takes_any_order) {
            return Placed::local(node);
        }
        let mut calls = plan.calls.clone();
        let of_calls = calls.iter_mut().flat_map(AggregateCall::exprs_mut).map(|expr| &*expr);
        let needed = reading(plan.groups.iter().chain(of_calls));
        let input = self.place(&plan.input, &needed);
        let mut placed = Placed { here: replaced(node, vec![input.here]), divided: None };
        let Some(input) = input.divided else { return placed };
        let Some(own) = self.detached(node) else { return placed };
        let Op::Aggregate(plan) = &own.op else { return placed };
        if let Some(input) = plan.groups.iter().find_map(|key| self.aligned(&input, key)) {
            placed.divided = Some(Divided::of(own, vec![input]));
            return placed;
        }
        let (groups, rows) = (node.estimate.rows, plan.input.estimate.rows);
        let are_few = plan.groups.is_empty() || groups <= FEW_GROUPS_MAX;
        if !plan.calls.iter().all(has_partial_step) || (!are_few && rows < 2.0 * groups) {
            let routing = Routing::Repartition(plan.groups.clone());
            let input = (!plan.groups.is_empty()).then(|| input.sent(routing, &needed));
            placed.divided = input.map(|input| Divided::of(own, vec![input]));
            return placed;
        }
        let (partial, last) = in_two_steps(&own, plan);
        let keys = columns(&partial.fields[..plan.groups.len()]);
        let all: Needed = (0..partial.fields.len()).collect();
        let partial = Divided::of(partial, vec![input]);
        if !are_few {
            placed.divided =
                Some(Divided::of(last, vec![partial.sent(Routing::Repartition(keys), &all)]));
        } else if let Some(gather) = self.gathered(&partial, &all) {
            placed.here = with_zero_counts(with_inputs(last, [gather]), plan);
        }
        placed
    }
}

fn has_partial_step(call: &AggregateCall) -> bool {
    let is_key = |arg: &Expr| datum::memcmp::is_indexable(arg.sql_type());
    call.order.is_empty()
        && (!call.distinct || (call.filter.is_none() && call.args.iter().all(is_key)))
}

fn columns(fields: &[Field]) -> Vec<Expr> {
    fields.iter().enumerate().map(|(at, field)| Expr::column(at, field.ty.clone())).collect()
}

/// The partial step, whose fields are [groups][distinct arguments][states], and the final one. Their inputs are still to be set.
fn in_two_steps(node: &Node, plan: &Aggregate) -> (Node, Node) {
    let (distinct, others): (Vec<_>, Vec<_>) = plan.calls.iter().partition(|call| call.distinct);
    let mut keys = plan.groups.clone();
    let position = |keys: &[Expr], arg: &Expr| keys.iter().position(|key| key == arg);
    for arg in distinct.iter().flat_map(|call| &call.args) {
        if position(&keys, arg).is_none() {
            keys.push(arg.clone());
        }
    }
    let state =
        |call: &&AggregateCall| call.merged_by().map_or(SqlType::Bytea.into(), |_| call.ty.clone());
    let types = keys.iter().map(|key| key.ty().clone()).chain(others.iter().map(state));
    let fields = Vec::from_iter(types.map(|ty| Field::new("?column?", ty)));
    let sent = columns(&fields);
    let mut states = sent[keys.len()..].iter();
    let merging = |call: &AggregateCall| {
        let args = match call.distinct {
            true => call
                .args
                .iter()
                .filter_map(|arg| Some(sent[position(&keys, arg)?].clone()))
                .collect(),
            false => Vec::from_iter(states.next().cloned()),
        };
        AggregateCall { args, filter: None, ..call.clone() }
    };
    let last = Aggregate {
        groups: sent[..plan.groups.len()].to_vec(),
        calls: plan.calls.iter().map(merging).collect(),
        is_parallel: true,
        step: Step::Final,
        ..plan.clone()
    };
    let below = plan.input.estimate.rows;
    let rows = below.min(USUAL_WORKERS * node.estimate.rows);
    let rows = if distinct.is_empty() { rows } else { rows.max(below * DISTINCT_SHARE) };
    let calls = others.into_iter().cloned().collect();
    let partial =
        Aggregate { groups: keys, calls, is_parallel: true, step: Step::Partial, ..plan.clone() };
    (
        Node {
            op: Op::Aggregate(Arc::new(partial)),
            fields,
            estimate: Estimate { rows, ..node.estimate },
        },
        Node { op: Op::Aggregate(Arc::new(last)), ..node.clone() },
    )
}

/// Without GROUP BY, a partial step that groups by distinct arguments may give no rows, and the sum of no counts is NULL.
fn with_zero_counts(last: Arc<Node>, plan: &Aggregate) -> Arc<Node> {
    if !plan.groups.is_empty() || !plan.calls.iter().any(|call| call.distinct) {
        return last;
    }
    let or_zero = |(column, call): (Expr, &AggregateCall)| match call.function.def.name {
        "count" => {
            let zero = Expr::constant(Datum::Int8(0), SqlType::Int8);
            Expr::Coalesce { args: vec![column, zero], ty: call.ty.clone() }
        }
        _ => column,
    };
    let exprs = columns(&last.fields).into_iter().zip(&plan.calls).map(or_zero).collect();
    let (fields, estimate) = (last.fields.clone(), last.estimate);
    Arc::new(Node { op: Op::Project { input: last, exprs }, fields, estimate })
}
