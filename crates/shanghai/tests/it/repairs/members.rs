//! Nodes that leave, die for good, or run out of space.

use crate::backups::Folder;
use crate::binary;
use crate::consistency::{ask, has_three_replicas, until};
use crate::placement::{STEADY, join, node_id, until_health};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use testkit::disk::Disk;
use testkit::{NodeProcess, Server, overtime, psql};

/// Three nodes that are not started yet.
fn founders() -> Vec<NodeProcess> {
    (0..3).map(|_| NodeProcess::new(binary(), Vec::new(), &STEADY)).collect()
}

fn started(mut nodes: Vec<NodeProcess>) -> Vec<NodeProcess> {
    NodeProcess::start_together(&mut nodes);
    nodes.iter_mut().for_each(NodeProcess::wait_ready);
    has_three_replicas(&nodes[0].server());
    nodes
}

/// Repeats a statement that may meet an election.
fn run(server: &Server, sql: &str) {
    until(sql, server, sql, |_| true);
}

fn until_live(server: &Server, count: &str) {
    let states = "SELECT count(*), bool_and(state = 'live') FROM shanghai.nodes";
    until("all nodes are live", server, states, |states| states == format!("{count}|t"));
}

fn until_healthy(node: &NodeProcess) {
    until_health(node, |health| health.contains("\"healthy\""));
}

/// Waits for the number that the alert `ShanghaiPeerMissing` watches.
fn until_dead_nodes(node: &NodeProcess, count: u32) {
    let dead = || node.metric("shanghai_cluster_nodes{state=\"dead\"}") as u32;
    overtime::blocking_until(|| dead() == count);
    assert_eq!(dead(), count);
}

/// Returns the file that takes the room.
fn fill_disk(node: &NodeProcess) -> PathBuf {
    let filler = testkit::disk::fill(&node.data_dir());
    node.wait_for_log("the disk is nearly full");
    filler
}

/// Starts `shanghai decommission` against `node`.
fn order(node: &NodeProcess, flags: &[&str]) -> Child {
    let address = format!("127.0.0.1:{}", node.rpc_port);
    let mut command = Command::new("timeout");
    command.arg("120").arg(binary()).args(["decommission", "--rpc-addr", &address]).args(flags);
    command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap()
}

/// What the command has printed, as an error if it has failed.
fn outcome(order: Child) -> Result<String, String> {
    let output = order.wait_with_output().unwrap();
    let printed = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    if output.status.success() { Ok(printed) } else { Err(printed) }
}

#[test]
fn one_of_two_decommissions_is_refused_and_a_blocked_one_can_be_called_off() {
    let mut nodes = started(founders());
    let server = nodes[0].server();
    run(&server, "ALTER SYSTEM SET rebalance_replicas = off");
    let rows = "SELECT g, repeat('x', 1024) FROM generate_series(1, 8192) g";
    run(&server, &format!("CREATE TABLE IF NOT EXISTS fish AS {rows}"));
    // The accepted decommission would take minutes.
    run(&server, "ALTER SYSTEM SET snapshot_bytes_per_second = '64kB'");
    nodes.push(join(&nodes[0], &[]));
    nodes.iter().for_each(|node| until_live(&node.server(), "4"));

    let mut orders = vec![order(&nodes[1], &[]), order(&nodes[2], &[])];
    let mut has_ended = || orders.iter_mut().position(|one| one.try_wait().unwrap().is_some());
    overtime::blocking_until(|| has_ended().is_some());
    let refused = has_ended().expect("both orders were accepted");
    let leaving = if refused == 0 { 2 } else { 1 };
    let (refusal, id) = (outcome(orders.remove(refused)).unwrap_err(), node_id(&nodes[leaving]));
    assert!(refusal.contains(&format!("while node {id} is being decommissioned")), "{refusal}");

    nodes[3].kill9();
    let blocked = format!("the decommission of node {id} cannot finish");
    until_health(&nodes[0], |health| health.contains(&blocked));
    let cancelled = outcome(order(&nodes[0], &["--node", &id, "--cancel"])).unwrap();
    assert!(cancelled.contains("the node stays"), "{cancelled}");
    let interrupted = outcome(orders.remove(0)).unwrap_err();
    assert!(interrupted.contains("called off"), "{interrupted}");
    let state = format!("SELECT state FROM shanghai.nodes WHERE node_id = {id}");
    until("the node stays", &server, &state, |state| state == "live");
    until_health(&nodes[0], |health| !health.contains("decommission_blocked"));
    let unknown = outcome(order(&nodes[0], &["--node", "77"])).unwrap_err();
    assert!(unknown.contains("no node 77"), "{unknown}");
}

