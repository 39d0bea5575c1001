//! Probes each row of the table in docs/design/security.md.

use super::{cluster, login, node, session, wait_for_replica};
use crate::consistency::{ask, until};
use crate::file;
use std::collections::{BTreeMap, BTreeSet};
use testkit::{Server, psql};

const SUPERUSER: &str = "shanghai";

/// What `owner` makes in a schema of its own before each case.
const TABLE: &str = "CREATE TABLE t (id int PRIMARY KEY, n int); INSERT INTO t VALUES (1, 1)";

/// A place, more that `owner` makes, and what a superuser then runs, one statement on each line.
#[rustfmt::skip]
const CASES: &[(&str, &str, &str)] = &[
    ("Query", "", "SELECT probe(n) FROM t"),
    ("Query", "CREATE VIEW v AS SELECT probe(n) FROM t", "TABLE v"),
    ("Query", "CREATE AGGREGATE a(int) (sfunc = probe_step, stype = int)", "SELECT a(n) FROM t"),
    ("Query", "CREATE DOMAIN d int CHECK (probe(VALUE) > 0)", "SELECT n::d FROM t"),
    ("Query", "CREATE PROCEDURE p() LANGUAGE sql AS 'SELECT report()'", "CALL p()"),
    ("Query", "", "DO 'BEGIN PERFORM report(); END'"),
    ("Query", "GRANT ALL ON t TO visitor; ALTER TABLE t ENABLE ROW LEVEL SECURITY; CREATE POLICY p ON t USING (probe(n) > 0)", "visitor: TABLE t"),
    ("Write", "ALTER TABLE t ALTER n SET DEFAULT probe(1)", "INSERT INTO t VALUES (2)"),
    ("Write", "ALTER TABLE t ADD CHECK (probe(n) > 0)", "UPDATE t SET n = 2"),
    ("Write", "ALTER TABLE t ADD g int GENERATED ALWAYS AS (probe(n)) STORED", "UPDATE t SET n = 2"),
    ("Write", "CREATE INDEX ON t (probe(n))", "INSERT INTO t VALUES (2, 2)"),
    ("Write", "CREATE TABLE p (n int) PARTITION BY LIST (probe(n)); CREATE TABLE p1 PARTITION OF p DEFAULT", "INSERT INTO p VALUES (1)"),
    ("Write", "CREATE TRIGGER x BEFORE DELETE ON t FOR EACH ROW EXECUTE FUNCTION probe_trigger()", "DELETE FROM t"),
    ("Write", "CREATE TRIGGER x AFTER UPDATE ON t FOR EACH ROW WHEN (probe(NEW.n) > 0) EXECUTE FUNCTION nothing()", "UPDATE t SET n = 2"),
    ("Write", "CREATE TABLE c (id int REFERENCES t ON DELETE CASCADE); INSERT INTO c VALUES (1); CREATE TRIGGER x AFTER DELETE ON c FOR EACH ROW EXECUTE FUNCTION probe_trigger()", "DELETE FROM t"),
    ("New value of a column", "", "ALTER TABLE t ALTER n TYPE bigint USING probe(n)"),
    ("New value of a column", "", "ALTER TABLE t ADD m int DEFAULT probe(1)"),
    ("SECURITY DEFINER", "CREATE FUNCTION f() RETURNS void SECURITY DEFINER LANGUAGE sql AS 'SELECT report()'", "SELECT f()"),
    ("Index build", "", "CREATE INDEX ON t (probe(n))"),
    ("Index build", "", "CREATE INDEX ON t (n) WHERE probe(n) > 0"),
    ("Index build", "", "CREATE INDEX CONCURRENTLY ON t (probe(n))"),
    ("Index build", "", "CREATE INDEX ON t USING gin ((ARRAY[probe(n)]))"),
    ("Index build", "", "ALTER TABLE t ADD EXCLUDE (probe(n) WITH =)"),
    ("Index build", "CREATE TABLE p (LIKE t) PARTITION BY LIST (id); CREATE INDEX ON p (probe(n))", "ALTER TABLE p ATTACH PARTITION t DEFAULT"),
    ("Rewrite", "CREATE INDEX ON t (probe(n))", "ALTER TABLE t ADD r float DEFAULT random()"),
    ("Rewrite", "CREATE INDEX ON t USING gin ((ARRAY[probe(n)]))", "ALTER TABLE t ALTER id TYPE bigint"),
    ("Rewrite", "ALTER TABLE t ADD CHECK (probe(n::int) > 0)", "ALTER TABLE t ALTER n TYPE bigint"),
    ("Rewrite", "ALTER TABLE t ADD g int GENERATED ALWAYS AS (probe(n)) STORED", "ALTER TABLE t ALTER id TYPE bigint"),
    ("Validation", "", "ALTER TABLE t ADD CHECK (probe(n) > 0)"),
    ("Validation", "ALTER TABLE t ADD CONSTRAINT c CHECK (probe(n) > 0) NOT VALID", "ALTER TABLE t VALIDATE CONSTRAINT c"),
    ("Validation", "CREATE TABLE p (LIKE t) PARTITION BY LIST (probe(n))", "ALTER TABLE p ATTACH PARTITION t FOR VALUES IN (1)"),
    ("Validation", "CREATE TABLE p (LIKE t) PARTITION BY LIST (probe(n)); ALTER TABLE p ATTACH PARTITION t DEFAULT", "CREATE TABLE p2 PARTITION OF p FOR VALUES IN (2)"),
    ("Domain validation", "CREATE DOMAIN d int; CREATE TABLE u AS SELECT 1::d; ALTER DOMAIN d ADD CONSTRAINT c CHECK (probe(VALUE) > 0) NOT VALID", "ALTER DOMAIN d VALIDATE CONSTRAINT c"),
    ("Materialized view", "CREATE MATERIALIZED VIEW m AS SELECT probe(n) FROM t", "REFRESH MATERIALIZED VIEW m"),
    ("Materialized view", "CREATE MATERIALIZED VIEW m AS TABLE t; CREATE INDEX ON m (probe(n))", "REFRESH MATERIALIZED VIEW m"),
    ("Materialized view", "CREATE MATERIALIZED VIEW m AS SELECT id, probe(n) FROM t; CREATE UNIQUE INDEX ON m (id)", "REFRESH MATERIALIZED VIEW CONCURRENTLY m"),
    ("Materialized view", "", "owner: CREATE MATERIALIZED VIEW m AS SELECT probe(n) FROM t"),
    ("Cascade to the same owner", "CREATE TABLE c (id int REFERENCES t ON DELETE CASCADE); INSERT INTO c VALUES (1); CREATE TRIGGER x BEFORE DELETE ON c FOR EACH ROW EXECUTE FUNCTION probe_trigger()", "DELETE FROM t"),
    ("Cascade to another owner", "CREATE TABLE c (id int REFERENCES parent ON DELETE CASCADE); INSERT INTO c VALUES (1); CREATE TRIGGER x BEFORE DELETE ON c FOR EACH ROW EXECUTE FUNCTION probe_trigger()", "DELETE FROM parent"),
    ("Cascade to another owner", "CREATE TABLE c (id int REFERENCES parent ON DELETE CASCADE); INSERT INTO c VALUES (1); CREATE TRIGGER x AFTER DELETE ON c FOR EACH ROW EXECUTE FUNCTION probe_trigger()", "DELETE FROM parent"),
    ("Cascade to another owner", "CREATE TABLE c (id int REFERENCES parent ON DELETE CASCADE); INSERT INTO c VALUES (1); CREATE TRIGGER x BEFORE DELETE ON c EXECUTE FUNCTION probe_trigger(); CREATE TRIGGER y AFTER DELETE ON c EXECUTE FUNCTION probe_trigger()", "DELETE FROM parent"),
    ("Cascade to another owner", "CREATE TABLE c (id int REFERENCES parent ON DELETE CASCADE); INSERT INTO c VALUES (1); CREATE CONSTRAINT TRIGGER x AFTER DELETE ON c INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION probe_trigger()", "DELETE FROM parent"),
    ("Cascade to another owner", "CREATE TABLE c (id int REFERENCES parent ON UPDATE CASCADE CHECK (probe(id) > 0)); INSERT INTO c VALUES (1); CREATE INDEX ON c (probe(id))", "UPDATE parent SET id = 2"),
    ("Cascade to another owner", "CREATE TABLE c (id int DEFAULT nullif(probe(1), 1) REFERENCES parent ON DELETE SET DEFAULT); INSERT INTO c VALUES (1)", "DELETE FROM parent"),
    ("Cascade to another owner", "CREATE TABLE c (id int PRIMARY KEY REFERENCES parent ON DELETE CASCADE); CREATE TABLE cc (id int REFERENCES c ON DELETE CASCADE); INSERT INTO c VALUES (1); INSERT INTO cc VALUES (1); CREATE TRIGGER x AFTER DELETE ON cc FOR EACH ROW EXECUTE FUNCTION probe_trigger()", "DELETE FROM parent"),
    ("Cascade to another owner", "CREATE TABLE c (id int REFERENCES parent); CREATE TRIGGER x BEFORE TRUNCATE ON c EXECUTE FUNCTION probe_trigger(); CREATE TRIGGER y AFTER TRUNCATE ON c EXECUTE FUNCTION probe_trigger()", "TRUNCATE parent CASCADE"),
    ("Deferred trigger", DEFERRING, "SELECT f()"),
    ("Deferred trigger", DEFERRING, "BEGIN\nSELECT f()\nSET CONSTRAINTS ALL IMMEDIATE\nCOMMIT"),
    ("Deferred exclusion", "ALTER TABLE t ADD EXCLUDE (probe(n) WITH =) INITIALLY DEFERRED; CREATE FUNCTION f() RETURNS void SECURITY DEFINER LANGUAGE sql AS 'INSERT INTO t VALUES (2, 2); DELETE FROM seen'", "BEGIN\nSELECT f()\nRESET app.left_behind\nCOMMIT"),
    ("Cursor", "CREATE FUNCTION f() RETURNS refcursor SECURITY DEFINER LANGUAGE plpgsql AS $$ DECLARE c refcursor := 'c'; BEGIN OPEN c FOR SELECT probe(n) FROM t; RETURN c; END $$", "BEGIN\nSELECT f()\nFETCH c\nCOMMIT"),
];

