//! What one node removes, another brings back.

use super::{BY_A, assert_agrees, cluster, text};
use simulator::script::{Site, apply, sleep};
use simulator::simulated_cluster;
use std::time::Duration;

#[apply(simulated_cluster!)]
fn a_dropped_and_a_truncated_table_come_back_after_garbage_collection(site: Site) {
    let (nodes, mut client) = cluster(site, 1000);
    client.run("ALTER SYSTEM SET gc_retention = '1s'");
    client.run("CREATE INDEX i ON t (a)");
    let digest = "SELECT count(*), md5(string_agg(t::text, ',' ORDER BY id)) FROM t";
    let before = text(&mut client, digest);
    for (remove, recover) in [("DROP TABLE t", "UNDROP TABLE t"), ("TRUNCATE t", "UNTRUNCATE t")] {
        nodes[0].session().run(remove);
        sleep(Duration::from_secs(60));
        nodes[2].session().run(recover);
        assert_eq!(text(&mut client, digest), before);
        assert_agrees(&mut client, "t", "i", BY_A);
    }
}
