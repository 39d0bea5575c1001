//! Adds up the histories of several nodes.

use crate::history::{Report, StatementKey};
use crate::statement::{PlanRecord, StatementHistory, quantile};
use core_domain::hash::HashMap;
use std::cmp::Reverse;
use system_tables::{PinAttempt, PlanInfo, StatementPlans};

/// The statements that ran last come first, and so do their plans.
pub fn merge(reports: Vec<Report>) -> Vec<StatementPlans> {
    let mut by_key = HashMap::<StatementKey, Vec<StatementHistory>>::default();
    for (key, history) in reports.into_iter().flat_map(|report| report.0) {
        by_key.entry(key).or_default().push(history);
    }
    let mut all: Vec<_> = by_key.iter().map(|(key, nodes)| merge_statement(key, nodes)).collect();
    all.sort_by_key(|own| (Reverse(own.plans.first().map(|plan| plan.last_used)), own.id));
    all
}

fn merge_statement(key: &StatementKey, nodes: &[StatementHistory]) -> StatementPlans {
    let mut records: Vec<&PlanRecord> = nodes.iter().flat_map(|node| &node.plans).collect();
    records.sort_by_key(|record| (record.id, Reverse(record.last_used)));
    let mut plans: Vec<PlanInfo> = records.chunk_by(|a, b| a.id == b.id).map(merge_plan).collect();
    plans.sort_by_key(|plan| Reverse(plan.last_used));
    let pin = nodes.iter().filter_map(|node| node.pin.as_ref()).max_by_key(|pin| pin.last_tried);
    StatementPlans {
        role: key.role,
        database: key.database,
        id: key.id,
        text: nodes[0].text.clone(),
        plans,
        pin: pin.map(|pin| PinAttempt {
            made_at: pin.made_at,
            at: pin.last_tried,
            problem: pin.problem.clone(),
        }),
    }
}

/// `records` are those of one plan, the latest first.
fn merge_plan(records: &[&PlanRecord]) -> PlanInfo {
    let latest = records[0];
    let sum = |count: fn(&PlanRecord) -> u64| records.iter().map(|own| count(own)).sum::<u64>();
    let recent = records.iter().flat_map(|own| &own.recent).map(|sample| sample.ms);
    PlanInfo {
        id: latest.id,
        hints: latest.hints.clone(),
        shape: latest.shape.clone(),
        first_used: records.iter().map(|own| own.first_used).min().unwrap_or(latest.first_used),
        last_used: latest.last_used,
        calls: sum(|own| own.calls),
        interrupted: sum(|own| own.interrupted),
        rows: sum(|own| own.rows),
        total_ms: records.iter().map(|own| own.total_ms).sum(),
        recent_ms: f64::from(quantile(recent.collect(), 0.5) * 1000.0).round() / 1000.0,
        slower_than: records.iter().find_map(|own| own.slower_than),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::statement::tests::execution;
    use crate::{History, Selection};

    #[test]
    fn a_regression_lasts_until_any_node_runs_the_old_plan_again() {
        let key = StatementKey { role: 1, database: 1, id: 1 };
        let nodes = [History::default(), History::default()];
        let run = |node: usize, plan, ms, times: std::ops::Range<i64>| {
            times.for_each(|at| drop(nodes[node].record(key, "", &execution(plan, ms, at))));
        };
        let merged = || {
            merge(nodes.iter().map(|node| node.report(&Selection::Matching(key))).collect())
                .remove(0)
        };
        run(0, 1, 2, 0..10);
        run(1, 1, 2, 10..20);
        run(0, 2, 40, 20..30);
        let statement = merged();
        let (new, old) = statement.regression().unwrap();
        assert_eq!((new.id, new.calls, new.recent_ms), (2, 10, 40.0));
        assert_eq!((old.id, old.calls, old.recent_ms, old.first_used), (1, 20, 2.0, 0));
        run(1, 1, 2, 30..31);
        assert!(merged().regression().is_none());
    }
}
