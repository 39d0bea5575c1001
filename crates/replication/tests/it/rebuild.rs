//! A replica that has forgotten votes and entries never counts until it has them again.

use crate::support::{
    Cluster, RANGE, address, contents, eventually, get, peers, put, repair, stall_of, tuning,
};
use core_domain::services::{Blocker, Service};
use replication::rebuild;
use replication::{Applied, Leadership};
use std::sync::Arc;
use std::time::Duration;
use storage::{Cf, CrashEngine, Engine, IterOptions, LogLoss, LossKind, WriteBatch};
use virtual_time::{apply, simulated};

/// Long enough for a lease to lapse and for several elections.
const ELECTIONS: Duration = Duration::from_secs(4);

fn copy_of(engine: &dyn Engine) -> Arc<CrashEngine> {
    let (reader, mut batch) = (engine.snapshot(), WriteBatch::new());
    for cf in Cf::ALL {
        let mut iter = reader.iter(cf, IterOptions::default());
        iter.seek_to_first();
        while iter.valid() {
            batch.put(cf, iter.key().to_vec(), iter.value().to_vec());
            iter.next();
        }
    }
    let copy = CrashEngine::new();
    copy.write(batch, true).unwrap();
    Arc::new(copy)
}

/// Restarts `node` on `older`, with the engine's report of a loss, if any.
async fn revert(cluster: &mut Cluster, node: u64, older: Arc<CrashEngine>, kind: Option<LossKind>) {
    if let Some(kind) = kind {
        let loss = LogLoss { files: vec!["000004.log".into()], kind, syncs: 1 };
        older.write(rebuild::note_loss(&*older, &loss).unwrap(), true).unwrap();
    }
    cluster.engines.insert(node, older);
    cluster.restart(node).await;
}

async fn three() -> (Cluster, [u64; 3]) {
    let cluster = Cluster::start(&[1, 2, 3], &[1, 2, 3], tuning()).await;
    cluster.put(RANGE, "early", "v").await;
    let has_it = |engine: &Arc<CrashEngine>| get(&**engine, "early").is_some();
    eventually("all have the first write", || cluster.engines.values().all(has_it)).await;
    let (leader, _) = cluster.leader(RANGE).await;
    (cluster, [leader, leader % 3 + 1, (leader + 1) % 3 + 1])
}

async fn is_rebuilt(cluster: &Cluster, node: u64, key: &str) {
    eventually("the rebuild", || {
        let status = cluster.stores[&node].rebuild_status();
        status.completed > 0 && status.pending == 0 && get(&*cluster.engines[&node], key).is_some()
    })
    .await;
}

#[apply(simulated!)]
async fn a_replica_that_lost_a_committed_entry_elects_no_leader_without_it() {
    let (mut cluster, [leader, damaged, behind]) = three().await;
    let older = copy_of(&*cluster.engines[&damaged]);
    cluster.kill(behind, 1).await;
    cluster.put(RANGE, "committed", "v").await;
    cluster.kill(leader, 1).await;
    cluster.kill(damaged, 1).await;
    cluster.restart(behind).await;
    revert(&mut cluster, damaged, older, Some(LossKind::Damaged)).await;
    tokio::time::sleep(ELECTIONS).await;
    for store in cluster.stores.values() {
        assert_eq!(store.group(RANGE).unwrap().leadership(), Leadership::Follower);
    }
    cluster.restart(leader).await;
    is_rebuilt(&cluster, damaged, "committed").await;
    cluster.kill(leader, 2).await;
    cluster.put(RANGE, "afterwards", "v").await;
}

#[apply(simulated!)]
async fn a_rebuilt_replica_stays_intact_after_a_crash() {
    let (mut cluster, [_, damaged, _]) = three().await;
    let older = copy_of(&*cluster.engines[&damaged]);
    cluster.kill(damaged, 1).await;
    revert(&mut cluster, damaged, older, Some(LossKind::Damaged)).await;
    is_rebuilt(&cluster, damaged, "early").await;
    let synced = Arc::new(cluster.engines[&damaged].copy_synced());
    cluster.kill(damaged, 1).await;
    revert(&mut cluster, damaged, synced, None).await;
    let status = cluster.stores[&damaged].rebuild_status();
    assert_eq!((status.pending, status.completed), (0, 0));
}

