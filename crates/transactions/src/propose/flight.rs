//! Entries in flight: evaluated and proposed, not yet applied (protocol.md, rule 1).
//!
//! ```text
//! evaluate ── record {keys, min_commit} ── propose ─ ─ ─ fsync, quorum ─ ─ ─ apply ── land
//!                          │                                                    │
//!            a read at R ≥ min_commit of one of the keys ── waits ──────────────┘
//!            another entry on one of the keys            ── waits ──────────────┘
//! ```
//!
//! A record leaves when its entry is applied, certainly never will be, or leadership is lost;
//! never on a timeout.

use super::dead_runs::DeadRuns;
use super::pipeline::Hurry;
use core_domain::{Key, PackedWrites, Span, Timestamp, TxnId};
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::ops::Bound;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use storage::gc::Run;
use storage::keyspace::decode_key;
use tokio::sync::Semaphore;

pub(crate) struct Flight {
    pub txn: TxnId,
    /// No version that this entry writes is older.
    pub min_commit: Timestamp,
    /// Closed when the record leaves.
    landed: Semaphore,
    /// Its entry lingers until something else is written, or somebody calls here (pipeline.rs).
    hurry: Option<Arc<Hurry>>,
    /// Somebody has.
    is_called: AtomicBool,
    /// Whether its entry was applied, and is remembered so; false also if nobody knows. Set before it lands.
    pub applied: OnceLock<bool>,
}

impl std::fmt::Debug for Flight {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "a proposal of {} at {}", self.txn, self.min_commit)
    }
}

impl Flight {
    pub fn new(txn: TxnId, min_commit: Timestamp) -> Arc<Self> {
        Self::with(txn, min_commit, None)
    }

    /// One that nobody waits for as a rule.
    pub fn lingering(txn: TxnId, min_commit: Timestamp, hurry: &Arc<Hurry>) -> Arc<Self> {
        Self::with(txn, min_commit, Some(hurry.clone()))
    }

    fn with(txn: TxnId, min_commit: Timestamp, hurry: Option<Arc<Hurry>>) -> Arc<Self> {
        let (landed, is_called) = (Semaphore::new(0), AtomicBool::new(false));
        Arc::new(Self { txn, min_commit, landed, hurry, is_called, applied: OnceLock::new() })
    }

    pub fn lingers(&self) -> bool {
        self.hurry.is_some()
    }

    /// Its entry has begun to linger: who called before was not heard.
    pub fn begins_to_linger(&self) {
        if let Some(hurry) = &self.hurry
            && self.is_called.load(Ordering::SeqCst)
        {
            hurry.call();
        }
    }

    /// Waits until the record has left.
    pub async fn landed(&self) {
        if let Some(hurry) = &self.hurry {
            self.is_called.store(true, Ordering::SeqCst);
            hurry.call();
        }
        // No permit is ever added: the only answer is that the semaphore was closed.
        let _ = self.landed.acquire().await;
    }
}

/// The flights of one range. At most one per key: also the latch of what is evaluated next.
#[derive(Default)]
pub(crate) struct Flights {
    by_key: BTreeMap<Key, Arc<Flight>>,
    /// Parts of large transactions: what becomes visible by them, becomes so later.
    many: Vec<Many>,
    /// What becomes of large transactions: on no key, one at a time for each.
    deciding: Vec<Arc<Flight>>,
    /// Conclusions on whose keys there is something else by now, evaluated on top of them (concluded.rs).
    covered: Vec<Covered>,
    /// What scans leap over, as long as no entry writes to it.
    pub dead: DeadRuns,
}

struct Covered {
    key: Key,
    flight: Arc<Flight>,
    by: Arc<Flight>,
}

struct Many {
    flight: Arc<Flight>,
    writes: PackedWrites,
}

impl Many {
    fn covers(&self, key: &[u8]) -> bool {
        self.writes.find(key).is_some()
    }

