//! Rows that expire, together with other features. The simulator adds faults and races.

use crate::consistency::until;
use testkit::simple_client::BlockingClient;
use testkit::{NodeProcess, Server, output_of, overtime, psql};

const TABLE: &str = "CREATE TABLE t (id int PRIMARY KEY, ends timestamptz DEFAULT '2001-01-01') WITH (ttl_expiration_expression = 'ends -- a comment')";
const IDS: &str = "SELECT string_agg(id::text, ' ' ORDER BY id) FROM t";

/// No job runs before `start_jobs`.
fn node(sql: &str) -> (NodeProcess, Server) {
    let node = crate::node();
    let server = node.server();
    psql(&server, "ALTER SYSTEM SET ttl_interval = 0");
    psql(&server, "ALTER SYSTEM SET privileges = 'enforced'");
    psql(&server, sql);
    (node, server)
}

fn start_jobs(server: &Server) {
    psql(server, "ALTER SYSTEM SET ttl_interval = '1s'");
}

fn await_answer(server: &Server, sql: &str, expected: &str) {
    until(sql, server, sql, |answer| answer == expected);
}

#[test]
fn expired_rows_go_through_partitions_foreign_keys_and_the_owners_triggers() {
    let (_node, server) = node(
        "CREATE EXTENSION citext; CREATE ROLE ann; GRANT CREATE ON SCHEMA public TO ann; SET ROLE ann;
         CREATE TABLE \"a b\" (\"K\" citext, id int, made timestamptz, PRIMARY KEY (\"K\", id)) PARTITION BY HASH (id)
             WITH (ttl_expiration_expression = $$made + interval '1 hour'$$);
         CREATE TABLE even PARTITION OF \"a b\" FOR VALUES WITH (MODULUS 2, REMAINDER 0);
         CREATE TABLE odd PARTITION OF \"a b\" FOR VALUES WITH (MODULUS 2, REMAINDER 1);
         CREATE TABLE child (k citext, id int, PRIMARY KEY (k, id), FOREIGN KEY (k, id) REFERENCES \"a b\" ON DELETE CASCADE);
         CREATE TABLE gone (actor text);
         CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN INSERT INTO public.gone VALUES (current_user); RETURN old; END';
         CREATE TRIGGER note AFTER DELETE ON \"a b\" FOR EACH ROW EXECUTE FUNCTION note();
         INSERT INTO \"a b\" SELECT substr('aBcD', n % 4 + 1, 1), n, (ARRAY[now(), now() - interval '2 hours'])[n % 3] FROM generate_series(1, 2400) n;
         INSERT INTO child SELECT \"K\", id FROM \"a b\" WHERE id <= 30",
    );
    psql(&server, "ALTER SYSTEM RESET ttl_interval");
    await_answer(
        &server,
        "SELECT status, error FROM shanghai.jobs WHERE kind = 'expiry'",
        "succeeded|",
    );
    let counts = "SELECT count(*), max(id % 3), (SELECT count(*) FROM child), (SELECT count(*) FROM gone WHERE actor = 'ann') FROM \"a b\"";
    assert_eq!(psql(&server, counts).trim(), "1600|1|20|800");
}

#[test]
fn a_referenced_or_locked_row_stays_alone_and_is_reported() {
    let (_node, server) = node(&format!(
        "{TABLE}; INSERT INTO t SELECT generate_series(1, 20); CREATE TABLE child (id int REFERENCES t); INSERT INTO child VALUES (3)"
    ));
    let mut client = BlockingClient::connect(&server, overtime::LIMIT).unwrap();
    client.query("BEGIN; UPDATE t SET ends = 'infinity' WHERE id = 7").unwrap();
    start_jobs(&server);
    await_answer(
        &server,
        "SELECT bool_or(error ~ 'deleted: 2;.*child_id_fkey') FROM shanghai.jobs",
        "t",
    );
    assert_eq!(psql(&server, IDS).trim(), "3 7");
    client.query("DELETE FROM child; COMMIT").unwrap();
    await_answer(&server, IDS, "7");
}

#[test]
fn a_pause_stops_a_running_job_and_a_restored_table_is_paused() {
    let (_node, server) = node(&format!("{TABLE}; INSERT INTO t SELECT generate_series(1, 3)"));
    let folder = tempfile::tempdir().unwrap();
    psql(&server, &format!("BACKUP INTO 'file://{}'", folder.path().display()));
    psql(
        &server,
        &format!("RESTORE TABLE t FROM 'file://{}' AS restored", folder.path().display()),
    );
    let mut client = BlockingClient::connect(&server, overtime::LIMIT).unwrap();
    client.query("BEGIN; ALTER TABLE t SET (ttl_pause = true)").unwrap();
    start_jobs(&server);
    let status = "SELECT status FROM shanghai.jobs WHERE kind = 'expiry'";
    await_answer(&server, status, "running");
    client.query("COMMIT").unwrap();
    await_answer(&server, status, "succeeded");
    assert_eq!(psql(&server, IDS).trim(), "1 2 3");
    psql(&server, "ALTER TABLE t RESET (ttl_pause)");
    await_answer(&server, "SELECT count(*), (SELECT count(*) FROM restored) FROM t", "0|3");
}

#[test]
fn the_expression_is_one_of_the_row_and_stays_valid() {
    let (_node, server) =
        node(&format!("{TABLE}; CREATE FUNCTION own() RETURNS timestamptz STABLE RETURN now()"));
    let set = |expression: &str| format!("SET (ttl_expiration_expression = '{expression}')");
    for (change, sqlstate) in [
        (set("id"), "42804"),
        (set("ends) IS NULL OR (ends"), "42601"),
        (set("(SELECT now())"), "0A000"),
        (set("max(ends)"), "42803"),
        (set("clock_timestamp()"), "0A000"),
        (set("public.own()"), "0A000"),
        (set("$1::timestamptz"), "42P02"),
        (set("(NULL::t).ends"), "42704"),
        ("SET (ttl_expire_after = '1 day')".into(), "0A000"),
        ("SET (conflict_resolution = 'last_write_wins')".into(), "0A000"),
        ("DROP ends".into(), "42703"),
        ("DROP ends, ADD ends timestamptz DEFAULT now()".into(), "42703"),
        ("DROP ends CASCADE, ADD ends timestamptz, SET (ttl_pause = false)".into(), "42703"),
        ("ALTER ends TYPE date".into(), "42804"),
    ] {
        let outcome = output_of(server.command("psql").args([
            "-X",
            "-vVERBOSITY=verbose",
            "-c",
            &format!("ALTER TABLE t {change}"),
        ]));
        assert!(
            outcome.as_ref().is_err_and(|error| error.contains(sqlstate)),
            "{change}: {outcome:?}"
        );
    }
}

#[test]
fn a_row_for_which_the_expression_fails_keeps_no_other() {
    let (_node, server) = node(
        "CREATE TABLE t (id int PRIMARY KEY, ends text) WITH (ttl_expiration_expression = 'ends::timestamptz');
         INSERT INTO t VALUES (1, 'epoch'), (2, 'soon'), (3, 'infinity'), (4, 'epoch')",
    );
    start_jobs(&server);
    await_answer(&server, IDS, "2 3");
}

#[test]
fn no_job_overrides_a_partitions_options_or_runs_another_owners_triggers() {
    let (_node, server) = node(&format!(
        "{TABLE}; INSERT INTO t VALUES (1); CREATE ROLE ann; ALTER TABLE t OWNER TO ann;
         CREATE TABLE whole (LIKE t INCLUDING ALL) PARTITION BY LIST (id) WITH (ttl_expiration_expression = 'ends')"
    ));
    let attach = "ALTER TABLE whole ATTACH PARTITION t DEFAULT";
    assert!(
        output_of(server.command("psql").args(["-Xc", attach]))
            .unwrap_err()
            .contains("expiry on both")
    );
    let is_paused = "SELECT 'ttl_pause=true' = ANY (reloptions) FROM pg_class WHERE relname = 't'";
    assert_eq!(psql(&server, is_paused).trim(), "f");
    psql(&server, "REASSIGN OWNED BY ann TO shanghai");
    assert_eq!(psql(&server, is_paused).trim(), "t");
    psql(
        &server,
        &format!(
            "ALTER TABLE t RESET (ttl_pause, ttl_expiration_expression), OWNER TO ann; {attach}"
        ),
    );
    start_jobs(&server);
    await_answer(&server, "SELECT bool_or(error ~ 'another owner') FROM shanghai.jobs", "t");
    assert_eq!(psql(&server, IDS).trim(), "1");
}

#[test]
fn the_expression_keeps_its_meaning_under_other_settings_and_names() {
    let (_node, server) = node(
        "CREATE TYPE state AS ENUM ('done', 'open'); CREATE TABLE old (id int PRIMARY KEY, made timestamptz, state state);
         INSERT INTO old VALUES (1, '2020-01-01', 'done'), (2, '2020-06-01', 'done'), (3, '2020-01-11 20:00+00', 'done'), (4, '2020-01-01', 'open');
         SET DateStyle = 'ISO, DMY'; SET TimeZone = 'Asia/Tokyo';
         ALTER TABLE old SET (ttl_expiration_expression = $$CASE WHEN old.made < '12/01/2020' AND state = 'done' THEN to_timestamp(id) END$$);
         CREATE FUNCTION to_timestamp(int) RETURNS timestamptz RETURN 'infinity'::timestamptz;
         ALTER TABLE old RENAME TO t; ALTER TABLE t RENAME made TO began; ALTER TABLE t ADD made timestamptz DEFAULT 'epoch';
         ALTER TYPE state RENAME VALUE 'done' TO 'closed'; ALTER TYPE state RENAME VALUE 'open' TO 'done'",
    );
    start_jobs(&server);
    await_answer(&server, IDS, "2 4");
}

#[test]
fn a_column_or_a_type_is_dropped_only_together_with_the_expression() {
    let (_node, server) = node(&format!(
        "{TABLE}; CREATE DOMAIN moment timestamptz; CREATE TABLE copy (LIKE t INCLUDING ALL)"
    ));
    let options = "SELECT reloptions FROM pg_class WHERE relname IN ('t', 'copy')";
    for (change, expected) in [
        (
            "ALTER TABLE t DROP ends, ADD ends timestamptz, SET (ttl_expiration_expression = 'ends')",
            "{ttl_expiration_expression=ends}",
        ),
        (
            "ALTER TABLE t DROP ends, ADD due date, SET (ttl_expiration_expression = 'due::public.moment')",
            "{ttl_expiration_expression=(due)::public.moment}",
        ),
        (
            "ALTER DOMAIN moment RENAME TO instant",
            "{ttl_expiration_expression=(due)::public.instant}",
        ),
        ("DROP DOMAIN instant CASCADE", ""),
        (
            "ALTER TABLE t SET (ttl_expiration_expression = 'due::timestamptz'); ALTER TABLE t DROP due, RESET (ttl_expiration_expression)",
            "",
        ),
    ] {
        psql(&server, change);
        assert_eq!(psql(&server, options).trim(), expected, "{change}");
    }
}

#[test]
fn one_roles_slow_tables_do_not_stop_the_expiry_of_another() {
    let slow = ["a", "b", "c"].map(|name| {
        format!(
            "CREATE TABLE {name} (id int PRIMARY KEY) WITH (ttl_expiration_expression = 'to_timestamp(id)');
             INSERT INTO {name} SELECT generate_series(1, 100); CREATE TRIGGER slow BEFORE DELETE ON {name} EXECUTE FUNCTION slow();"
        )
    });
    let (_node, server) = node(&format!(
        "CREATE ROLE ann; GRANT CREATE ON SCHEMA public TO ann; SET ROLE ann;
         CREATE FUNCTION slow() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM pg_sleep(3600); END'; {}",
        slow.concat()
    ));
    start_jobs(&server);
    let slow_jobs = "SELECT count(*) FROM shanghai.jobs WHERE description ~ 'public.[abc] '";
    await_answer(&server, slow_jobs, "2");
    psql(
        &server,
        &format!("{TABLE}; INSERT INTO t VALUES (1), (2); UPDATE t SET ends = NULL WHERE id = 2"),
    );
    await_answer(&server, IDS, "2");
    assert_eq!(psql(&server, slow_jobs).trim(), "2");
}

#[test]
fn no_attribute_takes_the_place_of_a_dropped_one() {
    let (_node, server) = node(
        "CREATE TYPE life AS (spare int, ends timestamptz, made timestamptz);
         CREATE TABLE t (id int PRIMARY KEY, c life) WITH (ttl_expiration_expression = '(c).ends');
         INSERT INTO t VALUES (1, (0, 'infinity', 'epoch')), (2, (0, 'epoch', 'infinity'));
         ALTER TYPE life DROP ATTRIBUTE spare, ADD ATTRIBUTE other int",
    );
    let replace = "ALTER TYPE life DROP ATTRIBUTE ends, ADD ATTRIBUTE ends timestamptz";
    let error = output_of(server.command("psql").args(["-Xc", replace])).unwrap_err();
    assert!(error.contains("would break the definition"), "{error}");
    start_jobs(&server);
    await_answer(&server, IDS, "1");
}

#[test]
fn rows_expire_in_the_copy_of_a_template_unless_its_owner_could_gain_privileges() {
    let (_node, server) = node("CREATE USER ann; CREATE USER bob CREATEDB");
    psql(&server, "CREATE DATABASE pattern IS_TEMPLATE true");
    let (pattern, bob) =
        (server.with_database("pattern"), Server { user: "bob".into(), ..server.clone() });
    psql(
        &pattern,
        &format!(
            "{TABLE}; INSERT INTO t VALUES (1, DEFAULT), (2, NULL); ALTER TABLE t OWNER TO ann"
        ),
    );
    psql(&bob, "CREATE DATABASE plain TEMPLATE pattern");
    psql(&pattern, "CREATE FUNCTION replaceable() RETURNS int RETURN 1");
    psql(&server, "CREATE DATABASE trusted TEMPLATE pattern");
    psql(&bob, "CREATE DATABASE untrusted TEMPLATE pattern");
    start_jobs(&server);
    for name in ["plain", "trusted"] {
        await_answer(&server.with_database(name), IDS, "2");
    }
    let options = "SELECT reloptions FROM pg_class WHERE relname = 't'";
    assert!(psql(&server.with_database("untrusted"), options).contains("ttl_pause=true"));
    assert_eq!(psql(&pattern, IDS).trim(), "1 2");
}
