//! Loads, rewrites and index builds that are large enough for their parts to be ingested as files.

use crate::consistency::{ask, has_three_replicas, until};
use crate::{binary, node};
use std::io::Write;
use storage::{Cf, EngineReader, IterOptions, RocksEngine, RocksOptions};
use testkit::simple_client::BlockingClient;
use testkit::{NodeProcess, Server, overtime, psql};

const ROWS: usize = 10_000;
const ROW_BYTES: usize = 2400;
const DIGEST: &str = "SELECT count(*), sum(id), count(*) FILTER (WHERE body::int = id) FROM t";
const WHOLE: &str = "10000|50005000|10000";

fn ingested(node: &NodeProcess) -> f64 {
    node.metric("shanghai_storage_ingested_bytes_total")
}

/// Runs `statements` in one session. `$rows` in them names a file with a row of `width` bytes for each of `ids`.
fn with_rows(
    server: &Server,
    ids: impl IntoIterator<Item = usize>,
    width: usize,
    statements: &[&str],
) -> Result<(), String> {
    let mut file = tempfile::NamedTempFile::new().unwrap();
    for id in ids {
        let digits = id.to_string();
        writeln!(file, "{id}\t{}{digits}", "0".repeat(width - digits.len())).unwrap();
    }
    let mut psql = server.command("psql");
    psql.args(["-X", "-q", "-v", "ON_ERROR_STOP=1", "-v", "VERBOSITY=verbose"]);
    for statement in statements {
        psql.args(["-c", &statement.replace("$rows", file.path().to_str().unwrap())]);
    }
    let output = psql.output().unwrap();
    match output.status.success() {
        true => Ok(()),
        false => Err(String::from_utf8_lossy(&output.stderr).into_owned()),
    }
}

fn load(server: &Server) {
    with_rows(server, 1..=ROWS, ROW_BYTES, &["TRUNCATE t", "\\copy t FROM '$rows'"]).unwrap();
}

/// Repeats `work` until `node` has ingested some of it. A busy machine or a compaction can prevent that.
fn until_ingested(node: &NodeProcess, what: &str, work: impl Fn()) {
    let before = ingested(node);
    overtime::blocking_until(|| {
        work();
        ingested(node) > before
    });
    assert!(ingested(node) > before, "nothing of {what} was ingested");
}

#[test]
fn a_load_its_primary_key_and_an_index_are_ingested_and_survive_a_crash() {
    let mut node = node();
    let server = node.server();
    // The index's entries are then sorted in spilled runs.
    psql(&server, "ALTER SYSTEM SET query_memory = '64MB'");
    psql(&server, "CREATE TABLE t (id int, body text)");
    until_ingested(&node, "the load", || load(&server));
    until_ingested(&node, "the rewrite", || {
        psql(&server, "ALTER TABLE t DROP CONSTRAINT IF EXISTS t_pkey");
        psql(&server, "ALTER TABLE t ADD PRIMARY KEY (id)");
    });
    until_ingested(&node, "the index", || {
        psql(&server, "DROP INDEX IF EXISTS backwards");
        psql(&server, "CREATE UNIQUE INDEX backwards ON t (reverse(body))");
    });
    node.kill9();
    node.start();
    node.wait_ready();
    let server = node.server();
    assert_eq!(psql(&server, DIGEST).trim(), WHOLE);
    let by_index =
        "SET enable_seqscan = off; SELECT count(*), sum(id) FROM t WHERE reverse(body) >= ''";
    assert_eq!(psql(&server, by_index).trim(), "10000|50005000");
    assert_eq!(psql(&server, "SELECT body::int FROM t WHERE id = 9000").trim(), "9000");
}

#[test]
fn a_restore_is_ingested() {
    let (node, folder) = (node(), tempfile::tempdir().unwrap());
    let (server, url) = (node.server(), format!("file://{}/backups", folder.path().display()));
    psql(&server, "CREATE TABLE t (id int PRIMARY KEY, body text)");
    load(&server);
    psql(&server, &format!("BACKUP INTO '{url}'"));
    until_ingested(&node, "the restore", || {
        psql(&server, "DROP TABLE t");
        psql(&server, &format!("RESTORE TABLE t FROM '{url}'"));
    });
    assert_eq!(psql(&server, DIGEST).trim(), WHOLE);
}

#[test]
fn an_ingested_load_that_fails_or_is_rolled_back_leaves_no_row() {
    let node = node();
    let server = node.server();
    psql(&server, "CREATE TABLE t (id int PRIMARY KEY, body text)");
    let copy = "\\copy t FROM '$rows'";
    until_ingested(&node, "the failed load", || {
        let ids = (1..=ROWS).chain([ROWS / 2]);
        let error = with_rows(&server, ids, ROW_BYTES, &["TRUNCATE t", copy]).unwrap_err();
        assert!(error.contains("23505") && error.contains("(id)=(5000)"), "{error}");
    });
    assert_eq!(psql(&server, DIGEST).trim(), "0||0");
    with_rows(&server, 1..=ROWS, ROW_BYTES, &["BEGIN", copy, "ROLLBACK"]).unwrap();
    assert_eq!(psql(&server, DIGEST).trim(), "0||0");
    with_rows(&server, 1..=ROWS, ROW_BYTES, &[copy]).unwrap();
    assert_eq!(psql(&server, DIGEST).trim(), WHOLE);
}

