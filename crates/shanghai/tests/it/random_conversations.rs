//! Random sessions side by side: PostgreSQL writes the transcript, and Shanghai must say the same.

use crate::{node, soak};
use std::fmt::Write;
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};
use testkit::conversation::{Conversation, Side};
use testkit::random::Random;
use testkit::{Postgres, Server, psql};
use tokio::sync::Semaphore;
use tokio::task::JoinSet;

/// Most of a conversation is waiting.
const AT_ONCE: usize = 16;

const SETUP: &str = "CREATE TABLE t (id int PRIMARY KEY, u int UNIQUE, g int, n int); CREATE INDEX ON t (g); \
     CREATE TABLE c (id int PRIMARY KEY, t int REFERENCES t); \
     INSERT INTO t VALUES (1, 10, 1, 1), (2, 20, 1, 2), (3, 30, 2, 3), (4, 40, 2, 4); \
     INSERT INTO c VALUES (1, 1), (2, 2)";

/// What a session says. `{old}` and `{other}` are there at the start, unless somebody deletes them; `{new}` is not.
const STATEMENTS: &[&str] = &[
    "UPDATE t SET n = n + {v} WHERE id = {old}",
    "UPDATE t SET n = n + {v} WHERE id = {old} RETURNING *",
    "UPDATE t SET n = n + {v} WHERE id IN ({old}, {other})",
    "UPDATE t SET n = n + 1 WHERE n = {v}",
    "UPDATE t SET n = {v} WHERE u = {old}0 AND n < 5",
    "UPDATE t SET g = {g} WHERE id = {old}",
    "UPDATE t SET n = n + 1 WHERE g = {g}",
    "UPDATE t SET n = (SELECT max(n) FROM t) + 1 WHERE id = {old}",
    "UPDATE t SET n = n + 1 WHERE id = (SELECT min(id) FROM t WHERE g = {g})",
    "UPDATE t SET n = t.n + c.id FROM c WHERE c.t = t.id AND c.id = {old}",
    "WITH u AS (UPDATE t SET n = n + 1 WHERE id = {old} RETURNING id, n) SELECT u.n, t.n FROM u JOIN t USING (id)",
    "DELETE FROM t WHERE id = {old}",
    "DELETE FROM t WHERE u = {old}0 AND n > {v}",
    "DELETE FROM c WHERE id = {old}",
    "SELECT * FROM t WHERE id = {old} FOR {lock}",
    "SELECT * FROM t WHERE id = {old} AND n < {v} FOR {lock}",
    "SELECT * FROM t WHERE n > {v} ORDER BY id FOR NO KEY UPDATE",
    "SELECT id FROM t WHERE g = {g} ORDER BY id LIMIT 1 FOR UPDATE SKIP LOCKED",
    "SELECT * FROM t WHERE u = {old}0 FOR UPDATE NOWAIT",
    "SELECT * FROM t ORDER BY id, u, g, n",
    "SELECT g, sum(n) FROM t GROUP BY g ORDER BY g",
    "SELECT c.id, t.n FROM c JOIN t ON t.id = c.t ORDER BY 1 FOR SHARE OF t",
    "SELECT pg_advisory_xact_lock({g})",
    "SELECT * FROM t WHERE n > {v} ORDER BY id FOR KEY SHARE",
    "SELECT * FROM t WHERE u = {old}0 ORDER BY id, g, n",
    "SELECT * FROM t WHERE g = {g} ORDER BY id, u, n",
    "INSERT INTO t VALUES ({old}, {other}0, {g}, {v})",
    "INSERT INTO t VALUES ({new}, {old}0, {g}, {v})",
    "INSERT INTO t VALUES ({old}, {other}0, {g}, {v}) ON CONFLICT DO NOTHING",
    "INSERT INTO t VALUES ({new}, {old}0, {g}, {v}) ON CONFLICT (id) DO NOTHING",
    "INSERT INTO t VALUES ({old}, {old}0, 1, {v}), ({other}, {other}0, 1, 3) ON CONFLICT (id) DO UPDATE SET n = 5 WHERE t.n < excluded.n",
    "UPDATE t SET u = {other}0 WHERE id = {old}",
    "INSERT INTO t VALUES ({new}, {new}0, {g}, {v})",
    "INSERT INTO t VALUES ({new}, {new}0, {g}, {v}) ON CONFLICT DO NOTHING",
    "INSERT INTO t VALUES ({new}, {new}0, {g}, {v}) ON CONFLICT (id) DO UPDATE SET n = t.n + excluded.n",
    "INSERT INTO t VALUES ({new}, {new}0, {g}, {v}) ON CONFLICT (u) DO UPDATE SET n = 0 WHERE t.n > 3",
    "UPDATE t SET u = {new}0 WHERE id = {old}",
    "DELETE FROM t WHERE id = {new}",
    "INSERT INTO c VALUES ({new}, {old})",
    "INSERT INTO c VALUES ({new}, {new})",
    "UPDATE c SET t = {other} WHERE id = {old}",
];

const LOCKS: [&str; 4] = ["UPDATE", "NO KEY UPDATE", "SHARE", "KEY SHARE"];

