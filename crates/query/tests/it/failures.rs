//! Crashes and lost nodes, as clients of transactions see them.

use crate::support::*;
use core_domain::{
    KvError, KvStore, LockMode, RangeAdmin, TimestampOracle, TxnStatus, Unlock, WaitPolicy,
};
use replication::SYSTEM_RANGE;
use std::time::{Duration, Instant};
use testkit::random::Random;
use transactions::TXN_EXPIRY;
use virtual_time::{apply, simulated};

/// Everything acknowledged is there after a crash that lost unsynced bytes.
#[tokio::test(flavor = "multi_thread")]
async fn acknowledged_commits_survive_crashes() {
    let mut cluster = Cluster::start(&[1]).await;
    let mut expected = 0;
    for seed in 0..5 {
        let kv = cluster.kv(1);
        for _ in 0..20 {
            let txn = begin(&kv).await;
            add(&txn, "counter", 1).await.unwrap();
            txn.commit().await.unwrap();
            expected += 1;
        }
        let open = begin(&kv).await;
        add(&open, "counter", 1000).await.unwrap();
        let before = kv.now().await.unwrap();
        drop(kv);
        cluster.kill(1, seed).await;
        cluster.restart(1).await;
        let kv = cluster.kv(1);
        assert!(kv.now().await.unwrap() > before, "the oracle never goes back");
        assert_eq!(get(&kv, "counter").await, Some(expected.to_string()));
    }
}

/// A client of a node that leads nothing, then the death of each node in turn.
#[apply(simulated!)]
async fn any_node_serves_and_writes_go_on_after_one_is_lost() {
    let mut cluster = Cluster::start(&[1, 2, 3]).await;
    for (id, name) in [(1, "a"), (2, "b"), (3, "c")] {
        put(&cluster.kv(id), &[(name, "1")]).await.unwrap();
    }
    for id in [1, 2, 3] {
        for name in ["a", "b", "c"] {
            assert_eq!(get(&cluster.kv(id), name).await, Some("1".into()));
        }
    }
    cluster.kv(2).split_at(&key("b")).await.unwrap();
    put(&cluster.kv(3), &[("a", "2"), ("b", "2"), ("c", "2")]).await.unwrap();
    for dead in [1, 2, 3] {
        cluster.kill(dead, dead).await;
        let other = if dead == 1 { 2 } else { 1 };
        let started = Instant::now();
        let name = format!("after{dead}");
        loop {
            match put(&cluster.kv(other), &[("a", &name), ("c", &name)]).await {
                Ok(()) => break,
                Err(KvError::Unavailable { .. } | KvError::OutcomeUnknown { .. })
                    if started.elapsed() < Duration::from_secs(8) => {}
                Err(error) => panic!("{error}"),
            }
        }
        let resumed = started.elapsed();
        assert!(resumed < Duration::from_secs(5), "writes resumed after {resumed:?}");
        assert_eq!(get(&cluster.kv(other), "a").await, Some(name.clone()));
        assert_eq!(get(&cluster.kv(other), "b").await, Some("2".into()));
        cluster.restart(dead).await;
        tokio::time::sleep(Duration::from_secs(1)).await;
        assert_eq!(get(&cluster.kv(dead), "c").await, Some(name));
    }
}

/// Without a majority the answer is quick, and names what is missing.
#[apply(simulated!)]
async fn a_minority_refuses_quickly() {
    let mut cluster = Cluster::start(&[1, 2, 3]).await;
    put(&cluster.kv(1), &[("a", "1")]).await.unwrap();
    cluster.kill(2, 0).await;
    cluster.kill(3, 0).await;
    tokio::time::sleep(Duration::from_millis(800)).await;
    let started = Instant::now();
    let refused = put(&cluster.kv(1), &[("a", "2")]).await.unwrap_err();
    let KvError::Unavailable { reason, .. } = &refused else { panic!("{refused}") };
    assert!(started.elapsed() < Duration::from_secs(6), "{:?}", started.elapsed());
    assert!(reason.contains("n2") && reason.contains("n3"), "{reason}");
}

