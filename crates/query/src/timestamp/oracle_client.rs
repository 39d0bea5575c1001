//! Timestamps from the oracle.
//!
//! Where the oracle is led here, a draw is a few atomic loads and a mutex. Elsewhere, concurrent
//! draws share one call; a draw joins only a call that is not yet sent (protocol.md, rule 12), or
//! it could get a number older than its own question. While a call is under way the next draws gather,
//! but not for long: over a distance, calls overlap. Draws that a majority confirms have batches of their
//! own. Calls of the oracle's counters join the same batches.

use crate::routing::local::interrupted;
use crate::routing::sender::{RangeSender, surprise};
use crate::timestamp::draws::Draws;
use crate::timestamp::lease::EpochLease;
use admission::wait_limit;
use async_trait::async_trait;
use core_domain::kv::{CounterAnswer, CounterCall, Run};
use core_domain::{KvError, KvResult, RoundTrips, Timestamp, out_of_line};
use parking_lot::Mutex;
use replication::SYSTEM_RANGE;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};
use tokio::sync::oneshot;
use transactions::{RangeRequest, RangeResponse, TimestampSource};

/// A draw waits so long for the call before it: its oracle is far away, or does not answer at all.
const GATHERING_MAX: Duration = Duration::from_millis(5);
/// Calls beside the one that is under way.
const BESIDES_MAX: usize = 16;

pub(crate) struct OracleClient {
    pub(super) sender: Arc<RangeSender>,
    batch: Arc<Mutex<Batch>>,
    confirmed: Arc<Mutex<Batch>>,
    /// Recent allocations, by which snapshots are dated.
    pub draws: Mutex<Draws>,
    /// The highest timestamp that `draw` and its kin have returned.
    latest: AtomicU64,
    pub(super) lease: Mutex<EpochLease>,
}

#[derive(Default)]
struct Batch {
    /// Not yet sent.
    waiting: Vec<Waiter>,
    /// All draws until now, and those of them that were sent.
    asked: u64,
    sent: u64,
    under_way: bool,
    besides: usize,
    /// A majority confirms that the oracle still was one.
    by_quorum: bool,
}

struct Waiter {
    /// Of timestamps. A call has one.
    count: u32,
    call: Option<CounterCall>,
    answer: oneshot::Sender<KvResult<CounterAnswer>>,
}

impl OracleClient {
    pub fn new(sender: Arc<RangeSender>) -> Arc<Self> {
        let confirmed = Arc::new(Mutex::new(Batch { by_quorum: true, ..Batch::default() }));
        let (batch, draws, latest, lease) = Default::default();
        Arc::new(Self { sender, batch, confirmed, draws, latest, lease })
    }

    /// A timestamp that the oracle has allocated, and whose schema epoch this node knows. Zero if there was none.
    pub(crate) fn latest(&self) -> Timestamp {
        Timestamp(self.latest.load(Ordering::Acquire))
    }

    pub(super) fn note_latest(&self, allocated: Timestamp) {
        self.latest.fetch_max(allocated.0, Ordering::AcqRel);
    }

    /// When the catalog has changed before the last draw, or later.
    pub fn catalog_changed(&self) -> Timestamp {
        self.sender.evaluator().catalog_changed()
    }

    pub(crate) fn hear_of_catalog(&self, changed: Timestamp) {
        self.sender.evaluator().hear_of_epoch(changed);
    }

    /// Notes a timestamp that another node has got from the oracle, and the schema epoch that came with it.
    pub(crate) fn adopt(&self, allocated: Timestamp, epoch: Timestamp) {
        self.hear_of_catalog(epoch);
        self.note_latest(allocated);
    }

    /// A timestamp greater than every one whose draw had ended when this one began.
    pub async fn draw(&self) -> KvResult<Timestamp> {
        if let Some(drawn) = self.try_draw() {
            return Ok(drawn);
        }
        self.draw_with(&self.batch, 1).await
    }

    /// As [`draw`](Self::draw), if this node serves the oracle and need not wait.
    pub(crate) fn try_draw(&self) -> Option<Timestamp> {
        self.sender.try_draw().inspect(|drawn| self.note_latest(*drawn))
    }

    /// As [`draw`](Self::draw), also if a lease should have lasted too long.
    pub async fn draw_confirmed(&self) -> KvResult<Timestamp> {
        self.draw_with(&self.confirmed, 1).await
    }

