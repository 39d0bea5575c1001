//! Rule 27: a new leader restores the locks that were held without a gap, and no others.

use crate::lost_locks::{assert_lost, make_large};
use crate::support::*;
use core_domain::planted::{PlantedBug, plant};
use core_domain::{
    Key, KvError, KvResult, KvTransaction, LockMode, NodeId, RangeAdmin, RangeId, Unlock,
    WaitPolicy,
};
use query::SendTuning;
use replication::SYSTEM_RANGE;
use std::sync::Arc;
use std::time::Duration;
use virtual_time::{apply, simulated};

/// Nodes 1 to 3 have the replicas, and node 1 leads the tables. Nodes 4 and 5 only coordinate.
async fn cluster() -> Cluster {
    let sending =
        SendTuning { unavailable_timeout: Duration::from_secs(10).into(), ..SendTuning::default() };
    let mut cluster = Cluster::start_tuned(&[1, 2, 3], sending).await;
    cluster.add(4).await;
    cluster.add(5).await;
    cluster.close_timestamps(Duration::from_millis(200));
    cluster.transfer(DATA_RANGE, 1).await;
    put(&cluster.kv(1), &[("a", "1")]).await.unwrap();
    cluster
}

/// Kills the leader of `range`, and starts it again once another node leads.
async fn fail_over(cluster: &mut Cluster, range: RangeId) {
    let leader = cluster.leader_of(range).await;
    cluster.kill(leader, 0).await;
    cluster.leader_of(range).await;
    cluster.restart(leader).await;
    cluster.agree().await;
}

async fn holder_of(cluster: &Cluster, names: &[&str]) -> Arc<dyn KvTransaction> {
    let txn = begin(&cluster.kv(4)).await;
    let keys: Vec<_> = names.iter().map(|name| key(name)).collect();
    txn.lock(&keys, LockMode::Exclusive, WAIT).await.unwrap();
    txn
}

/// Whether another transaction gets the lock. It writes nothing, so no version shows that it had it.
async fn is_free(cluster: &Cluster, name: &str) -> bool {
    let rival = begin(&cluster.kv(5)).await;
    match rival.lock(&[key(name)], LockMode::Exclusive, WaitPolicy::NoWait).await {
        Ok(_) => rival.commit().await.is_ok(),
        Err(KvError::LockNotAvailable { .. }) => false,
        Err(error) => panic!("{error}"),
    }
}

#[apply(simulated!)]
async fn locks_are_held_through_every_failover() {
    let mut cluster = cluster().await;
    let (reader, writer) = (holder_of(&cluster, &["b"]).await, begin(&cluster.kv(4)).await);
    add(&writer, "a", 1).await.unwrap();
    for _ in 0..3 {
        fail_over(&mut cluster, DATA_RANGE).await;
        assert!(!is_free(&cluster, "a").await && !is_free(&cluster, "b").await);
        add(&writer, "a", 1).await.unwrap();
    }
    reader.commit().await.unwrap();
    writer.commit().await.unwrap();
    assert_eq!(get(&cluster.kv(5), "a").await.as_deref(), Some("5"));
    assert!(is_free(&cluster, "a").await && is_free(&cluster, "b").await);
}

#[apply(simulated!)]
async fn a_commit_and_a_waiter_that_meet_the_crash_go_on() {
    let mut cluster = cluster().await;
    let (first, second) = (begin(&cluster.kv(4)).await, begin(&cluster.kv(5)).await);
    add(&first, "a", 1).await.unwrap();
    let waiter = async {
        add(&second, "a", 10).await?;
        second.commit().await
    };
    let holder = async {
        tokio::time::sleep(Duration::from_millis(100)).await;
        cluster.kill(1, 0).await;
        first.commit().await
    };
    let (waited, held) = tokio::join!(waiter, holder);
    assert!(held.is_ok() && waited.is_ok(), "{held:?}, {waited:?}");
    assert_eq!(get(&cluster.kv(5), "a").await.as_deref(), Some("12"));
}

