//! The leader's memory of one range, and the way in.
//!
//! ```text
//!            leadership gained                        first request
//! (no term) ───────────────────▶ Raft applies an entry ───────────▶ draw from the oracle,
//!     ▲                          of the new term                    max_ts = drawn, locks void
//!     ├───────── leadership lost: flights leave, locks void ◀────── term = t: serving
//!     │                                                                    │
//!     └───────── handed over in t: flights land, locks go along ◀──────────┘
//! ```
//!
//! While the range rests it has no term either, and takes up its own again with the next request.
//!
//! The right half of a split begins as a new leader does; only the locks stay, if they were kept here. So does
//! a range that has absorbed its neighbor, or was frozen for a merge that came to nothing.

use super::closed::{Closed, Closing};
use super::fences::Fences;
use super::hidden::{HiddenMap, highest_commit};
use super::intents::IntentTable;
use super::load::Load;
use super::pushes::Pushes;
use super::sample::Sampler;
use crate::lock_table::LockTable;
use crate::propose::flight::{Flight, Flights};
use crate::propose::pipeline::Pipeline;
use crate::request::{RangeError, RangeResponse};
use core_domain::planted::{PlantedBug, is_planted};
use core_domain::probes::CodeProbe;
use core_domain::{Generation, RangeId, Span, Timestamp, TxnId};
use parking_lot::Mutex;
use replication::RangeDescriptor;
use std::sync::Arc;
use std::time::Duration;

/// The locks of a right half count in whatever term its first leader wins.
const ANY_TERM: u64 = u64::MAX;

pub(crate) struct Gate {
    pub range: RangeId,
    pub state: Mutex<GateState>,
    pub pipeline: Pipeline,
    /// Also where the range is not led.
    pub closed: Mutex<Closed>,
    pub sampler: Sampler,
    /// Held during a leader transfer.
    pub transferring: Arc<tokio::sync::Mutex<()>>,
    /// One initialisation at a time.
    pub starting: tokio::sync::Mutex<()>,
    /// Held while the lock horizon is read, changed and replicated.
    pub horizon_turn: tokio::sync::Mutex<()>,
    /// Held from asking for the coordinators' locks until they are installed. A release waits for it.
    pub restoring: tokio::sync::Mutex<()>,
    /// One removal of rolled-back versions at a time.
    pub sweeping: tokio::sync::Mutex<()>,
}

pub(crate) struct GateState {
    /// The term that everything else here belongs to; zero: not serving.
    pub term: u64,
    /// The range's since its last split: what went to the right half is not remembered here any more.
    halved: Generation,
    /// A freeze or a merge has interrupted the term: what is on disk is read again before it goes on.
    is_interrupted: bool,
    /// When the term began to serve, in monotonic time.
    pub since: Duration,
    /// No read above it was ever served; every commit to come is above it (rule 1).
    pub max_ts: Timestamp,
    /// `max_ts`, if a validated commit put it where the oracle may not have come yet; else less.
    pub undrawn: Timestamp,
    /// Transactions with their primary here that must commit above something (rule 5).
    pub pushes: Pushes,
    pub flights: Flights,
    /// The term that the flights were proposed in: also while nothing is served in it any more.
    pub flights_of: u64,
    /// What is prewritten, without what is in flight.
    pub intents: IntentTable,
    /// Transactions that write ahead of their commit; `None`: never any in this range.
    pub hidden: Option<Arc<HiddenMap>>,
    /// None of them commits above it. `Timestamp::MAX` while one is undecided.
    pub hidden_upto: Timestamp,
    /// Where the schema changes, or has lately.
    pub fences: Fences,
    /// From where it is asked.
    pub load: Load,
    /// Those that `load` does not count any more.
    pub requests_before: u64,
    /// The last term that may begin with the locks that are here; in a later one somebody else may have led, and granted
    /// them to others. Zero: none may.
    inherited: u64,
    /// The copy of a leader's locks that is here, but does not count until that leader gives up its term.
    offered: Option<Offer>,
    /// The serial number of the last copy that this node has made.
    copied: u64,
    /// Where this node has locks for the range.
    locked: Option<Span>,
    completeness: Completeness,
    /// What grants are stamped with (rule 27). Zero: the range has no lock horizon.
    pub lock_stamp: Timestamp,
    /// The term in which nothing is evaluated any more: its leader hands over.
    handed_over: u64,
    /// The term in which nothing is evaluated for now: the range rests. Everything here stays as it is.
    shut_in: u64,
}