/// The locks of a node that is gone are free before they expire.
#[apply(simulated!)]
async fn locks_of_a_dead_node_are_soon_free() {
    let cluster = Cluster::start(&[1, 2, 3]).await;
    put(&cluster.kv(1), &[("a", "1")]).await.unwrap();
    let leader = *cluster
        .nodes
        .iter()
        .find(|(_, node)| {
            node.store
                .group(DATA_RANGE)
                .is_some_and(|replica| replica.leadership() != replication::Leadership::Follower)
        })
        .expect("somebody leads")
        .0;
    let follower = *cluster.ids.iter().find(|id| **id != leader).unwrap();
    // Who has just started judges nobody.
    tokio::time::sleep(TXN_EXPIRY).await;
    let doomed = begin(&cluster.kv(follower)).await;
    doomed.lock(&[key("a")], LockMode::Exclusive, WAIT).await.unwrap();
    let stalled = begin(&cluster.kv(leader)).await;
    let waiting = tokio::spawn(async move { add(&stalled, "a", 1).await });
    cluster.net_cut(follower);
    let granted = tokio::time::timeout(TXN_EXPIRY - Duration::from_secs(1), waiting).await;
    assert_eq!(granted.expect("in time").unwrap().unwrap(), 2);
}

/// An advisory lock is all there is to it, so a change of leader must not lose it.
#[apply(simulated!)]
async fn advisory_locks_outlive_their_leader_or_their_holder_hears_of_it() {
    let cluster = Cluster::start(&[1, 2, 3]).await;
    put(&cluster.kv(1), &[("a", "1")]).await.unwrap();
    let lock = core_domain::Key::advisory(5, 0, 7);
    let leader = cluster.leader_of(SYSTEM_RANGE).await;
    let others: Vec<u64> = cluster.ids.iter().copied().filter(|id| *id != leader).collect();
    let holder = begin(&cluster.kv(others[0])).await;
    holder.lock(std::slice::from_ref(&lock), LockMode::Exclusive, WAIT).await.unwrap();
    let doomed = begin(&cluster.kv(leader)).await;
    let other = core_domain::Key::advisory(5, 0, 8);
    doomed.lock(std::slice::from_ref(&other), LockMode::Exclusive, WAIT).await.unwrap();
    cluster.net_cut(leader);

    // One of them is beside the new leader, the other one asks from afar.
    let rivals = [begin(&cluster.kv(others[0])).await, begin(&cluster.kv(others[1])).await];
    let started = Instant::now();
    for refused in
        futures::future::join_all(rivals.iter().map(|rival| {
            rival.lock(std::slice::from_ref(&lock), LockMode::Share, WaitPolicy::NoWait)
        }))
        .await
    {
        let refused = refused.unwrap_err();
        assert!(matches!(refused, KvError::LockNotAvailable { .. }), "{refused}");
    }
    assert!(started.elapsed() < Duration::from_secs(12), "{:?}", started.elapsed());
    let [_, rival] = rivals;
    holder.unlock(&[], Unlock::All).await.expect("its lock was taken over");
    // Its node refuses connections, so the new leader does not wait for the other holder to give up.
    let taken = rival.lock(&[other], LockMode::Exclusive, WaitPolicy::NoWait).await;
    taken.expect("the holder is gone");
    tokio::time::sleep(transactions::TXN_EXPIRY + Duration::from_secs(1)).await;
    assert!(matches!(doomed.unlock(&[], Unlock::All).await, Err(KvError::Aborted { .. })));

    holder.unlock(std::slice::from_ref(&lock), Unlock::All).await.unwrap();
    rival.lock(&[lock], LockMode::Share, WaitPolicy::NoWait).await.unwrap();
}

