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

/// A flight on so many keys keeps them as one sorted list, instead of one entry of a map for each.
const LISTED_KEYS_MIN: usize = 16;
/// Each lookup searches all lists. Further flights go into the map.
const LISTS_MAX: usize = 4;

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

    /// Each once, in the order of first appearance. Callers wait in that order, so one by address would differ between two runs of a simulation.
    pub fn distinct(mut flights: Vec<Arc<Self>>) -> Vec<Arc<Self>> {
        flights.dedup_by(|a, b| Arc::ptr_eq(a, b));
        if flights.len() > 2 {
            let mut seen = core_domain::hash::HashSet::default();
            flights.retain(|flight| seen.insert(Arc::as_ptr(flight).addr()));
        }
        flights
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
    /// None of them lingers, and none of their keys is in `by_key`.
    listed: Vec<Listed>,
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

struct Listed {
    flight: Arc<Flight>,
    /// Ascending.
    keys: Vec<Key>,
}

impl Listed {
    fn within(&self, span: &Span) -> impl Iterator<Item = (&Key, &Arc<Flight>)> + use<'_> {
        let from = &self.keys[self.keys.partition_point(|key| *key < span.start)..];
        let count = from.partition_point(|key| span.contains(key));
        from[..count].iter().map(move |key| (key, &self.flight))
    }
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
        self.by_key.is_empty()
            && self.listed.is_empty()
            && self.many.is_empty()
            && self.deciding.is_empty()
    }

    pub fn on(&self, key: &Key) -> Option<&Arc<Flight>> {
        let one = if self.by_key.is_empty() { None } else { self.by_key.get(key) };
        one.or_else(|| self.listed_on(key)).or_else(|| {
            self.many.iter().find(|many| many.covers(key.as_slice())).map(|many| &many.flight)
        })
    }

    fn listed_on(&self, key: &Key) -> Option<&Arc<Flight>> {
        let found = self.listed.iter().find(|listed| listed.keys.binary_search(key).is_ok());
        found.map(|listed| &listed.flight)
    }

    /// Those on keys, but for the parts of large transactions. One may come several times.
    fn on_keys(&self) -> impl Iterator<Item = &Arc<Flight>> {
        self.by_key.values().chain(self.listed.iter().map(|listed| &listed.flight))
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
        range.into_iter().flatten().chain(self.listed.iter().flat_map(move |own| own.within(span)))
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
        let mut all = self.on_keys().chain(parts).chain(&self.deciding);
        all.find(|flight| is_wanted(flight.txn)).cloned()
    }

    /// As `under`, but for flights of `txn` itself.
    pub fn against(&self, span: &Span, at: Timestamp, txn: TxnId) -> Option<&Arc<Flight>> {
        self.over(span).find(|flight| flight.min_commit <= at && flight.txn != txn)
    }

    /// Nothing in flight becomes visible below.
    pub fn lowest(&self) -> Option<Timestamp> {
        let visible = self.on_keys().chain(&self.deciding);
        visible.map(|flight| flight.min_commit).min()
    }

    /// A flight of a transaction that began before `before`.
    pub fn of_before(&self, before: Timestamp) -> Option<&Arc<Flight>> {
        self.on_keys().find(|flight| Timestamp(flight.txn.0) < before)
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
        let is_long = keys.size_hint().0 >= LISTED_KEYS_MIN;
        let has_list = is_long && !flight.lingers() && self.listed.len() < LISTS_MAX;
        let mut list = Vec::with_capacity(if has_list { keys.size_hint().0 } else { 0 });
        let txn = flight.txn;
        for key in keys {
            self.dead.wrote(key);
            if let Some(other) = self.listed_on(key) {
                let of = other.txn;
                assert!(
                    Arc::ptr_eq(other, flight),
                    "rule 1: {key} is in flight for {of} and {txn}"
                );
            } else if has_list && !self.by_key.contains_key(key) {
                list.push(key.clone());
            } else if let Some(other) = self.by_key.insert(key.clone(), flight.clone())
                && !Arc::ptr_eq(&other, flight)
            {
                let of = other.txn;
                assert!(other.lingers(), "rule 1: {key} is in flight for {of} and {txn}");
                self.covered.push(Covered { key: key.clone(), flight: other, by: flight.clone() });
            }
        }
        if !list.is_empty() {
            // This sort merges the runs that are in order, as the writes of a commit are.
            list.sort();
            self.listed.push(Listed { flight: flight.clone(), keys: list });
        }
    }

    /// `keys` are all that it took off on.
    pub fn land<'a>(&mut self, flight: &Arc<Flight>, keys: impl Iterator<Item = &'a Key>) {
        for key in keys {
            self.dead.wrote(key);
            // After a loss of leadership the key may be in flight for somebody else.
            if !self.by_key.is_empty()
                && let Entry::Occupied(on) = self.by_key.entry(key.clone())
                && Arc::ptr_eq(on.get(), flight)
            {
                on.remove();
            }
        }
        self.listed.retain(|listed| !Arc::ptr_eq(&listed.flight, flight));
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
        Flight::distinct(self.on_keys().chain(of_large).cloned().collect())
    }

    /// Leadership is lost: every record leaves, and who waited looks again.
    pub fn clear(&mut self) {
        self.dead.clear();
        for flight in std::mem::take(&mut self.by_key).into_values() {
            flight.landed.close();
        }
        std::mem::take(&mut self.listed).iter().for_each(|listed| listed.flight.landed.close());
        std::mem::take(&mut self.many).iter().for_each(|many| many.flight.landed.close());
        std::mem::take(&mut self.deciding).iter().for_each(|flight| flight.landed.close());
        std::mem::take(&mut self.covered).iter().for_each(|covered| covered.flight.landed.close());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(n: usize) -> Key {
        Key::from(&n.to_be_bytes()[..])
    }

    /// Every tenth key from `first` on, in descending order, and one of them twice.
    fn keys(first: usize) -> Vec<Key> {
        (0..LISTED_KEYS_MIN).rev().chain([3]).map(|n| key(first + 10 * n)).collect()
    }

    #[test]
    fn flights_on_many_keys_are_found_in_a_list_as_in_the_map() {
        let mut flights = Flights::default();
        let all: Vec<_> =
            (0..LISTS_MAX + 2).map(|n| Flight::new(TxnId(n as u64), Timestamp(50))).collect();
        for (first, flight) in all.iter().enumerate() {
            flights.take_off(flight, keys(first).iter());
        }
        assert_eq!(flights.all().len(), all.len());
        for (first, flight) in all.iter().enumerate() {
            let (own, txn) = (key(first + 30), Some(flight.txn));
            let under = |span: Span| flights.under(&span, Timestamp(50)).map(|met| met.txn);
            assert_eq!(flights.on(&own).map(|met| met.txn), txn);
            assert_eq!(under(Span::point(own.clone())), txn);
            assert_eq!(under(Span::new(key(29), own.clone())), None);
            assert_eq!(flights.lowest(), Some(Timestamp(50)));
            flights.land(flight, keys(first).iter());
            assert!(flights.on(&own).is_none());
        }
        assert!(flights.is_empty());
    }

    #[test]
    #[should_panic(expected = "rule 1")]
    fn a_listed_key_takes_no_second_flight() {
        let mut flights = Flights::default();
        flights.take_off(&Flight::new(TxnId(1), Timestamp(50)), keys(0).iter());
        flights.take_off(&Flight::new(TxnId(2), Timestamp(60)), [key(20)].iter());
    }
}
