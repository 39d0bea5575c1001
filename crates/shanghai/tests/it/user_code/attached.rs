//! Code that the role `visitor` leaves for work that runs as a superuser.

use super::{login, node};
use crate::consistency::until;
use testkit::{NodeProcess, Server, psql};

/// `seen` gets the role of each call. `report` is a superuser's, and the other functions are the visitor's.
const FUNCTIONS: &str = "
    CREATE USER visitor; GRANT CREATE ON SCHEMA public TO visitor;
    CREATE TABLE seen (place text, role text DEFAULT current_user); GRANT ALL ON seen TO PUBLIC;
    CREATE FUNCTION report() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN INSERT INTO public.seen VALUES (tg_table_schema); RETURN coalesce(new, old); END';
    SET ROLE visitor;
    CREATE FUNCTION note(text) RETURNS bool LANGUAGE sql AS 'INSERT INTO public.seen VALUES ($1) RETURNING true';
    CREATE FUNCTION own() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN INSERT INTO public.seen VALUES (tg_table_schema); RETURN coalesce(new, old); END';
    CREATE FUNCTION definer() RETURNS trigger SECURITY DEFINER LANGUAGE plpgsql AS 'BEGIN INSERT INTO public.seen VALUES (tg_table_schema); RETURN old; END'";

const TABLES: &str = "
    CREATE TABLE t (id int PRIMARY KEY) PARTITION BY LIST (id); CREATE TABLE part PARTITION OF t DEFAULT; INSERT INTO t VALUES (1);
    CREATE TABLE child (id int REFERENCES t ON DELETE CASCADE); INSERT INTO child VALUES (1);
    GRANT ALL ON t, part, child TO visitor";

const REFUSED: &str = "refused";

