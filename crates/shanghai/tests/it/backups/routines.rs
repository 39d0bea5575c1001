//! Routines, triggers, policies, partitions and search indexes come back from a backup in working order.

use super::{Folder, assert_has, run};
use crate::consistency::ask;
use crate::node;
use testkit::Server;

const SCHEMA: &str = "CREATE EXTENSION pg_trgm; CREATE TYPE mood AS ENUM ('sad', 'glad');
    CREATE FUNCTION is_glad(mood) RETURNS bool IMMUTABLE RETURN $1 = 'glad';
    CREATE FUNCTION shout() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN NEW.note := upper(NEW.note); RETURN NEW; END';
    CREATE FUNCTION longer(int, text) RETURNS int LANGUAGE sql AS 'SELECT greatest($1, length($2))';
    CREATE AGGREGATE longest(text) (sfunc = longer, stype = int);
    REVOKE ALL ON FUNCTION longer FROM PUBLIC; COMMENT ON FUNCTION shout IS 'loud';
    CREATE TABLE events (id int PRIMARY KEY, mood mood, note text) PARTITION BY RANGE (id);
    CREATE TABLE events_low PARTITION OF events FOR VALUES FROM (0) TO (10);
    CREATE TABLE rest PARTITION OF events DEFAULT;
    CREATE INDEX ON events USING gin (note gin_trgm_ops);
    CREATE TRIGGER shout BEFORE INSERT ON events FOR EACH ROW EXECUTE FUNCTION shout();
    CREATE POLICY glad ON events TO clerk USING (is_glad(mood));
    ALTER TABLE events ENABLE ROW LEVEL SECURITY; GRANT SELECT ON events TO clerk;
    CREATE TABLE stays (nights int4range, EXCLUDE USING gist (nights WITH &&));
    INSERT INTO events VALUES (1, 'sad', 'rain'), (11, 'glad', 'sunshine'); INSERT INTO stays VALUES ('[1,5)')";

/// Returns a backup of the database `diary`.
fn back_up_diary(server: &Server) -> Folder {
    run(server, "ALTER SYSTEM SET privileges = 'enforced'");
    run(server, "CREATE ROLE clerk");
    run(server, "CREATE DATABASE diary");
    run(&server.with_database("diary"), SCHEMA);
    let folder = Folder::new();
    folder.back_up(server);
    folder
}

fn assert_events_work(database: &Server, table: &str) {
    let insert = format!("INSERT INTO {table} VALUES (2, 'sad', 'fog')");
    run(database, &insert);
    assert_has(&ask(database, &insert).0.unwrap_err(), &["23505"]);
    assert_eq!(run(database, &format!("SELECT note FROM {table}_low ORDER BY id")), "RAIN\nFOG");
    assert_eq!(run(database, &format!("SELECT id FROM {table} WHERE note LIKE '%SHIN%'")), "11");
    assert_eq!(run(database, &format!("SET ROLE clerk; SELECT id FROM {table}")), "11");
    assert_eq!(run(database, "SELECT obj_description('shout'::regproc, 'pg_proc')"), "loud");
    for needed in [
        "FUNCTION shout",
        "FUNCTION is_glad",
        "EXTENSION pg_trgm",
        &format!("TRIGGER shout ON {table}_low"),
    ] {
        assert_has(&ask(database, &format!("DROP {needed}")).0.unwrap_err(), &["2BP01"]);
    }
}

#[test]
fn a_restored_database_does_not_depend_on_its_original() {
    let node = node();
    let server = node.server();
    back_up_diary(&server).run(&server, "RESTORE DATABASE diary FROM $url AS journal");
    run(&server, "DROP DATABASE diary WITH (FORCE)");
    let journal = server.with_database("journal");
    assert_events_work(&journal, "events");
    assert_eq!(run(&journal, "SELECT longest(note) FROM events"), "8");
    assert_eq!(
        run(&journal, "SELECT has_function_privilege('clerk', 'longer(int, text)', 'EXECUTE')"),
        "f"
    );
    assert_has(&ask(&journal, "INSERT INTO stays VALUES ('[4,6)')").0.unwrap_err(), &["23P01"]);
    assert_has(&ask(&journal, "DROP ROLE clerk").0.unwrap_err(), &["target of policy glad"]);
    assert_eq!(
        run(&journal, "DROP OWNED BY clerk; DROP ROLE clerk; SELECT count(*) FROM pg_policy"),
        "0"
    );
}

#[test]
fn a_restored_table_brings_its_partitions_and_functions() {
    let node = node();
    let server = node.server();
    let folder = back_up_diary(&server);
    folder.run(&server, "RESTORE TABLE diary.public.events FROM $url");
    assert_events_work(&server, "events");

    let diary = server.with_database("diary");
    folder.run(&diary, "RESTORE TABLE events FROM $url AS earlier");
    assert_events_work(&diary, "earlier");
    assert_eq!(run(&diary, "SELECT id FROM earlier_rest"), "11");

    folder.run(&diary, "RESTORE TABLE events_low FROM $url AS alone");
    assert_eq!(run(&diary, "INSERT INTO alone VALUES (99, 'sad', 'hail') RETURNING note"), "HAIL");
    assert_eq!(run(&diary, "SELECT count(*) FROM events"), "2");

    run(&diary, "CREATE OR REPLACE FUNCTION is_glad(mood) RETURNS bool IMMUTABLE RETURN true");
    assert_has(&folder.refusal(&diary, "RESTORE TABLE events FROM $url AS third"), &["42723"]);
}

#[test]
fn a_later_function_does_not_capture_a_restored_call_of_an_extension() {
    let (node, folder) = (node(), Folder::new());
    let server = node.server();
    run(&server, "CREATE EXTENSION fuzzystrmatch; CREATE TABLE t (a text DEFAULT soundex('Ann'))");
    folder.back_up(&server);
    run(&server, "DROP TABLE t; CREATE FUNCTION soundex(text) RETURNS text RETURN 'later'");
    assert_has(&folder.refusal(&server, "RESTORE TABLE t FROM $url"), &["42725", "public.soundex"]);
    run(&server, "ALTER FUNCTION soundex RENAME TO aside");
    folder.run(&server, "RESTORE TABLE t FROM $url");
    run(&server, "ALTER FUNCTION aside RENAME TO soundex; INSERT INTO t DEFAULT VALUES");
    assert_eq!(run(&server, "TABLE t"), "A500");
}
