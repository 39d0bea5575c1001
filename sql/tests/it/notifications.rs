//! LISTEN and NOTIFY between the nodes of a cluster.

use crate::harness::{Client, Database, Fault, show_error};
use core_domain::{
    ClusterId, DomainEvent, EventBus, Key, KvStore, KvTransaction, LocalEvents, LockMode, NodeId,
    NodeState, ReadAt, Span, SystemClock, TxnOptions, WaitGraph, WaitPolicy,
};
use sql::{ConnectParams, ServerConfig};
use std::sync::Arc;
use std::time::Duration;
use transactions::RangeRequest;

const PATIENCE: Duration = Duration::from_secs(20);

/// What an idle client is told next, as `channel: payload`, or why its session ends.
pub async fn next(client: &Client) -> String {
    let told = async {
        loop {
            match client.session.next_notification() {
                Ok(Some(told)) => return format!("{}: {}", told.channel(), told.payload()),
                Ok(None) => client.session.core().called(true).await,
                Err(error) => return show_error(&error),
            }
        }
    };
    tokio::time::timeout(PATIENCE, told).await.expect("told in time")
}

/// A transaction that is about to write the queue's first entry once more, under another number.
async fn copy_of_first(kv: &dyn KvStore, number: u64) -> Arc<dyn KvTransaction> {
    let key = |number: u64| Key::system(&format!("notify/queue/{number:020}"));
    let txn = kv.begin(TxnOptions::default()).await.unwrap();
    let first = txn.get(&key(1), ReadAt::Latest).await.unwrap().expect("something was sent");
    txn.lock(&[key(number)], LockMode::Exclusive, WaitPolicy::NoWait).await.unwrap();
    txn.put(key(number), first).unwrap();
    txn
}

#[tokio::test(flavor = "multi_thread")]
async fn listeners_of_the_same_database_hear_on_every_node() {
    let [here, there] = Database::cluster();
    let mut notifier = here.connect().await;
    notifier.expect(&[("notify a, 'before'", "NOTIFY")]).await;
    let mut near = here.connect().await;
    let mut far = there.connect().await;
    let mut stranger = there.connect_with("postgres", "").await.unwrap();
    for listener in [&mut near, &mut far, &mut stranger] {
        listener.expect(&[("listen a", "LISTEN")]).await;
    }
    notifier.expect(&[("notify a, '1'", "NOTIFY"), ("notify b, '2'", "NOTIFY")]).await;
    let by_rows = "select pg_notify('a', n::text) from generate_series(3, 5) n order by n";
    notifier.run(by_rows).await;
    for expected in ["a: 1", "a: 3", "a: 4", "a: 5"] {
        assert_eq!(next(&near).await, expected);
        assert_eq!(next(&far).await, expected);
    }
    let mut other = here.connect_with("postgres", "").await.unwrap();
    other.expect(&[("notify a, 'elsewhere'", "NOTIFY")]).await;
    assert_eq!(next(&stranger).await, "a: elsewhere");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_session_that_missed_something_ends_instead_of_going_on() {
    let here = Database::new();
    // Without a listener, only a transaction that writes leaves an entry.
    here.connect().await.run("begin; create table t (); notify a, '1'; commit").await;
    // A second server on the same store, which hears only the events of this test.
    let deaf = Arc::new(LocalEvents::new(NodeId(2), Arc::new(SystemClock::default())));
    let config =
        ServerConfig { events: deaf.clone(), ..ServerConfig::single(ClusterId(42), [7; 32]) };
    let there = sql::start(here.kv.clone(), config);
    let params = ConnectParams { user: "shanghai".to_owned(), ..ConnectParams::default() };
    let mut listener = Client::of(there.connect(params.clone()).await.unwrap());
    let mut watcher = Client::of(there.connect(params).await.unwrap());
    listener.expect(&[("listen a", "LISTEN")]).await;
    watcher.expect(&[("listen shanghai_nodes", "LISTEN")]).await;
    // The second entry is deleted by the time that the listener's node hears of the third.
    copy_of_first(&*here.kv, 3).await.commit().await.unwrap();
    deaf.publish(DomainEvent::Notified);
    let end = next(&listener).await;
    assert!(end.starts_with("FATAL 57P02: "), "{end}");
    // Events do not come through the queue.
    deaf.publish(DomainEvent::NodeStateChanged { node: NodeId(3), state: NodeState::Dead });
    let told = "shanghai_nodes: {\"node\": 3, \"state\": \"dead\", \"seen_by\": 2}";
    assert_eq!(next(&watcher).await, told);
    let shown = "select seen_by, kind, node_id, description from shanghai.events";
    watcher.expect(&[(shown, "2|node|3|node 3 is dead\nSELECT 1")]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_notify_whose_turn_was_lost_is_repeated() {
    let database = Database::new();
    let mut listener = database.connect().await;
    let mut notifier = database.connect().await;
    listener.expect(&[("listen a", "LISTEN")]).await;
    notifier.expect(&[("notify a, '1'", "NOTIFY")]).await;
    // Somebody writes the second entry without having the turn: its leader has forgotten who has.
    let other = copy_of_first(&*database.kv, 2).await;
    let notifying = tokio::spawn(async move { notifier.run("notify a, '2'").await });
    while database.kv.lock_waits().await.unwrap().is_empty() {
        tokio::task::yield_now().await;
    }
    other.commit().await.unwrap();
    assert_eq!(notifying.await.unwrap(), "NOTIFY");
    for expected in ["a: 1", "a: 1", "a: 2"] {
        assert_eq!(next(&listener).await, expected);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_commit_of_unknown_outcome_is_heard_if_it_happened() {
    let database = Database::new().another_node();
    let mut c = database.connect().await;
    let block = [("begin", "BEGIN"), ("listen a", "LISTEN"), ("notify a, 'x'", "NOTIFY")];
    c.expect(&block).await;
    database.inject(Fault::CutOffAfter(|request| {
        let queue = Span::prefix(Key::system("notify/queue/"));
        matches!(request.innermost(), RangeRequest::Commit { writes, .. } if writes.iter().any(|write| queue.contains(&write.key)))
    }));
    let answer = c.run("commit").await;
    database.heal();
    assert!(answer.starts_with("ERROR 40003: "), "{answer}");
    assert_eq!(next(&c).await, "a: x");
    let question = answer.split(['[', ')']).nth(1).expect("it says how to find out");
    assert_eq!(c.run(&format!("{question})")).await, "committed\nSELECT 1");
}

#[tokio::test(flavor = "multi_thread")]
async fn nobody_speaks_for_the_cluster() {
    let mut c = Database::new().connect().await;
    let refused = c.run("notify shanghai_conflicts, 'x'").await;
    assert!(refused.starts_with("ERROR 42501: "), "{refused}");
    c.expect(&[("select pg_notification_queue_usage()", "0\nSELECT 1")]).await;
    c.run("listen a").await;
    c.run("notify a, 'x'").await;
    // It is there when COMMIT answers.
    let told = c.session.next_notification().unwrap().expect("heard at once");
    assert_eq!((told.pid, told.payload()), (c.session.backend_key().0, "x"));
    let holds_something = "select pg_notification_queue_usage() between 1e-9 and 1e-3";
    c.expect(&[(holds_something, "t\nSELECT 1")]).await;
}