const DEFERRING: &str = "
    CREATE CONSTRAINT TRIGGER x AFTER DELETE ON t INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION probe_trigger();
    CREATE FUNCTION f() RETURNS void SECURITY DEFINER LANGUAGE sql AS 'DELETE FROM t'";

const SEEN: &str = "SELECT string_agg(DISTINCT role || ': ' || allowed, '; ') FROM seen";

struct Documented {
    is_callers: bool,
    restriction: String,
}

impl Documented {
    /// What `SEEN` should answer.
    fn expected(&self, caller: &str) -> String {
        let role = if self.is_callers { caller } else { "owner" };
        let allowed = match &*self.restriction {
            "None" if role == SUPERUSER => {
                "defer hold listen prepare superuser superuser_by_reset temporary"
            }
            "None" => "defer hold listen prepare temporary",
            "May defer" => "defer",
            "Full" => "",
            other => panic!("no restriction is called {other}"),
        };
        format!("{role}: {allowed}").trim().to_owned()
    }
}

fn documented() -> BTreeMap<String, Documented> {
    let page = std::fs::read_to_string(file("docs/design/security.md")).unwrap();
    let rows = page.lines().skip_while(|line| !line.starts_with("| Place |")).skip(2);
    let rows = rows.take_while(|line| !line.is_empty()).map(|line| {
        let cells: Vec<&str> = line.split('|').map(str::trim).collect();
        let row =
            Documented { is_callers: cells[3] == "The caller", restriction: cells[4].to_owned() };
        (cells[1].to_owned(), row)
    });
    rows.collect()
}

