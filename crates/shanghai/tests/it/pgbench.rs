//! pgbench, unmodified: its own schema and scripts, in all three protocols.

use crate::{node, soak};
use testkit::{Server, pgbench, psql};

/// TPC-B's invariant: every transfer is in all three balances and in the history.
pub fn assert_balanced(server: &Server) {
    let sums = psql(
        server,
        "SELECT (SELECT coalesce(sum(abalance), 0) FROM pgbench_accounts),
                (SELECT coalesce(sum(tbalance), 0) FROM pgbench_tellers),
                (SELECT coalesce(sum(bbalance), 0) FROM pgbench_branches),
                (SELECT coalesce(sum(delta), 0) FROM pgbench_history)",
    );
    let sums: Vec<&str> = sums.trim().split('|').collect();
    assert_eq!(sums.len(), 4, "{sums:?}");
    assert!(sums.iter().all(|sum| *sum == sums[0]), "balances differ: {sums:?}");
}

#[test]
fn the_built_in_scripts_run_in_every_protocol_and_balance() {
    let node = node();
    let server = node.server();
    let (scale, seconds) = if soak() { ("10", "20") } else { ("2", "2") };
    pgbench(&server, &["-i", "-s", scale, "-q"]);
    for script in ["select-only", "simple-update", "tpcb-like"] {
        for protocol in ["simple", "extended", "prepared"] {
            let report = pgbench(
                &server,
                &["-b", script, "-M", protocol, "-c", "8", "-j", "2", "-T", seconds, "-n"],
            );
            let failed = report.lines().find(|line| line.contains("number of failed transactions"));
            assert!(
                failed.is_some_and(|line| line.contains(": 0 ")),
                "{script} {protocol}: {report}"
            );
            let done = report
                .lines()
                .find_map(|line| line.strip_prefix("number of transactions actually processed: "))
                .and_then(|count| count.trim().parse::<u64>().ok());
            assert!(done.is_some_and(|done| done > 0), "{script} {protocol}: {report}");
        }
    }
    // simple-update moves accounts and history only: balance TPC-B's own on a fresh schema.
    pgbench(&server, &["-i", "-s", scale, "-q"]);
    pgbench(&server, &["-c", "8", "-j", "2", "-T", seconds, "-n"]);
    assert_balanced(&server);
}

/// The primary key is claimed first, and is no arbiter: PostgreSQL says 23505 now and then.
#[test]
fn upserts_of_one_row_with_two_unique_keys_never_meet_a_duplicate() {
    const SCRIPT: &str = r"
        \set k random(1, 3)
        \set ending random(1, 4)
        BEGIN;
        INSERT INTO t VALUES (:k, :k, 0) ON CONFLICT (u) DO UPDATE SET n = t.n + 1;
        \if :ending = 1
            DELETE FROM t WHERE id = :k;
        \endif
        \if :ending <= 2
            COMMIT;
        \else
            ROLLBACK;
        \endif
    ";
    let (node, script) = (node(), tempfile::NamedTempFile::new().unwrap());
    std::fs::write(&script, SCRIPT).unwrap();
    psql(&node.server(), "CREATE TABLE t (id int PRIMARY KEY, u int UNIQUE, n int)");
    let script = script.path().to_str().unwrap();
    let report = pgbench(&node.server(), &["-n", "-c", "8", "-t", "500", "-f", script]);
    assert!(report.contains("processed: 4000/4000"), "{report}");
}