/// Whether the lock table has every lock that the range's horizon admits (rule 27).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Completeness {
    Partial,
    /// The leader of this term has installed the coordinators' locks, and is replicating the horizon.
    Restoring(u64),
    Complete,
}

impl Completeness {
    fn of(is_complete: bool) -> Self {
        if is_complete { Self::Complete } else { Self::Partial }
    }
}

/// Names one copy of a leader's locks. Later copies compare greater.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Offer {
    pub term: u64,
    pub serial: u64,
}

/// What a copy of a leader's locks has.
#[derive(Clone, Copy)]
pub(crate) struct Contents {
    pub is_empty: bool,
    pub is_complete: bool,
}

/// Under what a request is evaluated.
#[derive(Clone, Debug)]
pub struct Admission {
    pub term: u64,
    pub descriptor: Arc<RangeDescriptor>,
}

impl Gate {
    pub fn new(range: RangeId, recalled: Option<Closing>) -> Arc<Self> {
        Arc::new(Self {
            range,
            state: Mutex::new(GateState {
                term: 0,
                halved: Generation(0),
                is_interrupted: false,
                since: Duration::ZERO,
                max_ts: Timestamp::ZERO,
                undrawn: Timestamp::ZERO,
                pushes: Pushes::default(),
                flights: Flights::default(),
                flights_of: 0,
                intents: IntentTable::default(),
                hidden: None,
                hidden_upto: Timestamp::ZERO,
                fences: Fences::default(),
                load: Load::default(),
                requests_before: 0,
                inherited: 0,
                offered: None,
                copied: 0,
                locked: None,
                completeness: Completeness::Partial,
                lock_stamp: Timestamp::ZERO,
                handed_over: 0,
                shut_in: 0,
            }),
            pipeline: Pipeline::default(),
            closed: Mutex::new(Closed::new(recalled)),
            sampler: Sampler::default(),
            transferring: Arc::default(),
            starting: tokio::sync::Mutex::new(()),
            horizon_turn: tokio::sync::Mutex::new(()),
            restoring: tokio::sync::Mutex::new(()),
            sweeping: tokio::sync::Mutex::new(()),
        })
    }

    /// Leadership is lost: entries in flight are no longer this node's to wait for, and who waits for
    /// a lock asks the new leader.
    pub fn lose(&self, locks: &Mutex<LockTable>) {
        let mut state = self.state.lock();
        state.term = 0;
        state.inherited = 0;
        state.offered = None;
        state.handed_over = 0;
        state.shut_in = 0;
        state.flights.clear();
        state.flights_of = 0;
        state.is_interrupted = false;
        state.intents = IntentTable::default();
        state.completeness = Completeness::Partial;
        if let Some(span) = state.locked.take() {
            locks.lock().leave(&span);
        }
    }

    /// Nothing is evaluated in `term` any more; answers what is in flight, and whether the locks here count.
    pub fn give_way(&self, term: u64) -> (Vec<Arc<Flight>>, bool) {
        let mut state = self.state.lock();
        let counts = state.has_locks_in(term);
        // Should this node lead on, it keeps them.
        state.inherited = if counts { state.inherited.max(term) } else { 0 };
        state.term = 0;
        state.shut_in = 0;
        state.handed_over = term;
        // A leader that has restarted within its term has served above all its earlier serial numbers.
        state.copied = state.max_ts.0.max(state.copied + 1);
        (state.flights.all(), counts)
    }

    /// Of the copy that the last `give_way` allows.
    pub fn copy_serial(&self) -> u64 {
        self.state.lock().copied
    }

