//! pg_dump, pg_dumpall and pg_restore, into Shanghai and out of it.

use crate::backups::{assert_has, run};
use crate::{file, node, node_at};
use std::path::Path;
use testkit::simple_client::BlockingClient;
use testkit::{Major, Postgres, Server, output_of, overtime, psql_file};

fn load(server: &Server, script: &Path) {
    let (_, errors) = psql_file(server, script, &["-q"]);
    // A dump of all databases creates the role that loads it.
    let is_error =
        |line: &&str| line.contains("ERROR") && !line.contains("role \"shanghai\" already exists");
    assert_eq!(errors.lines().find(is_error), None);
}

/// Runs the program of the server's own version.
fn tool(server: &Server, program: &str, arguments: &[&str]) -> String {
    let is_18 = testkit::psql(server, "SHOW server_version").starts_with("18");
    output_of(
        server.command_of(if is_18 { Major::V18 } else { Major::V15 }, program).args(arguments),
    )
    .unwrap_or_else(|error| panic!("{program}: {error}"))
}

/// Without the random key that psql's `\restrict` gets. Rows of a COPY are sorted, since tables keep them in different orders.
fn plain_dump(database: &Server) -> Vec<String> {
    let dump = tool(database, "pg_dump", &[]);
    let mut lines: Vec<String> =
        dump.lines().filter(|line| !line.contains("restrict ")).map(str::to_owned).collect();
    for section in lines.split_mut(|line| line.starts_with("COPY ")).skip(1) {
        let rows = section.iter().position(|line| line == r"\.").unwrap();
        section[..rows].sort();
    }
    lines
}

#[test]
fn a_trip_through_shanghai_leaves_postgresqls_dump_as_it_was() {
    Major::ALL.into_iter().for_each(take_a_trip);
}

fn take_a_trip(major: Major) {
    let (first, node, last) =
        (Postgres::start_at(major), node_at(major), Postgres::start_at(major));
    let directory = tempfile::tempdir().unwrap();
    load(&first.server(), &file("examples/chinook/chinook.sql"));
    load(&first.server(), &file("tests/dump.sql"));
    for server in [node.server(), last.server()] {
        run(&server, "CREATE ROLE clerk");
    }
    // Into Shanghai in the custom format, and out of it with two workers on an exported snapshot.
    for name in ["chinook", "shop"] {
        let [from, through, to] =
            [first.server(), node.server(), last.server()].map(|server| server.with_database(name));
        for (from, to, options) in
            [(&from, &through, &["-Fc"][..]), (&through, &to, &["-Fd", "-j2"][..])]
        {
            let archive = directory.path().join(format!("{name}{}", options[0]));
            let archive = archive.to_str().unwrap();
            tool(from, "pg_dump", &[options, &["-f", archive]].concat());
            run(&to.with_database("shanghai"), &format!("CREATE DATABASE {name}"));
            tool(to, "pg_restore", &["--exit-on-error", "-d", name, archive]);
        }
        for (expected, got) in plain_dump(&from).into_iter().zip(plain_dump(&to)) {
            assert_eq!(expected, got, "in {name}");
        }
    }
}

#[test]
fn both_versions_of_pg_dump_work_by_default_unless_the_older_would_lose_something() {
    let node = node();
    let server = node.server();
    let dump = |major, program| {
        let output = server.command_of(major, program).env_remove("PGAPPNAME").output().unwrap();
        output.status.success().then(|| String::from_utf8(output.stdout).unwrap())
    };
    run(
        &server,
        "CREATE ROLE clerk; CREATE TABLE t (id serial PRIMARY KEY, n int NOT NULL); GRANT SELECT ON t TO clerk",
    );
    for major in Major::ALL {
        for program in ["pg_dump", "pg_dumpall"] {
            assert!(dump(major, program).unwrap().contains("n integer NOT NULL"));
        }
    }
    for (newer, kept, undone) in [
        (
            "ALTER TABLE t ADD v int GENERATED ALWAYS AS (n) VIRTUAL",
            "AS (n)\n",
            "ALTER TABLE t DROP v",
        ),
        (
            "ALTER TABLE t ADD m int CONSTRAINT given NOT NULL",
            "CONSTRAINT given",
            "ALTER TABLE t DROP m",
        ),
        ("GRANT MAINTAIN ON t TO clerk", "MAINTAIN", "REVOKE ALL ON t FROM clerk"),
    ] {
        run(&server, newer);
        assert_eq!(dump(Major::V15, "pg_dump"), None, "{newer}");
        assert!(dump(Major::V18, "pg_dump").unwrap().contains(kept), "{newer}");
        run(&server, undone);
    }
}

