//! Weights, shares of memory and disk limits of roles and databases. No test here asserts how long something takes.

use crate::consistency::{ask, has_three_replicas, until};
use crate::{binary, incompressible, node};
use std::num::NonZero;
use std::process::{Child, Stdio};
use std::time::Instant;
use testkit::simple_client::BlockingClient;
use testkit::{NodeProcess, Server, overtime, psql};

const ENDLESS: &str = "DO $$ BEGIN LOOP PERFORM 1 + 1; END LOOP; END $$";

fn as_role(node: &NodeProcess, role: &str) -> Server {
    Server { user: role.to_owned(), ..node.server() }
}

fn connect(server: &Server) -> impl FnMut(&str) -> String + use<> {
    let mut session = BlockingClient::connect(server, overtime::LIMIT).unwrap();
    move |sql| session.query(sql).unwrap().join("\n")
}

fn answer(server: &Server, sql: &str) -> String {
    ask(server, sql).0.unwrap()
}

#[track_caller]
fn assert_refused(server: &Server, sql: &str, parts: &[&str]) {
    let error = ask(server, sql).0.expect_err(sql);
    assert!(parts.iter().all(|part| error.contains(part)), "{sql}: {error}");
}

fn use_of(name: &str, columns: &str) -> String {
    format!("SELECT {columns} FROM shanghai.resource_use WHERE name = '{name}'")
}

/// A psql that runs its statements in the background.
struct Background(Child);

impl Background {
    fn start(server: &Server, statements: &[&str]) -> Self {
        let mut psql = server.psql();
        psql.args(statements.iter().flat_map(|statement| ["-c", statement]));
        Self(psql.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap())
    }
}

