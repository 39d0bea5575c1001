//! Runs the steps from a bound query to its cheapest plan.

use crate::build::builder;
use crate::logical::Query;
use crate::validate::{self, Step};
use crate::{import, partitions, prune, rewrite};
use plan::Rel;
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
    Ok(Some(query))
}

#[derive(Clone)]
pub(crate) struct Chosen {
    pub node: Arc<Node>,
    /// The form that it was built from, if that has joins for subqueries. Other partitions may be pruned there.
    pub form: Option<Arc<Query>>,
}

/// Tries each subquery of `query` as a join, and keeps that if it makes the plan cheaper.
pub(crate) fn cheapest(rel: &Rel, query: &Query, env: Environment<'_>) -> Result<Chosen> {
    let (mut best, mut joined) = (Chosen { node: build(query, env)?, form: None }, Vec::new());
    for subquery in 0..query.subqueries.min(JOINED_SUBQUERIES_MAX) {
        if best.node.estimate.total < JOINED_COST_MIN {
            break;
        }
        let tried = [&joined[..], &[subquery]].concat();
        let Some(form) = normalize(rel, &tried, env)? else { continue };
        let node = build(&form, env)?;
        if node.estimate.total < best.node.estimate.total {
            (best, joined) = (Chosen { node, form: Some(Arc::new(form)) }, tried);
        }
    }
    Ok(best)
}

fn build(query: &Query, env: Environment<'_>) -> Result<Arc<Node>> {
    let root = builder::build(query, env)?;
    validate::after_build(&root, query.fields.len());
    Ok(root)
}
