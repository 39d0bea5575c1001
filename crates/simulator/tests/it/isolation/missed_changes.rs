//! A commit proves what it relied on, also if its node has missed a schema change.

use super::cluster::{A, B, C, Cluster, Fault};
use super::numbered;
use simulator::script::{Site, apply};
use simulator::simulated_cluster;

#[apply(simulated_cluster!)]
fn a_writers_own_schema_change_does_not_hide_one_that_it_missed(site: Site) {
    // A change, and a count of the rows that it must have refused, changed or indexed.
    let changes = [
        ("ALTER TABLE t# ADD CHECK (n > 0)", "SELECT count(*) FROM t# WHERE n + 0 <= 0"),
        (
            "CREATE TRIGGER g BEFORE INSERT ON t# FOR EACH ROW EXECUTE FUNCTION positive()",
            "SELECT count(*) FROM t# WHERE n + 0 <= 0",
        ),
        (
            "CREATE INDEX ON t# (n)",
            "SELECT count(*) - (SELECT count(*) FROM t# WHERE n = -1) FROM t# WHERE n + 0 = -1",
        ),
    ];

    let mut setup = String::from(
        "CREATE FUNCTION positive() RETURNS trigger LANGUAGE plpgsql
             AS $$ BEGIN NEW.n := abs(NEW.n); RETURN NEW; END $$;",
    );
    setup.extend([0, 1, 2].map(|n| numbered("CREATE TABLE t# (id int PRIMARY KEY, n int);", n)));
    let mut cluster = Cluster::start(site, &setup);
    let open =
        [0, 1, 2].map(|n| cluster.open(&numbered("BEGIN; INSERT INTO t# VALUES (1, -1)", n)));
    let rivals = cluster.during(Fault::Cut, &[0, 1, 2].map(|n| numbered(changes[n].0, n)));
    for (n, mut writer) in open.into_iter().enumerate() {
        writer.finish(&numbered("ALTER TABLE t# ADD COLUMN own int; COMMIT", n));
    }
    let mut broken = Vec::new();
    for (n, rival) in rivals.into_iter().enumerate() {
        let (change, violations) = changes[n];
        // A change that waited may come after the row.
        let overtook = rival.overtook;
        match rival.answer.join() {
            Err(failure) => assert_eq!((n, failure.sqlstate.as_str()), (0, "23514")),
            Ok(_) if change.contains("TRIGGER") && !overtook => {}
            Ok(_) if cluster.session(B).rows(&numbered(violations, n)) == ["0"] => {}
            Ok(_) => broken.push(change),
        }
    }
    assert!(broken.is_empty(), "the row has escaped {broken:#?}");
}

#[apply(simulated_cluster!)]
fn a_reader_with_one_snapshot_does_not_see_two_schemas(site: Site) {
    let changes = ["ALTER TABLE t0 ADD c int DEFAULT 7", "ALTER TABLE t1 DROP n"];
    let setup = [0, 1].map(|n| numbered("CREATE TABLE t# AS SELECT 1 AS id, 2 AS n;", n));
    let mut cluster = Cluster::start(site, &setup.concat());
    let read = |n| numbered("SELECT to_jsonb(x) FROM t# x", n);
    let open = [(0, "SERIALIZABLE"), (1, "REPEATABLE READ")]
        .map(|(n, level)| cluster.open(&format!("BEGIN ISOLATION LEVEL {level}; {}", read(n))));
    let rivals = cluster.during(Fault::Cut, &changes);
    for (n, mut reader) in open.into_iter().enumerate() {
        if rivals[n].overtook {
            cluster.session(A).rows(&read(n));
        }
        match reader.ask(&read(n)) {
            Ok(answer) => assert_eq!(answer[0], r#"{"n": 2, "id": 1}"#),
            Err(failure) => assert_eq!(failure.sqlstate, "40001"),
        }
    }
    rivals.into_iter().for_each(|rival| drop(rival.committed()));
}

#[apply(simulated_cluster!)]
fn an_error_that_follows_from_a_missed_change_is_a_serialization_failure(site: Site) {
    // A change, and a statement that succeeds only before it.
    let cases = [
        ("ALTER TABLE t0 DROP n", "SELECT n FROM t0"),
        ("ALTER TABLE t1 ADD own int", "ALTER TABLE t1 ADD own int"),
        ("DROP TABLE t2", "INSERT INTO t2 VALUES (2, 2)"),
    ];
    let setup = [0, 1, 2].map(|n| numbered("CREATE TABLE t# (id int PRIMARY KEY, n int);", n));
    let mut cluster = Cluster::start(site, &setup.concat());
    let open = [0, 1, 2].map(|n| cluster.open(&numbered("BEGIN; INSERT INTO t# VALUES (1, 1)", n)));
    let rivals = cluster.during(Fault::Cut, &cases.map(|(change, _)| change));
    cluster.session(A).rows("SELECT count(*) FROM pg_class");
    for (mut writer, (change, statement)) in open.into_iter().zip(cases) {
        if let Err(failure) = writer.ask(statement) {
            assert_eq!(failure.sqlstate, "40001", "{statement} after {change}");
        }
    }
    rivals.into_iter().for_each(|rival| drop(rival.committed()));
}

#[apply(simulated_cluster!)]
fn serializable_transactions_show_no_write_skew_through_truncate(site: Site) {
    let mut cluster = Cluster::start(
        site,
        "CREATE TABLE x (id int PRIMARY KEY); CREATE TABLE y (id int PRIMARY KEY);
         INSERT INTO x VALUES (1)",
    );
    let begin = "BEGIN ISOLATION LEVEL SERIALIZABLE";
    let mut first = cluster.open(&format!("{begin}; INSERT INTO y SELECT count(*) FROM x"));
    let truncate = format!("{begin}; SELECT count(*) FROM y; TRUNCATE x; COMMIT");
    let second = cluster.during(Fault::Cut, &[truncate]).remove(0);
    let committed = first.finish("COMMIT");
    let counted = second.committed().remove(1);
    // The first has seen the row of x, so it can only come before the second.
    assert_eq!(counted, if committed { "1" } else { "0" });
}

#[apply(simulated_cluster!)]
fn serial_values_are_unique_after_a_restart_that_a_node_has_missed(site: Site) {
    let mut cluster = Cluster::start(
        site,
        "CREATE TABLE by_serial (id serial, n int);
         CREATE TABLE by_identity (id int GENERATED ALWAYS AS IDENTITY, n int)",
    );
    let tables = ["by_serial", "by_identity"];
    let insert = |table, rows| format!("INSERT INTO {table} (n) SELECT generate_series(1, {rows})");
    for table in tables {
        cluster.session(A).commit(&insert(table, 1));
    }
    let restarts = tables.map(|table| format!("TRUNCATE {table} RESTART IDENTITY"));
    for restart in cluster.during(Fault::Cut, &restarts) {
        restart.committed();
    }
    for table in tables {
        for node in [A, B, C] {
            cluster.session(node).commit(&insert(table, 10));
        }
        let counts = format!("SELECT count(*), count(DISTINCT id) FROM {table}");
        assert_eq!(cluster.session(C).rows(&counts), ["30|30"], "{table}");
    }
}