#[test]
fn every_replica_has_a_load_also_one_that_was_down() {
    let mut nodes = NodeProcess::cluster(binary(), 3, &[]);
    nodes.iter_mut().for_each(NodeProcess::wait_ready);
    let first = nodes[0].server();
    has_three_replicas(&first);
    psql(&first, "CREATE TABLE t (id int PRIMARY KEY, body text)");
    nodes[2].kill9();
    until("a leader", &first, "INSERT INTO t VALUES (0, '0') ON CONFLICT DO NOTHING", |_| true);
    load(&first);
    nodes[2].start();
    nodes[2].wait_ready();
    for node in &nodes {
        let locally = format!("SET consistency = 'eventual'; {DIGEST}");
        until("all rows", &node.server(), &locally, |digest| digest == WHOLE);
    }
}

#[test]
fn a_loaded_row_that_fits_no_log_entry_is_refused_as_too_large() {
    let node = node();
    let server = node.server();
    // The columns of a key stay in their row.
    psql(&server, "CREATE TABLE t (id int, body text PRIMARY KEY)");
    let error = with_rows(&server, [1], 5 << 20, &["\\copy t FROM '$rows'"]).unwrap_err();
    assert!(error.contains("54000: a row is too large"), "{error}");
}

#[test]
fn a_rewrite_sorts_rows_that_are_not_in_the_order_of_their_new_key() {
    let node = node();
    let server = node.server();
    psql(&server, "ALTER SYSTEM SET query_memory = '16MB'");
    psql(&server, "CREATE TABLE t (id int, body text); CREATE INDEX ON t ((body::int))");
    let shuffled = (0..ROWS).map(|at| at * 7919 % ROWS + 1);
    with_rows(&server, shuffled, ROW_BYTES, &["\\copy t FROM '$rows'"]).unwrap();
    psql(&server, "INSERT INTO t VALUES (77, '0')");
    let (refused, _) = ask(&server, "ALTER TABLE t ADD PRIMARY KEY (id)");
    assert!(refused.as_ref().is_err_and(|error| error.contains("(id)=(77)")), "{refused:?}");
    psql(&server, "DELETE FROM t WHERE body = '0'");
    psql(&server, "ALTER TABLE t ADD PRIMARY KEY (id)");
    assert_eq!(psql(&server, DIGEST).trim(), WHOLE);
    let by_index = "SET enable_seqscan = off; SELECT sum(id) FROM t WHERE body::int > 0";
    assert_eq!(psql(&server, by_index).trim(), "50005000");
}

/// Kills the node to count them.
fn uncommitted_versions(node: &mut NodeProcess) -> usize {
    node.kill9();
    let engine =
        RocksEngine::open(&node.data_dir().join("engine"), &RocksOptions::default()).unwrap();
    let (mut cursor, mut count) = (engine.iter(Cf::Data, IterOptions::default()), 0);
    cursor.seek_to_first();
    while let Some((_, stored)) = cursor.entry() {
        count += usize::from(storage::hidden::is_hidden(stored));
        cursor.next();
    }
    count
}

#[test]
fn a_kill_leaves_nothing_of_an_uncommitted_table_or_index() {
    let mut node = node();
    psql(&node.server(), "CREATE TABLE t AS SELECT md5(n::text) FROM generate_series(1, 5000) n");
    let _sessions = ["CREATE TABLE copy AS TABLE t", "CREATE INDEX ON t (md5)"].map(|sql| {
        let mut session = BlockingClient::connect(&node.server(), overtime::LIMIT).unwrap();
        let answer =
            session.query(&format!("SET transaction_memory = '64kB'; BEGIN; {sql}")).unwrap();
        assert!(answer.iter().all(|line| !line.starts_with("ERROR")), "{answer:?}");
        session
    });
    // Its commit syncs the earlier writes.
    psql(&node.server(), "CREATE TABLE later ()");
    assert!(uncommitted_versions(&mut node) > 5000, "each has spilled");
    node.start();
    node.wait_ready();
    let is_swept = || {
        node.log().matches("rolling back a large transaction").count() >= 2
            && node.metric("shanghai_service_waiting_seconds{service=\"abandoned_writes\"}") == 0.0
    };
    overtime::blocking_until(is_swept);
    psql(&node.server(), "DROP TABLE later");
    assert_eq!(uncommitted_versions(&mut node), 0);
}
