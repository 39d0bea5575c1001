//! A job that is taken over keeps what it has staged, unless that may be wrong.

use super::{BY_A, BY_U, LAST_JOB, Running, assert_agrees, cluster, text};
use core_domain::limits::Limit;
use simulator::script::{Node, Site, apply, sleep};
use simulator::simulated_cluster;
use std::time::Duration;
use testkit::session::Session;

/// The rows of a first attempt have the first numbers.
const REWRITE: &str = "ALTER TABLE t ADD n bigint DEFAULT nextval('s'), ADD at timestamptz DEFAULT now(), ALTER u TYPE bigint USING twice(u)";
const ROWS_READ: &str = "SELECT heap_tuples_scanned > 1200 FROM pg_stat_progress_cluster
    UNION SELECT tuples_done > 1200 FROM pg_stat_progress_create_index";

/// Runs `change` slowly on the first node, until it has made some checkpoints.
fn begin(site: Site, change: &'static str) -> ([&'static Node; 3], Session, Running) {
    Limit::CheckpointBytes.shrink();
    let (nodes, mut client) = cluster(site, 2000);
    client.run("CREATE SEQUENCE s; CREATE INDEX by_u ON t (u)");
    client.run("CREATE FUNCTION twice(n int) RETURNS int IMMUTABLE RETURN 2 * n");
    client.run("ALTER SYSTEM SET gc_retention = '1s'");
    client.run("ALTER SYSTEM SET job_bytes_per_second = 5000");
    nodes[0].session().until("SELECT current_setting('job_bytes_per_second')", "5000B");
    let running = Running::on(nodes[0], change);
    client.until(ROWS_READ, "t");
    (nodes, client, running)
}

fn kill(node: &Node, client: &mut Session) {
    node.kill();
    // Also waits for the ranges that have lost their leader.
    client.until("SELECT count(*) FROM t", "2000");
    client.run("ALTER SYSTEM RESET job_bytes_per_second");
}

#[apply(simulated_cluster!)]
fn a_rewrite_goes_on_from_its_checkpoint(site: Site) {
    let (nodes, mut client, _change) = begin(site, REWRITE);
    kill(nodes[0], &mut client);
    client.run("UPDATE t SET u = u + 1 WHERE id % 100 = 1; DELETE FROM t WHERE id IN (2, 1999)");
    client.run("CREATE TABLE unrelated (id int)");
    client.until(LAST_JOB, "succeeded");
    let sums = "SELECT count(DISTINCT n), min(n), count(DISTINCT at), sum(u) FROM t";
    assert_eq!(text(&mut client, sums), "1998|1|1|3998038");
    sleep(Duration::from_secs(30));
    client.run("REINDEX (CHECK) TABLE t");
    assert_agrees(&mut client, "t", "by_u", BY_U);
}

#[apply(simulated_cluster!)]
fn an_index_build_goes_on_from_its_checkpoint(site: Site) {
    let (nodes, mut client, _change) = begin(site, "CREATE UNIQUE INDEX i ON t (a, u)");
    kill(nodes[0], &mut client);
    client.run("UPDATE t SET a = a + 1 WHERE id % 10 = 1");
    client.until(LAST_JOB, "succeeded");
    sleep(Duration::from_secs(30));
    client.run("REINDEX (CHECK) TABLE t");
    assert_agrees(&mut client, "t", "i", BY_A);
}

#[apply(simulated_cluster!)]
fn a_rewrite_begins_again_if_its_function_has_changed(site: Site) {
    let (nodes, mut client, _change) = begin(site, REWRITE);
    kill(nodes[0], &mut client);
    client.run("CREATE OR REPLACE FUNCTION twice(n int) RETURNS int IMMUTABLE RETURN 3 * n");
    client.until(LAST_JOB, "succeeded");
    assert_eq!(text(&mut client, "SELECT min(n) > 1, bool_and(u = 3 * id) FROM t"), "t|t");
}

#[apply(simulated_cluster!)]
fn a_rewrite_begins_again_once_garbage_collection_has_passed_its_checkpoint(site: Site) {
    let (nodes, mut client, _change) = begin(site, REWRITE);
    let first = text(&mut client, "SELECT node_id FROM shanghai.jobs");
    client.run("ALTER SYSTEM SET job_bytes_per_second = 300");
    nodes[0].kill();
    client.until(&format!("SELECT node_id <> {first} FROM shanghai.jobs"), "t");
    sleep(Duration::from_secs(2));
    client.run("ALTER SYSTEM SET backup_gc_wait_max = '1s'");
    sleep(Duration::from_secs(15));
    client.run("ALTER SYSTEM RESET job_bytes_per_second");
    sleep(Duration::from_secs(120));
    client.until(LAST_JOB, "succeeded");
    assert_eq!(text(&mut client, "SELECT min(n) > 1, bool_and(u = 2 * id) FROM t"), "t|t");
}

#[apply(simulated_cluster!)]
fn the_entries_of_a_cancelled_build_do_not_reach_the_next_index(site: Site) {
    let (_, mut client, change) = begin(site, "CREATE INDEX i ON t (u, a)");
    client.run(&format!("SELECT pg_cancel_backend({})", change.pid));
    change.ends_with("57014");
    client.run("SET online_schema_changes = off");
    client.run("CREATE INDEX i ON t (a)");
    sleep(Duration::from_secs(30));
    client.run("REINDEX (CHECK) TABLE t");
    assert_agrees(&mut client, "t", "i", BY_A);
}