    /// This node leads on.
    pub fn resume(&self) {
        self.state.lock().handed_over = 0;
    }

    /// Frees locks, unless they have gone along to another leader: they would stay held there.
    pub fn free(
        &self,
        locks: &Mutex<LockTable>,
        free: impl FnOnce(&mut LockTable),
    ) -> Result<RangeResponse, RangeError> {
        let state = self.state.lock();
        if state.handed_over != 0 {
            return Err(RangeError::NotLeader { range: self.range, leader: None });
        }
        free(&mut locks.lock());
        Ok(RangeResponse::Done)
    }

    /// Takes a copy of the leader's locks, unless the message is late: this node leads already, or has a later copy. An
    /// empty copy proves no lock, so it may replace any of its term.
    pub fn keep_offer(&self, offer: Offer, copy: Contents, span: &Span, take: impl FnOnce()) {
        let Contents { is_empty, is_complete } = copy;
        let mut state = self.state.lock();
        let leads = state.term != 0
            || state.shut_in != 0
            || state.handed_over != 0
            || state.is_interrupted
            || state.inherited == offer.term + 1;
        let is_outdated = |kept: Offer| offer < kept && !(is_empty && offer.term == kept.term);
        if !leads && !state.offered.is_some_and(is_outdated) {
            take();
            state.inherited = 0;
            state.completeness = Completeness::of(is_complete && state.offered <= Some(offer));
            state.offered = state.offered.max(Some(offer));
            state.locked = Some(span.clone());
        }
    }

    /// The leader of `term` has stopped serving for good, so its last copy counts in the next term.
    pub fn accept_offer(&self, term: u64) {
        let mut state = self.state.lock();
        if state.offered.take_if(|offer| offer.term == term).is_some() && state.term == 0 {
            state.inherited = term + 1;
        }
    }

    /// This range is the right half of a split of `left`, of `generation` since: `spans` are theirs. `led_in` is the term
    /// of the split if this node led it.
    pub fn inherit(
        &self,
        left: &Gate,
        generation: Generation,
        spans: [&Span; 2],
        led_in: Option<u64>,
    ) {
        *self.closed.lock() = left.closed.lock().before(generation);
        let (kept, is_complete, max_ts, undrawn) = {
            let mut left = left.state.lock();
            left.halved = generation;
            left.intents.keep(spans[0]);
            if let Some(locked) = &mut left.locked {
                locked.clone_from(spans[0]);
            }
            left.flights.dead.clear();
            let kept = led_in.is_some_and(|term| left.has_locks_in(term));
            (kept, left.is_complete(), left.max_ts, left.undrawn)
        };
        let mut state = self.state.lock();
        state.max_ts = state.max_ts.max(max_ts);
        state.undrawn = state.undrawn.max(undrawn);
        // Should another node be the first to lead it, this one is told (`Replica::lead_first_half`).
        state.inherited = if kept { ANY_TERM } else { 0 };
        state.completeness = Completeness::of(kept && is_complete);
        state.locked = kept.then(|| spans[1].clone());
    }

    /// The range is frozen under `generation`. Its locks stay if this node, which led in `led_in`, has granted them.
    pub fn freeze(&self, generation: Generation, led_in: Option<u64>, locks: &Mutex<LockTable>) {
        let mut state = self.state.lock();
        if !led_in.is_some_and(|term| state.has_locks_in(term))
            && let Some(span) = state.locked.take()
        {
            state.inherited = 0;
            locks.lock().leave(&span);
        }
        state.interrupt(generation);
    }