#[apply(simulated!)]
async fn advisory_locks_are_granted_as_soon_as_their_holders_have_renewed() {
    let mut cluster = cluster().await;
    let (held, free) = ([Key::advisory(1, 0, 7)], [Key::advisory(1, 0, 8)]);
    let holder = begin(&cluster.kv(4)).await;
    holder.lock(&held, LockMode::Exclusive, WAIT).await.unwrap();
    let (leader, began) = (cluster.leader_of(SYSTEM_RANGE).await, tokio::time::Instant::now());
    cluster.kill(leader, 0).await;
    let rival = begin(&cluster.kv(5)).await;
    rival.lock(&free, LockMode::Exclusive, WAIT).await.unwrap();
    assert!(began.elapsed() < Duration::from_secs(3), "{:?}", began.elapsed());
    let refused = rival.lock(&held, LockMode::Exclusive, WaitPolicy::NoWait).await;
    assert!(matches!(refused, Err(KvError::LockNotAvailable { .. })), "{refused:?}");
    holder.prove_advisory_locks().await.unwrap();
}

#[apply(simulated!)]
async fn a_lock_that_was_given_up_is_not_restored() {
    let mut cluster = cluster().await;
    let txn = holder_of(&cluster, &["b", "c"]).await;
    txn.unlock(&[key("c")], Unlock::All).await.unwrap();
    fail_over(&mut cluster, DATA_RANGE).await;
    assert!(!is_free(&cluster, "b").await && is_free(&cluster, "c").await);
}

#[apply(simulated!)]
async fn a_large_transaction_outlives_its_leader() {
    let mut cluster = cluster().await;
    let txn = holder_of(&cluster, &["b"]).await;
    for name in ["a", "c", "d"] {
        add(&txn, name, 1).await.unwrap();
        fail_over(&mut cluster, DATA_RANGE).await;
        make_large(&*txn).await;
    }
    txn.commit().await.unwrap();
    assert_eq!(get(&cluster.kv(5), "a").await.as_deref(), Some("2"));
}

#[apply(simulated!)]
async fn the_horizon_follows_splits_merges_and_transfers() {
    let mut cluster = cluster().await;
    let txn = holder_of(&cluster, &["b", "y"]).await;
    cluster.kv(4).placement().boundaries.split_until_merged(&key("m")).await.unwrap();
    cluster.agree().await;
    // Only the right half's horizon rises.
    let right = cluster.range_of("y");
    let next = cluster.leader_of(right).await % 3 + 1;
    cluster.transfer(right, next).await;
    assert!(!is_free(&cluster, "y").await);
    cluster.merge(1, &key("m")).await;
    let next = cluster.leader_of(DATA_RANGE).await % 3 + 1;
    assert!(cluster.kv(4).transfer_leader(DATA_RANGE, NodeId(next)).await.unwrap());
    assert!(!is_free(&cluster, "b").await);
    fail_over(&mut cluster, DATA_RANGE).await;
    assert!(!is_free(&cluster, "b").await && !is_free(&cluster, "y").await);
    txn.commit().await.unwrap();
}

/// Its node misses one failover, another transaction has the lock, and its node answers the next leader.
async fn commit_after_a_missed_failover() -> KvResult<()> {
    let mut cluster = cluster().await;
    let txn = holder_of(&cluster, &["b"]).await;
    cluster.net_cut(4);
    fail_over(&mut cluster, DATA_RANGE).await;
    assert!(is_free(&cluster, "b").await);
    cluster.net.heal(&address(4));
    fail_over(&mut cluster, DATA_RANGE).await;
    txn.commit().await.map(drop)
}

/// The leader takes it for dead, another transaction has the lock, and the leader fails.
async fn commit_after_a_lapse() -> KvResult<()> {
    let mut cluster = cluster().await;
    let (txn, other) = (holder_of(&cluster, &["b"]).await, holder_of(&cluster, &["c"]).await);
    cluster.nodes[&1].evaluator.presume_dead(txn.id()).await;
    assert!(is_free(&cluster, "b").await);
    fail_over(&mut cluster, DATA_RANGE).await;
    other.commit().await.unwrap();
    txn.commit().await.map(drop)
}

#[apply(simulated!)]
async fn a_lock_that_one_leader_missed_stays_lost() {
    assert_lost(&commit_after_a_missed_failover().await, "missed");
}

#[apply(simulated!)]
async fn a_horizon_that_stays_restores_a_missed_lock() {
    plant(PlantedBug::LockHorizonStays);
    commit_after_a_missed_failover().await.unwrap();
}

#[apply(simulated!)]
async fn a_lock_that_has_lapsed_stays_lost() {
    assert_lost(&commit_after_a_lapse().await, "lapsed");
}

#[apply(simulated!)]
async fn an_unrecorded_lapse_is_undone_by_the_next_leader() {
    plant(PlantedBug::LapsesAreNotRecorded);
    commit_after_a_lapse().await.unwrap();
}
