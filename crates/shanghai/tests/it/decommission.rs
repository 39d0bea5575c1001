//! A node leaves its cluster, for a while or for good, with clients on the others.

use crate::binary;
use crate::consistency::{ask, has_three_replicas, until};
use crate::placement::{decommission, join};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;
use testkit::simple_client::BlockingClient;
use testkit::{NodeProcess, overtime, psql};

#[test]
fn a_node_that_is_told_to_stop_hands_over_before_its_clients_are_done() {
    let mut nodes = NodeProcess::cluster(binary(), 3, &[]);
    nodes.iter_mut().for_each(NodeProcess::wait_ready);
    let (going, others) = nodes.split_first_mut().unwrap();
    let (server, client) = (others[0].server(), going.server());
    has_three_replicas(&server);
    let id = ask(&client, "SELECT node_id FROM shanghai.nodes WHERE is_local").0.unwrap();
    let leads = format!("SELECT count(*) FROM shanghai.ranges WHERE leader_node = {id}");
    ask(&server, &format!("ALTER RANGE 2 TRANSFER LEADER TO {id}")).0.unwrap();
    until("it leads a range", &server, &leads, |count| count != "0");

    let slow = std::thread::spawn(move || psql(&client, "SELECT pg_sleep(6), 'finished'"));
    let running = "SELECT count(*) FROM pg_stat_activity WHERE query LIKE 'SELECT pg_sleep%'";
    until("the statement runs", &going.server(), running, |count| count == "1");
    std::thread::scope(|scope| {
        let ended = scope.spawn(|| going.terminate(Duration::from_secs(30)));
        let state = format!("SELECT state FROM shanghai.nodes WHERE node_id = {id}");
        until("the others know", &server, &state, |state| state == "draining");
        until("it leads nothing", &server, &leads, |count| count == "0");
        assert!(!slow.is_finished(), "it handed over at the very end");
        assert!(ended.join().unwrap().success());
    });
    assert!(slow.join().unwrap().contains("finished"));
}

#[test]
fn a_node_that_is_decommissioned_leaves_everything_to_the_others() {
    let mut nodes = NodeProcess::cluster(binary(), 3, &["--locality", "region=eu,zone=a"]);
    let founders = nodes.iter().map(|node| node.rpc_port).collect();
    let mut fourth = NodeProcess::new(binary(), founders, &["--locality", "region=eu,zone=b"]);
    fourth.start();
    nodes.push(fourth);
    nodes.iter_mut().for_each(NodeProcess::wait_ready);
    let server = nodes[1].server();
    let live = "SELECT count(*) FROM shanghai.nodes WHERE state = 'live' AND locality <> ''";
    until("four nodes are live", &server, live, |count| count == "4");
    ask(&server, "CREATE TABLE fish (id int PRIMARY KEY); INSERT INTO fish VALUES (1)").0.unwrap();
    has_three_replicas(&server);
    let own = "SELECT node_id FROM shanghai.nodes WHERE is_local";
    let goes = ask(&nodes[0].server(), own).0.unwrap();

    let printed = decommission(&nodes[0]).unwrap();
    assert!(
        printed.contains("replicas moved to other nodes") && printed.ends_with("stop it\n"),
        "{printed}"
    );
    let state = format!("SELECT state FROM shanghai.nodes WHERE node_id = {goes}");
    until("the others know", &server, &state, |state| state == "decommissioned");
    let held = format!(
        "SELECT bool_and(cardinality(voters) = 3 AND NOT {goes} = ANY(voters)) FROM shanghai.ranges"
    );
    until("others hold everything", &server, &held, |all| all == "t");
    assert!(nodes[0].terminate(Duration::from_secs(20)).success());
    ask(&server, "INSERT INTO fish VALUES (2)").0.unwrap();
    assert_eq!(ask(&server, "SELECT count(*) FROM fish").0.as_deref(), Ok("2"));
}

#[test]
fn a_decommission_ends_while_eventual_clients_write_there_and_loses_none_of_their_rows() {
    let mut nodes = NodeProcess::cluster(binary(), 3, &[]);
    nodes.iter_mut().for_each(NodeProcess::wait_ready);
    nodes.push(join(&nodes[0], &[]));
    let (going, staying) = (nodes[0].server(), nodes[1].server());
    until(
        "four nodes are live",
        &going,
        "SELECT count(*) FROM shanghai.nodes WHERE state = 'live'",
        |count| count == "4",
    );
    psql(
        &going,
        "CREATE TABLE notes (id int PRIMARY KEY) WITH (conflict_resolution = 'last_write_wins')",
    );
    let (next, acknowledged, is_over) =
        (AtomicU64::new(0), AtomicU64::new(0), AtomicBool::new(false));
    let write = || {
        let mut client = BlockingClient::connect(&going, overtime::LIMIT).unwrap();
        client.query("SET consistency = eventual").unwrap();
        let mut keys = Vec::new();
        while !is_over.load(Ordering::Relaxed) {
            let key = next.fetch_add(1, Ordering::Relaxed);
            let Ok(answer) = client.query(&format!("INSERT INTO notes VALUES ({key})")) else {
                break;
            };
            if answer.iter().any(|line| line.contains("are provisional"))
                && !answer.iter().any(|line| line.starts_with("ERROR"))
            {
                keys.push(key.to_string());
                acknowledged.fetch_add(1, Ordering::Relaxed);
            }
            std::thread::sleep(Duration::from_millis(20));
        }
        keys
    };
    let ten_more = || {
        let before = acknowledged.load(Ordering::Relaxed);
        overtime::blocking_until(|| acknowledged.load(Ordering::Relaxed) >= before + 10);
        acknowledged.load(Ordering::Relaxed) >= before + 10
    };
    let keys = std::thread::scope(|scope| {
        let writers = [scope.spawn(write), scope.spawn(write)];
        let outcome = (ten_more(), decommission(&nodes[0]), ten_more());
        nodes[0].kill9();
        is_over.store(true, Ordering::Relaxed);
        assert!(matches!(outcome, (true, Ok(_), true)), "{outcome:?}");
        writers.map(|writer| writer.join().unwrap()).concat()
    });
    // At once: the other nodes would merge their copies of a dead node's writes later.
    let stored =
        psql(&staying, &format!("SELECT count(*) FROM notes WHERE id IN ({})", keys.join(",")));
    assert_eq!(stored.trim(), keys.len().to_string());
}
