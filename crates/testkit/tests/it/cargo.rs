//! Plain cargo commands work.

use crate::tidy::root;
use std::process::Command;

/// Whether it has succeeded, and its standard output.
fn run(command: &mut Command) -> (bool, String) {
    let output = command.current_dir(root()).env_remove("NEXTEST").output().unwrap();
    eprint!("{}", String::from_utf8_lossy(&output.stderr));
    (output.status.success(), String::from_utf8(output.stdout).unwrap())
}

#[test]
fn cargo_test_gives_each_test_a_process() {
    let tests = "static FIRST: std::sync::OnceLock<()> = std::sync::OnceLock::new();
        #[test] fn alone() { FIRST.set(()).unwrap() }
        #[test] fn alone_too() { FIRST.set(()).unwrap() }
        #[test] #[ignore] fn broken() { panic!(\"its reason\") }";
    let dir = tempfile::tempdir().unwrap();
    let (source, deps) = (dir.path().join("sample.rs"), dir.path().join("deps"));
    std::fs::write(&source, tests).unwrap();
    assert!(run(Command::new("rustc").arg("--test").arg(source).arg("--out-dir").arg(&deps)).0);
    for (arguments, passes, expected) in [
        ("--test-threads 1", true, "ok. 2 passed; 0 failed; 1 ignored"),
        ("alone --skip too", true, "ok. 1 passed; 0 failed; 0 ignored"),
        ("--include-ignored", false, "its reason"),
        ("--list", true, "alone: test"),
    ] {
        let mut runner = Command::new(root().join("scripts/isolate-tests"));
        let (has_passed, printed) = run(runner.arg(deps.join("sample")).args(arguments.split(' ')));
        assert!(has_passed == passes && printed.contains(expected), "{arguments}: {printed}");
    }
}
