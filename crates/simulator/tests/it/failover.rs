//! How long writes pause, in virtual time, when the node that leads every range fails.

use simulator::script::{Node, Site, apply, sleep};
use simulator::simulated_cluster;
use std::time::{Duration, Instant};

const RANGES: usize = 12;

/// The time from `fail` until an open transaction has committed with a row in every range.
fn pause_after(site: Site, fail: fn(&Node), more_sql: &str) -> Duration {
    let [leader, survivor, _] = site.found_three();
    let mut session = survivor.session();
    session.commit("CREATE TABLE t (id int PRIMARY KEY, n int)");
    session.commit(&format!("INSERT INTO t SELECT generate_series(1, {RANGES}), 0"));
    for id in 2..=RANGES {
        session.commit(&format!("ALTER TABLE t SPLIT AT VALUES ({id})"));
    }
    site.await_replicas();
    // The leases become short once the links have been steady for a while.
    for _ in 0..200 {
        session.commit("UPDATE t SET n = 0");
        sleep(Duration::from_millis(50));
    }
    crate::lead(leader, "true");
    session.run("BEGIN; UPDATE t SET n = 1 WHERE id = 1");
    let began = Instant::now();
    fail(leader);
    session.run(&format!("UPDATE t SET n = n + 1; {more_sql}; COMMIT"));
    let pause = began.elapsed();
    assert_eq!(crate::value(&mut session, "SELECT sum(n) FROM t"), (RANGES + 1).to_string());
    pause
}

#[apply(simulated_cluster!)]
fn a_killed_leader_is_replaced_within_half_a_second(site: Site) {
    let pause = pause_after(site, Node::kill, "SELECT pg_advisory_xact_lock(1)");
    assert!(pause < Duration::from_millis(500), "{pause:?}");
}

#[apply(simulated_cluster!)]
fn a_frozen_leader_is_replaced_within_one_and_a_half_seconds(site: Site) {
    let pause = pause_after(site, Node::pause, "");
    assert!(pause < Duration::from_millis(1500), "{pause:?}");
}

#[apply(simulated_cluster!)]
fn advisory_locks_wait_until_a_frozen_nodes_sessions_have_given_up(site: Site) {
    let pause = pause_after(site, Node::pause, "SELECT pg_advisory_xact_lock(1)");
    assert!((5..7).contains(&pause.as_secs()), "{pause:?}");
}
