//! A role must not reach a function that it may not call, nor put its own objects into another role's code.

use super::{assert_denied, login, node};
use crate::consistency::ask;
use testkit::psql;

#[test]
fn a_wrapper_does_not_run_a_function_that_its_caller_may_not() {
    let node = node();
    let (superuser, owner) = (node.server(), login(&node.server(), "owner"));
    psql(
        &superuser,
        "CREATE USER owner; GRANT CREATE ON SCHEMA public TO owner; CREATE SCHEMA closed;
         CREATE FUNCTION revoked(n int) RETURNS int IMMUTABLE LANGUAGE sql AS 'SELECT n + 4711';
         CREATE FUNCTION opaque(n int) RETURNS int IMMUTABLE LANGUAGE plpgsql AS 'BEGIN RETURN n + 4711; END';
         CREATE FUNCTION closed.hidden(n int) RETURNS int IMMUTABLE LANGUAGE sql AS 'SELECT n + 4711';
         REVOKE ALL ON FUNCTION revoked, opaque FROM PUBLIC",
    );
    for callee in ["revoked", "opaque", "closed.hidden"] {
        let objects = format!(
            "BEGIN; SET check_function_bodies = off; CREATE TABLE t (n int); INSERT INTO t VALUES (1); \
             CREATE FUNCTION wrap(n int) RETURNS int IMMUTABLE LANGUAGE sql AS 'SELECT {callee}(n)'"
        );
        for statements in [
            "CREATE INDEX ON t (wrap(n))",
            "CREATE INDEX ON t (n) WHERE wrap(n) > 0",
            "CREATE TABLE u (n int); CREATE INDEX ON u (wrap(n)); INSERT INTO u VALUES (1)",
            "CREATE TABLE p (n int) PARTITION BY LIST (wrap(n)); CREATE TABLE q PARTITION OF p DEFAULT; INSERT INTO p VALUES (1)",
            "ALTER TABLE t ADD m int DEFAULT wrap(1)",
            "ALTER TABLE t ADD m int GENERATED ALWAYS AS (wrap(n)) STORED",
            "ALTER TABLE t ADD CHECK (wrap(n) > 0)",
            "ALTER TABLE t ALTER n TYPE bigint USING wrap(n)",
            "CREATE DOMAIN d int; CREATE TABLE u AS SELECT 1::d; ALTER DOMAIN d ADD CHECK (wrap(VALUE) > 0)",
            "CREATE TRIGGER x AFTER UPDATE ON t FOR EACH ROW WHEN (wrap(NEW.n) > 0) EXECUTE FUNCTION suppress_redundant_updates_trigger(); UPDATE t SET n = 2",
        ] {
            assert_denied(&owner, &format!("{objects}\n{statements}"));
        }
    }
}

#[test]
fn a_revoke_reaches_an_index_that_has_inlined_the_function() {
    let node = node();
    let (superuser, owner) = (node.server(), login(&node.server(), "owner"));
    psql(
        &superuser,
        "CREATE USER owner; GRANT CREATE ON SCHEMA public TO owner;
         CREATE FUNCTION f(n int) RETURNS int IMMUTABLE LANGUAGE sql AS 'SELECT n + 1';
         CREATE FUNCTION step(state int, n int) RETURNS int LANGUAGE plpgsql AS 'BEGIN RETURN n; END';
         CREATE AGGREGATE latest(int) (sfunc = step, stype = int); REVOKE ALL ON FUNCTION step FROM PUBLIC",
    );
    psql(&owner, "CREATE TABLE t (n int); CREATE INDEX ON t (f(n)); INSERT INTO t VALUES (1)");
    psql(&superuser, "REVOKE ALL ON FUNCTION f FROM PUBLIC");
    assert_denied(&owner, "INSERT INTO t VALUES (2)");
    psql(&superuser, "GRANT ALL ON FUNCTION f TO owner");
    psql(&owner, "INSERT INTO t VALUES (2)");
    let by_index = "SET enable_seqscan = off\nSELECT latest(n) FROM t WHERE f(n) = 3";
    assert_eq!(ask(&owner, by_index).0.unwrap(), "2");
}

#[test]
fn a_caller_cannot_capture_the_names_in_a_cascades_trigger() {
    let node = node();
    let (superuser, visitor) = (node.server(), login(&node.server(), "visitor"));
    psql(
        &superuser,
        "CREATE USER visitor; CREATE SCHEMA mine AUTHORIZATION visitor;
         CREATE TABLE parent (id int PRIMARY KEY); CREATE TABLE child (id int REFERENCES parent ON DELETE CASCADE);
         INSERT INTO parent VALUES (1), (2); INSERT INTO child VALUES (1), (2); GRANT ALL ON parent TO visitor;
         CREATE TABLE audit (role text);
         CREATE FUNCTION log() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN INSERT INTO audit VALUES (current_user); RETURN OLD; END';
         CREATE TRIGGER log BEFORE DELETE ON child FOR EACH ROW EXECUTE FUNCTION log()",
    );
    for (id, schema) in [(1, "pg_temp"), (2, "mine")] {
        let script = format!(
            "SET search_path = mine, public\nCREATE TABLE {schema}.audit (role text)\n\
             DELETE FROM parent WHERE id = {id}\nSELECT count(*) FROM {schema}.audit"
        );
        assert_eq!(ask(&visitor, &script).0.unwrap(), "0", "{schema}");
    }
    assert_eq!(
        psql(&superuser, "SELECT string_agg(role, ' ') FROM audit").trim(),
        "shanghai shanghai"
    );
}
