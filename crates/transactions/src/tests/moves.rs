//! Rules 2 and 9: what the leader remembers, through a split and on its way to another leader.

use super::*;
use crate::lock_table::hand_over::{HeldLocks, Holder};
use crate::read::try_read::KeyUse;

const RIGHT: RangeId = RangeId(8);

fn split(left: &Leader) -> Leader {
    split_at(left, "m", RIGHT)
}

/// The right half is led by the same node, in a term of its own.
fn split_at(left: &Leader, at: &str, right: RangeId) -> Leader {
    let (low, high) = begin_split(left, at, right);
    let group = FakeGroup::new(right, left.group.engine.clone());
    for (half, now) in [(&left.group, low), (&group, high)] {
        half.generation.store(now.generation.0, Ordering::SeqCst);
        *half.span.lock() = now.span;
    }
    Leader { evaluator: left.evaluator.clone(), group, time: left.time.clone() }
}

/// The left half is yet to get its new descriptor.
fn begin_split(left: &Leader, at: &str, right: RangeId) -> (RangeDescriptor, RangeDescriptor) {
    let (low, high) = left.group.descriptor().split(&key(at), right).expect("within");
    let term = left.group.term.load(Ordering::SeqCst);
    left.evaluator.split(&low, &high, Some(term));
    (low, high)
}

fn try_lock(txn: u64, name: &str) -> RangeRequest {
    RangeRequest::Lock {
        txn: TxnId(txn),
        keys: vec![key(name)],
        held: Vec::new(),
        mode: LockMode::Exclusive,
        wait: WaitPolicy::NoWait,
        snapshot: None,
    }
}

fn busy(answer: &Result<RangeResponse, RangeError>) -> bool {
    matches!(answer, Err(RangeError::Kv(KvError::LockNotAvailable { .. })))
}

fn prewrite(txn: u64, name: &str) -> RangeRequest {
    RangeRequest::Prewrite {
        txn: TxnId(txn),
        primary: key(name),
        writes: vec![Write { key: key(name), value: Some("1".into()), seen: None }],
        locked: Vec::new(),
    }
}

#[tokio::test]
async fn the_right_half_stays_above_what_the_left_one_has_served() {
    let left = Leader::new(RANGE);
    let at = Timestamp(5000);
    assert_eq!(left.get("z", at).await, None);
    let right = split(&left);
    assert!(committed(right.ask(commit(1, "z", "new", None)).await) > at);
    assert_eq!(right.get("z", at).await, None, "the snapshot did not change under its reader");
}

#[tokio::test]
async fn nobody_is_answered_while_half_of_what_is_remembered_has_left() {
    let left = Leader::new(RANGE);
    assert!(left.ask(prewrite(1, "z")).await.is_ok());
    let (low, _) = begin_split(&left, "m", RIGHT);
    let at = Timestamp(9000);
    let group = &*left.group;
    assert_eq!(
        left.evaluator.try_get(group, &key("z"), at, KeyUse::Statement),
        None,
        "nor at once"
    );
    assert!(
        left.evaluator
            .try_lock(group, TxnId(2), &key("z"), (LockMode::Exclusive, None), |_| true)
            .is_none()
    );
    let reading = left.spawn(RangeRequest::Get { keys: vec![key("z")], at });
    let writing = left.spawn(prewrite(2, "z"));
    let group: Arc<dyn Group> = left.group.clone();
    let closing = left.evaluator.close(&group, at);
    let closing = tokio::time::timeout(Duration::from_millis(20), closing).await;
    assert!(!matches!(closing, Ok(Ok(Some(_)))), "{closing:?}");
    assert!(!reading.is_finished() && !writing.is_finished());
    left.group.generation.store(low.generation.0, Ordering::SeqCst);
    *left.group.span.lock() = low.span;
    for asked in [reading, writing] {
        let answer = asked.await.expect("ends");
        assert!(matches!(answer, Err(RangeError::WrongRange { .. })), "{answer:?}");
    }
}

#[tokio::test]
async fn a_push_binds_the_right_half_too() {
    let left = Leader::new(RANGE);
    assert!(left.ask(prewrite(1, "z")).await.is_ok());
    let at = left.now();
    let (seen, now, above, primary) = (at, at, at, key("z"));
    let push = RangeRequest::PushTxn { txn: TxnId(1), primary, seen, now, above };
    assert_eq!(left.ask(push).await, Ok(RangeResponse::Pushed { above: at }));
    let right = split(&left);
    let decide = |commit| RangeRequest::CommitPrimary {
        txn: TxnId(1),
        primary: key("z"),
        commit,
        keys: Vec::new(),
    };
    let refused = right.ask(decide(at)).await;
    assert!(matches!(refused, Ok(RangeResponse::Pushed { above }) if above >= at), "{refused:?}");
    committed(right.ask(decide(right.now())).await);
}

