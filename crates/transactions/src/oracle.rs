//! The timestamp oracle: part of the system range's leader (protocol.md, rule 12).
//!
//! ```text
//!        reserved through Raft, by the leader before
//! ───────────────┤ window_end (old)            ┤ window_end (new)
//!                │                              │
//!  new leader:   next starts here   drawn ▶ ▶ ▶ │ never beyond
//! ```
//!
//! A number is drawn from memory, then the lease is checked: a leader that was cut off finds out
//! before its number leaves. Physical time is cluster time ([`crate::clock`]), mapped by the last anchor of the
//! [`Timeline`]. When the next timestamp does not fit that anchor any more, the oracle stores a new one together with the
//! window before it allocates again. Only the window keeps timestamps ascending; no clock does.
//!
//! Each timestamp comes with the *schema epoch*: the time of the last commit that changed the catalog or recorded a table
//! lock. The epoch advances in the same step in which that commit's timestamp is allocated. Nodes pass it on with every
//! request, so a node that has seen a timestamp knows of every such commit below it (rule 22).

use crate::clock::ClusterClock;
use crate::counters::CounterTable;
use crate::group::{Group, not_leader};
use crate::oracle_record::{WINDOW_MAX, put_timeline, put_window, read_timeline, read_window};
use crate::request::RangeError;
use core_domain::facts::Tap;
use core_domain::fail_points::FailPoint;
use core_domain::kv::{Counter, CounterCall, Run};
use core_domain::planted::{PlantedBug, is_planted};
use core_domain::timeline::Anchor;
use core_domain::{CLOCK_OFFSET_MAX, Clock, Timeline, Timestamp};
use parking_lot::Mutex;
use replication::{Applied, Command, Leadership, SYSTEM_RANGE};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use storage::Engine;

/// How much is reserved at once. A new leader starts at the window's end, which an election mostly outlasts.
const WINDOW: Duration = Duration::from_millis(1500);
/// What must be left of a window before the next one is reserved in the background.
const RESERVE_AT: Duration = Duration::from_secs(1);
/// How far the next timestamp may be above its anchor's line.
const DEVIATION_MAX: Duration = Duration::from_millis(2);
/// A clock that is this far beyond the window has jumped, or the oracle was down.
const SKIP_MIN: Duration = Duration::from_secs(5);
/// A leadership transfer waits this long for the window to be released.
const RELEASE_TIMEOUT: Duration = Duration::from_millis(300);

/// Tells a simulation the last timestamp of each allocation, even if that never leaves the node.
pub static ALLOCATIONS: Tap<fn(Timestamp)> = Tap::unobserved();

pub(crate) struct Oracle {
    engine: Arc<dyn Engine>,
    clock: Arc<dyn Clock>,
    /// Without it, `clock` is trusted and no timeline is stored.
    cluster_clock: OnceLock<Arc<ClusterClock>>,
    serving: Mutex<Option<Serving>>,
    /// One reservation at a time.
    reserving: Arc<tokio::sync::Mutex<()>>,
    /// When the catalog has changed, or later.
    catalog_changed: AtomicU64,
    /// Everything that was issued before this process led the system range first is below; zero: it never has.
    issued_before_start: AtomicU64,
}

struct Serving {
    term: u64,
    next: u64,
    window_end: u64,
    /// The oracle has certainly come this far by following the clock. `next` may be higher because it has skipped ahead.
    reached: u64,
    anchor: Anchor,
    /// The stored timeline ends with `anchor`.
    is_anchor_stored: bool,
    /// How long the last reservation took. A slow log needs a larger window.
    latency: Duration,
    /// A background reservation is under way.
    reserving: bool,
    /// By `try_draw`, since somebody looked.
    drawn_here: u64,
    counters: CounterTable,
}

pub(crate) enum Drawn {
    Now {
        first: Timestamp,
        running_low: bool,
    },
    Exhausted,
    /// Another term.
    Elsewhere,
}

impl Oracle {
    pub fn new(engine: Arc<dyn Engine>, clock: Arc<dyn Clock>) -> Self {
        let (cluster_clock, serving, reserving) = Default::default();
        let (catalog_changed, issued_before_start) = Default::default();
        Self {
            engine,
            clock,
            cluster_clock,
            serving,
            reserving,
            catalog_changed,
            issued_before_start,
        }
    }

