//! Reads at any replica: what each level promises, on both sides of a cut; and its planted bugs.

use crate::support::faults::{ALL, inject};
use crate::support::nodes::impatient;
use crate::support::seeds::{seed, with_many_seeds};
use crate::support::*;
use core_domain::planted::{PlantedBug, plant};
use core_domain::{
    ConsistencyLevel, Guarantee, Key, KvError, KvResult, KvStore, NodeId, RangeAdmin, ReadAt,
    ReadWish, Span, StatementMode, Timestamp, TimestampOracle, TxnId, TxnOptions,
};
use query::{SendTuning, TxnCoordinator};
use std::sync::Arc;
use std::time::{Duration, Instant};
use testkit::check::causal::{Seen, Sessions, check};
use testkit::workload::Load;
use testkit::workload::causal::{self, Causal, Token};
use transactions::{Closing, Group};
use virtual_time::{apply, simulated};

const INTERVAL: Duration = Duration::from_millis(20);
/// Far above the CPU time of a local read, and below every timeout that a read could wait for.
const LOCAL_READ_MAX: Duration = Duration::from_millis(290);

fn wish(level: ConsistencyLevel) -> ReadWish {
    ReadWish { level, wait_max: Duration::from_millis(500), ..ReadWish::default() }
}

fn tables() -> Span {
    Span::new(key(""), Key::MIN)
}

/// One row as a statement of its own sees it, and the receipt.
async fn look(
    kv: &TxnCoordinator,
    k: &str,
    wish: ReadWish,
) -> KvResult<(Option<String>, Guarantee)> {
    let txn = kv.begin(TxnOptions::default()).await?;
    txn.begin_statement(StatementMode::Read(&wish, &[tables()])).await?;
    let found = txn.get(&key(k), ReadAt::Snapshot).await?;
    let guarantee = txn.statement().guarantee;
    txn.commit().await?;
    Ok((found.map(|value| String::from_utf8(value.to_vec()).unwrap()), guarantee))
}

async fn commit(kv: &TxnCoordinator, k: &str, v: &str) -> KvResult<Timestamp> {
    let txn = begin(kv).await;
    txn.lock(&[key(k)], core_domain::LockMode::Exclusive, WAIT).await?;
    txn.put(key(k), value(v))?;
    Ok(txn.commit().await?.timestamp)
}

