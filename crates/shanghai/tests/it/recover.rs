//! `shanghai recover`, after two of three nodes are gone.

use crate::backups::{Folder, assert_has, digest, fill, run};
use crate::binary;
use crate::consistency::{ask, has_three_replicas, replica_lag, until};
use std::io::Write;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};
use testkit::{NodeProcess, overtime};

/// What it prints, and whether it succeeds, when the operator types `answer`.
fn recover(survivor: &NodeProcess, answer: &str) -> (String, bool) {
    let mut command = Command::new(binary());
    command.args(["recover", "--rpc-addr", &format!("127.0.0.1:{}", survivor.rpc_port)]);
    let mut child = command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    writeln!(child.stdin.take().unwrap(), "{answer}").unwrap();
    let output = child.wait_with_output().unwrap();
    (String::from_utf8([output.stdout, output.stderr].concat()).unwrap(), output.status.success())
}

#[test]
fn the_survivor_becomes_a_cluster_that_new_nodes_join_and_lost_ones_do_not() {
    let (mut lost, folder) = (NodeProcess::cluster(binary(), 3, &[]), Folder::new());
    lost.iter_mut().for_each(NodeProcess::wait_ready);
    let mut survivor = lost.remove(2);
    let server = survivor.server();
    fill(&server, "t", 3000);
    let created = Instant::now();
    run(&server, "ALTER TABLE t SPLIT AT VALUES (1000), (2000)");
    has_three_replicas(&server);
    folder.back_up(&server);
    let expected = run(&server, &digest("t"));
    until(
        "the survivor has everything",
        &server,
        "SELECT bool_and(status = 'consistent') FROM shanghai.check_ranges()",
        |all| all == "t",
    );
    assert_has(&recover(&survivor, "yes").0, &["nothing to recover"]);
    // The plan names the tables as of the survivor's closed timestamps, which it persists once a second.
    overtime::blocking_until(|| replica_lag(&survivor) < created.elapsed().as_secs_f64());
    std::thread::sleep(Duration::from_secs(2));

    lost.iter_mut().for_each(NodeProcess::kill9);
    survivor.kill9();
    survivor.start();
    survivor.wait_for_log("ready");
    overtime::blocking_until(|| recover(&survivor, "no").0.contains("Surviving"));
    let (plan, is_done) = recover(&survivor, "no");
    assert_has(&plan, &["may lack recent writes", "shanghai.public.t", "nothing was changed"]);
    assert!(!is_done && ask(&server, "TABLE t").0.is_err());

    let (said, is_done) = recover(&survivor, "yes");
    assert!(is_done, "{said}");
    assert_eq!(run(&server, &digest("t")), expected);
    run(&server, "CREATE TABLE after AS SELECT 1 AS a");
    assert_eq!(folder.back_up(&server), "full backup");
    survivor.kill9();
    survivor.start();
    survivor.wait_ready();

    // Together they have a majority of the old cluster.
    lost.iter_mut().for_each(NodeProcess::start);
    lost[0].wait_for_log("gave one of the two nodes up for lost");
    let mut new = [0, 1].map(|_| NodeProcess::new(binary(), vec![survivor.rpc_port], &[]));
    new.iter_mut().for_each(NodeProcess::start);
    new.iter_mut().for_each(NodeProcess::wait_ready);
    has_three_replicas(&server);
    assert_eq!(
        run(&server, "SELECT count(*), count(*) FILTER (WHERE node_id > 3) FROM shanghai.nodes"),
        "3|2"
    );
    drop(lost);
    let health = || survivor.http("/health/cluster").unwrap().1;
    overtime::blocking_until(|| health().contains("\"healthy\""));
    assert_has(&health(), &["\"healthy\""]);

    survivor.kill9();
    until("the new nodes go on alone", &new[0].server(), "INSERT INTO after VALUES (2)", |_| true);
    until("they have the rows", &new[1].server(), &digest("t"), |rows| rows == expected);
}

#[test]
fn lost_schema_changes_are_gone_everywhere_and_running_jobs_fail() {
    let (mut nodes, folder) = (NodeProcess::cluster(binary(), 3, &[]), Folder::new());
    nodes.iter_mut().for_each(NodeProcess::wait_ready);
    fill(&nodes[0].server(), "t", 30_000);
    has_three_replicas(&nodes[0].server());
    run(&nodes[0].server(), "ALTER SYSTEM SET rebalance_replicas = off");
    let mut gateway = NodeProcess::new(binary(), vec![nodes[0].rpc_port], &[]);
    gateway.start();
    gateway.wait_ready();
    let server = gateway.server();
    run(&server, "ALTER SYSTEM SET job_bytes_per_second = '50kB'");
    let job = folder.run(&server, "BACKUP INTO $url DETACHED");
    until(
        "all replicas have the job",
        &server,
        "SELECT bool_and(status = 'consistent') FROM shanghai.check_ranges()",
        |all| all == "t",
    );

    // The node that will survive misses these. The gateway has no replicas, and knows them.
    nodes[2].terminate(overtime::LIMIT);
    for table in ["late1", "late2", "late3"] {
        until(
            "a table is created",
            &server,
            &format!("CREATE TABLE IF NOT EXISTS {table} (a int)"),
            |_| true,
        );
    }
    nodes[..2].iter_mut().for_each(NodeProcess::kill9);
    nodes[2].start();
    overtime::blocking_until(|| recover(&nodes[2], "no").0.contains("Surviving: nodes"));
    let (said, is_done) = recover(&nodes[2], "yes");
    assert!(is_done, "{said}");
    assert_has(&ask(&server, "INSERT INTO late1 VALUES (1)").0.unwrap_err(), &["42P01"]);
    let outcome = format!("SELECT error FROM shanghai.jobs WHERE job_id = {job}");
    run(&server, "ALTER SYSTEM RESET job_bytes_per_second");
    until("the job fails", &server, &outcome, |error| error.contains("was recovered"));
}