    fn stores_timeline(&self, serving: &Serving) -> bool {
        serving.is_anchor_stored || self.cluster_clock.get().is_some()
    }

    /// The next timestamp at `time`, if it fits the anchor.
    fn upcoming(&self, serving: &Serving, time: i64) -> Option<u64> {
        let physical = serving.anchor.timestamp_at(time).0;
        let fits = serving.next <= physical + span(DEVIATION_MAX)
            && physical <= serving.window_end + span(SKIP_MIN)
            && serving.is_anchor_stored == self.stores_timeline(serving);
        fits.then(|| serving.next.max(physical))
    }

    pub fn issued_before_start(&self) -> Timestamp {
        Timestamp(self.issued_before_start.load(Ordering::Acquire))
    }

    pub fn catalog_changed(&self) -> Timestamp {
        Timestamp(self.catalog_changed.load(Ordering::Acquire))
    }

    pub fn catalog_changes(&self, at: Timestamp) {
        self.catalog_changed.fetch_max(at.0, Ordering::AcqRel);
    }

    /// `changes`: the catalog will, at the first one. Whoever draws from then on is told so.
    pub fn draw(&self, term: u64, count: u64, changes: bool) -> Drawn {
        let mut serving = self.serving.lock();
        let Some(serving) = serving.as_mut().filter(|serving| serving.term == term) else {
            return Drawn::Elsewhere;
        };
        let upcoming = self.upcoming(serving, self.clock.wall_micros());
        let Some(first) = upcoming.filter(|first| first + count <= serving.window_end) else {
            return Drawn::Exhausted;
        };
        serving.allocate(first, count);
        let left = serving.window_end - serving.next;
        let running_low = left < span(RESERVE_AT) && !serving.reserving;
        serving.reserving |= running_low;
        if changes {
            self.catalog_changes(Timestamp(first));
        }
        Drawn::Now { first: Timestamp(first), running_low }
    }

    /// Without waiting; `None` also when the next window should be reserved first.
    pub fn try_draw(&self, system: &dyn Group, count: u64) -> Option<Timestamp> {
        {
            let mut serving = self.serving.lock();
            let serving = serving.as_mut().filter(|serving| may_draw(system, serving.term))?;
            let first = self.upcoming(serving, self.clock.wall_micros())?;
            let low = !serving.reserving
                && serving.window_end < first.saturating_add(count + span(RESERVE_AT));
            if low || first + count > serving.window_end {
                return None;
            }
            serving.allocate(first, count);
            serving.drawn_here += count;
            may_draw(system, serving.term).then_some(Timestamp(first))
        }
    }

    /// The next value of `counter`, without waiting.
    pub fn try_take(&self, system: &dyn Group, counter: &Counter) -> Option<i64> {
        let mut serving = self.serving.lock();
        let serving = serving.as_mut()?;
        // The lock keeps other calls out, so the value may leave if the lease held at any moment since this call began.
        may_draw(system, serving.term).then(|| serving.counters.take_one(counter))?
    }

    /// Carries out `calls`, which have the timestamps from `first` on. `None` in another term.
    pub fn call_counters(
        &self,
        term: u64,
        calls: &[CounterCall],
        first: Timestamp,
    ) -> Option<Vec<Run>> {
        let mut serving = self.serving.lock();
        let counters = &mut serving.as_mut().filter(|serving| serving.term == term)?.counters;
        let calls = calls.iter().zip(first.0..);
        Some(calls.map(|(call, at)| counters.apply(call, Timestamp(at))).collect())
    }

    /// Drops the values of all counters.
    pub fn clear_counters(&self) {
        if let Some(serving) = self.serving.lock().as_mut() {
            serving.counters = CounterTable::new(Timestamp(serving.next));
        }
    }

    pub fn take_drawn_here(&self) -> u64 {
        let mut serving = self.serving.lock();
        serving.as_mut().map_or(0, |serving| std::mem::take(&mut serving.drawn_here))
    }
}

