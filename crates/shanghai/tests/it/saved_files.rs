//! CSV files, TSV files and scripts as editors and spreadsheets save them, loaded with psql.

use crate::node;
use std::fmt::Write as _;
use testkit::{Postgres, Server, psql, psql_file};

const TABLE: &str = "create table t (name text, id int primary key, note text)";

/// The ways to save `text`, which has LF line ends.
fn saved(text: &str) -> Vec<(&'static str, Vec<u8>)> {
    let windows = text.replace('\n', "\r\n");
    let marked = format!("\u{feff}{windows}");
    let utf16 =
        |text: &str, bytes: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(bytes).collect();
    let (head, tail) = text.split_once('\n').expect("several lines");
    vec![
        ("LF", text.into()),
        ("CR LF", windows.clone().into()),
        ("CR", text.replace('\n', "\r").into()),
        ("no last line end", text.trim_end().into()),
        ("empty last line", format!("{text}\n").into()),
        ("CR LF, then LF", format!("{head}\r\n{tail}").into()),
        ("LF, then CR LF", format!("{head}\n{}", tail.replace('\n', "\r\n")).into()),
        ("byte order mark", marked.clone().into()),
        ("UTF-16LE", utf16(&marked, u16::to_le_bytes)),
        ("UTF-16BE", utf16(&marked, u16::to_be_bytes)),
        ("UTF-16LE without a mark", utf16(&windows, u16::to_le_bytes)),
        ("Latin-1", text.chars().map(|c| c as u8).collect()),
    ]
}

/// Runs psql's `\copy t from FILE options`; answers what it prints to standard error.
fn copy(server: &Server, data: &[u8], options: &str) -> String {
    let file = tempfile::NamedTempFile::new().expect("a temporary file");
    std::fs::write(&file, data).expect("written");
    run(server, format!("\\copy t from '{}' {options}", file.path().display()).as_bytes())
}

fn run(server: &Server, script: &[u8]) -> String {
    let file = tempfile::NamedTempFile::new().expect("a temporary file");
    std::fs::write(&file, script).expect("written");
    psql_file(server, file.path(), &["-v", "VERBOSITY=verbose"]).1
}

/// The first error's SQLSTATE and message, and the line that its context names.
fn error_and_line(errors: &str) -> Option<(&str, Option<&str>)> {
    let error = errors.split_once("ERROR:  ")?.1.lines().next()?;
    // After an invalid byte, PostgreSQL also lists the next ones.
    let error = error.split(": 0x").next()?;
    let line = errors.rsplit_once("CONTEXT:  COPY t, line ");
    Some((error, line.and_then(|(_, rest)| rest.split(|c: char| !c.is_ascii_digit()).next())))
}

/// Does `load` on both servers and compares errors and rows; answers what Shanghai said.
fn compare(servers: &[Server; 2], case: &str, load: impl Fn(&Server) -> String) -> String {
    let [ours, theirs] = servers.each_ref().map(|server| {
        let errors = load(server);
        (
            errors,
            psql(server, "with d as (delete from t returning *) select d::text from d order by id"),
        )
    });
    assert_eq!(error_and_line(&ours.0), error_and_line(&theirs.0), "{case}");
    assert_eq!(ours.1, theirs.1, "{case}");
    ours.0
}

#[test]
fn csv_and_tsv_files_give_postgresqls_rows_or_its_error_and_line() {
    let (node, postgres) =
        (crate::node_at(testkit::Major::V15), Postgres::start_at(testkit::Major::V15));
    let servers = [node.server(), postgres.server()];
    servers.iter().for_each(|server| drop(psql(server, TABLE)));
    let csv = "name,id,note\nZoë,1,\"a, \"\"b\"\"\"\n\"Lee\",\"2\",\"two\nlines\"\n,3,\"\"\n";
    let tsv = "name\tid\tnote\nZoë\t1\t\"a\"\nLee\t2\ttwo\\nlines\n\t3\t\\N\n";
    let without_header = |text: &'static str| text.split_once('\n').expect("a header").1;
    for (text, options) in [
        (csv, "(format csv, header)"),
        (csv, "(format csv, header match)"),
        (without_header(csv), "(format csv)"),
        (tsv, "(header)"),
    ] {
        for (way, data) in saved(text) {
            let case = format!("{way} {options}");
            let said = compare(&servers, &case, |server| copy(server, &data, options));
            let cause = match way {
                "LF" | "CR LF" | "CR" | "no last line end" => {
                    assert_eq!(said, "", "{case}");
                    continue;
                }
                // psql cuts each line at its first zero byte, so the cause does not reach the server.
                "UTF-16LE without a mark" => continue,
                "empty last line" => "The line is empty",
                "byte order mark" if options.ends_with("header)") => continue,
                "byte order mark" => "byte order mark",
                "Latin-1" => "another encoding",
                _ if way.starts_with("UTF-16") => "looks like UTF-16",
                _ => "must end the way the first one does",
            };
            assert!(said.contains(cause), "{case}: {said}");
        }
    }
    for (data, options, cause) in [
        ("a;1;x\n", "csv", "DELIMITER ';'"),
        ("a,1,x\nb,2,5\" nail\nc,3,y", "csv", "begins on line 2"),
        ("a\t1\tC:\\.git\n", "", "Write a backslash"),
        ("a\t1\tx\\000y\n", "", "0x00"),
    ] {
        let said = compare(&servers, data, |server| copy(server, data.as_bytes(), options));
        assert!(said.contains(cause), "{data:?}: {said}");
    }
}

