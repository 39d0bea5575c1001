//! Prewrites of several ranges on their way.

use super::async_commit::{prewrite, prewritten};
use super::*;
use crate::propose::convoy::{LATE_MAX, PATIENCE};

const FOR_EVER: Duration = Duration::from_secs(3600);
const A_WHILE: Duration = Duration::from_millis(50);

/// Two ranges of one node; the first one's majority does not answer to a prewrite of transaction 1.
async fn held_up(patience: Duration) -> (Leader, Leader) {
    let first = Leader::with_patience(RANGE, patience);
    let group = FakeGroup::new(RangeId(8), first.group.engine.clone());
    let second = Leader { evaluator: first.evaluator.clone(), group, time: first.time.clone() };
    first.group.hold();
    first.spawn(prewrite(1, "a", &["a"], &["x"]));
    tokio::time::sleep(A_WHILE).await;
    (first, second)
}

#[tokio::test]
async fn prewrites_that_come_while_a_convoy_is_under_way_share_the_next() {
    let (first, second) = held_up(FOR_EVER).await;
    let early = second.spawn(prewrite(2, "y", &["y"], &[]));
    tokio::time::sleep(A_WHILE).await;
    let late = second.spawn(prewrite(3, "z", &["z"], &[]));
    tokio::time::sleep(A_WHILE).await;
    first.group.release();
    prewritten(early.await.unwrap());
    prewritten(late.await.unwrap());
    assert_eq!(second.group.applied_index().0, 1);
}

/// Or its client would wait for two rounds.
#[tokio::test]
async fn a_part_follows_the_others_of_its_transaction_at_once() {
    let (_first, second) = held_up(FOR_EVER).await;
    let following = second.ask(prewrite(1, "a", &["x"], &[]));
    prewritten(tokio::time::timeout(200 * A_WHILE, following).await.expect("no wait"));
}

#[tokio::test]
async fn a_range_without_a_majority_does_not_hold_the_others_up() {
    let (_first, second) = held_up(PATIENCE).await;
    let other = second.ask(prewrite(2, "y", &["y"], &[]));
    prewritten(tokio::time::timeout(200 * A_WHILE, other).await.expect("no wait"));
}

#[tokio::test]
async fn a_range_that_is_always_late_is_not_waited_for() {
    let patience = 20 * A_WHILE;
    let (first, second) = held_up(patience).await;
    for (txn, name) in (10..).zip(&["b", "c", "d", "e", "f", "g"][..LATE_MAX]) {
        tokio::time::sleep(patience).await;
        first.spawn(prewrite(txn, name, &[name], &[]));
        tokio::time::sleep(A_WHILE).await;
    }
    let other = second.ask(prewrite(3, "y", &["y"], &[]));
    prewritten(tokio::time::timeout(patience / 2, other).await.expect("no wait"));
}
