//! Which time a node keeps, given the clocks that it has read. Pure.
//!
//! Cluster time is the median of the machines' clocks. An even number of clocks has two in the middle, of which one may be
//! wrong. Cluster time then stays where it was, as long as that is between the two:
//!
//! ```text
//! three clocks    good   good                bad      the median is good
//! two clocks      good ▲                     bad      the time that was kept so far stays
//! ```
//!
//! Every value is a *base*: a clock's reading minus this node's monotonic clock, in microseconds. It stays the same while
//! time passes.

use core_domain::NodeId;

/// How far a good clock may be below the stored timestamps. They lead by some seconds after changes of the oracle's leader,
/// and before cluster version 8 no timeline records that.
const LEAD_MAX_MICROS: i64 = 10_000_000;

/// Where another node's clock is. It was read at some moment between the call and its answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Bounds {
    pub low: i64,
    pub high: i64,
}

/// What is known of one node's clocks.
#[derive(Clone, Copy, Debug)]
pub struct Reading {
    pub node: NodeId,
    pub machine: Bounds,
    /// Its cluster time. `None` until it has agreed on one since its start.
    pub cluster: Option<Bounds>,
    /// A time that has passed, according to its stored timestamps.
    pub passed: i64,
}

impl Bounds {
    pub fn exactly(base: i64) -> Self {
        Self { low: base, high: base }
    }

    /// Combines this reading with an earlier one, since when the clocks may have drifted by `drift`. If the two contradict
    /// each other, the clock was set and the earlier one is void.
    pub(super) fn narrowed_by(self, earlier: Self, drift: i64) -> Self {
        let (low, high) = (self.low.max(earlier.low - drift), self.high.min(earlier.high + drift));
        if low <= high { Self { low, high } } else { self }
    }

    fn nearest_to(self, base: i64) -> i64 {
        base.clamp(self.low, self.high)
    }
}

/// The base of cluster time on the node of `own`, whose bounds are exact. A node is corrected only as far as the readings
/// prove it wrong, so machines with synchronized clocks keep exactly their own.
pub fn agree(own: &Reading, peers: &[Reading]) -> i64 {
    let all = || peers.iter().chain([own]);
    let sorted = |edge: fn(&Reading) -> i64| {
        let mut edges: Vec<i64> = all().map(edge).collect();
        edges.sort_unstable();
        edges
    };
    let (machine, count) = (own.machine.low, peers.len() + 1);
    let median = Bounds {
        low: sorted(|reading| reading.machine.low)[(count - 1) / 2],
        high: sorted(|reading| reading.machine.high)[count / 2],
    };
    if count % 2 == 1 && median.nearest_to(machine) == machine {
        return machine;
    }
    // All nodes follow the same one, so that they do not drift apart between the middle clocks.
    let kept = all().filter_map(|reading| Some((reading.node, reading.cluster?)));
    let preferred = match kept.min_by_key(|(node, _)| *node) {
        Some((_, cluster)) => cluster.nearest_to(own.cluster.map_or(machine, |own| own.low)),
        None => {
            // No node remembers the time. A clock that is behind does less harm, since timestamps can still move forward.
            let passed = all().map(|reading| reading.passed).max().unwrap_or(i64::MIN);
            let earliest = passed.saturating_sub(LEAD_MAX_MICROS);
            let clocks = all().map(|reading| reading.machine.nearest_to(machine));
            clocks.filter(|clock| *clock >= earliest).min().unwrap_or(median.high)
        }
    };
    median.nearest_to(preferred)
}