#[tokio::test]
async fn locks_and_their_waiters_stay_with_their_keys() {
    let left = Leader::new(RANGE);
    left.lock(1, "a", LockMode::Exclusive).await;
    left.lock(1, "z", LockMode::Exclusive).await;
    let waiting = left.spawn(RangeRequest::Lock {
        txn: TxnId(2),
        keys: vec![key("z")],
        held: Vec::new(),
        mode: LockMode::Exclusive,
        wait: WaitPolicy::Wait(None),
        snapshot: None,
    });
    tokio::time::sleep(Duration::from_millis(10)).await;
    let right = split(&left);
    for (half, name) in [(&left, "a"), (&right, "z")] {
        assert!(busy(&half.ask(try_lock(3, name)).await), "{name}");
    }
    assert!(!waiting.is_finished());
    // Who loses one half loses its locks, not those of the other.
    left.change_leader();
    assert!(left.ask(try_lock(3, "a")).await.is_ok());
    assert!(busy(&right.ask(try_lock(3, "z")).await));
    assert_eq!(right.ask(RangeRequest::Release { txn: TxnId(1) }).await, Ok(RangeResponse::Done));
    let woken = waiting.await.expect("ends");
    assert!(matches!(woken, Err(RangeError::WrongRange { .. })), "{woken:?}");
    assert!(right.ask(try_lock(2, "z")).await.is_ok(), "it was its turn");
    assert!(busy(&right.ask(try_lock(3, "z")).await));
}

/// The split is applied while the range is being handed over: the locks are still here.
#[tokio::test]
async fn a_split_during_a_hand_over_keeps_the_locks_of_the_right_half() {
    let left = Leader::new(RANGE);
    left.lock(1, "z", LockMode::Exclusive).await;
    let group: Arc<dyn Group> = left.group.clone();
    left.evaluator.hand_over(&group).await.expect("it leads");
    let right = split(&left);
    assert!(busy(&right.ask(try_lock(2, "z")).await));
}

/// The half that is split again has not served anything yet.
#[tokio::test]
async fn a_second_split_at_once_keeps_the_locks_of_both_halves() {
    let left = Leader::new(RANGE);
    left.lock(1, "n", LockMode::Exclusive).await;
    left.lock(1, "z", LockMode::Exclusive).await;
    let middle = split_at(&left, "m", RIGHT);
    let right = split_at(&middle, "t", RangeId(9));
    for (half, name) in [(&middle, "n"), (&right, "z")] {
        assert!(busy(&half.ask(try_lock(3, name)).await), "{name}");
    }
}

/// Nothing that has ended goes along, and nothing that goes along is freed here.
#[tokio::test]
async fn what_is_handed_over_is_what_is_held() {
    let leader = Leader::new(RANGE);
    leader.lock(1, "a", LockMode::Exclusive).await;
    leader.lock(2, "b", LockMode::Exclusive).await;
    leader.group.hold();
    let landing = leader.spawn(commit(1, "a", "1", None));
    tokio::time::sleep(Duration::from_millis(10)).await;
    let group: Arc<dyn Group> = leader.group.clone();
    let evaluator = leader.evaluator.clone();
    let handing = tokio::spawn(async move { evaluator.hand_over(&group).await });
    tokio::time::sleep(Duration::from_millis(50)).await;
    assert!(!handing.is_finished(), "what is in flight lands first");
    let refused = leader.ask(commit(2, "b", "1", None)).await;
    assert!(matches!(refused, Err(RangeError::NotLeader { .. })), "{refused:?}");
    leader.group.release();
    committed(landing.await.expect("ends"));
    let held = handing.await.expect("ends").expect("it leads");
    let [Holder { txn: TxnId(2), locks, .. }] = &held.holders[..] else { panic!("{held:?}") };
    assert_eq!(*locks, [(key("b"), LockMode::Exclusive)]);
    let requests = [
        RangeRequest::Release { txn: TxnId(2) },
        RangeRequest::ReleaseKeys { txn: TxnId(2), keys: vec![key("b")] },
        RangeRequest::WeakenKeys { txn: TxnId(2), locks: vec![(key("b"), LockMode::Share)] },
        RangeRequest::Reassert { txn: TxnId(2), locks: vec![(key("b"), LockMode::Share)] },
        RangeRequest::Get { keys: vec![key("a")], at: Timestamp(9000) },
    ];
    for request in requests {
        let refused = leader.ask(request).await;
        assert!(matches!(refused, Err(RangeError::NotLeader { .. })), "{refused:?}");
    }
    assert!(
        leader
            .evaluator
            .try_get(&*leader.group, &key("a"), Timestamp(9000), KeyUse::Statement)
            .is_none()
    );

    let heir = Leader::new(RANGE);
    heir.group.term.store(held.term + 1, Ordering::SeqCst);
    heir.evaluator.take_over(&heir.group.descriptor(), held.clone(), 1, None);
    heir.evaluator.transfer_received(RANGE, held.term);
    assert!(busy(&heir.ask(try_lock(3, "b")).await));
    assert!(heir.ask(try_lock(3, "a")).await.is_ok());
    // The same message, late: nothing of what is held now is forgotten.
    heir.evaluator.take_over(
        &heir.group.descriptor(),
        HeldLocks { holders: Vec::new(), ..held },
        1,
        None,
    );
    assert!(busy(&heir.ask(try_lock(4, "b")).await) && busy(&heir.ask(try_lock(4, "a")).await));
    // The one that did not get rid of it goes on with what it had.
    leader.evaluator.resume(RANGE);
    assert!(busy(&leader.ask(try_lock(3, "b")).await));
    assert_eq!(leader.get("a", Timestamp(9000)).await, Some("1".into()));
}

