//! The extension `hypopg`: indexes that only EXPLAIN sees, and only in their session.

use crate::node;
use testkit::session::Session;
use testkit::{NodeProcess, output_of};

const TABLE: &str = "CREATE EXTENSION hypopg;
    CREATE TABLE t (id int PRIMARY KEY, a int, b text, tags int[], is_open bool);
    INSERT INTO t SELECT n, n % 500, 'x' || n, ARRAY[n % 100], n % 50 = 0 FROM generate_series(1, 2000) n";
const BY_A: &str = "SELECT id FROM t WHERE a = 3";

fn start() -> (NodeProcess, Session) {
    let node = node();
    let mut session = Session::connect(&node.server());
    session.run(TABLE);
    session.run("ANALYZE t");
    (node, session)
}

fn plan(session: &mut Session, sql: &str) -> String {
    session.run(&format!("EXPLAIN {sql}")).join("\n")
}

/// Returns the index's name.
fn imagine(session: &mut Session, on: &str) -> String {
    session
        .run(&format!("SELECT indexname FROM hypopg_create_index($$CREATE INDEX ON {on}$$)"))
        .remove(0)
}

#[test]
fn only_explain_in_its_own_session_sees_a_hypothetical_index() {
    let (node, mut session) = start();
    let name = imagine(&mut session, "t (a)");
    assert_eq!(name, "<14000>btree_t_a");
    assert!(plan(&mut session, BY_A).contains(&name));
    // The same text is in the plan cache by now.
    assert!(plan(&mut Session::connect(&node.server()), BY_A).contains("Seq Scan"));
    assert!(plan(&mut session, &format!("ANALYZE {BY_A}")).contains("Seq Scan"));
    assert_eq!(session.rows(BY_A), ["3", "503", "1003", "1503"]);
    session.run("INSERT INTO t (id, a) VALUES (0, 3)");
    assert_eq!(session.rows(BY_A).len(), 5);
    assert_eq!(session.rows("SELECT count(*) FROM pg_index WHERE indrelid = 't'::regclass"), ["1"]);

    // How tools plan a statement of pg_stat_statements.
    assert!(plan(&mut session, "(GENERIC_PLAN) SELECT * FROM t WHERE a = $1").contains(&name));
    session
        .run("PREPARE p AS SELECT * FROM t WHERE a = $1; SET plan_cache_mode = force_generic_plan");
    let generic = plan(&mut session, "EXECUTE p(NULL)");
    assert!(generic.contains(&name) && generic.contains("rows=4"), "{generic}");
    session.run(
        "CREATE FUNCTION plan_of(query text) RETURNS text LANGUAGE plpgsql AS $$
         DECLARE plan json; BEGIN EXECUTE 'EXPLAIN (FORMAT JSON) ' || query INTO plan; RETURN plan -> 0 -> 'Plan' ->> 'Index Name'; END $$",
    );
    assert_eq!(session.rows(&format!("SELECT plan_of('{BY_A}')")), [name]);

    session.run("SET hypopg.enabled = off");
    assert!(plan(&mut session, BY_A).contains("Seq Scan"));
    session.run("DISCARD ALL");
    assert_eq!(session.rows("SELECT count(*) FROM hypopg_list_indexes"), ["0"]);
}

#[test]
fn every_kind_of_index_can_be_imagined_and_then_made_real() {
    let (_node, mut session) = start();
    session.run(
        "CREATE TABLE p (a int, b int) PARTITION BY HASH (a);
         CREATE TABLE p0 PARTITION OF p FOR VALUES WITH (MODULUS 2, REMAINDER 0);
         CREATE TABLE p1 PARTITION OF p FOR VALUES WITH (MODULUS 2, REMAINDER 1);
         INSERT INTO p SELECT n, n FROM generate_series(1, 2000) n",
    );
    session.run("ANALYZE p");
    let mut sizes = Vec::new();
    for (on, query) in [
        ("t (a)", "UPDATE t SET b = '' WHERE a = 3"),
        ("t (a) WHERE is_open", "SELECT * FROM t WHERE is_open AND a = 50"),
        ("t (upper(b))", "SELECT * FROM t WHERE upper(b) = 'X7'"),
        ("t (a) INCLUDE (b)", "SELECT b FROM t WHERE a = 3"),
        ("t (a, b DESC)", "SELECT * FROM t ORDER BY a, b DESC LIMIT 3"),
        ("t USING gin (tags)", "SELECT * FROM t WHERE tags @> '{7}'"),
        ("p (b)", "SELECT * FROM p WHERE b = 7"),
    ] {
        let name = imagine(&mut session, on);
        let imagined = plan(&mut session, query);
        assert!(imagined.contains(&name) && !imagined.contains("Seq Scan"), "{imagined}");
        let of_it = |function: &str| format!("SELECT {function}(indexrelid) FROM hypopg()");
        sizes.push(session.rows(&of_it("hypopg_relation_size"))[0].parse::<u64>().unwrap());
        let definition = session.rows(&of_it("hypopg_get_indexdef")).remove(0);
        assert_eq!(session.run(&of_it("hypopg_drop_index"))[0], "t");
        session.run(&format!("BEGIN; {definition}"));
        let cost = |plan: &str| {
            plan.split("cost=").nth(1).map(|rest| rest.split(' ').next().map(str::to_owned))
        };
        assert_eq!(cost(&plan(&mut session, query)), cost(&imagined), "{definition}");
        session.run("ROLLBACK");
    }
    assert!(sizes[1] > 0 && sizes[1] * 20 < sizes[0] && sizes[0] < sizes[3], "{sizes:?}");

    session.fails("SELECT hypopg_create_index('CREATE INDEX ON t (nothing)')", "42703");
    imagine(&mut session, "t (a) WHERE is_open");
    session.run("ALTER TABLE t DROP COLUMN is_open");
    assert_eq!(session.rows("SELECT invalidated FROM hypopg_list_indexes"), ["t"]);
    assert!(plan(&mut session, BY_A).contains("Seq Scan"));
}

