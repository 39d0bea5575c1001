//! Online schema changes on one node. A block holds its change open, so that writers come between its statements and COMMIT.

mod blocks;
mod catch_up;
mod concurrently;

use crate::harness::{Client, Database};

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
