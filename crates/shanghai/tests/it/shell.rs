//! `shanghai sql`, beside psql.

use crate::consistency::until;
use crate::{binary, node};
use std::io::{BufRead, BufReader, Read, Write};
use std::process::{Command, Stdio};
use testkit::node_process::send_signal;
use testkit::{Major, NodeProcess, Server, output_of, overtime, psql};

fn shell(server: &Server) -> Command {
    let mut command = Command::new(binary());
    command.env_clear().args(["sql", &server.url()]);
    command
}

/// The exit status, standard output and standard error.
fn run(command: &mut Command, input: &[u8]) -> (i32, String, String) {
    let mut file = tempfile::NamedTempFile::new().unwrap();
    file.write_all(input).unwrap();
    let output = command.stdin(file.reopen().unwrap()).output().unwrap();
    let text = |bytes: Vec<u8>| String::from_utf8(bytes).unwrap();
    (output.status.code().unwrap(), text(output.stdout), text(output.stderr))
}

#[test]
fn a_script_prints_what_psql_prints() {
    const SCRIPT: &str = r"
        BEGIN;
        CREATE TABLE fish (id serial PRIMARY KEY, name text, kg numeric(6,2)); -- one; two
        INSERT INTO fish (name, kg) VALUES ('carp;', 4.5), (E'two\nlines', NULL), ('魚', 19.25) RETURNING id;
        COPY fish (name) FROM STDIN;
a\tb\x1b[2J
\.
        SELECT * FROM fish ORDER BY id; SELECT name, id FROM fish WHERE false;
        CREATE FUNCTION f() RETURNS int BEGIN ATOMIC SELECT CASE WHEN true THEN 1 END; END;
        DO $body$ BEGIN PERFORM f(); END $body$;
        COPY (SELECT id FROM fish ORDER BY 1) TO STDOUT;
        SHOW search_path;
        \t on
        SELECT kg, name FROM fish WHERE id = 1;
        \t off
        ROLLBACK";
    let node = node();
    let lines = |(status, output, errors): (i32, String, String)| {
        assert_eq!((status, errors.as_str()), (0, ""));
        Vec::from_iter(
            output.lines().map(|line| line.trim_end().to_owned()).filter(|it| !it.is_empty()),
        )
    };
    let mut reference = node.server().psql();
    reference.arg("-X").env("PGCLIENTENCODING", "UTF8");
    let expected = lines(run(&mut reference, SCRIPT.as_bytes()));
    assert!(expected.contains(&"COPY 1".to_owned()));
    assert_eq!(lines(run(&mut shell(&node.server()), SCRIPT.as_bytes())), expected);
}

#[test]
fn a_script_stops_at_its_first_error_and_the_exit_status_says_so() {
    let mut node = node();
    let server = node.server();
    let script =
        b"\xef\xbb\xbfCREATE TABLE t (n int);\r\nSELECT n,\r\n  wrong FROM t;\r\nDROP TABLE t;\r\n";
    let (status, output, errors) = run(&mut shell(&server), script);
    assert_eq!((status, output.as_str()), (3, "CREATE TABLE\n"));
    let expected = "<stdin>:3: ERROR:  column \"wrong\" does not exist\nLINE 2:   wrong FROM t;\n          ^\n";
    assert!(errors.starts_with(expected) && errors.contains("42703"), "{errors}");

    let in_order = [
        "-c",
        "INSERT INTO t VALUES (1)",
        "-f",
        "-",
        "-c",
        "SELECT n, '', 'a\"b' FROM t ORDER BY 1",
    ];
    let (status, output, _) = run(
        shell(&server).args(["--format=csv", "-t"]).args(in_order),
        b"INSERT INTO t VALUES (NULL)",
    );
    assert_eq!((status, output.as_str()), (0, "1,\"\",\"a\"\"b\"\n,\"\",\"a\"\"b\"\n"));

    let load = ["-c", "CREATE TABLE u (s text)", "-c", "COPY u FROM STDIN (FORMAT csv)"];
    // The server judges this line, so the rows after it are not dropped silently.
    let (status, _, errors) = run(shell(&server).args(load), b"a\n\\.\nb\n");
    assert!(status == 3 && errors.contains("within CSV data"), "{errors}");

    assert_eq!(run(shell(&server).args(["-c", r"\copy t from x"]), b"").0, 3);
    assert_eq!(run(&mut shell(&server), b"\\restrict key\n\\i /dev/null\n").0, 3);
    assert_eq!(run(shell(&server).args(["-f", "missing.sql"]), b"").0, 1);
    node.kill9();
    assert_eq!(run(shell(&server).args(["-c", "SELECT 1"]), b"").0, 2);
}

#[test]
fn a_dump_loads_while_a_trigger_sends_a_notice_for_each_row() {
    let node = node();
    let server = node.server();
    psql(&server, "CREATE DATABASE copy");
    psql(
        &server,
        "CREATE TABLE \"it's\" (id int PRIMARY KEY, body text DEFAULT 'x');
         INSERT INTO \"it's\" SELECT g, repeat('y', 4000) FROM generate_series(1, 3000) g;
         CREATE FUNCTION tell() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN RAISE WARNING '%', NEW.body; RETURN NEW; END $$;
         CREATE TRIGGER told BEFORE INSERT ON \"it's\" FOR EACH ROW EXECUTE FUNCTION tell()",
    );
    let dump = |part| output_of(server.command_of(Major::V18, "pg_dump").arg(part)).unwrap();
    let script = format!("\\c copy\n{}\n{}", dump("--schema-only"), dump("--data-only"));
    let (status, _, notices) = run(&mut shell(&server), script.as_bytes());
    assert_eq!((status, notices.matches("WARNING:").count()), (0, 3000));

    let copy = server.with_database("copy");
    let rows = output_of(shell(&copy).args(["-c", "TABLE \"it's\""])).unwrap();
    assert!(rows.ends_with("(3000 rows)") && rows.lines().count() == 3003);
    let described = ["-c", r"\d", "-c", r"\dt", "-c", r"\l", "-c", r"\du", "-c", "\\d \"it's\""];
    let described = output_of(shell(&copy).args(described)).unwrap();
    for part in ["public | it's | table", "template1", "'x'::text", "PRIMARY KEY (id)"] {
        assert!(described.contains(part), "{part}: {described}");
    }
}

const SLEEPERS: &str = "SELECT count(*) FROM pg_stat_activity WHERE state = 'active' AND query LIKE 'SELECT pg_sleep%'";

fn wait_for_sleepers(server: &Server, count: &str) {
    until("the statement runs or has ended", server, SLEEPERS, |now| now == count);
}

#[test]
fn an_interrupt_cancels_the_statement_and_ends_a_script() {
    let node = node();
    let arguments = ["-c", "SELECT pg_sleep(300)", "-c", "CREATE TABLE t ()"];
    let mut process = shell(&node.server()).args(arguments).spawn().unwrap();
    wait_for_sleepers(&node.server(), "1");
    send_signal(process.id(), libc::SIGINT);
    assert!(!process.wait().unwrap().success());
    wait_for_sleepers(&node.server(), "0");
    assert_eq!(psql(&node.server(), "SELECT to_regclass('t')").trim(), "");
}

#[test]
fn a_notice_comes_while_its_block_still_runs() {
    let node = node();
    let block = "DO $$ BEGIN RAISE NOTICE 'begun'; PERFORM pg_sleep(60); END $$";
    let running =
        "SELECT count(*) FROM pg_stat_activity WHERE state = 'active' AND query LIKE 'DO%'";
    // A late notice would depend on the order in which the server polls.
    for _ in 0..8 {
        let mut command = shell(&node.server());
        let mut process = command.args(["-c", block]).stderr(Stdio::piped()).spawn().unwrap();
        let mut line = String::new();
        BufReader::new(process.stderr.as_mut().unwrap()).read_line(&mut line).unwrap();
        assert_eq!(line, "NOTICE:  begun\n");
        assert_eq!(psql(&node.server(), running).trim(), "1");
        send_signal(process.id(), libc::SIGINT);
        process.wait().unwrap();
        until("the block has ended", &node.server(), running, |count| count == "0");
    }
}

#[test]
fn the_end_of_input_after_an_interrupt_commits_no_copy() {
    let node = node();
    let server = node.server();
    psql(&server, "CREATE TABLE t (n int)");
    let mut command = shell(&server);
    let mut process =
        command.args(["-c", "COPY t FROM STDIN"]).stdin(Stdio::piped()).spawn().unwrap();
    writeln!(process.stdin.as_ref().unwrap(), "1").unwrap();
    let copies = "SELECT count(*) FROM pg_stat_activity WHERE query LIKE 'COPY%'";
    until("the COPY runs", &server, copies, |count| count == "1");
    send_signal(process.id(), libc::SIGINT);
    // It closes standard input first.
    assert_eq!(process.wait().unwrap().code(), Some(130));
    until("the COPY has ended", &server, copies, |count| count == "0");
    assert_eq!(psql(&server, "TABLE t").trim(), "");
}

#[test]
fn the_prompt_asks_for_a_password_and_outlives_errors_cancels_and_its_session() {
    let home = tempfile::tempdir().unwrap();
    let password = home.path().join("password");
    std::fs::write(&password, "open sesame").unwrap();
    let flags = ["--initial-password-file", password.to_str().unwrap()];
    let mut node = NodeProcess::new(binary(), Vec::new(), &flags);
    node.start();
    node.wait_ready();
    // `script` gives it a terminal.
    let mut terminal = Command::new("timeout");
    terminal.args([
        "200",
        "script",
        "--quiet",
        "--return",
        "--command",
        "exec \"$BINARY\" sql",
        "/dev/null",
    ]);
    terminal.env("BINARY", binary()).env("PGPORT", node.sql_port.to_string());
    terminal.env("HOME", home.path()).env("TERM", "xterm").env("SHELL", "/bin/sh");
    let mut process = terminal.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
    let (mut keys, mut screen) = (process.stdin.take().unwrap(), process.stdout.take().unwrap());
    let mut seen = Vec::new();
    let mut type_until = |typed: &str, expected: &[&str]| {
        keys.write_all(typed.as_bytes()).unwrap();
        for text in expected {
            let (start, mut byte) = (seen.len(), [0]);
            while !seen[start..].ends_with(text.as_bytes()) {
                let is_open = screen.read_exact(&mut byte).is_ok();
                assert!(is_open, "no {text:?} in {}", String::from_utf8_lossy(&seen));
                seen.push(byte[0]);
            }
        }
    };
    type_until("", &["Password for user shanghai: "]);
    type_until("open sesame\n", &["shanghai=> "]);
    type_until("BEGIN; SELECT (\r", &["shanghai(*> "]);
    type_until("1 / 0);\r", &["division by zero", "shanghai=!> "]);
    type_until("ROLLBACK; CREATE USER u PASSWORD 'hidden';\r", &["CREATE ROLE", "shanghai=> "]);
    type_until("SELECT pg_sleep(300); DROP USER u;\r", &[]);
    let sleeps = || {
        let mut other = shell(&node.server());
        output_of(other.env("PGPASSWORD", "open sesame").args(["-tc", SLEEPERS])).unwrap() == "1"
    };
    overtime::blocking_until(sleeps);
    type_until("\x03", &["canceling statement", "was not run", "shanghai=> "]);
    let end = "SELECT pg_terminate_backend(pg_backend_pid()), pg_sleep(300);\r";
    type_until(end, &["Connected again", "shanghai=> "]);
    type_until("SELECT 6 * 7 FROM pg_user WHERE usename = 'u';\r", &[" 42", "shanghai=> "]);
    type_until("\x1b[A\r", &[" 42", "shanghai=> "]);
    type_until("\\q\r", &[]);
    assert!(process.wait().unwrap().success());
    assert!(!String::from_utf8_lossy(&seen).contains("sesame"));
    let history = std::fs::read_to_string(home.path().join(".shanghai_history")).unwrap();
    assert!(history.contains("SELECT 6 * 7") && !history.contains("hidden"), "{history}");
}
