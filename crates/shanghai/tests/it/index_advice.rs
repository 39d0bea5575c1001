//! `shanghai.index_advice`: what it recommends, what it must not, and what it shows to whom.

use crate::consistency::has_three_replicas;
use crate::{binary, file, node};
use std::process::Command;
use testkit::session::Session;
use testkit::{NodeProcess, output_of};

/// The statements of one kind of advice, in alphabetical order.
fn advice(session: &mut Session, kind: &str) -> Vec<String> {
    session.rows(&format!(
        "SELECT statement FROM shanghai.index_advice WHERE kind = '{kind}' ORDER BY 1"
    ))
}

fn run_each(session: &mut Session, statements: &[&str]) {
    statements.iter().for_each(|sql| drop(session.commit(sql)));
}

#[test]
fn the_advice_replaces_the_indexes_of_the_web_shop() {
    let node = node();
    let mut python = Command::new("/usr/bin/python3");
    output_of(python.arg("-B").arg(file("tests/advice/shop.py")).arg(node.server().url())).unwrap();
}

#[test]
fn each_kind_of_condition_gets_its_index_unless_writes_outweigh_it() {
    let node = node();
    let session = &mut Session::connect(&node.server());
    run_each(
        session,
        &[
            "CREATE TABLE d (id int PRIMARY KEY, email text, doc jsonb, tags int[], done_at date, due int, m int, n int, half int)",
            "INSERT INTO d SELECT n, 'U' || n, jsonb_build_object('kind', n % 700), ARRAY[n % 800],
                 CASE WHEN n % 20 > 0 THEN current_date END, n, n % 998, n % 999, n % 10 FROM generate_series(1, 3000) n",
            "CREATE TABLE p (a int, b int) PARTITION BY LIST (a); CREATE TABLE p0 PARTITION OF p DEFAULT",
            "INSERT INTO p SELECT n, n FROM generate_series(1, 1000) n",
            "CREATE TABLE busy (id int PRIMARY KEY, v int)",
            "INSERT INTO busy SELECT n, n FROM generate_series(1, 1000) n",
            "ANALYZE",
            "SELECT * FROM d WHERE lower(email) = 'u5'",
            "SELECT * FROM d WHERE doc ->> 'kind' = '5'",
            "SELECT * FROM d WHERE tags && ARRAY[5]",
            "SELECT * FROM d WHERE done_at IS NULL ORDER BY due DESC LIMIT 5",
            // Neither index gains without the other.
            "DELETE FROM d WHERE m = 5000 OR n = 7000",
            // Its literal is a value, and no part of a key.
            "SELECT * FROM d WHERE abs(due - 5) < 1",
            "SELECT sum(length(email)) FROM d WHERE half = 1",
            "SELECT * FROM busy WHERE v = 3",
            "UPDATE busy SET v = v + 1",
            "UPDATE busy SET v = v + 1",
            // No node keeps an example of this one.
            "SET trace_interval = 0",
            "SELECT * FROM p WHERE b = 7",
        ],
    );
    let expected = [
        "d USING btree (((doc ->> 'kind'::text)))",
        "d USING btree (due) WHERE (done_at IS NULL)",
        "d USING btree (lower(email))",
        "d USING btree (m)",
        "d USING btree (n)",
        "d USING gin (tags)",
        "p USING btree (b)",
    ];
    let statements = advice(session, "missing");
    assert_eq!(statements, expected.map(|on| format!("CREATE INDEX ON public.{on}")));
    let gaining = "SELECT query FROM shanghai.index_advice JOIN pg_stat_statements ON queryid = ANY (queryids)
        WHERE table_name = 'p' AND gain_ms > 0 AND speedup > 2 AND size_bytes > 10000";
    assert_eq!(session.rows(gaining), ["SELECT * FROM p WHERE b = $1"]);
    statements.iter().for_each(|sql| drop(session.run(sql)));
    assert_eq!(session.rows("SELECT statement FROM shanghai.index_advice"), [""; 0]);
}

