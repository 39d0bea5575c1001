//! The copy of a rewritten table is placed like the table.

use super::{cluster, text};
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
