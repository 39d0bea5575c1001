//! Continuous backups: garbage collection waits for them, old chains go, and trouble shows.

use super::{Folder, assert_has, fill, moment, node_with, run};
use crate::consistency::{ask, until};
use testkit::{NodeProcess, overtime};

fn await_cause(node: &NodeProcess, kind: &str, is_there: bool) {
    let health = || node.http("/health/cluster").unwrap().1;
    overtime::blocking_until(|| health().contains(kind) == is_there);
    assert_eq!(health().contains(kind), is_there, "{kind}: {}", health());
}

#[test]
fn garbage_collection_waits_for_the_next_increment_and_no_longer_than_its_bound() {
    let (node, folder) = (node_with(&["--gc-retention", "1s"]), Folder::new());
    let server = node.server();
    fill(&server, "kept", 10);
    let before_the_hold = moment(&server);
    fill(&server, "dropped", 10);
    folder.back_up(&server);
    run(&server, "INSERT INTO dropped VALUES (0, '')");
    let then = moment(&server);
    run(&server, "DELETE FROM kept; DROP TABLE dropped");
    let is_collected = |at: &str| {
        ask(&server, &format!("SELECT count(*) FROM kept AS OF SYSTEM TIME '{at}'"))
            .0
            .is_err_and(|error| error.contains("72000"))
    };
    overtime::blocking_until(|| is_collected(&before_the_hold));
    assert!(is_collected(&before_the_hold) && !is_collected(&then));
    assert_eq!(folder.back_up(&server), "incremental backup");
    folder.run(&server, &format!("RESTORE TABLE dropped FROM $url AS OF SYSTEM TIME '{then}'"));
    assert_eq!(run(&server, "SELECT count(*) FROM dropped"), "11");

    run(&server, "ALTER SYSTEM SET backup_interval = '1h'");
    folder.run(&server, "ALTER SYSTEM SET backup_destination = $url");
    until(
        "a continuous backup",
        &server,
        "SELECT status FROM shanghai.jobs WHERE role_name IS NULL",
        |status| status == "succeeded",
    );
    run(&server, "ALTER SYSTEM SET backup_gc_wait_max = '1s'");
    await_cause(&node, "backup_chain_ended", true);
    run(&server, "ALTER SYSTEM RESET backup_gc_wait_max");
    assert_eq!(folder.back_up(&server), "full backup");
    assert_has(
        &run(&server, "SELECT description FROM shanghai.events WHERE kind = 'job'"),
        &["has ended"],
    );
    await_cause(&node, "backup_chain_ended", false);
}

#[test]
fn old_chains_are_deleted_and_a_broken_destination_degrades_the_cluster() {
    let flags = [
        "-c",
        "backup_interval=1s",
        "-c",
        "backup_full_interval=2s",
        "-c",
        "backup_retention=3s",
        "-c",
        "backup_alert_delay=5s",
    ];
    let (node, folder) = (node_with(&flags), Folder::new());
    let server = node.server();
    assert!(node.metric("shanghai_backup_age_seconds").is_infinite());
    folder.run(&server, "ALTER SYSTEM SET backup_destination = $url");
    overtime::blocking_until(|| !folder.files(".manifest").is_empty());
    let first = folder.files(".manifest").remove(0);
    overtime::blocking_until(|| !first.exists());
    assert!(!first.exists() && !folder.files(".manifest").is_empty());
    assert!(node.metric("shanghai_backup_age_seconds").is_finite());

    run(&server, "ALTER SYSTEM SET backup_destination = 'file:///dev/null/backups'");
    await_cause(&node, "backup_failing", true);
    await_cause(&node, "backup_stale", true);
    assert_has(&node.http("/api/v1/jobs").unwrap().1, &["\"failed\"", "could not access"]);
    run(&server, "ALTER SYSTEM RESET backup_destination");
    await_cause(&node, "\"kind\":\"backup_", false);
}