/// Whether numbers of `term` may leave now, without asking anybody.
fn may_draw(system: &dyn Group, term: u64) -> bool {
    system.leadership() == Leadership::Serving { term }
        || is_planted(PlantedBug::OracleTrustsItsLease)
}

impl Serving {
    fn allocate(&mut self, first: u64, count: u64) {
        let (next, window_end) = (self.next, self.window_end);
        assert!(
            next <= first && first + count <= window_end,
            "rule 12: {count} timestamps from {first} are outside the reserved {next}..{window_end}"
        );
        (self.next, self.reached) = (first + count, first);
        if let Some(report) = ALLOCATIONS.observer() {
            report(Timestamp(first + count - 1));
        }
    }

    /// The anchor from which the oracle continues at `time`.
    fn new_anchor(&self, time: i64) -> Anchor {
        let time_of = |at: u64| self.anchor.time_of(Timestamp(at));
        let (reached, window_end) = (time_of(self.reached), time_of(self.window_end));
        let previous_until = if reached > time + CLOCK_OFFSET_MAX.as_micros() as i64 {
            // The clock was set back. It may have shown any time in the window.
            window_end
        } else if window_end < time && self.window_end > 0 {
            // A new cluster has had no window, and so has skipped no time.
            reached
        } else {
            time
        };
        Anchor::new(time, Timestamp(self.next), previous_until)
    }
}

fn span(duration: Duration) -> u64 {
    Timestamp::ZERO.plus(duration).0
}

impl Oracle {
    /// Makes the oracle wait for cluster time before it serves, and store the timeline.
    pub fn follow(&self, clock: Arc<ClusterClock>) {
        self.cluster_clock.get_or_init(|| clock);
    }

    pub fn cluster_clock(&self) -> Option<&Arc<ClusterClock>> {
        self.cluster_clock.get()
    }

    /// This node's copy of the timeline. It is empty until the cluster version allows one.
    pub fn timeline(&self) -> Arc<Timeline> {
        self.cluster_clock().map_or_else(|| Arc::new(Timeline::in_step()), |clock| clock.timeline())
    }

    /// A timestamp that is at least `age` older than `now`, which was just allocated on this node.
    pub fn rewind(&self, now: Timestamp, age: Duration) -> Timestamp {
        let (timeline, time) = (self.timeline(), self.clock.wall_micros());
        match timeline.last() {
            Some(_) => timeline.rewind(now, age),
            None => Timeline::observed(now, time, time).rewind(now, age),
        }
    }

    /// Gives back the unused part of the window if `group` is the system range, so that its next leader need not skip it.
    /// A failure only costs that skip.
    pub async fn release_window(&self, group: &Arc<dyn Group>) {
        if group.range() != SYSTEM_RANGE || FailPoint::WindowKept.is_hit() {
            return;
        }
        let release = async {
            let one = self.reserving.clone().lock_owned().await;
            let (term, end) = {
                let mut serving = self.serving.lock();
                let serving = serving.as_mut()?;
                // A commit may lie just above the last timestamp that was allocated before it.
                let end = serving.next + span(Duration::from_millis(1));
                if end >= serving.window_end {
                    return None;
                }
                serving.window_end = end;
                (serving.term, end)
            };
            let (group, ops) = (group.clone(), vec![put_window(end)]);
            let command = Command::write(SYSTEM_RANGE, group.descriptor().generation, term, ops);
            // The task outlives the timeout: no reservation may enter the log before this entry.
            let proposal = tokio::spawn(async move {
                if let Err(error) = group.propose(command).await {
                    tracing::debug!(%error, "failed to release the oracle's window");
                }
                drop(one);
            });
            proposal.await.ok()
        };
        if tokio::time::timeout(RELEASE_TIMEOUT, release).await.is_err() {
            tracing::debug!("the oracle's window was not released in time");
        }
    }

