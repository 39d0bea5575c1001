//! Files of a chain go missing or are damaged.

use super::manual_block;
use crate::backups::s3::S3;
use crate::backups::{Folder, assert_has, digest, fill, node_with, run};
use crate::consistency::{ask, until};
use crate::{binary, node};
use std::fs;
use std::path::{Path, PathBuf};
use testkit::{NodeProcess, http, overtime};

fn flip_a_bit(path: &Path) {
    let mut content = fs::read(path).unwrap();
    let middle = content.len() / 2;
    content[middle] ^= 1;
    fs::write(path, content).unwrap();
}

fn remove(path: &Path) {
    fs::remove_file(path).unwrap();
}

fn truncate(path: &Path) {
    fs::File::options().write(true).open(path).unwrap().set_len(10).unwrap();
}

/// `path` is that of a manifest.
fn remove_chain(path: &Path) {
    fs::remove_dir_all(path.ancestors().nth(2).unwrap()).unwrap();
}

fn remove_everything(path: &Path) {
    fs::remove_dir_all(path.ancestors().nth(3).unwrap()).unwrap();
}

/// The files of the newest chain whose names end in `ending`, oldest backup first.
fn newest_files(folder: &Folder, ending: &str) -> Vec<PathBuf> {
    let manifest = folder.files(".manifest").pop().unwrap();
    let chain = manifest.ancestors().nth(2).unwrap();
    folder.files(ending).into_iter().filter(|file| file.starts_with(chain)).collect()
}

fn has_cause(node: &NodeProcess, kind: &str) -> bool {
    node.http("/health/cluster").unwrap().1.contains(kind)
}

#[test]
fn a_backup_onto_a_broken_chain_begins_a_new_one_and_says_why() {
    let (node, folder) = (node(), Folder::new());
    let server = node.server();
    fill(&server, "t", 50);
    folder.back_up(&server);
    // The full backup has two data files, and each of the two increments one.
    let accidents: [(&str, usize, fn(&Path), &str); 10] = [
        (".zst", 1, remove, "000001.zst is missing"),
        (".zst", 0, truncate, "it has 10 bytes"),
        (".zst", 1, flip_a_bit, "its checksum is wrong"),
        (".zst", 2, remove, "000000.zst is missing"),
        (".zst", 3, flip_a_bit, "its checksum is wrong"),
        (".manifest", 0, flip_a_bit, ".manifest is damaged"),
        (".manifest", 1, remove, ".manifest is missing"),
        (".manifest", 2, remove, "is missing"),
        (".manifest", 0, remove_chain, "has ended"),
        (".manifest", 0, remove_everything, "its files are gone"),
    ];
    for (count, (ending, at, accident, reason)) in (1..).zip(accidents) {
        for _ in 0..2 {
            let change = "UPDATE t SET text = md5(text) WHERE id = 1";
            run(&server, change);
            assert_eq!(folder.back_up(&server), "incremental backup", "before {reason}");
        }
        accident(&newest_files(&folder, ending)[at]);
        let (result, warnings) = folder.run_with_warnings(&server, "BACKUP INTO $url");
        assert_has(&result, &["full backup"]);
        assert_has(&warnings, &["has ended", reason]);
        assert_has(&run(&server, "SELECT warning FROM shanghai.jobs LIMIT 1"), &[reason]);
        assert_has(&node.log(), &[reason]);
        assert_eq!(node.metric("shanghai_backup_chains_broken_total"), f64::from(count));
    }
    folder.run(&server, "RESTORE TABLE t FROM $url AS u");
    assert_eq!(run(&server, &digest("u")), run(&server, &digest("t")));
}

#[test]
fn the_cluster_is_degraded_until_a_continuous_backup_has_replaced_a_broken_chain() {
    let (node, folder) = (node_with(&["-c", "backup_interval=1s"]), Folder::new());
    let server = node.server();
    fill(&server, "t", 100);
    folder.run(&server, "ALTER SYSTEM SET backup_destination = $url");
    overtime::blocking_until(|| folder.files(".manifest").len() > 1);
    // Increments have no rows, so only the next full backup is held up.
    run(&server, "ALTER SYSTEM SET job_bytes_per_second = 200");
    remove(&folder.files("000001.zst")[0]);
    overtime::blocking_until(|| has_cause(&node, "backup_chain_broken"));
    assert_has(&node.http("/health/cluster").unwrap().1, &["degraded", "backup_chain_broken"]);
    assert_eq!(node.metric("shanghai_backup_chain_broken"), 1.0);
    assert!(folder.run(&server, "SHOW BACKUPS IN $url").starts_with("||"));

    let job = run(&server, "SELECT job_id FROM shanghai.jobs LIMIT 1");
    run(&server, "ALTER SYSTEM RESET job_bytes_per_second");
    // It is in a long pause, unless it has just ended.
    let cancelled = ask(&server, &format!("CANCEL JOB {job}")).0;
    assert!(cancelled.as_ref().err().is_none_or(|error| error.contains("55000")), "{cancelled:?}");
    overtime::blocking_until(|| !has_cause(&node, "\"kind\":\"backup_"));
    assert!(!has_cause(&node, "\"kind\":\"backup_"));
    folder.run(&server, "RESTORE TABLE t FROM $url AS u");
    assert_eq!(run(&server, &digest("u")), run(&server, &digest("t")));
}

