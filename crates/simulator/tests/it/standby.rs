//! A standby cluster while nodes of either cluster crash.

use simulator::script::{Site, apply, sleep};
use simulator::simulated_cluster;
use std::time::{Duration, Instant};

const COUNT: &str = "SELECT count(*) FROM t";
/// For an election and the lapse of a lock. Other jobs wait ten seconds for their node.
const LAG_MAX: Duration = Duration::from_secs(8);

#[apply(simulated_cluster!)]
fn a_standby_goes_on_soon_after_a_node_of_either_cluster_dies(site: Site) {
    let primary = site.found_three();
    let mut writer = primary[1].session();
    writer.commit("CREATE TABLE t (id int PRIMARY KEY)");
    let standby = site.start_standby::<3>();
    let mut reader = standby[1].session();
    reader.until(COUNT, "0");
    reader.until("SELECT min(cardinality(voters)) FROM shanghai.ranges", "3");
    // The first node of the standby runs its job, and has dialed the first node of the primary.
    for (id, node) in [(1, standby[0]), (2, primary[0])] {
        node.kill();
        let killed = Instant::now();
        writer.commit(&format!("INSERT INTO t VALUES ({id}) ON CONFLICT DO NOTHING"));
        reader.until(COUNT, &id.to_string());
        assert!(killed.elapsed() < LAG_MAX, "row {id} has taken {:?}", killed.elapsed());
    }
}

#[apply(simulated_cluster!)]
fn a_fenced_node_that_restarts_cut_off_takes_no_provisional_write(site: Site) {
    let [a, b, c] = site.found_three();
    a.session().commit(
        "CREATE TABLE t (id int PRIMARY KEY) WITH (conflict_resolution = 'last_write_wins')",
    );
    let [standby] = site.start_standby();
    let mut successor = standby.session();
    successor.until(COUNT, "0");
    // Virtual time, until each node has saved a closed timestamp above the table's creation.
    sleep(Duration::from_secs(3));
    successor.commit("SELECT shanghai.standby_switch_over()");
    let _cuts = [site.cut(c, a), site.cut(a, c), site.cut(c, b), site.cut(b, c)];
    c.restart();
    let mut writer = c.session();
    writer.run("SET consistency = 'eventual'; SET handoff_copies = 0");
    writer.fails("INSERT INTO t VALUES (1)", "25006");
}
