//! The check by which `make build` keeps planted bugs out of the shipped binary.

use crate::{binary, file};
use std::process::Command;

/// The binary under test has the switch, so a check that accepted it would detect nothing.
#[test]
fn build_check_refuses_a_binary_with_planted_bugs() {
    let check = Command::new(file("scripts/refuse-planted-bugs")).arg(binary()).output().unwrap();
    let message = String::from_utf8_lossy(&check.stderr);
    assert!(!check.status.success() && message.contains("contains planted bugs"), "{message}");
}
