//! Reads of many keys and scans without a request.

use super::*;
use crate::read::scan::ScanRef;

/// The answers to a read of the keys `z` and `a`, and to a scan of all keys.
fn try_both(leader: &Leader, at: Timestamp) -> [Option<RangeResponse>; 2] {
    let group: Arc<dyn Group> = leader.group.clone();
    let RangeRequest::Scan(scan) = scan_all(at, false) else { unreachable!("it is a scan") };
    let values = leader.evaluator.try_get_many(&group, &[key("z"), key("a")], at);
    let page = leader.evaluator.try_scan(&group, ScanRef::from(&scan));
    [values.map(RangeResponse::Values), page.map(RangeResponse::Page)]
}

#[tokio::test]
async fn synchronous_reads_answer_as_requests_do_and_later_commits_stay_above_them() {
    let leader = Leader::new(RANGE);
    let first = committed(leader.ask(commit(1, "a", "old", None)).await);
    let at = first.plus(Duration::from_secs(1));
    let answers = try_both(&leader, at);
    assert_eq!(leader.evaluator.take_load(RANGE).own, 2);
    assert!(committed(leader.ask(commit(2, "z", "new", None)).await) > at);
    let get = RangeRequest::Get { keys: vec![key("z"), key("a")], at };
    for (answer, request) in answers.into_iter().zip([get, scan_all(at, false)]) {
        assert_eq!(answer, Some(leader.ask(request).await.unwrap()));
    }
}

#[tokio::test]
async fn synchronous_reads_give_up_at_an_intent_and_add_no_load() {
    let leader = Leader::new(RANGE);
    assert!(leader.ask(prewrite(1)).await.is_ok());
    assert_eq!(try_both(&leader, leader.now().plus(Duration::from_secs(1))), [None, None]);
    assert_eq!(leader.evaluator.take_load(RANGE).own, 0);
}
