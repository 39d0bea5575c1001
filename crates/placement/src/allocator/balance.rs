//! Whether a move evens out replicas, bytes and writes.
//!
//! The imbalance of a cluster is the sum, over its nodes and the three measures, of the squared usage relative to the
//! mean. A move needs both of these:
//!
//! - In one measure it goes from above the mean to below it, and one of its two nodes is outside the tolerance. This
//!   keeps a cluster still that is even enough, and no replica moves twice on its way to a new node.
//! - It lowers the imbalance by a margin. Evening out one measure therefore never undoes the work on another.
//!
//! ```text
//! replicas   20 ─▶ 18   moves: 19 and 19
//!            19 ─▶ 18   stays: the two would only swap places
//! ```

use super::Reason;
use serde::{Deserialize, Serialize};
use std::ops::{Add, Sub};

/// How far from the mean a node may be, as a share of the mean.
const TOLERANCE: Usage = Usage { replicas: 0.05, bytes: 0.1, writes: 0.25 };
/// A smaller distance from the mean is noise. Sizes, for one, leave out what is still in memtables.
const DISTANCE_MIN: Usage = Usage { replicas: 0.0, bytes: 256.0 * 1024.0 * 1024.0, writes: 100.0 };
/// The two nodes must differ by this many times the replica. At 1, a move would only swap their places.
const MARGIN: f64 = 1.5;
/// Counts are exact and steady, and the other measures are estimates.
const REPLICAS_WEIGHT: f64 = 2.0;

/// What a replica takes of its node, or all replicas of a node together.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Usage {
    pub replicas: f64,
    pub bytes: f64,
    /// Log entries applied in a second. Reads are the leader's load, and move with the leadership.
    pub writes: f64,
}

impl Usage {
    pub fn of_replica(bytes: f64, writes: f64) -> Self {
        Self { replicas: 1.0, bytes, writes }
    }

    pub(super) fn divided_by(self, count: usize) -> Self {
        let count = count.max(1) as f64;
        Self {
            replicas: self.replicas / count,
            bytes: self.bytes / count,
            writes: self.writes / count,
        }
    }
}

impl Add for Usage {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        Self {
            replicas: self.replicas + other.replicas,
            bytes: self.bytes + other.bytes,
            writes: self.writes + other.writes,
        }
    }
}

impl Sub for Usage {
    type Output = Self;

    fn sub(self, other: Self) -> Self {
        Self {
            replicas: self.replicas - other.replicas,
            bytes: self.bytes - other.bytes,
            writes: self.writes - other.writes,
        }
    }
}

/// Whether a node is above the `mean` in any measure.
pub(super) fn may_give(node: Usage, mean: Usage) -> bool {
    node.replicas > mean.replicas || node.bytes > mean.bytes || node.writes > mean.writes
}

/// The usage of an average node, which makes the measures comparable.
#[derive(Clone, Copy, Debug)]
pub(super) struct Scales(Usage);

impl Scales {
    pub fn new(nodes: impl Iterator<Item = Usage>) -> Self {
        let (sum, count) =
            nodes.fold((Usage::default(), 0), |(sum, count), node| (sum + node, count + 1));
        let mean = sum.divided_by(count);
        Self(Usage {
            replicas: mean.replicas.max(1.0),
            bytes: mean.bytes.max(DISTANCE_MIN.bytes / TOLERANCE.bytes),
            writes: mean.writes.max(DISTANCE_MIN.writes / TOLERANCE.writes),
        })
    }

    /// By how much the move of `replica` lowers the imbalance, if it should be made. `mean` is that of the nodes that
    /// could hold the replica.
    pub fn gain(
        &self,
        replica: Usage,
        from: Usage,
        to: Usage,
        mean: Usage,
    ) -> Option<(f64, Reason)> {
        let gain = |of: fn(&Usage) -> f64| {
            of(&replica) * (of(&from) - of(&to) - MARGIN * of(&replica))
                / (of(&self.0) * of(&self.0))
        };
        let calls_for_it = |of: fn(&Usage) -> f64| {
            let (above, below) = (of(&from) - of(&mean), of(&mean) - of(&to));
            above > 0.0
                && below > 0.0
                && above.max(below) > of(&DISTANCE_MIN).max(of(&TOLERANCE) * of(&mean))
                && gain(of) > 0.0
        };
        let reason = if calls_for_it(replicas) {
            Reason::Replicas
        } else if calls_for_it(bytes) {
            Reason::Bytes
        } else if calls_for_it(writes) {
            Reason::Writes
        } else {
            return None;
        };
        let gain = REPLICAS_WEIGHT * gain(replicas) + gain(bytes) + gain(writes);
        (gain > 0.0).then_some((gain, reason))
    }
}

fn replicas(usage: &Usage) -> f64 {
    usage.replicas
}

fn bytes(usage: &Usage) -> f64 {
    usage.bytes
}

fn writes(usage: &Usage) -> f64 {
    usage.writes
}
