//! Damaged files and diverged replicas are found, and replaced from the other nodes.

use crate::backups::{assert_has, digest, fill, run};
use crate::consistency::{ask, has_three_replicas, until};
use crate::{binary, node};
use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::PathBuf;
use std::time::Duration;
use storage::{Cf, Engine, EngineReader, IterOptions, RocksEngine, RocksOptions, WriteBatch};
use testkit::random::Random;
use testkit::simple_client::BlockingClient;
use testkit::{NodeProcess, Server, overtime};

const ROWS: u32 = 20_000;
const TIMEOUT: Duration = Duration::from_secs(60);
const REPLACED: &str = "shanghai_replicas_replaced_total";

fn cluster(flags: &[&str]) -> Vec<NodeProcess> {
    let mut nodes = NodeProcess::cluster(binary(), 3, flags);
    nodes.iter_mut().for_each(NodeProcess::wait_ready);
    let server = nodes[1].server();
    fill(&server, "t", ROWS);
    run(&server, "CREATE TABLE counter AS SELECT 0 AS n");
    run(&server, "ALTER TABLE t SPLIT AT VALUES (10000)");
    has_three_replicas(&server);
    await_consistency(&server);
    nodes
}

fn await_consistency(server: &Server) {
    let sql = "SELECT string_agg(DISTINCT status || coalesce(detail, '') || cardinality(agreeing), ' ') FROM shanghai.check_ranges()";
    until("all replicas agree", server, sql, |all| all == "consistent3");
}

/// Afterwards the rows are in table files, and in no cache.
fn restart(node: &mut NodeProcess) {
    assert!(node.terminate(TIMEOUT).success());
    node.start();
    node.wait_ready();
}

fn lead_everything(node: &NodeProcess) {
    let server = node.server();
    let id = run(&server, "SELECT node_id FROM shanghai.nodes WHERE is_local");
    for range in run(&server, "SELECT range_id FROM shanghai.ranges").lines() {
        until("it leads", &server, &format!("ALTER RANGE {range} TRANSFER LEADER TO {id}"), |_| {
            true
        });
    }
}

fn table_files(node: &NodeProcess) -> Vec<PathBuf> {
    let entries =
        fs::read_dir(node.data_dir().join("engine")).unwrap().map(|entry| entry.unwrap().path());
    entries.filter(|path| path.extension() == Some("sst".as_ref())).collect()
}

/// Flips a byte every 50 kB in the larger table files, short of their indexes.
fn flip_bytes(node: &NodeProcess) {
    let tables = table_files(node);
    let mut flipped = 0;
    // A compaction may delete one meanwhile.
    for file in
        tables.iter().filter_map(|path| File::options().read(true).write(true).open(path).ok())
    {
        for at in (50_000..file.metadata().unwrap().len() * 8 / 10).step_by(50_000) {
            let mut byte = [0];
            file.read_exact_at(&mut byte, at).unwrap();
            file.write_all_at(&[!byte[0]], at).unwrap();
            flipped += 1;
        }
    }
    assert!(flipped > 10);
}

