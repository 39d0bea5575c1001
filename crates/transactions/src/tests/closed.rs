//! Rule 18: below a closed timestamp nothing appears.

use super::*;
use crate::state::closed::Closing;
use storage::{Cf, EngineReader};

impl Leader {
    async fn close(&self) -> Closing {
        let group: Arc<dyn Group> = self.group.clone();
        let drawn = self.now();
        self.evaluator.close(&group, drawn).await.expect("no error").expect("it leads")
    }

    /// What any replica answers at what is closed.
    fn read_closed(&self, name: &str, at: Timestamp) -> Result<RangeResponse, RangeError> {
        let group: Arc<dyn Group> = self.group.clone();
        let request = RangeRequest::Get { keys: vec![key(name)], at };
        self.evaluator.read_closed(&group, &request)
    }

    async fn prewrite(&self, txn: u64, name: &str) -> Timestamp {
        let value = Some("new".into());
        let writes = vec![Write { key: key(name), value, seen: None }];
        let primary = key(name);
        let request = RangeRequest::Prewrite { txn: TxnId(txn), primary, writes, locked: vec![] };
        match self.ask(request).await {
            Ok(RangeResponse::Prewritten { min_commit }) => min_commit,
            other => panic!("not prewritten: {other:?}"),
        }
    }
}

/// What was saved, as this node's next life finds it after the plug was pulled.
struct NextLife {
    evaluator: Arc<Evaluator>,
    group: Arc<FakeGroup>,
}

impl NextLife {
    fn after(leader: &Leader) -> Self {
        let groups = [&*leader.group as &dyn Group];
        leader.evaluator.save_closed(groups.into_iter()).expect("memory takes it");
        let engine = Arc::new(leader.group.engine.crash(0));
        let group = FakeGroup::new(leader.group.range, engine.clone());
        group.leads.store(false, Ordering::SeqCst);
        group.entries.store(leader.group.applied_index().0, Ordering::SeqCst);
        Self { evaluator: Evaluator::new(engine, Arc::new(SystemClock::default())), group }
    }

    fn closed(&self) -> Timestamp {
        self.evaluator.closed(&*self.group)
    }
}

fn found(answer: Result<RangeResponse, RangeError>) -> bool {
    match answer {
        Ok(RangeResponse::Values(values)) => values[0].is_some(),
        other => panic!("not read: {other:?}"),
    }
}

#[tokio::test]
async fn a_closed_timestamp_is_below_commits_in_flight_and_to_come() {
    let leader = Leader::new(RANGE);
    let first = committed(leader.ask(commit(1, "a", "1", None)).await);
    let idle = leader.close().await;
    assert!(idle.at >= first && found(leader.read_closed("a", idle.at)));
    assert!(committed(leader.ask(commit(2, "b", "2", None)).await) > idle.at);
    leader.group.hold();
    let flying = leader.spawn(commit(3, "c", "3", None));
    tokio::time::sleep(Duration::from_millis(10)).await;
    let closing = leader.close().await;
    leader.group.release();
    assert!(committed(flying.await.expect("ends")) > closing.at);
    assert!(!found(leader.read_closed("c", closing.at)));
    let beyond = leader.read_closed("c", closing.at.next());
    assert!(matches!(beyond, Err(RangeError::NotClosed { upto, .. }) if upto == closing.at));
}

#[tokio::test]
async fn what_was_closed_is_served_after_a_restart_once_as_much_is_applied() {
    let leader = Leader::new(RANGE);
    let at = committed(leader.ask(commit(1, "a", "1", None)).await);
    let closing = leader.close().await;
    let next = NextLife::after(&leader);
    assert_eq!((next.closed(), next.evaluator.closed_before_start()), (closing.at, closing.at));
    let group: Arc<dyn Group> = next.group.clone();
    let read = |at| {
        let request = RangeRequest::Get { keys: vec![key("a")], at };
        next.evaluator.read_closed(&group, &request)
    };
    assert!(found(read(at)) && !found(read(at.prev())));
    assert!(matches!(read(closing.at.next()), Err(RangeError::NotClosed { .. })));

    // As if the disk had kept less of the state than of the record.
    let behind = Evaluator::new(next.group.engine.clone(), Arc::new(SystemClock::default()));
    next.group.entries.store(closing.index.0 - 1, Ordering::SeqCst);
    assert_eq!(behind.closed(&*next.group), Timestamp::ZERO);
    next.group.entries.store(closing.index.0, Ordering::SeqCst);
    assert_eq!(behind.closed(&*next.group), closing.at);
}

