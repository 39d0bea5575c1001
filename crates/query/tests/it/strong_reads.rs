//! What a leader answers is true because of its lease, or because a majority says so.

use crate::support::nodes::impatient;
use crate::support::*;
use core_domain::planted::{PlantedBug, plant};
use core_domain::{
    Guarantee, KvError, KvResult, KvStore, ReadAt, StatementMode, TimestampOracle, TxnOptions,
    TxnSettings,
};
use query::TxnCoordinator;
use replication::SYSTEM_RANGE;
use std::sync::Arc;
use std::time::{Duration, Instant};
use transactions::{Group, RangeError, RangeRequest, RangeResponse};
use virtual_time::{apply, simulated};

async fn read_by_quorum(kv: &TxnCoordinator, k: &str) -> KvResult<(Option<String>, Guarantee)> {
    let txn = kv.begin(TxnOptions::default()).await?;
    txn.configure(TxnSettings { read_by_quorum: Some(true), ..TxnSettings::default() });
    txn.begin_statement(StatementMode::Strong).await?;
    let found = txn.get(&key(k), ReadAt::Snapshot).await?;
    let found = found.map(|value| String::from_utf8(value.to_vec()).unwrap());
    Ok((found, txn.statement().guarantee))
}

/// A leader that is cut off goes on for as long as its lease says; here that never ends.
#[apply(simulated!)]
async fn a_majority_does_not_confirm_what_a_broken_lease_lets_through() {
    let cluster = Cluster::start_tuned(&[1, 2, 3], impatient()).await;
    for range in [SYSTEM_RANGE, DATA_RANGE] {
        cluster.transfer(range, 1).await;
    }
    put(&cluster.kv(1), &[("a", "old")]).await.unwrap();
    let (found, guarantee) = read_by_quorum(&cluster.kv(1), "a").await.unwrap();
    assert_eq!(found.as_deref(), Some("old"));
    assert!(guarantee.to_string().ends_with("strong_reads=quorum"), "{guarantee}");

    plant(PlantedBug::LeasesNeverLapse);
    cluster.net_cut(1);
    let started = Instant::now();
    while put(&cluster.kv(2), &[("a", "new")]).await.is_err() {
        assert!(started.elapsed() < Duration::from_secs(20), "no new leader");
    }
    let read = RangeRequest::Get { keys: vec![key("a")], at: cluster.kv(2).now().await.unwrap() };
    let stale = execute(&cluster, &key("a"), read.clone()).await;
    assert_eq!(stale, Ok(RangeResponse::Values(vec![Some(value("old"))])), "the bug is not there");
    let old = &cluster.nodes[&1];
    let group: Arc<dyn Group> = old.store.group(DATA_RANGE).expect("a replica");
    let refused = old.evaluator.execute(&group, RangeRequest::Confirmed(Box::new(read))).await;
    let is_refused =
        matches!(refused, Err(RangeError::NoQuorum { .. } | RangeError::NotLeader { .. }));
    assert!(is_refused, "{refused:?}");
    let refused = read_by_quorum(&cluster.kv(1), "a").await;
    assert!(matches!(refused, Err(KvError::Unavailable { .. })), "{refused:?}");

    cluster.net.heal(&address(1));
    let started = Instant::now();
    loop {
        // Refused while the old leader has yet to hear of the new one.
        if let Ok((found, _)) = read_by_quorum(&cluster.kv(1), "a").await {
            assert_eq!(found.as_deref(), Some("new"));
            return;
        }
        assert!(started.elapsed() < Duration::from_secs(20), "never answered again");
    }
}
