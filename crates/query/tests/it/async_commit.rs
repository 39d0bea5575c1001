//! Commits over several ranges in one round, and what becomes of them when their coordinator dies
//! at each step.

use crate::support::*;
use core_domain::{Key, KvStore, RangeAdmin, Timestamp, TimestampOracle, TxnId, TxnStatus};
use replication::SYSTEM_RANGE;
use std::time::Duration;
use transactions::{AsyncPrewrite, RangeRequest, RangeResponse, Write};
use virtual_time::{apply, simulated};

/// The prewrite of one of a transaction's two keys.
fn prewrite(txn: TxnId, floor: Timestamp, keys: [&str; 2], at: usize) -> RangeRequest {
    let write = Write { key: key(keys[at]), value: Some(value("new")), seen: None };
    RangeRequest::PrewriteAsync(Box::new(AsyncPrewrite {
        txn,
        primary: key(keys[0]),
        floor,
        writes: vec![write],
        locked: Vec::new(),
        secondaries: if at == 0 { vec![key(keys[1])] } else { Vec::new() },
    }))
}

async fn nothing_is_left_behind(cluster: &Cluster) {
    let quiet = async {
        while cluster.nodes[&1].evaluator.locked_keys() + cluster.kv(1).active_transactions() > 0 {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(3), quiet).await.expect("nothing is left behind");
}

#[apply(simulated!)]
async fn a_commit_over_ranges_is_there_when_it_is_acknowledged() {
    // On a node that is alone it would be one entry of one log.
    let cluster = Cluster::start(&[1, 2, 3]).await;
    for range in [SYSTEM_RANGE, DATA_RANGE] {
        cluster.transfer(range, 1).await;
    }
    let kv = cluster.kv(1);
    kv.split_at(&key("m")).await.unwrap();
    for round in 0..50 {
        let txn = begin(&kv).await;
        for name in ["a", "b", "y", "z"] {
            assert_eq!(add(&txn, name, 1).await.unwrap(), round + 1);
        }
        let at = txn.commit().await.unwrap().timestamp;
        assert_eq!(kv.txn_status(txn.id()).await.unwrap(), TxnStatus::Committed(at));
        let reader = begin(&kv).await;
        for name in ["z", "a"] {
            let found = reader.get(&key(name), core_domain::ReadAt::Snapshot).await.unwrap();
            assert_eq!(number(&found), round + 1);
        }
    }
    nothing_is_left_behind(&cluster).await;
}

#[apply(simulated!)]
async fn others_finish_what_a_dead_coordinator_began() {
    let cluster = Cluster::start(&[1]).await;
    let kv = cluster.kv(1);
    kv.split_at(&key("m")).await.unwrap();
    // Died after both prewrites, after the primary's, after the other one.
    let cases = [
        (["a1", "z1"], &[0, 1][..], "new"),
        (["a2", "z2"], &[0][..], "old"),
        (["a3", "z3"], &[1][..], "old"),
    ];
    let mut left = Vec::new();
    for (keys, prewritten, outcome) in cases {
        put(&kv, &keys.map(|name| (name, "old"))).await.unwrap();
        nothing_is_left_behind(&cluster).await;
        let txn = TxnId(kv.now().await.unwrap().0);
        let floor = kv.now().await.unwrap();
        let mut commit = floor;
        for at in prewritten {
            match execute(&cluster, &key(keys[*at]), prewrite(txn, floor, keys, *at)).await {
                Ok(RangeResponse::Prewritten { min_commit }) => commit = commit.max(min_commit),
                other => panic!("not prewritten: {other:?}"),
            }
        }
        left.push((keys, txn, floor, commit, outcome));
    }
    for (keys, txn, floor, commit, outcome) in left {
        // The secondary is met first, then the primary.
        for name in [keys[1], keys[0]] {
            assert_eq!(get(&kv, name).await, Some(outcome.into()), "{name}");
        }
        let expected = match outcome {
            "new" => TxnStatus::Committed(commit),
            _ => TxnStatus::RolledBack,
        };
        assert_eq!(kv.txn_status(txn).await.unwrap(), expected);
        // Its prewrites, delayed in the network, change nothing any more.
        for at in [0, 1] {
            let late = execute(&cluster, &key(keys[at]), prewrite(txn, floor, keys, at)).await;
            assert_eq!(late.is_ok(), outcome == "new", "{late:?}");
        }
        for name in keys {
            assert_eq!(get(&kv, name).await, Some(outcome.into()), "{name}");
        }
    }
}

/// A part is concluded as soon as all prewrites are there, whatever becomes of the others. What it
/// wrote may be overwritten before anybody asks.
#[apply(simulated!)]
async fn one_concluded_part_is_enough_to_know_that_all_are_committed() {
    let cluster = Cluster::start(&[1]).await;
    let kv = cluster.kv(1);
    kv.split_at(&key("m")).await.unwrap();
    let txn = TxnId(kv.now().await.unwrap().0);
    let mut commit = kv.now().await.unwrap();
    let floor = commit;
    for at in [0, 1] {
        match execute(&cluster, &key(["a", "z"][at]), prewrite(txn, floor, ["a", "z"], at)).await {
            Ok(RangeResponse::Prewritten { min_commit }) => commit = commit.max(min_commit),
            other => panic!("not prewritten: {other:?}"),
        }
    }
    let conclude = RangeRequest::ConcludeAsync { txn, commit, keys: vec![key("z")] };
    assert_eq!(execute(&cluster, &key("z"), conclude).await, Ok(RangeResponse::Done));
    put(&kv, &[("z", "newer")]).await.unwrap();
    assert_eq!(get(&kv, "a").await, Some("new".into()));
    assert_eq!(get(&kv, "z").await, Some("newer".into()));
    assert_eq!(kv.txn_status(txn).await.unwrap(), TxnStatus::Committed(commit));
}

/// The transaction that made a table has filled it, too, and its rows are not concluded yet. That is no change of
/// the schema that whoever holds a row there would be in the way of.
#[tokio::test(flavor = "multi_thread")]
async fn rows_of_a_table_that_was_just_made_are_locked_one_after_the_other() {
    let cluster = Cluster::start(&[1]).await;
    let kv = cluster.kv(1);
    let keys = [Key::system("catalog/new table"), key("new table, row 1"), key("new table, row 2")];
    let maker = TxnId(kv.now().await.unwrap().0);
    let floor = kv.now().await.unwrap();
    let mut commit = floor;
    for (written, secondaries) in [(&keys[..1], &keys[1..]), (&keys[1..], &[])] {
        let write = |key: &Key| Write { key: key.clone(), value: Some(value("1")), seen: None };
        let prewrite = RangeRequest::PrewriteAsync(Box::new(AsyncPrewrite {
            txn: maker,
            primary: keys[0].clone(),
            floor,
            writes: written.iter().map(write).collect(),
            locked: Vec::new(),
            secondaries: secondaries.to_vec(),
        }));
        match execute(&cluster, &written[0], prewrite).await {
            Ok(RangeResponse::Prewritten { min_commit }) => commit = commit.max(min_commit),
            other => panic!("not prewritten: {other:?}"),
        }
    }
    let conclude = RangeRequest::ConcludeAsync { txn: maker, commit, keys: keys[..1].to_vec() };
    assert_eq!(execute(&cluster, &keys[0], conclude).await, Ok(RangeResponse::Done));
    let txn = begin(&kv).await;
    for name in ["new table, row 1", "new table, row 2"] {
        assert_eq!(add(&txn, name, 1).await, Ok(2), "{name}");
    }
    txn.commit().await.unwrap();
}

/// The first prewrites arrived, their answers did not: the coordinator sends them again with another
/// floor. It must commit at what lies on disk, as whoever recovers the transaction would.
#[tokio::test(flavor = "multi_thread")]
async fn prewrites_that_are_repeated_commit_at_the_timestamp_of_the_first() {
    let cluster = Cluster::start(&[1]).await;
    let kv = cluster.kv(1);
    kv.split_at(&key("m")).await.unwrap();
    let txn = begin(&kv).await;
    let id = txn.assign_id().await.unwrap();
    let mut stored = kv.now().await.unwrap();
    let floor = stored;
    for at in [0, 1] {
        txn.put(key(["a", "z"][at]), value("new")).unwrap();
        let first = prewrite(id, floor, ["a", "z"], at);
        match execute(&cluster, &key(["a", "z"][at]), first).await {
            Ok(RangeResponse::Prewritten { min_commit }) => stored = stored.max(min_commit),
            other => panic!("not prewritten: {other:?}"),
        }
    }
    assert_eq!(txn.commit().await.unwrap().timestamp, stored);
    assert_eq!(get(&kv, "z").await, Some("new".into()));
}

/// A reader has recovered the transaction while its coordinator had no answer, and the row was overwritten since.
#[apply(simulated!)]
async fn a_prewrite_that_is_repeated_after_recovery_writes_nothing_again() {
    let cluster = Cluster::start(&[1]).await;
    let kv = cluster.kv(1);
    kv.split_at(&key("m")).await.unwrap();
    let txn = TxnId(kv.now().await.unwrap().0);
    let floor = kv.now().await.unwrap();
    let prewrite_both = async || {
        let mut commit = floor;
        for (at, name) in ["a", "z"].into_iter().enumerate() {
            match execute(&cluster, &key(name), prewrite(txn, floor, ["a", "z"], at)).await {
                Ok(RangeResponse::Prewritten { min_commit }) => commit = commit.max(min_commit),
                other => panic!("not prewritten: {other:?}"),
            }
        }
        commit
    };
    let commit = prewrite_both().await;
    assert_eq!(get(&kv, "z").await, Some("new".into()));
    put(&kv, &[("z", "newer")]).await.unwrap();
    assert_eq!(prewrite_both().await, commit);
    assert_eq!(get(&kv, "z").await, Some("newer".into()));
}
