//! What the queue of notifications keeps: only what a listening node has yet to read.

use crate::harness::{Client, Database, Fault, until};
use core_domain::{Key, Span};
use transactions::RangeRequest;

/// About 7 MB. The queue holds 256.
const BURST: &str =
    "select count(pg_notify('loud', n || repeat('x', 7000))) from generate_series(1, 1000) n";
const SENT: &str = "1000\nSELECT 1";
const BURSTS_THAT_FIT: usize = 37;

async fn stored(database: &Database, prefix: &str) -> usize {
    database.stored(Span::prefix(Key::system(prefix))).await.len()
}

async fn send(notifier: &mut Client, bursts: usize) {
    for _ in 0..bursts {
        notifier.expect(&[(BURST, SENT)]).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn nothing_is_kept_without_a_listener() {
    let database = Database::new();
    let mut notifier = database.connect().await;
    send(&mut notifier, 1).await;
    assert_eq!(stored(&database, "notify/").await, 0, "without writes it stores nothing");
    notifier.run("create table t (n int)").await;
    for _ in 0..BURSTS_THAT_FIT + 3 {
        notifier.run("begin; insert into t values (1)").await;
        notifier.expect(&[(BURST, SENT), ("commit", "COMMIT")]).await;
    }
    notifier.expect(&[("select pg_notification_queue_usage()", "0\nSELECT 1")]).await;
    until("only the last entry is left", async || stored(&database, "notify/queue/").await == 1)
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn what_a_listener_has_read_makes_room() {
    let database = Database::new();
    let (mut notifier, mut listener) = (database.connect().await, database.connect().await);
    listener.expect(&[("listen quiet", "LISTEN")]).await;
    send(&mut notifier, BURSTS_THAT_FIT + 3).await;
    notifier.expect(&[("notify quiet, 'at last'", "NOTIFY")]).await;
    assert_eq!(crate::notifications::next(&listener).await, "quiet: at last");
    listener.expect(&[("unlisten *", "UNLISTEN")]).await;
    until("the node reads no more", async || stored(&database, "notify/readers/").await == 0).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_is_behind_misses_nothing_and_holds_nothing_after_its_restart() {
    let [here, there] = Database::cluster();
    let (mut notifier, mut listener) = (here.connect().await, there.connect().await);
    listener.expect(&[("listen quiet", "LISTEN")]).await;
    there.inject(Fault::Refuse(|request| matches!(request.innermost(), RangeRequest::Scan(_))));
    notifier.expect(&[("notify quiet, 'first'", "NOTIFY")]).await;
    send(&mut notifier, BURSTS_THAT_FIT).await;
    let refused = notifier.run(BURST).await;
    assert!(refused.starts_with("ERROR 54000"), "{refused}");
    there.heal();
    assert_eq!(crate::notifications::next(&listener).await, "quiet: first");

    there.kill();
    assert_eq!(stored(&here, "notify/readers/").await, 1, "the crash has left it");
    there.restart();
    until("the record goes", async || stored(&here, "notify/readers/").await == 0).await;
    send(&mut notifier, 1).await;
}
