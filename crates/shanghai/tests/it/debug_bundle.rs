//! `shanghai debug bundle`.

use crate::backups::{assert_has, run};
use crate::binary;
use crate::consistency::{ask, has_three_replicas, until};
use std::collections::BTreeMap;
use std::process::Command;
use testkit::NodeProcess;
use testkit::client::output_of;
use testkit::simple_client::SimpleClient;

const MARKER: &str = "zq7xkw3vjp9mrt5c";

/// The bundle's files by their names.
fn bundle(node: &NodeProcess, flags: &[&str]) -> Result<BTreeMap<String, String>, String> {
    let (directory, address) =
        (tempfile::tempdir().unwrap(), format!("127.0.0.1:{}", node.rpc_port));
    output_of(
        Command::new(binary())
            .args(["debug", "bundle", "--rpc-addr", &address])
            .args(flags)
            .current_dir(&directory),
    )?;
    let file = std::fs::File::open(directory.path().join("shanghai-debug.tar.zst")).unwrap();
    let mut archive = tar::Archive::new(zstd::Decoder::new(file).unwrap());
    let files = archive.entries().unwrap().map(Result::unwrap).map(|entry| {
        let name =
            entry.path().unwrap().strip_prefix("shanghai-debug").unwrap().display().to_string();
        (name, std::io::read_to_string(entry).unwrap())
    });
    Ok(files.collect())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_bundle_covers_all_nodes_and_has_no_value_or_secret() {
    let (secret_file, secret) =
        (tempfile::NamedTempFile::new().unwrap(), tls::new_secret().unwrap());
    std::fs::write(&secret_file, &secret).unwrap();
    let access = ["--cluster-secret-file", secret_file.path().to_str().unwrap()];
    let key_command = format!("echo {secret}");
    let flags = ["--encryption-key-command", &key_command, "--set", "log_min_duration_statement=0"];
    let mut nodes = NodeProcess::cluster(binary(), 3, &[&access[..], &flags].concat());
    nodes.iter_mut().for_each(NodeProcess::wait_ready);
    let server = nodes[0].server();
    for sql in [
        "CREATE TYPE mood AS ENUM ('@')",
        "CREATE TABLE orders (id text PRIMARY KEY, note text DEFAULT '@' CHECK (note >= '@'), mood mood)",
        "CREATE INDEX by_note ON orders ((note || '@')) WHERE id <> '@'",
        "INSERT INTO orders VALUES ('@1', $$@$$, '@'), ('@2', E'@', NULL) /* @ */",
        "ALTER TABLE orders SPLIT AT VALUES ('@2')",
        "ANALYZE orders",
        "CREATE ROLE clerk PASSWORD '@'",
        "ALTER SYSTEM SET application_name = @",
        "ALTER SYSTEM SET online_schema_change_min_size = 0",
        "DO $$ BEGIN RAISE LOG '@'; END $$",
    ] {
        run(&server, &sql.replace('@', MARKER));
    }
    for sql in [
        "INSERT INTO orders VALUES (\"@\")",
        "INSERT INTO orders VALUES ('@1')",
        "CREATE UNIQUE INDEX CONCURRENTLY ON orders (note)",
    ] {
        assert_has(&ask(&server, &sql.replace('@', MARKER)).0.unwrap_err(), &[MARKER]);
    }
    let mut open = SimpleClient::connect(&server).await.unwrap();
    open.query(&format!("BEGIN; SELECT '{MARKER}'")).await.unwrap();
    has_three_replicas(&server);
    assert!(nodes[0].log().contains(MARKER));

    assert!(bundle(&nodes[0], &[]).is_err(), "it needs the cluster's secret");
    let files = bundle(&nodes[0], &access).unwrap();
    assert_eq!((files.len(), files.get("missing.txt")), (28, None));
    for (name, text) in &files {
        for hidden in [MARKER, &hex::encode(&MARKER[..6]), &secret, "SCRAM-SHA-256$"] {
            assert!(!text.contains(hidden), "{name}: {text}");
        }
    }
    assert_has(
        &files["cluster/schema.json"],
        &["mood mood", "by_note USING btree (...) WHERE ..."],
    );
    assert_has(&files["cluster/statements.json"], &["INSERT INTO orders VALUES ($1"]);
    assert_has(&files["cluster/sessions.json"], &["idle in transaction"]);
    assert_has(&files["cluster/jobs.json"], &["failed"]);
    assert_has(&files["node-3/log.txt"], &["INFO shanghai::serve:", "node=n3"]);
    assert_has(&files["node-2/metrics.txt"], &["shanghai_node_id 2"]);

    let (survivor, dead) =
        (nodes[0].metric("shanghai_node_id"), nodes[1].metric("shanghai_node_id"));
    until("the catalog is known", &server, "SELECT count(*) FROM orders", |count| count == "2");
    nodes[1..].iter_mut().for_each(NodeProcess::kill9);
    let files = bundle(&nodes[0], &access).unwrap();
    assert_has(&files["missing.txt"], &[&format!("node-{dead}/log.txt is missing")]);
    assert_has(&files[&format!("node-{survivor}/metrics.txt")], &["shanghai_ranges"]);
}
