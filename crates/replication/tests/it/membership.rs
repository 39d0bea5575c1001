//! The steps from a range's replicas to a target.

use core_domain::{NodeId, RangeId, ReplicaId, Span};
use replication::membership::{Progress, Step, plan};
use replication::{RangeDescriptor, ReplicaRole};

/// At the first voter. Replica ids are positions, counted from one.
fn next(voters: &[u64], learners: &[u64], target: &[u64], behind: &[u64]) -> Step {
    let holders: Vec<_> =
        voters.iter().chain(learners).map(|node| (NodeId(*node), String::new())).collect();
    let mut range = RangeDescriptor::founding(RangeId(7), Span::all(), &holders);
    range.replicas[voters.len()..].iter_mut().for_each(|place| place.role = ReplicaRole::Learner);
    let target: Vec<NodeId> = target.iter().copied().map(NodeId).collect();
    plan(&range, &target, ReplicaId(1), |place| !behind.contains(&place.node.0))
}

fn voters(ids: &[u64]) -> Step {
    Step::SetVoters(ids.iter().copied().map(ReplicaId).collect())
}

const WAITING: Step = Step::Stop(Progress::Waiting);

#[test]
fn one_voter_becomes_three_in_one_change() {
    let target = [1, 2, 3];
    assert_eq!(next(&[1], &[], &target, &[]), Step::AddLearner(NodeId(2)));
    assert_eq!(next(&[1], &[2], &target, &[]), Step::AddLearner(NodeId(3)));
    assert_eq!(next(&[1], &[2, 3], &target, &[3]), WAITING);
    assert_eq!(next(&[1], &[2, 3], &target, &[]), voters(&[1, 2, 3]));
    assert_eq!(next(&[1, 2, 3], &[], &target, &[]), Step::Stop(Progress::Done));
}

#[test]
fn a_voter_stays_until_its_successor_has_caught_up() {
    let target = [1, 2, 4];
    assert_eq!(next(&[1, 2, 3], &[], &target, &[]), Step::AddLearner(NodeId(4)));
    assert_eq!(next(&[1, 2, 3], &[4], &target, &[4]), WAITING);
    assert_eq!(next(&[1, 2, 3], &[4], &target, &[3]), voters(&[1, 2, 4]));
}

#[test]
fn no_voter_is_removed_while_the_rest_would_lack_a_majority() {
    assert_eq!(next(&[1, 2, 3, 4, 5], &[], &[1, 2, 3], &[2, 3]), WAITING);
    assert_eq!(next(&[1, 2, 3, 4, 5], &[], &[1, 2, 3], &[3]), voters(&[1, 2, 3]));
}

#[test]
fn a_leader_that_leaves_promotes_its_successor_and_transfers_to_it() {
    assert_eq!(next(&[1, 2, 3], &[4], &[2, 3, 4], &[]), voters(&[1, 2, 3, 4]));
    assert_eq!(
        next(&[1, 2, 3, 4], &[], &[2, 3, 4], &[]),
        Step::Stop(Progress::TransferTo(NodeId(4)))
    );
    assert_eq!(next(&[1], &[2], &[2], &[]), voters(&[1, 2]));
}

#[test]
fn a_nonvoter_is_neither_awaited_nor_promoted() {
    let holders = [1, 2, 3, 4].map(|node| (NodeId(node), String::new()));
    let mut range = RangeDescriptor::founding(RangeId(7), Span::all(), &holders);
    range.replicas[3].role = ReplicaRole::NonVoter;
    let step = |target: [u64; 3]| {
        plan(&range, &target.map(NodeId), ReplicaId(1), |place| place.node != NodeId(4))
    };
    assert_eq!(step([1, 2, 3]), Step::Stop(Progress::Done));
    assert_eq!(step([1, 2, 5]), Step::AddLearner(NodeId(5)));
    assert_eq!(step([1, 2, 4]), Step::RemoveLearners([ReplicaId(4)].into()));

    let without = RangeDescriptor::founding(RangeId(8), Span::all(), &holders[..3]);
    let shifted = RangeDescriptor::founding(RangeId(9), Span::all(), &holders[1..]);
    assert!(range.is_colocated_with(&without) && without.is_colocated_with(&range));
    assert!(!range.is_colocated_with(&shifted) && !shifted.is_colocated_with(&range));
}

#[test]
fn a_learner_outside_the_target_is_removed() {
    assert_eq!(
        next(&[1, 2, 3], &[4], &[1, 2, 3], &[]),
        Step::RemoveLearners([ReplicaId(4)].into())
    );
}
