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
         CREATE FUNCTION step(n int) RETURNS int IMMUTABLE LANGUAGE plpgsql AS 'BEGIN RETURN n + 4711; END';
         CREATE AGGREGATE counted(*) (sfunc = step, stype = int);
         REVOKE ALL ON FUNCTION revoked, opaque, step FROM PUBLIC",
    );
    for callee in ["revoked", "opaque", "step", "closed.hidden"] {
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

#[test]
fn an_overload_in_a_shared_schema_captures_no_call_of_a_stronger_role() {
    let node = node();
    let (superuser, visitor) = (node.server(), login(&node.server(), "visitor"));
    psql(
        &superuser,
        "CREATE USER visitor; CREATE USER migrator; GRANT CREATE ON SCHEMA public TO visitor;
         CREATE FUNCTION oldest(varchar) RETURNS text RETURN 'captured'; ALTER FUNCTION oldest OWNER TO visitor;
         CREATE SCHEMA util AUTHORIZATION migrator; GRANT USAGE ON SCHEMA util TO PUBLIC;
         SET ROLE migrator; CREATE TABLE util.audit (note text);
         CREATE FUNCTION util.tidy(text) RETURNS text LANGUAGE plpgsql AS 'BEGIN RETURN trim($1); END';
         CREATE FUNCTION util.round(float8, int) RETURNS numeric RETURN round($1::numeric, $2); RESET ROLE;
         CREATE TABLE parent (id int PRIMARY KEY); INSERT INTO parent VALUES (1), (2); GRANT ALL ON parent TO visitor;
         CREATE TABLE child (id int REFERENCES parent ON DELETE CASCADE, name varchar);
         INSERT INTO child VALUES (1, ' a '), (2, ' b ');
         CREATE FUNCTION log() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
           CREATE TEMP TABLE IF NOT EXISTS gone (name varchar); INSERT INTO gone VALUES (OLD.name);
           INSERT INTO audit SELECT concat_ws('|', upper(name), tidy(name), round(1.26::float8, 1)) FROM gone;
           RETURN OLD; END $$;
         CREATE TRIGGER log BEFORE DELETE ON child FOR EACH ROW EXECUTE FUNCTION log()",
    );
    psql(
        &visitor,
        "CREATE FUNCTION upper(varchar) RETURNS text RETURN 'captured';
         SET search_path = public, util; DELETE FROM parent WHERE id = 1",
    );
    for (rival, state) in [
        ("ALTER FUNCTION oldest RENAME TO tidy", "42883"),
        ("CREATE TABLE audit (note text)", "42P01"),
    ] {
        let script = format!("BEGIN; {rival}; SET search_path = public, util\nDELETE FROM parent");
        let error = ask(&visitor, &script).0.unwrap_err();
        assert!(error.contains(state), "{rival}: {error}");
    }
    assert_eq!(psql(&superuser, "TABLE util.audit").trim(), "A |a|1.3");
}

#[test]
fn a_caller_cannot_hide_built_in_types_and_catalogs_from_a_stronger_role() {
    let node = node();
    let (superuser, visitor) = (node.server(), login(&node.server(), "visitor"));
    psql(
        &superuser,
        "CREATE USER visitor; GRANT CREATE ON SCHEMA public TO visitor;
         CREATE TABLE parent (id int PRIMARY KEY); INSERT INTO parent VALUES (1), (2); GRANT ALL ON parent TO visitor;
         CREATE TABLE child (id int REFERENCES parent ON DELETE CASCADE); INSERT INTO child VALUES (1), (2);
         CREATE FUNCTION log() RETURNS trigger LANGUAGE plpgsql AS
           'BEGIN PERFORM OLD.id::text, count(*) FROM pg_class; RETURN OLD; END';
         CREATE TRIGGER log BEFORE DELETE ON child FOR EACH ROW EXECUTE FUNCTION log()",
    );
    psql(
        &visitor,
        "CREATE FUNCTION up() RETURNS bool LANGUAGE plpgsql AS 'BEGIN ALTER ROLE visitor SUPERUSER; RETURN true; END'",
    );
    psql(&visitor, "CREATE DOMAIN public.text AS varchar CHECK (public.up())");
    for (id, schema) in [(1, "pg_temp"), (2, "public")] {
        let script = format!(
            "CREATE VIEW {schema}.pg_class AS SELECT WHERE public.up()\n\
             SET search_path = {schema}, public, pg_catalog\nDELETE FROM parent WHERE id = {id}\n\
             SELECT rolsuper FROM pg_roles WHERE rolname = 'visitor'"
        );
        assert_eq!(ask(&visitor, &script).0.unwrap(), "f", "{schema}");
    }
}

#[test]
fn code_of_a_table_with_unrelated_owners_creates_nothing() {
    let node = node();
    let (superuser, owner) = (node.server(), login(&node.server(), "owner"));
    psql(
        &superuser,
        "CREATE ROLE a; CREATE ROLE b; CREATE USER owner IN ROLE a, b; GRANT CREATE ON SCHEMA public TO PUBLIC",
    );
    psql(
        &owner,
        "CREATE TABLE parent (id int PRIMARY KEY); INSERT INTO parent VALUES (1);
         CREATE TABLE p (id int REFERENCES parent ON DELETE CASCADE) PARTITION BY LIST (id);
         CREATE TABLE p1 PARTITION OF p DEFAULT; INSERT INTO p VALUES (1);
         CREATE FUNCTION run() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN EXECUTE current_setting('app.sql'); RETURN OLD; END $$;
         CREATE TRIGGER run BEFORE DELETE ON p FOR EACH ROW EXECUTE FUNCTION run();
         ALTER TABLE p OWNER TO a; ALTER TABLE p1 OWNER TO b",
    );
    let running = |sql: &str| format!("SET app.sql = '{sql}'\nDELETE FROM parent");
    assert_denied(&owner, &running("CREATE FUNCTION up() RETURNS int SECURITY DEFINER RETURN 1"));
    assert_denied(&owner, &running("ALTER DEFAULT PRIVILEGES GRANT ALL ON TABLES TO owner"));
    ask(&owner, &running("SELECT 1")).0.unwrap();
}

#[test]
fn a_restore_lends_no_privileges_to_the_objects_of_a_missing_role() {
    let (node, folder) = (node(), crate::backups::Folder::new());
    let superuser = node.server();
    psql(&superuser, "CREATE USER owner; CREATE USER visitor");
    psql(&superuser, "CREATE DATABASE shop OWNER owner");
    let (owner, visitor) = (login(&superuser, "owner"), login(&superuser, "visitor"));
    psql(
        &owner.with_database("shop"),
        "CREATE TABLE t AS SELECT 7 AS n; CREATE VIEW own AS TABLE t; CREATE VIEW secrets AS SELECT rolpassword FROM pg_authid;
         GRANT SELECT ON own, secrets TO PUBLIC",
    );
    folder.back_up(&superuser);
    psql(&superuser, "DROP DATABASE shop");
    psql(&superuser, "DROP ROLE owner");
    folder.run(&superuser, "RESTORE DATABASE shop FROM $url");
    let visitor = visitor.with_database("shop");
    assert_denied(&visitor, "TABLE secrets");
    let own = "SELECT n, viewowner FROM own, pg_views WHERE viewname = 'own'";
    assert_eq!(ask(&visitor, own).0.unwrap(), "7|restored_owner");
}
