//! Runs the simulator's program as `make sim` does, on an unoptimized build.

use std::process::Command;

/// Whether it has passed, and what it has printed.
pub fn simulator(arguments: &str) -> (bool, String) {
    let output =
        Command::new(env!("CARGO_BIN_EXE_simulator")).args(arguments.split(' ')).output().unwrap();
    (
        output.status.success(),
        String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned(),
    )
}

#[test]
fn a_seed_gives_the_same_run_twice() {
    let (has_passed, printed) =
        simulator("search --from 1 --seeds 2 --twice --jobs 1 --shrink-seconds 0");
    assert!(has_passed && printed.contains("seeds: 2,"), "{printed}");
}

/// Each has found a fault, or a planted bug, with any seed.
#[test]
fn stored_schedules_pass() {
    let directory = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/schedules");
    let files: Vec<_> = std::fs::read_dir(directory).unwrap().map(Result::unwrap).collect();
    assert!(!files.is_empty());
    for file in files {
        let name = file.file_name().into_string().unwrap();
        let (has_passed, printed) =
            simulator(&format!("replay --seed 1 --log off --schedule tests/schedules/{name}"));
        assert!(has_passed && printed.contains("passes"), "{name}: {printed}");
    }
}

#[test]
fn three_minutes_of_seeds_pass() {
    // A count and not a time, so that every machine runs the same ones.
    let (has_passed, printed) = simulator("search --from 6 --seeds 9 --jobs 1 --shrink-seconds 0");
    assert!(has_passed && printed.contains("seeds: 9,"), "{printed}");
}