#[apply(simulated!)]
async fn a_replica_that_lost_its_vote_does_not_follow_the_deposed_leader() {
    let (mut cluster, [deposed, a, b]) = three().await;
    let copies = [a, b].map(|node| copy_of(&*cluster.engines[&node]));
    cluster.net.cut_off(&address(deposed));
    let old = cluster.stores[&deposed].group(RANGE).unwrap();
    let serves = |node: u64| {
        let leadership = cluster.stores[&node].group(RANGE).unwrap().leadership();
        matches!(leadership, Leadership::Serving { .. })
    };
    eventually("a new leader", || serves(a) || serves(b)).await;
    let (leader, damaged, older) =
        if serves(a) { (a, b, copies[1].clone()) } else { (b, a, copies[0].clone()) };
    put(&cluster.stores[&leader].group(RANGE).unwrap(), "committed", "v").await.unwrap();
    cluster.kill(leader, 1).await;
    cluster.kill(damaged, 1).await;
    revert(&mut cluster, damaged, older, Some(LossKind::Damaged)).await;
    cluster.net.heal(&address(deposed));
    let writing = async {
        while put(&old, "stale", "v").await != Ok(Applied::Ok) {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    assert!(tokio::time::timeout(ELECTIONS, writing).await.is_err(), "two histories");
    cluster.restart(leader).await;
    is_rebuilt(&cluster, damaged, "committed").await;
}

#[apply(simulated!)]
async fn the_leader_restores_a_replica_that_vanished_from_its_node() {
    let mut cluster = Cluster::start(&[1, 2, 3], &[1], tuning()).await;
    cluster.put(RANGE, "early", "v").await;
    let (older, live) = (copy_of(&*cluster.engines[&3]), peers(&[1, 2, 3]));
    repair(&cluster.stores[&1], &live).await;
    cluster.put(RANGE, "late", "v").await;
    eventually("the third has it", || get(&*cluster.engines[&3], "late").is_some()).await;
    cluster.kill(3, 1).await;
    revert(&mut cluster, 3, older, None).await;
    eventually("the leader notices", || {
        cluster.stores[&1].rebuild_status().reversions_noticed == 1
    })
    .await;
    cluster.stores[&3].hear_of(&live);
    for _ in 0..10 {
        repair(&cluster.stores[&1], &live).await;
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    is_rebuilt(&cluster, 3, "late").await;
    cluster.kill(1, 1).await;
    cluster.put(RANGE, "afterwards", "v").await;
}

/// The range still has its whole log, and the new leader has no acknowledgement from that node.
#[apply(simulated!)]
async fn a_leader_elected_after_a_replica_vanished_restores_it() {
    let (mut cluster, [emptied, ..]) = three().await;
    cluster.kill(emptied, 1).await;
    cluster.put(RANGE, "late", "v").await;
    revert(&mut cluster, emptied, Arc::new(CrashEngine::new()), Some(LossKind::Damaged)).await;
    let live = peers(&[1, 2, 3]);
    for _ in 0..300 {
        for store in cluster.stores.values() {
            repair(store, &live).await;
        }
        if cluster.stores[&emptied].group(RANGE).is_some() {
            break;
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    is_rebuilt(&cluster, emptied, "late").await;
}

/// Each of the three goes back to a copy; the last one's is the newest.
async fn lose_everywhere(kind: LossKind) -> Cluster {
    let (mut cluster, nodes) = three().await;
    let mut copies = Vec::new();
    for node in nodes {
        let key = format!("up to {node}");
        cluster.put(RANGE, &key, "v").await;
        eventually("it is applied", || get(&*cluster.engines[&node], &key).is_some()).await;
        copies.push(copy_of(&*cluster.engines[&node]));
    }
    cluster.put(RANGE, "lost", "v").await;
    for node in nodes {
        cluster.kill(node, 1).await;
    }
    for (node, older) in nodes.into_iter().zip(copies) {
        revert(&mut cluster, node, older, Some(kind)).await;
    }
    cluster
}

#[apply(simulated!)]
async fn after_torn_ends_everywhere_the_longest_log_wins_without_an_operator() {
    let cluster = lose_everywhere(LossKind::TornEnd).await;
    cluster.put(RANGE, "afterwards", "v").await;
    for node in [1, 2, 3] {
        is_rebuilt(&cluster, node, "afterwards").await;
        assert_eq!(contents(&*cluster.engines[&node]).len(), 5, "all but the lost write");
    }
}

#[apply(simulated!)]
async fn after_damage_everywhere_nothing_leads_and_each_node_says_why() {
    let cluster = lose_everywhere(LossKind::Damaged).await;
    for store in cluster.stores.values() {
        eventually("an explanation", || store.rebuild_status().obstacle.is_some()).await;
        let why = store.rebuild_status().obstacle.unwrap();
        assert!(why.contains("000004.log") && why.contains("--accept-data-loss"), "{why}");
        assert_eq!(store.group(RANGE).unwrap().leadership(), Leadership::Follower);
    }
    eventually("a stall", || stall_of(Service::Repairs) == Some(Blocker::UnavailableRange)).await;
}

#[apply(simulated!)]
async fn a_node_that_was_down_when_a_loss_was_accepted_acknowledges_nothing() {
    let (mut cluster, [down, damaged, behind]) = three().await;
    let older = copy_of(&*cluster.engines[&damaged]);
    cluster.kill(behind, 1).await;
    for n in 0..10 {
        cluster.put(RANGE, &format!("discarded{n}"), "v").await;
    }
    cluster.engines[&down].sync_wal().unwrap();
    cluster.kill(down, 1).await;
    cluster.kill(damaged, 1).await;
    cluster.restart(behind).await;
    cluster.tuning.accept_data_loss = true;
    revert(&mut cluster, damaged, older, Some(LossKind::Damaged)).await;
    tokio::time::sleep(ELECTIONS).await;
    is_rebuilt(&cluster, damaged, "early").await;
    cluster.put(RANGE, "new", "v").await;

    cluster.restart(down).await;
    let (leader, replica) = cluster.leader(RANGE).await;
    cluster.kill(damaged + behind - leader, 1).await;
    let write = tokio::time::timeout(ELECTIONS, put(&replica, "alone", "v")).await;
    assert!(write != Ok(Ok(Applied::Ok)), "the replica with another history made the majority");
}