impl Drop for Background {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

#[test]
fn only_a_superuser_changes_a_limit() {
    let node = node();
    let (admin, tenant) = (node.server(), as_role(&node, "tenant").with_database("own"));
    answer(
        &admin,
        "ALTER SYSTEM SET privileges = enforced\nCREATE ROLE tenant LOGIN CREATEROLE\nCREATE ROLE stranger\n\
         CREATE DATABASE own OWNER tenant\nALTER ROLE tenant SET cpu_weight = 7\nALTER DATABASE own SET disk_limit = '1GB'",
    );
    for sql in [
        "ALTER ROLE tenant SET cpu_weight = 100",
        "ALTER ROLE tenant RESET \"CPU_Weight\"",
        "ALTER ROLE tenant IN DATABASE own SET cpu_weight = 100",
        "ALTER DATABASE own SET disk_limit = -1",
        "ALTER DATABASE own RESET disk_limit",
        "CREATE ROLE child\nALTER ROLE child SET cpu_weight = 10000",
        "SET cpu_weight = 100",
        "SELECT set_config('query_memory_share', '100', false)",
    ] {
        assert_refused(&tenant, sql, &["42501"]);
    }
    let with_option = tenant.psql().env("PGOPTIONS", "-c cpu_weight=100").args(["-c", ""]).output();
    assert!(String::from_utf8_lossy(&with_option.unwrap().stderr).contains("cpu_weight"));
    answer(&tenant, "ALTER ROLE tenant RESET ALL\nALTER DATABASE own RESET ALL");
    let shown = "SELECT current_setting('cpu_weight'), current_setting('disk_limit')";
    assert_eq!(answer(&tenant, shown), "7|1GB");

    for (sql, sqlstate) in [
        ("SET cpu_weight = 1", "55P02"),
        ("ALTER SYSTEM SET cpu_weight = 1", "55P02"),
        ("CREATE FUNCTION f() RETURNS int SET spill_share = 100 RETURN 1", "55P02"),
        ("CREATE FUNCTION f() RETURNS int SET cpu_weight FROM CURRENT RETURN 1", "55P02"),
        ("ALTER ROLE tenant IN DATABASE own SET cpu_weight = 1", "0A000"),
        ("ALTER ROLE tenant SET query_memory_share = 101", "22023"),
    ] {
        assert_refused(&admin, sql, &[sqlstate]);
    }
    let mut open = connect(&tenant);
    answer(&admin, "ALTER ROLE ALL SET cpu_weight = 50\nALTER ROLE tenant RESET ALL");
    assert_eq!(open(shown), "50|1GB\nSELECT 1");
    let strangers = use_of("stranger", "count(*), min(cpu_weight)");
    assert_eq!([answer(&admin, &strangers), answer(&tenant, &strangers)], ["1|50", "0|"]);
}

#[test]
fn a_role_spills_within_its_share_and_cannot_make_another_fail() {
    let node = node();
    let (admin, greedy, quiet) = (node.server(), as_role(&node, "greedy"), as_role(&node, "quiet"));
    answer(
        &admin,
        "ALTER SYSTEM SET query_memory = '32MB'\nCREATE ROLE free\nCREATE ROLE greedy LOGIN IN ROLE free\nCREATE ROLE quiet LOGIN",
    );
    let rows = |count: u32| {
        format!("SELECT repeat(n::text, 200) AS t FROM generate_series(10000, 10000 + {count}) n")
    };
    let keep = |count| {
        format!(
            "WITH kept AS MATERIALIZED ({}) SELECT count(*) FROM kept a, (SELECT max(t) FROM kept) b",
            rows(count)
        )
    };
    answer(&greedy, &keep(10_000));

    answer(&admin, "ALTER ROLE greedy SET query_memory_share = 25");
    let named = ["53200", "query_memory_share of role \"greedy\"", "25% of query_memory"];
    assert_refused(&greedy, &keep(10_000), &named);
    assert_refused(&greedy, &format!("SET ROLE free\n{}", keep(10_000)), &named);
    answer(&quiet, &keep(10_000));
    let sort = format!("SELECT count(*) FROM ({} ORDER BY 1 DESC OFFSET 1) sorted", rows(20_000));
    assert_eq!(answer(&greedy, &sort), "20000");
    until(
        "all is given back",
        &admin,
        &use_of("greedy", "memory_bytes, spill_bytes, refusals"),
        |got| got == "0|0|2",
    );

    // Any limit guarantees each role some memory, even if another has taken all of it.
    answer(&admin, "ALTER ROLE greedy RESET ALL\nALTER ROLE greedy SET cpu_weight = 100");
    let mut holder = connect(&greedy);
    holder("BEGIN");
    let (mut cursors, mut count) = (0, 8000);
    while count > 10 {
        cursors += 1;
        let declare = format!("DECLARE c{cursors} SCROLL CURSOR FOR {}", rows(count));
        if holder(&format!("SAVEPOINT s; {declare}; MOVE ALL IN c{cursors}")).contains("53200") {
            holder("ROLLBACK TO s");
            count /= 4;
        }
    }
    assert_eq!(answer(&admin, &use_of("greedy", "memory_bytes > 30e6")), "t");
    answer(&quiet, &keep(2000));
    answer(&admin, "ALTER ROLE greedy RESET ALL");
    assert_refused(&quiet, &keep(2000), &["53200"]);
}

#[test]
fn a_disk_limit_refuses_new_data_until_space_is_freed() {
    let node = node();
    let admin = node.server();
    answer(&admin, "CREATE ROLE tenant LOGIN\nCREATE DATABASE own OWNER tenant");
    let tenant = as_role(&node, "tenant").with_database("own");
    psql(
        &tenant,
        "CREATE TABLE t (id int PRIMARY KEY, note text);
         CREATE TABLE child (id int PRIMARY KEY, parent int REFERENCES t ON DELETE SET NULL);
         INSERT INTO t SELECT n, repeat(md5(n::text), 30) FROM generate_series(1, 600) n;
         INSERT INTO child VALUES (1, 1)",
    );
    assert_eq!(answer(&admin, &use_of("tenant", "disk_bytes BETWEEN 5e5 AND 7e5")), "t");

    // One transaction is stopped at the limit, though no measurement sees its rows.
    answer(&admin, "ALTER ROLE tenant SET disk_limit = '1MB'");
    let load = "SELECT n, repeat(md5(n::text), 30) FROM generate_series(1000, 3000) n";
    let of_role = ["53100", "disk_limit of role \"tenant\""];
    assert_refused(&tenant, &format!("CREATE TABLE more AS {load}"), &of_role);
    let copy = r"\copy t FROM PROGRAM 'seq -f %.0f,$(printf %0900d 0) 1000 3000' (FORMAT csv)";
    assert_refused(&tenant, copy, &of_role);
    let large = format!("INSERT INTO t VALUES (0, {})", incompressible(2 << 20));
    assert_refused(&tenant, &large, &of_role);
    let (mut session, note) = (connect(&tenant), "x".repeat(1500));
    session("BEGIN");
    let mut answers =
        (1000..2000).map(|id| session(&format!("INSERT INTO t VALUES ({id}, '{note}')")));
    assert!(answers.any(|answer| answer.contains("53100")), "single-row inserts are not counted");
    session("ROLLBACK");

    answer(&admin, "ALTER ROLE tenant RESET ALL\nALTER DATABASE own SET disk_limit = '200kB'");
    let started = Instant::now();
    while ask(&tenant, "UPDATE t SET note = note WHERE id = 2").0.is_ok() {
        assert!(started.elapsed() < overtime::LIMIT, "the database is never measured");
        overtime::pause(started);
    }
    for sql in [
        "INSERT INTO t VALUES (0, '')",
        "INSERT INTO t VALUES (2, '') ON CONFLICT (id) DO UPDATE SET note = ''",
        "UPDATE t SET note = note || 'x'",
        "MERGE INTO t USING (SELECT 0 AS id) new ON t.id = new.id WHEN NOT MATCHED THEN INSERT VALUES (0, '')",
        "CREATE INDEX ON t (note)",
        "CREATE MATERIALIZED VIEW v AS SELECT 1",
        "SELECT lo_from_bytea(0, 'x')",
    ] {
        assert_refused(
            &tenant,
            sql,
            &["53100", "disk_limit of database \"own\"", "garbage collection"],
        );
    }
    answer(&admin, "CREATE TABLE elsewhere AS SELECT 1");
    answer(&tenant, "TRUNCATE child");
    answer(&node.server().with_database("own"), "UNTRUNCATE child");
    assert_eq!(answer(&tenant, "SELECT id FROM t WHERE id = 2 FOR UPDATE"), "2");
    answer(
        &tenant,
        "DELETE FROM t WHERE id = 1\nDELETE FROM t WHERE id = 3\nTRUNCATE child\nDROP TABLE child",
    );
    answer(&tenant, "DELETE FROM t WHERE id > 10");
    until("writes resume", &tenant, "INSERT INTO t VALUES (0, '')", |_| true);
    assert_eq!(answer(&admin, &use_of("own", "refusals >= 8, disk_limit")), "t|204800");
}

#[test]
fn a_weight_reaches_running_statements_and_spares_those_whose_locks_are_awaited() {
    let mut nodes = NodeProcess::cluster(binary(), 3, &[]);
    nodes.iter_mut().for_each(NodeProcess::wait_ready);
    let admin = nodes[0].server();
    has_three_replicas(&admin);
    answer(
        &admin,
        "CREATE ROLE hog LOGIN\nCREATE ROLE slow LOGIN SUPERUSER\nCREATE TABLE t (id int PRIMARY KEY)\nINSERT INTO t VALUES (1)\n\
         CREATE TABLE u (id int)",
    );
    let locks = ["SELECT FROM t FOR UPDATE", "LOCK u", "SELECT pg_advisory_lock(7)"];
    let holding = [&["BEGIN"], &locks[..], &[ENDLESS]].concat();
    let _holder = Background::start(&as_role(&nodes[2], "slow"), &holding);
    let cores = std::thread::available_parallelism().map_or(1, NonZero::get);
    let _hogs = Vec::from_iter(
        (0..cores).map(|_| Background::start(&as_role(&nodes[2], "hog"), &[ENDLESS])),
    );
    let looping = "SELECT count(*) FROM pg_stat_activity WHERE query LIKE 'DO %'";
    until("all loops run", &admin, looping, |count| count == (cores + 1).to_string());
    assert_eq!(answer(&admin, &use_of("slow", "held_back_seconds")), "0");

    answer(&admin, "ALTER ROLE slow SET cpu_weight = 1");
    let event = "SELECT state, wait_event FROM pg_stat_activity WHERE usename = 'slow'";
    let mut watch = connect(&admin);
    let mut times = || {
        let row = watch(&use_of("slow", "cpu_seconds, held_back_seconds"));
        let (cpu, held_back) = row.lines().next().unwrap().split_once('|').unwrap();
        (cpu.parse::<f64>().unwrap(), held_back.to_owned())
    };
    for lock in locks {
        until("the holder is held back", &admin, event, |got| got == "active|CpuWeight");
        let _waiter = Background::start(
            &nodes[1].server(),
            &["SET application_name = waiter", "BEGIN", lock],
        );
        // With its weight, it would be held back after every 5 ms.
        let (started, mut since) = (Instant::now(), times());
        loop {
            let now = times();
            if now.1 != since.1 {
                since = now;
            } else if now.0 > since.0 + 0.1 {
                break;
            }
            assert!(started.elapsed() < overtime::LIMIT, "held back though awaited by {lock}");
            overtime::pause(started);
        }
        answer(
            &admin,
            "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE application_name = 'waiter'",
        );
    }

    let timed = format!("SET statement_timeout = 200\n{ENDLESS}");
    assert_refused(&as_role(&nodes[2], "slow"), &timed, &["57014"]);
    until("the holder is held back", &admin, event, |got| got == "active|CpuWeight");
    answer(&admin, "ALTER ROLE slow RESET cpu_weight");
    until("it is released", &admin, event, |got| got == "active|");
}
