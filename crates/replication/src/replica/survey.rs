//! Decides, from what the other replicas report, what a replica that lost writes may have promised.
//!
//! Every vote that it granted is known to the candidate, and every entry that it acknowledged is known to
//! the leader or, if it led, to the follower that completed the quorum. So if the intact replicas that
//! report share a member with every quorum, the highest vote and the newest entry among them are at least
//! what was lost. This is the recovery protocol of Viewstamped Replication (Liskov and Cowling, 2012,
//! section 4.3). Of three voters, both others must be intact.

use crate::network::message::{Floor, Report};
use crate::raft_types::StoredMembership;
use core_domain::ReplicaId;
use std::collections::BTreeSet;

/// What a survey found, under the newest membership that was reported.
#[derive(Debug)]
pub struct Survey {
    /// The highest of all voters that reported.
    pub floor: Floor,
    /// Nothing that was committed can lie above the floor.
    pub is_conclusive: bool,
    pub majority_reported: bool,
    pub has_other_voters: bool,
    /// Voters that did not report.
    pub silent: Vec<ReplicaId>,
    /// Other voters that have lost writes, too.
    pub damaged: Vec<ReplicaId>,
}

pub fn newest_membership<'a>(own: &'a Report, others: &'a [Report]) -> &'a StoredMembership {
    let newest = others.iter().map(|report| &report.membership).max_by_key(|known| known.log_id());
    newest.filter(|newest| newest.log_id() > own.membership.log_id()).unwrap_or(&own.membership)
}

pub fn evaluate(own: &Report, others: &[Report]) -> Survey {
    let membership = newest_membership(own, others).membership();
    let voters: BTreeSet<ReplicaId> = membership.voter_ids().collect();
    let reports = || others.iter().filter(|report| voters.contains(&report.replica));
    let intact: BTreeSet<ReplicaId> =
        reports().filter(|report| report.is_intact).map(|report| report.replica).collect();
    let reported: BTreeSet<ReplicaId> =
        reports().map(|report| report.replica).chain([own.replica]).collect();
    let all = membership.get_joint_config();
    // While a sole voter is joined by others, these have its log up to the change.
    let configs: Vec<_> =
        all.iter().filter(|config| all.len() == 1 || !config.iter().eq([&own.replica])).collect();
    let no_quorum_without = |some: &BTreeSet<ReplicaId>| {
        let holds = |config: &&BTreeSet<_>| 2 * config.difference(some).count() <= config.len();
        !voters.is_empty() && configs.iter().all(holds)
    };
    let floor = reports().fold(own.floor, |floor, report| Floor {
        vote: floor.vote.max(report.floor.vote),
        last: floor.last.max(report.floor.last),
    });
    Survey {
        floor,
        is_conclusive: no_quorum_without(&intact),
        majority_reported: no_quorum_without(&reported),
        has_other_voters: voters.iter().any(|voter| *voter != own.replica),
        silent: voters.difference(&reported).copied().collect(),
        damaged: reports().filter(|report| !report.is_intact).map(|one| one.replica).collect(),
    }
}
