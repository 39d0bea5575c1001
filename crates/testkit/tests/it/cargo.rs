//! Plain cargo commands work.

use crate::tidy::{crates, root};
use std::collections::BTreeSet;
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
    // The runner knows a test program by its place, so the sample gets that of this one.
    let own = std::env::current_exe().unwrap();
    let place = own.parent().unwrap().strip_prefix(own.ancestors().nth(5).unwrap()).unwrap();
    let (source, out) = (dir.path().join("sample.rs"), dir.path().join(place));
    std::fs::write(&source, tests).unwrap();
    assert!(run(Command::new("rustc").arg("--test").arg(source).arg("--out-dir").arg(&out)).0);
    for (arguments, passes, expected) in [
        ("--test-threads 1", true, "ok. 2 passed; 0 failed; 1 ignored"),
        ("alone --skip too", true, "ok. 1 passed; 0 failed; 0 ignored"),
        ("--include-ignored", false, "its reason"),
        ("--list", true, "alone: test"),
    ] {
        let mut runner = Command::new(root().join("scripts/isolate-tests"));
        let (has_passed, printed) = run(runner.arg(out.join("sample")).args(arguments.split(' ')));
        assert!(has_passed == passes && printed.contains(expected), "{arguments}: {printed}");
    }
}

/// The packages that a build of `selection` compiles, each with its features.
fn packages(selection: &str) -> BTreeSet<String> {
    let tree =
        format!("tree --frozen --prefix=none --edges=no-dev --format={{p}}{{f}} {selection}");
    let (has_passed, printed) = run(Command::new("cargo").args(tree.split(' ')));
    assert!(has_passed);
    printed.lines().map(|line| line.replace(" (*)", "")).collect()
}

#[test]
fn selecting_a_package_compiles_no_dependency_again() {
    let crates = crates();
    for (name, (dir, dependencies)) in &crates {
        let manifest = std::fs::read_to_string(dir.join("Cargo.toml")).unwrap();
        let inherits_it = dependencies.iter().any(|other| crates.contains_key(other));
        assert!(
            inherits_it || manifest.contains("workspace_hack"),
            "{name} must depend on workspace_hack"
        );
    }
    let compiled = packages("--workspace");
    // The lowest crates above each large library, and the default member.
    for name in ["datum", "vectorized", "storage", "replication", "shanghai"] {
        let other = &packages(&format!("--package={name}")) - &compiled;
        assert!(other.is_empty(), "{name} needs {other:#?}: run `cargo hakari generate`");
    }
}
