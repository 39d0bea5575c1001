//! Leaders that no node attracts are spread, from the node that leads most to those that lead least: of ranges that are
//! in use a few at a time, of those at rest many.
//!
//! ```text
//! leads       n1 7   n2 2   n3 2       range 12 at n1: asked by all alike, or by nobody ─▶ n2
//!             n1 3   n2 4   n3 4       a difference of one is even
//! ```
//!
//! Against moving to and fro: what a node has asked for most of lately stays with it, also for minutes
//! after the last request; and of several nodes that have something to give, only the one that leads
//! most does so. Acted on in `mod.rs`.

use core_domain::{NodeId, RangeId};
use std::collections::{BTreeMap, HashMap};
use transactions::Load;

/// What an interval's requests count in the next one. After a minute of these, half is left.
const MEMORY: f64 = 0.988;
/// Fewer requests, all that are remembered together, are nobody's in particular.
const REQUESTS_MIN: f64 = 30.0;
/// Of the difference between two nodes, what goes at once of ranges in use: one in so many, and no more than that many.
const GIFTS_PART: u32 = 16;
/// The same of ranges at rest, where nobody waits for it.
const GIFTS_AT_REST: usize = 64;

/// How many leaderships each of the other nodes has that more can go to.
pub(crate) type Heirs = BTreeMap<NodeId, u32>;

/// Who has asked for the ranges that are led here, of late.
#[derive(Default)]
pub(crate) struct Habits(HashMap<RangeId, HashMap<NodeId, f64>>);

impl Habits {
    /// An interval is over; `load` is what each range was asked in it.
    pub fn note(&mut self, here: NodeId, load: &[(RangeId, Load)]) {
        for asked in self.0.values_mut() {
            asked.values_mut().for_each(|count| *count *= MEMORY);
        }
        for (range, load) in load {
            let own = Some((here, load.own)).filter(|(_, count)| *count > 0);
            for (node, count) in own.into_iter().chain(load.others.iter().copied()) {
                *self.0.entry(*range).or_default().entry(node).or_default() += count as f64;
            }
        }
        // What has gone elsewhere is forgotten with what is not asked for any more.
        self.0.retain(|_, asked| asked.values().sum::<f64>() >= 1.0);
    }

    /// Whether one node asks for more than all others together.
    pub fn has_home(&self, range: RangeId) -> bool {
        let Some(asked) = self.0.get(&range) else { return false };
        let all: f64 = asked.values().sum();
        all >= REQUESTS_MIN && asked.values().any(|count| 2.0 * count > all)
    }
}

/// A range that may go, and the nodes that could take it.
pub(crate) struct Free {
    pub range: RangeId,
    pub takers: Vec<NodeId>,
    pub is_at_rest: bool,
}

/// Ranges whose leadership should go to that node now, if this one leads `led`.
pub(crate) fn gifts(led: u32, free: Vec<Free>, heirs: &Heirs) -> Vec<(RangeId, NodeId)> {
    let (at_rest, in_use): (Vec<_>, Vec<_>) = free.into_iter().partition(|free| free.is_at_rest);
    let gifts = give(led, at_rest, heirs.clone(), GIFTS_AT_REST);
    if !gifts.is_empty() {
        return gifts;
    }
    let fewest = heirs.values().min().copied().unwrap_or(led);
    let few = (led.saturating_sub(fewest) / GIFTS_PART).clamp(1, GIFTS_PART);
    give(led, in_use, heirs.clone(), few as usize)
}

fn give(
    mut led: u32,
    mut free: Vec<Free>,
    mut heirs: Heirs,
    at_once: usize,
) -> Vec<(RangeId, NodeId)> {
    let mut gifts = Vec::new();
    while gifts.len() < at_once
        && let Some((range, heir)) = gift(led, &free, &heirs)
    {
        led -= 1;
        free.retain(|free| free.range != range);
        heirs.entry(heir).and_modify(|theirs| *theirs += 1);
        gifts.push((range, heir));
    }
    gifts
}

/// The first of them.
fn gift(led: u32, free: &[Free], heirs: &Heirs) -> Option<(RangeId, NodeId)> {
    let takers = free.iter().flat_map(|free| free.takers.iter().map(|node| (*node, free.range)));
    let takers = takers.filter_map(|(node, range)| Some((*heirs.get(&node)?, node, range)));
    // Less would only swap who leads one more.
    let fewest = takers.filter(|(theirs, ..)| theirs.saturating_add(2) <= led).min()?;
    Some((fewest.2, fewest.1))
}