#[test]
fn a_replaced_node_holds_nothing_back_and_may_return() {
    let mut nodes = started(founders());
    let server = nodes[0].server();
    run(&server, "ALTER SYSTEM SET gc_retention = '1s'");
    run(&server, "CREATE TABLE IF NOT EXISTS kept AS SELECT 7 AS n");
    run(&server, "CREATE TABLE IF NOT EXISTS gone (id int PRIMARY KEY)");
    run(&server, "INSERT INTO gone VALUES (5), (15), (25) ON CONFLICT DO NOTHING");
    run(&server, "ALTER TABLE gone SPLIT AT VALUES (10), (20)");
    let of_gone = "SELECT array_agg(range_id) FROM shanghai.ranges WHERE table_name = 'gone'";
    let ranges = psql(&server, of_gone).trim().to_owned();
    assert!(ranges.contains(','), "{ranges}");

    // It is decommissioned while it is dead, long before dead_node_timeout.
    let first = node_id(&nodes[2]);
    nodes[2].kill9();
    until_dead_nodes(&nodes[0], 1);
    let refusal = outcome(order(&nodes[0], &["--node", &first])).unwrap_err();
    assert!(refusal.contains("start another one first"), "{refusal}");
    nodes.push(join(&nodes[0], &[]));
    let live = "SELECT count(*) FROM shanghai.nodes WHERE state = 'live'";
    until("the new node is live", &server, live, |count| count == "3");
    run(&server, "DROP TABLE IF EXISTS gone");
    let advice = outcome(order(&nodes[0], &["--node", &first])).unwrap();
    assert!(advice.contains("may hold the only copy of provisional writes"), "{advice}");
    [0, 1, 3].into_iter().for_each(|at| until_dead_nodes(&nodes[at], 0));

    // An empty node has its address.
    nodes[1].kill9();
    std::fs::remove_dir_all(nodes[1].data_dir()).unwrap();
    nodes[1].start();
    nodes[1].wait_ready();
    until_live(&server, "3");
    until_healthy(&nodes[0]);

    // A node at another address gets its replicas after the timeout.
    run(&server, "ALTER SYSTEM SET dead_node_timeout = '2s'");
    nodes[3].kill9();
    until_dead_nodes(&nodes[0], 1);
    nodes.push(join(&nodes[0], &[]));
    until_live(&server, "3");
    until_dead_nodes(&nodes[0], 0);
    until_healthy(&nodes[0]);
    let left = format!("SELECT count(*) FROM shanghai.ranges WHERE range_id = ANY ('{ranges}')");
    until("the dropped table's ranges are merged", &server, &left, |count| count == "0");

    nodes[3].start();
    until_live(&server, "4");
    until("the node that is back serves", &nodes[3].server(), "TABLE kept", |n| n == "7");
    nodes[2].start();
    let state = format!("SELECT state FROM shanghai.nodes WHERE node_id = {first}");
    until("the order still holds", &server, &state, |state| state == "decommissioned");
}

