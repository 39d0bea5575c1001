//! Histories of random transactions while their ranges split, move and merge, and nodes are killed in mid-merge.
//!
//! `planted.rs` has the bugs in a merge that the checker catches.

use crate::support::nodes::impatient;
use crate::support::seeds::{replay, seed, with_many_seeds};
use crate::support::*;
use core_domain::IsolationLevel::{self, ReadCommitted, Serializable};
use core_domain::{Key, NodeId};
use replication::SYSTEM_RANGE;
use std::time::{Duration, Instant};
use testkit::check::{self, Model, Outcome};
use testkit::overtime;
use testkit::random::Random;
use testkit::workload::bank::Bank;
use testkit::workload::causal::{self, Causal};
use testkit::workload::list_append::ListAppend;
use testkit::workload::{Load, Nodes};

const NODES: [u64; 4] = [1, 2, 3, 4];
const DURATION: Duration = Duration::from_secs(15);
/// A killed node may never answer.
const STEP_TIMEOUT: Duration = Duration::from_secs(3);

/// What was done to the cluster.
#[derive(Debug, Default)]
struct Done {
    merges: usize,
    moves: usize,
    kills: usize,
}

impl Done {
    fn is_enough(&self) -> bool {
        self.merges >= 4 && self.moves >= 1 && self.kills >= 2
    }
}

/// Three of the four nodes have replicas at first.
async fn cluster() -> Cluster {
    let mut cluster = Cluster::start_tuned(&NODES[..3], impatient()).await;
    cluster.add(4).await;
    cluster.close_timestamps(Duration::from_millis(50));
    cluster
}

fn load(results_min: usize) -> Load {
    Load { clients: 5, duration: DURATION, results_min, turns_max: 1500, seed: seed() }
}

/// Splits at `keys`, moves a replica and merges again, over and over. Every third round kills a node.
async fn reshape(cluster: &mut Cluster, nodes: &Nodes, keys: [Key; 2]) -> Done {
    let (mut random, mut done, started) = (Random::new(seed()), Done::default(), Instant::now());
    // A workload's key may look like the end of a table.
    let keys = keys.map(|key| key.to_boundary());
    for round in 0.. {
        if started.elapsed() >= if done.is_enough() { DURATION } else { overtime::LIMIT } {
            break;
        }
        let kv = cluster.kv(*random.choose(&NODES));
        for key in &keys {
            // Without the split there is nothing to merge, and the count says so.
            let _ = tokio::time::timeout(
                STEP_TIMEOUT,
                kv.placement().boundaries.split_until_merged(key),
            )
            .await;
        }
        done.moves += usize::from(move_a_replica(cluster, &mut random).await);
        let keys = keys.clone();
        let merging = tokio::spawn(async move {
            let mut merges = 0;
            for key in &keys {
                let merged =
                    tokio::time::timeout(STEP_TIMEOUT, kv.placement().merges.merge_at(key)).await;
                merges += usize::from(merged == Ok(Ok(true)));
            }
            merges
        });
        if round % 3 == 1 {
            let is_frozen = |node: &Node| node.store.groups().iter().any(|own| own.is_frozen());
            while !merging.is_finished() && !cluster.nodes.values().any(is_frozen) {
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
            tokio::time::sleep(Duration::from_millis(random.below(10))).await;
            let victim = *random.choose(&NODES);
            nodes.remove(victim);
            cluster.kill(victim, random.draw()).await;
            tokio::time::sleep(Duration::from_millis(300 + random.below(1000))).await;
            cluster.restart(victim).await;
            cluster.nodes[&victim].store.start_repairs();
            nodes.set(victim, cluster.kv(victim));
            done.kills += 1;
        }
        done.merges += merging.await.expect("it does not panic");
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    done
}

/// Replaces a follower of one range, and lets the other ranges finish their changes. Whether the replica has moved.
async fn move_a_replica(cluster: &Cluster, random: &mut Random) -> bool {
    let mut leaders = cluster.leaders();
    leaders.retain(|leader| leader.range() != SYSTEM_RANGE);
    let (chosen, mut has_moved) = (random.below(leaders.len().max(1) as u64) as usize, false);
    for (at, leader) in leaders.iter().enumerate() {
        let descriptor = leader.descriptor();
        let is_voter = |id: &u64| descriptor.voters().any(|place| place.node == NodeId(*id));
        let followers: Vec<u64> = NODES.into_iter().filter(|id| *id != leader.node().0).collect();
        let spare = followers.iter().copied().find(|id| !is_voter(id));
        let left_out = spare.filter(|_| at != chosen).unwrap_or(*random.choose(&followers));
        let target: Vec<u64> = NODES.into_iter().filter(|id| *id != left_out).collect();
        let step = tokio::time::timeout(STEP_TIMEOUT, cluster.step_toward(leader, &target));
        has_moved |= step.await == Ok(true) && is_voter(&left_out);
    }
    has_moved
}

fn judge<T: std::fmt::Display>(found: &[T], done: &Done) {
    println!("{done:?}");
    assert!(found.is_empty(), "{}\n{}\n{done:?}", found[0], replay());
    assert!(done.is_enough(), "too little happened: {done:?}");
}

async fn lists(isolation: IsolationLevel) {
    let mut cluster = cluster().await;
    let nodes = cluster.clients();
    let workload = ListAppend { load: load(51), isolation, keys: 9, ops_max: 4 };
    let reshaping = reshape(&mut cluster, &nodes, [3, 6].map(ListAppend::key));
    let (history, done) = tokio::join!(workload.run(&nodes), reshaping);
    assert!(history.count(Outcome::Committed) > 50, "too little to judge; {done:?}");
    judge(&check::list_append::violations(&history, Model::strong(isolation)), &done);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn lists_through_merges_keep_read_committed() {
    lists(ReadCommitted).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn lists_through_merges_keep_serializable() {
    lists(Serializable).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn money_through_merges_is_neither_made_nor_lost() {
    let mut cluster = cluster().await;
    let nodes = cluster.clients();
    let workload = Bank { load: load(21), isolation: ReadCommitted, accounts: 9 };
    let reshaping = reshape(&mut cluster, &nodes, [3, 6].map(Bank::key));
    let (statements, done) = tokio::join!(workload.run(&nodes), reshaping);
    assert!(statements.len() > 20, "too little to judge; {done:?}");
    judge(&check::bank::check(&statements, workload.accounts, workload.total()), &done);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn causal_sessions_through_merges_forget_nothing() {
    let mut cluster = cluster().await;
    let nodes = cluster.clients();
    let workload = Causal { load: load(101), keys: 6 };
    let reshaping = reshape(&mut cluster, &nodes, [2, 4].map(Causal::key));
    let (steps, done) = tokio::join!(workload.run(&nodes), reshaping);
    let ((writes, _), near) = (causal::count(&steps), causal::count_follower_reads(&steps));
    assert!(
        writes > 50 && near > 100,
        "too little to judge: {writes} writes, {near} follower reads"
    );
    judge(&check::causal::check(&steps), &done);
}

/// The same with other choices, in the soak for a quarter of an hour.
#[test]
fn histories_hold_whatever_the_seed() {
    let is_soak = std::env::var_os("SHANGHAI_SOAK").is_some();
    let (name, seconds) =
        if is_soak { ("_through_merges_", 900) } else { ("money_through_merges", 0) };
    with_many_seeds(name, Duration::from_secs(seconds));
}
