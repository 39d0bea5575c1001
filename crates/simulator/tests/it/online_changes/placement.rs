//! The copy of a rewritten table is placed like the table.

use super::{Running, cluster, open_writer, text};
use simulator::script::{Site, apply, sleep};
use simulator::simulated_cluster;
use std::time::Duration;

#[apply(simulated_cluster!)]
fn a_copy_is_in_the_localities_of_its_table_before_the_commit(site: Site) {
    let (nodes, mut client) = cluster(site, 100);
    let ([holder], mut watcher) = (site.start(["rack=x"]), nodes[0].session());
    client.run("ALTER TABLE t UNSPLIT ALL");
    client.run("ALTER TABLE t SET (replication_factor = 1, replica_localities = 'rack=x')");
    let there = format!("voters = '{{{}}}'", holder.id());
    watcher.until(
        &format!("SELECT bool_and({there}) FROM shanghai.ranges WHERE table_name = 't'"),
        "t",
    );
    let copies =
        format!("SELECT count(*) FROM shanghai.ranges WHERE {there} AND table_name IS NULL");
    for end in ["ROLLBACK", "COMMIT"] {
        watcher.until(&copies, "0");
        client.run("BEGIN");
        assert_eq!(client.run("ALTER TABLE t ALTER id TYPE bigint"), ["ALTER TABLE"]);
        assert_eq!(text(&mut watcher, &copies), "1");
        sleep(Duration::from_secs(20));
        assert_eq!(text(&mut watcher, &copies), "1");
        client.run(end);
    }
}

#[apply(simulated_cluster!)]
fn a_backup_does_not_skip_a_copy_whose_only_replica_is_away(site: Site) {
    let (nodes, mut client) = cluster(site, 100);
    let [holder] = site.start(["rack=x"]);
    client.run("ALTER TABLE t UNSPLIT ALL");
    client.run("ALTER TABLE t SET (replication_factor = 1, replica_localities = 'rack=x')");
    let ranges_on =
        |node: u64| format!("SELECT count(*) FROM shanghai.ranges WHERE voters = '{{{node}}}'");
    client
        .until("SELECT max(cardinality(voters)) FROM shanghai.ranges WHERE table_name = 't'", "1");
    client.until(&ranges_on(holder.id()), "1");
    // The copy goes to the node with the fewest replicas.
    let [empty] = site.start(["rack=x"]);
    let (mut writer, _change) =
        (open_writer(nodes[2]), Running::on(nodes[0], "ALTER TABLE t ALTER id TYPE bigint"));
    client.until("SELECT phase FROM pg_stat_progress_cluster", "waiting for locks");
    assert_eq!(text(&mut client, &ranges_on(empty.id())), "1");
    empty.kill();
    client.run("SET statement_timeout = '60s'");
    client.ask("BACKUP INTO 's3://bucket/backups'").expect_err("the copy cannot be read");
    empty.start();
    writer.run("COMMIT");
    client.until("SELECT pg_typeof(id), count(*) FROM t GROUP BY 1", "bigint|100");
}
