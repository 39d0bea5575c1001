//! The plans of one statement, and when a new one counts as slower.
//!
//! ```text
//! executions   A A A A A A │ B B B B B      B has replaced A. If it is clearly slower, that is a regression.
//!              A A A B A A │ A B A A B      B serves other parameter values beside A, so their times say nothing.
//! ```
//!
//! A plan that appears, or returns after an absence, is on trial for its next executions. It is compared with the plans that ran
//! just before it and have not run since.

use serde::{Deserialize, Serialize};
use std::collections::VecDeque;
use std::time::Duration;

const PLANS_MAX: usize = 8;
/// Of a plan's hints, and of its shape. Longer hints are not kept, so their plan cannot be pinned.
const TEXT_BYTES_MAX: usize = 8 << 10;
/// So many of a plan's latest executions are kept. A trial ends when they are all its own.
const RECENT_MAX: usize = 15;
/// A plan is absent if it served none of so many executions of its statement.
const ABSENCE: u64 = 8;
/// A plan needs so many executions to be compared with.
const BASELINE_MIN: usize = 3;
/// A plan is judged after so many executions,
const TRIAL_MIN: usize = 5;
/// or after so many that each took [`LONG_MS`].
const LONG_TRIAL_MIN: usize = 2;
const LONG_MS: f32 = 1000.0;
/// Three quarters of a slower plan's executions take this many times the median of the old plan,
const SLOWDOWN_MIN: f32 = 2.0;
/// and at least so much longer.
const DIFFERENCE_MS_MIN: f32 = 0.5;
/// The same finding is not reported again for an hour.
const REPORT_PAUSE_MICROS: i64 = 3_600_000_000;

/// One execution that ended well, or by a timeout or a cancel request.
pub struct Execution<'a> {
    pub plan: i64,
    /// The hints that reproduce the plan.
    pub hints: &'a str,
    pub shape: &'a str,
    /// Without the waits for locks and leaders.
    pub took: Duration,
    /// `None` if it was interrupted. It would have taken longer.
    pub rows: Option<u64>,
    pub pin: Option<PinUse<'a>>,
    /// Microseconds since 1970.
    pub at: i64,
}

#[derive(Clone, Copy)]
pub struct PinUse<'a> {
    /// When the pin was made, which identifies it.
    pub made_at: i64,
    /// Why it was skipped, if it was.
    pub problem: Option<&'a str>,
}

/// What an operator should be told.
#[derive(Clone, Debug, PartialEq)]
pub enum Finding {
    /// The times are medians.
    Slower {
        plan: i64,
        median_ms: f32,
        old_plan: i64,
        old_median_ms: f32,
    },
    PinSkipped {
        problem: String,
    },
}

