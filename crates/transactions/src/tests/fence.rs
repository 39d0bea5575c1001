//! Who may write where a transaction changes the schema, and what it waits for first.

use super::*;
use crate::state::hidden::copy_records;
use core_domain::planted::{PlantedBug, plant};

const DDL: TxnId = TxnId(50);

impl Leader {
    async fn fence(&self) -> Result<RangeResponse, RangeError> {
        self.ask(fence()).await
    }

    async fn settle(&self, outcome: Outcome) {
        let settle = RangeRequest::SettleFence { txn: DDL, outcome };
        assert_eq!(self.ask(settle).await, Ok(RangeResponse::Done));
    }
}

/// Around "ta" and "tb".
fn fence() -> RangeRequest {
    RangeRequest::Fence { txn: DDL, primary: key("catalog"), span: Span::prefix(key("t")) }
}

fn is_conflict(answer: &Result<RangeResponse, RangeError>) -> bool {
    matches!(answer, Err(RangeError::Kv(KvError::Conflict { other: DDL, .. })))
}

#[tokio::test]
async fn only_its_owner_writes_behind_a_fence_until_it_is_decided() {
    let leader = Leader::new(RANGE);
    assert_eq!(leader.fence().await, Ok(RangeResponse::Done));
    for _ in 0..2 {
        let refused = leader.ask(commit(60, "ta", "old schema", None)).await;
        let Err(RangeError::Intents(met)) = &refused else { panic!("{refused:?}") };
        assert_eq!((met[0].txn, &met[0].primary), (DDL, &key("catalog")));
        let lock = RangeRequest::Lock {
            txn: TxnId(60),
            keys: vec![key("tb")],
            held: Vec::new(),
            mode: LockMode::Exclusive,
            wait: WaitPolicy::Wait(None),
            snapshot: None,
        };
        assert!(matches!(leader.ask(lock).await, Err(RangeError::Intents(_))));
        leader.lock(DDL.0, "tb", LockMode::Exclusive).await; // Whoever waits holds nothing.
        // Also under a leader that has to find it on disk.
        leader.change_leader();
    }
    // Whoever has prewritten elsewhere is not let wait: the fence may wait for that.
    let prewrite = RangeRequest::Prewrite {
        txn: TxnId(60),
        primary: key("ta"),
        writes: vec![Write { key: key("ta"), value: None, seen: None }],
        locked: Vec::new(),
    };
    assert!(is_conflict(&leader.ask(prewrite).await));
    committed(leader.ask(commit(61, "u", "another table", None)).await);
    committed(leader.ask(commit(DDL.0, "ta", "entry", None)).await);
}

#[tokio::test]
async fn who_began_before_the_schema_changed_stays_refused() {
    let leader = Leader::new(RANGE);
    leader.fence().await.unwrap();
    let before = leader.now();
    leader.settle(Outcome::Committed(Timestamp(70))).await;
    for _ in 0..2 {
        assert!(is_conflict(&leader.ask(commit(before.0, "ta", "old schema", None)).await));
        leader.change_leader();
    }
    let after = leader.now();
    committed(leader.ask(commit(after.0, "ta", "new schema", None)).await);
    // A later change of the same table whose transaction began before this one ended.
    let second = RangeRequest::Fence {
        txn: TxnId(before.0 - 1),
        primary: key("catalog"),
        span: Span::prefix(key("t")),
    };
    assert_eq!(leader.ask(second).await, Ok(RangeResponse::Done));
    committed(leader.ask(commit(before.0 - 1, "tb", "entry", None)).await);
}

#[tokio::test]
async fn an_older_transaction_passes_only_where_it_follows_the_new_schema() {
    let leader = Leader::new(RANGE);
    leader.fence().await.unwrap();
    let before = leader.now();
    leader.settle(Outcome::Committed(Timestamp(70))).await;
    let pass = |schema_at| RangeRequest::PassFences {
        txn: TxnId(before.0),
        span: Span::prefix(key("ta")),
        schema_at,
    };
    leader.ask(pass(before)).await.unwrap();
    assert!(is_conflict(&leader.ask(commit(before.0, "ta", "old schema", None)).await));
    leader.ask(pass(leader.now())).await.unwrap();
    assert!(is_conflict(&leader.ask(commit(before.0, "tb", "another table", None)).await));
    assert!(is_conflict(&leader.ask(commit(before.0 - 1, "ta", "another writer", None)).await));
    committed(leader.ask(commit(before.0, "ta", "new schema", None)).await);
}

#[tokio::test]
async fn a_schema_change_that_is_rolled_back_leaves_nothing() {
    let leader = Leader::new(RANGE);
    leader.fence().await.unwrap();
    leader.settle(Outcome::RolledBack).await;
    committed(leader.ask(commit(60, "ta", "1", None)).await);
    leader.change_leader();
    committed(leader.ask(commit(61, "tb", "1", None)).await);
}