    /// `span` has all keys of `writes`.
    fn meets(&self, writes: &PackedWrites, span: &Span) -> bool {
        self.writes.touches(span) && writes.iter().any(|write| self.covers(write.key))
    }
}

impl Flights {
    pub fn is_empty(&self) -> bool {
        self.by_key.is_empty() && self.many.is_empty() && self.deciding.is_empty()
    }

    pub fn on(&self, key: &Key) -> Option<&Arc<Flight>> {
        let one = if self.by_key.is_empty() { None } else { self.by_key.get(key) };
        one.or_else(|| {
            self.many.iter().find(|many| many.covers(key.as_slice())).map(|many| &many.flight)
        })
    }

    /// A flight on a key of `writes`, which all lie in `span`.
    pub fn on_any(&self, writes: &PackedWrites, span: &Span) -> Option<Arc<Flight>> {
        if let Some(many) = self.many.iter().find(|many| many.meets(writes, span)) {
            return Some(many.flight.clone());
        }
        let met = self.within(span).find(|(key, _)| writes.find(key.as_slice()).is_some());
        met.map(|(_, flight)| flight.clone())
    }

    /// A part of `txn` on its way.
    pub fn many_of(&self, txn: TxnId) -> Option<Arc<Flight>> {
        self.many.iter().find(|many| many.flight.txn == txn).map(|many| many.flight.clone())
    }

    /// Records a part on its keys, which ascend and are not in flight.
    pub fn take_off_many(&mut self, flight: &Arc<Flight>, writes: PackedWrites) {
        self.dead.wrote_all(&writes);
        self.many.push(Many { flight: flight.clone(), writes });
    }

    /// A record about `txn` on its way.
    pub fn deciding(&self, txn: TxnId) -> Option<Arc<Flight>> {
        self.deciding.iter().find(|flight| flight.txn == txn).cloned()
    }

    pub fn take_off_decision(&mut self, flight: &Arc<Flight>) {
        self.deciding.push(flight.clone());
    }

    /// A flight over `span` that a read at `at` must wait for.
    pub fn under(&self, span: &Span, at: Timestamp) -> Option<&Arc<Flight>> {
        self.over(span).find(|flight| flight.min_commit <= at)
    }

    /// Whether a flight over `span` may write a version above `since`. A rollback writes none.
    pub fn writes_above(&self, span: &Span, since: Timestamp) -> bool {
        self.over(span)
            .any(|flight| since < flight.min_commit && flight.min_commit < Timestamp::MAX)
    }

    fn over(&self, span: &Span) -> impl Iterator<Item = &Arc<Flight>> {
        self.within(span).map(|(_, flight)| flight)
    }

    fn within(&self, span: &Span) -> impl Iterator<Item = (&Key, &Arc<Flight>)> {
        let upper = match span.end.is_empty() {
            true => Bound::Unbounded,
            false => Bound::Excluded(&span.end),
        };
        let some = !self.by_key.is_empty() && !span.is_empty();
        let range =
            some.then(|| self.by_key.range::<Key, _>((Bound::Included(&span.start), upper)));
        range.into_iter().flatten()
    }

    /// A flight that writes in `span`, or decides about what was written somewhere in the range.
    pub fn touching(&self, span: &Span) -> Option<Arc<Flight>> {
        let writes = |many: &&Many| many.writes.touches(span);
        let many = self.many.iter().find(writes).map(|many| &many.flight);
        self.over(span).next().or(many).or(self.deciding.first()).cloned()
    }

    /// A flight anywhere in the range, of a transaction that `is_wanted`.
    pub fn of_any(&self, is_wanted: impl Fn(TxnId) -> bool) -> Option<Arc<Flight>> {
        let parts = self.many.iter().map(|many| &many.flight);
        let mut all = self.by_key.values().chain(parts).chain(&self.deciding);
        all.find(|flight| is_wanted(flight.txn)).cloned()
    }

