//! Ranges merge without a loss to their transactions, and an interrupted merge ends one way or the other.

use crate::garbage::count;
use crate::support::reshaping::{PATIENCE, until};
use crate::support::*;
use core_domain::{
    Generation, KvStore, LockMode, RangeAdmin, RangeId, Span, TimestampOracle, TxnId, TxnStatus,
    WaitPolicy,
};
use query::SendTuning;
use replication::boundary::{BoundaryCommand, Freeze};
use replication::{Applied, Body, Command, RangeDescriptor, Replica, SYSTEM_RANGE};
use std::time::{Duration, Instant};
use storage::Cf;
use transactions::{RangeError, RangeRequest, RangeResponse, Write};
use virtual_time::{apply, simulated};

/// Rows `a` and `z`, in two ranges that may merge at `m`. Returns the right range's id too.
async fn two_ranges(ids: &[u64], tuning: SendTuning) -> (Cluster, RangeId) {
    let cluster = Cluster::start_patient(ids, tuning, Duration::from_millis(150)).await;
    cluster.kv(1).placement().boundaries.split_until_merged(&key("m")).await.unwrap();
    put(&cluster.kv(1), &[("a", "1"), ("z", "2")]).await.unwrap();
    let is_split = |node: &Node| node.store.groups().len() == 3;
    until("every node has the split", || cluster.nodes.values().all(is_split)).await;
    let right = cluster.range_of("z");
    (cluster, right)
}

async fn until_gone(cluster: &Cluster, range: RangeId) {
    let is_gone = |node: &Node| node.store.group(range).is_none();
    until("the right range's replicas are gone", || cluster.nodes.values().all(is_gone)).await;
}

async fn assert_rows(cluster: &Cluster, via: u64) {
    assert_eq!(get(&cluster.kv(via), "a").await.as_deref(), Some("1"));
    assert_eq!(get(&cluster.kv(via), "z").await.as_deref(), Some("2"));
}

async fn propose(leader: &Replica, generation: Generation, command: BoundaryCommand) -> Applied {
    let body = Body::Boundary(Box::new(command));
    leader.propose(&Command { range: leader.range(), generation, term: 0, body }).await.unwrap()
}

/// The first step of a merge, with no leader at work on the rest. Returns the command that would finish it.
async fn freeze_by_hand(left: &Replica, right: &Replica) -> BoundaryCommand {
    let (left, before) = (left.descriptor(), right.descriptor());
    let generation = Generation(before.generation.0 + 1);
    let freeze = Freeze {
        left: left.range,
        left_start: left.span.start.clone(),
        left_generation: left.generation,
        generation,
    };
    let frozen = propose(right, before.generation, BoundaryCommand::Freeze(freeze.clone())).await;
    assert_eq!(frozen, Applied::Ok);
    BoundaryCommand::Merge { right: RangeDescriptor { generation, ..(*before).clone() }, freeze }
}