#[test]
fn no_client_notices_flipped_bytes_and_the_node_becomes_whole() {
    let mut nodes = cluster(&[]);
    let expected = run(&nodes[1].server(), &digest("t"));
    restart(&mut nodes[0]);
    lead_everything(&nodes[0]);
    let clients = [(0, "strong"), (0, "eventual"), (1, "strong"), (2, "causal")];
    let (damaged, began) = (&nodes[0], std::time::Instant::now());
    let writes: u64 = std::thread::scope(|scope| {
        let work = |(user, (at, level)): (u64, (usize, &'static str))| {
            let server = nodes[at].server();
            scope.spawn(move || {
                let (mut client, mut random) = (BlockingClient::connect(&server, TIMEOUT).unwrap(), Random::new(user));
                client.query(&format!("SET consistency = '{level}'")).unwrap();
                let (mut writes, mut rounds_left) = (0, 100);
                while rounds_left > 0 {
                    let id = 1 + random.below(u64::from(ROWS) - 9);
                    let read = format!("SELECT count(*) FROM t WHERE id BETWEEN {id} AND {id} + 9 AND left(text, 32) = md5(id::text)");
                    assert_eq!(client.query(&read).unwrap(), ["10", "SELECT 1"], "{level} on node {at}");
                    if level == "strong" {
                        assert_eq!(client.query(&format!("UPDATE t SET text = text WHERE id = {id}")).unwrap(), ["UPDATE 1"]);
                        assert_eq!(client.query("UPDATE counter SET n = n + 1").unwrap(), ["UPDATE 1"]);
                        writes += 1;
                    }
                    rounds_left -= u32::from(damaged.metric(REPLACED) > 0.0 || began.elapsed() > TIMEOUT);
                }
                writes
            })
        };
        let threads: Vec<_> = (0..).zip(clients).map(work).collect();
        flip_bytes(damaged);
        threads.into_iter().map(|thread| thread.join().unwrap()).sum()
    });
    assert!(nodes[0].metric(REPLACED) > 0.0);
    await_consistency(&nodes[1].server());
    restart(&mut nodes[0]);
    lead_everything(&nodes[0]);
    assert_eq!(run(&nodes[0].server(), &digest("t")), expected);
    assert_eq!(run(&nodes[0].server(), "TABLE counter"), writes.to_string());
    assert_has(
        &run(&nodes[1].server(), "SELECT description FROM shanghai.events WHERE kind = 'repair'"),
        &["damaged table file"],
    );
}

/// The large files have the rows and the Raft logs.
#[test]
fn a_node_that_starts_on_damaged_files_repairs_itself() {
    let mut nodes = cluster(&[]);
    let large_files = |node: &NodeProcess| {
        table_files(node).into_iter().filter(|path| fs::metadata(path).unwrap().len() > 200_000)
    };
    let cut_the_footers = |node: &NodeProcess| {
        for path in large_files(node) {
            let file = File::options().write(true).open(path).unwrap();
            file.write_all_at(&[0; 8], file.metadata().unwrap().len() - 8).unwrap();
        }
    };
    let delete =
        |node: &NodeProcess| large_files(node).for_each(|path| fs::remove_file(path).unwrap());
    let damages: [&dyn Fn(&NodeProcess); 3] = [&flip_bytes, &cut_the_footers, &delete];
    for damage in damages {
        assert!(nodes[0].terminate(TIMEOUT).success());
        damage(&nodes[0]);
        nodes[0].start();
        nodes[0].wait_ready();
        await_consistency(&nodes[1].server());
        assert!(nodes[0].metric(REPLACED) > 0.0);
    }
}

/// Changes one stored row of a stopped node, with valid checksums.
fn plant_divergence(node: &NodeProcess, text: &str) {
    let engine =
        RocksEngine::open(&node.data_dir().join("engine"), &RocksOptions::default()).unwrap();
    let (mut batch, mut rows) = (WriteBatch::new(), engine.iter(Cf::Data, IterOptions::default()));
    rows.seek_to_first();
    while let Some((key, value)) = rows.entry() {
        if let Some(at) = value.windows(text.len()).position(|window| window == text.as_bytes()) {
            batch.put(Cf::Data, key.to_vec(), [&value[..at], b"!", &value[at + 1..]].concat());
        }
        rows.next();
    }
    drop(rows);
    engine.write(batch, true).unwrap();
    engine.close();
}

#[test]
fn a_replica_that_differs_is_outvoted_and_rebuilt() {
    let mut nodes = cluster(&[]);
    let server = nodes[1].server();
    let (expected, id) = (
        run(&server, &digest("t")),
        run(&nodes[0].server(), "SELECT node_id FROM shanghai.nodes WHERE is_local"),
    );
    for is_in_background in [false, true] {
        assert!(nodes[0].terminate(TIMEOUT).success());
        plant_divergence(&nodes[0], &run(&server, "SELECT md5('777')"));
        nodes[0].start();
        nodes[0].wait_ready();
        if is_in_background {
            run(&server, "ALTER SYSTEM SET range_check_interval = '2s'");
        } else {
            let found = "SELECT status, differing FROM shanghai.check_ranges() WHERE cardinality(differing) > 0";
            until("it is found", &server, found, |row| row == format!("rebuilding|{{{id}}}"));
        }
        overtime::blocking_until(|| nodes[0].metric(REPLACED) > 0.0);
        assert_eq!(nodes[0].metric(REPLACED), 1.0);
        await_consistency(&server);
    }
    lead_everything(&nodes[0]);
    assert_eq!(run(&nodes[0].server(), &digest("t")), expected);
    assert_has(
        &run(&server, "SELECT description FROM shanghai.events WHERE kind = 'repair'"),
        &["differs"],
    );
}

#[test]
fn a_lone_node_names_the_table_and_the_way_back_and_keeps_working() {
    let (mut node, folder) = (node(), crate::backups::Folder::new());
    let server = node.server();
    fill(&server, "t", ROWS);
    let expected = run(&server, &digest("t"));
    folder.back_up(&server);
    restart(&mut node);
    flip_bytes(&node);
    for sql in ["SELECT * FROM t", "SELECT max(text) FROM t", "UPDATE t SET text = ''"] {
        assert_has(&ask(&server, sql).0.unwrap_err(), &["XX001", "table \"t\"", "RESTORE TABLE"]);
    }
    overtime::blocking_until(|| {
        node.http("/health/cluster").unwrap().1.contains("damage_unrepaired")
    });
    assert_has(&node.http("/health/cluster").unwrap().1, &["damage_unrepaired"]);
    let waited = || node.metric("shanghai_service_waiting_seconds{service=\"repairs\"}");
    overtime::blocking_until(|| waited() > 0.5);
    assert!(waited() > 0.5);
    folder.run(&server, "RESTORE TABLE t FROM $url AS u");
    assert_eq!(run(&server, &digest("u")), expected);

    // Whatever it can still read after a restart, it must not empty itself.
    assert!(node.terminate(TIMEOUT).success());
    flip_bytes(&node);
    node.start();
    let has_refused = || node.log().matches("cannot repair its damage now").count() > 1;
    overtime::blocking_until(|| ask(&server, "TABLE u").0.is_err() && has_refused());
    assert!(has_refused() && !node.log().contains("emptied damaged replicas"));
}
