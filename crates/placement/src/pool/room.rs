//! How much room for replicas a node reports.

use crate::allocator::Room;
use std::time::{Duration, Instant};

/// For how long a node that has run short of space attracts no replicas. It may have room only because its replicas have left. If
/// they came back at once, they would move to and fro, and the leader changes would stall garbage collection.
const COOLDOWN: Duration = Duration::from_secs(10 * 60);

#[derive(Default)]
pub(crate) struct RoomGauge {
    measured: Room,
    last_shortage: Option<Instant>,
}

impl RoomGauge {
    /// The gap between the two thresholds keeps a replica from moving to a node that would then give it away.
    pub fn measure(&mut self, free: f64, free_min: f64) {
        self.measured = if free >= free_min {
            Room::Plenty
        } else if free >= free_min / 2.0 {
            Room::Low
        } else {
            Room::Scarce
        };
    }

    pub fn report(&mut self, is_full: bool, now: Instant) -> Room {
        let room = if is_full { Room::Full } else { self.measured };
        if room >= Room::Scarce {
            self.last_shortage = Some(now);
        }
        let is_cooling_down = self.last_shortage.is_some_and(|at| now < at + COOLDOWN);
        if is_cooling_down { room.max(Room::Low) } else { room }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_that_was_short_of_space_attracts_no_replicas_for_a_while() {
        for (free, is_full, then, soon_after) in [
            (0.5, true, Room::Full, Room::Low),
            (0.01, false, Room::Scarce, Room::Low),
            (0.07, false, Room::Low, Room::Plenty),
        ] {
            let (mut gauge, start) = (RoomGauge::default(), Instant::now());
            gauge.measure(free, 0.1);
            assert_eq!(gauge.report(is_full, start), then);
            gauge.measure(0.5, 0.1);
            assert_eq!(gauge.report(false, start + COOLDOWN / 2), soon_after);
            assert_eq!(gauge.report(false, start + COOLDOWN), Room::Plenty);
        }
    }
}
