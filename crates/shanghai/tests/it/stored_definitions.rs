//! Random definitions and schema changes (`tests/definitions`): each definition must keep doing what it does in
//! PostgreSQL, also after `pg_dump` and a restore.
//!
//! `SHANGHAI_SEED` is the first seed, in place of 1 or, in the soak, of the current time.

use crate::{file, node, soak};

use std::time::UNIX_EPOCH;
use testkit::{Major, Postgres, psql};

#[test]
fn random_definitions_keep_their_meaning_through_changes_and_dumps() {
    let (postgres, node) = (Postgres::start(), node());
    psql(&node.server(), "ALTER SYSTEM SET privileges = 'enforced'");
    let seeds = if soak() { "2000" } else { "20" };
    let default_seed = if soak() { UNIX_EPOCH.elapsed().unwrap().as_secs() } else { 1 };
    let seed = std::env::var("SHANGHAI_SEED").unwrap_or_else(|_| default_seed.to_string());
    let output = node
        .server()
        .command_of(Major::V18, file("tests/definitions/run").to_str().unwrap())
        .args(["--reference", &postgres.server().url(), "--shanghai", &node.server().url()])
        .args(["--seed", &seed, "--seeds", seeds])
        .output()
        .unwrap();
    let report = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    assert!(output.status.success(), "SHANGHAI_SEED={seed}\n{report}\n{}", node.log_tail());
    assert!(report.contains(&format!("-- {seeds} seeds")), "{report}");
    assert!(
        report.contains(" seeds restored") && !report.contains(" 0 seeds restored"),
        "{report}"
    );
}