/// Every range to one of its nodes, so that none of these gets much more than the others.
pub(crate) fn share_out(
    ranges: &[(RangeId, Vec<NodeId>)],
    mut heirs: Heirs,
) -> Vec<(RangeId, NodeId)> {
    let mut shares = Vec::new();
    for (range, nodes) in ranges {
        let takers = nodes.iter().filter_map(|node| Some((*heirs.get(node)?, *node)));
        let Some((led, heir)) = takers.min() else { continue };
        heirs.insert(heir, led.saturating_add(1));
        shares.push((*range, heir));
    }
    shares
}

#[cfg(test)]
mod tests {
    use super::*;

    const HERE: NodeId = NodeId(1);

    fn ranges(ids: &[u64], nodes: &[u64]) -> Vec<(RangeId, Vec<NodeId>)> {
        let nodes: Vec<NodeId> = nodes.iter().copied().map(NodeId).collect();
        ids.iter().map(|id| (RangeId(*id), nodes.clone())).collect()
    }

    fn free(ids: &[u64], nodes: &[u64], is_at_rest: bool) -> Vec<Free> {
        let free = |(range, takers)| Free { range, takers, is_at_rest };
        ranges(ids, nodes).into_iter().map(free).collect()
    }

    fn heirs(led: &[(u64, u32)]) -> Heirs {
        led.iter().map(|(node, led)| (NodeId(*node), *led)).collect()
    }

    #[test]
    fn the_fullest_gives_until_all_are_even() {
        let free = free(&[11, 12], &[2, 3], false);
        let gift = |led, others: &[(u64, u32)]| gift(led, &free, &heirs(others));
        assert_eq!(gift(7, &[(2, 2), (3, 1)]), Some((RangeId(11), NodeId(3))));
        assert_eq!(gift(3, &[(2, 2), (3, 1)]), Some((RangeId(11), NodeId(3))));
        assert_eq!(gift(2, &[(2, 2), (3, 1)]), None, "a difference of one is even");
        assert_eq!(gift(7, &[(2, 6), (4, 0)]), None, "node 4 has no replica");
        assert_eq!(gift(7, &[(3, u32::MAX)]), None);
    }

    #[test]
    fn the_more_uneven_they_are_the_more_is_given_at_once() {
        let all: Vec<u64> = (1..=100).collect();
        let given =
            |led, others: &[(u64, u32)]| gifts(led, free(&all, &[2, 3], false), &heirs(others));
        assert_eq!(
            given(40, &[(2, 0), (3, 0)]),
            [(RangeId(1), NodeId(2)), (RangeId(2), NodeId(3))]
        );
        assert_eq!(given(1000, &[(2, 0), (3, 990)]).len(), 16);
        assert_eq!(given(5, &[(2, 3), (3, 3)]).len(), 1);
        assert_eq!(given(5, &[(2, 4), (3, 4)]), []);
    }

    #[test]
    fn of_ranges_at_rest_many_go_before_any_in_use() {
        let all: Vec<u64> = (1..=100).collect();
        let given = |led, others: &[(u64, u32)]| {
            let mut free = free(&all, &[2, 3], true);
            free[0].is_at_rest = false;
            gifts(led, free, &heirs(others))
        };
        let many = given(100, &[(2, 0), (3, 0)]);
        let to = |node| many.iter().filter(|(_, heir)| *heir == NodeId(node)).count();
        assert_eq!((to(2), to(3)), (32, 32));
        assert!(many.iter().all(|(range, _)| *range != RangeId(1)));
        assert_eq!(given(40, &[(2, 30), (3, 35)]).len(), 5, "until all lead 35");
    }

    #[test]
    fn a_node_that_goes_shares_out_everything_that_somebody_can_take() {
        let mut all = ranges(&[1, 2, 3, 4], &[2, 3]);
        all.extend(ranges(&[5], &[9]));
        let shares = share_out(&all, heirs(&[(2, 0), (3, 2)]));
        let shares: Vec<(u64, u64)> = shares.iter().map(|(r, n)| (r.0, n.0)).collect();
        assert_eq!(shares, [(1, 2), (2, 2), (3, 2), (4, 3)]);
    }

    #[test]
    fn what_a_node_asks_for_most_is_its_own_for_some_minutes() {
        let range = RangeId(7);
        let mut habits = Habits::default();
        let load = |own, second, third| {
            let others = vec![(NodeId(2), second), (NodeId(3), third)];
            [(range, Load { own, others })]
        };
        habits.note(HERE, &load(10, 10, 9));
        assert!(!habits.has_home(range), "asked by all alike");
        habits.note(HERE, &load(0, 1000, 0));
        assert!(habits.has_home(range));
        (0..120).for_each(|_| habits.note(HERE, &[]));
        assert!(habits.has_home(range), "two minutes later");
        (0..300).for_each(|_| habits.note(HERE, &[]));
        assert!(!habits.has_home(range));
        (0..600).for_each(|_| habits.note(HERE, &[]));
        assert!(habits.0.is_empty());
    }
}
