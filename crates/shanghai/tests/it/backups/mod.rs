//! BACKUP, RESTORE and their jobs, on real nodes.

mod bank;
mod jobs;
mod room;
mod routines;
pub mod s3;
mod schedule;
mod statements;
mod statistics;

use crate::binary;
use crate::consistency::{ask, until};
use std::path::PathBuf;
use std::process::Command;
use testkit::{NodeProcess, Server, psql};

/// A location for backups in a temporary directory.
pub struct Folder {
    pub url: String,
    directory: tempfile::TempDir,
}

impl Folder {
    pub fn new() -> Self {
        let directory = tempfile::tempdir().unwrap();
        Self { url: format!("file://{}", directory.path().display()), directory }
    }

    /// Those whose names end in `ending`, oldest backup first.
    pub fn files(&self, ending: &str) -> Vec<PathBuf> {
        let found = Command::new("find")
            .arg(self.directory.path())
            .args(["-name", &format!("*{ending}")])
            .output();
        let mut files: Vec<PathBuf> =
            String::from_utf8(found.unwrap().stdout).unwrap().lines().map(PathBuf::from).collect();
        files.sort();
        files
    }

    /// Runs `sql` with the quoted URL in place of `$url`.
    pub fn run(&self, server: &Server, sql: &str) -> String {
        run(server, &sql.replace("$url", &format!("'{}'", self.url)))
    }

    /// Returns what psql prints, and its messages.
    pub fn run_with_warnings(&self, server: &Server, sql: &str) -> (String, String) {
        self.run_script(server, &sql.replace("$url", &format!("'{}'", self.url)))
    }

    pub fn run_script(&self, server: &Server, script: &str) -> (String, String) {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, script).unwrap();
        let (output, messages) =
            testkit::psql_file(server, file.path(), &["-v", "ON_ERROR_STOP=1"]);
        assert!(!messages.contains("ERROR"), "{script}: {messages}");
        (output, messages)
    }

    pub fn refusal(&self, server: &Server, sql: &str) -> String {
        ask(server, &sql.replace("$url", &format!("'{}'", self.url))).0.expect_err(sql)
    }

    /// Returns the backup's kind.
    pub fn back_up(&self, server: &Server) -> String {
        self.run(server, "BACKUP INTO $url").split('|').nth(1).unwrap().to_owned()
    }
}

pub fn run(server: &Server, sql: &str) -> String {
    psql(server, sql).trim().to_owned()
}

pub fn node_with(flags: &[&str]) -> NodeProcess {
    let mut node = NodeProcess::new(binary(), Vec::new(), flags);
    node.start();
    node.wait_ready();
    node
}

/// A query for the count and a hash of all rows of `table`.
pub fn digest(table: &str) -> String {
    format!(
        "SELECT count(*), md5(coalesce(string_agg(to_json(t)::text, ',' ORDER BY to_json(t)::text), '')) FROM {table} t"
    )
}

/// About 100 bytes a row, which compress badly.
pub fn fill(server: &Server, table: &str, rows: u32) {
    run(server, &format!(
        "CREATE TABLE {table} (id int PRIMARY KEY, text text);
         INSERT INTO {table} SELECT i, md5(i::text) || md5((-i)::text) || md5((i * 7)::text) FROM generate_series(1, {rows}) i"
    ));
}

/// A time that lies after every commit so far, and before every later one.
fn moment(server: &Server) -> String {
    let before = run(server, "SELECT pg_sleep(0.02); SELECT clock_timestamp()");
    run(server, "SELECT pg_sleep(0.02)");
    before
}

fn await_job(server: &Server, job: &str, status: &str) {
    let sql = format!("SELECT status, error FROM shanghai.jobs WHERE job_id = {job}");
    until(&format!("job {job} is {status}"), server, &sql, |row| row.starts_with(status));
}

/// What `shanghai backup verify` prints, as an error if it fails.
pub fn verify(url: &str, environment: &[(&str, String)]) -> Result<String, String> {
    let output = Command::new(binary())
        .args(["backup", "verify", url])
        .env_clear()
        .envs(environment.iter().cloned())
        .output()
        .unwrap();
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    if output.status.success() { Ok(text) } else { Err(text) }
}

#[track_caller]
pub fn assert_has(text: &str, parts: &[&str]) {
    parts.iter().for_each(|part| assert!(text.contains(part), "{part:?} is not in: {text}"));
}
