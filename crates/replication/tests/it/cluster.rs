//! Several nodes: elections, catching up, membership, splits.

use crate::support::{
    Cluster, RANGE, address, contents, engine_key, eventually, get, open_at, peers, put, repair,
    stall_of, tuning,
};
use core_domain::services::{Blocker, Service};
use core_domain::{Generation, Key, NodeId, RangeId, Span};
use futures::FutureExt;
use replication::{Applied, Command, EngineOp, Leadership, ReplicationError, Tuning};
use std::sync::Arc;
use std::time::Duration;
use storage::{Cf, CrashEngine, EngineReader, IterOptions};
use virtual_time::{apply, simulated};

#[apply(simulated!)]
async fn a_range_outlives_its_leader_and_the_old_one_catches_up_by_snapshot() {
    let tuning = Tuning { log_entries_max: 40, ..tuning() };
    let mut cluster = Cluster::start(&[1, 2, 3], &[1, 2, 3], tuning).await;
    for n in 0..20 {
        cluster.put(RANGE, &format!("early/{n}"), "v").await;
    }
    let (first, _) = cluster.leader(RANGE).await;
    cluster.kill(first, 7).await;
    for n in 0..200 {
        cluster.put(RANGE, &format!("late/{n}"), "v").await;
    }
    let (second, leader) = cluster.leader(RANGE).await;
    assert_ne!(first, second);
    eventually("purged logs", || cluster.engines[&second].get_entry(RANGE, 20).is_none()).await;
    cluster.restart(first).await;
    let expected = contents(&*cluster.engines[&second]);
    assert_eq!(expected.len(), 220);
    eventually("the old leader catches up", || contents(&*cluster.engines[&first]) == expected)
        .await;
    put(&leader, "last", "v").await.unwrap();
    eventually("it follows the log again", || get(&*cluster.engines[&first], "last").is_some())
        .await;
}

#[apply(simulated!)]
async fn purges_that_keep_failing_are_a_stall() {
    let housekeeping_interval = Duration::from_secs(5);
    let tuning = Tuning { log_entries_max: 10, housekeeping_interval, ..tuning() };
    let cluster = Cluster::start(&[1], &[1], tuning).await;
    for n in 0..20 {
        cluster.put(RANGE, &format!("row/{n}"), "v").await;
    }
    assert_eq!(stall_of(Service::LogPurges), None);
    // The store keeps its stopped replica, whose log is too long.
    cluster.stores[&1].shutdown().await;
    eventually("a stall", || stall_of(Service::LogPurges) == Some(Blocker::Error(None))).await;
}

fn has_staged_chunks(engine: &dyn EngineReader) -> bool {
    let (lower, upper) = (Some(b"staging/".to_vec()), Some(b"staging0".to_vec()));
    let mut iter = engine.iter(Cf::Local, IterOptions { lower, upper, ..IterOptions::default() });
    iter.seek_to_first();
    iter.valid()
}

#[apply(simulated!)]
async fn a_nearly_full_disk_discards_a_snapshot_that_has_broken_off() {
    let snapshot_bytes_per_second = 1_000_000_u64.into();
    let tuning = Tuning { log_entries_max: 40, snapshot_bytes_per_second, ..tuning() };
    let mut cluster = Cluster::start(&[1, 2, 3], &[1, 2, 3], tuning).await;
    cluster.kill(3, 7).await;
    for n in 0..100 {
        cluster.put(RANGE, &format!("row/{n}"), &"v".repeat(25_000)).await;
    }
    let (leader, _) = cluster.leader(RANGE).await;
    eventually("purged logs", || cluster.engines[&leader].get_entry(RANGE, 20).is_none()).await;
    cluster.restart(3).await;
    let receiver = &*cluster.engines[&3];
    eventually("the first chunk", || has_staged_chunks(receiver)).await;
    cluster.net.cut_off(&address(3));
    tokio::time::sleep(Duration::from_secs(61)).await;
    assert!(has_staged_chunks(receiver), "the sender may only be slow");
    receiver.set_nearly_full(true);
    eventually("the chunks are discarded", || !has_staged_chunks(receiver)).await;
    cluster.net.heal(&address(3));
    eventually("the next snapshot", || get(receiver, "row/99").is_some()).await;
}

