//! A function that fails in a merge must not hold up the node's later provisional writes.

use super::{cluster, login, wait_for_replica};
use crate::consistency::{ask, until};
use testkit::psql;

/// What a check does during the merge, and a part of the conflict's reason.
const FAILURES: [(&str, &str); 9] = [
    ("RAISE 'not now' USING ERRCODE = '55000'", "not now"),
    ("RAISE 'again' USING ERRCODE = '40001'", "again"),
    ("RAISE 'no disk' USING ERRCODE = '58030'", "no disk"),
    ("PERFORM currval('unused')", "not yet defined"),
    ("INSERT INTO child VALUES (7)", "foreign key"),
    ("CREATE TABLE made ()", "schema change"),
    ("PERFORM pg_sleep(3600)", "timeout"),
    (
        "LOOP BEGIN PERFORM pg_sleep(3600); EXCEPTION WHEN query_canceled THEN NULL; END; END LOOP",
        "timeout",
    ),
    ("PERFORM count(*) FROM secret", "permission denied"),
];

#[test]
fn a_check_that_fails_in_a_merge_is_a_recorded_conflict() {
    let nodes = cluster();
    let superuser = nodes[0].server();
    let strategy = "WITH (conflict_resolution = 'last_write_wins')";
    let mut schema = format!(
        "CREATE USER owner; GRANT CREATE ON SCHEMA public TO owner; CREATE TABLE secret (); SET ROLE owner;
         CREATE SEQUENCE unused; CREATE TABLE last (id int PRIMARY KEY) {strategy};
         CREATE TABLE parent (id int PRIMARY KEY); CREATE TABLE child (id int REFERENCES parent INITIALLY DEFERRED);"
    );
    let mut writes = vec!["SET consistency = eventual".to_owned()];
    for (number, (failure, _)) in FAILURES.iter().enumerate() {
        schema.push_str(&format!(
            "CREATE FUNCTION f{number}() RETURNS bool LANGUAGE plpgsql AS $$
               BEGIN IF current_setting('consistency') <> 'eventual' THEN {failure}; END IF; RETURN true; END $$;
             CREATE TABLE t{number} (id int PRIMARY KEY CHECK (f{number}())) {strategy};"
        ));
        writes.push(format!("INSERT INTO t{number} VALUES (1)"));
    }
    writes.push("INSERT INTO last VALUES (1)".to_owned());
    psql(&superuser, &schema);
    let writer = login(&nodes[2].server(), "owner");
    wait_for_replica(&writer, "last");
    ask(&writer, &writes.join("\n")).0.unwrap();

    until("the last write is merged", &superuser, "SELECT count(*) FROM last", |rows| rows == "1");
    for (number, (failure, expected)) in FAILURES.iter().enumerate() {
        let conflict = format!(
            "SELECT reason FROM shanghai.conflicts WHERE is_open AND table_name = 'public.t{number}'"
        );
        let reason = psql(&superuser, &conflict);
        assert!(reason.contains(expected), "{failure}: {reason}");
        assert_eq!(psql(&superuser, &format!("SELECT count(*) FROM t{number}")).trim(), "0");
    }
    assert_eq!(psql(&superuser, "SELECT count(*), to_regclass('made') FROM child").trim(), "0|");
}
