//! The allocator in a large cluster. Leaders choose moves by reports from the start of a round, and confirm each by the
//! present usage, as reservations have them do. `SHANGHAI_SEED` replays a run, or makes another.

use core_domain::placement::Rule;
use core_domain::{Locality, NodeId, RangeId};
use placement::allocator::{Allocator, NodeFacts, RangeFacts, Room, Status, Usage};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

const REGIONS: u64 = 3;
const ZONES: u64 = 3;
/// Ranges that are looked at between two reports.
const RANGES_PER_ROUND: usize = 2000;
const SWEEPS_MAX: usize = 30;

fn region(node: NodeId) -> u64 {
    node.0 % REGIONS
}

fn zone(node: NodeId) -> u64 {
    node.0 / REGIONS % ZONES
}

struct Range {
    facts: RangeFacts,
    /// The region that its rule ties it to.
    home: Option<u64>,
}

impl Range {
    /// One replica in each region, or in each zone of its own region.
    fn is_well_placed(&self) -> bool {
        let voters = &self.facts.voters;
        let part = |node: NodeId| if self.home.is_some() { zone(node) } else { region(node) };
        let parts = voters.iter().fold(0, |seen, node| seen | 1 << part(*node));
        voters.len() == 3
            && parts == 0b111
            && self.home.is_none_or(|home| voters.iter().all(|node| region(*node) == home))
    }
}

struct Simulation {
    random: StdRng,
    /// By id.
    statuses: Vec<Status>,
    ranges: Vec<Range>,
    /// For each region, and then for ranges without one.
    rules: Vec<Rule>,
}

impl Simulation {
    /// Ranges lie at random where their rules allow. One in ten is tied to the first region.
    fn new(nodes: u64, ranges: u64, usage: impl Fn(&mut StdRng, &[NodeId]) -> Usage) -> Self {
        let seed = std::env::var("SHANGHAI_SEED").map_or(1, |seed| seed.parse().expect("a number"));
        println!("replay with SHANGHAI_SEED={seed}");
        let mut random = StdRng::seed_from_u64(seed);
        let mut range = |id: u64| {
            let home = id.is_multiple_of(10).then_some(0);
            let mut place = |part: u64| loop {
                let node = NodeId(random.random_range(0..nodes));
                if home
                    .map_or(region(node) == part, |home| region(node) == home && zone(node) == part)
                {
                    break node;
                }
            };
            let voters = vec![place(0), place(1), place(2)];
            let (leader, usage) = (voters[id as usize % 3], usage(&mut random, &voters));
            Range {
                facts: RangeFacts {
                    range: RangeId(1000 + id),
                    leader,
                    voters,
                    learners: Vec::new(),
                    usage,
                },
                home,
            }
        };
        let ranges = (0..ranges).map(&mut range).collect();
        let tied = |region| Rule {
            localities: format!("region={region}").parse().unwrap(),
            ..Rule::anywhere(3)
        };
        let rules = (0..REGIONS).map(tied).chain([Rule::anywhere(3)]).collect();
        Self { random, statuses: vec![Status::Live; nodes as usize], ranges, rules }
    }

    fn usage(&self) -> Vec<Usage> {
        let mut usage = vec![Usage::default(); self.statuses.len()];
        for Range { facts, .. } in &self.ranges {
            for node in &facts.voters {
                usage[node.0 as usize] = usage[node.0 as usize] + facts.usage;
            }
        }
        usage
    }

    fn allocator(&self) -> Allocator {
        let facts = |(id, (status, usage)): (u64, (&Status, Usage))| {
            let node = NodeId(id);
            let locality: Locality =
                format!("region={},zone={}", region(node), zone(node)).parse().unwrap();
            NodeFacts { node, locality, status: *status, room: Room::Plenty, usage }
        };
        Allocator::new((0..).zip(self.statuses.iter().zip(self.usage())).map(facts).collect())
    }

    /// All leaders repair by the same reports. Returns the replicas that were added.
    fn repair(&mut self) -> usize {
        let (allocator, mut added) = (self.allocator(), 0);
        for Range { facts, home } in &mut self.ranges {
            let target = allocator.repair(facts, &self.rules[home.unwrap_or(REGIONS) as usize]);
            added += target.iter().filter(|node| !facts.voters.contains(node)).count();
            facts.voters = target;
        }
        added
    }

