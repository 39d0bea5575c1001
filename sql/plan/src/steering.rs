//! Which hints one execution of a statement follows, and which plans it has got.
//!
//! ```text
//! a pin?  ── yes ─▶ plan under the pin, without the enable_* settings ── every hint fits ─▶ that plan
//!    └─ no ─▶ plan under the text's hints and the settings ◀── one does not: the pin is skipped
//! ```
//!
//! Both plans are cached, so a skipped pin costs an execution one more look into the cache. A pin reaches only the queries that were
//! bound with its statement, and never those of routines, triggers or foreign keys.

use crate::hints::{
    ExecutedPlan, Hint, Hints, Kind, Outline, PinOutcome, Report, Steerable, Verdict,
};
use crate::optimize::Plans;
use crate::options::{Methods, Options, VectorIndexes};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use syntax::Result;

/// Of one execution of a statement.
#[derive(Debug)]
pub struct Steering {
    statement: Arc<Steerable>,
    pin: Option<Arc<Hints>>,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// Why the pin is skipped.
    skipped: Option<Arc<str>>,
    /// For each query that has been planned, by its number.
    reports: Vec<Option<Arc<Report>>>,
}

/// Plans the query that `plans` belongs to. `optimize` is given the hints to follow and the settings, as those hints change them.
///
/// # Errors
/// Those of `optimize`.
pub fn steered<T>(
    steering: Option<&Steering>,
    plans: &Plans,
    options: Options,
    mut optimize: impl FnMut(Option<&Arc<Hints>>, Options) -> Result<(T, Arc<Report>)>,
) -> Result<T> {
    let Some((statement, number)) = plans.query() else { return Ok(optimize(None, options)?.0) };
    let steering = steering.filter(|own| Arc::ptr_eq(&own.statement, statement));
    let hints = statement.hints.as_ref().filter(|_| !options.ignores_hints);
    if let Some(steering) = steering
        && let Some(pin) = steering.pin_in_force()
    {
        let (plan, report) = optimize(Some(pin), pin.applied_to(under_pin(options, hints)))?;
        if report.unfit.is_none() {
            steering.record(number, report);
            return Ok(plan);
        }
        *steering.state() = State { skipped: report.unfit.clone(), reports: Vec::new() };
    }
    let (plan, report) = optimize(hints, hints.map_or(options, |own| own.applied_to(options)))?;
    steering.inspect(|steering| steering.record(number, report));
    Ok(plan)
}

/// A pin replaces the switches and the statement's `hints`. But they may ask for an exact answer, which no pin makes approximate.
fn under_pin(mut options: Options, hints: Option<&Arc<Hints>>) -> Options {
    if options.disabled.has(Methods::INDEX_SCAN)
        || hints.is_some_and(|hints| hints.may_avoid_vector_index())
    {
        options.vector_indexes = VectorIndexes::Unusable;
    }
    let disabled = options.disabled.only(Methods::PARTITION_PRUNING);
    Options { disabled, keeps_join_order: false, ..options }
}

impl Steering {
    pub fn new(statement: Arc<Steerable>, pin: Option<Arc<Hints>>) -> Self {
        let pin = pin.filter(|_| statement.queries > 0);
        Self { statement, pin, state: Mutex::default() }
    }

    pub fn pin(&self) -> Option<&Arc<Hints>> {
        self.pin.as_ref()
    }

    /// Whether all its queries must be planned before the first runs, because the pin counts for all of them or none.
    pub fn must_check_pin(&self) -> bool {
        self.pin.is_some() && self.statement.queries > 1
    }

    /// The session's `options` as the operators of this execution see them.
    pub fn options(&self, options: Options) -> Options {
        let Some(hints) = self.hints(options) else { return options };
        let is_forced =
            |hint: &Hint| matches!(hint.kind, Kind::Parallel { is_hard: true, workers: 1.. });
        match hints.list().iter().any(is_forced) {
            true => Options { parallel_setup_cost: 0, ..hints.applied_to(options) },
            false => hints.applied_to(options),
        }
    }

    /// `None` until all its queries have been planned.
    pub fn executed(&self) -> Option<ExecutedPlan> {
        Some(ExecutedPlan { outline: self.outline()?, pin: self.pin_outcome() })
    }

    pub fn pin_outcome(&self) -> PinOutcome {
        match (&self.pin, self.state().skipped.clone()) {
            (None, _) => PinOutcome::None,
            (Some(_), None) => PinOutcome::Used,
            (Some(_), Some(reason)) => PinOutcome::Skipped(reason),
        }
    }

    /// Each hint of the statement's text, with what became of it.
    pub fn verdicts(&self, options: Options) -> Vec<(&Hint, Verdict)> {
        let overruled = match self.pin_in_force() {
            Some(_) => Some("the statement's plan is pinned"),
            None => options.ignores_hints.then_some("pg_hint_plan.enable_hint is off"),
        };
        let state = self.state();
        let verdict = |at: usize, hint: &Hint| match (&hint.kind, overruled) {
            (_, Some(reason)) => Verdict::Moot(reason),
            (Kind::Invalid(reason) | Kind::Unusable(reason), _) => Verdict::Unfit(reason),
            _ => {
                let all = state.reports.iter().flatten().filter_map(|own| own.verdicts.get(at));
                all.copied().max().unwrap_or(Verdict::Elsewhere)
            }
        };
        let hints = self.statement.hints.iter().flat_map(|hints| hints.list()).enumerate();
        hints.map(|(at, hint)| (hint, verdict(at, hint))).collect()
    }

    fn outline(&self) -> Option<Arc<Outline>> {
        let state = self.state();
        let of = |report: &Option<Arc<Report>>| Some(report.as_ref()?.outline.clone());
        match &state.reports[..] {
            [] => None,
            [only] => of(only),
            several => {
                Some(self.statement.combined(several.iter().map(of).collect::<Option<_>>()?))
            }
        }
    }

    fn hints(&self, options: Options) -> Option<&Arc<Hints>> {
        self.pin_in_force().or(self.statement.hints.as_ref().filter(|_| !options.ignores_hints))
    }

    fn pin_in_force(&self) -> Option<&Arc<Hints>> {
        self.pin.as_ref().filter(|_| self.state().skipped.is_none())
    }

    fn record(&self, number: usize, report: Arc<Report>) {
        let reports = &mut self.state().reports;
        reports.resize(self.statement.queries, None);
        reports[number] = Some(report);
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
