//! The power fails for all nodes, and comes back for one of them.

use crate::binary;
use crate::consistency::{ask, has_three_replicas, replica_lag, until};
use std::time::{Duration, Instant};
use testkit::{NodeProcess, Server, psql};

#[test]
fn a_node_that_is_started_alone_serves_what_it_has() {
    let mut nodes = NodeProcess::cluster(binary(), 3, &[]);
    nodes.iter_mut().for_each(NodeProcess::wait_ready);
    let servers: Vec<Server> = nodes.iter().map(NodeProcess::server).collect();
    for sql in [
        "CREATE TABLE pond (id int PRIMARY KEY, name text)",
        "CREATE TABLE fish (id int PRIMARY KEY, name text, pond int) \
         WITH (conflict_resolution = 'last_write_wins')",
        "CREATE INDEX fish_by_name ON fish (name)",
        "INSERT INTO pond VALUES (1, 'upper'), (2, 'lower')",
    ] {
        ask(&servers[0], sql).0.unwrap();
    }
    let rows = "INSERT INTO fish VALUES (1, 'carp', 1), (2, 'pike', 2)\nSHOW causal_token";
    let token = ask(&servers[0], rows).0.unwrap();
    has_three_replicas(&servers[0]);
    let alone = &servers[2];
    let eventually = |sql: &str| format!("SET consistency = 'eventual'\n{sql}");
    let count = eventually("SELECT count(*) FROM fish JOIN pond ON fish.pond = pond.id");
    until("the rows are here", alone, &count, |count| count == "2");
    // Leaders answered that if its replicas could not. It writes down once a second what they can serve.
    while replica_lag(&nodes[2]) > 2.0 {
        std::thread::sleep(Duration::from_millis(100));
    }
    std::thread::sleep(Duration::from_secs(2));

    nodes.iter_mut().for_each(NodeProcess::kill9);
    nodes[2].start();
    let started = Instant::now();
    until("the lone node serves", alone, &count, |count| count == "2");
    println!("the lone node serves after {:?}", started.elapsed());

    let plan = "SET consistency = 'eventual'; EXPLAIN SELECT id FROM fish WHERE name = 'pike'";
    let plan = psql(alone, plan);
    assert!(plan.contains("fish_by_name"), "{plan}");
    let joined = "SELECT string_agg(concat(fish.name, ' ', pond.name), ', ' ORDER BY fish.id) \
                  FROM fish JOIN pond ON fish.pond = pond.id";
    for (sql, expected) in [
        ("SELECT name FROM fish WHERE id = 1", "carp"),
        ("SELECT id FROM fish WHERE name = 'pike'", "2"),
        (joined, "carp upper, pike lower"),
    ] {
        for level in ["eventual", "causal"] {
            // An eventual session is not held to it.
            let seen = format!("SET causal_token = '{token}'");
            let read = format!("SET consistency = '{level}'\n{seen}\n{sql}");
            let (found, took) = ask(alone, &read);
            assert_eq!(found.as_deref(), Ok(expected), "{read}");
            assert!(took < Duration::from_secs(2), "{read}: {took:?}");
            let receipt = ask(alone, &format!("{read}\nSHOW last_guarantee")).0.unwrap();
            assert!(receipt.contains(&format!("asked={level} served={level} ")), "{receipt}");
            assert!(receipt.contains(" staleness_ms=unknown "), "{receipt}");
        }
    }
    for sql in [
        "SELECT count(*) FROM fish".to_owned(),
        eventually("SET max_staleness = '1h'\nSELECT count(*) FROM fish"),
        eventually("INSERT INTO pond VALUES (3, 'new')"),
    ] {
        let (refused, took) = ask(alone, &sql);
        let refused = refused.expect_err(&sql);
        assert!(refused.contains("58030"), "{sql}: {refused}");
        // `--unavailable-timeout` is two seconds.
        assert!(took < Duration::from_secs(5), "{sql}: {took:?}");
    }

    ask(alone, &eventually("INSERT INTO fish VALUES (3, 'eel', 1)")).0.unwrap();
    assert_eq!(ask(alone, &count).0.as_deref(), Ok("3"));
    nodes[0].start();
    nodes[1].start();
    nodes.iter_mut().for_each(NodeProcess::wait_ready);
    let drained = "SELECT count(*) FROM fish WHERE name = 'eel'";
    until("what it wrote is in the table", &servers[0], drained, |count| count == "1");
    ask(alone, "INSERT INTO pond VALUES (3, 'new')").0.unwrap();
}