/// Right after the split, before anything is closed for the new range.
#[tokio::test]
async fn a_right_half_is_served_after_a_restart_as_the_whole_was() {
    const RIGHT: RangeId = RangeId(8);
    let leader = Leader::new(RANGE);
    committed(leader.ask(commit(1, "z", "1", None)).await);
    let closing = leader.close().await;
    let groups = [&*leader.group as &dyn Group];
    leader.evaluator.save_closed(groups.into_iter()).expect("memory takes it");
    let (left, right) = leader.group.descriptor().split(&key("m"), RIGHT).expect("it has m");
    leader.evaluator.split(&left, &right, Some(leader.group.term.load(Ordering::SeqCst)));
    leader.group.engine.sync_wal().expect("memory takes it");

    let engine = Arc::new(leader.group.engine.crash(0));
    let evaluator = Evaluator::new(engine.clone(), Arc::new(SystemClock::default()));
    let group = FakeGroup::new(RIGHT, engine);
    assert_eq!(evaluator.closed(&*group), Timestamp::ZERO, "the split is not applied");
    group.entries.store(closing.index.0 + 1, Ordering::SeqCst);
    assert_eq!(evaluator.closed(&*group), closing.at);
}

/// Another version may mean something else by the same bytes.
#[tokio::test]
async fn closings_of_an_unknown_format_are_not_served() {
    let leader = Leader::new(RANGE);
    committed(leader.ask(commit(1, "a", "1", None)).await);
    leader.close().await;
    let next = NextLife::after(&leader);
    assert!(next.closed() > Timestamp::ZERO);
    let engine = &next.group.engine;
    let mut stored = engine.get(Cf::Local, b"closed").unwrap().expect("the record").to_vec();
    stored[0] += 1;
    let mut batch = WriteBatch::new();
    batch.put(Cf::Local, &b"closed"[..], stored);
    engine.write(batch, true).unwrap();
    let evaluator = Evaluator::new(engine.clone(), Arc::new(SystemClock::default()));
    assert_eq!(evaluator.closed(&*next.group), Timestamp::ZERO);
}

/// Its node has closed for it, along with others, and a follower may hear of the last time only now.
#[tokio::test]
async fn a_range_that_rested_goes_on_above_what_may_be_closed() {
    let leader = Leader::new(RANGE);
    let group: Arc<dyn Group> = leader.group.clone();
    leader.group.hold();
    let flying = leader.spawn(commit(1, "a", "1", None));
    tokio::time::sleep(Duration::from_millis(10)).await;
    assert_eq!(leader.evaluator.shut(&group, 1), None, "an entry is in flight");
    leader.group.release();
    let first = committed(flying.await.expect("ends"));
    let shut = async {
        while leader.evaluator.shut(&group, 1).is_none() {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(5), shut).await.expect("nothing is undecided");

    let (closed, drawn) = (first.next(), Timestamp(5000));
    leader.evaluator.rest_ended(RANGE, group.applied_index(), closed, drawn);
    assert_eq!(leader.evaluator.closed(&*group), closed);
    assert!(committed(leader.ask(commit(2, "b", "2", None)).await) > drawn);
}

/// Also under a leader that did not see it prewritten.
#[tokio::test]
async fn an_intent_holds_time_back_until_it_is_decided() {
    let leader = Leader::new(RANGE);
    let txn = leader.now().0;
    let min_commit = leader.prewrite(txn, "a").await;
    leader.now();
    assert_eq!(leader.close().await.at, min_commit.prev());
    leader.change_leader();
    assert_eq!(leader.close().await.at, min_commit.prev());
    let at = leader.now();
    let request = RangeRequest::CommitPrimary {
        txn: TxnId(txn),
        primary: key("a"),
        commit: at,
        keys: vec![],
    };
    assert_eq!(committed(leader.ask(request).await), at);
    let closing = leader.close().await;
    assert!(closing.at > at && found(leader.read_closed("a", closing.at)));
    assert!(!found(leader.read_closed("a", at.prev())));
}

/// A replica knows from its disk what became of versions that were written ahead.
#[tokio::test]
async fn large_transactions_show_at_replicas_from_their_commit_on() {
    let leader = Leader::new(RANGE);
    let txn = leader.now().0;
    leader.ask(leader.insert(txn, 0, &[("a", "new")])).await.expect("written ahead");
    let open = leader.close().await;
    assert!(!found(leader.read_closed("a", open.at)));
    let at = committed(leader.ask(leader.only(txn, "a")).await);
    let closing = leader.close().await;
    assert!(at > open.at && closing.at >= at);
    assert!(!found(leader.read_closed("a", at.prev())));
    assert!(found(leader.read_closed("a", closing.at)));
}