#[apply(simulated!)]
async fn one_replica_becomes_three_and_survives_the_loss_of_the_first() {
    let mut cluster = Cluster::start(&[1, 2, 3], &[1], tuning()).await;
    for n in 0..50 {
        cluster.put(RANGE, &format!("{n}"), "v").await;
    }
    let live = peers(&[1, 2, 3]);
    repair(&cluster.stores[&1], &live).await;
    let (_, leader) = cluster.leader(RANGE).await;
    let descriptor = leader.descriptor();
    assert_eq!(descriptor.voters().count(), 3, "{descriptor:?}");
    assert!(descriptor.generation > Generation(1));
    cluster.kill(1, 3).await;
    cluster.put(RANGE, "after", "v").await;
    let (survivor, _) = cluster.leader(RANGE).await;
    assert_eq!(contents(&*cluster.engines[&survivor]).len(), 51);
}

#[apply(simulated!)]
async fn a_lost_node_is_replaced_and_its_replica_goes_when_it_comes_back() {
    let mut cluster = Cluster::start(&[1, 2, 3, 4], &[1, 2, 3], tuning()).await;
    cluster.put(RANGE, "k", "v").await;
    let (leader, _) = cluster.leader(RANGE).await;
    let lost = if leader == 3 { 2 } else { 3 };
    let left = (1..=4).filter(|id| *id != lost).collect::<Vec<_>>();
    cluster.kill(lost, 1).await;
    repair(&cluster.stores[&leader], &peers(&left)).await;
    let (_, replica) = cluster.leader(RANGE).await;
    let holders = replica.descriptor().voters().map(|place| place.node.0).collect::<Vec<_>>();
    assert!(holders.contains(&4) && !holders.contains(&lost), "{holders:?}");
    // The lost one has never heard of the newcomer, and will not ask it.
    replica.transfer_to(NodeId(4)).await.unwrap();
    assert_eq!(cluster.leader(RANGE).await.0, 4);
    cluster.restart(lost).await;
    for store in cluster.stores.values() {
        repair(store, &peers(&[1, 2, 3, 4])).await;
    }
    eventually("the old replica is removed", || cluster.stores[&lost].group(RANGE).is_none()).await;
    eventually("and its data", || contents(&*cluster.engines[&lost]).is_empty()).await;
}

#[apply(simulated!)]
async fn a_transfer_to_a_voter_that_is_being_removed_is_refused() {
    let cluster = Cluster::start(&[1, 2, 3], &[1, 2, 3], tuning()).await;
    cluster.put(RANGE, "k", "v").await;
    let (leader, replica) = cluster.leader(RANGE).await;
    let leaving = if leader == 3 { 2 } else { 3 };
    let staying = Vec::from_iter((1..=3).filter(|id| *id != leaving).map(NodeId));
    let all = peers(&[1, 2, 3]);
    let (removal, transfer) = futures::join!(
        replica.reconcile(&staying, &all, &|_| true),
        replica.transfer_to(NodeId(leaving))
    );
    removal.unwrap();
    assert!(matches!(transfer, Err(ReplicationError::Refused(_))), "{transfer:?}");
    assert_ne!(replica.leadership(), Leadership::Follower);
}

/// It sends no heartbeats, so no answer tells it of the later term.
#[apply(simulated!)]
async fn a_leader_that_is_removed_during_its_transfer_goes() {
    let cluster = Cluster::start(&[1, 2, 3, 4], &[1, 2, 3], tuning()).await;
    cluster.put(RANGE, "k", "v").await;
    let (old, replica) = cluster.leader(RANGE).await;
    let left: Vec<u64> = (1..=4).filter(|id| *id != old).collect();
    cluster.stores[&old].hear_of(&peers(&[1, 2, 3, 4]));
    cluster.net.cut_off(&address(old));
    replica.transfer_to(NodeId(left[0])).await.unwrap_err();
    let (new, _) = cluster.leader(RANGE).await;
    repair(&cluster.stores[&new], &peers(&left)).await;
    cluster.stores[&new].hear_of(&peers(&[1, 2, 3, 4]));
    tokio::time::sleep(Duration::from_secs(5)).await;
    cluster.net.heal(&address(old));
    tokio::time::sleep(2 * tuning().doubt_after).await;
    eventually("the old leader is removed", || cluster.stores[&old].group(RANGE).is_none()).await;
}

