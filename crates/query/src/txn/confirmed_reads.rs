//! Strong reads at the followers on this node. A follower may serve a snapshot once its leader has closed it (rule 18).
//!
//! ```text
//! first read    ─▶ its leader                               ┐ one round trip
//! beside it     ─▶ all leaders: close the snapshot now      ┘
//! later reads   ─▶ the followers here; a leader if an undecided write has held its range back
//! ```
//!
//! The first read never waits for a confirmation, so a statement takes no more round trips than it would at the leaders.

use crate::reads::closing::PAUSE;
use crate::routing::sender::Served;
use crate::txn::transaction::Transaction;
use core_domain::probes::CodeProbe;
use core_domain::{ConsistencyLevel, KvResult, RangeId, Span, Timestamp};
use futures::future::{Either, select};
use parking_lot::Mutex;
use replication::{RangeDescriptor, Replica};
use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};
use transactions::{Group, RangeRequest, RangeResponse};

/// A table with more ranges is not confirmed as a whole: a statement is unlikely to read them all.
const RANGES_PER_SPAN_MAX: usize = 8;
/// For one snapshot. A range that stays behind is read at its leader.
const CONFIRMATIONS_MAX: u8 = 3;
const HABITS_MAX: usize = 32;
const HABIT_AGE_MAX: Duration = Duration::from_secs(10);

/// What a transaction knows of the confirmations of its snapshot.
#[derive(Default)]
pub(crate) struct Confirmations {
    /// What the running statement may read, if that is likely to take several requests.
    pub spans: Vec<Span>,
    at: Timestamp,
    count: u8,
    is_under_way: bool,
    /// How long the last one took.
    took: Duration,
}

impl Confirmations {
    /// These spans get their own attempts.
    pub(super) fn expect(&mut self, spans: &[Span]) {
        self.spans.extend_from_slice(spans);
        self.spans.sort_unstable_by(|a, b| (&a.start, &a.end).cmp(&(&b.start, &b.end)));
        self.spans.dedup();
        self.count = 0;
    }
}

/// The ranges that this node's transactions have lately read at a snapshot which they keep. Their later statements are not
/// known in advance, so their first confirmation covers all of these.
#[derive(Default)]
pub(crate) struct Habits(Mutex<BTreeMap<RangeId, Instant>>);

impl Habits {
    fn note(&self, range: RangeId) {
        let mut ranges = self.0.lock();
        if ranges.len() < HABITS_MAX || ranges.contains_key(&range) {
            ranges.insert(range, Instant::now());
        }
    }

    fn ranges(&self) -> Vec<RangeId> {
        let mut ranges = self.0.lock();
        ranges.retain(|_, read| read.elapsed() < HABIT_AGE_MAX);
        ranges.keys().copied().collect()
    }
}

/// As [`ask`](Transaction::ask), for a read at the statement's snapshot of a range that `follower` replicates.
pub(super) async fn read_confirmed(
    transaction: &Transaction,
    follower: Arc<Replica>,
    descriptor: &RangeDescriptor,
    request: RangeRequest,
    at: Timestamp,
) -> KvResult<Option<RangeResponse>> {
    if transaction.options.isolation.keeps_snapshot() {
        transaction.context.habits.note(descriptor.range);
    }
    if let Some(response) = read_follower(transaction, follower, &request, at).await {
        CodeProbe::ConfirmedReplicaRead.reach();
        transaction.served(Served { node: transaction.context.sender.node(), ..Served::default() });
        return Ok(Some(response));
    }
    let (followers, began) = (begin_confirmation(transaction, at), Instant::now());
    if followers.is_empty() {
        return transaction.ask(descriptor, request).await;
    }
    let confirmed = pin!(transaction.context.closed.confirm(followers, at));
    let answer = match select(pin!(transaction.ask(descriptor, request)), confirmed).await {
        Either::Left((answer, confirmed)) => {
            // Another leader may be farther away, or down.
            let wait = began.elapsed().min(transaction.context.sender.tuning.call_timeout / 4);
            let _ = tokio::time::timeout(wait, confirmed).await;
            answer
        }
        Either::Right(((), answer)) => answer.await,
    };
    let confirmations = &mut transaction.state.lock().confirmations;
    let took = began.elapsed().min(transaction.context.sender.tuning.call_timeout / 4);
    (confirmations.is_under_way, confirmations.took) = (false, took);
    answer
}

/// `None`: the leader must answer.
async fn read_follower(
    transaction: &Transaction,
    follower: Arc<Replica>,
    request: &RangeRequest,
    at: Timestamp,
) -> Option<RangeResponse> {
    let (evaluator, began) = (transaction.context.sender.evaluator(), Instant::now());
    // The entries below a confirmation are on their way with it.
    let wait_max = transaction.state.lock().confirmations.took / 2;
    while evaluator.closed(&*follower) < at {
        if began.elapsed() + PAUSE > wait_max || evaluator.promised(follower.range()) < at {
            return None;
        }
        tokio::time::sleep(PAUSE).await;
    }
    evaluator.read_closed(&(follower as Arc<dyn Group>), request).ok()
}

/// The followers to have confirmed now.
fn begin_confirmation(transaction: &Transaction, at: Timestamp) -> Vec<Arc<Replica>> {
    let (sender, state) = (&transaction.context.sender, &mut *transaction.state.lock());
    let confirmations = &mut state.confirmations;
    if std::mem::replace(&mut confirmations.at, at) != at {
        (confirmations.count, confirmations.is_under_way) = (0, false);
    }
    // Only a strong snapshot is certain to come from the oracle.
    let is_due = !confirmations.is_under_way
        && confirmations.count < CONFIRMATIONS_MAX
        && state.level == ConsistencyLevel::Strong;
    if !is_due {
        return Vec::new();
    }
    let of_spans = confirmations.spans.iter().map(|span| sender.store.groups_over(span).0);
    let mut followers: Vec<Arc<Replica>> =
        of_spans.filter(|replicas| replicas.len() <= RANGES_PER_SPAN_MAX).flatten().collect();
    if transaction.options.isolation.keeps_snapshot() {
        let habits = transaction.context.habits.ranges().into_iter();
        followers.extend(habits.filter_map(|range| sender.store.group(range)));
    }
    followers.sort_unstable_by_key(|follower| follower.range());
    followers.dedup_by_key(|follower| follower.range());
    followers.retain(|follower| {
        let range = follower.range();
        sender.is_led_elsewhere(range) && sender.evaluator().promised(range) < at
    });
    confirmations.count += 1;
    confirmations.is_under_way = !followers.is_empty();
    followers
}
