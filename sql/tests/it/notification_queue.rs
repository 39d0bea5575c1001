//! What the queue of notifications keeps: only what a listening node has yet to read.

use crate::harness::{Client, Database, TOKEN_KEY};
use catalog::virtual_tables::{NodeInfo, RangeInfo};
use core_domain::{ClusterId, ClusterVersion, Key, KvStore, ScanOptions, Span, TxnOptions};
use sql::{ClusterView, Server, ServerConfig};
use std::sync::Arc;
use std::time::Duration;
use testkit::overtime;

/// About 7 MB. The queue holds 256.
const BURST: &str =
    "select count(pg_notify('loud', n || repeat('x', 7000))) from generate_series(1, 1000) n";
const SENT: &str = "1000\nSELECT 1";
const BURSTS_THAT_FIT: usize = 37;

async fn stored(database: &Database, prefix: &str) -> usize {
    let txn = database.kv.begin(TxnOptions::default()).await.unwrap();
    txn.begin_statement().await.unwrap();
    let options = ScanOptions { bytes_max: usize::MAX, ..ScanOptions::default() };
    txn.scan(&Span::prefix(Key::system(prefix)), options).await.unwrap().rows.len()
}

async fn until(what: &str, holds: impl AsyncFn() -> bool) {
    let wait = async {
        while !holds().await {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    tokio::time::timeout(overtime::LIMIT, wait).await.expect(what);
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
    send(&mut notifier, BURSTS_THAT_FIT + 3).await;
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

/// The listener's node has a runtime of its own, which stands still while the other node sends.
#[test]
fn a_node_that_is_behind_misses_nothing_and_holds_nothing_after_its_restart() {
    let runtime = || tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let (running, stalled) = (tokio::runtime::Runtime::new().unwrap(), runtime());
    let here = running.block_on(async { Database::new() });
    let (there, listener) = stalled.block_on(async {
        let there = here.another_node();
        let mut listener = there.connect().await;
        listener.expect(&[("listen quiet", "LISTEN")]).await;
        (there, listener)
    });
    let mut notifier = running.block_on(async {
        let mut notifier = here.connect().await;
        notifier.expect(&[("notify quiet, 'first'", "NOTIFY")]).await;
        send(&mut notifier, BURSTS_THAT_FIT).await;
        let refused = notifier.run(BURST).await;
        assert!(refused.starts_with("ERROR 54000"), "{refused}");
        notifier
    });
    assert_eq!(stalled.block_on(crate::notifications::next(&listener)), "quiet: first");
    drop(stalled);
    running.block_on(async {
        drop((listener, there));
        assert_eq!(stored(&here, "notify/readers/").await, 1, "the crash has left it");
        let restarted = here.another_node();
        restarted.server.forget_earlier_listeners();
        until("the record goes", async || stored(&here, "notify/readers/").await == 0).await;
        send(&mut notifier, 1).await;
    });
}

struct Upgrading(ClusterVersion);

impl ClusterView for Upgrading {
    fn nodes(&self) -> Vec<NodeInfo> {
        Vec::new()
    }

    fn ranges(&self) -> Vec<RangeInfo> {
        Vec::new()
    }

    fn cluster_version(&self) -> ClusterVersion {
        self.0.clone()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn everything_is_kept_while_a_node_may_have_the_previous_release() {
    let (kv, version) = (Database::new().kv, ClusterVersion::new(8, 7));
    let cluster_view = Arc::new(Upgrading(version.clone()));
    let config = ServerConfig { cluster_view, ..ServerConfig::single(ClusterId(42), TOKEN_KEY) };
    let database = Database { server: Server::new(Arc::new(kv.clone()), config), kv };
    let mut notifier = database.connect().await;
    send(&mut notifier, BURSTS_THAT_FIT).await;
    let refused = notifier.run(BURST).await;
    assert!(refused.starts_with("ERROR 54000"), "{refused}");
    version.raise(8).unwrap();
    send(&mut notifier, 1).await;
}