#[test]
fn a_table_whose_only_replica_is_lost_can_be_dropped_and_backups_go_on() {
    let nodes = started(founders());
    let mut holder = join(&nodes[0], &["--locality", "rack=x"]);
    let (server, folder) = (nodes[0].server(), Folder::new());
    let single = "WITH (replication_factor = 1, replica_localities = 'rack=x')";
    for sql in [
        "ALTER SYSTEM SET gc_retention = '1s'".to_owned(),
        "ALTER SYSTEM SET dead_node_timeout = '2s'".to_owned(),
        "CREATE SCHEMA IF NOT EXISTS scratch".to_owned(),
        format!("CREATE TABLE IF NOT EXISTS lost (id int PRIMARY KEY) {single}"),
        format!("CREATE TABLE IF NOT EXISTS emptied (id int PRIMARY KEY) {single}"),
        "CREATE TABLE IF NOT EXISTS scratch.log (id int) PARTITION BY LIST (id)".to_owned(),
        format!(
            "CREATE TABLE IF NOT EXISTS scratch.part PARTITION OF scratch.log DEFAULT {single}"
        ),
        "CREATE TABLE IF NOT EXISTS kept (id int PRIMARY KEY)".to_owned(),
        "INSERT INTO kept VALUES (0) ON CONFLICT DO NOTHING".to_owned(),
        "INSERT INTO scratch.log VALUES (0)".to_owned(),
    ] {
        run(&server, &sql);
    }
    let id = node_id(&holder);
    let on_holder = format!("SELECT count(*) FROM shanghai.ranges WHERE voters = '{{{id}}}'");
    let placed = format!(
        "SELECT bool_and(voters = '{{{id}}}') FROM shanghai.ranges WHERE table_name IN ('lost', 'emptied', 'part')"
    );
    until("the tables have one replica", &server, &placed, |placed| placed == "t");
    until_healthy(&nodes[0]);
    assert_eq!(folder.back_up(&server), "full backup");

    // It dies in the middle of commits that also write to a replicated table.
    std::thread::scope(|scope| {
        for writer in 1..=3 {
            let server = &server;
            let both = format!(
                "DO $$ BEGIN FOR n IN {writer}00000..{writer}99999 LOOP \
                 INSERT INTO lost VALUES (n); INSERT INTO kept VALUES (n); COMMIT; END LOOP; END $$"
            );
            scope.spawn(move || ask(server, &both));
        }
        until("they write", &server, "SELECT count(*) > 20 FROM kept", |enough| enough == "t");
        holder.kill9();
    });
    let back_up = format!("BACKUP INTO '{}'", folder.url);
    let refusal = ask(&server, &back_up).0.unwrap_err();
    assert!(refusal.contains("cannot back up table shanghai.public.lost"), "{refusal}");
    until_health(&nodes[0], |health| health.contains("no_quorum"));
    until_dead_nodes(&nodes[0], 1);

    run(&server, "DROP TABLE IF EXISTS lost");
    run(&server, "DROP SCHEMA IF EXISTS scratch CASCADE");
    run(&server, "ALTER TABLE emptied RESET (replication_factor, replica_localities)");
    run(&server, "TRUNCATE emptied");
    run(&server, "INSERT INTO emptied VALUES (1) ON CONFLICT DO NOTHING");
    assert_eq!(folder.back_up(&server), "full backup");
    run(&server, "CREATE TABLE IF NOT EXISTS later AS SELECT 7 AS n");
    assert_eq!(folder.back_up(&server), "incremental backup");
    folder.run(&server, "RESTORE TABLE kept FROM $url AS copy");
    let is_same = "SELECT (SELECT count(*) FROM kept) = (SELECT count(*) FROM copy)";
    assert_eq!(ask(&server, is_same).0.as_deref(), Ok("t"));
    until_healthy(&nodes[0]);
    until_dead_nodes(&nodes[0], 0);

    holder.start();
    until_live(&server, "4");
    until("its ranges are replicated or merged", &server, &on_holder, |count| count == "0");
    let rows = "SELECT n, id FROM later, emptied";
    until("it serves the other tables", &holder.server(), rows, |rows| rows == "7|1");
    until_healthy(&nodes[0]);
}

