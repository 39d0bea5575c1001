//! A range's only replica writes without a log entry.

use crate::support::{
    Cluster, RANGE, contents, engine_key, eventually, get, peers, repair, single, tuning,
};
use core_domain::Generation;
use replication::{Applied, AtOnce, Command, EngineOp, Leadership, Replica};
use std::sync::Arc;
use storage::{Cf, CrashEngine};

fn command(replica: &Replica, key: &str) -> Command {
    let Leadership::Serving { term } = replica.leadership() else { panic!("it does not serve") };
    let op = EngineOp::put(Cf::Data, engine_key(key), b"v".to_vec());
    Command::write(RANGE, replica.descriptor().generation, term, vec![op])
}

/// On this thread if the replica agrees, as the pipeline does it. Also tells whether it did.
async fn write_at_once(replica: &Replica, command: Command) -> (Applied, bool) {
    match replica.try_write_latched(command) {
        AtOnce::Done(outcome) => (outcome.unwrap(), true),
        AtOnce::Declined(command) => (replica.write_latched(command).await.unwrap(), false),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_acknowledged_write_without_an_entry_survives_a_crash() {
    let engine = Arc::new(CrashEngine::new());
    let store = single(engine.clone()).await;
    let replica = store.group(RANGE).unwrap();
    let (applied, written) = (replica.applied_index(), replica.write_count());
    let mut synced_here = 0;
    for n in 0..200 {
        let (key, is_even) = (format!("k{n}"), n % 2 == 0);
        let (outcome, is_here) = match is_even {
            true => (replica.write_latched(command(&replica, &key)).await.unwrap(), false),
            false => {
                // The log writer is busy for a moment after its answer.
                tokio::time::sleep(std::time::Duration::from_millis(1)).await;
                write_at_once(&replica, command(&replica, &key)).await
            }
        };
        synced_here += u32::from(is_here);
        assert_eq!(outcome, Applied::Ok);
        assert_eq!(get(&engine.copy_synced(), &key).as_deref(), Some("v"), "{key} is not durable");
    }
    assert!(synced_here > 0);
    assert_eq!((replica.applied_index(), replica.write_count()), (applied, written + 200));
    store.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stale_write_is_refused_as_the_log_refuses_it() {
    let engine = Arc::new(CrashEngine::new());
    let store = single(engine.clone()).await;
    let replica = store.group(RANGE).unwrap();
    let mut stale = command(&replica, "term");
    stale.term += 1;
    assert_eq!(write_at_once(&replica, stale).await, (Applied::StaleTerm, false));
    let mut stale = command(&replica, "generation");
    stale.generation = Generation(stale.generation.0 + 1);
    assert!(matches!(write_at_once(&replica, stale).await, (Applied::StaleGeneration { .. }, _)));
    assert_eq!(contents(&*engine), []);
    store.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn replicas_that_are_added_during_such_writes_get_them_all() {
    let cluster = Cluster::start(&[1, 2, 3], &[1], tuning()).await;
    let (_, replica) = cluster.leader(RANGE).await;
    let writer = tokio::spawn(async move {
        let (mut acknowledged, mut with_others) = (0, 0);
        while with_others < 20 {
            with_others += u32::from(replica.descriptor().voters().count() == 3);
            if matches!(replica.leadership(), Leadership::Serving { .. }) {
                let write = command(&replica, &format!("k{acknowledged}"));
                acknowledged += usize::from(write_at_once(&replica, write).await.0 == Applied::Ok);
            }
            tokio::time::sleep(std::time::Duration::from_micros(100)).await;
        }
        acknowledged
    });
    eventually("some writes", || contents(&*cluster.engines[&1]).len() > 20).await;
    while !writer.is_finished() {
        repair(&cluster.stores[&1], &peers(&[1, 2, 3])).await;
        tokio::time::sleep(std::time::Duration::from_millis(10)).await;
    }
    let acknowledged = writer.await.unwrap();
    let has_all = |engine: &Arc<CrashEngine>| contents(&**engine).len() == acknowledged;
    eventually("every replica has every write", || cluster.engines.values().all(has_all)).await;
}
