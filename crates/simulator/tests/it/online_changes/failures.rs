//! A build that fails leaves nothing, and one that loses a node goes on.

use super::{BY_A, LAST_JOB, PHASE, Running, STATE, assert_agrees, cluster, open_writer, text};
use simulator::script::{Pending, Site, apply};
use simulator::simulated_cluster;

const CREATE: &str = "CREATE INDEX CONCURRENTLY i ON t (a)";

#[apply(simulated_cluster!)]
fn a_failed_build_leaves_no_index(site: Site) {
    let (nodes, mut client) = cluster(site, 300);
    client.run("UPDATE t SET u = 1 WHERE id = 300");
    for (sql, sqlstate) in [
        ("CREATE UNIQUE INDEX CONCURRENTLY i ON t (u)", "23505"),
        ("CREATE INDEX CONCURRENTLY i ON t ((1 / (id - 250)))", "22012"),
    ] {
        client.fails(sql, sqlstate);
        assert_eq!(
            [text(&mut client, STATE), text(&mut client, LAST_JOB)],
            ["", "failed"],
            "{sql}"
        );
    }

    let mut writer = open_writer(nodes[2]);
    client.run("SET lock_timeout = '200ms'");
    client.fails(CREATE, "55P03");
    client.run("RESET lock_timeout");
    assert_eq!(text(&mut client, STATE), "");
    for (signal, error) in [("cancel", "57014"), ("terminate", "57P01")] {
        let build = Running::on(nodes[0], CREATE);
        client.until(PHASE, "waiting for locks");
        client.run(&format!("SELECT pg_{signal}_backend({})", build.pid));
        build.ends_with(error);
        client.until(LAST_JOB, "cancelled");
        assert_eq!(text(&mut client, STATE), "");
    }

    let build = Running::on(nodes[0], CREATE);
    client.until(PHASE, "waiting for locks");
    let job = text(&mut client, "SELECT max(job_id) FROM shanghai.jobs");
    client.run(&format!("CANCEL JOB {job}"));
    build.ends_with("57014");
    writer.run("COMMIT");
    assert_eq!([text(&mut client, STATE), text(&mut client, LAST_JOB)], ["", "cancelled"]);
}

#[apply(simulated_cluster!)]
fn another_node_finishes_the_build_of_a_killed_one(site: Site) {
    let (nodes, mut client) = cluster(site, 2000);
    client.run("ALTER SYSTEM SET job_bytes_per_second = 10000");
    nodes[0].session().until("SELECT current_setting('job_bytes_per_second')", "10000B");
    let _build = Running::on(nodes[0], CREATE);
    client.until("SELECT bytes > 0 FROM shanghai.jobs", "t");
    let first = text(&mut client, "SELECT node_id FROM shanghai.jobs");
    nodes[0].kill();
    // Also waits for the ranges that have lost their leader.
    client.until("SELECT count(*) FROM t", "2000");
    assert_eq!(text(&mut client, STATE), "");
    client.run("ALTER SYSTEM RESET job_bytes_per_second");
    client.run("UPDATE t SET a = a + 1 WHERE id % 100 = 0");
    client.until(LAST_JOB, "succeeded");
    assert_ne!(text(&mut client, "SELECT node_id FROM shanghai.jobs"), first);
    assert_agrees(&mut client, "t", "i", BY_A);
}

#[apply(simulated_cluster!)]
fn a_change_is_not_repeated_after_its_client_has_repeated_it(site: Site) {
    let (nodes, mut client) = cluster(site, 100);
    let (mut writer, double) =
        (open_writer(nodes[2]), "ALTER TABLE t ALTER u TYPE bigint USING 2 * u");
    let _change = Running::on(nodes[0], double);
    client.until("SELECT phase FROM pg_stat_progress_cluster", "waiting for locks");
    nodes[0].kill();
    writer.run("ROLLBACK");
    client.until("SELECT count(*) FROM t", "100");
    client.run(double);
    client.until(
        "SELECT string_agg(status, ',' ORDER BY job_id) FROM shanghai.jobs",
        "failed,succeeded",
    );
    assert_eq!(text(&mut client, "SELECT max(u) FROM t"), "200");
}

#[apply(simulated_cluster!)]
fn a_transaction_of_a_silent_node_cannot_commit_without_its_entries(site: Site) {
    let (nodes, mut client) = cluster(site, 10);
    // An insert into a table without keys takes no lock that it could lose meanwhile.
    client.run("CREATE TABLE log AS SELECT * FROM t");
    let mut writer = nodes[2].session();
    writer.run("BEGIN; INSERT INTO log VALUES (11, 11, 11)");
    nodes[2].pause();
    client.until("SELECT (SELECT count(*) FROM log), count(*) FROM t", "10|10");
    client.run("CREATE INDEX CONCURRENTLY i ON log (a)");
    nodes[2].resume();
    writer.fails("COMMIT", "40001");
    assert_agrees(&mut client, "log", "i", BY_A);
}

#[apply(simulated_cluster!)]
fn a_writer_that_wants_the_advisory_lock_of_the_building_session_is_in_a_deadlock(site: Site) {
    let (nodes, mut client) = cluster(site, 10);
    let mut writer = open_writer(nodes[2]);
    client.run("SELECT pg_advisory_lock(1)");
    let deadlock = Pending::spawn(move || writer.fails("SELECT pg_advisory_lock(1)", "40P01"));
    client.run(CREATE);
    deadlock.join();
    assert_eq!(text(&mut client, STATE), "t|t");
}