    /// One or the other.
    pub async fn draw_by(&self, quorum: bool) -> KvResult<Timestamp> {
        match quorum {
            true => self.draw_confirmed().await,
            false => self.draw().await,
        }
    }

    /// Where a change of the schema is to be committed in two phases: whoever draws after it hears of that.
    pub async fn draw_change(&self, quorum: bool) -> KvResult<Timestamp> {
        let draw = RangeRequest::Draw { count: 1, changes: true };
        let request = if quorum { RangeRequest::Confirmed(Box::new(draw)) } else { draw };
        match self.sender.to_range(SYSTEM_RANGE, request).await? {
            RangeResponse::Drawn { first, catalog } => {
                self.hear_of_catalog(catalog);
                Ok(first)
            }
            other => Err(surprise("a draw", &other)),
        }
    }

    /// Two different ones, ascending, by one question.
    pub async fn draw_two_by(&self, quorum: bool) -> KvResult<[Timestamp; 2]> {
        if !quorum
            && let Some(first) = self.sender.try_draw()
            && let Some(second) = self.sender.try_draw()
        {
            return Ok([first, second]);
        }
        let batch = if quorum { &self.confirmed } else { &self.batch };
        let first = self.draw_with(batch, 2).await?;
        Ok([first, first.next()])
    }

    /// A fresh timestamp by which snapshots can be dated.
    pub(crate) async fn draw_noted(&self) -> KvResult<Timestamp> {
        let asked = Instant::now();
        let drawn = self.draw().await?;
        self.draws.lock().note(asked, drawn);
        Ok(drawn)
    }

    /// Until the oracle has come to `at`. That may be when something was committed, which can be one ahead of all that was
    /// drawn; whoever comes after a read at a leader commits above it, so that would be two, and a strong reader could
    /// draw less.
    ///
    /// # Errors
    /// The oracle does not answer.
    pub(crate) async fn await_oracle(&self, at: Timestamp) -> KvResult<()> {
        if self.latest() < at {
            while self.draw_noted().await? < at {}
        }
        Ok(())
    }

    /// `Duration::MAX`: this node has not heard of the oracle since its start, and has no other clock.
    pub(crate) fn staleness(&self, at: Timestamp) -> Duration {
        let time_of = |at| self.sender.evaluator().timeline().time_of(at);
        self.draws.lock().staleness(at, Instant::now(), time_of).unwrap_or(Duration::MAX)
    }

    /// The last timestamp of [`draw_noted`](Self::draw_noted), and its age.
    pub fn last_drawn(&self) -> Option<(Timestamp, Duration)> {
        self.draws.lock().last(Instant::now())
    }

    pub(crate) async fn advance_oracle(&self, above: Timestamp) -> KvResult<()> {
        self.sender.to_range(SYSTEM_RANGE, RangeRequest::AdvanceOracle { above }).await.map(drop)
    }

    pub(crate) async fn call_counter(
        &self,
        call: CounterCall,
        by_quorum: bool,
    ) -> KvResult<CounterAnswer> {
        self.ask(if by_quorum { &self.confirmed } else { &self.batch }, 1, Some(call)).await
    }

    /// Sends `call` with the next batch, and ignores the answer.
    pub(crate) fn tell_counter(&self, call: CounterCall) {
        self.join(&self.batch, Waiter { count: 1, call: Some(call), answer: oneshot::channel().0 });
    }

    /// Returns the waiter's number, and whether a majority confirms the batch.
    fn join(&self, shared: &Arc<Mutex<Batch>>, waiter: Waiter) -> (u64, bool) {
        let mut batch = shared.lock();
        batch.waiting.push(waiter);
        batch.asked += 1;
        if !batch.under_way {
            batch.under_way = true;
            tokio::spawn(out_of_line(|| draw_batches(self.sender.clone(), shared.clone())));
        }
        (batch.asked, batch.by_quorum)
    }

    /// The first of `count` consecutive ones.
    async fn draw_with(&self, shared: &Arc<Mutex<Batch>>, count: u32) -> KvResult<Timestamp> {
        Ok(out_of_line(|| self.ask(shared, count, None)).await?.at)
    }