/// Two ranges led by two nodes: neither lock table sees the circle.
#[apply(simulated!)]
async fn a_deadlock_through_two_nodes_is_broken_also_after_the_detector_moved() {
    let cluster = Cluster::start(&[1, 2, 3]).await;
    put(&cluster.kv(1), &[("a", "1"), ("z", "1")]).await.unwrap();
    cluster.kv(1).split_at(&key("m")).await.unwrap();
    put(&cluster.kv(1), &[("a", "2"), ("z", "2")]).await.unwrap();
    let right = cluster.range_of("z");
    cluster.transfer(DATA_RANGE, 1).await;
    cluster.transfer(right, 2).await;
    for detector in [3, 1] {
        cluster.transfer(SYSTEM_RANGE, detector).await;
        let (older, younger) = (begin(&cluster.kv(1)).await, begin(&cluster.kv(2)).await);
        older.lock(&[key("a")], LockMode::Exclusive, WAIT).await.unwrap();
        younger.lock(&[key("z")], LockMode::Exclusive, WAIT).await.unwrap();
        let waiting = {
            let older = older.clone();
            tokio::spawn(async move { older.lock(&[key("z")], LockMode::Exclusive, WAIT).await })
        };
        // Of two that begin to wait between the same reports, either may count as the last.
        tokio::time::sleep(Duration::from_millis(500)).await;
        let started = Instant::now();
        let wanted = [key("a")];
        let closing = younger.lock(&wanted, LockMode::Exclusive, WAIT);
        let closing = tokio::time::timeout(Duration::from_secs(5), closing).await;
        let error = closing.expect("found").expect_err("the last to wait gives way");
        let KvError::Deadlock { waiter, holder, .. } = error else { panic!("{error}") };
        assert_eq!((waiter, holder), (younger.id(), older.id()));
        assert!(started.elapsed() < Duration::from_secs(2), "{:?}", started.elapsed());
        younger.rollback().await;
        waiting.await.unwrap().expect("the other one goes on");
        older.rollback().await;
    }
}

/// A queue is no circle, however long it lasts and however often its members change.
#[apply(simulated!)]
async fn waiters_in_no_circle_are_left_alone() {
    let cluster = Cluster::start(&[1, 2, 3]).await;
    put(&cluster.kv(1), &[("a", "0"), ("z", "0")]).await.unwrap();
    cluster.kv(1).split_at(&key("m")).await.unwrap();
    let right = cluster.range_of("z");
    cluster.transfer(DATA_RANGE, 1).await;
    cluster.transfer(right, 2).await;
    let mut tasks = Vec::new();
    for id in [1, 2, 3] {
        for _ in 0..3 {
            let kv = cluster.kv(id);
            tasks.push(tokio::spawn(async move {
                for _ in 0..4 {
                    let txn = begin(&kv).await;
                    add(&txn, "a", 1).await.expect("no deadlock");
                    tokio::time::sleep(Duration::from_millis(30)).await;
                    add(&txn, "z", 1).await.expect("no deadlock");
                    txn.commit().await.unwrap();
                }
            }));
        }
    }
    for task in tasks {
        task.await.unwrap();
    }
    assert_eq!(get(&cluster.kv(1), "a").await, Some("36".into()));
}

/// A client's node is cut off in the middle of its commits. Whenever that leaves an outcome unknown,
/// what is answered later is what the row says.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn an_unknown_outcome_is_told_later() {
    let cluster = Cluster::start_tuned(&[1, 2, 3], nodes::impatient()).await;
    for range in [SYSTEM_RANGE, DATA_RANGE] {
        cluster.transfer(range, 1).await;
    }
    let kv = cluster.kv(2);
    for round in 0..200u64 {
        let name = format!("round{round}");
        let txn = begin(&kv).await;
        add(&txn, &name, 1).await.unwrap();
        let id = txn.id();
        let committing = tokio::spawn(async move { txn.commit().await });
        // Somewhere between the request and its answer; a timer would be too coarse.
        let (started, patience) = (Instant::now(), Duration::from_micros(50 * (20 - round % 20)));
        while started.elapsed() < patience {
            tokio::task::yield_now().await;
        }
        cluster.net_cut(2);
        let outcome = committing.await.unwrap();
        cluster.net.heal(&address(2));
        let Err(KvError::OutcomeUnknown { txn }) = outcome else { continue };
        assert_eq!(txn, id);
        let started = Instant::now();
        let status = loop {
            match kv.txn_status(txn).await {
                Ok(status @ (TxnStatus::Committed(_) | TxnStatus::RolledBack)) => break status,
                other => assert!(started.elapsed() < Duration::from_secs(30), "{other:?}"),
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        };
        let there = get(&cluster.kv(1), &name).await.is_some();
        assert_eq!(matches!(status, TxnStatus::Committed(_)), there, "{status:?}");
        return;
    }
    panic!("no outcome was unknown");
}