    /// This range becomes `merged` by absorbing `right`, which is frozen and has `right_span`.
    pub fn absorb(
        &self,
        right: &Gate,
        merged: &RangeDescriptor,
        right_span: &Span,
        led_in: Option<u64>,
        locks: &Mutex<LockTable>,
    ) {
        CodeProbe::RangesMerged.reach();
        let (has_locks, is_complete, max_ts, undrawn) = {
            let mut right = right.state.lock();
            CodeProbe::MergeMetIntent.reach_if(!right.intents.is_empty_in(right_span));
            (right.locked.take().is_some(), right.is_complete(), right.max_ts, right.undrawn)
        };
        right.lose(locks);
        let mut state = self.state.lock();
        let leads = led_in.is_some_and(|term| state.has_locks_in(term));
        if leads {
            state.locked = Some(merged.span.clone());
        }
        if !(leads && has_locks) {
            locks.lock().leave(right_span);
        }
        state.completeness =
            Completeness::of(leads && has_locks && is_complete && state.is_complete());
        state.max_ts = state.max_ts.max(max_ts);
        state.undrawn = state.undrawn.max(undrawn);
        state.interrupt(merged.generation);
        state.is_interrupted &= !is_planted(PlantedBug::MergeForgetsIntents);
    }
}

/// What a leader reads from disk when it starts to serve.
pub(crate) struct StoredState {
    pub intents: IntentTable,
    pub hidden: HiddenMap,
    pub fences: Fences,
    pub lock_stamp: Timestamp,
}

impl GateState {
    /// Rule 2: starts to serve `span` in `term`, above `drawn`, a timestamp that was allocated in that term.
    pub fn begin_term(
        &mut self,
        term: u64,
        span: Span,
        stored: StoredState,
        drawn: Timestamp,
        now: Duration,
        locks: &Mutex<LockTable>,
    ) {
        let previous = self.flights_of;
        assert!(term > 0 && term >= previous, "rule 2: term {term} begins after term {previous}");
        let StoredState { intents, hidden, fences, lock_stamp } = stored;
        if std::mem::take(&mut self.inherited) < term {
            locks.lock().leave(&span);
        }
        if std::mem::take(&mut self.is_interrupted) || self.flights_of != term {
            self.flights.clear();
            self.flights_of = term;
            // Else what is remembered is of this term, and what is in flight is about to change it.
            self.hidden_upto = highest_commit(&hidden);
            self.hidden = (!hidden.is_empty()).then(|| Arc::new(hidden));
            self.fences = fences;
            self.intents = intents;
        }
        self.max_ts = self.max_ts.max(drawn);
        if !is_planted(PlantedBug::NewLeaderForgetsPushes) {
            self.pushes.start_above(drawn);
        }
        self.since = now;
        (self.completeness, self.lock_stamp) = (Completeness::Complete, lock_stamp);
        self.locked = Some(span);
        self.offered = None;
        self.term = term;
    }

    /// Whether the term of `admission` may serve with the locks that are here, and need not ask the coordinators.
    pub fn has_all_locks(&self, admission: &Admission) -> bool {
        let covers = |locked: &Span| locked.contains_span(&admission.descriptor.span);
        self.is_complete()
            && self.has_locks_in(admission.term)
            && self.locked.as_ref().is_some_and(covers)
    }

    fn is_complete(&self) -> bool {
        self.completeness == Completeness::Complete
    }

    /// Makes room for the coordinators' locks. False if the leader has begun a transfer, or the range has changed.
    pub fn begin_restoring(&mut self, admission: &Admission, locks: &Mutex<LockTable>) -> bool {
        let Admission { term, descriptor } = admission;
        if self.is_handed_over(*term) || descriptor.generation < self.halved {
            return false;
        }
        if self.inherited < *term {
            locks.lock().leave(&descriptor.span);
            self.inherited = *term;
        }
        self.offered = None;
        self.locked = Some(descriptor.span.clone());
        self.completeness = Completeness::Restoring(*term);
        true
    }

    /// The horizon for the restored locks is replicated.
    pub fn finish_restoring(&mut self, term: u64) {
        if self.completeness == Completeness::Restoring(term) {
            self.completeness = Completeness::Complete;
        }
    }

    /// Where this node has locks for the range.
    pub fn locked_span(&self) -> Option<&Span> {
        self.locked.as_ref()
    }