#[test]
fn a_hidden_index_is_hidden_only_from_explain() {
    let (_node, mut session) = start();
    session.run("CREATE INDEX by_a ON t (a)");
    let hide = "SELECT hypopg_hide_index('by_a'::regclass)";
    assert_eq!([session.rows(hide), session.rows(hide)], [["t"], ["f"]]);
    assert_eq!(
        session.rows("SELECT index_name FROM hypopg_hidden_indexes WHERE NOT is_hypo"),
        ["by_a"]
    );
    assert!(plan(&mut session, BY_A).contains("Seq Scan"));
    assert!(plan(&mut session, &format!("ANALYZE {BY_A}")).contains("by_a"));
    session.run("SELECT hypopg_unhide_all_indexes()");
    assert!(plan(&mut session, BY_A).contains("by_a"));
    session.fails("SELECT hypopg_hide_index('t_pkey'::regclass)", "0A000");
}

#[test]
fn estimates_need_the_right_to_read_the_whole_table() {
    let (_node, mut session) = start();
    session.run("ALTER SYSTEM SET privileges = 'enforced'");
    session.until("SHOW privileges", "enforced");
    session.run("CREATE ROLE ann; GRANT SELECT (id, a) ON t TO ann");
    let create = "SELECT hypopg_create_index($$CREATE INDEX ON t (a) WHERE b = 'x7'$$)";
    imagine(&mut session, "t (a)");
    let is_refused = |session: &mut Session| {
        session.run("SET ROLE ann");
        session.fails(create, "42501");
        session.fails("SELECT hypopg_relation_size(14000)", "42501");
        assert!(plan(session, BY_A).contains("Seq Scan"));
        session.run("RESET ROLE");
    };
    is_refused(&mut session);
    session.run(&format!("GRANT SELECT ON t TO ann; SET ROLE ann; {create}; RESET ROLE"));
    session
        .run("ALTER TABLE t ENABLE ROW LEVEL SECURITY; CREATE POLICY own ON t USING (id % 2 = 0)");
    is_refused(&mut session);
}

/// If the work for each index grew with their number, this would not end.
#[test]
fn a_join_is_planned_with_as_many_indexes_as_a_session_can_have() {
    let (_node, mut session) = start();
    session.run(
        "SELECT count(*) FROM hypopg_create_index(repeat('CREATE INDEX ON t ((a + 1), b);', 2384))",
    );
    session.fails("SELECT hypopg_create_index('CREATE INDEX ON t (a)')", "54000");
    let join = "SELECT * FROM t x JOIN t y ON x.a = y.id WHERE x.a + 1 = 3";
    assert!(plan(&mut session, join).contains("btree_t_expr_b"));
}

#[test]
fn the_indexes_of_partitions_count_as_query_memory() {
    let (_node, mut session) = start();
    session.run("CREATE TABLE p (a int) PARTITION BY LIST (a)");
    for n in 0..20 {
        session.run(&format!("CREATE TABLE p{n} PARTITION OF p FOR VALUES IN ({n})"));
    }
    session.run("SELECT count(*) FROM hypopg_create_index(repeat('CREATE INDEX ON p (a);', 100))");
    session.run("ALTER SYSTEM SET query_memory = '1MB'");
    session.until("SHOW query_memory", "1MB");
    session.fails("EXPLAIN SELECT * FROM p WHERE a = 1", "53200");
    session.run("SELECT hypopg_reset()");
    assert!(plan(&mut session, "SELECT * FROM p WHERE a = 1").contains("p1"));
}

#[test]
fn the_views_belong_to_the_extension() {
    let (node, mut session) = start();
    session.fails("DROP VIEW hypopg_list_indexes", "2BP01");
    session.run("CREATE SCHEMA tools; ALTER EXTENSION hypopg SET SCHEMA tools");
    assert_eq!(session.rows("SELECT count(*) FROM tools.hypopg_hidden_indexes"), ["0"]);
    let dump = output_of(node.server().command("pg_dump").arg("--schema-only")).unwrap();
    assert!(
        dump.contains("EXISTS hypopg WITH SCHEMA tools") && !dump.contains("CREATE VIEW"),
        "{dump}"
    );
    session.run("DROP EXTENSION hypopg; DROP SCHEMA tools");
}
