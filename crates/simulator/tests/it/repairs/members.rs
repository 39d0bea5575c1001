//! Nodes that die for good.

use super::{BACKUPS, back_up};
use crate::value;
use simulator::script::{Node, Pending, Site, apply, until};
use simulator::simulated_cluster;
use testkit::session::Session;

#[track_caller]
fn await_all_live(session: &mut Session, count: u32) {
    let states = "SELECT count(*), bool_and(state = 'live') FROM shanghai.nodes";
    session.until(states, &format!("{count}|t"));
}

/// Waits for the number that the alert `ShanghaiPeerMissing` watches.
#[track_caller]
fn await_dead_nodes(node: &Node, count: u32) {
    until(|| match node.metric("shanghai_cluster_nodes{state=\"dead\"}") {
        dead if dead == f64::from(count) => Ok(()),
        dead => Err(format!("{dead} nodes are dead")),
    });
}

#[apply(simulated_cluster!)]
fn a_replaced_node_holds_nothing_back_and_may_return(site: Site) {
    let [first, second, third] = site.found_three();
    let session = &mut first.session();
    session.commit("ALTER SYSTEM SET gc_retention = '1s'");
    session.commit("ALTER SYSTEM SET undrop_retention = '1s'");
    session.commit("CREATE TABLE kept AS SELECT 7 AS n");
    session
        .commit("CREATE TABLE gone (id int PRIMARY KEY); INSERT INTO gone VALUES (5), (15), (25)");
    session.commit("ALTER TABLE gone SPLIT AT VALUES (10), (20)");
    let of_gone = "SELECT array_agg(range_id) FROM shanghai.ranges WHERE table_name = 'gone'";
    let ranges = value(session, of_gone);
    assert!(ranges.contains(','), "{ranges}");

    // It is decommissioned while it is dead, long before dead_node_timeout.
    let leaving = third.id();
    third.kill();
    await_dead_nodes(first, 1);
    let refusal = first.decommission(leaving).unwrap_err();
    assert!(refusal.contains("start another one first"), "{refusal}");
    let [fourth] = site.start([""]);
    session.until("SELECT count(*) FROM shanghai.nodes WHERE state = 'live'", "3");
    session.commit("DROP TABLE gone");
    assert!(first.decommission(leaving).unwrap().is_down);
    [first, second, fourth].into_iter().for_each(|node| await_dead_nodes(node, 0));

    // An empty node has its address.
    second.lose_disk();
    second.start();
    second.wait_ready();
    await_all_live(session, 3);
    first.await_healthy();

    // A node at another address gets its replicas after the timeout.
    session.commit("ALTER SYSTEM SET dead_node_timeout = '2s'");
    fourth.kill();
    await_dead_nodes(first, 1);
    site.start([""]);
    await_all_live(session, 3);
    await_dead_nodes(first, 0);
    first.await_healthy();
    // The dropped table's ranges are merged.
    let left = format!("SELECT count(*) FROM shanghai.ranges WHERE range_id = ANY ('{ranges}')");
    session.until(&left, "0");

    fourth.start();
    await_all_live(session, 4);
    fourth.session().until("TABLE kept", "7");
    third.start();
    let state = format!("SELECT state FROM shanghai.nodes WHERE node_id = {leaving}");
    session.until(&state, "decommissioned");
}

