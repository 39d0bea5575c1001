//! Which time a node keeps, and what the timeline makes of a time.

use core_domain::timeline::Anchor;
use core_domain::{Moment, NodeId, Timeline, Timestamp};
use std::time::Duration;
use transactions::clock::agreement::{Bounds, Reading, agree};

const SECOND: i64 = 1_000_000;
const HOUR: i64 = 3600 * SECOND;
const START: i64 = 1000 * HOUR;

/// Node 1 is the one that decides. The others were read with a round trip of 2 ms.
fn agreed(clocks: &[(i64, Option<i64>)], passed: i64) -> i64 {
    let reading = |(node, (machine, cluster)): (u64, &(i64, Option<i64>))| {
        let error = if node == 1 { 0 } else { 1000 };
        let bounds = |base: i64| Bounds { low: base - error, high: base + error };
        Reading {
            node: NodeId(node),
            machine: bounds(*machine),
            cluster: cluster.map(bounds),
            passed,
        }
    };
    let readings: Vec<Reading> = (1..).zip(clocks).map(reading).collect();
    agree(&readings[0], &readings[1..])
}

#[test]
fn one_wrong_clock_does_not_move_cluster_time() {
    let (good, kept) = ((0, None), (0, Some(0)));
    assert_eq!(
        agreed(&[good, (300, None), (-200, None)], -HOUR),
        0,
        "a good clock is not corrected"
    );
    for wrong in [HOUR, -HOUR] {
        for clocks in [
            &[(wrong, None), good, good][..],
            &[good, (wrong, None), good],
            &[(wrong, Some(wrong)), good, good],
            &[(wrong, None), good, good, good],
            // One of three is down.
            &[(wrong, Some(0)), kept],
            &[(wrong, None), kept],
            &[kept, (wrong, None)],
            &[good, (wrong, Some(0))],
            // Both have restarted, a minute after the last timestamp.
            &[good, (wrong, None)],
            &[(wrong, None), good],
        ] {
            let base = agreed(clocks, -60 * SECOND);
            assert!(base.abs() <= 1000, "{base} of {clocks:?}");
        }
    }
    assert_eq!(agreed(&[(HOUR, Some(0)), (HOUR, Some(0)), kept], 0), HOUR, "a majority moves it");
}

#[test]
fn a_good_clock_just_below_the_stored_timestamps_beats_a_wrong_one() {
    for wrong in [HOUR, -HOUR] {
        for clocks in [[(0, None), (wrong, None)], [(wrong, None), (0, None)]] {
            let base = agreed(&clocks, 3 * SECOND);
            assert!(base.abs() <= 1000, "{base} of {clocks:?}");
        }
    }
}

/// Each anchor is a time, the lowest timestamp from then on, and the end of the segment before; all relative to `START`.
fn timeline(anchors: &[(i64, i64, i64)]) -> Timeline {
    let mut timeline = Timeline::default();
    for (time, lowest, until) in anchors {
        timeline.push(Anchor::new(START + time, at(*lowest), START + until));
    }
    timeline
}

fn at(time: i64) -> Timestamp {
    Timestamp::from_micros(START + time)
}

#[test]
fn timestamps_that_lead_run_at_half_speed_and_keep_their_times() {
    let timeline = timeline(&[(0, 0, 0), (HOUR, 2 * HOUR - 1, HOUR)]);
    for (time, timestamp) in [
        (7, 7),
        (HOUR, 2 * HOUR),
        (2 * HOUR, 5 * HOUR / 2),
        (3 * HOUR, 3 * HOUR),
        (4 * HOUR, 4 * HOUR),
    ] {
        assert_eq!(timeline.moment(START + time, START + 5 * HOUR), Moment::Exact(at(timestamp)));
        assert_eq!(timeline.time_of(at(timestamp)), START + time);
    }
    assert_eq!(timeline.moment(START - 1, START + 5 * HOUR), Moment::Assumed(at(-1)));
    let ten_seconds = Duration::from_secs(10);
    assert_eq!(timeline.rewind(at(2 * HOUR + SECOND), ten_seconds), at(HOUR - 8 * SECOND));
}

#[test]
fn a_time_that_the_clock_has_shown_twice_is_ambiguous() {
    let timeline = timeline(&[(0, 0, 0), (HOUR, 2 * HOUR - 1, 2 * HOUR)]);
    let (time, present) = (START + HOUR + 2 * SECOND, START + HOUR + 10 * SECOND);
    let (first, last) = (at(HOUR + 2 * SECOND), at(2 * HOUR + SECOND));
    assert_eq!(timeline.moment(time, present), Moment::Repeated { first, last });
    assert_eq!(timeline.moment(time, time - SECOND), Moment::Exact(first));
    assert_eq!(timeline.moment_ago(8 * SECOND, present), Moment::Exact(last));
    assert_eq!(timeline.moment_ago(15 * SECOND, present), Moment::Exact(at(2 * HOUR - 5 * SECOND)));
}

#[test]
fn skipped_time_does_not_count_for_retention() {
    let timeline = timeline(&[(0, 0, 0), (200 * HOUR, HOUR, HOUR)]);
    let rewound = timeline.rewind(at(200 * HOUR + SECOND), Duration::from_secs(10));
    assert_eq!(rewound, at(HOUR - 9 * SECOND));
}

#[test]
fn times_before_a_timeline_that_began_ahead_are_unknown() {
    for timeline in [timeline(&[(0, HOUR, 0)]), Timeline::observed(at(HOUR), START, START)] {
        let moment = timeline.moment(START - SECOND, START + SECOND);
        assert_eq!(moment, Moment::Unknown { assumed: at(-SECOND) });
        assert!(timeline.rewind(at(HOUR), Duration::from_secs(10)) <= at(-10 * SECOND));
    }
}
