//! Online schema changes on one node. A block holds its change open, so that writers come between its statements and COMMIT.

mod blocks;
mod catch_up;
mod concurrently;
mod staged;

use crate::harness::{Client, Database};
use core_domain::{Key, Span};

/// A session whose changes are online whatever the size of their tables, and another one.
async fn migrator_and_writer(database: &Database, setup: &str) -> (Client, Client) {
    let (mut migrator, mut writer) = (database.connect().await, database.connect().await);
    succeeds(&mut writer, setup).await;
    writer.run("set lock_timeout = '5s'").await;
    migrator.run("set online_schema_change_min_size = 0").await;
    (migrator, writer)
}

async fn succeeds(client: &mut Client, sql: &str) -> String {
    let answer = client.run(sql).await;
    assert!(!answer.contains("ERROR"), "{sql}: {answer}");
    answer
}

async fn says(client: &mut Client, sql: &str, part: &str) {
    let answer = client.run(sql).await;
    assert!(answer.contains(part), "{sql}: {answer}");
}

/// How many entries of secondary indexes are stored, once garbage collection has caught up.
async fn stored_entries(database: &Database) -> usize {
    database.erase_dropped().await;
    let is_entry = |key: &Key| key.index().is_some_and(|index| index != catalog::table::ROWS_INDEX);
    database.stored(Span::all()).await.iter().filter(|(key, _)| is_entry(key)).count()
}
