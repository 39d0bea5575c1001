//! Hash-sharded keys: they answer as plain ones do, survive a dump, and spread ascending inserts over the nodes.

use crate::consistency::{has_three_replicas, until};
use crate::{binary, file, node};
use testkit::{Major, NodeProcess, Server, output_of, psql, psql_file};

const SCRIPT: &str = "crates/shanghai/tests/it/sharded_keys.sql";

fn new_database(server: &Server, name: &str) -> Server {
    psql(server, &format!("CREATE DATABASE {name}"));
    server.with_database(name)
}

#[test]
fn sharded_tables_answer_like_their_unsharded_twins() {
    let node = node();
    let [sharded, plain] = ["shards", "fillfactor"].map(|option| {
        let database = new_database(&node.server(), &format!("with_{option}"));
        psql_file(
            &database,
            &file(SCRIPT),
            &["-A", "-t", "-q", "-a", "-v", &format!("option={option}")],
        )
    });
    let failing = std::fs::read_to_string(file(SCRIPT)).unwrap().matches("; -- fails").count();
    assert_eq!(plain.1.matches("ERROR:").count(), failing, "{}", plain.1);
    assert_eq!(sharded.1, plain.1);
    let mut statement = "";
    for (sharded, plain) in sharded.0.lines().zip(plain.0.lines()) {
        assert_eq!(sharded, plain, "after {statement}");
        if plain.contains(';') {
            statement = plain;
        }
    }
    assert_eq!(sharded.0.len(), plain.0.len());
}

#[test]
fn ordered_reads_need_no_sort_and_stop_early() {
    let node = node();
    let server = node.server();
    psql(
        &server,
        "CREATE TABLE events (id bigint PRIMARY KEY WITH (shards = 8), at int, note text);
         CREATE INDEX ON events (at) WITH (shards = 4);
         INSERT INTO events SELECT n, n / 2, 'x' FROM generate_series(1, 3000) n; ANALYZE events",
    );
    for (query, shards, keys_max) in [
        ("SELECT * FROM events ORDER BY id DESC LIMIT 10", Some(8), 100),
        ("SELECT * FROM events WHERE id > 1500 ORDER BY id LIMIT 10", Some(8), 100),
        (
            "SELECT * FROM events WHERE (at, id) < (700, 1400) ORDER BY at DESC, id DESC LIMIT 10",
            Some(4),
            100,
        ),
        ("SELECT max(id) FROM events", Some(8), 8),
        ("SELECT min(at) FROM events", Some(4), 4),
        ("SELECT * FROM events WHERE id = 7", None, 1),
        ("SELECT id FROM events WHERE at = 7", None, 2),
    ] {
        let plan = psql(&server, &format!("EXPLAIN ANALYZE {query}"));
        let number_after = |label: &str| {
            let digits = plan.split_once(label)?.1.split(|c: char| !c.is_ascii_digit()).next();
            digits?.parse::<u32>().ok()
        };
        assert!(!plan.contains("Sort") && !plan.contains("Seq Scan"), "{plan}");
        assert_eq!(number_after("Shards: "), shards, "{plan}");
        assert!(number_after("keys=").is_some_and(|keys| keys <= keys_max), "{plan}");
    }
}

#[test]
fn invalid_counts_and_other_kinds_of_index_are_refused() {
    let node = node();
    let server = node.server();
    psql(
        &server,
        "CREATE TABLE t (id int PRIMARY KEY, tags int[], span int4range); CREATE INDEX by_tag ON t USING gin (tags)",
    );
    for (sql, state) in [
        ("CREATE INDEX ON t (id) WITH (shards = 1)", "22023"),
        ("CREATE INDEX ON t (id) WITH (shards = 65)", "22023"),
        ("CREATE INDEX ON t (id) WITH (shards)", "22023"),
        ("ALTER INDEX t_pkey SET (shards = many)", "22023"),
        ("ALTER TABLE t SET (shards = 4)", "22023"),
        ("CREATE INDEX ON t USING hash (id) WITH (shards = 4)", "0A000"),
        ("ALTER INDEX by_tag SET (shards = 4)", "0A000"),
        ("ALTER TABLE t ADD EXCLUDE USING gist (span WITH &&) WITH (shards = 4)", "0A000"),
    ] {
        let error = output_of(server.psql().args(["-X", "-v", "VERBOSITY=sqlstate", "-c", sql]));
        assert!(error.as_ref().is_err_and(|error| error.contains(state)), "{sql}: {error:?}");
    }
}

#[test]
fn shards_survive_pg_dump_and_like() {
    let node = node();
    let [source, target] = ["source", "target"].map(|name| new_database(&node.server(), name));
    psql(
        &source,
        "CREATE TABLE t (id int PRIMARY KEY WITH (shards = 8), a int UNIQUE WITH (shards = 3), b int);
         CREATE INDEX ON t (b) WITH (shards = 5); INSERT INTO t VALUES (1, 2, 3);
         CREATE TABLE copy (LIKE t INCLUDING ALL);
         CREATE TABLE parted (id int PRIMARY KEY) PARTITION BY RANGE (id);
         CREATE TABLE early PARTITION OF parted FOR VALUES FROM (0) TO (9);
         ALTER INDEX parted_pkey SET (shards = 6);
         CREATE TABLE late PARTITION OF parted DEFAULT",
    );
    let dump = tempfile::NamedTempFile::new().unwrap();
    output_of(source.command_of(Major::V18, "pg_dump").arg("-f").arg(dump.path())).unwrap();
    assert_eq!(psql_file(&target, dump.path(), &["-q"]).1, "");
    for (table, column, shards) in [
        ("t", "id", 8),
        ("t", "a", 3),
        ("t", "b", 5),
        ("copy", "id", 8),
        ("copy", "b", 5),
        ("early", "id", 6),
        ("late", "id", 6),
    ] {
        let plan = psql(
            &target,
            &format!(
                "SET enable_sort = off; EXPLAIN SELECT {column} FROM {table} ORDER BY 1 LIMIT 1"
            ),
        );
        assert!(plan.contains(&format!("Shards: {shards}")), "{table}.{column}: {plan}");
    }
}

#[test]
fn ascending_inserts_reach_several_leaders_also_after_truncate() {
    let mut nodes = NodeProcess::cluster(binary(), 3, &[]);
    nodes.iter_mut().for_each(NodeProcess::wait_ready);
    let servers = Vec::from_iter(nodes.iter().map(NodeProcess::server));
    has_three_replicas(&servers[0]);
    psql(&servers[0], "CREATE TABLE events (id bigserial PRIMARY KEY WITH (shards = 6))");
    let of_shards = "FROM shanghai.ranges WHERE start_key LIKE '%/events_pkey/shard %'";
    for _ in 0..2 {
        psql(&servers[0], "TRUNCATE events");
        assert_eq!(psql(&servers[0], &format!("SELECT count(*) {of_shards}")).trim(), "0");
        psql(&servers[0], "INSERT INTO events SELECT FROM generate_series(1, 1000)");
        until(
            "each shard has a range",
            &servers[0],
            &format!("SELECT count(*) {of_shards}"),
            |count| count == "5",
        );
    }
    let leaders = format!("SELECT count(DISTINCT leader_node) {of_shards}");
    until("several nodes lead the shards", &servers[0], &leaders, |count| {
        count == "2" || count == "3"
    });
    let newest =
        |key| psql(&servers[1], &format!("SELECT id FROM events ORDER BY {key} DESC LIMIT 50"));
    assert_eq!(newest("id"), newest("id + 0"));
}
