//! Rule 3: a lock is held until the commit point, or the commit fails.

use crate::support::*;
use async_trait::async_trait;
use core_domain::{
    CommitCheck, IsolationLevel, Key, KvError, KvResult, KvStore, KvTransaction, LockMode,
    LockedValue, NodeId, PackedRows, RangeAdmin, RangeId, StatementMode, Timestamp,
    TimestampOracle, TxnId, TxnOptions, TxnSettings, WaitPolicy,
};
use query::{RANGE_SERVICE, SendTuning};
use replication::{Observer, SYSTEM_RANGE};
use std::slice::from_ref;
use std::sync::Arc;
use std::time::Duration;
use transactions::{RangeError, RangeRequest, RangeResponse};
use virtual_time::{apply, simulated};

const MODES: [LockMode; 3] = [LockMode::KeyShare, LockMode::Share, LockMode::Exclusive];

/// What a transaction writes besides holding a lock in the left range. That decides its commit path.
#[derive(Clone, Copy, Debug)]
enum Writes {
    Nothing,
    NothingSerializable,
    Left,
    /// One log on a single node, and an asynchronous commit on three.
    Right,
    /// Too many keys for an asynchronous commit.
    ManyRight,
    LargeLeft,
    LargeRight,
}

/// Two ranges that meet at `m`, and the row `a`.
async fn two_ranges(ids: &[u64]) -> Cluster {
    let heartbeat = Duration::from_millis(150);
    let cluster = Cluster::start_patient(ids, SendTuning::default(), heartbeat).await;
    cluster.kv(1).placement().boundaries.split_until_merged(&key("m")).await.unwrap();
    put(&cluster.kv(1), &[("a", "1")]).await.unwrap();
    put(&cluster.kv(1), &[("z", "1")]).await.unwrap();
    cluster
}

/// The leader forgets what it has in memory, as when it is deposed and elected again.
async fn lose_locks(cluster: &Cluster, range: RangeId) {
    cluster.nodes[&cluster.leader_of(range).await].evaluator.leadership_lost(range);
}

/// The leader of the left range takes `txn` for dead.
async fn lapse(cluster: &Cluster, txn: &dyn KvTransaction) {
    cluster.nodes[&cluster.leader_of(DATA_RANGE).await].evaluator.presume_dead(txn.id()).await;
}

/// Sends the buffered writes ahead of the commit.
pub async fn make_large(txn: &dyn KvTransaction) {
    txn.configure(TxnSettings { memory_bytes_max: Some(100), ..TxnSettings::default() });
    txn.spill().await.unwrap();
    assert!(txn.summary().has_spilled);
}

pub fn assert_lost<T: std::fmt::Debug>(answer: &KvResult<T>, case: impl std::fmt::Debug) {
    assert!(matches!(answer, Err(KvError::LockLost { .. })), "{case:?}: {answer:?}");
}

async fn commit_under_a_lock(cluster: &Cluster, writes: Writes, lock: (&str, LockMode)) {
    let kv = cluster.kv(1);
    let (prefix, count) = match writes {
        Writes::Nothing | Writes::NothingSerializable => ("", 0),
        Writes::Left | Writes::LargeLeft => ("c", 1),
        Writes::Right | Writes::LargeRight => ("x", 1),
        Writes::ManyRight => ("x", 260),
    };
    for is_lost in [true, false] {
        let isolation = match writes {
            Writes::NothingSerializable => IsolationLevel::Serializable,
            _ => IsolationLevel::ReadCommitted,
        };
        let txn = kv.begin(TxnOptions { isolation, ..TxnOptions::default() }).await.unwrap();
        txn.begin_statement(StatementMode::Write).await.unwrap();
        txn.lock(&[key(lock.0)], lock.1, WAIT).await.unwrap();
        if is_lost {
            lapse(cluster, &*txn).await;
        }
        if cluster.nodes.len() > 1 {
            // The leader must restore exactly the locks that were still held.
            lose_locks(cluster, DATA_RANGE).await;
        }
        let name = |n| format!("{prefix}{}/{n}", txn.id());
        (0..count).for_each(|n| txn.put(key(&name(n)), value("1")).unwrap());
        if matches!(writes, Writes::LargeLeft | Writes::LargeRight) {
            make_large(&*txn).await;
        }
        let committed = txn.commit().await;
        match is_lost {
            true => assert_lost(&committed, (writes, lock)),
            false => assert!(committed.is_ok(), "{writes:?}, {lock:?}: {committed:?}"),
        }
        assert_eq!(get(&kv, &name(0)).await.is_some(), count > 0 && !is_lost);
        // Nothing of this commit is in flight when the next one's leader forgets.
        let next = begin(&kv).await;
        next.lock(&[key(lock.0)], LockMode::Exclusive, WAIT).await.unwrap();
        next.rollback().await;
        kv.finish_commits().await;
    }
}

