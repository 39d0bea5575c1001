//! The wheel and the npm package, installed from their files (`tests/packages`).

use crate::{binary, file};
use std::process::Command;
use testkit::output_of;

#[test]
fn wheel_and_npm_package_pass_their_tests_and_the_examples() {
    let mut run = Command::new(file("tests/packages/run"));
    output_of(run.arg(binary())).unwrap_or_else(|output| panic!("{output}"));
}