#[apply(simulated_cluster!)]
fn a_table_whose_only_replica_is_lost_can_be_dropped_and_backups_go_on(site: Site) {
    let ([node, ..], [holder]) = (site.found_three(), site.start(["rack=x"]));
    let (session, id) = (&mut node.session(), holder.id());
    let single = "WITH (replication_factor = 1, replica_localities = 'rack=x')";
    for sql in [
        "ALTER SYSTEM SET gc_retention = '1s'",
        "ALTER SYSTEM SET dead_node_timeout = '2s'",
        "CREATE SCHEMA scratch",
        &format!("CREATE TABLE lost (id int PRIMARY KEY) {single}"),
        &format!("CREATE TABLE emptied (id int PRIMARY KEY) {single}"),
        "CREATE TABLE scratch.log (id int) PARTITION BY LIST (id)",
        &format!("CREATE TABLE scratch.part PARTITION OF scratch.log DEFAULT {single}"),
        "CREATE TABLE kept (id int PRIMARY KEY)",
        "INSERT INTO kept VALUES (0)",
        "INSERT INTO scratch.log VALUES (0)",
    ] {
        session.commit(sql);
    }
    let placed = format!(
        "SELECT bool_and(voters = '{{{id}}}') FROM shanghai.ranges WHERE table_name IN ('lost', 'emptied', 'part')"
    );
    session.until(&placed, "t");
    node.await_healthy();
    assert_eq!(back_up(session), "full backup");

    // It dies in the middle of commits that also write to a replicated table.
    let writers = [1, 2, 3].map(|writer| {
        let both = format!(
            "DO $$ BEGIN FOR n IN {writer}00000..{writer}99999 LOOP \
             INSERT INTO lost VALUES (n); INSERT INTO kept VALUES (n); COMMIT; END LOOP; END $$"
        );
        Pending::spawn(move || node.session().ask(&both))
    });
    session.until("SELECT count(*) > 20 FROM kept", "t");
    holder.kill();
    for writer in writers {
        writer.join().expect_err("the range has no replica left");
    }
    let refusal = session.ask(&format!("BACKUP INTO {BACKUPS}")).unwrap_err().message;
    assert!(refusal.contains("cannot back up table shanghai.public.lost"), "{refusal}");
    node.await_cause("no_quorum");
    await_dead_nodes(node, 1);

    session.commit("DROP TABLE lost");
    session.commit("DROP SCHEMA scratch CASCADE");
    session.commit("ALTER TABLE emptied RESET (replication_factor, replica_localities)");
    session.commit("TRUNCATE emptied");
    session.commit("INSERT INTO emptied VALUES (1)");
    assert_eq!(back_up(session), "full backup");
    session.commit("CREATE TABLE later AS SELECT 7 AS n");
    assert_eq!(back_up(session), "incremental backup");
    session.run(&format!("RESTORE TABLE kept FROM {BACKUPS} AS copy"));
    let is_same = "SELECT (SELECT count(*) FROM kept) = (SELECT count(*) FROM copy)";
    assert_eq!(session.rows(is_same), ["t"]);
    node.await_healthy();
    await_dead_nodes(node, 0);

    holder.start();
    await_all_live(session, 4);
    // Its ranges are replicated or merged.
    session.until(&format!("SELECT count(*) FROM shanghai.ranges WHERE voters = '{{{id}}}'"), "0");
    holder.session().until("SELECT n, id FROM later, emptied", "7|1");
    node.await_healthy();
}

#[apply(simulated_cluster!)]
fn a_database_with_one_replica_takes_new_tables_after_one_is_lost(site: Site) {
    let nodes = site.found_three();
    let session = &mut nodes[0].session();
    session.commit("ALTER SYSTEM SET rebalance_replicas = off");
    session.commit("CREATE TABLE lost (id int PRIMARY KEY)");
    session.commit("ALTER DATABASE shanghai SET replication_factor = 1");
    let single = "FROM shanghai.ranges WHERE cardinality(voters) = 1";
    session.until(&format!("SELECT string_agg(table_name, ',') {single}"), "lost");
    nodes[0].await_healthy();
    let holder = value(session, &format!("SELECT voters[1] {single}"));
    let at = nodes.iter().position(|node| node.id().to_string() == holder).unwrap();
    nodes[at].kill();

    let session = &mut nodes[(at + 1) % 3].session();
    session.commit("DROP TABLE lost");
    session.commit("CREATE TABLE later AS SELECT 7 AS n");
    session.until("TABLE later", "7");
    assert_eq!(back_up(session), "full backup");
}