    /// Moves replicas until no leader finds a move for any range, and returns their number.
    fn converge(&mut self) -> usize {
        let (mut present, mut moves, mut quiet) = (self.allocator(), 0, 0);
        let rounds = self.ranges.len().div_ceil(RANGES_PER_ROUND);
        for round in 0..SWEEPS_MAX * rounds {
            let (reported, seed, before) = (present.clone(), self.random.random(), moves);
            for range in self.ranges.chunks_mut(RANGES_PER_ROUND).nth(round % rounds).unwrap() {
                let rule = &self.rules[range.home.unwrap_or(REGIONS) as usize];
                let chosen = reported.rebalance(&range.facts, rule, seed);
                let Some(chosen) =
                    chosen.filter(|chosen| present.confirms(&range.facts, rule, chosen))
                else {
                    continue;
                };
                let was_well_placed = range.is_well_placed();
                let facts = &mut range.facts;
                present.add_usage(chosen.from, Usage::default() - facts.usage);
                present.add_usage(chosen.to, facts.usage);
                for node in facts
                    .voters
                    .iter_mut()
                    .chain([&mut facts.leader])
                    .filter(|node| **node == chosen.from)
                {
                    *node = chosen.to;
                }
                assert!(
                    range.home.is_none_or(|home| region(chosen.to) == home),
                    "{chosen:?} breaks a rule"
                );
                assert!(range.is_well_placed() || !was_well_placed, "{chosen:?} gives up locality");
                moves += 1;
            }
            quiet = if moves == before { quiet + 1 } else { 0 };
            if quiet == rounds {
                assert!(self.ranges.iter().all(Range::is_well_placed));
                return moves;
            }
        }
        panic!("replicas are still moving after {moves} moves");
    }

    /// Each live node's share of the mean of its region, by id.
    fn shares(&self, measure: fn(&Usage) -> f64) -> Vec<f64> {
        let (usage, means) = (self.usage(), self.means(measure));
        self.live()
            .map(|node| measure(&usage[node.0 as usize]) / means[region(node) as usize])
            .collect()
    }

    fn means(&self, measure: fn(&Usage) -> f64) -> Vec<f64> {
        let usage = self.usage();
        let mean = |own| {
            let nodes: Vec<NodeId> = self.live().filter(|node| region(*node) == own).collect();
            nodes.iter().map(|node| measure(&usage[node.0 as usize])).sum::<f64>()
                / nodes.len() as f64
        };
        (0..REGIONS).map(mean).collect()
    }

    fn live(&self) -> impl Iterator<Item = NodeId> {
        (0..self.statuses.len() as u64)
            .map(NodeId)
            .filter(|node| self.statuses[node.0 as usize] == Status::Live)
    }

    fn assert_even(&self, measure: fn(&Usage) -> f64, tolerance: f64) {
        let shares = self.shares(measure);
        assert!(shares.iter().all(|share| (share - 1.0).abs() <= tolerance), "{shares:.2?}");
    }
}

fn assert_frugal(what: &str, moves: usize, least: f64) {
    println!("{what}: {moves} moves, {:.2} times the least", moves as f64 / least);
    assert!(moves as f64 <= 1.5 * least, "{what}: {moves} moves where {least} are needed");
}

#[test]
fn two_hundred_nodes_converge_within_their_rules_and_move_little() {
    let usage = |random: &mut StdRng, _: &[NodeId]| {
        Usage::of_replica(random.random_range(1e8..5e8), random.random_range(0.0..4.0))
    };
    let mut cluster = Simulation::new(150, 50_000, usage);

    cluster.statuses.resize(200, Status::Live);
    let means = cluster.means(|usage| usage.replicas);
    // What the new nodes need to come within the tolerance.
    let least = (150..200).map(|node| 0.95 * means[region(NodeId(node)) as usize]).sum();
    assert_frugal("50 nodes join", cluster.converge(), least);
    cluster.assert_even(|usage| usage.replicas, 0.06);
    cluster.assert_even(|usage| usage.bytes, 0.11);

    // At the same time: a node dies, and 2,000 ranges get a rule that two of their replicas break.
    cluster.statuses[5] = Status::Dead;
    let lost = cluster.usage()[5].replicas;
    let free = cluster
        .ranges
        .iter_mut()
        .filter(|range| range.home.is_none() && !range.facts.voters.contains(&NodeId(5)));
    free.take(2000).for_each(|range| range.home = Some(1));
    let moves = cluster.repair() + cluster.converge();
    assert_frugal("a node dies and a rule changes", moves, lost + 4000.0);
    assert_eq!(cluster.usage()[5].replicas, 0.0);
    cluster.assert_even(|usage| usage.replicas, 0.06);
}

#[test]
fn large_and_busy_ranges_are_spread_without_upsetting_the_counts() {
    let usage = |_: &mut StdRng, voters: &[NodeId]| {
        let scale = |node| if voters.contains(&NodeId(node)) { 5.0 } else { 1.0 };
        Usage::of_replica(1e8 * scale(1), 5.0 * scale(2))
    };
    let mut cluster = Simulation::new(18, 1800, usage);
    assert!(
        cluster.shares(|usage| usage.bytes)[1] > 2.0
            && cluster.shares(|usage| usage.writes)[2] > 2.0
    );
    cluster.converge();
    cluster.assert_even(|usage| usage.replicas, 0.2);
    cluster.assert_even(|usage| usage.bytes, 0.15);
    cluster.assert_even(|usage| usage.writes, 0.3);
}
