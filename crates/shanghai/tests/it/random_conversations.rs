//! Random sessions side by side (`tests/repertoires`): what PostgreSQL answers, Shanghai must.
//!
//! `SHANGHAI_SEED` is the first seed, in place of 1.

use crate::conversations::postgres;
use crate::{file, node, soak};
use std::sync::Arc;
use testkit::conversation::{Cast, Repertoire};
use testkit::psql;
use tokio::sync::Semaphore;
use tokio::task::{JoinSet, block_in_place};

/// Most of a conversation is waiting.
const AT_ONCE: usize = 12;

/// Seeds that are left out, since two sessions race in PostgreSQL.
const RACES: [(&str, u64); 3] = [
    // COMMIT closes a circle, and ends a savepoint by which the other begins to wait anew: either may give way.
    ("long", 362),
    // Two ON CONFLICT wait for one row, and there is no queue for that.
    ("short", 144),
    // The same for an ON CONFLICT and a plain INSERT.
    ("short", 18),
];

#[tokio::test(flavor = "multi_thread")]
async fn long_conversations_of_two_go_as_on_postgresql() {
    // So that it locks rows in the order of their keys.
    let settings = ["enable_seqscan = off", "enable_bitmapscan = off", "jit = off"];
    let cast = Cast { sessions: &["A", "B"], turns: 100 };
    compare("long", &settings, cast, if soak() { 400 } else { 24 }, 1).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn short_conversations_of_three_go_as_on_postgresql() {
    let cast = Cast { sessions: &["A", "B", "C"], turns: 20 };
    // Which of two waiters comes first may be chance: only what differs again does.
    compare("short", &[], cast, if soak() { 400 } else { 24 }, 3).await;
}

async fn compare(name: &str, settings: &[&str], cast: Cast, count: u64, attempts: u32) {
    let (postgres, node) = (postgres(settings), node());
    let text = std::fs::read_to_string(file(&format!("tests/repertoires/{name}.txt")));
    let is_race = |seed: &u64| RACES.contains(&(name, *seed));
    let repertoire = Arc::new(Repertoire::parse(&text.unwrap()).unwrap());
    let first = std::env::var("SHANGHAI_SEED").map_or(1, |seed| seed.parse().unwrap());
    let room = Arc::new(Semaphore::new(AT_ONCE));
    let mut running = JoinSet::new();
    for seed in (first..).filter(|seed| !is_race(seed)).take(count as usize) {
        let place = room.clone().acquire_owned().await.unwrap();
        let (repertoire, servers) = (repertoire.clone(), [postgres.server(), node.server()]);
        running.spawn(async move {
            let (_place, mut compared) = (place, Ok(0));
            for attempt in 0..attempts {
                let database = format!("random_{seed}_{attempt}");
                let [postgres, shanghai] = servers.each_ref().map(|server| {
                    // It can take seconds, and the runtime must keep serving the other conversations.
                    block_in_place(|| psql(server, &format!("CREATE DATABASE {database}")));
                    server.with_database(&database)
                });
                compared = repertoire.improvise(seed, cast, &postgres, &shanghai).await;
                if compared.is_ok() {
                    break;
                }
            }
            compared
        });
    }
    let results = running.join_all().await;
    let waits: usize = results.iter().flatten().sum();
    let differences: Vec<String> = results.into_iter().filter_map(Result::err).collect();
    assert!(differences.is_empty(), "{} differ:\n{}", differences.len(), differences.join("\n\n"));
    println!("{count} conversations, {waits} waits");
    assert!(2 * waits as u64 >= count, "{waits} waits in {count} conversations show little");
}
