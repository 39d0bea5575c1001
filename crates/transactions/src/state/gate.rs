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

use super::hidden::{self, HiddenMap};
use super::intents::IntentTable;
use super::load::Load;
use super::sample::Sampler;
use crate::commit::validate::Pushes;
use crate::lock::fence::Fences;
use crate::propose::flight::{Flight, Flights};
use crate::propose::pipeline::Pipeline;
use crate::read::closed::{Closed, Closing};
use crate::{LockTable, Place, RangeError, RangeResponse};
use core_domain::planted::{PlantedBug, is_planted};
use core_domain::{Generation, RangeId, Span, Timestamp};
use parking_lot::Mutex;
use replication::{Leadership, RangeDescriptor, ReplicationError, SYSTEM_RANGE};
use std::sync::Arc;
use std::time::Duration;

/// How long a leader waits for a quorum to say that it still is one, and how often it asks while somebody waits.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(1);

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
    starting: tokio::sync::Mutex<()>,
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
    /// The term in which nothing is evaluated any more: its leader hands over.
    handed_over: u64,
    /// The term in which nothing is evaluated for now: the range rests. Everything here stays as it is.
    shut_in: u64,
}

/// Names one copy of a leader's locks. Later copies compare greater.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Offer {
    pub term: u64,
    pub serial: u64,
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
                fences: Fences::default(),
                load: Load::default(),
                requests_before: 0,
                inherited: 0,
                offered: None,
                copied: 0,
                locked: None,
                handed_over: 0,
                shut_in: 0,
            }),
            pipeline: Pipeline::default(),
            closed: Mutex::new(Closed::new(recalled)),
            sampler: Sampler::default(),
            transferring: Arc::default(),
            starting: tokio::sync::Mutex::new(()),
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
    pub fn keep_offer(&self, offer: Offer, is_empty: bool, span: &Span, take: impl FnOnce()) {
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
        let (kept, max_ts, undrawn) = {
            let mut left = left.state.lock();
            left.halved = generation;
            left.intents.keep(spans[0]);
            if let Some(locked) = &mut left.locked {
                locked.clone_from(spans[0]);
            }
            left.flights.dead.clear();
            (led_in.is_some_and(|term| left.has_locks_in(term)), left.max_ts, left.undrawn)
        };
        let mut state = self.state.lock();
        state.max_ts = state.max_ts.max(max_ts);
        state.undrawn = state.undrawn.max(undrawn);
        // Should another node be the first to lead it, this one is told (`Replica::lead_first_half`).
        state.inherited = if kept { ANY_TERM } else { 0 };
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
        let (has_locks, max_ts, undrawn) = {
            let mut right = right.state.lock();
            (right.locked.take().is_some(), right.max_ts, right.undrawn)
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
        state.max_ts = state.max_ts.max(max_ts);
        state.undrawn = state.undrawn.max(undrawn);
        state.interrupt(merged.generation);
        state.is_interrupted &= !is_planted(PlantedBug::MergeForgetsIntents);
    }
}