#[test]
fn a_node_whose_disk_is_filled_gives_up_its_leaderships_until_there_is_room() {
    let nodes = founders();
    let _disk = Disk::mount(&nodes[0].data_dir(), 1 << 30);
    let mut nodes = started(nodes);
    let (server, id) = (nodes[1].server(), node_id(&nodes[0]));
    run(&server, "CREATE TABLE IF NOT EXISTS fish (filler text)");
    let led = format!("SELECT count(*) FROM shanghai.ranges WHERE leader_node = {id}");
    let take_all = || {
        for range in psql(&server, "SELECT range_id FROM shanghai.ranges").lines() {
            run(&server, &format!("ALTER RANGE {range} TRANSFER LEADER TO {id}"));
        }
    };
    take_all();

    let filler = fill_disk(&nodes[0]);
    let insert = |node: &NodeProcess| {
        let answer = ask(&node.server(), "INSERT INTO fish VALUES (repeat('x', 1000))").0;
        assert!(!answer.as_ref().is_err_and(|error| error.contains("53100")), "{answer:?}");
        answer.is_ok()
    };
    for node in nodes.iter().cycle().take(12) {
        assert!((0..20).any(|_| insert(node)));
    }
    until("it leads nothing", &server, &led, |count| count == "0");
    until_health(&nodes[1], |health| health.contains(&format!("node {id} has a full disk")));

    // Its replica takes no rows either, and has to catch up later.
    nodes[0].wait_for_log("pausing the replicas");
    for _ in 0..4 {
        run(&server, "INSERT INTO fish VALUES (repeat('x', 500000))");
    }
    assert!(nodes[0].is_running());

    std::fs::remove_file(filler).unwrap();
    until_healthy(&nodes[1]);
    take_all();
    let count = ask(&server, "SELECT count(*) FROM fish").0.unwrap();
    nodes[2].kill9();
    until("it has every row", &nodes[0].server(), "SELECT count(*) FROM fish", |rows| {
        rows == count
    });
}

#[test]
fn a_range_that_needs_a_full_node_refuses_rows_and_takes_deletes() {
    let nodes = founders();
    let _disk = Disk::mount(&nodes[0].data_dir(), 1 << 30);
    let mut nodes = started(nodes);
    let (server, id) = (nodes[1].server(), node_id(&nodes[0]));
    run(&server, "CREATE TABLE IF NOT EXISTS fish (id int PRIMARY KEY)");
    let filler = fill_disk(&nodes[0]);
    nodes[0].wait_for_log("pausing the replicas");
    let led = format!("SELECT count(*) FROM shanghai.ranges WHERE leader_node = {id}");
    until("it leads nothing", &server, &led, |count| count == "0");
    // The paused replica misses these, and so cannot be elected.
    run(&server, "INSERT INTO fish SELECT generate_series(1, 100) ON CONFLICT DO NOTHING");

    nodes[2].kill9();
    let insert = "INSERT INTO fish SELECT max(id) + 1 FROM fish";
    let mut answer = Ok(String::new());
    overtime::blocking_until(|| {
        answer = ask(&server, insert).0;
        answer.as_ref().is_err_and(|error| error.contains("53100"))
    });
    let refusal = answer.unwrap_err();
    assert!(refusal.contains("53100"), "{refusal}");
    run(&server, "DELETE FROM fish WHERE id > 10");
    assert!(nodes[0].is_running());

    std::fs::remove_file(filler).unwrap();
    run(&server, "INSERT INTO fish VALUES (0) ON CONFLICT DO NOTHING");
    let count = "SELECT count(*) FROM fish";
    until("it has every row", &nodes[0].server(), count, |rows| rows == "11");
}

#[test]
fn a_database_with_one_replica_takes_new_tables_after_one_is_lost() {
    let mut nodes = started(founders());
    let (server, folder) = (nodes[0].server(), Folder::new());
    run(&server, "ALTER SYSTEM SET rebalance_replicas = off");
    run(&server, "CREATE TABLE IF NOT EXISTS lost (id int PRIMARY KEY)");
    run(&server, "ALTER DATABASE shanghai SET replication_factor = 1");
    let single = "FROM shanghai.ranges WHERE cardinality(voters) = 1";
    let tables = format!("SELECT string_agg(table_name, ',') {single}");
    until("only the table has one replica", &server, &tables, |tables| tables == "lost");
    until_healthy(&nodes[0]);
    let holder = ask(&server, &format!("SELECT voters[1] {single}")).0.unwrap();
    let at = nodes.iter().position(|node| node_id(node) == holder).unwrap();
    nodes[at].kill9();

    let server = nodes[(at + 1) % 3].server();
    run(&server, "DROP TABLE IF EXISTS lost");
    run(&server, "CREATE TABLE IF NOT EXISTS later AS SELECT 7 AS n");
    until("the new table is read", &server, "TABLE later", |n| n == "7");
    run(&server, &format!("BACKUP INTO '{}'", folder.url));
}
