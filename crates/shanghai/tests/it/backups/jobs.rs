//! Progress, cancellation and takeover. `job_bytes_per_second` keeps the jobs running for as long as a test needs.

use super::{Folder, assert_has, await_job, digest, fill, run};
use crate::consistency::{ask, has_three_replicas, until};
use crate::{binary, node};
use std::io::{BufRead, BufReader};
use std::process::Stdio;
use testkit::node_process::send_signal;
use testkit::simple_client::BlockingClient;
use testkit::{NodeProcess, overtime};

const SLOW: &str = "ALTER SYSTEM SET job_bytes_per_second = '200kB'";
const FAST: &str = "ALTER SYSTEM RESET job_bytes_per_second";
const SIGINT: i32 = 2;

#[test]
fn a_waiting_client_sees_progress_and_its_cancel_ends_the_job() {
    let (node, folder) = (node(), Folder::new());
    let server = node.server();
    fill(&server, "t", 60_000);
    run(&server, SLOW);
    let mut psql = server.command("psql");
    let mut psql = psql
        .args(["-Xc", &format!("BACKUP INTO '{}'", folder.url)])
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let mut said = BufReader::new(psql.stderr.take().unwrap()).lines().map(Result::unwrap);
    assert_has(&said.next().unwrap(), &["NOTICE:  job 1 is running on node 1"]);
    let queued = folder.run(&server, "BACKUP INTO $url DETACHED");
    assert_eq!(
        run(&server, "SELECT status FROM shanghai.jobs ORDER BY job_id"),
        "running\npending"
    );
    run(&server, &format!("CANCEL JOB {queued}"));
    await_job(&server, &queued, "cancelled");

    send_signal(psql.id(), SIGINT);
    assert_has(&said.collect::<String>(), &["Job 1 is cancelled"]);
    assert!(!psql.wait().unwrap().success());
    await_job(&server, "1", "cancelled");
    assert_eq!(folder.run(&server, "SHOW BACKUPS IN $url"), "");
    run(&server, FAST);
    assert_eq!(folder.back_up(&server), "full backup");
}

/// The timeouts fall on every step of a backup, also between its manifest and its hold.
#[test]
fn no_cancelled_backup_ends_its_chain() {
    let (node, folder) = (node(), Folder::new());
    let server = node.server();
    folder.back_up(&server);
    let mut client = BlockingClient::connect(&server, overtime::LIMIT).unwrap();
    for millis in (3..53).cycle().take(150) {
        client.query(&format!("SET statement_timeout = {millis}")).unwrap();
        client.query(&format!("BACKUP INTO '{}'", folder.url)).unwrap();
    }
    assert_eq!(folder.back_up(&server), "incremental backup");
    assert_eq!(folder.run(&server, "SHOW BACKUPS IN $url").lines().count(), 1);
}

#[test]
fn a_restore_shows_nothing_until_it_is_whole_and_goes_on_when_its_node_dies() {
    let (mut nodes, folder) = (NodeProcess::cluster(binary(), 3, &[]), Folder::new());
    nodes.iter_mut().for_each(NodeProcess::wait_ready);
    let (first, second) = (nodes[0].server(), nodes[1].server());
    fill(&first, "t", 3000);
    has_three_replicas(&first);
    folder.back_up(&first);
    run(&first, "DELETE FROM t WHERE id % 3 = 0; UPDATE t SET text = repeat(text, 20)");
    folder.back_up(&first);
    run(&first, SLOW);
    let start = || {
        let job = folder.run(&first, "RESTORE TABLE t FROM $url AS u DETACHED");
        let sql = format!("SELECT progress > 0 FROM shanghai.jobs WHERE job_id = {job}");
        until("the full backup is loaded", &second, &sql, |is_so| is_so == "t");
        assert_has(&ask(&second, "TABLE u").0.unwrap_err(), &["42P01"]);
        job
    };

    let job = start();
    assert_eq!(
        nodes[2]
            .request(
                &format!("POST /api/v1/jobs/{job}/cancel"),
                &[("content-type", "application/json")],
                ""
            )
            .status(),
        200
    );
    await_job(&second, &job, "cancelled");

    let job = start();
    nodes[0].kill9();
    until("the setting is changed", &second, FAST, |_| true);
    await_job(&second, &job, "succeeded");
    assert_eq!(run(&second, &digest("u")), run(&second, &digest("t")));
    assert!(nodes[1..].iter().any(|node| node.log().contains("took over a job")));
}