#[test]
fn scripts_give_postgresqls_rows_or_its_error() {
    let (node, postgres) =
        (crate::node_at(testkit::Major::V15), Postgres::start_at(testkit::Major::V15));
    let servers = [node.server(), postgres.server()];
    servers.iter().for_each(|server| drop(psql(server, TABLE)));
    let script = "insert into t values -- three rows\n('Zoë', 1, 'a' -- continued\n'b'),\n\
                  ('Lee', 2, 'two\nlines'), ('Kim', 3, null);\n\
                  delete from t -- just one\nwhere id = 3;\n";
    for (way, data) in saved(script) {
        let said = compare(&servers, way, |server| run(server, &data));
        assert!(!matches!(way, "LF" | "CR LF" | "CR") || said.is_empty(), "{way}: {said}");
    }
    // psql drops the mark of a file's first line; a driver sends it.
    let said = run(&servers[0], "\n\u{feff}select 1;".as_bytes());
    assert!(said.contains("42601") && said.contains("byte order mark"), "{said}");
}

#[test]
fn a_constraint_error_of_copy_names_its_line() {
    let node = node();
    let server = node.server();
    psql(&server, "create table parent (id int primary key); insert into parent values (0)");
    psql(
        &server,
        "create table t (id int primary key check (id > 0), code text unique, \
         parent int not null references parent, half int generated always as (9 / (parent + 1)) stored)",
    );
    psql(&server, "insert into t values (999999, 'stored', 0)");
    let load = |rows: usize, bad_line: usize, bad: &str, script: &str| {
        let mut data = String::new();
        for line in 1..=rows {
            let good = format!("{line},{line:0>100},0");
            writeln!(data, "{}", if line == bad_line { bad } else { &good }).expect("in memory");
        }
        let errors = run(&server, format!("{script}\n{data}\\.\n").as_bytes());
        let (error, line) = error_and_line(&errors).unwrap_or_else(|| panic!("{bad} was loaded"));
        assert_eq!(line, Some(&*bad_line.to_string()), "{script} {bad}: {errors}");
        error[..5].to_owned()
    };
    let plain = "copy t from stdin csv;";
    let in_snapshot =
        "begin isolation level repeatable read; select 1 from t; copy t from stdin csv;";
    for (bad, sqlstate) in [
        ("-1,x,0", "23514"),
        ("1500,x,", "23502"),
        ("7,x,0", "23505"),
        ("1499,x,0", "23505"),
        ("1500,stored,0", "23505"),
        ("1500,x,5", "23503"),
        ("1500,x,-1", "22012"),
        ("x,x,0", "22P02"),
        // The line after it cannot be read.
        ("-1,x,0\nx", "23514"),
    ] {
        for script in [plain, in_snapshot] {
            assert_eq!(load(2100, 1500, bad, script), sqlstate, "{bad}");
        }
    }
    assert_eq!(load(9, 5, "5,x,1", "copy t from stdin csv where 1 / (parent - 1) < 5;"), "22012");
    // So large that rows are written ahead of the commit, and duplicates are found batches later.
    for (bad_line, bad) in [(9_500, "7,x,0"), (9_500, "9499,x,0"), (15_900, "15900,stored,0")] {
        assert_eq!(load(16_000, bad_line, bad, plain), "23505", "{bad}");
    }
    assert_eq!(psql(&server, "select count(*) from t").trim(), "1");
}
