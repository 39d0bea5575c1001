//! Sessions interleaved by script (`tests/conversations`), against Shanghai and against PostgreSQL.
//!
//! `UPDATE_GOLDENFILES=1` writes the transcripts anew, from PostgreSQL: what Shanghai answers never
//! becomes what is expected.

use crate::consistency::has_three_replicas;
use crate::sessions::balance;
use crate::{binary, file, node, soak};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use testkit::conversation::{Conversation, Side};
use testkit::{NodeProcess, Postgres, Server, psql};
use tokio::sync::Semaphore;
use tokio::task::JoinSet;

/// Scripts that run at the same time, each in a database of its own: most of a run is waiting.
const AT_ONCE: usize = 6;

/// The differences that are allowed, as scripts name them. Nothing else may be marked as one side's.
const DIFFERENCES: [&str; 2] =
    ["updates of the primary key met by a waiter", "which of two SERIALIZABLE transactions fails"];

fn scripts() -> Vec<PathBuf> {
    let mut scripts: Vec<_> = std::fs::read_dir(file("tests/conversations"))
        .unwrap()
        .map(|entry| entry.unwrap().path())
        .filter(|path| path.extension().is_some_and(|extension| extension == "txt"))
        .collect();
    scripts.sort();
    assert!(scripts.len() >= 25, "{} scripts", scripts.len());
    scripts
}

fn name(script: &Path) -> String {
    script.file_stem().unwrap().to_string_lossy().into_owned()
}

async fn run_all(server: &Server, side: Side, scripts: Vec<PathBuf>) {
    let bless = side == Side::Postgresql && std::env::var_os("UPDATE_GOLDENFILES").is_some();
    let turns = Arc::new(Semaphore::new(AT_ONCE));
    let mut running = JoinSet::new();
    for script in &scripts {
        psql(server, &format!("CREATE DATABASE \"{}\"", name(script)));
        // They show PostgreSQL's queue, in which no statement passes a waiting schema change.
        if side == Side::Shanghai && name(script).contains("queue") {
            psql(
                server,
                &format!("ALTER DATABASE \"{}\" SET online_schema_changes = off", name(script)),
            );
        }
    }
    for script in scripts {
        let (server, turns) = (server.with_database(&name(&script)), turns.clone());
        running.spawn(async move {
            let is_alone = locks_before_a_snapshot(&script);
            let turns_needed = if is_alone { AT_ONCE } else { 1 };
            let _turn = turns.acquire_many(turns_needed as u32).await.unwrap();
            let result = run(&server, side, &script, bless).await;
            result.map_err(|differences| format!("{}\n{differences}", script.display()))
        });
    }
    let results = running.join_all().await;
    let failures: Vec<String> = results.into_iter().filter_map(Result::err).collect();
    assert!(failures.is_empty(), "{} scripts:\n{}", failures.len(), failures.join("\n"));
}

fn changes_schema(script: &Path) -> bool {
    let text = std::fs::read_to_string(script).unwrap();
    let mut steps =
        text.lines().filter(|line| line.starts_with("> ") && !line.starts_with("> setup"));
    steps.any(|step| {
        ["ALTER TABLE", "DROP ", "TRUNCATE", "INDEX"].iter().any(|ddl| step.contains(ddl))
    })
}

/// Another script's set-up could refuse such a block (README).
fn locks_before_a_snapshot(script: &Path) -> bool {
    let text = std::fs::read_to_string(script).unwrap();
    let locks = text.contains(": LOCK ") || text.contains("; LOCK ");
    locks && (text.contains("SERIALIZABLE") || text.contains("REPEATABLE READ"))
}

async fn run(server: &Server, side: Side, script: &Path, bless: bool) -> Result<(), String> {
    let conversation = Conversation::load(script)?;
    if bless {
        let text = conversation.bless(server).await?;
        return std::fs::write(script, text).map_err(|error| error.to_string());
    }
    conversation.check(server, side).await
}

#[tokio::test(flavor = "multi_thread")]
async fn conversations_go_as_on_postgresql() {
    let node = node();
    run_all(&node.server(), Side::Shanghai, scripts()).await;
}

/// Each session is at another node than the one before.
async fn run_between_nodes(scripts: Vec<PathBuf>) {
    let mut nodes = NodeProcess::cluster(binary(), 3, &[]);
    nodes.iter_mut().for_each(NodeProcess::wait_ready);
    let servers: Vec<Server> = nodes.iter().map(NodeProcess::server).collect();
    has_three_replicas(&servers[0]);
    let any = Server { port: balance(&servers).await, ..servers[0].clone() };
    run_all(&any, Side::Shanghai, scripts).await;
}

fn locks_tables(script: &Path) -> bool {
    changes_schema(script) || std::fs::read_to_string(script).unwrap().contains(": LOCK ")
}

#[tokio::test(flavor = "multi_thread")]
async fn conversations_between_nodes_go_as_on_postgresql() {
    let is_chosen = |script: &PathBuf| {
        let is_of = |kind| name(script).starts_with(kind);
        (soak() || ["deadlock", "advisory", "anomalies"].into_iter().any(is_of))
            && !locks_tables(script)
    };
    run_between_nodes(scripts().into_iter().filter(is_chosen).collect()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn table_locks_between_nodes_go_as_on_postgresql() {
    // Documented differences of a cluster: each node takes sequence values in blocks, and CREATE INDEX waits for row locks.
    let differs = ["sequence_restarted_in_a_transaction", "foreign_keys_and_locked_tables"];
    let is_chosen =
        |script: &PathBuf| locks_tables(script) && !differs.contains(&name(script).as_str());
    run_between_nodes(scripts().into_iter().filter(is_chosen).collect()).await;
}

/// With these `settings` besides.
pub fn postgres(settings: &[&str]) -> Postgres {
    let postgres = Postgres::start();
    // A second of waiting before each circle is found would be most of the test.
    for setting in settings.iter().chain(&["deadlock_timeout = '50ms'"]) {
        psql(&postgres.server(), &format!("ALTER SYSTEM SET {setting}"));
    }
    psql(&postgres.server(), "SELECT pg_reload_conf()");
    postgres
}

#[tokio::test(flavor = "multi_thread")]
async fn conversations_are_postgresqls() {
    let postgres = postgres(&[]);
    run_all(&postgres.server(), Side::Postgresql, scripts()).await;
}

#[test]
fn only_named_differences_are_allowed() {
    for script in scripts() {
        let conversation = Conversation::load(&script).unwrap();
        let named = conversation.remark("Differs");
        assert_eq!(conversation.differs(), named.is_some(), "{}", script.display());
        if let Some(named) = named {
            assert!(DIFFERENCES.contains(&named), "{}: {named}", script.display());
        }
    }
}