/// It leaves no record: only the node that ran it knows.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_rollback_is_told_at_every_node() {
    let cluster = Cluster::start(&[1, 2, 3]).await;
    let txn = begin(&cluster.kv(2)).await;
    add(&txn, "a", 1).await.unwrap();
    for (node, expected) in [(1, TxnStatus::InProgress), (2, TxnStatus::InProgress)] {
        assert_eq!(cluster.kv(node).txn_status(txn.id()).await.unwrap(), expected);
    }
    txn.rollback().await;
    for node in [1, 2, 3] {
        let told = cluster.kv(node).txn_status(txn.id()).await.unwrap();
        assert_eq!(told, TxnStatus::RolledBack, "at node {node}");
    }
}

/// Links fail between two nodes, too.
#[apply(simulated!)]
async fn a_leader_that_one_node_does_not_reach_is_asked_by_way_of_another() {
    let mut cluster = Cluster::start(&[1, 2, 3]).await;
    for range in [SYSTEM_RANGE, DATA_RANGE] {
        cluster.transfer(range, 3).await;
    }
    cluster.close_timestamps(Duration::from_millis(50));
    put(&cluster.kv(1), &[("a", "1")]).await.unwrap();
    tokio::time::sleep(Duration::from_millis(300)).await;
    cluster.net.cut_link(&address(1), &address(3));
    let started = Instant::now();
    while let Err(error) = put(&cluster.kv(1), &[("a", "2")]).await {
        assert!(started.elapsed() < Duration::from_secs(10), "{error}");
    }
    assert_eq!(cluster.leader_of(DATA_RANGE).await, 3, "nothing was wrong with it");
    assert_eq!(get(&cluster.kv(1), "a").await.as_deref(), Some("2"));
    assert_eq!(get(&cluster.kv(2), "a").await.as_deref(), Some("2"));
}

/// Its own replica never hears of that election, and goes on naming the leader before.
#[apply(simulated!)]
async fn a_lock_is_waited_for_at_a_new_leader_that_is_out_of_reach() {
    let mut cluster = Cluster::start(&[1, 2, 3]).await;
    for range in [SYSTEM_RANGE, DATA_RANGE] {
        cluster.transfer(range, 2).await;
    }
    cluster.close_timestamps(Duration::from_millis(50));
    put(&cluster.kv(1), &[("a", "1")]).await.unwrap();
    tokio::time::sleep(Duration::from_millis(300)).await;
    cluster.net.cut_link(&address(1), &address(3));
    cluster.transfer(DATA_RANGE, 3).await;
    tokio::time::sleep(Duration::from_millis(1500)).await;
    let holder = begin(&cluster.kv(2)).await;
    holder.lock(&[key("a")], LockMode::Exclusive, WAIT).await.unwrap();
    let (waiter, keys) = (begin(&cluster.kv(1)).await, [key("a")]);
    let holding = async {
        tokio::time::sleep(2 * query::SendTuning::default().unavailable_timeout.get()).await;
        holder.rollback().await;
    };
    let waiting = waiter.lock(&keys, LockMode::Exclusive, WaitPolicy::Wait(None));
    let (locked, ()) = tokio::join!(waiting, holding);
    locked.expect("its leader is well, and can be asked");
}

/// A leader hangs that a node knows by hearsay only: it has no replica that would hear of the next one.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_node_without_replicas_soon_finds_the_next_leader() {
    let mut cluster = Cluster::start(&[1, 2, 3]).await;
    cluster.add(4).await;
    for range in [SYSTEM_RANGE, DATA_RANGE] {
        cluster.transfer(range, 3).await;
    }
    cluster.close_timestamps(Duration::from_millis(50));
    put(&cluster.kv(4), &[("a", "1")]).await.unwrap();
    tokio::time::sleep(Duration::from_millis(300)).await;
    // To the others it is dead, and this one waits for its answers.
    cluster.net.slow_down(&address(3), Duration::from_secs(3600));
    [1, 2].iter().for_each(|other| cluster.net.cut_link(&address(3), &address(*other)));
    let started = Instant::now();
    while let Err(error) = put(&cluster.kv(4), &[("a", "2")]).await {
        assert!(started.elapsed() < Duration::from_secs(10), "{error}");
    }
    let gap = started.elapsed();
    assert!(gap < Duration::from_secs(4), "{gap:?}");
}

