//! Continuous backups of a busy cluster restore what `AS OF SYSTEM TIME` has read.

use super::{Folder, await_job, digest, run, verify};
use crate::consistency::{has_three_replicas, until};
use crate::{binary, node};
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, UNIX_EPOCH};
use testkit::random::Random;
use testkit::simple_client::BlockingClient;
use testkit::{NodeProcess, Server, overtime};

const ACCOUNTS: u64 = 200;
const RESTORES: usize = 10;
const TIMEOUT: Duration = Duration::from_secs(60);

/// A moment, and the digest of each table then.
type Sample = (String, Vec<(String, String)>);

struct SetOnDrop<'a>(&'a AtomicBool);

impl Drop for SetOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

fn transfer(client: &mut BlockingClient, random: &mut Random) {
    let (from, to, amount) = (random.below(ACCOUNTS), random.below(ACCOUNTS), random.below(20));
    // A transfer that fails is rolled back whole.
    let sql = format!(
        "UPDATE accounts SET balance = balance - {amount} WHERE id = {from}; UPDATE accounts SET balance = balance + {amount} WHERE id = {to};
         INSERT INTO history VALUES ({from}, {to}, {amount}); DELETE FROM history WHERE source = {to} AND amount = {amount}"
    );
    client.query(&sql).unwrap();
}

/// `None` if a schema change or a dead leader was in the way.
fn sample(client: &mut BlockingClient, random: &mut Random) -> Option<Sample> {
    let mut rows = |sql: &str| {
        let mut lines = client.query(sql).unwrap();
        lines.pop().filter(|tag| !tag.starts_with("ERROR")).map(|_| lines)
    };
    let at =
        rows(&format!("SELECT clock_timestamp() - {} * interval '1 ms'", 5 + random.below(100)))?
            .remove(0);
    let tables = rows("SELECT tablename FROM pg_tables WHERE schemaname = 'public'")?;
    let read = |table: String| {
        Some((
            table.clone(),
            rows(&format!("{} AS OF SYSTEM TIME '{at}'", digest(&table)))?.remove(0),
        ))
    };
    let digests = tables.into_iter().map(read).collect::<Option<_>>()?;
    Some((at, digests))
}

/// Runs `sql` until it succeeds, since transfers may win against it.
fn insist(server: &Server, sql: &str) {
    until(sql, server, sql, |_| true);
}

#[test]
fn restores_at_random_moments_equal_what_was_read_then() {
    let seed = UNIX_EPOCH.elapsed().unwrap().as_secs();
    println!("seed {seed}");
    let (mut random, folder) = (Random::new(seed), Folder::new());
    let mut nodes = NodeProcess::cluster(binary(), 3, &["-c", "backup_interval=1s"]);
    nodes.iter_mut().for_each(NodeProcess::wait_ready);
    let [doomed, second, third] = [0, 1, 2].map(|at| nodes[at].server());
    run(&second, &format!(
        "CREATE TABLE accounts AS SELECT i AS id, 100 AS balance FROM generate_series(0, {ACCOUNTS} - 1) i;
         ALTER TABLE accounts ADD PRIMARY KEY (id);
         CREATE TABLE history (source int, target int, amount int); CREATE INDEX ON history (source);
         CREATE TABLE bulk (id int PRIMARY KEY, text text); CREATE TABLE passing AS SELECT 1 AS a"
    ));
    has_three_replicas(&second);
    folder.back_up(&doomed);
    folder.run(&doomed, "ALTER SYSTEM SET backup_destination = $url");

    let (samples, is_over) = (Mutex::new(Vec::<Sample>::new()), AtomicBool::new(false));
    let go_on = || {
        let enough = samples.lock().unwrap().len() + 3;
        overtime::blocking_until(|| samples.lock().unwrap().len() >= enough);
    };
    std::thread::scope(|scope| {
        let _end = SetOnDrop(&is_over);
        for (user, server) in [&second, &third, &third].into_iter().enumerate() {
            let (mut random, samples, is_over) = (random.fork(user as u64), &samples, &is_over);
            scope.spawn(move || {
                let mut client = BlockingClient::connect(server, TIMEOUT).unwrap();
                while !is_over.load(Ordering::Relaxed) {
                    if user > 1 {
                        let taken = sample(&mut client, &mut random);
                        samples.lock().unwrap().extend(taken);
                        std::thread::sleep(Duration::from_millis(200));
                    }
                    transfer(&mut client, &mut random);
                    std::thread::sleep(Duration::from_millis(5));
                }
            });
        }
        let steps = [
            "ALTER TABLE accounts SPLIT AT VALUES (50), (100), (150)",
            "ALTER TABLE bulk SPLIT AT VALUES (2000)",
            // It is far beyond its memory, and backups are taken before it commits.
            "SET transaction_memory = '1MB'; INSERT INTO bulk SELECT i, repeat(md5(i::text), 20) FROM generate_series(1, 4000) i; \
             SELECT pg_sleep(2); UPDATE bulk SET text = upper(text) WHERE id % 2 = 0",
            "ALTER TABLE accounts ADD COLUMN owner text DEFAULT 'bank'; CREATE INDEX ON accounts (balance)",
            "DROP TABLE passing; TRUNCATE history",
        ];
        for step in steps {
            go_on();
            insist(&second, step);
        }
        run(&doomed, "ALTER SYSTEM SET job_bytes_per_second = '300kB'");
        let job = folder.run(&doomed, "BACKUP INTO $url FULL DETACHED");
        let is_exporting = format!(
            "SELECT kind = 'full backup' AND bytes > 0 FROM shanghai.jobs WHERE job_id = {job}"
        );
        until("the full backup runs", &second, &is_exporting, |is_so| is_so == "t");
        nodes[0].kill9();
        insist(&second, "ALTER SYSTEM RESET job_bytes_per_second");
        await_job(&second, &job, "succeeded");
        insist(&second, "DELETE FROM bulk WHERE id > 1000");
        go_on();
    });
    let samples = samples.into_inner().unwrap();
    let is_covered = format!(
        "SELECT max(as_of) > '{}' FROM shanghai.jobs WHERE status = 'succeeded' AND role_name IS NULL",
        samples.last().unwrap().0
    );
    until("the schedule goes on", &second, &is_covered, |is_so| is_so == "t");
    assert_eq!(
        run(&second, "SELECT description, error FROM shanghai.jobs WHERE status = 'failed'"),
        ""
    );
    drop(nodes);
    verify(&folder.url, &[]).unwrap();

    assert!(samples.len() >= RESTORES);
    for tenth in 0..RESTORES {
        let (at, tables) = random.choose(
            &samples[samples.len() * tenth / RESTORES..samples.len() * (tenth + 1) / RESTORES],
        );
        let fresh = node();
        folder.run(&fresh.server(), &format!("RESTORE CLUSTER FROM $url AS OF SYSTEM TIME '{at}'"));
        for (table, expected) in tables {
            assert_eq!(run(&fresh.server(), &digest(table)), *expected, "{table} at {at}");
        }
        assert_eq!(
            run(&fresh.server(), "SELECT sum(balance) FROM accounts"),
            (ACCOUNTS * 100).to_string()
        );
        assert_eq!(run(&fresh.server(), "SHOW backup_destination"), "");
    }
}