    /// Whether locks may be taken from their holders now, without a record. If the range is not served, its next term then
    /// raises the horizon before it grants them again.
    pub fn allow_unrecorded_lapse(&mut self) -> bool {
        if self.term == 0 && self.shut_in == 0 {
            self.completeness = Completeness::Partial;
            return true;
        }
        self.lock_stamp == Timestamp::ZERO
    }

    /// Whether the leader has stopped serving in `term` in order to transfer its leadership.
    pub fn is_handed_over(&self, term: u64) -> bool {
        self.handed_over == term
    }

    /// The generation of the last split, freeze or merge.
    pub fn reshaped_at(&self) -> Generation {
        self.halved
    }

    /// A proposal that was in flight when a freeze or a merge interrupted the term.
    pub fn interrupted_flight(&self) -> Option<Arc<Flight>> {
        self.is_interrupted.then(|| self.flights.all().pop()).flatten()
    }

    /// Whether all is here that a request has to know that was let in with `admission`. When a split is applied, the right
    /// half's part leaves this memory a moment before the range has its new descriptor.
    pub fn serves(&self, admission: &Admission) -> bool {
        self.term == admission.term && self.halved <= admission.descriptor.generation
    }

    /// Whether the locks here are all that the leader of `term` has granted, this node.
    fn has_locks_in(&self, term: u64) -> bool {
        self.term == term || self.shut_in == term || self.inherited >= term
    }

    /// Nothing is evaluated until the term has started again, under `generation` or a later one. It keeps its locks.
    fn interrupt(&mut self, generation: Generation) {
        let serving = std::mem::take(&mut self.term).max(std::mem::take(&mut self.shut_in));
        self.inherited = self.inherited.max(serving);
        self.is_interrupted = self.flights_of != 0;
        self.halved = generation;
    }

    /// Until the next request.
    pub fn shut(&mut self) {
        self.shut_in = std::mem::take(&mut self.term);
    }

    /// Whether it was shut in `term`.
    pub fn reopen(&mut self, term: u64) -> bool {
        let reopens = self.shut_in == term;
        if reopens {
            (self.term, self.shut_in) = (term, 0);
        }
        reopens
    }

    /// A read at `at` is about to be served (rule 1). `at` was drawn: commits come right above it, and the oracle must not
    /// give out less any more.
    pub fn raise(&mut self, at: Timestamp) {
        if !is_planted(PlantedBug::ReadsRaiseNothing) {
            self.max_ts = self.max_ts.max(at);
        }
    }

    /// Rule 1: the lowest commit timestamp above every read served here, and above the version `newest`.
    pub fn min_commit(&self, newest: Timestamp) -> Timestamp {
        newest.max(self.max_ts).next()
    }

    /// Rule 1, for a timestamp that this leader has just chosen for `txn`, under the same lock.
    #[track_caller]
    pub fn assert_above_reads(&self, txn: TxnId, commit: Timestamp) {
        let max_ts = self.max_ts;
        assert!(
            commit > max_ts,
            "rule 1: {txn} would commit at {commit}, after a read at {max_ts}"
        );
    }

    /// A version lies at `at` whose transaction is to commit above it; `drawn` was drawn.
    pub fn raise_to_version(&mut self, at: Timestamp, drawn: Timestamp) {
        if at > self.max_ts {
            self.max_ts = at;
            self.undrawn = if at > drawn { at } else { Timestamp::ZERO };
        }
    }

    /// Whether a commit above `max_ts`, `newest` and `floor`, which was drawn, must wait for the oracle: a row whose key is
    /// only shared may have got a version since, one above all that was drawn.
    pub fn is_ahead_of_oracle(&self, newest: Timestamp, floor: Timestamp) -> bool {
        let is_undrawn = self.max_ts == self.undrawn && self.undrawn != Timestamp::ZERO;
        is_undrawn || newest > floor.max(self.max_ts)
    }

    /// A flight of anybody else on one of `keys`.
    pub fn latched<'k>(
        &self,
        mut keys: impl Iterator<Item = &'k core_domain::Key>,
    ) -> Option<Arc<Flight>> {
        keys.find_map(|key| self.flights.on(key).cloned())
    }
}