/// Makes a schema for `owner`, with a superuser's table `parent` that `owner` may only reference.
fn set_up(superuser: &Server, schema: &str, objects: &str) {
    psql(
        superuser,
        &format!(
            "CREATE SCHEMA {schema} AUTHORIZATION owner; GRANT USAGE ON SCHEMA {schema} TO visitor;
             SET search_path = {schema}, public;
             CREATE TABLE parent (id int PRIMARY KEY); INSERT INTO parent VALUES (1); GRANT REFERENCES ON parent TO owner;
             SET ROLE owner; {TABLE}; {objects}"
        ),
    );
    psql(superuser, "DELETE FROM seen");
}

#[test]
fn every_documented_place_has_a_case() {
    let tested: BTreeSet<&str> =
        CASES.iter().map(|case| case.0).chain(["Merge", "Subscription", "Expiry"]).collect();
    assert_eq!(documented().keys().map(String::as_str).collect::<BTreeSet<_>>(), tested);
}

#[test]
fn each_place_runs_code_with_its_documented_role_and_restriction() {
    let (node, documented) = (node(), documented());
    let superuser = node.server();
    psql(&superuser, include_str!("probe.sql"));
    let mut wrong = Vec::new();
    for (number, (place, objects, statements)) in CASES.iter().enumerate() {
        set_up(&superuser, &format!("s{number}"), objects);
        let (caller, statements) = statements.split_once(": ").unwrap_or((SUPERUSER, statements));
        let script = format!(
            "SET search_path = s{number}, public\n{statements}\nSELECT current_setting('app.left_behind', true) IS NOT DISTINCT FROM 'yes'"
        );
        let has_left_setting = ask(&login(&superuser, caller), &script).0;
        let place = &documented[*place];
        let got = (ask(&superuser, SEEN).0.unwrap(), has_left_setting);
        let is_left = if place.restriction == "None" { "t" } else { "f" };
        let expected = (place.expected(caller), Ok(is_left.to_owned()));
        if got != expected {
            wrong.push(format!("{objects}; {statements}\n  {got:?}, not {expected:?}"));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn merges_and_resolutions_run_code_as_the_tables_owner() {
    let (nodes, expected) = (cluster(), documented()["Merge"].expected(SUPERUSER));
    let superuser = nodes[0].server();
    psql(&superuser, include_str!("probe.sql"));
    for (number, code) in [
        "ALTER TABLE t ADD CHECK (probe(n) > 0)",
        "CREATE INDEX ON t (probe(n))",
        "ALTER TABLE t ADD g int GENERATED ALWAYS AS (probe(n)) STORED",
        // The trigger is queued by the check, and would fire at the merge's COMMIT.
        "CREATE TABLE b (id int); CREATE CONSTRAINT TRIGGER x AFTER INSERT ON b INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION probe_trigger();
         CREATE FUNCTION plant() RETURNS bool LANGUAGE plpgsql SET search_path FROM CURRENT AS $$
           BEGIN IF current_setting('consistency') <> 'eventual' THEN INSERT INTO b VALUES (1); END IF; RETURN true; END $$;
         ALTER TABLE t ADD CHECK (plant()) NOT VALID",
    ]
    .into_iter()
    .enumerate()
    {
        let schema = format!("s{number}");
        let strategy = "ALTER TABLE t ADD UNIQUE (n); ALTER TABLE t SET (conflict_resolution = 'manual')";
        set_up(&superuser, &schema, &format!("{code}; {strategy}"));
        let (table, writer) = (format!("{schema}.t"), login(&nodes[2].server(), "owner"));
        wait_for_replica(&writer, &table);
        let write = |row| format!("SET consistency = eventual\nINSERT INTO {table} VALUES ({row})");
        ask(&writer, &write("2, 2")).0.unwrap();
        until("the merge", &superuser, &format!("SELECT count(*) FROM {table}"), |rows| rows == "2");
        assert_eq!(ask(&superuser, SEEN).0.unwrap(), expected, "{code}");

        // The open transaction holds the merge back until its row conflicts.
        let mut holder = session(&superuser);
        holder.query(&format!("BEGIN; INSERT INTO {table} VALUES (3, 3)")).unwrap();
        ask(&writer, &write("3, 4")).0.unwrap();
        holder.query("COMMIT; DELETE FROM seen").unwrap();
        let open = "FROM shanghai.conflicts WHERE is_open";
        until("the conflict", &superuser, &format!("SELECT count(*) {open}"), |count| count == "1");
        psql(&superuser, &format!("SELECT shanghai.resolve_conflict(id, 'ours') {open}"));
        assert_eq!(ask(&superuser, SEEN).0.unwrap(), expected, "resolving: {code}");
    }
}

#[test]
fn subscriptions_and_expiry_run_code_as_the_tables_owner() {
    let (node, documented) = (node(), documented());
    let superuser = node.server();
    psql(&superuser, include_str!("probe.sql"));
    set_up(
        &superuser,
        "s",
        "CREATE TRIGGER x AFTER INSERT OR DELETE ON t FOR EACH ROW EXECUTE FUNCTION probe_trigger(); ALTER TABLE t ENABLE ALWAYS TRIGGER x",
    );
    psql(&superuser, "CREATE DATABASE source");
    let source = superuser.with_database("source");
    psql(
        &source,
        "CREATE SCHEMA s; CREATE TABLE s.t AS SELECT 2 id, 2 n; CREATE PUBLICATION p FOR TABLE s.t",
    );
    psql(&source, "SELECT pg_create_logical_replication_slot('s', 'pgoutput')");
    let subscribe = format!(
        "CREATE SUBSCRIPTION s CONNECTION '{}' PUBLICATION p WITH (create_slot = false)",
        source.url()
    );
    for (place, start, rows) in [
        ("Subscription", &*subscribe, "2"),
        ("Expiry", "ALTER TABLE s.t SET (ttl_expiration_expression = 'to_timestamp(n)')", "0"),
    ] {
        psql(&superuser, start);
        until(place, &superuser, "SELECT count(*) FROM s.t", |count| count == rows);
        assert_eq!(
            ask(&superuser, SEEN).0.unwrap(),
            documented[place].expected(SUPERUSER),
            "{place}"
        );
        psql(&superuser, "DELETE FROM seen");
    }
}