#[apply(simulated!)]
async fn a_lost_lock_fails_every_kind_of_commit_with_or_without_a_row() {
    use Writes::*;
    for ids in [&[1][..], &[1, 2, 3]] {
        let cluster = two_ranges(ids).await;
        for writes in [Nothing, NothingSerializable, Left, Right, ManyRight, LargeLeft, LargeRight]
        {
            for lock in MODES.into_iter().flat_map(|mode| [("a", mode), ("b", mode)]) {
                commit_under_a_lock(&cluster, writes, lock).await;
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_second_request_does_not_restore_a_lost_lock() {
    let cluster = two_ranges(&[1]).await;
    for (name, mode) in MODES.into_iter().flat_map(|mode| [("a", mode), ("b", mode)]) {
        for again in [vec![key(name)], vec![key("A"), key(name)]] {
            let txn = begin(&cluster.kv(1)).await;
            txn.lock(&[key(name)], mode, WAIT).await.unwrap();
            lose_locks(&cluster, DATA_RANGE).await;
            assert_lost(&txn.lock(&again, LockMode::Exclusive, WAIT).await, (name, mode));
            assert_lost(&txn.commit().await, (name, mode));
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_key_is_not_written_under_a_lost_lock() {
    let cluster = two_ranges(&[1]).await;
    for is_large in [false, true] {
        let txn = begin(&cluster.kv(1)).await;
        add(&txn, "b", 1).await.unwrap();
        lose_locks(&cluster, DATA_RANGE).await;
        if is_large {
            make_large(&*txn).await;
        }
        assert_lost(&txn.commit().await, is_large);
    }
    assert_eq!(get(&cluster.kv(1), "b").await, None);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_first_rows_of_a_load_need_no_locks_once_it_is_large() {
    let cluster = two_ranges(&[1]).await;
    let txn = begin(&cluster.kv(1)).await;
    txn.configure(TxnSettings { memory_bytes_max: Some(1000), ..TxnSettings::default() });
    for (name, size) in [("b", 10), ("c", 1500)] {
        let row = (key(name), value(&"x".repeat(size)));
        assert_eq!(txn.insert(PackedRows::from_iter([row]), WAIT).await, Ok(None));
    }
    lose_locks(&cluster, DATA_RANGE).await;
    txn.commit().await.unwrap();
    assert!(get(&cluster.kv(1), "b").await.is_some());
}

/// The version that was sent ahead keeps out no new child of the row.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_large_transaction_does_not_delete_its_update_under_a_lost_lock() {
    let cluster = two_ranges(&[1]).await;
    let txn = begin(&cluster.kv(1)).await;
    add(&txn, "a", 1).await.unwrap();
    make_large(&*txn).await;
    txn.lock(&[key("a")], LockMode::Exclusive, WAIT).await.unwrap();
    txn.delete(key("a")).unwrap();
    lose_locks(&cluster, DATA_RANGE).await;
    assert_lost(&txn.commit().await, "delete");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn locks_are_not_taken_for_lost_without_a_fault() {
    let cluster = two_ranges(&[1]).await;
    let kv = cluster.kv(1);
    // A row that needed no lock becomes the parent of another.
    let txn = begin(&kv).await;
    txn.put(key("b"), value("1")).unwrap();
    txn.lock(&[key("b")], LockMode::KeyShare, WAIT).await.unwrap();
    txn.commit().await.unwrap();
    // A stronger lock is refused because of a large transaction's version.
    let (sharer, large) = (begin(&kv).await, begin(&kv).await);
    sharer.lock(&[key("a")], LockMode::KeyShare, WAIT).await.unwrap();
    add(&large, "a", 1).await.unwrap();
    make_large(&*large).await;
    large.insert(PackedRows::default(), WAIT).await.unwrap();
    let refused = sharer.lock(&[key("a")], LockMode::Share, WaitPolicy::NoWait).await;
    assert!(matches!(refused, Err(KvError::LockNotAvailable { .. })), "{refused:?}");
    large.commit().await.unwrap();
    sharer.commit().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn locks_without_rows_survive_transfers_splits_and_merges() {
    let cluster = two_ranges(&[1, 2, 3]).await;
    let kv = cluster.kv(3);
    for step in ["transfer", "split", "merge"] {
        let (reader, writer) = (begin(&kv).await, begin(&kv).await);
        for txn in [&reader, &writer] {
            txn.lock(&[key("b"), key("k"), key("y")], LockMode::Share, WAIT).await.unwrap();
        }
        add(&writer, &format!("n{step}"), 1).await.unwrap();
        match step {
            "transfer" => {
                let next = cluster.leader_of(DATA_RANGE).await % 3 + 1;
                assert!(kv.transfer_leader(DATA_RANGE, NodeId(next)).await.unwrap());
            }
            "split" => kv.split_at(&key("f")).await.unwrap(),
            _ => cluster.merge(1, &key("m")).await,
        }
        reader.commit().await.expect(step);
        writer.commit().await.expect(step);
    }
}

#[apply(simulated!)]
async fn a_commit_without_writes_checks_and_releases_its_locks_in_one_request() {
    let cluster = two_ranges(&[1, 2, 3]).await;
    cluster.transfer(DATA_RANGE, 1).await;
    cluster.agree().await;
    let calls = || cluster.net.calls(&address(3), RANGE_SERVICE);
    // Heartbeats and the oracle's traffic may come in between.
    let mut least = usize::MAX;
    for _ in 0..5 {
        let txn = begin(&cluster.kv(3)).await;
        txn.lock(&[key("a"), key("b")], LockMode::ForUpdate, WaitPolicy::NoWait).await.unwrap();
        let before = calls();
        txn.commit().await.unwrap();
        least = least.min(calls() - before);
    }
    assert_eq!(least, 1);
}

/// The first attempt is lost on a cut link, and arrives only after the lock has lapsed.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_late_duplicate_of_a_request_does_not_restore_a_lost_lock() {
    let cluster = two_ranges(&[1, 2, 3]).await;
    cluster.transfer(DATA_RANGE, 1).await;
    cluster.agree().await;
    let (keys, mode) = (vec![key("b")], LockMode::Exclusive);
    for is_lost in [false, true] {
        let (first, txn) = (begin(&cluster.kv(1)).await, begin(&cluster.kv(3)).await);
        first.lock(&keys, mode, WAIT).await.unwrap();
        txn.lock(&[key("z")], mode, WAIT).await.unwrap();
        let lose_the_answer = async {
            while cluster.nodes[&1].evaluator.waits(false).is_empty() {
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
            cluster.net.cut_link(&address(1), &address(3));
            first.rollback().await;
            tokio::time::sleep(Duration::from_millis(200)).await;
            cluster.net.heal_link(&address(1), &address(3));
        };
        tokio::join!(txn.lock(&keys, mode, WAIT), lose_the_answer).0.unwrap();
        txn.put(key("y"), value("1")).unwrap();
        if !is_lost {
            txn.commit().await.unwrap();
            continue;
        }
        lapse(&cluster, &*txn).await;
        let (held, keys) = (Vec::new(), keys.clone());
        let duplicate =
            RangeRequest::Lock { txn: txn.id(), keys, held, mode, wait: WAIT, snapshot: None };
        execute(&cluster, &key("b"), duplicate).await.unwrap();
        assert_lost(&txn.commit().await, "duplicate");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_large_insert_that_waits_does_not_restore_a_lost_lock() {
    let cluster = two_ranges(&[1]).await;
    for (name, is_lost) in [("b", true), ("c", false)] {
        let (txn, rival) = (begin(&cluster.kv(1)).await, begin(&cluster.kv(1)).await);
        txn.put(key("x"), value("1")).unwrap();
        make_large(&*txn).await;
        txn.insert(PackedRows::default(), WAIT).await.unwrap();
        txn.lock(&[key(name)], LockMode::Share, WAIT).await.unwrap();
        if is_lost {
            lose_locks(&cluster, DATA_RANGE).await;
        }
        rival.lock(&[key(name)], LockMode::Share, WAIT).await.unwrap();
        let insert = async {
            txn.insert(PackedRows::from_iter([(key(name), value("1"))]), WAIT).await?;
            txn.commit().await
        };
        let end_rival = async {
            tokio::time::sleep(Duration::from_millis(200)).await;
            rival.rollback().await;
        };
        match (tokio::join!(insert, end_rival).0, is_lost) {
            (committed, true) => assert_lost(&committed, name),
            (committed, false) => drop(committed.unwrap()),
        }
        txn.rollback().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_late_duplicate_does_not_restore_an_advisory_lock() {
    let cluster = two_ranges(&[1]).await;
    let (kv, lock, mode) = (cluster.kv(1), Key::advisory(1, 0, 7), LockMode::Exclusive);
    let (holder, rival) = (begin(&kv).await, begin(&kv).await);
    holder.lock(from_ref(&lock), mode, WAIT).await.unwrap();
    lose_locks(&cluster, SYSTEM_RANGE).await;
    rival.lock(from_ref(&lock), mode, WAIT).await.unwrap();
    rival.rollback().await;
    let (txn, keys, held) = (holder.id(), vec![lock.clone()], Vec::new());
    let duplicate = RangeRequest::Lock { txn, keys, held, mode, wait: WAIT, snapshot: None };
    execute(&cluster, &lock, duplicate).await.unwrap();
    assert_eq!(holder.prove_advisory_locks().await, Err(KvError::Aborted { txn }));
}

struct StillHeld(Arc<dyn KvTransaction>);

#[async_trait]
impl CommitCheck for StillHeld {
    async fn verify(&self, _: Timestamp) -> KvResult<()> {
        self.0.prove_advisory_locks().await
    }
}

/// The holder's own timer has not run out.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_commit_fails_once_its_advisory_lock_was_granted_again() {
    let cluster = two_ranges(&[1]).await;
    let (kv, lock) = (cluster.kv(1), [Key::advisory(1, 0, 7)]);
    for (writes, is_lost) in [(true, true), (false, true), (true, false), (false, false)] {
        let (holder, txn) = (begin(&kv).await, begin(&kv).await);
        holder.lock(&lock, LockMode::Exclusive, WAIT).await.unwrap();
        txn.check_at_commit(Arc::new(StillHeld(holder.clone())));
        if writes {
            txn.put(key("b"), value("1")).unwrap();
        }
        if is_lost {
            lose_locks(&cluster, SYSTEM_RANGE).await;
            let rival = begin(&kv).await;
            rival.lock(&lock, LockMode::Exclusive, WAIT).await.unwrap();
            rival.rollback().await;
        }
        assert_eq!(txn.commit().await.is_err(), is_lost, "writes: {writes}");
        holder.rollback().await;
    }
}

/// The first holder is no coordinator's transaction, so it has no heartbeats and no timer.
#[apply(simulated!)]
async fn a_new_leader_restores_no_advisory_lock_that_another_session_has_had() {
    let cluster = two_ranges(&[1, 2, 3]).await;
    cluster.transfer(SYSTEM_RANGE, 1).await;
    let (kv, lock, mode) = (cluster.kv(1), Key::advisory(1, 0, 7), LockMode::Exclusive);
    let txn = TxnId(kv.now().await.unwrap().0);
    let (keys, held) = (vec![lock.clone()], Vec::new());
    let request = RangeRequest::Lock { txn, keys, held, mode, wait: WAIT, snapshot: None };
    let granted = execute(&cluster, &lock, request).await;
    let Ok(RangeResponse::Locked(granted)) = granted else { panic!("{granted:?}") };
    let LockedValue::Locked { there_since: held_in, .. } = granted[0] else { panic!("skipped") };

    let rival = begin(&kv).await;
    rival.lock(from_ref(&lock), mode, WAIT).await.unwrap();
    rival.rollback().await;
    let later = begin(&kv).await;
    later.lock(&[Key::advisory(1, 0, 8)], mode, WAIT).await.unwrap();
    cluster.transfer(SYSTEM_RANGE, 2).await;

    kv.now().await.unwrap();
    later.prove_advisory_locks().await.expect("no other session has had this one");
    let leader = &cluster.nodes[&2];
    let group: Arc<dyn transactions::Group> = leader.store.group(SYSTEM_RANGE).unwrap();
    let renewal = RangeRequest::Renew { txn, locks: vec![(lock, mode)], held_in };
    let refused = leader.evaluator.execute(&group, renewal).await;
    assert_eq!(refused, Err(RangeError::Kv(KvError::Aborted { txn })));
}