#[apply(simulated!)]
async fn a_merge_keeps_rows_locks_and_outcomes_and_survives_a_crash_of_all_nodes() {
    let (mut cluster, right) = two_ranges(&[1, 2, 3], SendTuning::default()).await;
    cluster.transfer(DATA_RANGE, 1).await;
    cluster.transfer(right, 2).await;
    cluster.add(4).await;
    // Node 4 has no replicas, and remembers both ranges.
    assert_rows(&cluster, 4).await;
    let earlier = begin(&cluster.kv(3)).await;
    add(&earlier, "y", 1).await.unwrap();
    let committed = earlier.commit().await.unwrap().timestamp;
    let holder = begin(&cluster.kv(3)).await;
    add(&holder, "a", 0).await.unwrap();
    add(&holder, "y", 1).await.unwrap();

    cluster.merge(3, &key("m")).await;
    until_gone(&cluster, right).await;
    assert_rows(&cluster, 4).await;
    let other = begin(&cluster.kv(4)).await;
    assert!(other.lock(&[key("y")], LockMode::Exclusive, WaitPolicy::NoWait).await.is_err());
    other.rollback().await;
    holder.commit().await.unwrap();
    assert_eq!(cluster.kv(4).txn_status(earlier.id()).await, Ok(TxnStatus::Committed(committed)));

    for id in 1..=3 {
        cluster.kill(id, id).await;
    }
    for id in 1..=3 {
        cluster.restart(id).await;
    }
    assert_rows(&cluster, 2).await;
    assert_eq!(get(&cluster.kv(1), "y").await.as_deref(), Some("2"));
    until_gone(&cluster, right).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_merged_range_keeps_the_fences_and_stays_above_the_reads_of_both() {
    let (cluster, _) = two_ranges(&[1], SendTuning::default()).await;
    let kv = cluster.kv(1);
    let floor = kv.now().await.unwrap();
    let fence = RangeRequest::Fence {
        txn: TxnId(kv.now().await.unwrap().0),
        primary: key("a"),
        span: Span::prefix(key("t")),
    };
    execute(&cluster, &key("t"), fence).await.unwrap();
    let read_at = kv.now().await.unwrap();
    let read = RangeRequest::Get { keys: vec![key("y")], at: read_at };
    execute(&cluster, &key("y"), read).await.unwrap();
    cluster.merge(1, &key("m")).await;

    let commit = |name: &str| RangeRequest::Commit {
        txn: TxnId(floor.0),
        primary: key(name),
        floor,
        writes: vec![Write { key: key(name), value: Some(value("1")), seen: None }],
        locked: Vec::new(),
    };
    let fenced = execute(&cluster, &key("t1"), commit("t1")).await;
    assert!(matches!(&fenced, Err(RangeError::Intents(met)) if met[0].is_fence), "{fenced:?}");
    let free = execute(&cluster, &key("y"), commit("y")).await;
    assert!(matches!(free, Ok(RangeResponse::Committed(at)) if at > read_at), "{free:?}");
}

/// Node 4 prewrites `a` before it learns that `z` is in the same range. A commit in one phase would leave that intent.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_commit_that_finds_its_ranges_merged_keeps_its_protocol() {
    let (mut cluster, _) = two_ranges(&[1, 2, 3], SendTuning::default()).await;
    cluster.add(4).await;
    let txn = begin(&cluster.kv(4)).await;
    for name in ["a", "z"] {
        add(&txn, name, 10).await.unwrap();
    }
    cluster.merge(1, &key("m")).await;
    txn.commit().await.unwrap();
    until("no intent is left", || count(&*cluster.engines[&1], Cf::Lock, &key("a")) == 0).await;
    assert_eq!(get(&cluster.kv(4), "a").await.as_deref(), Some("11"));
    assert_eq!(get(&cluster.kv(4), "z").await.as_deref(), Some("12"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn large_transactions_keep_their_records_through_a_merge() {
    let (cluster, _) = two_ranges(&[1], SendTuning::default()).await;
    let kv = cluster.kv(1);
    let load = async |prefix: &str| {
        let txn = begin(&kv).await;
        let row = |number| (key(&format!("{prefix}{number:04}")), value(&"x".repeat(1000)));
        assert_eq!(txn.insert((0..1500).map(row).collect(), WAIT).await, Ok(None));
        assert_eq!(txn.insert(core_domain::PackedRows::default(), WAIT).await, Ok(None));
        txn
    };
    for prefix in ["b", "n"] {
        load(prefix).await.commit().await.unwrap();
    }
    let (open, undone) = (load("o").await, load("p").await);
    cluster.merge(1, &key("m")).await;
    assert!(get(&kv, "b0007").await.is_some() && get(&kv, "n0007").await.is_some());
    assert_eq!(get(&kv, "o0007").await, None);
    open.commit().await.unwrap();
    undone.rollback().await;
    assert!(get(&kv, "o0007").await.is_some());
    assert_eq!(get(&kv, "p0007").await, None);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_boundary_stays_until_all_its_owners_are_unsplit() {
    let (cluster, _) = two_ranges(&[1], SendTuning::default()).await;
    let kv = cluster.kv(1);
    let (before, after) = (Span::new(key("f"), key("m")), Span::new(key("m"), key("t")));
    kv.split_apart(&before).await.unwrap();
    kv.split_at(&key("m")).await.unwrap();
    assert_eq!(kv.placement().merges.merge_at(&key("m")).await, Ok(false));
    kv.unsplit(&after).await.unwrap();
    assert_eq!(
        kv.placement().merges.merge_at(&key("m")).await,
        Ok(false),
        "the span before it still needs it"
    );
    kv.unsplit(&before).await.unwrap();
    cluster.merge(1, &key("m")).await;
    cluster.merge(1, &key("f")).await;
    kv.unsplit(&Span::prefix(key(""))).await.unwrap();
    assert_eq!(
        kv.placement().merges.merge_at(&key("")).await,
        Ok(false),
        "the system range never merges"
    );
    assert_rows(&cluster, 1).await;
}

#[apply(simulated!)]
async fn neighbors_merge_by_themselves_only_once_they_are_small_and_cold() {
    let tuning = SendTuning {
        size_check_interval: Duration::from_millis(100),
        range_bytes_max: (1 << 20).into(),
        split_requests: 1.into(),
        ..SendTuning::default()
    };
    let (cluster, right) = two_ranges(&[1], tuning.clone()).await;
    let kv = cluster.kv(1);
    let delay = Duration::from_secs(2);
    tuning.merge_delay.set(delay);
    let stays_for_two_delays = async |is_busy: bool| {
        let started = Instant::now();
        while started.elapsed() < 2 * delay {
            if is_busy {
                get(&kv, "z").await;
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        assert_eq!(cluster.range_of("z"), right, "busy: {is_busy}");
    };
    stays_for_two_delays(true).await;
    put(&kv, &[("b", &"x".repeat(400_000))]).await.unwrap();
    stays_for_two_delays(false).await;
    tuning.range_bytes_max.set(4 << 20);
    until_gone(&cluster, right).await;
    assert_rows(&cluster, 1).await;
}

#[apply(simulated!)]
async fn a_range_whose_merge_was_interrupted_thaws_and_refuses_the_late_merge() {
    let (mut cluster, right) = two_ranges(&[1, 2, 3], SendTuning::default()).await;
    cluster.transfer(DATA_RANGE, 1).await;
    cluster.transfer(right, 2).await;
    let left = cluster.nodes[&1].store.group(DATA_RANGE).unwrap();
    let generation = left.descriptor().generation;
    let merge = freeze_by_hand(&left, &cluster.nodes[&2].store.group(right).unwrap()).await;
    cluster.kill(2, 7).await;

    put(&cluster.kv(3), &[("y", "written after the thaw")]).await.unwrap();
    let late = propose(&left, generation, merge).await;
    assert!(matches!(late, Applied::StaleGeneration { .. }), "{late:?}");
    cluster.restart(2).await;
    cluster.merge(3, &key("m")).await;
    assert_rows(&cluster, 2).await;
    assert!(get(&cluster.kv(2), "y").await.is_some());
}

#[apply(simulated!)]
async fn a_snapshot_replaces_a_replica_that_missed_its_removal_and_the_merge() {
    let (mut cluster, right) = two_ranges(&[1, 2, 3], SendTuning::default()).await;
    cluster.add(4).await;
    cluster.kill(3, 7).await;
    cluster.move_to(DATA_RANGE, &[1, 2, 4]).await;
    cluster.move_to(right, &[1, 2, 4]).await;
    cluster.merge(1, &key("m")).await;
    until_gone(&cluster, right).await;
    put(&cluster.kv(1), &[("y", "3")]).await.unwrap();

    cluster.restart(3).await;
    assert!(cluster.nodes[&3].store.group(right).is_some());
    cluster.move_to(DATA_RANGE, &[1, 2, 3]).await;
    until_gone(&cluster, right).await;
    cluster.transfer(DATA_RANGE, 3).await;
    assert_rows(&cluster, 3).await;
    assert_eq!(get(&cluster.kv(3), "y").await.as_deref(), Some("3"));
}

#[apply(simulated!)]
async fn a_leader_that_missed_the_end_of_its_range_is_passed_by_and_deleted() {
    let (mut cluster, right) = two_ranges(&[1, 2, 3], SendTuning::default()).await;
    cluster.add(4).await;
    cluster.transfer(SYSTEM_RANGE, 1).await;
    cluster.transfer(DATA_RANGE, 1).await;
    cluster.transfer(right, 3).await;
    cluster.net_cut(3);
    cluster.move_to(DATA_RANGE, &[1, 2, 4]).await;
    // The merge moves the right range to the same nodes.
    cluster.merge(1, &key("m")).await;
    let has_right = |id| cluster.nodes[&id].store.group(right).is_some();
    until("the members have applied the merge", || ![1, 2, 4].into_iter().any(has_right)).await;
    assert!(has_right(3));
    cluster.net.heal(&address(3));
    assert_rows(&cluster, 3).await;
    until_gone(&cluster, right).await;
}

/// The merge is proposed by hand, because a leader would wait for the replica on node 3 to confirm the freeze.
#[apply(simulated!)]
async fn a_replica_that_lacks_the_frozen_data_is_rebuilt_from_a_snapshot() {
    let (mut cluster, right) = two_ranges(&[1, 2, 3], SendTuning::default()).await;
    cluster.transfer(DATA_RANGE, 1).await;
    cluster.transfer(right, 1).await;
    cluster.kill(3, 7).await;
    put(&cluster.kv(1), &[("y", "3")]).await.unwrap();
    let [left, frozen] =
        [DATA_RANGE, right].map(|range| cluster.nodes[&1].store.group(range).unwrap());
    let follower = cluster.nodes[&2].store.group(right).unwrap();
    // The store abandons a merge that no leader is at work on, and may come first.
    loop {
        until("the range serves", || !frozen.is_frozen()).await;
        let generation = left.descriptor().generation;
        let merge = freeze_by_hand(&left, &frozen).await;
        let is_applied = || follower.descriptor().generation == frozen.descriptor().generation;
        until("node 2 has the freeze", is_applied).await;
        if propose(&left, generation, merge).await == Applied::Ok {
            break;
        }
    }
    until_gone(&cluster, right).await;

    cluster.restart(3).await;
    let store = cluster.nodes[&3].store.clone();
    store.start_repairs();
    let started = Instant::now();
    let is_whole = || store.group_at(&key("z")).is_some_and(|own| own.range() == DATA_RANGE);
    while !is_whole() || store.rebuild_status().pending > 0 {
        assert!(started.elapsed() < PATIENCE, "{:?}", store.repair_status());
        cluster.move_to(DATA_RANGE, &[1, 2, 3]).await;
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    assert!(store.repair_status().replaced > 0);
    cluster.transfer(DATA_RANGE, 3).await;
    assert_eq!(get(&cluster.kv(3), "y").await.as_deref(), Some("3"));
}

/// A search names no keys, so only its generation tells node 4 that the range it remembers has split.
#[apply(simulated!)]
async fn a_search_for_an_outcome_finds_a_range_that_split_off_unnoticed() {
    let (mut cluster, _) = two_ranges(&[1, 2, 3], SendTuning::default()).await;
    cluster.add(4).await;
    assert_rows(&cluster, 4).await;
    cluster.kv(1).placement().boundaries.split_until_merged(&key("t")).await.unwrap();
    let txn = begin(&cluster.kv(1)).await;
    add(&txn, "y", 1).await.unwrap();
    let committed = txn.commit().await.unwrap().timestamp;
    assert_eq!(cluster.kv(4).txn_status(txn.id()).await, Ok(TxnStatus::Committed(committed)));
}

#[apply(simulated!)]
async fn a_split_that_is_repeated_after_its_merge_is_refused() {
    let (mut cluster, right) = two_ranges(&[1, 2, 3], SendTuning::default()).await;
    cluster.add(4).await;
    let left = cluster.nodes[&1].store.group(DATA_RANGE).unwrap();
    let earlier = left.descriptor();
    cluster.merge(1, &key("m")).await;
    until_gone(&cluster, right).await;

    // By its generation, or else by the id of its right half.
    for (range, id) in [(earlier, RangeId(9999)), (left.descriptor(), right)] {
        for via in [1, 2, 3, 4] {
            let kv = cluster.kv(via);
            let outcome = kv.placement().boundaries.try_split(&range, &key("m"), id, None).await;
            assert!(matches!(outcome, Err(RangeError::WrongRange { .. })), "{outcome:?}");
        }
    }
    assert_rows(&cluster, 4).await;
}