#[test]
fn redundant_indexes_and_bare_foreign_keys_are_named() {
    let node = node();
    let session = &mut Session::connect(&node.server());
    run_each(
        session,
        &[
            "CREATE TABLE parent (id int PRIMARY KEY);
             CREATE TABLE t (id int PRIMARY KEY, a int, b int, c int, bare int REFERENCES parent, served int REFERENCES parent);
             CREATE INDEX prefix ON t (a); CREATE INDEX wide ON t (a, b); CREATE INDEX twin ON t (a DESC, b DESC);
             CREATE INDEX of_key ON t (id); CREATE INDEX partial ON t (a) WHERE b > 0; CREATE UNIQUE INDEX unique_one ON t (b);
             CREATE INDEX by_b ON t (b, c); CREATE INDEX for_key ON t (served) WHERE served IS NOT NULL;
             CREATE INDEX in_key_order ON t (c); CREATE INDEX in_other_order ON t (c, a)",
            "INSERT INTO t SELECT n, n, n, n % 40 FROM generate_series(1, 3000) n",
            "ANALYZE",
            "SELECT * FROM t WHERE c = 1 ORDER BY id LIMIT 3",
        ],
    );
    assert_eq!(
        advice(session, "redundant"),
        ["of_key", "prefix", "twin"].map(|name| format!("DROP INDEX public.{name}"))
    );
    assert_eq!(advice(session, "foreign_key"), ["CREATE INDEX ON public.t USING btree (bare)"]);
    // They are too young.
    assert_eq!(advice(session, "unused"), [""; 0]);
    session.run("SET unused_index_age = 0");
    let unused = ["by_b", "in_other_order", "of_key", "partial", "prefix", "twin", "wide"];
    assert_eq!(advice(session, "unused"), unused.map(|name| format!("DROP INDEX public.{name}")));
}

#[test]
fn a_partition_keeps_the_indexes_that_it_needs() {
    let node = node();
    let session = &mut Session::connect(&node.server());
    run_each(
        session,
        &[
            // The partition is older than its table.
            "CREATE TABLE r (id int PRIMARY KEY); CREATE TABLE p1 (id int, a int, b int, c int REFERENCES r);
             CREATE TABLE p (id int, a int, b int, c int) PARTITION BY RANGE (id)",
            "ALTER TABLE p ATTACH PARTITION p1 DEFAULT",
            "CREATE INDEX narrow ON p1 (a); CREATE INDEX wide ON p (a, b); CREATE INDEX for_key ON p (c)",
            "INSERT INTO p SELECT n, n, n FROM generate_series(1, 1000) n",
            "ANALYZE p",
            "SELECT * FROM p WHERE a = 5",
        ],
    );
    assert_eq!(advice(session, "redundant"), ["DROP INDEX public.narrow"]);
    // Now the wide one goes, so it cannot stand in for the narrow one.
    session.run("SET unused_index_age = 0");
    assert_eq!(
        session.rows("SELECT statement FROM shanghai.index_advice"),
        ["DROP INDEX public.wide"]
    );
}

#[test]
fn a_role_learns_nothing_of_what_it_may_not_read() {
    let node = node();
    let session = &mut Session::connect(&node.server());
    session.run("ALTER SYSTEM SET privileges = 'enforced'");
    session.until("SHOW privileges", "enforced");
    session.run("CREATE ROLE ann; CREATE ROLE bob; GRANT CREATE ON SCHEMA public TO bob");
    for table in ["open", "closed", "by_column", "by_row"] {
        session.run(&format!(
            "CREATE TABLE {table} (id int PRIMARY KEY, a int, b int, c int);
             INSERT INTO {table} SELECT n, n, n, n FROM generate_series(1, 1000) n;
             CREATE INDEX ON {table} (id); GRANT SELECT ON {table} TO bob"
        ));
    }
    run_each(
        session,
        &[
            "GRANT SELECT ON open, by_row TO ann; GRANT SELECT (id, a) ON by_column TO ann;
             ALTER TABLE by_row ENABLE ROW LEVEL SECURITY; CREATE POLICY even ON by_row USING (id % 2 = 0);
             CREATE VIEW window_on_closed AS SELECT * FROM closed; GRANT SELECT ON window_on_closed TO ann",
            "ANALYZE",
            "SET ROLE ann",
            "SELECT * FROM open WHERE a = 1",
            "SELECT a FROM by_column WHERE a = 1",
            "SELECT * FROM by_row WHERE a = 1",
            "SELECT * FROM window_on_closed WHERE a = 1",
            "SET ROLE bob",
            "SELECT * FROM open WHERE b = 1",
            "CREATE FUNCTION bobs(n int) RETURNS int IMMUTABLE LANGUAGE plpgsql AS $$
             BEGIN IF current_user <> 'bob' THEN PERFORM set_config('test.ran_as', current_user, false); END IF; RETURN n; END $$",
            "SELECT * FROM open WHERE bobs(c) = bobs(1)",
            "SET ROLE ann",
        ],
    );
    let all = "SELECT kind || ' ' || table_name || coalesce(substring(statement FROM ' \\(.*'), '') FROM shanghai.index_advice ORDER BY 1";
    assert_eq!(session.rows(all), ["missing open (a)", "redundant open"]);
    session.run("RESET ROLE; GRANT pg_read_all_stats TO ann; SET ROLE ann");
    assert_eq!(session.rows(all), ["missing open (a)", "missing open (b)", "redundant open"]);
    session.run("RESET ROLE");
    let missing = [
        "by_column USING btree (a)",
        "by_row USING btree (a)",
        "closed USING btree (a)",
        "open USING btree (a)",
        "open USING btree (b)",
    ];
    assert_eq!(
        advice(session, "missing"),
        missing.map(|on| format!("CREATE INDEX ON public.{on}"))
    );
    assert_eq!(session.rows("SELECT current_setting('test.ran_as', true) IS NULL"), ["t"]);

    // It takes no lock.
    let mut holder = Session::connect(&node.server());
    holder.run("BEGIN; LOCK TABLE open");
    assert_eq!(advice(session, "missing").len(), missing.len());
}

