//! Index builds that wait leave room for backups and restores.

use super::{Folder, run};
use crate::consistency::until;
use crate::node;
use testkit::overtime;
use testkit::simple_client::{BlockingClient, SimpleClient};

/// The limit for each kind of job.
const JOBS: usize = 100;

#[test]
fn backups_and_restores_run_while_index_builds_are_at_their_limit() {
    let (node, folder) = (node(), Folder::new());
    let server = node.server();
    let for_each_table =
        |sql: &str| (0..JOBS).map(|n| sql.replace('#', &n.to_string())).collect::<String>();
    run(&server, &for_each_table("CREATE TABLE t# (a int);"));
    run(&server, "CREATE TABLE kept AS SELECT 7 AS a");
    let mut writer = BlockingClient::connect(&server, overtime::LIMIT).unwrap();
    writer.query(&format!("BEGIN; {}", for_each_table("DELETE FROM t#;"))).unwrap();

    run(&server, "ALTER SYSTEM SET online_schema_change_min_size = 0");
    let mut watcher = BlockingClient::connect(&server, overtime::LIMIT).unwrap();
    let builders = tokio::runtime::Runtime::new().unwrap();
    for n in 0..JOBS {
        let server = server.clone();
        builders.spawn(async move {
            let mut client = SimpleClient::connect(&server).await?;
            client.query(&format!("CREATE INDEX CONCURRENTLY ON t{n} (a)")).await
        });
        // One at a time, so that they do not all wait for the catalog.
        let jobs = "SELECT count(*) FROM shanghai.jobs";
        overtime::blocking_until(|| watcher.query(jobs).unwrap()[0] == (n + 1).to_string());
    }
    let answer = watcher.query("CREATE INDEX CONCURRENTLY ON kept (a)").unwrap().join("\n");
    assert!(answer.contains("runs without a job") && answer.ends_with("CREATE INDEX"), "{answer}");

    assert_eq!(folder.back_up(&server), "full backup");
    folder.run(&server, "RESTORE TABLE kept FROM $url AS restored");
    assert_eq!(run(&server, "TABLE restored"), "7");
    folder.run(&server, "ALTER SYSTEM SET backup_destination = $url");
    let scheduled = "SELECT count(*) > 0 FROM shanghai.jobs WHERE description LIKE 'continuous%' AND status = 'succeeded'";
    until("a continuous backup succeeds", &server, scheduled, |found| found == "t");
}
