//! `min` and `max` alone read only the rows at the ends of indexes, if that is cheaper than reading all rows.

use super::builder::{Builder, Built};
use super::union::Union;
use crate::cost::Wanted;
use crate::guide::Penalty;
use crate::logical::{Col, Logical, Output, Scan, Tree};
use crate::read;
use datum::{Datum, SqlType};
use expr::Expr;
use plan::hints::Feature;
use plan::physical::{Estimate, Limit, Op};
use plan::{AggregateCall, SortKey};
use std::sync::Arc;
use syntax::Result;

impl Builder<'_> {
    /// The input for the aggregate: the first row in the order of each call, or else all rows of its table. `None` for other aggregates.
    pub fn extremes(
        &mut self,
        input: &Tree,
        groups: &[(Col, Expr)],
        calls: &[(Col, AggregateCall)],
    ) -> Result<Option<Built>> {
        let keys: Option<Vec<SortKey>> = calls.iter().map(|(_, call)| order_of(call)).collect();
        let Some(keys) = keys.filter(|keys| groups.is_empty() && !keys.is_empty()) else {
            return Ok(None);
        };
        let union = Union::of_scans(&input.node);
        let is_scanned = matches!(*input.node, Logical::Scan(_)) || union.is_some();
        let ordered = match (&*input.node, union) {
            (Logical::Scan(scan), _) => self.table_in_orders(scan, &keys),
            (_, Some(union)) => self.union_in_orders(union, &keys)?,
            _ => None,
        };
        let mut ends: Vec<Built> = ordered.into_iter().flatten().map(first_row).collect();
        if ends.is_empty() && is_scanned {
            let all_rows = self.tree(input, Wanted::default())?;
            self.note_feature(&all_rows.node, &input.own, Feature::Ordered, false);
            return Ok(Some(all_rows));
        }
        if ends.len() <= 1 {
            return Ok(ends.pop());
        }
        let layout = ends[0].layout.clone();
        Ok(Some(self.append(ends.into_iter().map(|end| end.node).collect(), layout)))
    }

    fn table_in_orders(&mut self, scan: &Scan, keys: &[SortKey]) -> Option<Vec<Built>> {
        if scan.conjuncts.iter().any(Expr::is_volatile) {
            return None;
        }
        let mut reads = Vec::new();
        for key in keys {
            let (mut own, value) = (scan.clone(), key.expr.sorted_value().0);
            let is_computed = !matches!(value, Expr::Column { .. });
            if is_computed && scan.in_key_expressions.is_empty() {
                return None;
            }
            own.conjuncts.push(is_not_null(value.clone()));
            let best = read::best(&self.estimator, &read::Request::new(&own, first_by(key)));
            // As a filter, a computed value could run on rows that a policy hides.
            let is_filtered = !best.path.guaranteed.contains(&scan.conjuncts.len());
            if best.path.sorted == 0 || (is_computed && is_filtered) {
                return None;
            }
            reads.push((own, best));
        }
        let cost: f64 = reads.iter().map(|(_, best)| best.estimate.until(1.0)).sum();
        let penalty = reads.iter().map(|(_, best)| best.penalty).max().unwrap_or_default();
        if (penalty, cost) > self.cost_of_all_rows(scan) {
            return None;
        }
        Some(reads.into_iter().map(|(scan, best)| self.read(&scan, best, &[])).collect())
    }

    fn union_in_orders(
        &mut self,
        union: Union<'_>,
        keys: &[SortKey],
    ) -> Result<Option<Vec<Built>>> {
        let mut ordered = Vec::new();
        for key in keys {
            if !matches!(key.expr.sorted_value().0, Expr::Column { .. }) {
                return Ok(None);
            }
            let arms = Vec::from_iter(union.scans().map(|(arm, scan)| {
                let own = without_nulls(scan, union.in_arm(key.expr.sorted_value().0, arm));
                let tree = Tree::new(Logical::Scan(own), arm.tree.own.clone());
                Output { tree, exprs: arm.exprs.clone() }
            }));
            match self.union_in_order(Union { arms: &arms, ..union }, first_by(key))? {
                Some(built) => ordered.push(built),
                None => return Ok(None),
            }
        }
        let cost: f64 = ordered.iter().map(|built| built.estimate().until(1.0)).sum();
        let penalty = ordered.iter().map(|built| self.penalty(built)).max().unwrap_or_default();
        let arms = union.scans().map(|(_, scan)| self.cost_of_all_rows(scan));
        let whole = arms.fold((Penalty::default(), 0.0), |sum, own| (sum.0 + own.0, sum.1 + own.1));
        Ok(((penalty, cost) <= whole).then_some(ordered))
    }

    fn cost_of_all_rows(&self, scan: &Scan) -> (Penalty, f64) {
        let best = read::best(&self.estimator, &read::Request::new(scan, Wanted::default()));
        (best.penalty, best.estimate.total)
    }
}

/// The order in which the result of `call` comes first, if it is `min` or `max`.
fn order_of(call: &AggregateCall) -> Option<SortKey> {
    let (name @ ("min" | "max"), [value], None) =
        (call.function.def.name, call.args.as_slice(), &call.filter)
    else {
        return None;
    };
    if call.function.routine.is_some() || value.sql_type().is_record() || value.is_volatile() {
        return None;
    }
    let expr = value.clone().sort_key(call.function.order.as_ref());
    Some(SortKey { expr, descending: name == "max", nulls_first: false })
}

fn first_by(key: &SortKey) -> Wanted<'_> {
    Wanted::new(std::slice::from_ref(key), Some(1.0))
}

/// A computed value keeps its NULLs, which sort last. As a condition it could run on rows that a policy hides.
fn without_nulls(scan: &Scan, value: Expr) -> Scan {
    let mut own = scan.clone();
    if matches!(value, Expr::Column { .. }) {
        own.conjuncts.push(is_not_null(value));
    }
    own
}

fn is_not_null(value: Expr) -> Expr {
    Expr::IsNull { arg: Box::new(value), negated: true }
}

fn first_row(input: Built) -> Built {
    let estimate = Estimate { rows: 1.0, total: input.estimate().until(1.0), ..input.estimate() };
    let limit = Some(Expr::constant(Datum::Int8(1), SqlType::Int8));
    let first = |input| Op::Limit(Arc::new(Limit { input, limit, offset: None, ties: None }));
    Built { sorted: 0, ..input.under(estimate, first) }
}