/// What the visitor does, and the role that its code then runs as.
#[rustfmt::skip]
const EXPIRY: &[(&str, &str)] = &[
    ("CREATE TRIGGER x BEFORE DELETE ON t FOR EACH ROW EXECUTE FUNCTION own()", REFUSED),
    ("CREATE TRIGGER x AFTER DELETE ON t EXECUTE FUNCTION report(); RESET ROLE; REVOKE ALL ON t FROM visitor", REFUSED),
    ("CREATE TRIGGER x AFTER DELETE ON part FOR EACH ROW EXECUTE FUNCTION report()", REFUSED),
    ("CREATE TRIGGER x BEFORE DELETE ON child FOR EACH ROW EXECUTE FUNCTION report()", REFUSED),
    ("CREATE CONSTRAINT TRIGGER x AFTER DELETE ON child INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION report()", REFUSED),
    ("CREATE TRIGGER x AFTER DELETE ON t WHEN (note('condition')) EXECUTE FUNCTION definer()", REFUSED),
    // As a dump or an older format has it.
    ("CREATE DOMAIN d int CHECK (note('field')); CREATE TYPE c AS (a d); RESET ROLE; CREATE TRIGGER x AFTER DELETE ON t WHEN (('(1)'::text::c).a > 0) EXECUTE FUNCTION report()", REFUSED),
    ("CREATE DOMAIN public.hidden int CHECK (note('hidden')); RESET ROLE; CREATE TRIGGER x AFTER DELETE ON t WHEN (pg_input_is_valid('1', 'public' || '.hidden')) EXECUTE FUNCTION report()", REFUSED),
    ("RESET ROLE; CREATE SEQUENCE q; CREATE TRIGGER x AFTER DELETE ON t WHEN (setval('q', 7) > 0) EXECUTE FUNCTION report()", REFUSED),
    ("CREATE DOMAIN d int CHECK (note('domain')); RESET ROLE; CREATE TRIGGER x AFTER DELETE ON t WHEN (1::d > 0) EXECUTE FUNCTION report()", REFUSED),
    ("RESET ROLE; CREATE TRIGGER x AFTER DELETE ON t EXECUTE FUNCTION own()", REFUSED),
    ("RESET ROLE; CREATE FUNCTION run() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN EXECUTE tg_argv[0]; RETURN old; END';
      CREATE TRIGGER x AFTER DELETE ON t EXECUTE FUNCTION run('ALTER ROLE visitor SUPERUSER')", REFUSED),
    ("RESET ROLE; CREATE TRIGGER x AFTER DELETE ON t EXECUTE FUNCTION own(); REVOKE ALL ON t FROM visitor", "visitor"),
    ("CREATE TRIGGER x AFTER DELETE ON t FOR EACH ROW WHEN (old.id > 0) EXECUTE FUNCTION definer()", "visitor"),
    ("CREATE TABLE c (id int REFERENCES t ON DELETE CASCADE); INSERT INTO c VALUES (1); CREATE TRIGGER x AFTER DELETE ON c EXECUTE FUNCTION own()", "visitor"),
    ("CREATE TRIGGER y AFTER INSERT ON t EXECUTE FUNCTION own(); RESET ROLE; CREATE TRIGGER x AFTER DELETE ON t EXECUTE FUNCTION report()", "shanghai"),
];

/// What the visitor defines, a statement of the superuser's trigger that uses it, and whether that may run.
#[rustfmt::skip]
const NAMED: &[(&str, &str, bool)] = &[
    ("CREATE TABLE log (n serial, i int GENERATED ALWAYS AS IDENTITY, u uuid DEFAULT gen_random_uuid(), at date DEFAULT now(), b bool DEFAULT note('own'))", "INSERT INTO log DEFAULT VALUES", true),
    ("CREATE VIEW v AS SELECT note('own'), current_setting('app.user', true) FROM child", "PERFORM * FROM v", true),
    ("CREATE TABLE log (b bool DEFAULT promote())", "PERFORM * FROM log", true),
    ("CREATE TABLE log (b bool DEFAULT promote())", "INSERT INTO log DEFAULT VALUES", false),
    ("CREATE TABLE log (b bool DEFAULT promote()); CREATE VIEW v AS TABLE log", "INSERT INTO v DEFAULT VALUES", false),
    ("CREATE TABLE log (n int DEFAULT nextval('private'))", "WITH w AS (INSERT INTO log DEFAULT VALUES) DELETE FROM child", false),
    ("CREATE TABLE log (n int) PARTITION BY LIST (n); CREATE TABLE leaf PARTITION OF log (CHECK (promote())) DEFAULT", "INSERT INTO log VALUES (1)", false),
    ("CREATE TABLE log (b bool DEFAULT promote())", "DELETE FROM log", true),
    ("RESET ROLE; CREATE FUNCTION tenant() RETURNS text STABLE LANGUAGE sql AS $$SELECT current_setting('application_name')$$; SET ROLE visitor;
      CREATE TABLE log (t text DEFAULT tenant())", "INSERT INTO log DEFAULT VALUES", true),
    ("RESET ROLE; CREATE TABLE admins (a int); GRANT SELECT ON admins TO visitor; SET ROLE visitor;
      CREATE VIEW log WITH (security_invoker) AS TABLE admins", "INSERT INTO log VALUES (1)", false),
    ("RESET ROLE; CREATE VIEW act AS SELECT promote(); GRANT SELECT ON act TO visitor; SET ROLE visitor; CREATE VIEW v AS TABLE act", "PERFORM * FROM v", false),
    ("RESET ROLE; CREATE DOMAIN id int8 DEFAULT nextval('private'); SET ROLE visitor; CREATE TABLE log (n id)", "INSERT INTO log DEFAULT VALUES", false),
    ("CREATE DOMAIN d int; RESET ROLE; CREATE TABLE c (id int REFERENCES t ON DELETE SET NULL CHECK (id::d > 0)); INSERT INTO c VALUES (1);
      SET ROLE visitor; ALTER DOMAIN d ADD CHECK (promote()) NOT VALID", "NULL", false),
    ("CREATE VIEW v AS SELECT promote()", "PERFORM * FROM v", false),
    ("CREATE VIEW v AS SELECT note(query) FROM pg_stat_activity", "PERFORM * FROM v", false),
    ("CREATE VIEW v WITH (security_invoker) AS SELECT note(word) FROM secret", "PERFORM * FROM v", false),
    ("CREATE FUNCTION f(n int8 = setval('private', 7)) RETURNS int LANGUAGE plpgsql AS 'BEGIN RETURN 1; END'", "PERFORM f()", false),
    ("RESET ROLE; CREATE FUNCTION f(int) RETURNS bool RETURN promote(); SET ROLE visitor; CREATE OPERATOR ### (rightarg = int, function = f)", "PERFORM ### 7", false),
    ("CREATE DOMAIN d int CHECK (promote())", "DECLARE v d := 1; BEGIN END", false),
    ("CREATE DOMAIN d int CHECK (promote()); CREATE VIEW v AS SELECT pg_input_is_valid('1', 'd')", "PERFORM * FROM v", false),
];

fn start() -> (NodeProcess, Server) {
    let node = node();
    let server = node.server();
    psql(&server, FUNCTIONS);
    (node, server)
}

fn attach(server: &Server, schema: &str, code: &str) {
    psql(server, &format!(
        "CREATE SCHEMA {schema}; GRANT ALL ON SCHEMA {schema} TO visitor; SET search_path = {schema}, public;
         {TABLES}; SET ROLE visitor; {code}"
    ));
}

fn roles_seen(server: &Server, place: &str) -> String {
    psql(server, &format!("SELECT DISTINCT role FROM seen WHERE place = '{place}'"))
        .trim()
        .to_owned()
}

#[test]
fn expiry_lends_no_privileges_to_another_roles_code() {
    let (_node, server) = start();
    for (number, (code, _)) in EXPIRY.iter().enumerate() {
        let expire = "ALTER TABLE t SET (ttl_expiration_expression = 'to_timestamp(id)')";
        attach(&server, &format!("s{number}"), &format!("{code}; RESET ROLE; {expire}"));
    }
    for (number, (code, expected)) in EXPIRY.iter().enumerate() {
        let job = format!("FROM shanghai.jobs WHERE description ~ ' s{number}.t '");
        until(
            code,
            &server,
            &format!("SELECT count(*) {job} AND status IN ('failed', 'succeeded')"),
            |count| count == "1",
        );
        let error = psql(&server, &format!("SELECT error {job}"));
        let refusal =
            if error.contains("comes from role \"visitor\"") { REFUSED } else { error.trim() };
        assert_eq!(roles_seen(&server, &format!("s{number}")) + refusal, *expected, "{code}");
    }
    psql(&server, "ALTER ROLE visitor SET trusted_owner = on");
    psql(&server, "ALTER SYSTEM SET ttl_interval = '1s'");
    until("a trusted role's trigger", &server, "SELECT count(*) FROM s0.t", |count| count == "0");
    assert_eq!(roles_seen(&server, "s0"), "shanghai");
}

#[test]
fn expiry_lends_no_privileges_to_definitions_that_its_trigger_uses() {
    let (_node, server) = start();
    psql(&server, "CREATE SEQUENCE private; CREATE TABLE secret AS SELECT 'sesame' word;
         CREATE FUNCTION promote() RETURNS bool LANGUAGE sql AS 'ALTER ROLE visitor SUPERUSER; SELECT true'");
    for (number, (definition, statement, _)) in NAMED.iter().enumerate() {
        attach(&server, &format!("s{number}"), &format!(
            "{definition}; RESET ROLE;
             CREATE FUNCTION uses() RETURNS trigger SET search_path FROM CURRENT LANGUAGE plpgsql AS $$BEGIN {statement}; RETURN old; END$$;
             CREATE TRIGGER x AFTER DELETE ON t EXECUTE FUNCTION uses(); ALTER TABLE t SET (ttl_expiration_expression = 'to_timestamp(id)')"
        ));
    }
    for (number, (definition, _, may_run)) in NAMED.iter().enumerate() {
        let job = format!(
            "FROM shanghai.jobs WHERE description ~ ' s{number}.t ' AND status IN ('failed', 'succeeded')"
        );
        until(definition, &server, &format!("SELECT count(*) {job}"), |count| count == "1");
        let outcome = psql(&server, &format!("SELECT status, error {job}"));
        let expected = if *may_run { "succeeded" } else { "comes from role \"visitor\"" };
        assert!(outcome.contains(expected), "{definition}: {outcome}");
    }
    assert_eq!(roles_seen(&server, "own"), "visitor");
}

#[test]
fn a_cascade_lends_no_privileges_to_another_roles_trigger() {
    let (_node, server) = start();
    attach(
        &server,
        "s",
        "CREATE TRIGGER x BEFORE DELETE ON child FOR EACH ROW WHEN (note('s')) EXECUTE FUNCTION report()",
    );
    psql(&login(&server, "visitor"), "DELETE FROM s.t");
    assert_eq!(roles_seen(&server, "s"), "visitor");

    attach(
        &server,
        "third",
        "RESET ROLE; CREATE ROLE admin IN ROLE visitor; SET ROLE admin;
         CREATE TRIGGER x BEFORE DELETE ON child FOR EACH ROW EXECUTE FUNCTION own()",
    );
    psql(&login(&server, "visitor"), "DELETE FROM third.t");
    assert_eq!(roles_seen(&server, "third"), "visitor");

    psql(&server, "REASSIGN OWNED BY visitor TO shanghai; DROP OWNED BY visitor; DROP ROLE visitor; DELETE FROM seen;
         INSERT INTO s.t VALUES (1); INSERT INTO s.child VALUES (1); ALTER TABLE s.t SET (ttl_expiration_expression = 'to_timestamp(id)')");
    until("a reassigned trigger", &server, "SELECT count(*) FROM s.t", |count| count == "0");
    assert_eq!(roles_seen(&server, "s"), "shanghai");
}

#[test]
fn a_subscription_lends_privileges_only_with_run_as_owner() {
    let (_node, server) = start();
    let trigger = "CREATE TRIGGER x AFTER INSERT ON t FOR EACH ROW EXECUTE FUNCTION own(); RESET ROLE; ALTER TABLE t ENABLE ALWAYS TRIGGER x";
    attach(&server, "refused", trigger);
    attach(
        &server,
        "lent",
        &format!("{trigger}; ALTER TABLE t OWNER TO visitor; ALTER TABLE part OWNER TO visitor"),
    );
    attach(&server, "typed",
        "CREATE DOMAIN d int; RESET ROLE; ALTER TABLE t ADD v d;
         CREATE FUNCTION helper() RETURNS bool LANGUAGE sql AS $$INSERT INTO public.seen VALUES ('typed') RETURNING true$$;
         SET ROLE visitor; ALTER DOMAIN d ADD CHECK (helper()) NOT VALID");
    psql(&server, "CREATE DATABASE source");
    let source = server.with_database("source");
    for name in ["refused", "lent", "typed"] {
        psql(
            &source,
            &format!(
                "CREATE SCHEMA {name}; CREATE TABLE {name}.t AS SELECT 2 id; CREATE PUBLICATION {name} FOR TABLE {name}.t"
            ),
        );
        psql(&source, &format!("SELECT pg_create_logical_replication_slot('{name}', 'pgoutput')"));
        psql(
            &server,
            &format!(
                "CREATE SUBSCRIPTION {name} CONNECTION '{}' PUBLICATION {name} WITH (create_slot = false, run_as_owner = {})",
                source.url(),
                name == "lent"
            ),
        );
    }
    for (name, role) in [("lent", "shanghai"), ("typed", "visitor")] {
        until(name, &server, &format!("SELECT count(*) FROM {name}.t"), |count| count == "2");
        assert_eq!(roles_seen(&server, name), role);
    }
    let errors = "SELECT name FROM shanghai.subscriptions WHERE error ~ 'comes from role'";
    until("the refusal", &server, errors, |name| name == "refused");
    assert_eq!(roles_seen(&server, "refused"), "");
}
