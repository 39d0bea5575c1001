//! Nodes that lose their disks or their addresses, and what health says meanwhile.

use super::await_equal_replicas;
use simulator::script::{Node, Site, Status, apply};
use simulator::simulated_cluster;

/// Three founders that all have a table `t` with one row.
fn cluster(site: Site) -> [&'static Node; 3] {
    let nodes = site.found_three();
    let mut session = nodes[0].session();
    session.commit("CREATE TABLE t AS SELECT 1 AS a");
    await_equal_replicas(&mut session);
    nodes
}

/// Waits for "healthy" from each node. As soon as one says so, all ranges must be on exactly `voters`.
#[track_caller]
fn await_healthy_on(nodes: [&Node; 3], voters: [u64; 3]) {
    let placed = format!(
        "SELECT bool_and(voters @> v AND voters <@ v) FROM shanghai.ranges, (SELECT ARRAY{voters:?}::int8[] AS v)"
    );
    for node in nodes {
        node.await_healthy();
        assert_eq!(node.session().rows(&placed), ["t"], "healthy, but not all on {voters:?}");
    }
}

#[apply(simulated_cluster!)]
fn an_empty_node_takes_over_from_a_restarted_one_at_its_address(site: Site) {
    let nodes @ [first, second, third] = cluster(site);
    // First a founder, then the node that has replaced it.
    for successor in [4, 5] {
        third.restart();
        first.await_healthy();
        third.lose_disk();
        first.await_cause("under_replicated");
        third.start();
        await_healthy_on(nodes, [first.id(), second.id(), successor]);
    }
    first.kill();
    for node in [second, third] {
        node.session().until("TABLE t", "1");
    }
}

#[apply(simulated_cluster!)]
fn an_empty_node_takes_over_although_it_moves_at_once(site: Site) {
    let nodes @ [first, second, third] = cluster(site);
    third.lose_disk();
    first.await_cause("node_dead");
    second.await_cause("node_dead");
    third.start();
    third.wait_ready();
    third.kill();
    third.change_address();
    third.start();
    await_healthy_on(nodes, [first.id(), second.id(), 4]);
}

#[apply(simulated_cluster!)]
fn a_recovered_cluster_is_healthy_only_with_three_copies(site: Site) {
    let [lost @ .., survivor] = cluster(site);
    lost.iter().for_each(|node| node.restart());
    survivor.await_healthy();
    lost.iter().for_each(|node| node.lose_disk());
    survivor.recover();
    survivor.await_health(|health| health.status == Status::Degraded);

    lost.iter().for_each(|node| node.start());
    await_healthy_on([survivor, lost[0], lost[1]], [survivor.id(), 4, 5]);
    survivor.kill();
    lost[1].session().until("TABLE t", "1");
}