    async fn ask(
        &self,
        shared: &Arc<Mutex<Batch>>,
        count: u32,
        call: Option<CounterCall>,
    ) -> KvResult<CounterAnswer> {
        let _span = telemetry::trace::span("timestamp oracle");
        let (trips, (answer, mut answered)) = (RoundTrips::current(), oneshot::channel());
        let (number, by_quorum) = self.join(shared, Waiter { count, call, answer });
        let answer = match tokio::time::timeout(GATHERING_MAX, &mut answered).await {
            Ok(answer) => answer,
            Err(_) => {
                let is_stuck = {
                    let mut batch = shared.lock();
                    let is_stuck = batch.sent < number && batch.besides < BESIDES_MAX;
                    batch.besides += usize::from(is_stuck);
                    is_stuck
                };
                if is_stuck {
                    let (sender, shared) = (self.sender.clone(), shared.clone());
                    tokio::spawn(async move {
                        out_of_line(|| draw_waiting(&sender, &shared)).await;
                        shared.lock().besides -= 1;
                    });
                }
                // Without an oracle, the call before this one and its own have failed by then.
                let wait_min = 2 * self.sender.tuning.unavailable_timeout.get();
                let answer = Box::pin(wait_limit::within(wait_min, answered)).await;
                answer.map_err(|interrupt| interrupted(SYSTEM_RANGE, interrupt))?
            }
        };
        let answer = answer.unwrap_or(Err(KvError::ShuttingDown))?;
        self.note_latest(Timestamp(answer.at.0 + u64::from(count) - 1));
        let is_remote = self.sender.is_led_elsewhere(SYSTEM_RANGE);
        let asks_majority = by_quorum && !self.sender.store.is_alone();
        trips.add_to_oracle(u32::from(is_remote) + u32::from(asks_majority));
        Ok(answer)
    }
}

/// One call after the other, while somebody waits.
async fn draw_batches(sender: Arc<RangeSender>, shared: Arc<Mutex<Batch>>) {
    loop {
        {
            let mut batch = shared.lock();
            batch.under_way = !batch.waiting.is_empty();
            if !batch.under_way {
                return;
            }
        }
        draw_waiting(&sender, &shared).await;
    }
}

async fn draw_waiting(sender: &RangeSender, shared: &Mutex<Batch>) {
    let (mut waiting, by_quorum) = {
        let mut batch = shared.lock();
        let (unsent, joined) = (batch.asked - batch.sent, batch.waiting.len() as u64);
        assert_eq!(unsent, joined, "rule 12: a batch holds exactly the requests not yet sent");
        batch.sent = batch.asked;
        (std::mem::take(&mut batch.waiting), batch.by_quorum)
    };
    let count = waiting.iter().map(|waiter| waiter.count).sum();
    if count == 0 {
        return;
    }
    // The calls have the first timestamps, and stay in their order.
    waiting.sort_by_key(|waiter| waiter.call.is_none());
    let calls: Vec<CounterCall> = waiting.iter().map_while(|waiter| waiter.call).collect();
    let draw = match calls.is_empty() {
        true => RangeRequest::Draw { count, changes: false },
        false => RangeRequest::Count { count, calls },
    };
    let request = if by_quorum { RangeRequest::Confirmed(Box::new(draw)) } else { draw };
    let (mut drawn, values) = match sender.to_range(SYSTEM_RANGE, request).await {
        Ok(RangeResponse::Drawn { first, catalog }) => {
            sender.evaluator().hear_of_epoch(catalog);
            (Ok(first), Vec::new())
        }
        Ok(RangeResponse::Counted { first, catalog, values }) => {
            sender.evaluator().hear_of_epoch(catalog);
            (Ok(first), values)
        }
        Ok(other) => (Err(surprise("a draw", &other)), Vec::new()),
        Err(error) => (Err(error), Vec::new()),
    };
    let values = values.into_iter().chain(std::iter::repeat(Run::default()));
    for (Waiter { count, answer, .. }, values) in waiting.into_iter().zip(values) {
        // Whoever asked may be gone; the numbers are not used again.
        let _ = answer.send(drawn.clone().map(|at| CounterAnswer { values, at }));
        drawn = drawn.map(|first| Timestamp(first.0 + u64::from(count)));
    }
}

#[async_trait]
impl TimestampSource for OracleClient {
    async fn draw(&self) -> KvResult<Timestamp> {
        OracleClient::draw(self).await
    }

    async fn draw_confirmed(&self) -> KvResult<Timestamp> {
        OracleClient::draw_confirmed(self).await
    }

    fn catalog_changed(&self) -> Timestamp {
        OracleClient::catalog_changed(self)
    }
}
