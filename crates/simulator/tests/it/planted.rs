//! Shows that the checkers of features and the drills can fail.

use crate::seeds::simulator;

/// Like every stored schedule, it passes without a planted bug.
const ALL: &str = "every_feature_and_drill";

#[test]
fn features_and_drills_find_planted_bugs() {
    for (schedule, bug, finding) in [
        (ALL, "EqualKeySendsNoOldKey", "which it has not given"),
        (ALL, "StallsAreNotReported", "expiry is stalled, but"),
        (ALL, "DeletesNeedRoom", "53100 without a write that needs room"),
        ("abandoned_copy", "DeadWritersVersionsStay", "has uncommitted versions"),
        ("edge_stays_away", "EdgesMissOldDeletions", "in rule 16"),
        ("edge_stays_away", "EdgesForgetTheirReaders", "does not answer from its copy"),
        ("standby_follows_and_switches", "StandbysSplitIntervals", "on the standby, but was"),
        ("replaced_large_value", "ReplacedValuesStay", "is left over"),
        ("trigger_of_a_provisional_write", "MergesFireTriggers", "to the total"),
        ("holder_misses_a_failover", "LockHorizonStays", "in rule 3"),
        ("leader_fails_after_a_lapse", "LapsesAreNotRecorded", "in rule 3"),
        (ALL, "SlotSurvivesRestore", "is not lost, and misses a new row"),
    ] {
        let (has_passed, printed) = simulator(&format!(
            "replay --seed 1 --log off --schedule tests/schedules/{schedule}.json --plant {bug}"
        ));
        assert!(!has_passed && printed.contains(finding), "{bug}: {printed}");
    }
}
