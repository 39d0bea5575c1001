//! The plans of one query: for each list of hints and settings, one for each order of magnitude of the row counts that its parameters
//! select.

use crate::decisions::Way;
use crate::estimate;
use crate::logical::Query;
use crate::steps::{Chosen, Hinted, as_written, cheapest};
use plan::Rel;
use plan::hints::{Hints, Report};
use plan::optimize::{Environment, Options};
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
    hints: Option<Arc<Hints>>,
    /// By the magnitudes of what depends on parameters.
    plans: Vec<(Vec<u8>, Chosen)>,
}

/// The reports of an UPDATE or a DELETE of one table, whose access is chosen at each execution.
#[derive(Default)]
pub(crate) struct TargetReports(Mutex<Vec<TargetReport>>);

struct TargetReport {
    hints: Option<Arc<Hints>>,
    way: Way,
    report: Arc<Report>,
}

impl Cache {
    /// The plan of `rel`, which is the same query at every call.
    pub fn get(&self, rel: &Rel, hinted: Hinted<'_>, env: Environment<'_>) -> Result<Chosen> {
        let slot = || self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let (statistics_version, options) = (env.tables.statistics_version(), env.options);
        let fits = |known: &Known| {
            known.options == options
                && are_same(known.hints.as_ref(), hinted.hints)
                && known.query.fits(env)
        };
        let known = slot().iter().find(|known| fits(known)).cloned();
        let query = match &known {
            Some(known) => known.query.clone(),
            None => Arc::new(as_written(rel, env)?),
        };
        let current = known.filter(|known| known.statistics_version == statistics_version);
        let plans = current.as_ref().map_or(&[][..], |known| &known.plans);
        let magnitudes = estimate::magnitudes(&query, env);
        let serves = |plan: &Chosen| plan.form.as_ref().is_none_or(|form| form.fits(env));
        if let Some((_, plan)) = plans.iter().find(|(own, plan)| *own == magnitudes && serves(plan))
        {
            return Ok(plan.clone());
        }
        let plan = cheapest(rel, &query, hinted, env)?;
        let mut plans = plans[plans.len().saturating_sub(PLANS_MAX - 1)..].to_vec();
        plans.push((magnitudes, plan.clone()));
        let mut all = slot();
        all.retain(|known| !fits(known));
        if all.len() == PLANS_MAX {
            all.remove(0);
        }
        let hints = hinted.hints.cloned();
        all.push(Arc::new(Known { query, statistics_version, options, hints, plans }));
        Ok(plan)
    }
}

impl TargetReports {
    pub fn get(
        &self,
        hints: Option<&Arc<Hints>>,
        way: Way,
        make: impl FnOnce(Way) -> Report,
    ) -> Arc<Report> {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(known) =
            all.iter().find(|own| own.way == way && are_same(own.hints.as_ref(), hints))
        {
            return known.report.clone();
        }
        if all.len() == PLANS_MAX {
            all.remove(0);
        }
        let report = Arc::new(make(way.clone()));
        all.push(TargetReport { hints: hints.cloned(), way, report: report.clone() });
        report
    }
}

fn are_same(a: Option<&Arc<Hints>>, b: Option<&Arc<Hints>>) -> bool {
    a.map(Arc::as_ptr) == b.map(Arc::as_ptr) || a == b
}