/// What it had voted for is lost with it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn on_a_wiped_disk_no_former_replica_comes_back() {
    let tuning = Tuning { log_entries_max: 40, ..tuning() };
    let mut cluster = Cluster::start(&[1, 2, 3], &[1, 2, 3], tuning.clone()).await;
    cluster.put(RANGE, "k", "v").await;
    let (leader, _) = cluster.leader(RANGE).await;
    let lost = if leader == 3 { 2 } else { 3 };
    cluster.kill(lost, 1).await;
    for n in 0..200 {
        cluster.put(RANGE, &format!("{n}"), "v").await;
    }
    eventually("purged logs", || cluster.engines[&leader].get_entry(RANGE, 20).is_none()).await;
    // Another node answers at its address.
    let engine = Arc::new(CrashEngine::new());
    cluster.net.heal(&address(lost));
    let wiped = open_at(address(lost), &cluster.net, 4, engine, tuning).await;
    for _ in 0..3 {
        repair(&cluster.stores[&leader], &peers(&[1, 2, 3])).await;
    }
    assert!(wiped.group(RANGE).is_none());
}

#[apply(simulated!)]
async fn a_leader_that_is_cut_off_stops_serving_before_another_starts() {
    let cluster = Cluster::start(&[1, 2, 3], &[1, 2, 3], tuning()).await;
    let (old, replica) = cluster.leader(RANGE).await;
    cluster.net.cut_off(&address(old));
    let others = cluster.stores.iter().filter(|(id, _)| **id != old).collect::<Vec<_>>();
    eventually("another leader", || {
        let served_before = matches!(replica.leadership(), Leadership::Serving { .. });
        let elected = others
            .iter()
            .any(|(_, store)| store.group(RANGE).unwrap().leadership() != Leadership::Follower);
        assert!(
            !(served_before
                && elected
                && matches!(replica.leadership(), Leadership::Serving { .. }))
        );
        elected
    })
    .await;
    let error = replica.confirm_leadership().await.unwrap_err();
    assert!(
        matches!(error, ReplicationError::NoQuorum { .. } | ReplicationError::NotLeader { .. }),
        "{error}"
    );
}