#[test]
fn all_nodes_count_and_a_lost_count_makes_no_index_unused() {
    let mut nodes = NodeProcess::cluster(binary(), 3, &[]);
    nodes.iter_mut().for_each(NodeProcess::wait_ready);
    has_three_replicas(&nodes[0].server());
    let [mut first, mut other] = [0, 2].map(|at| Session::connect(&nodes[at].server()));
    run_each(
        &mut first,
        &[
            "CREATE TABLE t (id int PRIMARY KEY, a int, b int, c int); CREATE INDEX used ON t (a); CREATE INDEX idle ON t (b)",
            "INSERT INTO t SELECT n, n, n, n FROM generate_series(1, 1000) n",
            "ANALYZE t",
            "CREATE TABLE events (id bigserial PRIMARY KEY, token uuid UNIQUE DEFAULT gen_random_uuid(), n int)",
            "SELECT pg_stat_statements_reset()",
        ],
    );
    // The advisor cannot see the first statement, so only the other node's counter knows of its scan.
    run_each(
        &mut other,
        &["DO $$ BEGIN PERFORM * FROM t WHERE a = 1; END $$", "SELECT * FROM t WHERE c = 1"],
    );
    first.run("SET unused_index_age = 0");
    first.until(
        "SELECT string_agg(index_name, ' ') FROM shanghai.index_advice WHERE kind = 'unused'",
        "idle",
    );
    assert_eq!(advice(&mut first, "missing"), ["CREATE INDEX ON public.t USING btree (c)"]);

    assert_eq!(advice(&mut first, "hot_key"), [""; 0]);
    // However slow the machine is, the rate is reached in the end.
    let mut rows = 100;
    while advice(&mut first, "hot_key").is_empty() {
        assert!(rows <= 1600, "no key is hot");
        for _ in 0..100 {
            other.commit(&format!("INSERT INTO events (n) SELECT generate_series(1, {rows})"));
        }
        rows *= 2;
    }
    let sharding = "ALTER INDEX public.events_pkey SET (shards = 8)";
    assert_eq!(advice(&mut first, "hot_key"), [sharding]);
    first.commit(sharding);
    assert_eq!(advice(&mut first, "hot_key"), [""; 0]);

    let before = first.rows("SELECT now()").remove(0);
    nodes[2].kill9();
    assert_eq!(advice(&mut first, "unused"), [""; 0]);
    nodes[2].start();
    nodes[2].wait_ready();
    first.until(
        &format!("SELECT bool_and(unused_since > '{before}') FROM shanghai.index_advice"),
        "t",
    );
}

/// Otherwise the index that is advised for such a page would be read from its start.
#[test]
fn a_page_that_sends_its_bound_twice_starts_at_the_bound() {
    let node = node();
    let session = &mut Session::connect(&node.server());
    session.run(
        "CREATE TABLE t (id int PRIMARY KEY, at int); CREATE INDEX ON t (at);
         INSERT INTO t SELECT n, n / 2 FROM generate_series(1, 2000) n",
    );
    session.run("ANALYZE t");
    session.run(
        "PREPARE page AS SELECT id FROM t WHERE at > $1 OR (at = $2 AND id > $3) ORDER BY at, id LIMIT 2",
    );
    // Each plan is cached, and must serve only the values that it is right for.
    for (values, ids) in [
        ("500, 500, 1000", ["1001", "1002"]),
        ("500, 7, 14", ["15", "1002"]),
        ("500, NULL, 0", ["1002", "1003"]),
        ("600, 600, 0", ["1200", "1201"]),
    ] {
        assert_eq!(session.rows(&format!("EXECUTE page({values})")), ids, "{values}");
    }
    let plan = session.run("EXPLAIN EXECUTE page(500, 500, 1000)").join("\n");
    assert!(plan.contains("Index Cond: (at >= $1)"), "{plan}");
}