fn statement(random: &mut Random) -> String {
    let mut sql = (*random.choose(STATEMENTS)).to_owned();
    let numbers =
        [("{old}", 1, 4), ("{other}", 1, 4), ("{new}", 5, 3), ("{g}", 1, 3), ("{v}", 1, 9)];
    for (name, least, count) in numbers {
        sql = sql.replace(name, &(least + random.below(count)).to_string());
    }
    let lock: &&str = random.choose(&LOCKS);
    sql.replace("{lock}", lock)
}

/// Two or three sessions that open blocks, take savepoints back, and all end.
fn script(seed: u64) -> String {
    let mut random = Random::new(seed);
    let names = &["A", "B", "C"][..2 + random.below(2) as usize];
    // By session: whether its block has a savepoint.
    let mut blocks: Vec<Option<bool>> = vec![None; names.len()];
    let mut script = format!("# Seed {seed}.\n> setup: {SETUP}\n");
    for _ in 0..12 + random.below(10) {
        let at = random.below(names.len() as u64) as usize;
        let (sql, block) = match (blocks[at], random.below(20)) {
            (None, 0..4) => (statement(&mut random), None),
            (None, 4..10) => {
                let begin = "BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT count(*) FROM c";
                (begin.to_owned(), Some(false))
            }
            (None, _) => ("BEGIN".to_owned(), Some(false)),
            (Some(_), 0..2) => ("COMMIT".to_owned(), None),
            (Some(_), 2) => ("ROLLBACK".to_owned(), None),
            (Some(_), 3) => ("SAVEPOINT s".to_owned(), Some(true)),
            (Some(true), 4..6) => ("ROLLBACK TO s".to_owned(), Some(true)),
            (block, _) => (statement(&mut random), block),
        };
        blocks[at] = block;
        let _ = writeln!(script, "> {}: {sql}", names[at]);
    }
    // Who waits for another says nothing until that one has ended.
    for name in names.iter().cycle().take(3 * names.len()) {
        let _ = writeln!(script, "> {name}: COMMIT");
    }
    script + "> setup: SELECT * FROM t ORDER BY id\n> setup: SELECT * FROM c ORDER BY id\n"
}

/// The transcript without rows that PostgreSQL had sent before their statement failed: Shanghai locks all, and then answers.
fn without_lost_rows(transcript: &str) -> String {
    let split = |line: &str| match line.split_once(" wakes: ") {
        Some((who, said)) => (who.to_owned(), said.to_owned()),
        None => (String::new(), line.to_owned()),
    };
    let mut kept: Vec<&str> = Vec::new();
    for line in transcript.lines() {
        let (who, said) = split(line);
        if said.starts_with("ERROR") {
            let is_row = |line: &&str| {
                let (speaker, said) = split(line);
                speaker == who && said.starts_with(|first: char| first.is_ascii_digit())
            };
            while kept.last().is_some_and(is_row) {
                kept.pop();
            }
        }
        kept.push(line);
    }
    kept.join("\n") + "\n"
}

/// Of a row that was updated and then deleted, PostgreSQL's 40001 names the first and Shanghai's the last.
fn without_cause(line: &str) -> &str {
    line.split_once(" due to concurrent ").map_or(line, |(refusal, _)| refusal)
}

/// # Errors
/// The transcript, and where Shanghai differs.
async fn compare(seed: u64, postgres: &Server, shanghai: &Server) -> Result<(), String> {
    let written = Conversation::parse(&script(seed))?.bless(postgres).await?;
    let transcript = without_lost_rows(&written);
    let checked =
        Conversation::parse(&transcript)?.check_by(shanghai, Side::Shanghai, without_cause).await;
    checked.map_err(|differences| format!("{transcript}\n{differences}"))
}

#[tokio::test(flavor = "multi_thread")]
async fn random_conversations_go_as_on_postgresql() {
    let (postgres, node) = (Postgres::start(), node());
    psql(&postgres.server(), "ALTER SYSTEM SET deadlock_timeout = '50ms'");
    psql(&postgres.server(), "SELECT pg_reload_conf()");
    let seeds = match soak() {
        true => {
            let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs();
            now..now + 1000
        }
        false => 0..48,
    };
    let turns = Arc::new(Semaphore::new(AT_ONCE));
    let mut running = JoinSet::new();
    for seed in seeds {
        let (turns, servers) = (turns.clone(), [postgres.server(), node.server()]);
        running.spawn(async move {
            let _turn = turns.acquire().await.unwrap();
            // Who is slow for a moment seems to wait, and who wakes first is chance: only what differs again does.
            let mut compared = Ok(());
            for attempt in 0..3 {
                let database = format!("random_{seed}_{attempt}");
                let [postgres, shanghai] = servers.each_ref().map(|server| {
                    psql(server, &format!("CREATE DATABASE {database}"));
                    server.with_database(&database)
                });
                compared = compare(seed, &postgres, &shanghai).await;
                if compared.is_ok() {
                    break;
                }
            }
            compared
        });
    }
    let results = running.join_all().await;
    let differences: Vec<String> = results.into_iter().filter_map(Result::err).collect();
    assert!(differences.is_empty(), "{} differ:\n{}", differences.len(), differences.join("\n\n"));
}
