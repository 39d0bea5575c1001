//! The model names the rule that a planted bug breaks, although no client checks an answer.

use crate::seeds::simulator;
use serde_json::{Value, json};

/// The first schedule with the workload `contention` on three nearby nodes, without its faults and other workloads.
fn contention_alone() -> tempfile::NamedTempFile {
    let of_seed =
        |seed| serde_json::from_str::<Value>(&simulator(&format!("schedule {seed}")).1).unwrap();
    let suits = |it: &Value| {
        it["workloads"]["contention"].is_object()
            && it["cluster"]["nodes"] == 3
            && it["cluster"]["latency_ms"] == 1
    };
    let mut schedule = (1..1000).map(of_seed).find(suits).unwrap();
    schedule["workloads"].as_object_mut().unwrap().retain(|name, _| name == "contention");
    schedule["clients"].as_array_mut().unwrap().retain(|client| client["workload"] == "contention");
    (schedule["faults"], schedule["drills"]) = (json!([]), json!([]));
    schedule["standby"] = Value::Null;
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, schedule.to_string()).unwrap();
    file
}

#[test]
fn a_planted_bug_is_reported_with_its_rule() {
    let schedule = contention_alone();
    let search = format!(
        "search --from 1 --seeds 5 --jobs 1 --shrink-seconds 0 --schedule {}",
        schedule.path().display()
    );
    for (bug, rule) in [
        ("ReadsRaiseNothing", 1),
        ("RollbackLeavesNoMarker", 4),
        ("ValidationRaisesNothing", 5),
        ("ClosesOverFlights", 18),
    ] {
        let (has_passed, printed) = simulator(&format!("{search} --plant {bug}"));
        assert!(!has_passed && printed.contains(&format!("in rule {rule}:")), "{bug}: {printed}");
    }
}
