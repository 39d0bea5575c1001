//! The `.slt` scripts of `tests/slt`, against Shanghai and against PostgreSQL. `SHANGHAI_SLT=query.slt` selects one.
//!
//! A script whose first line begins with `# PostgreSQL 15` runs at that version, and any other at 18.

use crate::{binary, file};
use std::path::PathBuf;
use testkit::{Major, NodeProcess, Postgres, Server, psql, slt};

/// The scripts run on Shanghai as so many tests, each with nodes of its own.
const SHARDS: usize = 4;
/// Stores each value of over 12 bytes outside its row. So every script finds code that reads a value without fetching it.
const EXTERNAL_VALUES: &[&str] = &["env", "SHANGHAI_TEST_SHRINK=InlineValueBytes,ValueChunkBytes"];

fn selected_scripts() -> Vec<PathBuf> {
    let mut scripts: Vec<_> = std::fs::read_dir(file("tests/slt"))
        .unwrap()
        .map(|entry| entry.unwrap().path())
        .filter(|path| path.extension().is_some_and(|extension| extension == "slt"))
        .collect();
    if let Some(selected) = std::env::var_os("SHANGHAI_SLT") {
        scripts.retain(|path| path.file_name() == Some(&selected));
    }
    scripts.sort();
    assert!(!scripts.is_empty(), "no such script in tests/slt");
    scripts
}

async fn run_all(scripts: Vec<PathBuf>, [at_15, at_18]: [Server; 2]) {
    let mut failures = Vec::new();
    for script in scripts {
        let name = script.file_stem().unwrap().to_string_lossy().into_owned();
        let needs_15 = std::fs::read_to_string(&script).unwrap().starts_with("# PostgreSQL 15");
        let server = if needs_15 { &at_15 } else { &at_18 };
        psql(server, &format!("CREATE DATABASE \"slt_{name}\""));
        if let Err(failure) = slt::run(&server.with_database(&format!("slt_{name}")), &script).await
        {
            failures.push(format!("{}: {failure}", script.display()));
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n\n"));
}

async fn run_shard(shard: usize, launcher: &[&str]) {
    let mut scripts = Vec::from_iter(selected_scripts().into_iter().skip(shard).step_by(SHARDS));
    // ANALYZE does not read external values.
    scripts.retain(|script| launcher != EXTERNAL_VALUES || !script.ends_with("statistics.slt"));
    if scripts.is_empty() {
        return;
    }
    let nodes = Major::ALL.map(|major| {
        let flags = ["-c", "privileges=enforced", "-c", &major.setting()];
        let mut node = NodeProcess::new(binary(), Vec::new(), &flags);
        node.start_with(launcher, &[]);
        node.wait_ready();
        node
    });
    run_all(scripts, nodes.each_ref().map(NodeProcess::server)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn scripts_pass_on_shanghai_1_of_4() {
    run_shard(0, &[]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn scripts_pass_on_shanghai_2_of_4() {
    run_shard(1, &[]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn scripts_pass_on_shanghai_3_of_4() {
    run_shard(2, &[]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn scripts_pass_on_shanghai_4_of_4() {
    run_shard(3, &[]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn scripts_pass_on_external_values_1_of_4() {
    run_shard(0, EXTERNAL_VALUES).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn scripts_pass_on_external_values_2_of_4() {
    run_shard(1, EXTERNAL_VALUES).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn scripts_pass_on_external_values_3_of_4() {
    run_shard(2, EXTERNAL_VALUES).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn scripts_pass_on_external_values_4_of_4() {
    run_shard(3, EXTERNAL_VALUES).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn scripts_pass_on_postgresql() {
    let servers = Major::ALL.map(Postgres::start_at);
    run_all(selected_scripts(), servers.each_ref().map(Postgres::server)).await;
}
