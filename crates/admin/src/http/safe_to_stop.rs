//! Whether any one node can stop without making a range unavailable.
//!
//! A replica counts if its node answers, has room, is not about to stop, and has applied all but the last moments of its ranges' logs. The
//! node's closed timestamp and the leaders show that. A majority that includes a replica which is far behind commits nothing until it has caught up.

use crate::status::{Report, Survey};
use core_domain::NodeState;
use std::time::Duration;

/// A replica catches up with this much sooner than a statement gives up on its range.
const LAG_MAX: Duration = Duration::from_secs(2);

/// Needs a survey with details.
///
/// # Errors
/// Why it is not safe. A range with too few replicas is named last, because waiting may not change that.
pub(super) fn check(survey: &Survey) -> Result<(), String> {
    if survey.has_gap || survey.has_unreported_keys {
        return Err("some keys have no replica on a node that answers".to_owned());
    }
    for range in &survey.ranges {
        let (id, voters) = (range.report.id, &range.report.voters);
        let faults = Vec::from_iter(voters.iter().filter_map(|node| {
            let is_current = range.present.contains(node) && !range.behind.contains(node);
            let fault = fault(survey, *node, id)
                .or_else(|| (!is_current).then(|| "is behind".to_owned()))?;
            Some(format!("node {node} {fault}"))
        }));
        if !faults.is_empty() && !has_majority(voters.len(), faults.len() + 1) {
            return Err(format!("range {id} could lose its majority: {}", faults.join(", ")));
        }
        if range.leader.is_none() {
            return Err(format!("range {id} has no leader"));
        }
    }
    match survey.ranges.iter().find(|range| !has_majority(range.report.voters.len(), 1)) {
        Some(range) => Err(format!("range {} has fewer than three replicas", range.report.id)),
        None => Ok(()),
    }
}

/// Why the replica of `range` on `node` does not count, if it does not.
fn fault(survey: &Survey, node: u64, range: u64) -> Option<String> {
    let heard = survey.nodes.iter().find(|known| known.id == node && known.is_heard);
    let Some((state, report)) = heard.and_then(|node| Some((node.state, node.report.as_ref()?)))
    else {
        return Some("does not answer".to_owned());
    };
    reported_fault(state, report, range)
}

fn reported_fault(state: Option<NodeState>, report: &Report, range: u64) -> Option<String> {
    let is_draining = report.supplement.is_draining || state == Some(NodeState::Draining);
    Some(match report.lag {
        _ if is_draining => "is draining".to_owned(),
        _ if report.is_disk_full => "has a full disk".to_owned(),
        _ if report.rebuilding > 0 => "is rebuilding its replicas".to_owned(),
        _ if report.damaged.contains(&range) => "has a damaged replica".to_owned(),
        // That state hides `Draining`, which a node of format 7 does not report.
        Some(lag) if lag <= LAG_MAX && state == Some(NodeState::Suspect) => "is suspect".to_owned(),
        Some(lag) if lag <= LAG_MAX => return None,
        Some(lag) => format!("is {:.1} s behind", lag.as_secs_f64()),
        None => "is behind".to_owned(),
    })
}

fn has_majority(voters: usize, missing: usize) -> bool {
    2 * voters.saturating_sub(missing) > voters
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_current_replica_does_not_count_on_a_full_draining_or_suspect_node() {
        let fault = |state, report: &Report| reported_fault(Some(state), report, 1);
        let sound = Report { lag: Some(Duration::ZERO), ..Report::default() };
        assert_eq!(fault(NodeState::Live, &sound), None);
        assert_eq!(fault(NodeState::Decommissioned, &sound), None);
        assert_eq!(fault(NodeState::Suspect, &sound).as_deref(), Some("is suspect"));

        let full = Report { is_disk_full: true, ..sound.clone() };
        assert_eq!(fault(NodeState::Live, &full).as_deref(), Some("has a full disk"));

        let mut draining = sound;
        draining.supplement.is_draining = true;
        for state in [NodeState::Live, NodeState::Decommissioned] {
            assert_eq!(fault(state, &draining).as_deref(), Some("is draining"));
        }
    }
}