/// Among four nodes the system range has three replicas.
#[test]
fn a_node_without_the_system_range_that_is_started_alone_serves_what_it_has() {
    let mut nodes = NodeProcess::cluster(binary(), 3, &[]);
    nodes.iter_mut().for_each(NodeProcess::wait_ready);
    let first = nodes[0].server();
    let table =
        "CREATE TABLE fish (id int PRIMARY KEY) WITH (conflict_resolution = 'last_write_wins')";
    ask(&first, &format!("{table}\nINSERT INTO fish VALUES (1), (2)")).0.unwrap();
    let mut last =
        NodeProcess::new(binary(), vec![nodes[0].rpc_port], &["--locality", "region=far"]);
    last.start();
    last.wait_ready();
    ask(&first, "ALTER TABLE fish SET (replica_localities = 'region=far')").0.unwrap();
    let held = "SELECT bool_and((4 = ANY (voters)) = (range_id <> 1)) FROM shanghai.ranges \
                WHERE range_id = 1 OR table_name = 'fish'";
    until("it has the table and not the system range", &first, held, |is_so| is_so == "t");
    let (alone, count) = (last.server(), "SET consistency = 'eventual'\nSELECT count(*) FROM fish");
    until("the rows are here", &alone, count, |count| count == "2");
    while replica_lag(&last) > 2.0 {
        std::thread::sleep(Duration::from_millis(100));
    }
    // Once a second it writes down the catalog, and what its replicas can serve.
    std::thread::sleep(Duration::from_secs(4));

    last.kill9();
    ask(&first, "CREATE TABLE later (id int)").0.unwrap();
    nodes.iter_mut().for_each(NodeProcess::kill9);
    last.start();
    until("the lone node serves", &alone, count, |count| count == "2");
    assert_eq!(ask(&alone, &count.replace("eventual", "causal")).0.as_deref(), Ok("2"));
    ask(&alone, "SET consistency = 'eventual'\nINSERT INTO fish VALUES (3)").0.unwrap();
    assert_eq!(ask(&alone, count).0.as_deref(), Ok("3"));
    assert!(ask(&alone, "SELECT count(*) FROM fish").0.unwrap_err().contains("58030"));

    nodes.iter_mut().for_each(NodeProcess::start);
    until("it learns of the new table", &alone, "SELECT count(*) FROM later", |count| count == "0");
    until("what it wrote is in the table", &first, "SELECT count(*) FROM fish", |count| {
        count == "3"
    });
}

/// Nothing that the nodes were told at first, and nothing that their groups have on disk, says where the others are.
#[test]
fn nodes_that_all_come_back_at_other_addresses_find_each_other() {
    let mut nodes = NodeProcess::cluster(binary(), 3, &[]);
    nodes.iter_mut().for_each(NodeProcess::wait_ready);
    let first = nodes[0].server();
    ask(&first, "CREATE TABLE fish (id int PRIMARY KEY)").0.unwrap();
    ask(&first, "INSERT INTO fish VALUES (1), (2)").0.unwrap();
    has_three_replicas(&first);
    nodes.iter_mut().for_each(NodeProcess::kill9);
    nodes.iter_mut().for_each(NodeProcess::listen_elsewhere);
    NodeProcess::start_together(&mut nodes);
    nodes.iter_mut().for_each(NodeProcess::wait_ready);
    for node in &nodes {
        assert_eq!(ask(&node.server(), "SELECT count(*) FROM fish").0.as_deref(), Ok("2"));
    }
}

/// The first node of a cluster needs no `--join`. Started on an empty disk it founds another cluster, whose nodes and
/// ranges have the same numbers.
#[test]
fn a_first_node_that_lost_its_disk_does_not_take_the_others_along() {
    let mut nodes = vec![NodeProcess::single(binary())];
    for _ in 0..2 {
        let mut node = NodeProcess::new(binary(), vec![nodes[0].rpc_port], &[]);
        node.start();
        node.wait_ready();
        nodes.push(node);
    }
    let survivor = nodes[1].server();
    ask(&survivor, "CREATE TABLE fish (id int PRIMARY KEY)").0.unwrap();
    ask(&survivor, "INSERT INTO fish VALUES (1), (2)").0.unwrap();
    has_three_replicas(&survivor);
    // Each node writes down the members' addresses four times a second.
    std::thread::sleep(Duration::from_secs(1));
    nodes.iter_mut().for_each(NodeProcess::kill9);
    std::fs::remove_dir_all(nodes[0].data_dir()).unwrap();
    nodes.iter_mut().for_each(NodeProcess::start);
    nodes[0].wait_for_log("cluster id clash");
    assert_eq!(nodes[0].http("/ready").map(|(status, _)| status), Some(503));
    for node in &mut nodes[1..] {
        node.wait_for_log("was founded after that node lost its data");
        node.wait_ready();
        assert_eq!(ask(&node.server(), "SELECT count(*) FROM fish").0.as_deref(), Ok("2"));
    }
    let strangers = ask(&nodes[0].server(), "SELECT count(*) FROM fish").0.unwrap_err();
    assert!(strangers.contains("does not exist"), "{strangers}");
}
