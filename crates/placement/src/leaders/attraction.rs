//! Leaders go to where they are asked from: a statement whose ranges are led at its own node sends
//! nothing through the network but what Raft has to.
//!
//! ```text
//! requests a second to range 7, led at n1     n1  40   n2 900   n3  30     n2: 93 %
//! the same for `rounds` intervals in a row ─▶ locks and leadership go to n2
//! ```
//!
//! Where no node asks for a large majority there is nothing to gain, and each move holds the range up for
//! some milliseconds: such leaders are only spread (`spreading.rs`). Acted on in `mod.rs`.

use core_domain::{NodeId, RangeId};
use std::collections::HashMap;
use std::time::Duration;
use transactions::Load;

/// When a leader moves; tests shrink the times.
#[derive(Clone, Debug)]
pub struct Attraction {
    pub interval: Duration,
    /// So many intervals in a row must say the same.
    pub rounds: u32,
    /// Fewer requests in an interval say nothing.
    pub requests_min: u64,
}

impl Default for Attraction {
    fn default() -> Self {
        Self { interval: Duration::from_secs(1), rounds: 3, requests_min: 200 }
    }
}

/// Which node has asked for most of a range, and for how many intervals.
#[derive(Default)]
pub(crate) struct Wishes(HashMap<RangeId, (NodeId, u32)>);

impl Wishes {
    /// Where the range's leader should go, after one more interval with `load`.
    pub fn heir(&mut self, range: RangeId, load: &Load, attraction: &Attraction) -> Option<NodeId> {
        let all = load.own + load.others.iter().map(|(_, asked)| asked).sum::<u64>();
        let most = load.others.iter().max_by_key(|(_, asked)| *asked);
        let wanted =
            most.filter(|(_, asked)| all >= attraction.requests_min && 4 * asked > 3 * all);
        let Some((node, _)) = wanted else {
            self.0.remove(&range);
            return None;
        };
        let (wished, rounds) = self.0.entry(range).or_insert((*node, 0));
        if wished != node {
            (*wished, *rounds) = (*node, 0);
        }
        *rounds += 1;
        if *rounds < attraction.rounds {
            return None;
        }
        self.0.remove(&range);
        Some(*node)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_lasting_majority_moves_a_leader() {
        let attraction = Attraction::default();
        let mut wishes = Wishes::default();
        let mut round = |own, second, third| {
            let others = vec![(NodeId(2), second), (NodeId(3), third)];
            wishes.heir(RangeId(7), &Load { own, others }, &attraction)
        };
        let rounds = [
            (10, 900, 0),
            (10, 900, 0),
            (400, 900, 0), // Not clear: from the start.
            (10, 900, 0),
            (10, 0, 900), // Another node: from the start.
            (10, 0, 900),
            (0, 0, 90), // Idle.
            (10, 900, 0),
            (10, 900, 0),
        ];
        for (own, second, third) in rounds {
            assert_eq!(round(own, second, third), None);
        }
        assert_eq!(round(10, 900, 0), Some(NodeId(2)));
        assert_eq!(round(10, 900, 0), None, "the next move needs as much");
    }
}