/// Who has changed a row may have read others under its lock.
#[apply(simulated!)]
async fn a_change_whose_lock_was_lost_is_not_committed() {
    let mut cluster = Cluster::start(&[1, 2, 3]).await;
    for range in [SYSTEM_RANGE, DATA_RANGE] {
        cluster.transfer(range, 3).await;
    }
    let kv = cluster.kv(1);
    put(&kv, &[("a", "1")]).await.unwrap();
    let txn = begin(&kv).await;
    add(&txn, "a", 1).await.unwrap();
    cluster.nodes[&3].evaluator.presume_dead(txn.id()).await;
    cluster.kill(3, 7).await;
    let other = begin(&kv).await;
    add(&other, "a", 0).await.unwrap();
    other.rollback().await;
    let again = add(&txn, "a", 1).await;
    assert!(matches!(again, Err(KvError::LockLost { .. })), "{again:?}");
    let refused = txn.commit().await;
    assert!(matches!(refused, Err(KvError::LockLost { .. })), "{refused:?}");
    assert_eq!(get(&kv, "a").await.as_deref(), Some("1"));
}

/// The answer to a commit is lost, its range is split, and then nobody can be asked again: what is said to be certain
/// is true.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_commit_that_may_have_arrived_is_not_called_refused() {
    let cluster = Cluster::start_tuned(&[1, 2, 3], nodes::impatient()).await;
    for range in [SYSTEM_RANGE, DATA_RANGE] {
        cluster.transfer(range, 1).await;
    }
    let kv = cluster.kv(2);
    let mut random = Random::new(1);
    for round in 0..12 {
        let name = format!("round{round:02}");
        let txn = begin(&kv).await;
        add(&txn, &name, 1).await.unwrap();
        let committing = tokio::spawn(async move { txn.commit().await });
        let (started, patience) = (Instant::now(), Duration::from_micros(random.below(1000)));
        while started.elapsed() < patience {
            tokio::task::yield_now().await;
        }
        cluster.net_cut(2);
        cluster.kv(1).split_at(&key(&name)).await.unwrap();
        cluster.net.heal(&address(2));
        tokio::time::sleep(Duration::from_millis(random.below(30))).await;
        cluster.net_cut(2);
        let outcome = committing.await.unwrap();
        cluster.net.heal(&address(2));
        if !matches!(outcome, Err(KvError::OutcomeUnknown { .. })) {
            let is_there = get(&cluster.kv(1), &name).await.is_some();
            assert_eq!(outcome.is_ok(), is_there, "{name}: {outcome:?}");
        }
    }
}

/// Nodes hear of each other only once they close timestamps.
#[apply(simulated!)]
async fn a_damaged_leader_that_hears_no_other_voter_waits_for_one() {
    use storage::{Cf, Engine, WriteBatch, keyspace};
    let mut cluster = Cluster::start(&[1, 2, 3]).await;
    cluster.transfer(DATA_RANGE, 1).await;
    let kv = cluster.kv(1);
    put(&kv, &[("a", "1")]).await.unwrap();
    let unreadable = keyspace::version_key(key("a").as_slice(), kv.now().await.unwrap());
    let mut batch = WriteBatch::new();
    batch.put(Cf::Data, unreadable, b"?".to_vec());
    cluster.engines[&1].write(batch, true).unwrap();
    cluster.engines[&1].set_damaged();
    let hear = async {
        tokio::time::sleep(Duration::from_millis(300)).await;
        cluster.close_timestamps(Duration::from_millis(50));
    };
    let (found, ()) = tokio::join!(get(&kv, "a"), hear);
    assert_eq!(found.as_deref(), Some("1"));
    assert_ne!(cluster.leader_of(DATA_RANGE).await, 1);
}
