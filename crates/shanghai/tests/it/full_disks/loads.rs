//! Loads that fill the disks, each followed by the statement that frees them.

use super::site::{Site, small_bytes};

pub const TABLE: &str =
    "CREATE TABLE t (id uuid PRIMARY KEY DEFAULT gen_random_uuid(), body bytea)";
pub const INSERT: &str = "INSERT INTO t (body) SELECT noise(8) FROM generate_series(1, 100)";

macro_rules! on_one_node_and_on_three {
    ($($load:ident),*) => {$(
        mod $load {
            #[test]
            fn on_one_node() {
                super::check(1, super::$load);
            }

            #[test]
            fn on_three_nodes() {
                super::check(3, super::$load);
            }
        }
    )*};
}

on_one_node_and_on_three!(
    random_keys,
    concurrent_writers,
    large_transactions,
    index_builds,
    updates_under_an_old_snapshot,
    published_rows,
    vectors,
    inverted_index,
    foreign_keys,
    partitions
);

fn check(nodes: usize, load: fn(&mut Site)) {
    let mut site = Site::start(&vec![small_bytes(); nodes]);
    load(&mut site);
    site.assert_recovers();
}

fn random_keys(site: &mut Site) {
    site.run(TABLE);
    let taken = site.fill("INSERT INTO t (body) SELECT noise(1) FROM generate_series(1, 1000)");
    assert!(u64::from(taken) * 1_000_000 > small_bytes() / 3, "only {taken} MB fit");
    let rows = site.count("t");
    assert_eq!(rows, taken * 1000);
    assert_eq!(site.run("DELETE FROM t"), format!("DELETE {rows}"));
}

fn concurrent_writers(site: &mut Site) {
    site.run(TABLE);
    let taken: u32 = std::thread::scope(|scope| {
        let writers = [(); 4].map(|()| scope.spawn(|| site.fill(INSERT)));
        writers.into_iter().map(|writer| writer.join().unwrap()).sum()
    });
    site.restart();
    let rows = site.count("t");
    assert_eq!(rows, taken * 100);
    site.run("TRUNCATE t");
}

fn large_transactions(site: &mut Site) {
    site.run("CREATE SCHEMA s");
    site.fill("CREATE TABLE s.t$n AS SELECT noise(8) FROM generate_series(1, 2500)");
    site.run("DROP SCHEMA s CASCADE");
}

fn index_builds(site: &mut Site) {
    site.run("CREATE TABLE t AS SELECT noise(2) AS body FROM generate_series(1, 6000)");
    site.fill("CREATE INDEX ON t (body)");
    site.run("DROP TABLE t");
}

fn updates_under_an_old_snapshot(site: &mut Site) {
    site.run(TABLE);
    site.run(INSERT);
    let (mut reader, read) = (site.connect(), "SELECT max(md5(body)) FROM t");
    reader.query("BEGIN ISOLATION LEVEL REPEATABLE READ").unwrap();
    let before = reader.query(read).unwrap();
    site.fill("UPDATE t SET body = noise(8)");
    assert_eq!(reader.query(read).unwrap(), before);
    reader.query("COMMIT").unwrap();
    site.run("DELETE FROM t");
}

fn published_rows(site: &mut Site) {
    site.run(TABLE);
    site.run("CREATE TABLE unpublished (n int); CREATE PUBLICATION p FOR TABLE t");
    site.run("SELECT pg_create_logical_replication_slot('s', 'pgoutput')");
    site.fill(INSERT);
    for sql in ["TRUNCATE unpublished", "DROP TABLE unpublished", "DELETE FROM t", "TRUNCATE t"] {
        site.run(sql);
    }
    site.run("SELECT pg_replication_slot_advance('s', pg_current_wal_lsn())");
}

fn vectors(site: &mut Site) {
    site.run("CREATE TABLE t (id serial PRIMARY KEY, v vector(2), body bytea)");
    site.run("CREATE INDEX ON t USING hnsw (v vector_l2_ops)");
    site.fill("INSERT INTO t (v, body) SELECT ARRAY[$n, n]::vector, noise(32) FROM generate_series(1, 25) n");
    site.run("DELETE FROM t WHERE id > 3");
    assert_eq!(site.run("SELECT id FROM t ORDER BY v <-> '[9,9]' LIMIT 1"), "3");
}

fn inverted_index(site: &mut Site) {
    site.run("CREATE TABLE t (tags int[], body bytea); CREATE INDEX ON t USING gin (tags)");
    site.fill(
        "INSERT INTO t SELECT ARRAY[n % 10, 10 + $n, -n], noise(8) FROM generate_series(1, 100) n",
    );
    site.run("DELETE FROM t WHERE NOT tags @> '{0}'");
}

fn foreign_keys(site: &mut Site) {
    site.run("CREATE TABLE parent (id int PRIMARY KEY)");
    site.run("CREATE TABLE t (id int REFERENCES parent ON DELETE CASCADE, body bytea); CREATE INDEX ON t (id)");
    site.fill("INSERT INTO parent VALUES ($n); INSERT INTO t SELECT $n, noise(200) FROM generate_series(1, 4)");
    site.run("DELETE FROM parent");
}

fn partitions(site: &mut Site) {
    site.run("CREATE TABLE t (n int, body bytea) PARTITION BY LIST (n)");
    for n in 0..3 {
        site.run(&format!("CREATE TABLE t{n} PARTITION OF t FOR VALUES IN ({n})"));
    }
    site.fill("INSERT INTO t SELECT n % 3, noise(8) FROM generate_series(1, 100) n");
    for sql in
        ["ALTER TABLE t DETACH PARTITION t0", "DROP TABLE t0", "TRUNCATE t1", "DELETE FROM t"]
    {
        site.run(sql);
    }
}
