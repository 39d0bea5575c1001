//! The plans of one query: one for each order of magnitude of the row counts that its parameters select.

use crate::estimate;
use crate::logical::Query;
use crate::steps::{Chosen, as_written, cheapest};
use plan::Rel;
use plan::optimize::{Environment, Options};
use plan::physical::Node;
use std::sync::{Arc, Mutex, PoisonError};
use syntax::Result;

/// Plans that one statement keeps for different parameter values; the oldest makes room.
const PLANS_MAX: usize = 8;

#[derive(Default)]
pub(crate) struct Cache(Mutex<Vec<Arc<Known>>>);

/// The plans for one setting of the query's switches.
struct Known {
    query: Arc<Query>,
    statistics_version: u64,
    options: Options,
    /// By the magnitudes of what depends on parameters.
    plans: Vec<(Vec<u8>, Chosen)>,
}

impl Cache {
    /// The plan of `rel`, which is the same query at every call.
    pub fn get(&self, rel: &Rel, env: Environment<'_>) -> Result<Arc<Node>> {
        let slot = || self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let fits = |known: &Known| known.query.fits(env);
        let known = slot().iter().find(|known| fits(known)).cloned();
        let query = match &known {
            Some(known) => known.query.clone(),
            None => Arc::new(as_written(rel, env)?),
        };
        let (statistics_version, options) = (env.tables.statistics_version(), env.options);
        let current = known.filter(|known| {
            known.statistics_version == statistics_version && known.options == options
        });
        let plans = current.as_ref().map_or(&[][..], |known| &known.plans);
        let magnitudes = estimate::magnitudes(&query, env);
        let serves = |plan: &Chosen| plan.form.as_ref().is_none_or(|form| form.fits(env));
        if let Some((_, plan)) = plans.iter().find(|(own, plan)| *own == magnitudes && serves(plan))
        {
            return Ok(plan.node.clone());
        }
        let plan = cheapest(rel, &query, env)?;
        let mut plans = plans[plans.len().saturating_sub(PLANS_MAX - 1)..].to_vec();
        plans.push((magnitudes, plan.clone()));
        let mut all = slot();
        all.retain(|known| !fits(known));
        if all.len() == PLANS_MAX {
            all.remove(0);
        }
        all.push(Arc::new(Known { query, statistics_version, options, plans }));
        Ok(plan.node)
    }
}