    /// Begins to serve in `term`, above every timestamp that earlier leaders could have issued.
    pub fn begin_term(&self, term: u64) -> Result<(), RangeError> {
        let window_end = read_window(&*self.engine)?;
        let anchor = read_timeline(&*self.engine)?.last();
        // Nobody here knows when it was: everybody looks once.
        self.catalog_changes(Timestamp(window_end));
        // In the first life of all, nothing was: that counts as known, too.
        let (before, known) = (&self.issued_before_start, window_end.max(1));
        let _ = before.compare_exchange(0, known, Ordering::AcqRel, Ordering::Acquire);
        *self.serving.lock() = Some(Serving {
            term,
            next: window_end,
            window_end,
            reached: Timestamp(window_end).minus(WINDOW_MAX).0,
            anchor: anchor.unwrap_or_default(),
            is_anchor_stored: anchor.is_some(),
            latency: Duration::ZERO,
            reserving: false,
            drawn_here: 0,
            counters: CounterTable::new(Timestamp(window_end)),
        });
        Ok(())
    }

    /// Makes the next timestamp greater than `above`.
    pub fn skip_past(&self, above: Timestamp) {
        if let Some(serving) = self.serving.lock().as_mut() {
            serving.next = serving.next.max(above.next().0);
        }
    }

    pub fn reserve_in_background(self: &Arc<Self>, group: &Arc<dyn Group>, term: u64) {
        let (oracle, group) = (self.clone(), group.clone());
        tokio::spawn(async move {
            if let Err(error) = oracle.reserve(&*group, term).await {
                tracing::warn!(%error, "failed to reserve more timestamps for the oracle");
            }
            if let Some(serving) = oracle.serving.lock().as_mut() {
                serving.reserving = false;
            }
        });
    }

    /// Extends the window, and begins a new segment of the timeline if the next timestamp needs one.
    pub async fn reserve(&self, group: &dyn Group, term: u64) -> Result<(), RangeError> {
        let _one = self.reserving.lock().await;
        let (began, window) =
            (self.clock.monotonic(), if has_other_voters(group) { WINDOW } else { WINDOW_MAX });
        let (end, anchor, stores_timeline) = {
            let serving = self.serving.lock();
            let Some(serving) = serving.as_ref().filter(|serving| serving.term == term) else {
                return Err(not_leader(group));
            };
            let time = self.clock.wall_micros();
            let (next, anchor) = match self.upcoming(serving, time) {
                // Another task has just reserved.
                Some(next) if serving.window_end >= next + span(RESERVE_AT) => return Ok(()),
                Some(next) => (next, None),
                None => {
                    let anchor = serving.new_anchor(time);
                    (serving.next.max(anchor.timestamp_at(time).0), Some(anchor))
                }
            };
            let window = WINDOW_MAX.min(window + 2 * serving.latency);
            let end = serving.window_end.max(next + span(window));
            (end, anchor, self.stores_timeline(serving))
        };
        let (mut ops, mut timeline) = (vec![put_window(end)], None);
        if let Some(anchor) = anchor.filter(|_| stores_timeline) {
            let timeline = timeline.insert(read_timeline(&*self.engine)?);
            timeline.push(anchor);
            ops.push(put_timeline(timeline));
        }
        let generation = group.descriptor().generation;
        let command = Command::write(group.range(), generation, term, ops);
        match group.propose(command).await? {
            Applied::Ok => {}
            // A change of membership came in between: the caller looks again.
            Applied::StaleGeneration { .. } => return Ok(()),
            Applied::StaleTerm => return Err(not_leader(group)),
        }
        if let Some((clock, timeline)) = self.cluster_clock.get().zip(timeline) {
            clock.learn(timeline);
        }
        if let Some(lead) = anchor.map(Anchor::lead).filter(|lead| *lead > 2 * WINDOW_MAX) {
            tracing::warn!(
                ?lead,
                "timestamps are ahead of cluster time, and advance at half speed until it has caught up"
            );
        }
        if let Some(serving) = self.serving.lock().as_mut().filter(|serving| serving.term == term) {
            serving.window_end = serving.window_end.max(end);
            serving.latency = self.clock.monotonic().saturating_sub(began);
            if let Some(anchor) = anchor {
                (serving.anchor, serving.is_anchor_stored) = (anchor, stores_timeline);
            }
        }
        Ok(())
    }
}

pub(crate) fn has_other_voters(group: &dyn Group) -> bool {
    group.descriptor().voters().count() > 1
}