/// Who campaigns again would depose whoever it just voted for before that one is heard; having led, it has the longer
/// log, and nobody wins until the timers run out.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn of_two_that_campaign_all_the_time_one_wins_the_first_election() {
    let mut cluster = Cluster::start(&[1, 2, 3], &[1, 2, 3], tuning()).await;
    // A vote is written before it is answered.
    cluster.disk.slow_down(10);
    let mut elections = Vec::new();
    for seed in 0..5 {
        cluster.put(RANGE, &format!("{seed}"), "v").await;
        let (old, replica) = cluster.leader(RANGE).await;
        let term = replica.leadership().term().expect("it leads");
        let others = cluster.stores.iter().filter(|(id, _)| **id != old);
        let heirs: Vec<_> = others.filter_map(|(_, store)| store.group(RANGE)).collect();
        cluster.kill(old, seed).await;
        let campaigning = tokio::spawn(async move {
            loop {
                for heir in &heirs {
                    heir.campaign().await.unwrap();
                }
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
        });
        let (_, leader) = cluster.leader(RANGE).await;
        campaigning.abort();
        elections.push(leader.leadership().term().expect("it leads") - term);
        cluster.restart(old).await;
    }
    // Both may have stood for the same term, and a busy machine may miss a moment.
    elections.sort();
    assert!(elections[3] <= 2, "{elections:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leadership_moves_where_it_is_sent_and_callers_are_told_where() {
    let cluster = Cluster::start(&[1, 2, 3], &[1, 2, 3], tuning()).await;
    cluster.put(RANGE, "k", "v").await;
    let (old, replica) = cluster.leader(RANGE).await;
    let target = if old == 1 { 2 } else { 1 };
    replica.transfer_to(NodeId(target)).await.unwrap();
    let (new, _) = cluster.leader(RANGE).await;
    assert_eq!(new, target);
    eventually("the old leader knows", || replica.leadership() == Leadership::Follower).await;
    match put(&replica, "x", "v").await {
        Err(ReplicationError::NotLeader { leader: Some(place), .. }) => {
            assert_eq!((place.node, place.address), (NodeId(target), address(target)));
        }
        other => panic!("{other:?}"),
    }
}

#[apply(simulated!)]
async fn a_split_range_serves_both_halves_and_refuses_commands_from_before() {
    let mut cluster = Cluster::start(&[1, 2, 3], &[1, 2, 3], tuning()).await;
    for key in ["a", "z"] {
        cluster.put(RANGE, key, "v").await;
    }
    let (_, leader) = cluster.leader(RANGE).await;
    let before = leader.descriptor().generation;
    let right = RangeId(2);
    assert_eq!(leader.split(Key::from(&b"m"[..]), right).await, Ok(Applied::Ok));
    let op = EngineOp::put(Cf::Data, engine_key("y"), &b"stale"[..]);
    let command = Command::write(RANGE, before, 0, vec![op]);
    let started = std::time::Instant::now();
    // On a busy machine the leader may be another one by now.
    let (stale, leader) = loop {
        let (_, leader) = cluster.leader(RANGE).await;
        match leader.propose(&command).await {
            Err(ReplicationError::NotLeader { .. }) => {
                assert!(started.elapsed() < Duration::from_secs(20), "nobody takes it");
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
            outcome => break (outcome, leader),
        }
    };
    let current = leader.descriptor().generation;
    assert_eq!(stale, Ok(Applied::StaleGeneration { current }));
    cluster.put(right, "x", "v").await;
    cluster.put(RANGE, "b", "v").await;
    let (_, right_leader) = cluster.leader(right).await;
    let spans = (leader.descriptor().span.clone(), right_leader.descriptor().span.clone());
    let at = Key::from(&b"m"[..]);
    assert_eq!(spans, (Span::new(Key::MIN, at.clone()), Span::new(at, Key::MIN)));
    for id in [1, 2, 3] {
        cluster.kill(id, id).await;
    }
    for id in [1, 2, 3] {
        cluster.restart(id).await;
    }
    cluster.put(RANGE, "c", "v").await;
    cluster.put(right, "w", "v").await;
    let (id, _) = cluster.leader(right).await;
    let keys = ["a", "b", "x", "z"].map(|key| get(&*cluster.engines[&id], key).is_some());
    assert_eq!(keys, [true; 4]);
    assert_eq!(get(&*cluster.engines[&id], "y"), None);
}

/// Who has just got its replica has helped no lease to live that a successor would have to wait for.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_right_half_is_led_at_once_though_its_first_leader_is_gone() {
    let mut cluster = Cluster::start(&[1, 2, 3], &[1, 2, 3], tuning()).await;
    let (old, leader) = cluster.leader(RANGE).await;
    // The first leader's election takes longer than it has.
    cluster.disk.slow_down(100);
    let right = RangeId(2);
    assert_eq!(leader.split(Key::from(&b"m"[..]), right).await, Ok(Applied::Ok));
    cluster.net.cut_off(&address(old));
    cluster.disk.slow_down(0);
    cluster.kill(old, 7).await;
    let heirs: Vec<_> = cluster.stores.values().cloned().collect();
    eventually("the survivors split", || heirs.iter().all(|store| store.group(right).is_some()))
        .await;
    let heirs: Vec<_> = heirs.iter().filter_map(|store| store.group(right)).collect();
    let started = std::time::Instant::now();
    while heirs.iter().all(|heir| heir.leadership() == Leadership::Follower) {
        for heir in &heirs {
            heir.campaign().await.unwrap();
        }
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    let waited = started.elapsed();
    assert!(waited < cluster.tuning.election_timeout_max * 4 / 5, "{waited:?}");
}

/// The left half's log no longer has the split: its snapshot does not bring the right half.
#[apply(simulated!)]
async fn a_node_that_missed_a_split_gets_the_right_half_after_the_log_was_purged() {
    let tuning = Tuning { log_entries_max: 40, ..tuning() };
    let mut cluster = Cluster::start(&[1, 2, 3], &[1, 2, 3], tuning).await;
    for key in ["a", "z"] {
        cluster.put(RANGE, key, "v").await;
    }
    let (id, leader) = cluster.leader(RANGE).await;
    let away = if id == 3 { 2 } else { 3 };
    cluster.kill(away, 7).await;
    let right = RangeId(2);
    assert_eq!(leader.split(Key::from(&b"m"[..]), right).await, Ok(Applied::Ok));
    let split_at = leader.applied_index().0;
    for n in 0..200 {
        cluster.put(RANGE, &format!("b/{n}"), "v").await;
    }
    cluster.put(right, "y", "v").await;
    eventually("purged logs", || cluster.engines[&id].get_entry(RANGE, split_at).is_none()).await;
    cluster.restart(away).await;
    let live = peers(&[1, 2, 3]);
    let started = std::time::Instant::now();
    while contents(&*cluster.engines[&away]).len() < 203 {
        assert!(started.elapsed() < Duration::from_secs(20), "the right half does not come");
        for store in cluster.stores.values() {
            repair(store, &live).await;
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    // It counts: with another one gone, it is half of the quorum.
    let gone = (1..=3).find(|other| ![id, away].contains(other)).unwrap();
    cluster.kill(gone, 8).await;
    cluster.put(right, "x", "v").await;
    cluster.put(RANGE, "c", "v").await;
    let (right_leader, _) = cluster.leader(right).await;
    assert!(get(&*cluster.engines[&right_leader], "x").is_some());
}

#[apply(simulated!)]
async fn a_quiet_range_answers_after_its_lease_lapsed() {
    let cluster = Cluster::start(&[1, 2, 3], &[1, 2, 3], tuning()).await;
    let (_, leader) = cluster.leader(RANGE).await;
    tokio::time::sleep(Duration::from_secs(2)).await;
    leader.confirm_leadership().await.unwrap();
    put(&leader, "k", "v").await.unwrap();
}

trait LogEntries {
    fn get_entry(&self, range: RangeId, index: u64) -> Option<bytes::Bytes>;
}

impl LogEntries for storage::CrashEngine {
    /// The entry's key: range, 'l', index (log/format.rs).
    fn get_entry(&self, range: RangeId, index: u64) -> Option<bytes::Bytes> {
        use storage::EngineReader;
        let key = [&range.0.to_be_bytes()[..], b"l", &index.to_be_bytes()[..]].concat();
        self.get(Cf::Raft, &key).unwrap()
    }
}

#[apply(simulated!)]
async fn a_leader_regains_its_lease_after_a_cancelled_split() {
    let cluster = Cluster::start(&[1, 2, 3], &[1, 2, 3], tuning()).await;
    let (id, leader) = cluster.leader(RANGE).await;
    let before = leader.leadership();
    assert!(leader.split(Key::from(&b"m"[..]), RangeId(2)).now_or_never().is_none());
    assert!(matches!(leader.leadership(), Leadership::Unconfirmed { .. }));
    eventually("the lease", || leader.leadership() == before).await;
    assert!(cluster.stores[&id].group(RangeId(2)).is_some(), "the split comes first");
}

#[apply(simulated!)]
async fn a_leader_stays_although_round_trips_outlast_its_heartbeat_interval() {
    let cluster = Cluster::start(&[1, 2, 3], &[1, 2, 3], Tuning::default()).await;
    cluster.put(RANGE, "near", "v").await;
    let (_, leader) = cluster.leader(RANGE).await;
    let term = leader.leadership().term();
    for node in 1..=3 {
        cluster.net.slow_down(&address(node), Duration::from_millis(400));
    }
    for _ in 0..10 {
        tokio::time::sleep(Duration::from_secs(2)).await;
        leader.confirm_leadership().await.unwrap();
    }
    put(&leader, "far", "v").await.unwrap();
    assert_eq!(leader.leadership().term(), term);
}
