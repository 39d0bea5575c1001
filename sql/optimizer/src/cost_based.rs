//! The optimizer's entry points.

use crate::cache::{Cache, TargetReports};
use crate::cost::Wanted;
use crate::decisions::{Decision, Read, Way};
use crate::estimate::Estimator;
use crate::index_constants::Requirement;
use crate::logical::{Columns, Scan};
use crate::outline::Choices;
use crate::plain_conditions::plain;
use crate::read::{self, skip_scans};
use crate::steps::{Chosen, Hinted, as_written, cheapest};
use crate::switches::{Decider, keyset_parameters};
use catalog::TableDescriptor;
use expr::Expr;
use plan::conditions::{has_switch, never_holds};
use plan::hints::{Hints, Report};
use plan::optimize::{Choice, Environment, Optimizer, Plans, Target};
use plan::physical::{Estimate, Node};
use plan::{Access, Rel, SortKey};
use std::sync::Arc;
use syntax::Result;

/// Picks the plan with the lowest estimated cost.
pub struct CostBased;

impl Optimizer for CostBased {
    fn optimize(&self, rel: &Rel, env: Environment<'_>) -> Result<Arc<Node>> {
        Ok(cheapest(rel, &as_written(rel, env)?, Hinted::default(), env)?.node)
    }

    fn optimize_cached(
        &self,
        rel: &Rel,
        plans: &Plans,
        hints: Option<&Arc<Hints>>,
        env: Environment<'_>,
    ) -> Result<(Arc<Node>, Arc<Report>)> {
        let hinted = Hinted { hints, statement: statement_of(plans) };
        let Chosen { node, report, .. } = plans.get_or_default::<Cache>().get(rel, hinted, env)?;
        Ok((node, report))
    }

    fn choose_target(
        &self,
        Target { table, label, condition, plans }: Target<'_>,
        hints: Option<&Arc<Hints>>,
        env: Environment<'_>,
    ) -> (Choice, Arc<Report>) {
        let conjuncts = condition.map(|own| self.decided(table, own, env)).unwrap_or_default();
        let (mut columns, scan) = scan_of(table, conjuncts);
        columns.relations.add(Some(label), scan.cols.start, Some(table), None);
        columns.relations.note_leaf(scan.cols.start, true);
        let estimator = Estimator::guided(&columns, hints.map(Arc::as_ref), env);
        let (choice, guide) = (cheapest_access(&estimator, &scan, &[]), &estimator.guide);
        let way = Way::of(guide, (&scan, table), &choice.access, 0);
        let report = plans.get_or_default::<TargetReports>().get(hints, way, |way| {
            let read = guide.relations.at(scan.cols.start).map(|relation| {
                Decision::Read(Read { relation, table: table.clone(), table_rows: 0.0, way })
            });
            Choices::new(guide, read.iter()).report(
                None,
                statement_of(plans),
                hints.map(Arc::as_ref),
            )
        });
        (choice, report)
    }

    fn choose_access(
        &self,
        table: &Arc<TableDescriptor>,
        conjuncts: Vec<Expr>,
        order: &[SortKey],
        env: Environment<'_>,
    ) -> Choice {
        let (columns, scan) = scan_of(table, conjuncts);
        cheapest_access(&Estimator::new(&columns, env), &scan, order)
    }

    fn decided(
        &self,
        table: &Arc<TableDescriptor>,
        condition: &Expr,
        env: Environment<'_>,
    ) -> Vec<Expr> {
        let mut decider = Decider::new(env.eval);
        decider.requirements = Requirement::of_table(table, 0, env);
        let mut conjuncts = decider.conjuncts(condition.clone().into_conjuncts());
        if conjuncts.iter().any(never_holds) {
            return vec![Expr::bool(false)];
        }
        conjuncts.retain(|conjunct| conjunct.as_const().is_none());
        conjuncts
    }

    fn estimate_access(
        &self,
        table: &Arc<TableDescriptor>,
        access: &Access,
        filter: Option<&Expr>,
        env: Environment<'_>,
    ) -> Estimate {
        let mut columns = Columns::default();
        let scan = columns.add_table(table, &[]);
        let estimator = Estimator::new(&columns, env);
        let read = read::estimate_access(&estimator, &scan, access);
        read.streamed(read.rows * estimator.of_scan(&scan, filter), 0.0)
    }
}

fn statement_of(plans: &Plans) -> Option<&plan::hints::Steerable> {
    plans.query().map(|(statement, _)| &**statement)
}

fn scan_of(table: &Arc<TableDescriptor>, conjuncts: Vec<Expr>) -> (Columns, Scan) {
    let mut columns = Columns::default();
    let conjuncts = plain(Expr::And(conjuncts)).into_conjuncts();
    let scan = Scan { conjuncts, ..columns.add_table(table, &[]) };
    (columns, scan)
}

fn cheapest_access(estimator: &Estimator<'_>, scan: &Scan, order: &[SortKey]) -> Choice {
    let table = estimator.table(scan);
    // Without a row count, an order that saves the sort is taken to be wanted for its first rows.
    let wanted = Wanted::new(order, (!order.is_empty()).then_some(1.0));
    let request = read::Request { needs_rows: true, ..read::Request::new(scan, wanted) };
    let best = read::best(estimator, &request);
    let may_be_partial = table.secondary_indexes().any(|index| index.predicate.is_some());
    let may_be_computed = table.secondary_indexes().any(|index| !index.expressions.is_empty());
    let has_rivals = best.rivals > 0
        || ((may_be_partial || may_be_computed) && !scan.conjuncts.is_empty())
        || (may_be_computed && !order.is_empty())
        || (best.path.used.is_empty()
            && skip_scans::candidates(table, &scan.conjuncts).next().is_some())
        || scan.conjuncts.iter().any(|own| has_switch(own) || !keyset_parameters(own).is_empty());
    Choice {
        filter: best.filter(scan),
        estimate: best.estimate,
        sorted: best.path.sorted,
        is_total_order: best.path.is_total_order,
        is_contested: has_rivals && !best.path.access.is_point(),
        access: best.path.access,
    }
}
