//! The allocator's choices for a single range.

use core_domain::placement::Rule;
use core_domain::{NodeId, RangeId};
use placement::allocator::{Allocator, Move, NodeFacts, RangeFacts, Reason, Room, Status, Usage};

const GB: f64 = 1e9;

/// Live nodes with these localities and 20 replicas each, numbered from one.
fn nodes(localities: &[&str]) -> Vec<NodeFacts> {
    let node = |(id, locality): (u64, &&str)| NodeFacts {
        node: NodeId(id),
        locality: locality.parse().unwrap_or_default(),
        status: Status::Live,
        room: Room::Plenty,
        usage: Usage { replicas: 20.0, ..Usage::default() },
    };
    (1..).zip(localities).map(node).collect()
}

/// Led by its first voter.
fn range(voters: &[u64]) -> RangeFacts {
    let voters: Vec<NodeId> = voters.iter().copied().map(NodeId).collect();
    let usage = Usage::of_replica(0.5 * GB, 100.0);
    RangeFacts { range: RangeId(7), leader: voters[0], voters, learners: Vec::new(), usage }
}

fn repair(nodes: &[NodeFacts], voters: &[u64], rule: &Rule) -> Vec<u64> {
    let target = Allocator::new(nodes.to_vec()).repair(&range(voters), rule);
    let mut target: Vec<u64> = target.iter().map(|node| node.0).collect();
    target.sort_unstable();
    target
}

fn rebalance(nodes: &[NodeFacts], range: &RangeFacts, rule: &Rule) -> Option<(u64, u64, Reason)> {
    let allocator = Allocator::new(nodes.to_vec());
    let chosen = allocator.rebalance(range, rule, 1)?;
    assert!(allocator.confirms(range, rule, &chosen), "{chosen:?}");
    Some((chosen.from.0, chosen.to.0, chosen.reason))
}

fn three() -> Rule {
    Rule::anywhere(3)
}

#[test]
fn a_range_grows_to_the_largest_odd_number_that_its_rule_and_the_nodes_allow() {
    let count =
        |live: usize, factor| repair(&nodes(&vec![""; live]), &[1], &Rule::anywhere(factor)).len();
    assert_eq!([1, 2, 3, 4].map(|live| count(live, 3)), [1, 1, 3, 3]);
    assert_eq!([4, 5, 6, 8].map(|live| count(live, 7)), [3, 5, 5, 7]);
    let mut joining = nodes(&[""; 3]);
    joining[2].status = Status::Unavailable;
    assert_eq!(repair(&joining, &[1], &three()), [1]);
}

#[test]
fn a_lost_voter_is_replaced_only_once_it_is_dead_and_another_node_exists() {
    let mut all = nodes(&[""; 4]);
    all[2].status = Status::Unavailable;
    assert_eq!(repair(&all, &[1, 2, 3], &three()), [1, 2, 3]);
    all[2].status = Status::Dead;
    assert_eq!(repair(&all, &[1, 2, 3], &three()), [1, 2, 4]);
    assert_eq!(repair(&all[..3], &[1, 2, 3], &three()), [1, 2, 3]);
}

#[test]
fn a_learner_outlasts_a_moment_of_silence() {
    let target = |status| {
        let mut all = nodes(&[""; 3]);
        all[2].status = status;
        let range = RangeFacts { learners: vec![NodeId(2), NodeId(3)], ..range(&[1]) };
        Allocator::new(all).repair(&range, &three()).len()
    };
    assert_eq!([Status::Late, Status::Unavailable].map(target), [3, 1]);
}

#[test]
fn a_lower_factor_removes_the_voters_that_are_down_or_share_a_locality() {
    let mut all = nodes(&["region=a", "region=a", "region=b", "region=c", "region=d"]);
    all[4].status = Status::Unavailable;
    assert_eq!(repair(&all, &[1, 2, 3, 4, 5], &three()), [1, 3, 4]);
}

#[test]
fn locality_comes_before_balance() {
    let mut all = nodes(&["region=a", "region=b", "region=c", "region=a", "region=c"]);
    all[2].usage.replicas = 90.0;
    all[3].usage.replicas = 20.0;
    all[4].status = Status::Unavailable;
    assert_eq!(rebalance(&all, &range(&[1, 2, 3]), &three()), None);
    assert_eq!(
        rebalance(&all, &range(&[4, 2, 1]), &three()).map(|(_, to, why)| (to, why)),
        Some((3, Reason::Locality))
    );
}