#[test]
fn a_restore_that_meets_a_damaged_file_degrades_the_cluster_until_the_next_backup() {
    let (node, folder) = (node(), Folder::new());
    let server = node.server();
    fill(&server, "t", 100);
    folder.back_up(&server);
    flip_a_bit(&folder.files("000001.zst")[0]);
    assert_has(&folder.refusal(&server, "RESTORE TABLE t FROM $url AS u"), &["XX001"]);
    overtime::blocking_until(|| has_cause(&node, "backup_chain_broken"));
    assert!(has_cause(&node, "backup_chain_broken"));
    assert_eq!(folder.back_up(&server), "full backup");
    overtime::blocking_until(|| !has_cause(&node, "backup_chain_broken"));
    assert!(!has_cause(&node, "backup_chain_broken"));
}

#[test]
fn an_increment_that_was_under_way_does_not_clear_a_fault() {
    let (node, folder) = (node(), Folder::new());
    let server = node.server();
    fill(&server, "t", 100);
    folder.back_up(&server);
    let file = folder.files("000001.zst").remove(0);
    fill(&server, "later", 300);
    run(&server, "ALTER SYSTEM SET job_bytes_per_second = 15000");
    let job = folder.run(&server, "BACKUP INTO $url DETACHED");
    let column = |name: &str| format!("SELECT {name} FROM shanghai.jobs WHERE job_id = {job}");
    until("the check has passed", &server, &column("kind"), |is| is == "incremental backup");
    flip_a_bit(&file);
    assert_has(&folder.run(&server, "SHOW BACKUPS IN $url"), &["its checksum is wrong"]);
    until("the increment has ended", &server, &column("status"), |is| is == "succeeded");
    run(&server, "ALTER SYSTEM RESET job_bytes_per_second");
    // Now only the record tells of the fault.
    flip_a_bit(&file);
    assert_eq!(folder.back_up(&server), "full backup");
    assert_eq!(folder.back_up(&server), "incremental backup");
}

#[test]
fn retention_deletes_no_chain_in_favor_of_a_broken_one() {
    let (node, folder) = (node_with(&["-c", "backup_retention=1ms"]), Folder::new());
    let server = node.server();
    run(&server, "ALTER SYSTEM SET backup_interval = '1h'");
    fill(&server, "t", 100);
    folder.back_up(&server);
    let sound = folder.files("000001.zst").remove(0);
    folder.run(&server, "BACKUP INTO $url FULL");
    flip_a_bit(&newest_files(&folder, "000001.zst")[0]);
    // One continuous backup runs. The chain that it begins is too young for retention to rely on.
    folder.run(&server, "ALTER SYSTEM SET backup_destination = $url");
    let status = "SELECT status FROM shanghai.jobs WHERE role_name IS NULL";
    until("a continuous backup", &server, status, |is| is == "succeeded");
    assert!(sound.exists());
    run(&server, "ALTER SYSTEM SET backup_interval = '1s'");
    node.wait_for_log("deleted backups beyond backup_retention");
    assert!(!sound.exists());
}

#[test]
fn a_chain_at_the_manuals_endpoint_without_tls_is_checked() {
    let s3 = S3::start();
    let port = s3.relay_port;
    let variables = manual_block("AWS_ENDPOINT_URL=http://")
        .replace("minio.internal:9000", &format!("127.0.0.1:{port}"));
    assert_has(&variables, &["AWS_ENDPOINT_URL=http://127.0.0.1:", "AWS_SECRET_ACCESS_KEY="]);
    let mut node = NodeProcess::new(binary(), Vec::new(), &[]);
    node.start_with(&Vec::from_iter(["env", "-i"].into_iter().chain(variables.lines())), &[]);
    node.wait_ready();
    let server = node.server();
    let back_up = || run(&server, "BACKUP INTO 's3://backups/prod'");
    let send = |request: &str, body: &str| {
        // The mock wants a user for changes of an object, and checks no signature.
        let user = "AWS4-HMAC-SHA256 Credential=minio-user/20260101/us-east-1/s3/aws4_request";
        let headers = [("Content-Type", "application/octet-stream"), ("Authorization", user)];
        http::send(port, request, &headers, body, overtime::LIMIT).unwrap()
    };
    fill(&server, "t", 100);
    back_up();
    for (method, reason) in [("DELETE", "000001.zst is missing"), ("PUT", "its checksum is wrong")]
    {
        assert_has(&back_up(), &["incremental backup"]);
        let listing = send("GET /backups?list-type=2", "").text().to_owned();
        let (before, after) = listing.rsplit_once("000001.zst</Key>").unwrap();
        let folder = before.rsplit_once("<Key>").unwrap().1;
        let size = after.split_once("<Size>").unwrap().1.split_once('<').unwrap().0;
        let body = if method == "PUT" { "x".repeat(size.parse().unwrap()) } else { String::new() };
        assert!(send(&format!("{method} /backups/{folder}000001.zst"), &body).status() < 300);
        assert_has(&back_up(), &["full backup"]);
        assert_has(&node.log(), &[reason]);
    }
    run(&server, "RESTORE TABLE t FROM 's3://backups/prod' AS u");
    assert_eq!(run(&server, &digest("u")), run(&server, &digest("t")));
}