/// A stored record (CBOR). Times are microseconds since 1970.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct StatementHistory {
    pub(crate) text: String,
    executions: u64,
    pub(crate) plans: Vec<PlanRecord>,
    /// What became of the pin at the last execution that had one.
    pub(crate) pin: Option<PinRecord>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct PlanRecord {
    pub id: i64,
    pub hints: Option<String>,
    pub shape: String,
    pub first_used: i64,
    pub last_used: i64,
    pub calls: u64,
    pub interrupted: u64,
    pub total_ms: f64,
    pub rows: u64,
    /// Since it last appeared.
    pub recent: VecDeque<Sample>,
    /// The plan that it has replaced, and is clearly slower than.
    pub slower_than: Option<i64>,
    /// The statement's count of executions at its last one.
    last_number: u64,
    /// While it is on trial: the plans that it may have replaced.
    predecessors: Vec<i64>,
    reported_at: Option<i64>,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Sample {
    pub ms: f32,
    rows: Option<u32>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct PinRecord {
    pub made_at: i64,
    pub last_tried: i64,
    pub problem: Option<String>,
    reported_at: Option<i64>,
}

/// What recording an execution has changed.
#[derive(Default)]
pub(crate) struct Recorded {
    pub has_new_plan: bool,
    pub findings: Vec<Finding>,
}

impl StatementHistory {
    pub(crate) fn new(text: &str) -> Self {
        Self { text: text.to_owned(), executions: 0, plans: Vec::new(), pin: None }
    }

    pub(crate) fn record(&mut self, execution: &Execution<'_>) -> Recorded {
        self.executions += 1;
        let known = self.plans.iter().position(|plan| plan.id == execution.plan);
        let at = known.unwrap_or_else(|| self.add_plan(execution));
        if known.is_none() || !self.is_present(&self.plans[at]) {
            self.begin_trial(at);
        }
        self.plans[at].record(execution, self.executions);
        for other in &mut self.plans {
            other.predecessors.retain(|id| *id != execution.plan);
        }
        let slower = self.judge(at, execution.at);
        let skipped = execution.pin.and_then(|pin| self.note_pin(pin, execution.at));
        let findings = slower.into_iter().chain(skipped).collect();
        Recorded { has_new_plan: known.is_none(), findings }
    }

    /// Orders statements for eviction, the least valuable first.
    pub(crate) fn worth(&self) -> (bool, i64) {
        let last_used = self.plans.iter().map(|plan| plan.last_used).max().unwrap_or(0);
        (self.executions >= BASELINE_MIN as u64, last_used)
    }

    /// About what it takes in memory.
    pub(crate) fn bytes(&self) -> usize {
        let of_plan = |plan: &PlanRecord| {
            let texts = plan.shape.len() + plan.hints.as_ref().map_or(0, String::len);
            size_of::<PlanRecord>() + RECENT_MAX * size_of::<Sample>() + texts
        };
        size_of::<Self>() + self.text.len() + self.plans.iter().map(of_plan).sum::<usize>()
    }

    fn is_present(&self, plan: &PlanRecord) -> bool {
        plan.calls > 0 && self.executions - plan.last_number <= ABSENCE
    }

    /// The plan that was used longest ago makes room, but a plan to go back to stays.
    fn add_plan(&mut self, execution: &Execution<'_>) -> usize {
        if self.plans.len() >= PLANS_MAX {
            let worth = |plan: &PlanRecord| {
                let is_baseline = self.plans.iter().any(|own| own.slower_than == Some(plan.id));
                (is_baseline, plan.calls >= BASELINE_MIN as u64, plan.last_number)
            };
            let least = self.plans.iter().min_by_key(|plan| worth(plan)).map(|plan| plan.id);
            self.plans.retain(|plan| Some(plan.id) != least);
        }
        self.plans.push(PlanRecord::new(execution));
        self.plans.len() - 1
    }

    fn begin_trial(&mut self, at: usize) {
        let present = self.plans.iter().filter(|plan| self.is_present(plan));
        let predecessors = present.map(|plan| plan.id).collect();
        let plan = &mut self.plans[at];
        (plan.predecessors, plan.slower_than) = (predecessors, None);
        plan.recent.clear();
    }

    /// Of several predecessors the slowest counts, since the plan may serve its parameter values.
    fn judge(&mut self, at: usize, now: i64) -> Option<Finding> {
        let plan = &self.plans[at];
        if plan.predecessors.is_empty() || !plan.can_be_judged() {
            return None;
        }
        let replaced = self
            .plans
            .iter()
            .filter(|old| plan.predecessors.contains(&old.id) && old.recent.len() >= BASELINE_MIN);
        let old = replaced.max_by(|a, b| a.quantile_ms(0.5).total_cmp(&b.quantile_ms(0.5)));
        let old = old.filter(|old| plan.is_clearly_slower_than(old));
        let old = old.map(|old| (old.id, old.quantile_ms(0.5)));
        let plan = &mut self.plans[at];
        if old.is_some() || plan.recent.len() == RECENT_MAX {
            plan.predecessors.clear();
        }
        let (old_plan, old_median_ms) = old?;
        plan.slower_than = Some(old_plan);
        let median_ms = plan.quantile_ms(0.5);
        is_due(&mut plan.reported_at, now).then_some(Finding::Slower {
            plan: plan.id,
            median_ms,
            old_plan,
            old_median_ms,
        })
    }

    fn note_pin(&mut self, used: PinUse<'_>, now: i64) -> Option<Finding> {
        self.pin.take_if(|known| known.made_at != used.made_at);
        let made_at = used.made_at;
        let pin = self.pin.get_or_insert(PinRecord {
            made_at,
            last_tried: now,
            problem: None,
            reported_at: None,
        });
        pin.last_tried = now;
        if pin.problem.as_deref() == used.problem {
            return None;
        }
        pin.problem = used.problem.map(str::to_owned);
        let problem = pin.problem.clone()?;
        is_due(&mut pin.reported_at, now).then_some(Finding::PinSkipped { problem })
    }
}

impl PlanRecord {
    fn new(execution: &Execution<'_>) -> Self {
        let shape = match execution.shape {
            whole if whole.len() <= TEXT_BYTES_MAX => whole.to_owned(),
            long => format!("{} ...", &long[..long.floor_char_boundary(TEXT_BYTES_MAX)]),
        };
        Self {
            id: execution.plan,
            hints: (execution.hints.len() <= TEXT_BYTES_MAX).then(|| execution.hints.to_owned()),
            shape,
            first_used: execution.at,
            last_used: execution.at,
            calls: 0,
            interrupted: 0,
            total_ms: 0.0,
            rows: 0,
            recent: VecDeque::new(),
            slower_than: None,
            last_number: 0,
            predecessors: Vec::new(),
            reported_at: None,
        }
    }

    fn record(&mut self, execution: &Execution<'_>, number: u64) {
        let ms = execution.took.as_secs_f64() * 1000.0;
        (self.last_used, self.last_number) = (execution.at, number);
        self.calls += 1;
        self.interrupted += u64::from(execution.rows.is_none());
        self.total_ms += ms;
        self.rows += execution.rows.unwrap_or(0);
        if self.recent.len() == RECENT_MAX {
            self.recent.pop_front();
        }
        let rows = execution.rows.map(|rows| u32::try_from(rows).unwrap_or(u32::MAX));
        self.recent.push_back(Sample { ms: ms as f32, rows });
    }

    fn can_be_judged(&self) -> bool {
        let are_long = || self.recent.iter().all(|sample| sample.ms >= LONG_MS);
        self.recent.len() >= TRIAL_MIN || (self.recent.len() >= LONG_TRIAL_MIN && are_long())
    }

    /// A plan that returns more rows may take longer in proportion.
    fn is_clearly_slower_than(&self, old: &Self) -> bool {
        let growth = match (self.mean_rows(), old.mean_rows()) {
            (Some(new), Some(old)) => (new / old.max(1.0)).max(1.0),
            _ => 1.0,
        };
        let (new_ms, old_ms) = (self.quantile_ms(0.25), old.quantile_ms(0.5));
        new_ms >= old_ms * growth * SLOWDOWN_MIN && new_ms - old_ms >= DIFFERENCE_MS_MIN
    }

    fn quantile_ms(&self, share: f32) -> f32 {
        quantile(self.recent.iter().map(|sample| sample.ms).collect(), share)
    }

    /// `None` if all recent executions were interrupted.
    fn mean_rows(&self) -> Option<f32> {
        let counts = || self.recent.iter().filter_map(|sample| sample.rows);
        let count = counts().count();
        (count > 0).then(|| counts().map(|rows| rows as f32).sum::<f32>() / count as f32)
    }
}

/// Zero if there are no values.
pub(crate) fn quantile(mut values: Vec<f32>, share: f32) -> f32 {
    values.sort_by(f32::total_cmp);
    values.get((values.len() as f32 * share) as usize).copied().unwrap_or(0.0)
}

fn is_due(reported_at: &mut Option<i64>, now: i64) -> bool {
    let is_due = reported_at.is_none_or(|at| now - at >= REPORT_PAUSE_MICROS);
    if is_due {
        *reported_at = Some(now);
    }
    is_due
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    pub(crate) fn execution(plan: i64, ms: u64, at: i64) -> Execution<'static> {
        let took = Duration::from_millis(ms);
        Execution { plan, hints: "SeqScan(t)", shape: "Scan", took, rows: Some(1), pin: None, at }
    }

    /// Each step is a plan, its milliseconds, and how often it runs. Returns each slower plan with the one that it replaced.
    fn regressions(history: &mut StatementHistory, steps: &[(i64, u64, usize)]) -> Vec<(i64, i64)> {
        let each = steps.iter().flat_map(|&(plan, ms, count)| vec![(plan, ms); count]);
        let findings = each.flat_map(|(plan, ms)| history.record(&execution(plan, ms, 0)).findings);
        let pair = |finding| match finding {
            Finding::Slower { plan, old_plan, .. } => (plan, old_plan),
            other => panic!("{other:?}"),
        };
        findings.map(pair).collect()
    }

    fn found(steps: &[(i64, u64, usize)]) -> Vec<(i64, i64)> {
        regressions(&mut StatementHistory::new(""), steps)
    }

    #[test]
    fn a_slower_plan_that_replaces_another_is_reported_once() {
        assert_eq!(found(&[(1, 2, 20), (2, 50, 4)]), []);
        assert_eq!(found(&[(1, 2, 20), (2, 50, 100)]), [(2, 1)]);
        assert_eq!(found(&[(1, 2, 20), (2, 5000, 2)]), [(2, 1)]);
        assert_eq!(found(&[(1, 2, 20), (2, 50, 20), (1, 2, 20), (2, 50, 20)]), [(2, 1)]);
    }

    #[test]
    fn a_plan_is_not_blamed_for_noise() {
        assert_eq!(found(&[(1, 10, 20), (2, 15, 20)]), []);
        assert_eq!(found(&[(1, 50, 20), (2, 2, 20)]), []);
        // A cold cache.
        assert_eq!(found(&[(1, 2, 20), (2, 900, 3), (2, 2, 20)]), []);
        // The node became slow long after the change.
        assert_eq!(found(&[(1, 2, 20), (2, 2, 20), (2, 50, 20)]), []);
        // The table had grown before the change.
        assert_eq!(found(&[(1, 2, 1000), (1, 50, 20), (2, 50, 20)]), []);
    }

    #[test]
    fn plans_for_different_parameters_are_not_compared() {
        assert_eq!(found(&[(1, 2, 3), (2, 50, 3)].repeat(50)), []);
        assert_eq!(found(&[(1, 2, 50), (2, 50, 1)].repeat(50)), []);
    }

    #[test]
    fn a_regression_is_found_beside_a_plan_for_other_parameters() {
        let (before, after) = ([(1, 2, 1), (2, 80, 1)], [(3, 50, 1), (2, 80, 1)]);
        assert_eq!(found(&[before.repeat(20), after.repeat(20)].concat()), [(3, 1)]);
    }

    #[test]
    fn more_rows_excuse_more_time_and_a_timeout_does_not() {
        for (rows, is_slower) in [(Some(1000), false), (Some(2), true), (None, true)] {
            let mut history = StatementHistory::new("");
            regressions(&mut history, &[(1, 2, 20)]);
            let slow = Execution { rows, ..execution(2, 50, 0) };
            let findings = (0..20).flat_map(|_| history.record(&slow).findings);
            assert_eq!(findings.count(), usize::from(is_slower), "{rows:?}");
        }
    }

    #[test]
    fn many_plans_do_not_displace_the_one_to_go_back_to() {
        let mut history = StatementHistory::new("");
        regressions(&mut history, &[(1, 2, 20), (2, 50, 20)]);
        (3..100).for_each(|plan| drop(regressions(&mut history, &[(plan, 50, 1)])));
        let ids: Vec<i64> = history.plans.iter().map(|plan| plan.id).collect();
        assert_eq!((ids.len(), &ids[..2]), (PLANS_MAX, &[1, 2][..]));
    }

    #[test]
    fn each_skipped_pin_is_reported_once() {
        let mut history = StatementHistory::new("");
        let mut run = |made_at, problem| {
            let pin = Some(PinUse { made_at, problem });
            history.record(&Execution { pin, ..execution(1, 1, 0) }).findings.len()
        };
        let gone = Some("no such index");
        assert_eq!([run(1, None), run(1, gone), run(1, gone), run(1, None)], [0, 1, 0, 0]);
        assert_eq!([run(1, gone), run(2, gone)], [0, 1]);
    }
}
