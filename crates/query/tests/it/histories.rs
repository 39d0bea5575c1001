//! Histories of random transactions, judged by the checkers of `testkit`.
//!
//! `SHANGHAI_SEED=7 cargo nextest run -E 'test(=name)'` gives clients and faults the choices of seed
//! 7 again; how their steps interleave is the machine's.

use crate::support::faults::{ALL, Fault, inject};
use crate::support::nodes::impatient;
use crate::support::seeds::{replay, seed, with_many_seeds};
use crate::support::*;
use core_domain::IsolationLevel::{self, ReadCommitted, RepeatableRead, Serializable};
use core_domain::{Key, RangeAdmin};
use std::time::{Duration, Instant};
use testkit::check::{self, AnomalyKind, History, Model, Outcome};
use testkit::workload::bank::Bank;
use testkit::workload::list_append::ListAppend;
use testkit::workload::long_fork::LongFork;
use testkit::workload::registers::Registers;
use testkit::workload::write_skew::WriteSkew;
use testkit::workload::{Load, Nodes};

const LISTS: u64 = 8;
/// Nodes, and what happens to them.
const CASES: [(&[u64], &[Fault]); 3] =
    [(&[1], &[Fault::Kill]), (&[1, 2, 3], &[]), (&[1, 2, 3], &ALL)];

fn load(seconds: u64, results_min: usize) -> Load {
    let duration = Duration::from_secs(seconds);
    Load { clients: 6, duration, results_min, turns_max: usize::MAX, seed: seed() }
}

/// Tables in two ranges, so that commits are of one phase and of two. No two nodes' clocks agree.
async fn cluster(ids: &[u64], split: Key) -> Cluster {
    let by = Duration::from_secs(7);
    let cluster = Cluster::start_with_clocks_apart(ids, impatient(), by).await;
    cluster.kv(ids[0]).split_at(&split).await.expect("a quiet range splits");
    cluster
}

async fn lists(ids: &[u64], isolation: IsolationLevel, faults: &[Fault]) {
    let mut cluster = cluster(ids, ListAppend::key(LISTS / 2)).await;
    let nodes = cluster.clients();
    let load = load(if faults.is_empty() { 2 } else { 6 }, 51);
    let workload = ListAppend { load, isolation, keys: LISTS, ops_max: 4 };
    let faults = disturb(&mut cluster, &nodes, faults, load);
    let (history, done) = tokio::join!(workload.run(&nodes), faults);
    judge(&history, Model::strong(isolation), &done);
}

/// What was done to the cluster during most of the load.
async fn disturb(
    cluster: &mut Cluster,
    nodes: &Nodes,
    faults: &[Fault],
    load: Load,
) -> Vec<String> {
    match faults {
        [] => Vec::new(),
        faults => inject(cluster, nodes, faults, load.seed, load.duration / 5 * 4).await,
    }
}