#[test]
fn psql_and_the_catalogs_describe_objects_as_in_postgresql() {
    Major::ALL.into_iter().for_each(compare_descriptions);
}

fn compare_descriptions(major: Major) {
    let (postgres, node) = (Postgres::start_at(major), node_at(major));
    run(&node.server(), "ALTER SYSTEM SET privileges = 'enforced'");
    let [expected, got] = [postgres.server(), node.server()].map(|server| {
        load(&server, &file("tests/dump.sql"));
        let script = file("tests/describe.sql");
        let arguments = ["-X", "-v", "ON_ERROR_STOP=1", "-f", script.to_str().unwrap()];
        tool(&server.with_database("shop"), "psql", &arguments)
    });
    for (expected, got) in expected.lines().zip(got.lines()) {
        assert_eq!(expected, got);
    }
    assert_eq!(expected.len(), got.len());
}

#[test]
fn pg_dumpall_moves_roles_databases_and_table_options_to_another_cluster() {
    let (from, to) = (node(), node());
    load(&from.server(), &file("tests/dump.sql"));
    let shop = from.server().with_database("shop");
    run(
        &shop,
        "CREATE TABLE stock (id int PRIMARY KEY, n int) WITH (conflict_resolution = 'merge_columns', merge.n = 'sum')",
    );
    let script = tempfile::NamedTempFile::new().unwrap();
    tool(
        &from.server(),
        "pg_dumpall",
        &["--exclude-database=shanghai", "-f", script.path().to_str().unwrap()],
    );
    load(&to.server(), script.path());
    let dump = plain_dump(&shop);
    assert_eq!(plain_dump(&to.server().with_database("shop")), dump);
    assert_has(&dump.join("\n"), &["conflict_resolution=merge_columns"]);
    assert!(!dump.join("\n").contains("SCHEMA shanghai"));
}

#[test]
fn dumps_and_backups_keep_the_grantors_of_memberships() {
    let (from, loaded, restored) = (node(), node(), node());
    let chain = "CREATE ROLE team; CREATE ROLE lead; CREATE ROLE deputy; CREATE ROLE ann; \
        GRANT team TO lead WITH ADMIN OPTION; GRANT team TO deputy WITH ADMIN OPTION GRANTED BY lead; \
        GRANT team TO ann GRANTED BY deputy; GRANT team TO ann WITH SET FALSE";
    run(&from.server(), chain);
    let folder = tempfile::tempdir().unwrap();
    let script = folder.path().join("roles.sql");
    tool(&from.server(), "pg_dumpall", &["--roles-only", "-f", script.to_str().unwrap()]);
    load(&loaded.server(), &script);
    let url = format!("file://{}/backup", folder.path().display());
    run(&from.server(), &format!("BACKUP INTO '{url}'"));
    run(&restored.server(), &format!("RESTORE CLUSTER FROM '{url}'"));
    let held = "SELECT pg_has_role('ann', 'team', 'usage'), pg_has_role('ann', 'team', 'set')";
    for server in [loaded.server(), restored.server()] {
        assert_eq!(run(&server, held), "t|t");
        run(&server, "REVOKE team FROM lead CASCADE");
        assert_eq!(run(&server, held), "t|f");
    }
}

#[test]
fn an_imported_snapshot_shows_what_its_exporter_saw() {
    let node = node();
    run(&node.server(), "CREATE TABLE t AS SELECT 1 AS a");
    let [mut exporter, mut importer] =
        [0, 1].map(|_| BlockingClient::connect(&node.server(), overtime::LIMIT).unwrap());
    let snapshot = exporter
        .query("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT pg_export_snapshot()")
        .unwrap()
        .remove(1);
    run(&node.server(), "UPDATE t SET a = 2");
    let mut last_line =
        |sql: &str| importer.query(&sql.replace("$id", &snapshot)).unwrap().pop().unwrap();
    assert_has(&last_line("BEGIN; SET TRANSACTION SNAPSHOT '$id'"), &["0A000"]);
    let begin = "ROLLBACK; BEGIN ISOLATION LEVEL REPEATABLE READ";
    assert_has(&last_line(&format!("{begin}; SET TRANSACTION SNAPSHOT 'x'")), &["22023"]);
    assert_has(
        &last_line(&format!("{begin}; TABLE t; SET TRANSACTION SNAPSHOT '$id'")),
        &["25001"],
    );
    assert_eq!(
        last_line(&format!("{begin}; SET TRANSACTION SNAPSHOT '$id'; SELECT FROM t WHERE a = 1")),
        "SELECT 1"
    );
    assert_has(&last_line("UPDATE t SET a = 3"), &["25006"]);
}
