//! `scripts/lint` with the real linters, on a small project of its own.

use crate::tidy::root;
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::process::Command;

const WARNING: &str = "pub fn one() -> u8 {\n    return 1;\n}\n";
const DENIED: &str = "pub fn same(n: u8) -> bool {\n    n == n\n}\n";
const UNQUOTED: &str = "#!/usr/bin/env bash\nls $1\n";
const UNUSED_IMPORT: &str = "#!/usr/bin/env python3\nimport os\n";
const WRONG_TYPE: &str = "#!/usr/bin/env python3\ncount: int = \"one\"\n";

/// Lints a project that has `files`, of which those named `old*` are exempt. The error is the output.
fn lint(files: &[(&str, &str)]) -> Result<(), String> {
    let project = tempfile::tempdir().unwrap();
    let manifest = "[package]\nname = \"sample\"\nedition = \"2024\"\n[workspace]\n";
    let defaults = [
        ("Cargo.toml", manifest),
        ("src/lib.rs", "pub mod new;\npub mod old;\n"),
        ("src/new.rs", ""),
        ("src/old.rs", ""),
        ("scripts/old", ""),
        ("scripts/lint-exempt.txt", "# A comment.\nsrc/old.rs\nscripts/old\n"),
    ];
    for (path, text) in defaults.iter().chain(files) {
        let path = project.path().join(path);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(&path, text).unwrap();
        if text.starts_with("#!") {
            fs::set_permissions(path, Permissions::from_mode(0o755)).unwrap();
        }
    }
    assert!(
        Command::new("git").args(["init", "-q"]).current_dir(&project).status().unwrap().success()
    );
    let output = Command::new(root().join("scripts/lint"))
        .current_dir(&project)
        .env("CARGO_TARGET_DIR", project.path().join("target"))
        .output()
        .unwrap();
    if output.status.success() {
        return Ok(());
    }
    Err(String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned())
}

fn assert_reports(files: &[(&str, &str)], expected: &str) {
    let output = lint(files).expect_err(expected);
    assert!(output.contains(expected), "{output}");
}

#[test]
fn clippy_warning_in_a_new_file_fails() {
    assert_reports(&[("src/new.rs", WARNING)], "--> src/new.rs:2");
    assert_reports(&[("tests/new.rs", WARNING)], "--> tests/new.rs:2");
}

#[test]
fn findings_in_exempt_files_pass() {
    let rust = format!("{WARNING}{DENIED}");
    assert_eq!(lint(&[("src/old.rs", &rust), ("scripts/old", UNQUOTED)]), Ok(()));
}

#[test]
fn compile_error_in_an_exempt_file_fails() {
    assert_reports(&[("src/old.rs", "pub fn one() -> u8 {}\n")], "E0308");
}

#[test]
fn new_scripts_are_linted_by_their_shebang() {
    assert_reports(&[("scripts/new", UNQUOTED)], "SC2086");
    assert_reports(&[("new.js", "missing();\n")], "no-undef");
    assert_reports(&[("tests/new", UNUSED_IMPORT)], "F401");
    assert_reports(&[("scripts/new", WRONG_TYPE)], "[assignment]");
    assert_eq!(lint(&[("tests/new", WRONG_TYPE)]), Ok(()), "tests get no type check");
}

#[test]
fn exempt_path_that_does_not_exist_fails() {
    assert_reports(&[("scripts/lint-exempt.txt", "src/gone.rs\n")], "src/gone.rs");
}