#[test]
fn no_replica_is_added_outside_the_localities_of_its_rule() {
    let mut all = nodes(&["region=eu", "region=eu", "region=us", "region=eu", "region=us"]);
    let rule = Rule { localities: "region=eu".parse().unwrap(), ..three() };
    assert_eq!(rebalance(&all, &range(&[1, 2, 3]), &rule), Some((3, 4, Reason::Locality)));
    all[3].status = Status::Dead;
    assert_eq!(rebalance(&all, &range(&[1, 2, 3]), &rule), None);
    assert_eq!(repair(&all, &[1, 2, 4], &rule), [1, 2, 4]);
}

#[test]
fn one_replica_goes_to_where_the_leader_should_be() {
    let all = nodes(&["region=a", "region=b", "region=c", "region=d"]);
    let rule = Rule { leader_localities: "region=d".parse().unwrap(), ..three() };
    assert_eq!(rebalance(&all, &range(&[1, 2, 3]), &rule).map(|(_, to, _)| to), Some(4));
    assert_eq!(rebalance(&all, &range(&[1, 2, 4]), &rule), None);
}

#[test]
fn nearly_full_disks_are_spared_and_then_relieved() {
    let mut all = nodes(&[""; 5]);
    (all[3].room, all[3].usage.replicas) = (Room::Low, 0.0);
    assert_eq!(rebalance(&all, &range(&[1, 2, 3]), &three()), None);
    all[1].room = Room::Scarce;
    assert_eq!(rebalance(&all, &range(&[1, 2, 3]), &three()), Some((2, 5, Reason::Disk)));
    all[1].status = Status::Dead;
    assert_eq!(repair(&all, &[1, 2, 3], &three()), [1, 3, 5]);
    all[4].room = Room::Full;
    assert_eq!(repair(&all, &[1, 2, 3], &three()), [1, 3, 4]);
}

#[test]
fn replicas_bytes_and_writes_are_each_evened_out() {
    let with = |change: fn(&mut Usage)| {
        let mut all = nodes(&[""; 4]);
        all.iter_mut().for_each(|node| (node.usage.bytes, node.usage.writes) = (5.0 * GB, 500.0));
        change(&mut all[1].usage);
        let range = RangeFacts { usage: Usage::of_replica(0.2 * GB, 30.0), ..range(&[1, 2, 3]) };
        rebalance(&all, &range, &three())
    };
    assert_eq!(with(|usage| usage.replicas = 21.0), None);
    assert_eq!(with(|usage| usage.replicas = 26.0), Some((2, 4, Reason::Replicas)));
    assert_eq!(with(|usage| usage.bytes = 5.5 * GB), None);
    assert_eq!(with(|usage| usage.bytes = 9.0 * GB), Some((2, 4, Reason::Bytes)));
    assert_eq!(with(|usage| usage.writes = 600.0), None);
    assert_eq!(with(|usage| usage.writes = 1500.0), Some((2, 4, Reason::Writes)));
}

#[test]
fn a_move_is_not_confirmed_once_other_leaders_have_filled_its_target() {
    let mut all = nodes(&[""; 4]);
    all[3].usage.replicas = 0.0;
    let range = RangeFacts { usage: Usage::of_replica(0.0, 0.0), ..range(&[1, 2, 3]) };
    let (mut allocator, chosen) =
        (Allocator::new(all), Move { from: NodeId(2), to: NodeId(4), reason: Reason::Replicas });
    assert!(allocator.confirms(&range, &three(), &chosen));
    allocator.add_usage(NodeId(4), Usage { replicas: 19.0, ..Usage::default() });
    assert!(!allocator.confirms(&range, &three(), &chosen));
}

#[test]
fn nonvoters_go_to_live_nodes_of_their_rule_and_stay_while_those_are_away() {
    let rule = Rule { nonvoter_localities: "site=shop".parse().unwrap(), ..three() };
    let wanted = |rule: &Rule, status: Status, present: &[NodeId]| {
        let mut all = nodes(&["site=hq", "site=hq", "site=shop", "site=hq", "site=shop"]);
        all[4].status = status;
        Allocator::new(all).nonvoters(rule, &[1, 2, 3].map(NodeId), present)
    };
    let shop = [NodeId(5)];
    assert_eq!(wanted(&rule, Status::Live, &[NodeId(4)]), shop);
    assert_eq!(wanted(&rule, Status::Unavailable, &shop), shop);
    assert!(wanted(&rule, Status::Unavailable, &[]).is_empty());
    assert!(wanted(&rule, Status::Leaving, &shop).is_empty());
    assert!(wanted(&rule, Status::Dead, &shop).is_empty());
    assert!(wanted(&three(), Status::Live, &shop).is_empty());
}