#[tokio::test]
async fn a_fence_waits_for_what_others_have_begun_to_commit() {
    let leader = Leader::new(RANGE);
    leader.group.hold();
    let writing = leader.spawn(commit(60, "ta", "1", None));
    tokio::time::sleep(Duration::from_millis(10)).await;
    let fencing = leader.spawn(fence());
    tokio::time::sleep(Duration::from_millis(20)).await;
    assert!(!writing.is_finished() && !fencing.is_finished());
    leader.group.release();
    let at = committed(writing.await.unwrap());
    assert_eq!(fencing.await.unwrap(), Ok(RangeResponse::Done));
    assert!(leader.now() >= at, "who reads now sees it");
    leader.settle(Outcome::RolledBack).await;
    let prewrite = RangeRequest::Prewrite {
        txn: TxnId(61),
        primary: key("tb"),
        writes: vec![Write { key: key("tb"), value: Some("2".into()), seen: None }],
        locked: Vec::new(),
    };
    leader.ask(prewrite).await.unwrap();
    let Err(RangeError::Intents(met)) = leader.fence().await else { panic!("nothing was met") };
    assert_eq!((met.len(), met[0].txn), (1, TxnId(61)));
}

#[tokio::test]
async fn a_large_transaction_that_has_written_there_ends() {
    let leader = Leader::new(RANGE);
    leader.ask(leader.insert(60, 1, &[("ta", "old schema")])).await.unwrap();
    leader.ask(leader.insert(61, 1, &[("u", "another table")])).await.unwrap();
    assert_eq!(leader.fence().await, Ok(RangeResponse::Done));
    let late = leader.ask(leader.insert(62, 1, &[("tb", "old schema")])).await;
    assert!(is_conflict(&late), "{late:?}");
    let ended = leader.ask(leader.only(60, "ta")).await;
    assert!(matches!(ended, Err(RangeError::Kv(KvError::Aborted { .. }))), "{ended:?}");
    committed(leader.ask(leader.only(61, "u")).await);
}

/// Refuses transactions below 70, except 62.
fn cutoff() -> RangeRequest {
    let span = Span::prefix(key("t"));
    let (exempt, spans) = (vec![TxnId(62)], vec![span.clone()]);
    let cutoff = core_domain::Cutoff { before: Timestamp(70), exempt, spans, abandoned: None };
    RangeRequest::CutOff { cutoff: Box::new(cutoff), span }
}

#[tokio::test]
async fn a_cutoff_refuses_only_older_transactions_that_are_not_exempt() {
    let leader = Leader::new(RANGE);
    assert_eq!(leader.ask(cutoff()).await, Ok(RangeResponse::Done));
    let is_refused = |answer| matches!(answer, Err(RangeError::Kv(KvError::Conflict { .. })));
    assert!(is_refused(leader.ask(commit(60, "ta", "old schema", None)).await));
    leader.change_leader();
    assert!(is_refused(leader.ask(commit(60, "ta", "old schema", None)).await));
    committed(leader.ask(commit(61, "u", "another table", None)).await);
    committed(leader.ask(commit(62, "ta", "exempt", None)).await);
    committed(leader.ask(commit(71, "tb", "new schema", None)).await);
    leader.fence().await.unwrap();
    assert!(is_refused(leader.ask(commit(DDL.0, "tc", "before its own fence", None)).await));
}

#[tokio::test]
async fn a_cutoff_ends_older_large_transactions_and_reports_older_intents() {
    let leader = Leader::new(RANGE);
    for (txn, row) in [(60, "ta"), (62, "tb"), (71, "tc")] {
        leader.ask(leader.insert(txn, 1, &[(row, "1")])).await.unwrap();
    }
    let prewrite = RangeRequest::Prewrite {
        txn: TxnId(61),
        primary: key("td"),
        writes: vec![Write { key: key("td"), value: Some("2".into()), seen: None }],
        locked: Vec::new(),
    };
    leader.ask(prewrite).await.unwrap();
    let Err(RangeError::Intents(met)) = leader.ask(cutoff()).await else {
        panic!("nothing was met")
    };
    assert_eq!((met.len(), met[0].txn), (1, TxnId(61)));
    let keys = vec![key("td")];
    leader
        .ask(RangeRequest::Resolve { txn: TxnId(61), outcome: Outcome::RolledBack, keys })
        .await
        .unwrap();
    assert_eq!(leader.ask(cutoff()).await, Ok(RangeResponse::Done));
    let ended = leader.ask(leader.only(60, "ta")).await;
    assert!(matches!(ended, Err(RangeError::Kv(KvError::Aborted { .. }))), "{ended:?}");
    committed(leader.ask(leader.only(62, "tb")).await);
    committed(leader.ask(leader.only(71, "tc")).await);
}

#[tokio::test]
async fn the_right_half_of_a_split_has_the_fence() {
    let leader = Leader::new(RANGE);
    leader.fence().await.unwrap();
    let (left, right) = (Span::new(Key::MIN, key("tb")), Span::new(key("tb"), Key::default()));
    let mut batch = WriteBatch::new();
    copy_records(&*leader.group.engine, &mut batch, &left.start, &right.start).unwrap();
    leader.group.engine.write(batch, false).unwrap();
    leader.change_leader();
    *leader.group.span.lock() = right;
    assert!(matches!(leader.ask(commit(60, "tb", "1", None)).await, Err(RangeError::Intents(_))));
}

#[tokio::test]
async fn without_fences_an_old_schema_writes_on() {
    plant(PlantedBug::FencesAreOpen);
    let leader = Leader::new(RANGE);
    leader.fence().await.unwrap();
    committed(leader.ask(commit(60, "ta", "its index entry is missing", None)).await);
}