    /// As `under`, but for flights of `txn` itself.
    pub fn against(&self, span: &Span, at: Timestamp, txn: TxnId) -> Option<&Arc<Flight>> {
        self.over(span).find(|flight| flight.min_commit <= at && flight.txn != txn)
    }

    /// Nothing in flight becomes visible below.
    pub fn lowest(&self) -> Option<Timestamp> {
        let visible = self.by_key.values().chain(&self.deciding);
        visible.map(|flight| flight.min_commit).min()
    }

    /// A flight of a transaction that began before `before`.
    pub fn of_before(&self, before: Timestamp) -> Option<&Arc<Flight>> {
        self.by_key.values().find(|flight| Timestamp(flight.txn.0) < before)
    }

    /// Lets scans leap over `run`, if nothing was written to it since `moment` or is about to be.
    pub fn remember_dead(&mut self, run: Run, moment: u64) {
        let (Ok((start, _)), Ok((end, _))) = (decode_key(&run.start), decode_key(&run.end)) else {
            return;
        };
        if self.under(&Span::new(start, end.next()), Timestamp::MAX).is_none() {
            self.dead.record(run, moment);
        }
    }

    /// # Panics
    /// If another flight is on one of the keys, but for a conclusion: evaluation must have waited for it.
    pub fn take_off<'a>(&mut self, flight: &Arc<Flight>, keys: impl Iterator<Item = &'a Key>) {
        for key in keys {
            self.dead.wrote(key);
            let other = self.by_key.insert(key.clone(), flight.clone());
            if let Some(other) = other.filter(|other| !Arc::ptr_eq(other, flight)) {
                let (txn, of) = (flight.txn, other.txn);
                assert!(other.lingers(), "rule 1: {key} is in flight for {of} and {txn}");
                self.covered.push(Covered { key: key.clone(), flight: other, by: flight.clone() });
            }
        }
    }

    pub fn land<'a>(&mut self, flight: &Arc<Flight>, keys: impl Iterator<Item = &'a Key>) {
        for key in keys {
            self.dead.wrote(key);
            // After a loss of leadership the key may be in flight for somebody else.
            if let Entry::Occupied(on) = self.by_key.entry(key.clone())
                && Arc::ptr_eq(on.get(), flight)
            {
                on.remove();
            }
        }
        // What it was evaluated on top of may be under way still, if that came to nothing.
        for covered in self.covered.extract_if(.., |covered| Arc::ptr_eq(&covered.by, flight)) {
            if !covered.flight.landed.is_closed() {
                self.by_key.entry(covered.key).or_insert(covered.flight);
            }
        }
        for many in self.many.extract_if(.., |many| Arc::ptr_eq(&many.flight, flight)) {
            self.dead.wrote_all(&many.writes);
        }
        self.deciding.retain(|deciding| !Arc::ptr_eq(deciding, flight));
        flight.landed.close();
    }

    /// Each once.
    pub fn all(&self) -> Vec<Arc<Flight>> {
        let parts = self.many.iter().map(|many| &many.flight);
        let of_large = parts.chain(&self.deciding);
        let mut all: Vec<Arc<Flight>> = self.by_key.values().chain(of_large).cloned().collect();
        all.sort_by_key(Arc::as_ptr);
        all.dedup_by(|a, b| Arc::ptr_eq(a, b));
        all
    }

    /// Leadership is lost: every record leaves, and who waited looks again.
    pub fn clear(&mut self) {
        self.dead.clear();
        for flight in std::mem::take(&mut self.by_key).into_values() {
            flight.landed.close();
        }
        std::mem::take(&mut self.many).iter().for_each(|many| many.flight.landed.close());
        std::mem::take(&mut self.deciding).iter().for_each(|flight| flight.landed.close());
        std::mem::take(&mut self.covered).iter().for_each(|covered| covered.flight.landed.close());
    }
}