fn judge(history: &History, model: Model, faults: &[String]) {
    let count = |outcome| history.count(outcome);
    println!(
        "{} committed, {} aborted, {} unknown; faults: {faults:?}",
        count(Outcome::Committed),
        count(Outcome::Aborted),
        count(Outcome::Unknown)
    );
    assert!(count(Outcome::Committed) > 50, "too little to judge; {faults:?}");
    let found = check::list_append::violations(history, model);
    let texts: Vec<String> = found.iter().map(ToString::to_string).collect();
    assert!(found.is_empty(), "{}\n{}\nfaults: {faults:?}", texts.join("\n"), replay());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn lists_on_one_node_keep_read_committed() {
    lists(&[1], ReadCommitted, &[]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn lists_on_one_node_keep_repeatable_read() {
    lists(&[1], RepeatableRead, &[]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn lists_on_one_node_keep_serializable() {
    lists(&[1], Serializable, &[]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn lists_on_one_node_that_crashes_keep_read_committed() {
    lists(&[1], ReadCommitted, &[Fault::Kill]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn lists_on_one_node_that_crashes_keep_repeatable_read() {
    lists(&[1], RepeatableRead, &[Fault::Kill]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn lists_on_one_node_that_crashes_keep_serializable() {
    lists(&[1], Serializable, &[Fault::Kill]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn lists_on_three_nodes_with_faults_keep_read_committed() {
    lists(&[1, 2, 3], ReadCommitted, &ALL).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn lists_on_three_nodes_with_faults_keep_repeatable_read() {
    lists(&[1, 2, 3], RepeatableRead, &ALL).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn lists_on_three_nodes_with_faults_keep_serializable() {
    lists(&[1, 2, 3], Serializable, &ALL).await;
}

/// Otherwise the tests above would also pass with a workload that provokes nothing.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn lists_show_the_anomalies_that_their_level_allows() {
    for (isolation, allowed) in
        [(ReadCommitted, AnomalyKind::GSingle), (RepeatableRead, AnomalyKind::G2)]
    {
        let began = Instant::now();
        loop {
            let cluster = Cluster::start(&[1]).await;
            let workload = ListAppend { load: load(0, 200), isolation, keys: 6, ops_max: 5 };
            let history = workload.run(&cluster.clients()).await;
            judge(&history, Model::strong(isolation), &[]);
            if check::list_append::check(&history).iter().any(|anomaly| anomaly.kind == allowed) {
                break;
            }
            assert!(
                began.elapsed() < testkit::overtime::LIMIT,
                "{isolation:?} shows no {allowed:?}"
            );
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_load_runs_past_its_duration_until_it_has_enough_results() {
    let (load, isolation) = (load(0, 101), RepeatableRead);
    let nodes = Cluster::start(&[1]).await.clients();
    let history = ListAppend { load, isolation, keys: 6, ops_max: 5 }.run(&nodes).await;
    assert!(history.count(Outcome::Committed) >= load.results_min);
    assert!(LongFork { load, isolation }.run(&nodes).await.len() >= load.results_min);
}

/// The same with other choices, in the soak for a quarter of an hour.
#[test]
fn lists_keep_their_level_whatever_the_seed() {
    let is_soak = std::env::var_os("SHANGHAI_SOAK").is_some();
    with_many_seeds("lists_on_three_nodes", Duration::from_secs(if is_soak { 900 } else { 0 }));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn registers_on_one_node_that_crashes_are_linearizable() {
    registers(&[1], &[Fault::Kill]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn registers_on_three_nodes_with_faults_are_linearizable() {
    registers(&[1, 2, 3], &ALL).await;
}

async fn registers(ids: &[u64], faults: &[Fault]) {
    let mut cluster = cluster(ids, Registers::key(2)).await;
    let nodes = cluster.clients();
    let workload = Registers { load: load(6, 101), keys: 4 };
    let faults = inject(&mut cluster, &nodes, faults, seed(), Duration::from_secs(5));
    let (operations, done) = tokio::join!(workload.run(&nodes), faults);
    println!("{} operations; faults: {done:?}", operations.len());
    assert!(operations.len() > 100, "too little to judge");
    let found = check::register::check(&operations);
    assert!(found.is_empty(), "{}\n{}\nfaults: {done:?}", found[0], replay());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn money_on_one_node_that_crashes_is_neither_made_nor_lost() {
    money(&[1], &[Fault::Kill]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn money_on_three_nodes_with_faults_is_neither_made_nor_lost() {
    money(&[1, 2, 3], &ALL).await;
}

async fn money(ids: &[u64], faults: &[Fault]) {
    let mut cluster = cluster(ids, Bank::key(4)).await;
    let nodes = cluster.clients();
    let workload = Bank { load: load(6, 21), isolation: ReadCommitted, accounts: 8 };
    let faults = inject(&mut cluster, &nodes, faults, seed(), Duration::from_secs(5));
    let (statements, done) = tokio::join!(workload.run(&nodes), faults);
    println!("{} statements; faults: {done:?}", statements.len());
    assert!(statements.len() > 20, "too little to judge");
    let found = check::bank::check(&statements, workload.accounts, workload.total());
    assert!(found.is_empty(), "{}\n{}\nfaults: {done:?}", found[0], replay());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn two_writes_are_seen_in_one_order() {
    for (ids, faults) in CASES {
        let mut cluster = cluster(ids, LongFork::key(1)).await;
        let nodes = cluster.clients();
        let load = Load { clients: 4, ..load(if faults.is_empty() { 3 } else { 6 }, 51) };
        let workload = LongFork { load, isolation: RepeatableRead };
        let faults = disturb(&mut cluster, &nodes, faults, load);
        let (glances, done) = tokio::join!(workload.run(&nodes), faults);
        println!("{} glances; faults: {done:?}", glances.len());
        assert!(glances.len() > 50, "too little to judge");
        let forks = check::long_fork::check(&glances);
        assert!(forks.is_empty(), "{}\n{}\nfaults: {done:?}", forks[0], replay());
    }
}

/// Pairs whose sides lie in two ranges.
async fn skews(ids: &[u64], isolation: IsolationLevel, faults: &[Fault]) -> (usize, usize) {
    let mut cluster = cluster(ids, WriteSkew::key(0, 1)).await;
    let nodes = cluster.clients();
    let load = load(if faults.is_empty() { 2 } else { 6 }, 12);
    let workload = WriteSkew { load, isolation };
    let faults = disturb(&mut cluster, &nodes, faults, load);
    let (taken, done) = tokio::join!(workload.run(&nodes), faults);
    println!("{} tried; faults: {done:?}", taken.takes.len());
    let won = taken.state.iter().filter(|(_, sides)| sides[0] || sides[1]).count();
    (check::write_skew::check(&taken.takes, &taken.state).len(), won)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn anomaly_write_skew_under_repeatable_read() {
    for ids in [&[1][..], &[1, 2, 3]] {
        let (skews, won) = skews(ids, RepeatableRead, &[]).await;
        assert!(skews > 0 && won > 5, "{skews} skews, {won} pairs taken on {ids:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn write_skew_is_absent_under_serializable() {
    for (ids, faults) in CASES {
        let (skews, won) = skews(ids, Serializable, faults).await;
        let case = format!("on {ids:?} with {faults:?}; {}", replay());
        assert!(skews == 0 && won > 5, "{skews} skews, {won} pairs taken {case}");
    }
}
