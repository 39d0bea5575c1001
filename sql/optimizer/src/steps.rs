//! Runs the steps from a bound query to its cheapest plan.

use crate::build::builder::{self, Finished};
use crate::decisions::Decision;
use crate::guide::{Guide, Penalty};
use crate::logical::{Logical, Query};
use crate::outline::Choices;
use crate::validate::{self, Step};
use crate::{import, partitions, prune, rewrite};
use plan::Rel;
use plan::hints::{Feature, Hints, Report, Steerable, Verdict};
use plan::optimize::Environment;
use plan::physical::Node;
use sql_error::{SqlError, sqlstate};
use std::sync::Arc;
use syntax::Result;

/// Joins are tried for the first subqueries of a query, up to so many, as long as its plan costs at least so much.
const JOINED_SUBQUERIES_MAX: usize = 12;
const JOINED_COST_MIN: f64 = 2000.0;

pub(crate) fn as_written(rel: &Rel, env: Environment<'_>) -> Result<Query> {
    normalize(rel, &[], env)?
        .ok_or_else(|| SqlError::new(sqlstate::INTERNAL_ERROR, "the planner has lost the query"))
}

/// As `import::import`.
fn normalize(rel: &Rel, joined: &[usize], env: Environment<'_>) -> Result<Option<Query>> {
    let Some(mut query) = import::import(rel, joined, env)? else { return Ok(None) };
    validate::after(Step::Import, &mut query);
    rewrite::push(&mut query.root.tree, Vec::new(), env.eval)?;
    validate::after(Step::Rewrite, &mut query);
    if !query.columns.partitions.is_empty() {
        prune::prune(&mut query);
        validate::after(Step::Prune, &mut query);
        partitions::expand(&mut query, env)?;
        validate::after(Step::ExpandPartitions, &mut query);
    }
    prune::prune(&mut query);
    validate::after(Step::Prune, &mut query);
    note_leaves(&mut query);
    Ok(Some(query))
}

/// Finds out which relations are left.
fn note_leaves(query: &mut Query) {
    let mut open = vec![&mut query.root.tree];
    while let Some(tree) = open.pop() {
        let (start, is_scan) = match &*tree.node {
            Logical::Scan(scan) => (scan.cols.start, true),
            _ => (tree.own.start, false),
        };
        match tree.node.inputs_mut() {
            none if none.is_empty() => query.columns.relations.note_leaf(start, is_scan),
            inputs => open.extend(inputs),
        }
    }
}

/// The hints that a query is planned under, and the statement whose aliases they use.
#[derive(Clone, Copy, Default)]
pub(crate) struct Hinted<'a> {
    pub hints: Option<&'a Arc<Hints>>,
    pub statement: Option<&'a Steerable>,
}

#[derive(Clone)]
pub(crate) struct Chosen {
    pub node: Arc<Node>,
    pub report: Arc<Report>,
    /// The form that it was built from, if that has joins for subqueries. Other partitions may be pruned there.
    pub form: Option<Arc<Query>>,
}

/// The cheapest plan of one form of a query.
struct Attempt {
    plan: Finished,
    /// It counts each hint that is unfit as one.
    penalty: Penalty,
}

/// Tries each subquery of `query` as a join, and keeps that if it makes the plan better or a hint asks for it.
pub(crate) fn cheapest(
    rel: &Rel,
    query: &Query,
    hinted: Hinted<'_>,
    env: Environment<'_>,
) -> Result<Chosen> {
    let hints = hinted.hints.map(Arc::as_ref);
    let guide = Guide::new(&query.columns, hints, env.options);
    let (mut best, mut form, mut joined) = (attempt(query, &[], hinted, env)?, None, Vec::new());
    let rank = |own: &Attempt| (own.penalty, own.plan.root.estimate.total);
    for subquery in 0..query.subqueries.min(JOINED_SUBQUERIES_MAX) {
        let hint = guide.feature(guide.relations.subqueries[subquery], Feature::Unnest);
        if !hint.unwrap_or(rank(&best) >= (Penalty::default(), JOINED_COST_MIN)) {
            continue;
        }
        let tried = [&joined[..], &[subquery]].concat();
        let Some(other) = normalize(rel, &tried, env)? else { continue };
        let plan = attempt(&other, &tried, hinted, env)?;
        if hint.is_some() || rank(&plan) < rank(&best) {
            (best, form, joined) = (plan, Some(Arc::new(other)), tried);
        }
    }
    let Finished { root, body, decisions } = best.plan;
    let guide = Guide::new(&form.as_deref().unwrap_or(query).columns, hints, env.options);
    let choices = Choices::new(&guide, decisions.of_plan(&body));
    let report = Arc::new(choices.report(Some((&body, &decisions)), hinted.statement, hints));
    Ok(Chosen { node: root, report, form: form.clone() })
}

/// `joined`: the subqueries that `query` has as joins.
fn attempt(
    query: &Query,
    joined: &[usize],
    hinted: Hinted<'_>,
    env: Environment<'_>,
) -> Result<Attempt> {
    let (hints, relations) = (hinted.hints.map(Arc::as_ref), &query.columns.relations);
    let mut plan = builder::build(query, hints, env)?;
    validate::after_build(&plan.root, query.fields.len());
    let joined = joined.iter().filter_map(|subquery| relations.subqueries[*subquery]);
    for relation in joined.filter(|relation| relations.is_present(*relation)) {
        plan.decisions.note(&plan.body, Decision::Feature(relation, Feature::Unnest, true));
    }
    let (guide, mut penalty) = (Guide::new(&query.columns, hints, env.options), Penalty::default());
    if guide.is_active() && query.subqueries > 0 {
        let verdicts =
            Choices::new(&guide, plan.decisions.of_plan(&plan.body)).verdicts(hinted.statement);
        let unfit = verdicts.iter().filter(|verdict| matches!(verdict, Verdict::Unfit(_)));
        penalty = Penalty { hints: unfit.count() as u32, ..plan.decisions.penalty(&plan.body) };
    }
    Ok(Attempt { plan, penalty })
}