async fn until<F: Future<Output = bool>>(what: &str, condition: impl Fn() -> F) {
    let started = Instant::now();
    while !condition().await {
        assert!(started.elapsed() < Duration::from_secs(10), "never: {what}");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

/// Everything is led by the first node; two ranges of tables.
async fn closing_cluster() -> Cluster {
    let mut cluster = Cluster::start_tuned(&[1, 2, 3], impatient()).await;
    put(&cluster.kv(1), &[("a", "0"), ("z", "0")]).await.unwrap();
    cluster.kv(1).split_at(&key("m")).await.unwrap();
    put(&cluster.kv(1), &[("a", "1"), ("z", "1")]).await.unwrap();
    for range in [replication::SYSTEM_RANGE, DATA_RANGE, cluster.range_of("z")] {
        cluster.transfer(range, 1).await;
    }
    cluster.close_timestamps(INTERVAL);
    cluster
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_follower_answers_by_itself_and_says_how_old_that_is() {
    let cluster = closing_cluster().await;
    let follower = cluster.kv(3);
    let eventual = wish(ConsistencyLevel::Eventual);
    until("the follower serves what is closed", || async {
        let (found, guarantee) = look(&follower, "z", eventual).await.unwrap();
        found.as_deref() == Some("1") && guarantee.served == ConsistencyLevel::Eventual
    })
    .await;
    let (_, guarantee) = look(&follower, "a", eventual).await.unwrap();
    assert_eq!(guarantee.replicas, [NodeId(3)]);
    assert!(guarantee.staleness < Duration::from_secs(1), "{guarantee}");

    // What was just committed elsewhere is waited for only if the token names it.
    for round in 0..20 {
        let text = format!("round {round}");
        let after = commit(&cluster.kv(1), "a", &text).await.unwrap();
        let causal = ReadWish { after, ..wish(ConsistencyLevel::Causal) };
        let (found, guarantee) = look(&follower, "a", causal).await.unwrap();
        assert_eq!(found, Some(text));
        assert_eq!(
            (guarantee.served, guarantee.replicas),
            (ConsistencyLevel::Causal, vec![NodeId(3)])
        );
        assert!(guarantee.read_timestamp >= after);
    }
}

/// A node that cannot reload its catalog reads below a ceiling, which the session's token may have passed.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_token_above_the_ceiling_does_not_fail_a_provisional_writer() {
    let cluster = closing_cluster().await;
    let follower = cluster.kv(3);
    follower.take_provisional_writes(1).unwrap();
    let ceiling = commit(&cluster.kv(1), "a", "2").await.unwrap();
    let after = commit(&cluster.kv(1), "a", "3").await.unwrap();
    let eventual = wish(ConsistencyLevel::Eventual);
    until("the follower has both commits", || async {
        let (_, guarantee) = look(&follower, "a", eventual).await.unwrap();
        guarantee.read_timestamp >= after && guarantee.served == ConsistencyLevel::Eventual
    })
    .await;
    let txn = follower.begin(TxnOptions::default()).await.unwrap();
    assert_eq!(txn.write_provisionally(0), core_domain::ReplicationMode::Provisional);
    let capped = ReadWish { after, ceiling: Some(ceiling), ..eventual };
    assert_eq!(
        txn.begin_statement(StatementMode::Read(&capped, &[tables()])).await.unwrap(),
        ceiling
    );
}

/// A commit may be one ahead of all that was drawn. A causal read at it, by its token, must not put the next one further ahead.
#[apply(simulated!)]
async fn a_token_puts_no_commit_out_of_strong_readers_sight() {
    use transactions::{RangeRequest, RangeResponse, Write};
    let cluster = closing_cluster().await;
    let kv = cluster.kv(1);
    until("something is closed", || async {
        let eventual = wish(ConsistencyLevel::Eventual);
        look(&kv, "a", eventual).await.unwrap().1.served == ConsistencyLevel::Eventual
    })
    .await;
    // A new oracle begins above all that the last one may have given out, ahead of its clock: it counts on by ones.
    for node in [2, 1] {
        cluster.transfer(replication::SYSTEM_RANGE, node).await;
    }
    for round in 0..20 {
        let text = format!("round {round}");
        // Both have drawn before anybody reads.
        let floor = kv.now().await.unwrap();
        let write = async |k: &str| {
            let (txn, primary) = (TxnId(kv.now().await.unwrap().0), key(k));
            let writes = vec![Write { key: key(k), value: Some(value(&text)), seen: None }];
            move || RangeRequest::Commit { txn, primary, floor, writes, locked: vec![] }
        };
        let (fast, slow) = (write("z").await, write("a").await);
        look(&kv, "z", wish(ConsistencyLevel::Strong)).await.unwrap();
        let fast = execute(&cluster, &key("z"), fast()).await.unwrap();
        let RangeResponse::Committed(after) = fast else { panic!("{fast:?}") };
        let causal = ReadWish { after, ..wish(ConsistencyLevel::Causal) };
        look(&kv, "a", causal).await.unwrap();
        let slow = execute(&cluster, &key("a"), slow()).await.unwrap();
        let (found, guarantee) = look(&kv, "a", wish(ConsistencyLevel::Strong)).await.unwrap();
        assert_eq!(found, Some(text), "{slow:?} {guarantee}");
    }
}

/// The oracle goes on, the tables have lost two of their three replicas.
#[apply(simulated!)]
async fn who_has_no_replica_reads_what_the_last_one_still_serves() {
    let mut cluster = Cluster::start_apart(&[3, 4, 5], &[1, 2, 3], impatient()).await;
    cluster.close_timestamps(INTERVAL);
    put(&cluster.kv(4), &[("a", "1")]).await.unwrap();
    let last = cluster.nodes[&3].store.group(DATA_RANGE).unwrap();
    let written = cluster.kv(4).now().await.unwrap();
    until("the last one serves it", || async {
        cluster.nodes[&3].evaluator.closed(&*last) > written
    })
    .await;
    for id in [1, 2] {
        cluster.kill(id, id).await;
    }
    tokio::time::sleep(Duration::from_secs(1)).await;
    let started = Instant::now();
    let eventual = wish(ConsistencyLevel::Eventual);
    let (found, guarantee) = look(&cluster.kv(4), "a", eventual).await.unwrap();
    assert_eq!(found.as_deref(), Some("1"));
    assert_eq!(guarantee.replicas, [NodeId(3)]);
    assert!(started.elapsed() < Duration::from_millis(500), "{:?}", started.elapsed());
}

/// Neither has this node a replica, nor does it reach one.
#[apply(simulated!)]
async fn who_reaches_no_replica_is_refused_in_time() {
    // One call that nobody answers takes long, three in a row longer than is allowed.
    let tuning = SendTuning { call_timeout: Duration::from_secs(1), ..impatient() };
    let patience = tuning.unavailable_timeout.get();
    let mut cluster = Cluster::start_tuned(&[1, 2, 3], tuning).await;
    cluster.add(4).await;
    cluster.close_timestamps(INTERVAL);
    put(&cluster.kv(1), &[("a", "1")]).await.unwrap();
    let eventual = wish(ConsistencyLevel::Eventual);
    until("others answer", || async {
        look(&cluster.kv(4), "a", eventual).await.is_ok_and(|(found, _)| found.is_some())
    })
    .await;
    cluster.net_cut(4);
    // Until the others count as silent.
    tokio::time::sleep(Duration::from_millis(1300)).await;
    for level in [ConsistencyLevel::Causal, ConsistencyLevel::Eventual] {
        let started = Instant::now();
        let refused = look(&cluster.kv(4), "a", wish(level)).await.unwrap_err();
        let took = started.elapsed();
        assert!(matches!(refused, KvError::Unavailable { .. }), "{refused}");
        assert!(took < patience + patience / 2, "{level}: {took:?}");
    }
}

/// The table of design.md §6 without provisional writes: level × side × read or write.
#[apply(simulated!)]
async fn each_level_keeps_its_promise_on_both_sides_of_a_cut() {
    let cluster = closing_cluster().await;
    let (minority, majority) = (cluster.kv(3), cluster.kv(1));
    let eventual = wish(ConsistencyLevel::Eventual);
    until("the follower has what is closed", || async {
        look(&minority, "a", eventual).await.unwrap().1.served == ConsistencyLevel::Eventual
    })
    .await;
    // Long enough for the follower to have asked for the time before what it has is closed.
    tokio::time::sleep(10 * INTERVAL).await;
    let (_, guarantee) = look(&minority, "a", eventual).await.unwrap();
    let before = guarantee.read_timestamp;
    cluster.net_cut(3);
    let after = commit(&majority, "a", "2").await.unwrap();

    let timed = |level, after, staleness_max| {
        let minority = minority.clone();
        async move {
            let started = Instant::now();
            let wish = ReadWish { after, staleness_max, ..wish(level) };
            (look(&minority, "a", wish).await, started.elapsed())
        }
    };
    let (old, took) = timed(ConsistencyLevel::Eventual, Timestamp::ZERO, None).await;
    assert_eq!(old.unwrap().0.as_deref(), Some("1"), "eventual: what was here");
    assert!(took < LOCAL_READ_MAX, "{took:?}");
    let (old, _) = timed(ConsistencyLevel::Causal, before, None).await;
    assert_eq!(old.unwrap().0.as_deref(), Some("1"), "causal, as far as the token is here");
    let (refused, took) = timed(ConsistencyLevel::Causal, after, None).await;
    assert!(matches!(refused, Err(KvError::Behind(_))), "{refused:?}");
    assert!(took < Duration::from_secs(1), "{took:?}");
    let bound = Some(Duration::from_secs(2));
    let (bounded, _) = timed(ConsistencyLevel::Eventual, Timestamp::ZERO, bound).await;
    assert_eq!(bounded.unwrap().0.as_deref(), Some("1"), "not two seconds old yet");
    tokio::time::sleep(Duration::from_secs(2)).await;
    let (bounded, _) = timed(ConsistencyLevel::Eventual, Timestamp::ZERO, bound).await;
    assert!(matches!(bounded, Err(KvError::Behind(_))), "{bounded:?}");
    let (strong, took) = timed(ConsistencyLevel::Strong, Timestamp::ZERO, None).await;
    assert!(matches!(strong, Err(KvError::Unavailable { .. })), "{strong:?}");
    assert!(took < Duration::from_secs(4), "{took:?}");
    let txn = minority.begin(TxnOptions::default()).await.unwrap();
    let refused = txn.lock(&[key("a")], core_domain::LockMode::Exclusive, WAIT).await;
    assert!(matches!(refused, Err(KvError::Unavailable { .. })), "{refused:?}");

    for level in [ConsistencyLevel::Strong, ConsistencyLevel::Causal] {
        let (found, _) = look(&majority, "a", ReadWish { after, ..wish(level) }).await.unwrap();
        assert_eq!(found.as_deref(), Some("2"), "{level} in the majority");
    }
    cluster.net.heal(&address(3));
    until("the node that was cut off catches up", || async {
        let found =
            look(&minority, "a", ReadWish { after, ..wish(ConsistencyLevel::Causal) }).await;
        found.is_ok_and(|(found, _)| found.as_deref() == Some("2"))
    })
    .await;
}

/// The node still takes the leaders to be in reach when the read begins.
#[apply(simulated!)]
async fn an_outdated_replica_serves_an_eventual_read_if_the_leaders_fail() {
    let cluster = Cluster::start_tuned(&[1, 2, 3], impatient()).await;
    put(&cluster.kv(1), &[("a", "1")]).await.unwrap();
    for range in [replication::SYSTEM_RANGE, DATA_RANGE] {
        cluster.transfer(range, 1).await;
    }
    // The follower hears the others, but the leader closes timestamps only by hand.
    cluster.kv(3).close_timestamps(INTERVAL);
    let (follower, eventual) = (cluster.kv(3), wish(ConsistencyLevel::Eventual));
    tokio::time::sleep(Duration::from_secs(1)).await;
    close_by_hand(&cluster, 3).await;
    assert_eq!(look(&follower, "a", eventual).await.unwrap().1.served, ConsistencyLevel::Eventual);

    // The follower learns of a much later closed timestamp, at the one entry that it lacks.
    tokio::time::sleep(Duration::from_secs(7)).await;
    let group: Arc<dyn Group> = cluster.nodes[&1].store.group(DATA_RANGE).unwrap();
    let now = cluster.kv(1).now().await.unwrap();
    let closing = cluster.nodes[&1].evaluator.close(&group, now).await.unwrap().unwrap();
    let lacking = |entries| {
        cluster.nodes[&3].evaluator.note_closing(Closing {
            index: core_domain::LogSequenceNumber(closing.index.0 + entries),
            at: Timestamp(closing.at.0 + entries),
            ..closing
        })
    };
    lacking(1);
    // A bound on staleness makes the node ask the oracle, and so learn that it is in reach.
    let bounded = ReadWish { staleness_max: Some(INTERVAL), ..eventual };
    look(&follower, "a", bounded).await.unwrap();
    assert_eq!(look(&follower, "a", eventual).await.unwrap().1.served, ConsistencyLevel::Eventual);

    lacking(1000);
    look(&follower, "a", bounded).await.unwrap();
    assert_eq!(look(&follower, "a", eventual).await.unwrap().1.served, ConsistencyLevel::Strong);

    cluster.net_cut(3);
    let (found, guarantee) = look(&follower, "a", eventual).await.unwrap();
    assert_eq!((found.as_deref(), guarantee.served), (Some("1"), ConsistencyLevel::Eventual));
}

/// All plugs are pulled, and one node comes back.
#[apply(simulated!)]
async fn a_node_that_is_started_alone_serves_what_it_had_and_vouches_for_no_age() {
    let mut cluster = closing_cluster().await;
    // What is closed is written down once a second, and synced with the next entry.
    let started = Instant::now();
    while started.elapsed() < Duration::from_millis(2500) {
        commit(&cluster.kv(1), "z", "2").await.unwrap();
        tokio::time::sleep(INTERVAL).await;
    }
    for id in [1, 2, 3] {
        cluster.kill(id, 7).await;
    }
    cluster.restart(3).await;
    let alone = cluster.kv(3);
    let eventual = wish(ConsistencyLevel::Eventual);
    // Only the first one waits a moment for the oracle.
    look(&alone, "a", eventual).await.unwrap();
    for level in [ConsistencyLevel::Eventual, ConsistencyLevel::Causal] {
        let started = Instant::now();
        let (found, guarantee) = look(&alone, "a", wish(level)).await.unwrap();
        assert_eq!((found.as_deref(), guarantee.served), (Some("1"), level));
        assert!(guarantee.to_string().contains("staleness_ms=unknown"), "{guarantee}");
        assert!(started.elapsed() < LOCAL_READ_MAX, "{:?}", started.elapsed());
    }
    let bounded = ReadWish { staleness_max: Some(Duration::from_secs(3600)), ..eventual };
    let refused = look(&alone, "a", bounded).await;
    assert!(matches!(refused, Err(KvError::Behind(_))), "{refused:?}");
    let refused = look(&alone, "a", wish(ConsistencyLevel::Strong)).await;
    assert!(matches!(refused, Err(KvError::Unavailable { .. })), "{refused:?}");

    for id in [1, 2] {
        cluster.restart(id).await;
    }
    until("a majority takes writes again", || async {
        let (first, written) = (cluster.kv(1), [("a", "3")]);
        put(&first, &written).await.is_ok()
    })
    .await;
    until("the node has what was written since", || async {
        look(&alone, "a", eventual).await.is_ok_and(|(found, _)| found.as_deref() == Some("3"))
    })
    .await;
}

/// Its leader leads on, but the coordinator of a transaction died between prewrite and commit.
#[apply(simulated!)]
async fn intents_of_the_dead_do_not_hold_time_back_for_long() {
    use transactions::{RangeRequest, Write};
    let cluster = closing_cluster().await;
    let txn = TxnId(cluster.kv(1).now().await.unwrap().0);
    let write = |k: &str| Write { key: key(k), value: Some(value("x")), seen: None };
    for k in ["a", "z"] {
        let writes = vec![write(k)];
        let request = RangeRequest::Prewrite { txn, primary: key("a"), writes, locked: vec![] };
        execute(&cluster, &key(k), request).await.unwrap();
    }
    let prewritten = cluster.kv(1).now().await.unwrap();
    let follower = cluster.kv(2);
    let started = Instant::now();
    until("time goes on", || async {
        let eventual = wish(ConsistencyLevel::Eventual);
        look(&follower, "z", eventual).await.unwrap().1.read_timestamp > prewritten
    })
    .await;
    assert!(started.elapsed() > Duration::from_secs(1), "it was not held back at all");
    assert_eq!(get(&cluster.kv(1), "a").await.as_deref(), Some("1"), "rolled back");
}

/// Sessions that hop between nodes with their tokens, under kills, pauses and cuts.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn sessions_that_hop_from_node_to_node_forget_nothing() {
    let mut cluster = Cluster::start_tuned(&[1, 2, 3], impatient()).await;
    cluster.kv(1).split_at(&Causal::key(2)).await.unwrap();
    cluster.close_timestamps(INTERVAL);
    let nodes = cluster.clients();
    let duration = Duration::from_secs(6);
    let load = Load { clients: 6, duration, results_min: 101, turns_max: 2000, seed: seed() };
    let workload = Causal { load, keys: 4 };
    let faults = inject(&mut cluster, &nodes, &ALL, seed(), Duration::from_secs(5));
    let (steps, done) = tokio::join!(workload.run(&nodes), faults);
    let (writes, reads) = causal::count(&steps);
    println!("{writes} writes, {reads} reads; faults: {done:?}");
    let near = causal::count_follower_reads(&steps);
    assert!(writes > 50 && near > 100, "too little to judge: {writes} writes, {near} near reads");
    let found = check(&steps);
    for forgotten in found.iter().take(3) {
        println!("{forgotten}");
        for (number, step) in steps.iter().enumerate() {
            if step.wrote.get(&forgotten.key) == Some(&forgotten.knew) {
                println!("    written by step {number}: {step:?}");
            }
        }
    }
    assert!(found.is_empty(), "{} of {} steps; faults: {done:?}", found.len(), steps.len());
}

/// The same with other choices, in the soak for an hour.
#[test]
fn sessions_forget_nothing_whatever_the_seed() {
    let is_soak = std::env::var_os("SHANGHAI_SOAK").is_some();
    let duration = Duration::from_secs(if is_soak { 3600 } else { 10 });
    with_many_seeds("sessions_that_hop_from_node_to_node_forget_nothing", duration);
}

/// The same schedule without the bug is clean.
async fn catch<F: Future<Output = Sessions>>(
    bug: PlantedBug,
    schedule: impl Fn(Option<PlantedBug>) -> F,
) {
    let clean = check(&schedule(None).await.steps());
    assert!(clean.is_empty(), "without {bug:?}: {}", clean[0]);
    let found = check(&schedule(Some(bug)).await.steps());
    assert!(!found.is_empty(), "{bug:?} was not noticed");
    found.iter().for_each(|forgotten| println!("{forgotten}"));
}

/// A session writes at the first node and reads at the third one, which has been told what was closed
/// before the last write. `cut`: it hears nothing of that entry, but of what was closed after it.
async fn hop(cut: bool, bug: Option<PlantedBug>) -> Sessions {
    bug.into_iter().for_each(plant);
    let cluster = Cluster::start_tuned(&[1, 2, 3], impatient()).await;
    let store = |id| cluster.kv(id) as Arc<dyn KvStore>;
    let sessions = Sessions::default();
    let first = causal::write(&store(1), 0, &[0, 1], &Token::default(), &sessions).await.unwrap();
    cluster.transfer(DATA_RANGE, 1).await;
    close_by_hand(&cluster, 3).await;
    causal::read(&store(3), 0, 2, &first, &sessions).await.expect("the token is closed there");
    if cut {
        cluster.net_cut(3);
    }
    let second = causal::write(&store(1), 0, &[0, 1], &first, &sessions).await.unwrap();
    if cut {
        close_by_hand(&cluster, 3).await;
    }
    // Refused, or waited for.
    let _ = causal::read(&store(3), 0, 2, &second, &sessions).await;
    sessions
}

async fn close_by_hand(cluster: &Cluster, at: u64) {
    let group: Arc<dyn Group> = cluster.nodes[&1].store.group(DATA_RANGE).expect("a replica");
    let drawn = cluster.kv(1).now().await.unwrap();
    let closing = cluster.nodes[&1].evaluator.close(&group, drawn).await.unwrap();
    let closing: Closing = closing.expect("it leads");
    cluster.nodes[&at].evaluator.note_closing(closing);
    let replica = cluster.nodes[&at].store.group(DATA_RANGE).expect("a replica");
    let started = Instant::now();
    while replica.applied_index() < closing.index && started.elapsed() < Duration::from_millis(300)
    {
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
}

#[apply(simulated!)]
async fn serving_before_the_entry_is_applied_forgets_a_write() {
    catch(PlantedBug::ServesBeforeApplied, |bug| hop(true, bug)).await;
}

#[apply(simulated!)]
async fn a_token_that_is_ignored_forgets_a_write() {
    catch(PlantedBug::TokenIsIgnored, |bug| hop(false, bug)).await;
}

/// A commit is in flight while its range is closed; a reader finds half of it.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn closing_over_entries_in_flight_tears_a_snapshot() {
    use crate::planted::Held;
    use transactions::{RangeRequest, Write};
    catch(PlantedBug::ClosesOverFlights, |bug| async move {
        bug.into_iter().for_each(plant);
        let cluster = Cluster::start(&[1]).await;
        let (kv, node) = (cluster.kv(1), &cluster.nodes[&1]);
        let sessions = Sessions::default();
        let step = sessions.begin(0, Vec::new());
        let write = |number: u64| {
            sessions.writes(step, number, 1);
            let value =
                [1u64, step as u64].iter().flat_map(|n| n.to_be_bytes()).collect::<Vec<u8>>();
            Write { key: Causal::key(number), value: Some(value.into()), seen: None }
        };
        let request = RangeRequest::Commit {
            txn: TxnId(kv.now().await.unwrap().0),
            primary: Causal::key(0),
            floor: kv.now().await.unwrap(),
            writes: vec![write(0), write(1)],
            locked: vec![],
        };
        let held = Held::over(node.store.group_at(&Causal::key(0)).expect("a range"));
        let (evaluator, group) = (node.evaluator.clone(), held.clone() as Arc<dyn Group>);
        let committing = tokio::spawn(async move { evaluator.execute(&group, request).await });
        held.reached().await;
        let drawn = kv.now().await.unwrap();
        let group: Arc<dyn Group> = held.clone();
        node.evaluator.close(&group, drawn).await.unwrap().expect("it leads");

        let reader = sessions.begin(1, Vec::new());
        let txn = kv.begin(TxnOptions::default()).await.unwrap();
        txn.begin_statement(StatementMode::Read(&wish(ConsistencyLevel::Eventual), &[tables()]))
            .await
            .unwrap();
        for number in [0, 1] {
            let found = txn.get(&Causal::key(number), ReadAt::Snapshot).await.unwrap();
            let version = u64::from(found.is_some());
            sessions.saw(reader, number, Seen { version, writer: step });
            held.release();
            while !committing.is_finished() {
                tokio::time::sleep(Duration::from_millis(2)).await;
            }
        }
        committing.await.unwrap().unwrap();
        sessions
    })
    .await;
}
