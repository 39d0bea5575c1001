//! What other sessions can do while a change waits for an open transaction.

use super::{BY_A, BY_U, PHASE, Running, STATE, assert_agrees, cluster, open_writer, text};
use simulator::script::{Pending, Site, apply, sleep};
use simulator::simulated_cluster;
use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

#[apply(simulated_cluster!)]
fn a_build_waits_for_older_writers_of_its_table_and_fails_no_transaction(site: Site) {
    let (nodes, mut client) = cluster(site, 200);
    client.run("CREATE TABLE other (id int)");
    let (mut writer, mut stranger) = (nodes[2].session(), nodes[2].session());
    writer.run("BEGIN; UPDATE t SET a = 1000 WHERE id = 1");
    stranger.run("BEGIN ISOLATION LEVEL REPEATABLE READ; INSERT INTO other VALUES (1)");
    let mut numbered = nodes[1].session();
    numbered.run("BEGIN; SELECT txid_current() FROM t");
    let build = Running::on(nodes[0], "CREATE INDEX CONCURRENTLY i ON t (a)");
    client.until(PHASE, "waiting for locks");
    client.run("UPDATE t SET a = 1001 WHERE id = 2");
    writer.run("INSERT INTO t VALUES (201, 1002, 201)");
    assert_eq!(text(&mut client, STATE), "");
    writer.run("COMMIT");
    build.ends_with("CREATE INDEX");
    assert_eq!(text(&mut client, STATE), "t|t");

    // Its snapshot has no entries, and its id is older than the build.
    assert_eq!(text(&mut stranger, "SELECT count(*) FROM t WHERE a = 7"), "2");
    stranger.run("INSERT INTO t VALUES (202, 1003, 202)");
    stranger.run("COMMIT");
    numbered.run("DELETE FROM t WHERE id = 3; COMMIT");
    assert_eq!(text(&mut client, "SELECT id FROM t WHERE a >= 1000 ORDER BY a"), "1\n2\n201\n202");
    assert_agrees(&mut client, "t", "i", BY_A);
}

#[apply(simulated_cluster!)]
fn an_open_reader_holds_up_a_change_and_no_other_session(site: Site) {
    let (nodes, mut client) = cluster(site, 200);
    client.run("CREATE UNIQUE INDEX i ON t (u)");
    for (change, tag) in
        [("ALTER TABLE t ADD b int", "ALTER TABLE"), ("DROP INDEX CONCURRENTLY i", "DROP INDEX")]
    {
        let mut reader = nodes[2].session();
        reader.run("BEGIN; SELECT count(*) FROM t");
        let change = Running::on(nodes[0], change);
        client.until("SELECT count(*) > 0 FROM pg_locks WHERE NOT granted", "t");
        for node in nodes {
            let mut other = node.session();
            other.run("SET lock_timeout = '400ms'");
            for _ in 0..20 {
                other.run("UPDATE t SET u = u + 1000 WHERE id = 1; SELECT count(*) FROM t");
                sleep(Duration::from_millis(50));
            }
        }
        assert_agrees(&mut client, "t", "i", BY_U);
        reader.run("COMMIT");
        change.ends_with(tag);
    }
}

#[apply(simulated_cluster!)]
fn overlapping_long_transactions_do_not_starve_a_change(site: Site) {
    let (nodes, mut client) = cluster(site, 10);
    let is_over = Rc::new(Cell::new(false));
    let readers = nodes.map(|node| {
        let (mut reader, is_over) = (node.session(), is_over.clone());
        sleep(Duration::from_millis(700));
        Pending::spawn(move || {
            while !is_over.get() {
                reader.run("BEGIN; SELECT count(*) FROM t; SELECT pg_sleep(2); COMMIT");
            }
        })
    });
    client.run("SET lock_timeout = '60s'; ALTER TABLE t ADD b int");
    is_over.set(true);
    readers.into_iter().for_each(Pending::join);
}

#[apply(simulated_cluster!)]
fn a_second_node_joins_while_a_change_waits(site: Site) {
    let [first] = site.start([""]);
    let mut client = first.session();
    client.run("CREATE TABLE t (id int PRIMARY KEY, a int, u int); INSERT INTO t VALUES (1, 1, 1)");
    let mut writer = open_writer(first);
    let build = Running::on(first, "CREATE INDEX i ON t (a)");
    client.until(PHASE, "waiting for locks");
    let [second] = site.start([""]);
    let mut later = second.session();
    later.run("BEGIN; INSERT INTO t VALUES (2, 2, 2)");
    writer.run("COMMIT");
    sleep(Duration::from_secs(5));
    later.run("COMMIT");
    build.ends_with("CREATE INDEX");
    assert_eq!(text(&mut client, "SELECT count(*) FROM t"), "2");
    client.run("REINDEX (CHECK) TABLE t");
}
