//! Random schemas and queries (`tests/differential`): each executor, with and without indexes, and under
//! random hints, must give PostgreSQL's answers, also when a statement is sent again with other integers.
//!
//! `SHANGHAI_SEED` is the first seed, in place of 1 or, in the soak, of the current time.

use crate::{binary, file, node, soak};
use std::process::Command;
use std::time::UNIX_EPOCH;
use testkit::Postgres;

#[test]
fn random_queries_give_postgresqls_answers_in_every_mode() {
    let (postgres, node) = (Postgres::start(), node());
    let queries = if soak() { "20000" } else { "300" };
    let default_seed = if soak() { UNIX_EPOCH.elapsed().unwrap().as_secs() } else { 1 };
    let seed = std::env::var("SHANGHAI_SEED").unwrap_or_else(|_| default_seed.to_string());
    let flags = ["--seed", &seed, "--queries", queries];
    let (status, report) =
        compare(&postgres.server().url(), ["--shanghai", &node.server().url()], &flags);
    assert_eq!(status, Some(0), "SHANGHAI_SEED={seed}\n{report}\n{}", node.log_tail());
    assert!(report.contains(&format!("-- {queries} queries")), "{report}");
    assert!(report.contains(" hints used") && !report.contains("; 0 hints used"), "{report}");
    println!("{report}");
}

#[test]
fn random_queries_give_postgresqls_answers_on_three_nodes() {
    let postgres = Postgres::start();
    let flags = ["--seed", "2", "--queries", if soak() { "20000" } else { "50" }];
    let target = ["--binary", binary().to_str().unwrap()];
    let (status, report) = compare(&postgres.server().url(), target, &flags);
    assert_eq!(status, Some(0), "{report}");
    assert!(report.contains("Gather in ") && !report.contains("Gather in 0 "), "{report}");
}

/// The second server is PostgreSQL too, but it prints dates in another style.
#[test]
fn a_wrong_answer_is_found_and_shrunk() {
    let postgres = Postgres::start();
    let url = postgres.server().url();
    let wrong = format!("{url} options='-c DateStyle=German'");
    let flags =
        ["--executors", "unset", "--hints", "0", "--differences", "1", "--shrink-seconds", "120"];
    let (status, report) = compare(&url, ["--shanghai", &wrong], &flags);
    assert_eq!(status, Some(1), "{report}");
    assert!(report.contains("-- rows: "), "{report}");
    let script = report.lines().filter(|line| !line.starts_with("--"));
    assert!(script.map(str::len).sum::<usize>() < 600, "{report}");
}

/// Runs the generator, and returns its exit code and output.
fn compare(reference: &str, target: [&str; 2], flags: &[&str]) -> (Option<i32>, String) {
    let output = Command::new(file("tests/differential/run"))
        .args(["--reference", reference])
        .args(target)
        .args(flags)
        .output()
        .unwrap();
    let report = [output.stdout, output.stderr].concat();
    (output.status.code(), String::from_utf8_lossy(&report).into_owned())
}