/// Somebody else led meanwhile, and may have granted the locks to others.
#[tokio::test]
async fn an_heir_that_leads_too_late_forgets_what_it_took_over() {
    let heir = Leader::new(RANGE);
    let locks = vec![(key("a"), LockMode::Exclusive)];
    let holder = Holder { txn: TxnId(1), left: Duration::from_secs(5), locks };
    heir.group.term.store(6, Ordering::SeqCst);
    let descriptor = heir.group.descriptor();
    heir.evaluator.take_over(&descriptor, HeldLocks { term: 4, holders: vec![holder] }, 1, None);
    heir.evaluator.transfer_received(RANGE, 4);
    // Nor do they go along to the next one.
    let group: Arc<dyn Group> = heir.group.clone();
    assert_eq!(heir.evaluator.hand_over(&group).await.unwrap().holders, []);
    heir.evaluator.resume(RANGE);
    assert!(heir.ask(try_lock(2, "a")).await.is_ok());
}

/// A copy of the locks of term 4, in which `txn` holds `a`.
fn copy_with(txn: u64) -> HeldLocks {
    let locks = vec![(key("a"), LockMode::Exclusive)];
    let holder = Holder { txn: TxnId(txn), left: Duration::from_secs(5), locks };
    HeldLocks { term: 4, holders: vec![holder] }
}

async fn proves_lock(leader: &Leader, txn: u64) -> bool {
    let locks = vec![(key("a"), LockMode::Exclusive)];
    leader.ask(RangeRequest::CheckLocks { txn: TxnId(txn), locks, release: None }).await.is_ok()
}

/// The old leader served on after it had sent the copy, and may have granted the lock to another transaction.
#[tokio::test]
async fn the_copy_of_a_failed_transfer_proves_no_lock() {
    for is_transferred in [false, true] {
        let heir = Leader::new(RANGE);
        heir.group.term.store(5, Ordering::SeqCst);
        heir.evaluator.take_over(&heir.group.descriptor(), copy_with(1), 1, None);
        if is_transferred {
            heir.evaluator.transfer_received(RANGE, 4);
        }
        assert_eq!(proves_lock(&heir, 1).await, is_transferred);
    }
}

#[tokio::test]
async fn a_late_copy_does_not_replace_a_newer_one() {
    let heir = Leader::new(RANGE);
    heir.group.term.store(5, Ordering::SeqCst);
    let descriptor = heir.group.descriptor();
    heir.evaluator.take_over(&descriptor, copy_with(2), 2, None);
    heir.evaluator.take_over(&descriptor, copy_with(1), 1, None);
    heir.evaluator.transfer_received(RANGE, 4);
    heir.evaluator.take_over(&descriptor, copy_with(1), 1, None);
    assert!(!proves_lock(&heir, 1).await);
    assert!(proves_lock(&heir, 2).await);
}

/// A hand-over that fails leaves its leader in the same term, and with what is in flight in it.
#[tokio::test]
async fn a_leader_that_stays_still_waits_for_what_is_in_flight() {
    let leader = Leader::new(RANGE);
    leader.group.hold();
    let landing = leader.spawn(commit(1, "a", "1", None));
    tokio::time::sleep(Duration::from_millis(10)).await;
    let group: Arc<dyn Group> = leader.group.clone();
    leader.evaluator.hand_over(&group).await.expect("it does not wait for ever");
    leader.evaluator.resume(RANGE);
    let reading = leader.spawn(RangeRequest::Get { keys: vec![key("a")], at: Timestamp(9000) });
    let quick = leader.ask(RangeRequest::Get { keys: vec![key("b")], at: Timestamp(9000) }).await;
    assert_eq!(quick, Ok(RangeResponse::Values(vec![None])));
    tokio::time::sleep(Duration::from_millis(20)).await;
    assert!(!reading.is_finished());
    leader.group.release();
    assert!(committed(landing.await.expect("ends")) < Timestamp(9000));
    let seen = reading.await.expect("ends");
    assert_eq!(seen, Ok(RangeResponse::Values(vec![Some("1".into())])));
}