impl Place<'_> {
    /// Lets a request in: this node leads, and what it remembers belongs to the present term.
    pub(crate) async fn admit(&self) -> Result<Admission, RangeError> {
        loop {
            let Some(term) = self.group.leadership().term() else { return Err(self.not_leader()) };
            let admission = Admission { term, descriptor: self.group.descriptor() };
            let is_started = {
                let state = self.gate.state.lock();
                if state.serves(&admission) {
                    return Ok(admission);
                }
                state.term == term
            };
            match is_started {
                // A split is being applied at this moment.
                true => tokio::task::yield_now().await,
                false => self.start(term).await?,
            }
        }
    }

    /// As `admit`, for what will be proposed: without a quorum it is refused now, while it is
    /// certain that nothing was done.
    pub(crate) async fn admit_effects(&self) -> Result<Admission, RangeError> {
        let admission = self.admit().await?;
        if let Leadership::Unconfirmed { .. } = self.group.leadership() {
            self.confirm().await?;
        }
        Ok(admission)
    }

    async fn confirm(&self) -> Result<(), RangeError> {
        let confirmed = self.group.confirm_leadership();
        match tokio::time::timeout(CONFIRM_TIMEOUT, confirmed).await {
            Ok(confirmed) => Ok(confirmed?),
            Err(_) => Err(RangeError::NoQuorum {
                range: self.gate.range,
                reason: format!("no quorum answered within {CONFIRM_TIMEOUT:?}"),
            }),
        }
    }

    /// Waits until `flight` has landed.
    ///
    /// # Errors
    /// As `while_led`.
    pub(crate) async fn landed(&self, flight: &Flight) -> Result<(), RangeError> {
        self.while_led(flight.landed()).await
    }

    /// Waits for something that may never come to a leader whom no majority answers: one that is cut off does not
    /// hear of its successor. Whoever waited for a lock and asks again is the last in its queue.
    ///
    /// # Errors
    /// `NoQuorum` then.
    pub(crate) async fn while_led<T>(
        &self,
        awaited: impl Future<Output = T>,
    ) -> Result<T, RangeError> {
        let mut awaited = std::pin::pin!(awaited);
        loop {
            if let Ok(come) = tokio::time::timeout(CONFIRM_TIMEOUT, &mut awaited).await {
                return Ok(come);
            }
            if let Leadership::Unconfirmed { .. } = self.group.leadership() {
                self.confirm().await?;
            }
        }
    }

    /// Rule 2: serves only after an entry of the term is applied and `max_ts` comes from an oracle
    /// timestamp drawn after that.
    async fn start(&self, term: u64) -> Result<(), RangeError> {
        let _one = self.gate.starting.lock().await;
        {
            let state = self.gate.state.lock();
            if state.term == term {
                return Ok(());
            }
            if state.handed_over == term {
                return Err(RangeError::NotLeader { range: self.gate.range, leader: None });
            }
        }
        // First, so that whatever may have been closed at rest stays below.
        self.group.rouse();
        // What is on its way from another range's log is in flight in the term before.
        self.group.guests_gone().await;
        if self.gate.state.lock().reopen(term) {
            return Ok(());
        }
        self.refuse_frozen()?;
        let halved = self.drain_interrupted().await?;
        if self.group.leadership() != (Leadership::Serving { term }) {
            self.confirm().await?;
        }
        let drawn = if self.group.range() == SYSTEM_RANGE {
            self.start_oracle(term).await?
        } else {
            // Not above what readers were given elsewhere if it came from an oracle that is none any more.
            self.evaluator.source()?.draw_confirmed().await?
        };
        let descriptor = self.group.descriptor();
        self.refuse_frozen()?;
        let span = descriptor.span.clone();
        let intents = IntentTable::load(self.engine(), &span)?;
        let hidden = hidden::load(self.engine(), &span.start)?;
        let fences = Fences::load(self.engine(), &span.start)?;
        if !self.leads(term).await? {
            return Ok(());
        }
        let mut state = self.gate.state.lock();
        if state.handed_over == term {
            return Err(RangeError::NotLeader { range: self.gate.range, leader: None });
        }
        // A merge since `drawn` would have brought keys that were read above it.
        if descriptor.generation < state.halved || halved != state.halved {
            return Ok(());
        }
        if std::mem::take(&mut state.inherited) < term {
            self.evaluator.locks.lock().leave(&span);
        }
        if std::mem::take(&mut state.is_interrupted) || state.flights_of != term {
            state.flights.clear();
            state.flights_of = term;
            // Else what is remembered is of this term, and what is in flight is about to change it.
            state.hidden = (!hidden.is_empty()).then(|| Arc::new(hidden));
            state.fences = fences;
            state.intents = intents;
        }
        state.max_ts = state.max_ts.max(drawn);
        state.pushes.start_above(drawn);
        state.since = self.now();
        state.locked = Some(span);
        state.offered = None;
        state.term = term;
        tracing::debug!(range = %self.gate.range, term, max_ts = %state.max_ts, "serving");
        Ok(())
    }

    fn refuse_frozen(&self) -> Result<(), RangeError> {
        match self.group.is_frozen() {
            true => Err(ReplicationError::frozen(self.gate.range).into()),
            false => Ok(()),
        }
    }

    /// Waits for the entries that were in flight when the term was interrupted: they would change what is about to be
    /// read again. Answers the generation that this holds for.
    async fn drain_interrupted(&self) -> Result<Generation, RangeError> {
        loop {
            let (flight, halved) = {
                let state = self.gate.state.lock();
                (state.is_interrupted.then(|| state.flights.all().pop()).flatten(), state.halved)
            };
            match flight {
                Some(flight) => self.landed(&flight).await?,
                None => return Ok(halved),
            }
        }
    }

    /// Whether this node leads in `term` now; asks a quorum if the lease does not say, or must not.
    async fn leads(&self, term: u64) -> Result<bool, RangeError> {
        let leadership = self.group.leadership();
        let leads = leadership.term() == Some(term);
        let is_certain = matches!(leadership, Leadership::Serving { .. }) && !self.by_quorum;
        if !leads || is_certain {
            return Ok(leads);
        }
        self.confirm().await?;
        Ok(self.group.leadership().term() == Some(term))
    }

    /// Asked after the data were read: was the admission valid all the while?
    pub(crate) async fn still(&self, admission: &Admission) -> Result<bool, RangeError> {
        Ok(self.leads(admission.term).await?
            && self.group.descriptor().generation == admission.descriptor.generation)
    }
}

impl GateState {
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
    fn reopen(&mut self, term: u64) -> bool {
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
